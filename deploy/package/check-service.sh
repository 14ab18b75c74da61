#!/bin/sh
# Fails if the service is running, and a binary rejects its configuration. The package and the site installer call this before a restart.
#
#   sh check-service.sh BINARY
#
# The check stands in for the unit's reload command for a moment. It thus has the environment of the next start, including all
# drop-ins, and systemd keeps the server running whatever the result. It enters the server's mount namespace, as root, because systemd 252
# hides the credentials from reload commands.
set -eu
systemctl --quiet is-active tidepool || exit 0

flags=$(systemctl cat tidepool | sed -e :join -e '/^ExecStart.*\\$/{N;s/\\\n/ /;b join' -e '}' | grep '^ExecStart=' | tail -n 1 |
  sed -n 's/.*tidepool  *serve//p')
drop_in=/run/systemd/system/tidepool.service.d/zz-check.conf
output=$(mktemp /run/tidepool-check.XXXXXX)
trap 'rm -f $drop_in "$output"; systemctl daemon-reload' EXIT
trap 'exit 1' HUP INT TERM
mkdir -p "${drop_in%/*}"
install -m 644 /dev/null $drop_in
cat >$drop_in <<END
[Service]
ExecReload=
ExecReload=+/usr/bin/nsenter --mount --wd --target \$MAINPID $1 config check$flags
StandardOutput=null
StandardError=file:$output
END
systemctl daemon-reload
if ! failure=$(systemctl reload tidepool 2>&1); then
  if [ -s "$output" ]; then cat "$output"; else echo "$failure"; fi >&2
  exit 1
fi
