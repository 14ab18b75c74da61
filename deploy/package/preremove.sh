#!/bin/sh
# Debian calls this with "remove" or "upgrade", Red Hat with 0 (removed) or 1 (upgraded).
set -e
[ -d /run/systemd/system ] || exit 0
case $1 in
remove | 0)
  # postinstall.sh restores this state if the package is installed again.
  mkdir -p /var/lib/misc
  systemctl show --property UnitFileState,ActiveState tidepool >/var/lib/misc/tidepool.removed
  systemctl disable --now tidepool
  ;;
esac
