locate() {
  [ "$(uname)" != Darwin ] || stop "podman pulls in a virtual machine here: end the line with | podman machine ssh sudo sh"
  [ "$(id -u)" = 0 ] || [ "$client" != podman ] || home=$HOME/.config
}

check() {
  own=${HOME:-/root}/.config/containers/registries.conf
  if [ -z "$home" ] && [ -e "$own" ]; then
    problem "$client reads $own instead of these files: move it to /etc/containers/registries.conf.d, or remove it"
  fi
  later=
  for other in "${home:-$etc}"/containers/registries.conf.d/*.conf; do
    for registry in $registries; do
      if [ "$later" ] && grep -Eq "^[[:space:]]*(prefix|location) *= *[\"']$registry[\"']" "$other" && ! grep -qF "$host:$port" "$other"; then
        problem "$other is read later, and decides for $registry: take that registry out of it"
      fi
    done
    [ "${other##*/}" != tidepool.conf ] || later=1
  done
}
