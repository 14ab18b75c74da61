#!/bin/sh
# Debian calls this with "configure" and the version before, Red Hat with 1 (installed) or 2 (upgraded). The package is installed whatever
# becomes of its service.
set -e

has_systemd() { [ -d /run/systemd/system ]; }

is_masked() { systemctl is-enabled tidepool 2>/dev/null | grep -q ^masked; }

# may ACTION fails while systemd is not running, as in an image build, or if the administrator has forbidden the action.
may() {
  has_systemd && ! is_masked || return 1
  [ -x /usr/sbin/policy-rc.d ] || return 0
  /usr/sbin/policy-rc.d tidepool.service "$1"
  [ $? != 101 ]
}

enable_service() {
  if ! command -v systemctl >/dev/null; then # systemd may be installed later
    mkdir -p /etc/systemd/system/multi-user.target.wants
    ln -sf /usr/lib/systemd/system/tidepool.service /etc/systemd/system/multi-user.target.wants/
  elif ! is_masked; then
    systemctl enable tidepool
  fi
}

accepts_configuration() {
  sh /usr/lib/tidepool/check-service.sh /usr/bin/tidepool && return
  echo "tidepool: the new version rejects the configuration, so the old one keeps running." >&2
  echo "tidepool: THE NEXT START WILL FAIL, also after a reboot. Correct the error above, and then run: systemctl restart tidepool" >&2
  return 1
}

# A service that kept retrying would take the port of another registry as soon as that pauses.
start_or_disable() {
  may start && accepts_configuration || return 0 # an earlier version that was never fully configured may be running
  systemctl restart tidepool && return
  systemctl disable --now tidepool
  systemctl reset-failed tidepool 2>/dev/null || true
  journalctl --sync || true
  journalctl --quiet --no-pager --output cat --lines 3 _SYSTEMD_UNIT=tidepool.service >&2 || true
  echo "tidepool: the service could not start, so it is stopped and disabled." >&2
  echo "tidepool: Correct /etc/tidepool/config.yaml, and then run: systemctl enable --now tidepool" >&2
}

if has_systemd; then systemctl daemon-reload; fi

before_removal=/var/lib/misc/tidepool.removed
if [ -e $before_removal ]; then
  if grep -qx UnitFileState=enabled $before_removal; then enable_service; fi
  if grep -qxE 'ActiveState=(active|activating|reloading)' $before_removal; then start_or_disable; fi
  rm $before_removal
  exit 0
fi

case $1.${2:-} in
configure. | 1.)
  enable_service
  start_or_disable
  ;;
configure.* | 2.)
  if may restart && accepts_configuration; then systemctl try-restart tidepool || true; fi # systemctl has said why
  ;;
esac
