#!/bin/sh
# Installs the files in this folder and starts the node. Run it as root, after you install the package.
set -eu
cd "$(dirname "$0")"
for file in *; do
  case $file in
  install.sh) ;;
  backup.conf)
    install -Dm644 -t /etc/systemd/system/lockstep.service.d backup.conf
    dir=$(sed -n 's/%%/%/g; s/^ReadWritePaths="-\(.*\)"$/\1/p' backup.conf)
    # Other nodes may share a directory that has files or an owner. An NFS server may deny root access.
    if [ ! -e "$dir" ] || { [ "$(stat -c %u "$dir")" = 0 ] && [ -z "$(ls -A -I lost+found "$dir")" ]; }; then
      install -d -o lockstep -m 700 "$dir" || true
    fi
    runuser -u lockstep -- test -w "$dir" ||
      echo "Warning: backups will fail unless the user lockstep can write to $dir." >&2
    ;;
  *) install -b -g lockstep -m 640 "./$file" /etc/lockstep/ ;;
  esac
done
systemctl enable --now lockstep
