# Sourced by scripts/demo: runs the unchanged compose file of examples/guestbook on an engine, then
# on a cluster of two simulated hosts.
# shellcheck disable=SC1091,SC2016,SC2154 # scripts/demo sets $target and $isopod.

work=$target/demo-compose-cluster
rootfs=$work/debian-base.tar
app=examples/guestbook

# make_base: Debian with the packages that the Dockerfiles install, and without sources. The hosts
# have no route to a mirror, and apt-get then finds nothing to do.
make_base() {
    mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' | head -n 1)
    release=$(. /etc/os-release && printf '%s' "$VERSION_CODENAME")
    as_root rm -rf "$work/rootfs" &&
        as_root debootstrap --variant=minbase "$release" "$work/rootfs" "$mirror" &&
        as_root chroot "$work/rootfs" sh -ec '
            printf "#!/bin/sh\nexit 101\n" >/usr/sbin/policy-rc.d
            chmod +x /usr/sbin/policy-rc.d
            mkdir /etc/postgresql-common
            echo "create_main_cluster = false" >/etc/postgresql-common/createcluster.conf
            export DEBIAN_FRONTEND=noninteractive
            apt-get update
            apt-get install -y --no-install-recommends curl nginx-light postgresql redis-server \
                python3-psycopg2 python3-redis
            apt-get clean
            rm -rf /etc/apt/sources.list /var/lib/apt/lists/* /usr/share/doc /usr/share/locale' &&
        as_root tar -C "$work/rootfs" -cf "$rootfs.new" . &&
        as_root rm -rf "$work/rootfs" &&
        as_root mv "$rootfs.new" "$rootfs"
}

if [ -z "${ISOPOD_DEMO_INSIDE:-}" ]; then
    say "Setting up"
    need curl debootstrap e2fsprogs iproute2 nftables util-linux
    build_parts engine,cluster
    mkdir -p "$work"
    if [ ! -f "$rootfs" ]; then
        note "making a base image takes about two minutes; the result is kept in $rootfs"
        make_base >"$work/base.log" 2>&1 || {
            tail -n 20 "$work/base.log" >&2
            fail "cannot make the base image (whole output: $work/base.log)"
        }
    fi
    as_root env ISOPOD_DEMO_INSIDE=1 ISOPOD_BIN="$isopod" CARGO_TARGET_DIR="$target" \
        scripts/hosts.sh isolate scripts/demo compose-cluster
    exit
fi

# isopod ARGUMENT...: runs on the first host, with that host's own cluster.
isopod() { on a env -u KUBECONFIG isopod "$@"; }

# quietly COMMAND...: like show, but the build's output goes to a file.
quietly() {
    show "$@" 2>"$work/up.log" || {
        tail -n 40 "$work/up.log" >&2
        fail "that failed (whole output: $work/up.log)"
    }
    grep '^warning' "$work/up.log" || :
}

# expect TEXT CURL-ARGUMENT...: requests the guestbook until the answer has the text.
expect() {
    text=$1
    shift
    for _ in $(seq 60); do
        on a curl -sm 10 "$@" http://127.0.0.1:8080/ | grep -F "$text" && return
        sleep 1
    done
    fail "the guestbook did not answer with \"$text\""
}

hosts create a b
isopod import "$rootfs" debian-base >/dev/null

say "1. On the engine"
quietly isopod up --detach --wait "$app"
expect "welcome, Ada" -d Ada
expect "guests: Ada"
show isopod status
quietly isopod down --volumes "$app"

say "2. The same file on a cluster, which the command starts"
quietly isopod up --cluster "$app"
expect "welcome, Grace" -d Grace
expect "guests: Grace"

say "3. A second machine joins, and gets its share of four web servers"
hosts service b isopod agent --server "https://$(hosts address a):6443" \
    --token "$(on a cat /var/lib/isopod/cluster/server/token)"
for _ in $(seq 120); do
    isopod kubectl get node b 2>/dev/null | grep -qw Ready && break
    sleep 1
done
quietly isopod up --cluster --scale web=4 "$app"
show isopod kubectl get pods --namespace guestbook --output wide
remote=$(isopod kubectl get pods -n guestbook -l isopod.io/workload=web \
    --field-selector spec.nodeName=b -o name | head -n 1)
[ -n "$remote" ] || fail "no web server runs on the second machine"
expect "served by ${remote#pod/}, guests: Grace"
show isopod status

say "4. The entries outlive the services"
quietly isopod down --cluster --accept stop "$app" | tail -n 1
quietly isopod up --cluster "$app"
expect "guests: Grace"
quietly isopod down --cluster --volumes --accept stop --accept delete:entries "$app" | tail -n 1
