has() { echo "$settings" | grep -Eq "^[[:space:]]*($1)"; }

check() {
  if [ -e /var/snap/microk8s/current ] && ! command -v containerd >/dev/null; then
    problem "MicroK8s does not read these files: copy them to /var/snap/microk8s/current/args/certs.d"
    return
  fi
  config=/etc/containerd/config.toml dir=/etc/containerd/certs.d
  settings=$(containerd config dump 2>/dev/null || cat $config 2>/dev/null) || settings=
  release=$(containerd --version 2>/dev/null | sed -n 's/^containerd [^ ]* v\{0,1\}\([0-9]*\.[0-9]*\).*/\1/p')
  table='[plugins."io.containerd.cri.v1.images".registry]'
  has 'version *= *[3-9]' || table='[plugins."io.containerd.grpc.v1.cri".registry] in a file with version = 2'
  if has 'disabled_plugins.*["'\''.]cri["'\''.]'; then
    problem "containerd does not read these files: take cri out of disabled_plugins in $config, and restart containerd"
  elif has "config_path *= *[\"']$dir/?[\"']"; then
    :
  elif ! has "config_path *= *[\"'](.*:)?$dir/?[:\"']"; then
    problem "containerd does not read these files: set config_path = \"$dir\" in $config below $table, and restart containerd"
  elif [ "${release%%.*}" != 1 ] && [ "$release" != 2.0 ] &&
    ! has '(discard_unpacked_layers|use_local_image_pull|image_pull_with_sync_fs) *= *true|disable_snapshot_annotations *= *false'; then
    problem "containerd 2.1 and later do not read these files if config_path has several directories:" \
      "make it \"$dir\" in $config, and restart containerd"
  fi
  if has "snapshotter *= *[\"']soci[\"']" &&
    sed -n '/parallel_pull_unpack]/,/^ *\[/p' /etc/soci-snapshotter-grpc/config.toml 2>/dev/null | grep -Eq '^ *enable *= *true'; then
    problem "layers bypass tidepool: SOCI's parallel mode fetches them from the registry itself;" \
      "turn it off, or write $host:$port/ before images' names"
  fi
}
