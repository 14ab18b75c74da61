set -eu
undo= left=0 wrong=0
etc=/etc home= # the client's files are below $home instead of $etc, if that is set
case "${1:-}" in
--undo) undo=1 ;;
?*) echo "unknown option $1: the only one is --undo" >&2; exit 2 ;;
esac

# stop says why nothing is written, and problem why the client will not use what is.
stop() { echo "$*" >&2; exit 1; }
problem() { echo "$*" >&2; wrong=1; }
warn() { echo "warning: $*" >&2; }

# put FILE writes standard input to a file that is not there yet, or removes it again.
put() {
  text=$(cat; echo .)
  file=${home:-$etc}${1#"$etc"}
  if [ ! -e "$file" ]; then
    [ -z "$undo" ] || return 0
    can_create "$file" || return 0
    mkdir -p "$(dirname "$file")"
    printf %s "${text%.}" >"$file"
    echo "$file: written"
  elif [ "$(sed '1{/^# Written by .tidepool setup/d;}' "$file"; echo .)" != "$text" ]; then
    left=1
    if [ "$undo" ]; then
      echo "$file has more than this script wrote, and stays: take these lines out"
    else
      echo "$file is there already, and stays as it is: add these lines"
    fi
    printf %s "${text%.}" | sed 's/^/    /'
  elif [ "$undo" ]; then
    rm "$file"
    case $file in */hosts.toml) rmdir "${file%/*}" 2>/dev/null || : ;; esac # even an empty directory hides _default
    echo "$file: removed"
  else
    echo "$file: nothing to change"
  fi
}

# A client may have functions of its own: locate finds out where its files are, and check whether it will use them.
locate() { [ "$(uname)" != Darwin ] || stop "$client runs in a virtual machine here: run the line there"; }
check() { :; }
can_create() { :; }
warn_of_logins() {
  case $client in containerd | podman | crio)
    warn "private images that $client pulls with its own credentials will get 403, unless their upstream has credentials or access: caller" ;;
  esac
}
