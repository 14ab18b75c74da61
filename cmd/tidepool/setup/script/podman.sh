locate() {
  [ "$(uname)" != Darwin ] || stop "podman pulls in a virtual machine here: end the line with | podman machine ssh sudo sh"
  [ "$(id -u)" = 0 ] || [ "$client" != podman ] || home=$HOME/.config
}

# Podman 6 sorts the drop-ins of all directories by name. Without a podman to ask, the distribution's file is the sign.
sorts_by_name() {
  case $([ "$client" != podman ] || podman --version 2>/dev/null) in
  "podman version "[1-5].*) return 1 ;;
  "podman version "*) return 0 ;;
  esac
  [ -e /usr/share/containers/registries.conf ]
}

# read_later FILE reports the registries for which a file overrides ours.
read_later() {
  for registry in $registries; do
    if grep -Eq "^[[:space:]]*(prefix|location) *= *[\"']$registry[\"']" "$1" && ! grep -qF "$host:$port" "$1"; then
      problem "$1 is read later, and decides for $registry: take that registry out of it"
    fi
  done
}

check() {
  ours=${home:-$etc}/containers/registries.conf.d/tidepool.conf
  if sorts_by_name; then check_by_name; else check_by_directory; fi
  check_signatures
}

# Signatures are looked up by the name that an image has at the mirror.
check_signatures() {
  dir=${HOME:-/root}/.config/containers/registries.d
  [ -d "$dir" ] || dir=$etc/containers/registries.d
  for registry in $registries; do
    if grep -Eqs "^[[:space:]]+[\"']?${registry}[/:\"']" "$dir"/*.yaml && ! grep -Fqs "$host:$port/$registry" "$dir"/*.yaml; then
      warn "the signatures of $registry may not be found: repeat its entries in $dir with the prefix $host:$port/." \
        "GPG signatures need a name under the server's hosts: instead"
    fi
  done
}

check_by_directory() {
  own=${HOME:-/root}/.config/containers/registries.conf
  if [ -z "$home" ] && [ -e "$own" ]; then
    problem "$client reads $own instead of these files: move it to /etc/containers/registries.conf.d, or remove it"
  fi
  later=
  for other in "${ours%/*}"/*.conf; do
    [ -z "$later" ] || read_later "$other"
    [ "$other" != "$ours" ] || later=1
  done
}

# Of several files with one name, only the first in this order of directories is read.
check_by_name() {
  own=${XDG_CONFIG_HOME:-${HOME:-/root}/.config}/containers/registries.conf.d
  kinds="rootful.conf.d conf.d"
  [ -z "$home" ] || kinds="rootless.conf.d/$(id -u) rootless.conf.d conf.d"
  set -- "$own"
  for base in "$etc" /usr/share; do
    for kind in $kinds; do set -- "$@" "$base/containers/registries.$kind"; done
  done
  seen=/ winner=
  for dir; do
    for other in "$dir"/*.conf; do
      name=${other##*/}
      case $seen in *"/$name/"*) continue ;; esac
      [ -e "$other" ] || continue
      seen=$seen$name/
      if [ "$name" = tidepool.conf ]; then
        winner=$other
      elif printf '%s\n' tidepool.conf "$name" | LC_ALL=C sort -c 2>/dev/null; then
        read_later "$other"
      fi
    done
  done
  if [ -z "$winner" ]; then
    problem "$client does not read $ours: move it to $own"
  elif [ ! "$winner" -ef "$ours" ]; then
    problem "$client reads $winner instead: rename or remove that file"
  fi
}
