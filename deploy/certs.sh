#!/usr/bin/env bash
# Makes the certificates of the compose cluster in ./certs: a CA, and for each node one certificate
# for the other nodes and one for the API. Also generates the metrics token and the backup directory.
# Adds the variables that Compose needs to .env. Existing files and variables are kept.
set -euo pipefail
cd "$(dirname "$0")/.."
umask 077
mkdir -p certs
lockstep=dist/lockstep
first_run=false
[ -e certs/ca.pem ] || { "$lockstep" cert ca --out certs; first_run=true; }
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

lacks() { ! grep -Eqs "^ *(export +)?$1 *=" .env; }
append() {
  if [ -s .env ] && [ -n "$(tail -c1 .env)" ]; then echo >>.env; fi
  echo "$1" >>.env
}
# containers lists the containers of this directory. Compose versions differ in whether they resolve symbolic links.
containers() {
  for dir in "$PWD" "$(pwd -P)"; do
    docker ps -aq --filter "label=com.docker.compose.project.working_dir=$dir" \
      --filter "label=com.docker.compose.project${COMPOSE_PROJECT_NAME:+=$COMPOSE_PROJECT_NAME}" \
      --filter label=com.docker.compose.service=node-0 || return
  done
}

# group prints your group's ID inside a container. A rootless engine maps it to 0.
group() {
  engine=$(command -v docker || echo podman)
  if "$engine" info 2>/dev/null | grep -E '^ *rootless(: true)?$' >/dev/null; then echo 0; else id -g; fi
}

# Existing containers keep their values, even a missing token: after any change, 'up' would recreate and seal them.
values=
if ! ids=$(containers 2>/dev/null) && ! $first_run; then
  if lacks LOCKSTEP_INIT_TOKEN; then
    echo "certs.sh: .env is incomplete, because 'docker ps' failed. Run this script again with access to Docker." >&2
  fi
elif [ -n "$ids" ]; then
  values=$(docker inspect -f '{{range .Config.Env}}{{println .}}{{end}}LOCKSTEP_GID={{.Config.User}}' "${ids%%$'\n'*}" |
    sed 's/^LOCKSTEP_GID=.*:/LOCKSTEP_GID=/')
else
  values="LOCKSTEP_GID=${LOCKSTEP_GID:-$(group)}
LOCKSTEP_INIT_TOKEN=${LOCKSTEP_INIT_TOKEN:-$(od -An -N16 -tx1 /dev/urandom | tr -d ' \n')}
LOCKSTEP_METRICS_TOKEN=${LOCKSTEP_METRICS_TOKEN:-$(cat certs/metrics-token)}"
fi

if [ -e .env ] && ! chmod 0600 .env; then values=; fi # Others could read the tokens.
while IFS= read -r line; do
  name=${line%%=*}
  if ! lacks "$name"; then
    if [ -n "$ids" ] && ! grep -E "^ *(export +)?$name *=" .env | grep -qF -- "${line#*=}"; then
      echo "certs.sh: $name in .env differs from the containers', so 'up' would recreate and seal them." \
        "To keep them, delete that line, and run this script again." >&2
    fi
    continue
  fi
  case $line in
  *[\'\\]* | *\$\{*) echo "certs.sh: add $name to .env yourself, because its value needs escaping." >&2 ;;
  *) append "$name='${line#*=}'" ;;
  esac
done < <(grep -E '^LOCKSTEP_(GID|INIT_TOKEN|METRICS_TOKEN)=' <<<"$values")
if lacks LOCKSTEP_BACKUP_DIR; then append LOCKSTEP_BACKUP_DIR=./backups; fi
if grep -qx 'LOCKSTEP_BACKUP_DIR=./backups' .env; then
  mkdir -p backups
  chmod g+rwx backups || echo "certs.sh: backups will fail unless your group can write to $PWD/backups" >&2
fi
