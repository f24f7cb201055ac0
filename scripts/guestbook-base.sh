# Sourced by the demos that run examples/guestbook-cluster. `need_base` makes its base image, $rootfs.
# shellcheck shell=sh disable=SC1091,SC2016,SC2154 # scripts/demo sets $target.

base=$target/demo-cluster
rootfs=$base/guestbook-base.tar

# make_base: Debian with the application's packages. The demo's namespace has no route to a mirror.
make_base() {
    mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' | head -n 1)
    release=$(. /etc/os-release && printf '%s' "$VERSION_CODENAME")
    as_root rm -rf "$base/rootfs" &&
        as_root debootstrap --variant=minbase "$release" "$base/rootfs" "$mirror" &&
        as_root chroot "$base/rootfs" sh -ec '
            printf "#!/bin/sh\nexit 101\n" >/usr/sbin/policy-rc.d
            chmod +x /usr/sbin/policy-rc.d
            mkdir /etc/postgresql-common
            echo "create_main_cluster = false" >/etc/postgresql-common/createcluster.conf
            export DEBIAN_FRONTEND=noninteractive
            apt-get update
            apt-get install -y --no-install-recommends postgresql redis-server python3-psycopg2 python3-redis' &&
        as_root tar -C "$base/rootfs" --exclude=./var/cache/apt/archives --exclude=./var/lib/apt/lists \
            -cf "$rootfs.new" . &&
        as_root rm -rf "$base/rootfs" &&
        as_root mv "$rootfs.new" "$rootfs"
}

need_base() {
    mkdir -p "$base"
    if [ ! -f "$rootfs" ]; then
        note "making a base image takes about two minutes; the result is kept in $rootfs"
        make_base >"$base/base.log" 2>&1 || {
            tail -n 20 "$base/base.log" >&2
            fail "cannot make the base image (whole output: $base/base.log)"
        }
    fi
}
