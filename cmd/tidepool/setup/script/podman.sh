locate() {
  [ "$(uname)" != Darwin ] || stop "podman pulls in a virtual machine here: end the line with | podman machine ssh sudo sh"
  [ "$(id -u)" = 0 ] || [ "$client" != podman ] || home=$HOME/.config
}

# blocked_in FILE prints the names in the tables that have blocked = true, and in the block list of the file's first format.
blocked_in() {
  awk '
    function end_table(  n, parts, i) {
      if (table ~ /blocked[ \t]*=[ \t]*true|\[registries\.block\]/) {
        n = split(table, parts, /["\047]/)
        for (i = 2; i < n; i += 2) print parts[i]
      }
      table = ""
    }
    { sub(/#.*/, "") }
    /^[ \t]*\[(\[ *registry *\]\]|registries\.)/ { end_table() }
    { table = table " " $0 }
    END { end_table() }' "$1"
}

# blocker PREFIX prints a file of this host that blocks a prefix, if there is one.
blocker() {
  for base in "$etc" /usr/share "${XDG_CONFIG_HOME:-${HOME:-/root}/.config}"; do
    base=$base/containers/registries
    for other in "$base.conf" "$base".*conf.d/*.conf "$base.rootless.conf.d/$(id -u)"/*.conf; do
      [ -r "$other" ] || continue
      blocked_in "$other" | while read -r pattern; do
        case $1/ in $pattern/*) echo "$other" ;; esac # the pattern may be *.corp
      done
    done
  done | head -n 1
}

# tables_without PREFIXES prints $tables without those of some prefixes.
tables_without() {
  printf '%s\n' "$tables" | awk -v RS= -v ORS='\n\n' -F '"' -v omitted=" $1 " '!($1 ~ /prefix/ && index(omitted, " " $2 " "))'
}

# put_tables FILE is put without the registries that this host blocks, because a table of ours would lift the block.
put_tables() {
  tables=$(cat) file=${home:-$etc}${1#"$etc"} blocked= absent=
  for prefix in $(printf '%s\n' "$tables" | sed -n 's/^prefix = "\(.*\)"$/\1/p'); do
    grep -qsFx "prefix = \"$prefix\"" "$file" || absent="$absent $prefix"
    by=$(blocker "$prefix")
    [ "$by" ] && [ -z "$undo" ] || continue
    warn "$prefix is left out, because $by blocks it"
    blocked="$blocked $prefix"
    registries=$(printf '%s\n' $registries | grep -vFx "$prefix") || :
  done
  # An earlier run may have found other registries blocked.
  earlier=$(tables_without "$absent") wanted=$(tables_without "$blocked")
  if [ "$undo" ]; then
    wanted=$earlier
  elif [ -e "$file" ] && [ "$wanted" != "$earlier" ] && [ "$(cat "$file")" = "$earlier" ]; then
    rm "$file"
  fi
  put "$1" <<END
$wanted
END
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
