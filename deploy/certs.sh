#!/usr/bin/env bash
# Makes the certificates of the compose cluster in ./certs: a CA, and for each node one certificate
# for the other nodes and one for the API. Also generates the metrics token and the backup directory.
# Existing files are kept.
set -euo pipefail
cd "$(dirname "$0")/.."
umask 077
mkdir -p certs
lockstep=dist/lockstep
[ -e certs/ca.pem ] || "$lockstep" cert ca --out certs
for node in node-0 node-1 node-2; do
  [ -e "certs/$node.pem" ] || "$lockstep" cert node "$node" --host "$node" --ca certs --out certs
  [ -e "certs/$node-api.pem" ] || "$lockstep" cert server "$node-api" --host "$node" --host localhost --host 127.0.0.1 --ca certs --out certs
done
[ -s certs/metrics-token ] || od -An -N16 -tx1 /dev/urandom | tr -d ' \n' >certs/metrics-token
# The containers run with your group ID but not your user ID, so the group can read the nodes' keys.
# Only you can read the CA's key.
chmod 0750 certs
chmod 0644 certs/ca.pem certs/node-?.pem certs/node-?-api.pem
chmod 0640 certs/node-?-key.pem certs/node-?-api-key.pem
if ! grep -Eqs '^ *(export +)?LOCKSTEP_BACKUP_DIR *=' .env; then printf '\nLOCKSTEP_BACKUP_DIR=./backups\n' >>.env; fi
if grep -qx 'LOCKSTEP_BACKUP_DIR=./backups' .env; then
  mkdir -p backups
  chmod g+rwx backups || echo "certs.sh: backups will fail unless your group can write to $PWD/backups" >&2
fi
