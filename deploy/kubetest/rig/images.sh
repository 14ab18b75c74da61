# The images in the registry: workloads, add-ons and tidepool's releases.
# shellcheck shell=bash

# add_program ROOT FILE [PATH] copies a program and its libraries.
add_program() {
  local library
  install -D "$2" "$1${3:-/usr/bin/${2##*/}}"
  for library in $(ldd "$2" 2>/dev/null | grep -o '/[^ ]*'); do install -D "$library" "$1$library"; done
}

new_root() { mktemp -d -p "$RIG/tmp"; }

# layer ROOT turns a directory into a layer, and prints the file's name.
layer() { chmod 755 "$1" && tar -C "$1" -c . | gzip -1 >"$1.tgz" && rm -r "$1" && echo "$1.tgz"; }

# push NAME ENTRYPOINT LAYER…, with commas between the words of ENTRYPOINT.
push() {
  local layers
  layers=$(IFS=, && echo "${*:3}")
  run crane append --oci-empty-base --new_layer "$layers" --new_tag "$1" >/dev/null 2>>"$RIG/site/log/crane.log"
  run crane mutate "$1" --set-platform "linux/$(dpkg --print-architecture)" --entrypoint "$2" --env PATH=/usr/sbin:/usr/bin:/bin \
    2>>"$RIG/site/log/crane.log"
}

image() {
  local size root layers=()
  for size in "${@:2}"; do
    root=$(new_root)
    head -c "${size}M" /dev/urandom >"$root/data-${#layers[@]}"
    layers+=("$(layer "$root")")
  done
  push "$1" /bin/idle "$RIG/busybox.tgz" "${layers[@]}"
  rm -f "${layers[@]}"
}

system_images() {
  local root name
  for name in "${registries[@]}"; do run crane auth login "$name" -u team -p secret 2>/dev/null; done
  root=$(new_root)
  add_program "$root" "$(command -v busybox)" /bin/busybox
  for name in sh sleep cat cp ls wget nslookup; do ln -s busybox "$root/bin/$name"; done
  printf '#!/bin/sh\ntrap "exit 0" TERM INT\nsleep 2147483647 &\nwait\n' | install /dev/stdin "$root/bin/idle"
  mv "$(layer "$root")" "$RIG/busybox.tgz"
  image $pause 0
  image ghcr.io/network/plugin:1 1

  root=$(new_root)
  add_program "$root" "$(command -v coredns)"
  push registry.k8s.io/coredns/coredns:1 coredns "$(layer "$root")"

  root=$(new_root)
  add_program "$root" "$(command -v kube-proxy)"
  add_program "$root" "$(command -v xtables-nft-multi)"
  for name in ip{,6}tables{,-save,-restore}; do ln -s xtables-nft-multi "$root/usr/bin/$name"; done
  cp -r --parents /usr/lib/*/xtables /lib/*-linux-gnu/libm.so.6 /etc/protocols "$root"
  push registry.k8s.io/kube-proxy:1 kube-proxy "$(layer "$root")"
}

# The image trusts the test CA, so the manual's commands work unchanged.
publish() {
  local repository=registry.corp/tidepool root pushed
  root=$(new_root)
  add_program "$root" "$1" /usr/bin/tidepool
  install -D -m 644 "$RIG/pki/ca.crt" "$root/etc/ssl/certs/ca-certificates.crt"
  install -d -m 1777 "$root/tmp"
  echo "$3" >"$root/version"
  pushed=$(push "$repository:$3" /usr/bin/tidepool "$(layer "$root")")
  root=$(new_root)
  cp -r "$2" "$root/chart"
  bash "$parts/../../package/pin-image" "$root/chart" $repository "${pushed#*@}"
  run helm package "$root/chart" --version "$3" --app-version "$3" --destination "$root" >/dev/null
  run helm push "$root"/*.tgz oci://registry.corp/charts >&2
  echo "$pushed"
}
