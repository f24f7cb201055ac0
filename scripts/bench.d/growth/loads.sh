#!/bin/sh
# The body of growth.sh, under `scripts/hosts.sh isolate`. Each load runs on a new host, whose files
# are in memory, so that the disk's speed does not count. A load creates its objects and reads them back.
set -eu
cd "$HOSTS_DIR"
BAR=12

now_ms() { echo $(($(date +%s%N) / 1000000)); }

wait_for() {
    for _ in $(seq 3000); do
        "$@" >/dev/null 2>&1 && return
        sleep 0.1
    done
    echo "timed out: $*" >&2
    exit 1
}

# expect_lines COUNT COMMAND...
expect_lines() {
    expected=$1
    shift
    found=$("$@" | wc -l)
    [ "$found" = "$expected" ] && return
    echo "$* printed $found lines, not $expected" >&2
    exit 1
}

prepare_engine() {
    mkdir -p rootfs/bin
    cp /bin/busybox rootfs/bin/sleep
    tar -C rootfs -c . | on "$host" isopod import - box >/dev/null
}

prepare_cluster() {
    hosts service "$host" isopod server
    hosts kubeconfig "$host"
    wait_for isopod kubectl wait "node/$host" --for condition=Ready
    wait_for isopod kubectl get ingressclass traefik
}

# create COUNT MANIFEST: creates copies of a manifest, with their numbers in place of each %.
create() {
    seq "$1" | awk -v manifest="$2" '{
        text = manifest
        gsub(/%/, $1, text)
        print "---\n" text >("objects-" $1 % 4 ".yaml")
    }'
    printf '%s\n' objects-*.yaml | xargs -P 4 -n 1 isopod kubectl create -f >/dev/null
    rm objects-*.yaml
}

# A bridge has at most 1,023 ports, so these containers have no network.
load_containers() {
    seq "$1" | on "$host" xargs -P 4 -I % isopod run --detach --name c% --network none box /bin/sleep 9999 >/dev/null
    expect_lines "$1" on "$host" isopod ps --quiet
}

load_images() {
    # shellcheck disable=SC2016
    seq "$1" | on "$host" xargs -P 4 -n 1 sh -ec '
        echo $0 >/run/$0
        tar -C /run -c $0 | isopod import - image$0' >/dev/null
    expect_lines $(($1 + 1)) on "$host" isopod images --quiet
}

load_crds() {
    create "$1" '{apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition,
        metadata: {name: things.g%.test}, spec: {group: g%.test, scope: Namespaced,
        names: {plural: things, kind: Thing}, versions: [{name: v1, served: true, storage: true,
        schema: {openAPIV3Schema: {type: object, properties: {size: {type: integer}}}}}]}}'
    isopod kubectl wait crd --all --for condition=Established --timeout 600s >/dev/null
    create "$1" '{apiVersion: g%.test/v1, kind: Thing, metadata: {name: one}, size: %}'
}

load_secrets() {
    create "$1" '{apiVersion: v1, kind: Secret, metadata: {name: s%}, stringData: {password: p%}}'
    expect_lines "$1" isopod kubectl get secrets --output name
}

# The Service has no pod, so a known host name gets 503, and an unknown one 404.
is_routed() { [ "$(curl -s -o /dev/null -w '%{http_code}' -H "Host: $1" "$(hosts address "$host")")" = 503 ]; }
has_all_addresses() { [ "$(isopod kubectl get ingresses | grep -c "$(hosts address "$host")")" = "$1" ]; }

load_ingresses() {
    isopod kubectl create service clusterip web --tcp 80 >/dev/null
    create "$1" '{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: i%}, spec: {rules: [{host: h%.test,
        http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 80}}}}]}}]}}'
    wait_for is_routed "h$1.test"
    wait_for has_all_addresses "$1"
}

prepare_files() {
    export RESTIC_REPOSITORY=/var/lib/backups RESTIC_PASSWORD=bench
    on "$host" isopod backup init >/dev/null
    on "$host" isopod volume create data >/dev/null
    data=$(on "$host" isopod volume inspect --format '{{.Mountpoint}}' data)
    # shellcheck disable=SC2016
    seq $(($1 / 1000)) | on "$host" xargs -n 1 sh -ec '
        mkdir "$0/$1"
        head -c 100000 /dev/urandom | split -a 3 -b 100 - "$0/$1/"' "$data"
}

load_files() {
    on "$host" /usr/bin/time -f %M -o peak isopod backup >backup.log 2>&1 && return
    cat backup.log >&2
    exit 1
}

# Prints the proportional memory of a host's processes in KiB, with the peak of a command that has ended.
memory() {
    {
        on "$host" sh -c 'cat /proc/[0-9]*/smaps_rollup 2>/dev/null || :' | awk '/^Pss:/ { print $2 }'
        [ ! -f peak ] || cat peak
    } | awk '{ sum += $1 } END { print sum }'
}

# measure KIND COUNT: prints milliseconds and KiB.
measure() {
    host=$1-$2
    hosts create "$host"
    case $1 in
    containers | images) prepare_engine ;;
    files) prepare_files "$2" ;;
    *) prepare_cluster ;;
    esac

    began=$(now_ms)
    "load_$1" "$2"
    echo "$(($(now_ms) - began)) $(memory)"

    hosts power-off "$host"
    rm -rf "${host:?}/lib" peak
}

for kind in ${KINDS:-containers images crds secrets ingresses files}; do
    case $kind in
    containers) usual=200 ;;
    images) usual=1000 ;;
    crds) usual=100 ;;
    secrets) usual=10000 ;;
    ingresses) usual=500 ;;
    files) usual=100000 ;;
    *) echo "unknown kind $kind in KINDS" >&2 && exit 2 ;;
    esac
    measure "$kind" "$usual" >small
    measure "$kind" $((usual * 10)) >large
    paste small large | awk -v title="$((usual * 10)) $kind" -v bar=$BAR '
        function row(what, large, small, unit) {
            printf "  %-30s %9.1f %-3s %9.1f %-3s  ratio %5.2f  (at most %s: %s)\n", title ": " what,
                large, unit, small, unit, large / small, bar, (large / small <= bar ? "held" : "NOT held")
        }
        { row("time", $3 / 1000, $1 / 1000, "s"); row("memory", $4 / 1024, $2 / 1024, "MiB") }'
done
