#!/bin/sh
# The steps of upgrade.txt, as `upgrade.sh STEP ARGUMENT...`. Each host has its own copy of the
# program, and a loop that restarts its units as systemd would.
set -eu
program=/var/lib/bin/isopod

# put HOST FILE: replaces the program as dpkg does.
put() {
    on "$1" install -D "$2" "$program.new"
    on "$1" mv "$program.new" "$program"
}

# is_current HOST UNIT
is_current() {
    on "$1" sh -c "[ /proc/\$(cat /run/$2.pid)/exe -ef $program ]"
}

step=$1
shift
case $step in
# boot HOST...: starts the released engine, with the image bb.
boot)
    : "${ISOPOD_RELEASED:?is not set: scripts/test --long builds the released binaries}"
    # shellcheck disable=SC2016
    printf '#!/bin/sh\nhost=$1\nshift\nexec on "$host" docker -H unix:///run/isopod.sock "$@"\n' >"$HOSTS_DIR/bin/d"
    chmod +x "$HOSTS_DIR/bin/d"
    hosts create "$@"
    for host; do
        put "$host" "$ISOPOD_RELEASED/isopod"
        hosts service "$host" sh "$0" unit engine
        patiently d "$host" version
        import_image "$host"
    done
    ;;
# unit COMMAND ARGUMENT...: runs on a host.
unit)
    while :; do
        # shellcheck disable=SC2016
        sh -c 'echo $$ >"/run/$1.pid"; exec "$0" "$@"' "$program" "$@" || :
        sleep 0.5
    done
    ;;
# install HOST UNIT...: does what the package does.
install)
    host=$1
    shift
    put "$host" "$ISOPOD"
    for unit; do
        on "$host" sh -c "kill \$(cat /run/$unit.pid)"
        patiently sh "$0" is-current "$host" "$unit"
    done
    patiently d "$host" version
    ;;
is-current) is_current "$@" ;;
# running HOST...: prints what changes if a container is replaced or restarted.
running)
    for host; do
        d "$host" ps -q | sort | xargs -r d "$host" inspect -f '{{.Name}} {{.Id}} {{.State.Pid}} {{.State.StartedAt}}'
    done
    ;;
# pods: the same for the pods of upgrade.yaml.
pods)
    k get pods -l app -o 'jsonpath={range .items[*].status.containerStatuses[*]}{.containerID} {.restartCount} {.ready}{"\n"}{end}'
    ;;
# load URL...: appends the answers to the file `answers`, until the file `stop` exists.
load)
    until [ -e stop ]; do
        for url; do curl -fsSm 30 "$url" >>answers 2>&1 || :; done
        sleep 0.05
    done
    touch stopped
    ;;
# form-cluster: three servers of the release, with upgrade.yaml.
form-cluster)
    sh "$0" boot a b c
    hosts service a sh "$0" unit server --token secret
    hosts kubeconfig a
    for host in b c; do
        hosts service "$host" sh "$0" unit server --token secret --server https://192.0.2.1:6443
    done
    patiently '[ $(k get nodes | grep -c " Ready") = 3 ] && k get serviceaccount default'
    patiently k apply -f "$HOSTS/upgrade.yaml"
    for workload in daemonset/web deployment/client statefulset/db; do
        k rollout status "$workload" --timeout 240s >/dev/null
    done
    inside db-0 'echo on the claim >/data/note'
    for n in 1 2 3; do patiently curl -fsm 2 "192.0.2.$n:30080/password"; done
    ;;
# objects: prints the user's objects, without what the controllers write.
objects)
    k get configmap/settings secret/password service/web note/first pvc/data-db-0 \
        -o 'jsonpath={range .items[*]}{.metadata.uid} {.data} {.text} {.spec.clusterIP} {.spec.volumeName}{"\n"}{end}'
    ;;
*)
    echo "upgrade.sh: unknown step $step" >&2
    exit 2
    ;;
esac
