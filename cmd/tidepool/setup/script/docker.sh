locate() {
  etc=/etc/docker
  if [ "$(uname)" = Darwin ]; then
    home=$HOME/.docker next="Docker Desktop reads it after a restart"
  elif [ "$(id -u)" != 0 ]; then
    if [ -S "${XDG_RUNTIME_DIR:-/run/user/$(id -u)}/docker.sock" ] || [ -e "$HOME/.config/systemd/user/docker.service" ]; then
      home=$HOME/.config/docker next="rootless docker reads it after: systemctl --user restart docker"
    fi
  elif [ -e /var/snap/docker/current ] && [ -z "$undo" ] && ! command -v dockerd >/dev/null; then
    stop "Docker is installed as a snap: merge the output of tidepool setup docker into /var/snap/docker/current/config/daemon.json"
  elif [ -S "/run/user/${SUDO_UID:-0}/docker.sock" ] && [ -z "$undo" ]; then
    problem "the rootless docker of ${SUDO_USER:-root} reads none of these files: run the line again without sudo"
  fi
}

warn_of_logins() {
  case " $registries " in *" docker.io "*) return 0 ;; esac
  warn "docker does not log in to a mirror, so it pulls from Docker Hub whatever the access rules do not allow this host to pull anonymously"
}

# A new hosts.toml would disable the files that docker reads for Docker Hub now.
can_create() {
  [ "${1##*/}" = hosts.toml ] || return 0
  dir=${1%/*} ca=${home:-$etc}/certs.d/$host:$port/ca.crt
  [ -e "$dir" ] || dir=${dir%/*}/_default
  for other in "$dir/hosts.toml" "$dir"/*.crt "$dir"/*.cert; do
    [ -e "$other" ] || continue
    if [ "$other" = "$dir/hosts.toml" ]; then
      table=$(printf %s "${text%.}" | sed -n '/^\[host/,$p')
      grep -qF "//$host:$port" "$other" || problem "Docker 28 and later bypass tidepool: add this table to $other: $table"
    elif ! cmp -s "$ca" "$dir/tidepool.crt"; then
      problem "Docker 28 and later bypass tidepool, and a hosts.toml would disable $other." \
        "If you accept that the CA's key can then impersonate Docker Hub, run: cp $ca $dir/tidepool.crt"
    fi
    return 1
  done
  settings=$(tr -d ' \t\r\n' <"${home:-$etc}/daemon.json")
  if printf %s "$settings" | grep -Eo '"registry-mirrors":[^]]*|"registry-1.docker.io"' | tr , '\n' | grep -E '//|docker.io' |
    grep -qvF "/$host:$port"; then
    problem "Docker 28 and later bypass tidepool, and a hosts.toml would override the settings for Docker Hub in daemon.json." \
      "To keep them, run: tidepool setup docker --write --address https://$host:$port"
    return 1
  fi
}

# Docker Hub's hosts.toml repeats the mirrors of daemon.json, so it stays if that does.
can_replace() { [ "$left" = 0 ]; }

# number prints an IPv4 address as a number; nothing for another text.
number() { echo "$1" | awk -F. '/^[0-9]+\.[0-9]+\.[0-9]+\.[0-9]+$/ { printf "%.0f", (($1 * 256 + $2) * 256 + $3) * 256 + $4 }'; }

# isDirect NO_PROXY succeeds if docker connects to the server itself.
isDirect() (
  set -f
  case $host in localhost | 127.* | ::1) exit 0 ;; esac
  for entry in $(echo "$1" | tr ',A-Z' ' a-z'); do
    name=${entry%":$port"} name=${name#\*}
    case $entry in
    \*) exit 0 ;;
    */[0-9] | */[0-9][0-9])
      at=$(number "$host") network=$(number "${entry%/*}")
      if [ "$at" ] && [ "$network" ] && [ $(((at ^ network) >> (32 - ${entry#*/}))) = 0 ]; then exit 0; fi ;;
    esac
    case $host in "$name" | *".${name#.}") exit 0 ;; esac
  done
  exit 1
)

check() {
  [ "$(uname)" != Darwin ] || return 0 # Docker Desktop always names a proxy of its own
  if ! settings=$(docker info --format 'HTTPS_PROXY={{.HTTPSProxy}}{{"\n"}}NO_PROXY={{.NoProxy}}' 2>/dev/null); then
    settings=$(cat /etc/default/docker /etc/sysconfig/docker /etc/systemd/system/docker.service.d/*.conf 2>/dev/null | grep -v '^ *#') || :
  fi
  proxy=$(echo "$settings" | grep -io 'https_proxy=["'\'']\?[^"'\'' ]*' | tail -n 1 | tr -d "\"'")
  direct=$(echo "$settings" | grep -io 'no_proxy=["'\'']\?[^"'\'']*' | tail -n 1 | tr -d "\"'")
  case ${proxy#*=} in "" | *"//$host:$port"*) return 0 ;; esac
  isDirect "${direct#*=}" ||
    problem "docker asks its proxy for $host, and Docker Hub if the proxy refuses: add $host to dockerd's NO_PROXY, and restart docker"
}
