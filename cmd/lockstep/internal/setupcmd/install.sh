#!/bin/sh
# Installs the files in this folder and starts the node. Run it as root, after you install the package.
set -eu
cd "$(dirname "$0")"
for file in *; do
  case $file in
  install.sh) ;;
  backup.conf)
    install -Dm644 -t /etc/systemd/system/lockstep.service.d backup.conf
    dir=$(sed -n 's/%%/%/g; s/^#\{0,1\}ReadWritePaths="-\(.*\)"$/\1/p' backup.conf)
    data=$(sed -n 's/^data_dir: *//p' config.yaml)
    while [ ! -e "$data" ]; do data=$(dirname "$data"); done

    # The time limit lets the node start although the share hangs.
    timeout 20 sh -s "$dir" "$data" >&2 <<'END' || echo "Warning: backups will fail until $dir responds." >&2
# Other nodes may share a directory that has files or an owner. An NFS server may deny root access.
if [ ! -e "$1" ] || { [ "$(stat -c %u "$1")" = 0 ] && [ -z "$(ls -A -I lost+found "$1")" ]; }; then
  install -d -o lockstep -m 700 "$1"
fi
if ! runuser -u lockstep -- test -w "$1"; then
  echo "Warning: backups will fail unless the user lockstep can write to $1."
elif stat -L -c %d "$2" / | grep -qx "$(stat -L -c %d "$1")"; then
  echo "Warning: $1 is on this node's own disk. Rename it, or it will receive the backups whenever the share is" \
    "missing. Then mount the backup share, and run: install -d -o lockstep -m 700 '$1'"
fi
END
    ;;
  *)
    if [ -e "/etc/lockstep/$file" ] && ! cmp -s "./$file" "/etc/lockstep/$file"; then
      echo "Warning: /etc/lockstep/$file was different, and is kept as $file~." >&2
    fi
    install -b -g lockstep -m 640 "./$file" /etc/lockstep/
    ;;
  esac
done
systemctl enable --now lockstep
