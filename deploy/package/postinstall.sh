#!/bin/sh
# Debian calls this with "configure" and the version before, Red Hat with 1 (installed) or 2 (upgraded).
set -e
[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload

before_removal=/var/lib/misc/tidepool.removed
if [ -e $before_removal ]; then
  if grep -qx UnitFileState=enabled $before_removal; then systemctl enable tidepool; fi
  if grep -qxE 'ActiveState=(active|activating|reloading)' $before_removal; then
    systemctl start tidepool || true # systemctl has said why, and the package is installed all the same
  fi
  rm $before_removal
  exit 0
fi

case $1.${2:-} in
configure. | 1.)
  systemctl enable tidepool
  systemctl restart tidepool # an earlier version that was never fully configured may be running
  ;;
configure.* | 2.) systemctl try-restart tidepool ;;
esac
