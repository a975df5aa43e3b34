#!/bin/sh
# Installs and starts nodes with your ssh, and with sudo on each host.
#
#   sh deploy.sh [PACKAGE] [NAME...]
#
# PACKAGE is a deb or an rpm. Omit it if the hosts have Lockstep already. The default is every node that has a folder here.
# Set the user, port or jump host in ~/.ssh/config.
#
# You can repeat it. On a host whose node has ever started, it changes nothing, and lists the differences.
set -eu

fail() {
  echo "$*" >&2
  exit 1
}

has_started() {
  data=$(sed -n "s/^data_dir: *[\"']*\([^\"'#]*[^\"'# ]\).*/\1/p" /etc/lockstep/config.yaml 2>/dev/null || true)
  case $data in /*) ;; *) data=/etc/lockstep/${data:-data} ;; esac
  [ -e "$data/node.json" ] || [ -e /var/lib/lockstep/data/node.json ] || [ -s /var/log/lockstep/audit.jsonl ] ||
    systemctl is-active --quiet lockstep
}

# Prints only the names of settings, because their values may be secret.
list_differences() {
  for file in "$stage"/*; do
    name=${file##*/} installed=/etc/lockstep/${file##*/}
    case $name in
    install.sh) continue ;;
    backup.conf) installed=/etc/systemd/system/lockstep.service.d/$name ;;
    esac

    if [ ! -e "$installed" ]; then
      echo "  $installed is missing"
    elif ! cmp -s "$file" "$installed"; then
      settings=$(diff "$file" "$installed" | sed -n 's/^[<>] *\([a-z_]*\):.*/ \1/p' | sort -u | tr -d '\n')
      echo "  $installed differs${settings:+ in:$settings}"
    fi
  done

  if [ -e package.deb ]; then
    given=$(dpkg-deb --field package.deb Version) has=$(dpkg-query --show lockstep 2>/dev/null | cut -f2)
  elif [ -e package.rpm ]; then
    given=$(rpm --query --package package.rpm) has=$(rpm --query lockstep) || has=
  fi
  [ "${given:-}" = "${has:-}" ] || echo "  the package is ${has:-missing}, not $given"
}

# This runs as root on the host. The keys come through a named pipe, and are unpacked only in memory.
on_host() {
  cd "$1"
  stage=$(mktemp -d /run/lockstep-deploy.XXXXXX)
  trap 'rm -rf "$stage"' EXIT
  trap 'exit 1' HUP INT TERM PIPE
  timeout 60 tar --no-overwrite-dir -xof files -C "$stage"
  [ -s "$stage/peer-key.pem" ] || fail "The node's files did not arrive."

  if has_started; then
    differences=$(list_differences)
    echo "This node has started before, so nothing was changed. ${differences:+Differences:
}${differences:-There are no differences.}"
    systemctl is-active --quiet lockstep ||
      fail "It is not running. Read 'journalctl -u lockstep' and correct /etc/lockstep on the host, then start it."
    return
  fi

  if [ -e package.deb ]; then
    dpkg --install package.deb
  elif [ -e package.rpm ]; then
    rpm --upgrade --replacepkgs package.rpm
  fi
  systemctl cat lockstep >/dev/null 2>&1 || fail "Lockstep is not installed here: specify a deb or an rpm."
  systemctl stop lockstep # An earlier attempt may still be restarting it.
  systemctl reset-failed lockstep 2>/dev/null || true
  sh "$stage/install.sh"

  sleep 2 # A node that cannot start has ended by then.
  if [ "$(systemctl show --property NRestarts --value lockstep)" != 0 ] || ! systemctl is-active --quiet lockstep; then
    journalctl --no-pager --lines 5 --output cat --unit lockstep
    fail "The node does not start."
  fi
}

# All commands for a host share one connection, so ssh asks for a password only once.
remote() {
  ssh -o ControlMaster=auto -o ControlPersist=60 -o "ControlPath=$work/$count" "$@"
}

deploy() {
  folder=$here/$1 host=$2 temp=/tmp/${work##*/}
  [ -e "$folder/install.sh" ] || fail "$folder/install.sh is missing: repeat 'lockstep setup' for this node."
  remote "$host" "mkdir -m 700 $temp && mkfifo -m 600 $temp/files && cat > $temp/deploy.sh" <"$0" || return

  result=0
  [ -z "$package" ] || remote "$host" "cat > $temp/package.${package##*.}" <"$package" || result=1
  if [ $result = 0 ]; then
    COPYFILE_DISABLE=1 tar -chf - -C "$folder" . | remote "$host" "dd of=$temp/files conv=nocreat" 2>/dev/null &
    terminal=-T
    [ ! -t 0 ] || terminal=-t
    remote $terminal -o LogLevel=error "$host" "sh $temp/deploy.sh --as-user $temp" || result=1
  fi
  [ $result = 0 ] || remote -n "$host" "rm -rf $temp" 2>/dev/null
  return $result
}

case ${1:-} in
-h | --help)
  sed -n '2,/^set/s/^# \{0,1\}//p' "$0"
  exit
  ;;
--as-user)
  trap 'rm -rf "$2" 3<>"$2/files"' EXIT # Opening the pipe releases the sender if sudo has failed.
  trap 'exit 1' HUP INT TERM PIPE
  if [ "$(id -u)" = 0 ]; then sh "$0" --as-root "$2"; else sudo sh "$0" --as-root "$2"; fi
  exit
  ;;
--as-root)
  on_host "$2"
  exit
  ;;
esac

here=$(dirname "$0") package='' names='' failed='' count=0
[ -e "$here/operator/nodes.txt" ] || fail "$here/operator is missing. It lists the nodes' hosts."
nodes=$(cat "$here"/operator/nodes.txt "$here"/operator/added-*.txt 2>/dev/null | tr -d '\r' | grep '^[a-z0-9].*=')
for word in "$@"; do
  case $word in
  *.deb | *.rpm)
    [ -z "$package" ] || fail "Specify only one package, not both $package and $word."
    [ -f "$word" ] || fail "There is no package $word."
    package=$word
    ;;
  *)
    echo "$nodes" | cut -d= -f1 | grep -qxF -e "$word" || fail "Usage: sh $0 [PACKAGE] [NAME...]. $word is no node."
    names="$names $word "
    ;;
  esac
done

work=$(mktemp -d /tmp/lockstep-deploy.XXXXXX)
trap 'rm -rf "$work"' EXIT
trap 'exit 1' HUP INT TERM
set -f
for node in $nodes; do
  name=${node%%=*} host=$(echo "$node" | sed 's/^[^=]*=\[*//; s/\]*:[0-9]*\(@.*\)*$//')
  case ${names:-" $name "} in *" $name "*) ;; *) continue ;; esac
  [ -n "$names" ] || [ -d "$here/$name" ] || continue

  echo "== $name on $host"
  count=$((count + 1))
  (deploy "$name" "$host") || failed="$failed $name"
  ssh -O exit -o "ControlPath=$work/$count" "$host" 2>/dev/null || true
done
[ $count != 0 ] || fail "$here has no node's folder: repeat 'lockstep setup'."
[ -z "$failed" ] || fail "Failed:$failed. Correct the cause, and repeat this command."
echo "Done."
