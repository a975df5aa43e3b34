# shellcheck shell=bash
# The commands of the Kubernetes page, done with Docker on a network without a way out. POD.pod has the arguments of a
# pod's container. The Service is a name of lockstep-0.
network=lockstep-page-$$
docker network create --internal "$network" >/dev/null
trap 'helm uninstall; docker network rm "$network" >/dev/null; docker rmi "$network-busybox" >/dev/null' EXIT
mkdir -p busybox/bin
cp /bin/busybox busybox/bin
for program in cat mv nc sleep tar; do ln -s busybox "busybox/bin/$program"; done
tar -c -C busybox . | docker import - "$network-busybox" >/dev/null

start() {
  local args service=()
  mapfile -t args <"$1.pod"
  [ "$1" != lockstep-0 ] || service=(--network-alias lockstep.kms.svc)
  install -d -g 65532 -m 2770 "data-$1" "audit-$1" # as fsGroup does
  docker run --detach --no-healthcheck --name "$network-$1" --network "$network" "${service[@]}" \
    --env-file=secret-lockstep-metrics "${args[@]}" >/dev/null
  await "$1" 'initialized'
}

# await POD PATTERN waits for the pod's health to match.
await() {
  local health
  for _ in $(seq 120); do
    health=$(docker exec "$network-$1" /lockstep health -o json 2>&1) || true
    if grep -q "$2" <<<"$health"; then return; fi
    sleep 0.5
  done
  echo "$health"
  docker logs --tail 20 "$network-$1"
  return 1
}

ready() { for pod in "$@"; do await "${pod#pod/}" '"can_serve_crypto": true'; done; }

# end_helpers removes the temporary containers and the port forwards.
end_helpers() { docker ps -aq --filter "ancestor=$network-busybox" | xargs -r docker rm --force >/dev/null; }

helm() {
  local pod
  end_helpers
  for pod in *.pod; do
    if [ "$1" = uninstall ]; then docker rm --force "$network-${pod%.pod}" >/dev/null; else start "${pod%.pod}"; fi
  done
}

kubectl() {
  [ "$*" != "create namespace kms" ] || return 0
  [ "$1 $2" = "-n kms" ] && shift 2 || return 1
  case "$1 $2" in
  "create secret")
    local from
    if [[ $5 = --from-env-file=* ]]; then
      cp "${5#*=}" "secret-$4"
      return
    fi
    install -d "secret-$4"
    for from in "${@:5}"; do find "${from#--from-file=}" -type f -exec install -g 65532 -m 0440 {} "secret-$4" \;; done
    ;;
  "exec -it") docker exec --interactive "$network-$3" "${@:5}" ;;
  "exec lockstep-"*)
    if [ "$3" = -c ]; then docker exec "$network-$2-$4" "${@:6}"; else docker exec "$network-$2" "${@:4}"; fi
    ;;
  "debug lockstep-"*) # The container has the pod's user, and only the volumes in the custom profile.
    docker run --detach --name "$network-$2-$4" --user 65532:65532 --cap-drop=ALL --network none \
      --volume "$PWD/$(jq -r --arg pod "$2" '.volumeMounts[0] | "\(.name)-\($pod):\(.mountPath)"' "${7#*=}")" \
      "$network-busybox" "${@:9}" >/dev/null
    ;;
  "port-forward lockstep-0") ;;
  "port-forward lockstep-"*)
    docker run --detach --network "container:$network-lockstep-0" "$network-busybox" \
      nc -ll -p "${3%:*}" -e nc "$2.lockstep-nodes" "${3#*:}" >/dev/null
    ;;
  "delete pod") end_helpers && docker stop -t 30 "$network-$3" && docker rm "$network-$3" && start "$3" ;;
  *) return 1 ;;
  esac
}

# The operator's own commands see the port of lockstep-0 on their loopback, as with 'kubectl port-forward'.
lockstep() {
  local net=container:$network-lockstep-0
  [ "$1" != cert ] || net=none
  docker run --rm --interactive --no-healthcheck --network "$net" --user 0 --volume "$PWD:/work" --workdir /work \
    --env=LOCKSTEP_{ADDR,CACERT,ACCESS_KEY_ID,SECRET_ACCESS_KEY,METRICS_TOKEN} "$IMAGE" "$@"
}
