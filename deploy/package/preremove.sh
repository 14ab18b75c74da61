#!/bin/sh
# Debian calls this with "remove" or "upgrade", Red Hat with 0 (removed) or 1 (upgraded).
set -e
case $1 in
remove | 0) ;;
*) exit 0 ;;
esac

# postinstall.sh restores this state if the package is installed again.
state=/var/lib/misc/tidepool.removed
link=/etc/systemd/system/multi-user.target.wants/tidepool.service
mkdir -p /var/lib/misc
if [ -d /run/systemd/system ]; then
  systemctl show --property UnitFileState,ActiveState tidepool >$state
  systemctl disable --now tidepool
elif [ -L $link ]; then
  echo UnitFileState=enabled >$state
fi
rm -f $link # systemctl leaves that of a masked unit
