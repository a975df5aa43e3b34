#!/bin/sh
# Runs after an installation or upgrade, for dpkg and for rpm. It must not start, stop or restart anything: a restarted
# node is sealed.
set -e
case $1 in abort-*) exit 0 ;; esac

getent group lockstep >/dev/null || groupadd --system lockstep
getent passwd lockstep >/dev/null ||
  useradd --system --gid lockstep --no-create-home --home-dir /var/lib/lockstep --shell /usr/sbin/nologin \
    --comment "Lockstep node" lockstep
[ -e /etc/lockstep ] || install -d -m 0750 -g lockstep /etc/lockstep

if [ -f /usr/local/bin/lockstep ] && [ ! -L /usr/local/bin/lockstep ]; then
  echo "lockstep: /usr/local/bin/lockstep hides this package's binary. To replace it,"
  echo "lockstep: run 'ln -sf /usr/bin/lockstep /usr/local/bin/'."
fi

if grep -qs '^ReadWritePaths=' /etc/systemd/system/lockstep.service.d/backup.conf; then
  echo "lockstep: With ReadWritePaths= in backup.conf, a failed backup share keeps the"
  echo "lockstep: node from starting. For instructions, repeat 'lockstep setup'."
fi

[ -d /run/systemd/system ] || exit 0
systemctl daemon-reload || true
if systemctl is-active --quiet lockstep.service; then
  echo "lockstep: The node was not restarted, so it still runs the old version."
  echo "lockstep: Restart one node at a time, with the leader last: run"
  echo "lockstep: 'systemctl restart lockstep', and unseal it before the next."
fi
