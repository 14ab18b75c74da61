set -eu
undo= left=0 wrong=0 needed=
etc=/etc home= # the client's files are below $home instead of $etc, if that is set
case "${1:-}" in
--undo) undo=1 ;;
?*) echo "unknown option $1: the only one is --undo" >&2; exit 2 ;;
esac

# stop says why nothing is written, and problem why the client will not use what is.
stop() { echo "$*" >&2; exit 1; }
problem() { echo "$*" >&2; wrong=1; }
warn() { echo "warning: $*" >&2; }

# This script keeps the same record beside each file as `tidepool setup --write`, so that either can replace and remove the other's files.
record_of() { echo "${1%/*}/.${1##*/}.tidepool-setup"; }
recorded() { sed -n "s/^ *\"$2\": \"\([^\"]*\)\".*/\1/p" "$(record_of "$1")" 2>/dev/null || :; }
checksum() { { sha256sum || shasum -a 256; } 2>/dev/null <"$1" | sed 's/^/sha256:/; s/ .*//'; }
has_checksum() { [ "$2" ] && [ "$(checksum "$1")" = "$2" ]; }

write_record() {
  kept=$(grep -Es '"(backup|before|made)":' "$(record_of "$1")" | sed 's/,*$/,/')
  case $1 in */certs.d/*) kept=${kept:-'  "made": 1,'} ;; esac
  printf '{\n  "schema": 1,\n  "address": "%s",\n  "wrote": "%s",\n%s\n  "installer": true,\n  "selection": true\n}\n' \
    "$address" "$(checksum "$1")" "$kept" >"$(record_of "$1")"
}

# is_untouched FILE succeeds if the file, and the backup of what it replaced, are as tidepool left them.
is_untouched() {
  backup=$(recorded "$1" backup)
  has_checksum "$1" "$(recorded "$1" wrote)" && { [ -z "$backup" ] || has_checksum "${1%/*}/$backup" "$(recorded "$1" before)"; }
}

# is_shared FILE succeeds if `tidepool setup --write` has merged the server into other settings, which a shell cannot repeat.
is_shared() {
  case $1 in */certs.d/*) return 1 ;; esac
  [ "$(recorded "$1" backup)" ]
}

# may_cover_more FILE succeeds if `tidepool setup --write` may have put a registry there that this script omits, such as a private one.
may_cover_more() { [ "${omits_registries:-}" ] && [ -z "$undo" ] && ! grep -qs '"installer"' "$(record_of "$1")"; }

write_text() {
  mkdir -p "${1%/*}"
  printf %s "${text%.}" >"$1"
  write_record "$1"
  echo "$1: written"
}

take_out() {
  backup=$(recorded "$1" backup)
  if [ "$backup" ] && [ -f "${1%/*}/$backup" ]; then
    mv -f "${1%/*}/$backup" "$1"
    echo "$1: restored"
  else
    rm "$1"
    echo "$1: removed"
  fi
  rm -f "$(record_of "$1")"
  case $1 in */certs.d/*) rmdir "${1%/*}" 2>/dev/null || : ;; esac # even an empty directory hides _default
}

# put FILE writes standard input to a file that is new or tidepool's own, or removes it again.
put() {
  text=$(cat; echo .)
  file=${home:-$etc}${1#"$etc"}
  needed="$needed|$file|"
  if [ ! -e "$file" ]; then
    rm -f "$(record_of "$file")"
    if [ -z "$undo" ] && can_create "$file"; then write_text "$file"; fi
  elif [ "$(sed '1{/^# Written by .tidepool setup/d;}' "$file"; echo .)" = "$text" ]; then
    if [ "$undo" ]; then
      take_out "$file"
    else
      [ -e "$(record_of "$file")" ] || write_record "$file"
      echo "$file: nothing to change"
    fi
  elif ! is_untouched "$file"; then
    left=1
    if [ "$undo" ]; then
      echo "$file has more than this script wrote, and stays: take these lines out"
    else
      echo "$file is there already, and stays as it is: add these lines"
    fi
    printf %s "${text%.}" | sed 's/^/    /'
  elif [ "$undo" ]; then
    take_out "$file"
  elif is_shared "$file" || may_cover_more "$file" || ! can_replace; then
    left=1
    echo "$file may have other settings too, and stays as it is: update it with tidepool setup $client --write --address $address"
  else
    write_text "$file"
  fi
}

# remove_outdated DIR removes the files for earlier addresses and registries from a client's certs.d.
remove_outdated() {
  spared=
  for name in hosts.toml ca.crt; do
    for record in "${home:-$etc}${1#"$etc"}"/*/".$name.tidepool-setup"; do
      file=${record%/*}/$name
      case $needed in *"|$file|"*) continue ;; esac
      if [ ! -e "$file" ]; then
        continue
      elif may_cover_more "$file"; then
        spared=1
      elif ! is_untouched "$file"; then
        left=1
        echo "$file is outdated, but was edited, and stays: remove it"
      else
        take_out "$file"
      fi
    done
    [ "$left$spared" = 0 ] || return 0 # a file that stays may still need its CA certificate
  done
}

# A client may have functions of its own: locate finds out where its files are, and check whether it will use them.
locate() { [ "$(uname)" != Darwin ] || stop "$client runs in a virtual machine here: run the line there"; }
check() { :; }
can_create() { :; }
can_replace() { :; }
# The pull secrets of pods are not on the host, so for containerd and CRI-O it always warns.
warn_of_logins() {
  case $client in containerd | crio) ;; podman) has_login || return 0 ;; *) return 0 ;; esac
  warn "private images that $client pulls with its own credentials will get 403, unless their upstream has access: caller." \
    "To keep pulling them, use the installer that tidepool setup $client --fallback prints on the server"
}

has_login() {
  caller=$(getent passwd "${SUDO_USER:-}" 2>/dev/null | cut -d: -f6) || caller=
  for registry in $registries; do
    for auth in "${REGISTRY_AUTH_FILE:-}" /run/containers/*/auth.json /run/user/*/containers/auth.json \
      "${HOME:-/root}/.config/containers/auth.json" "${HOME:-/root}/.docker/config.json" \
      "$caller/.config/containers/auth.json" "$caller/.docker/config.json"; do
      if grep -qsF "$registry" "$auth"; then return 0; fi
    done
  done
  return 1
}
