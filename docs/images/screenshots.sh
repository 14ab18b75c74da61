#!/bin/bash
# Regenerates the screenshots of the web UI from tidepool demo --serve:
#
#   bash docs/images/screenshots.sh [BINARY]
#
# It needs Debian's chromium, jq, pngquant, fonts-inter and fonts-jetbrains-mono, and Go unless a binary is given.
set -euo pipefail
binary=${1:+$(realpath "$1")}
cd "$(dirname "$0")"
work=$(mktemp -d)
demo=
trap '[ -z "$demo" ] || { kill "$demo" && wait "$demo"; }; rm -rf "$work"' EXIT

if [ -z "$binary" ]; then
  binary=$work/tidepool
  go build -o "$binary" ../../cmd/tidepool
fi
mkfifo "$work/addresses"
"$binary" demo --serve --output json >"$work/addresses" &
demo=$!
url=$(head -n 1 "$work/addresses" | jq -er .web_ui)

flags=(--headless --hide-scrollbars --lang=en-US --virtual-time-budget=900 --user-data-dir="$work/profile"
  --disable-background-networking --host-resolver-rules='MAP * ~NOTFOUND , EXCLUDE 127.0.0.1')
[ "$(id -u)" != 0 ] || flags+=(--no-sandbox) # chromium does not start as root otherwise

# shoot NAME VIEW HEIGHT
shoot() {
  chromium "${flags[@]}" --window-size="1280,$3" --screenshot="$work/$1.png" "$url#/$2" >"$work/log" 2>&1 || { cat "$work/log" && false; }
  pngquant --force --strip --nofs --output "web-ui-$1.png" 128 "$work/$1.png"
  ls -l "web-ui-$1.png"
}

shoot overview '' 1380
shoot image image/docker.io/library/nginx:1.27 1200
