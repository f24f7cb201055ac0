# Sourced by the other scripts: changes to the repository's root, and defines functions that install
# missing Debian packages and build isopod. POSIX shell, idempotent.

set -eu
cd "$(dirname "$0")/.."
root=$(pwd)
target=${CARGO_TARGET_DIR:-$root/target}

say() { printf '\n\033[1m%s\033[0m\n' "$*"; }
note() { printf '  %s\n' "$*"; }
fail() {
    printf '\nerror: %s\n' "$*" >&2
    exit 1
}

# kubernetes_version: prints the release of Kubernetes that isopod implements, without its v.
kubernetes_version() {
    sed -n 's/^pub const VERSION: &str = "v\(.*\)+isopod";$/\1/p' \
        "$root/crates/cluster/api/isopod-kube-kinds/src/release.rs" | grep . ||
        fail "release.rs of isopod-kube-kinds has no constant VERSION"
}

as_root() {
    if [ "$(id -u)" = 0 ]; then
        "$@"
    elif command -v sudo >/dev/null; then
        sudo "$@"
    else
        fail "this step needs root: run it as root, or install sudo"
    fi
}

# need PACKAGE...: installs the Debian packages that are not there yet.
need() {
    missing=
    for package in "$@"; do
        dpkg-query -W -f '${Status}' "$package" 2>/dev/null | grep -q 'ok installed' ||
            missing="$missing $package"
    done
    [ -n "$missing" ] || return 0
    command -v apt-get >/dev/null || fail "please install:$missing (only Debian is set up by itself)"
    note "installing:$missing"
    mkdir -p "$target"
    log=$target/setup.log
    # Daemons that packages bring must not start: the tests start their own, apart from the host.
    if ! {
        as_root apt-get update -q &&
            # shellcheck disable=SC2086
            as_root env DEBIAN_FRONTEND=noninteractive RUNLEVEL=1 \
                apt-get install -y -q --no-install-recommends $missing
    } >"$log" 2>&1; then
        tail -n 20 "$log" >&2
        fail "apt-get could not install:$missing (whole output: $log)"
    fi
}

# need_docker: dockerd and the docker command, which comes in packages of its own from Debian 13 on.
need_docker() {
    need docker.io containerd runc
    command -v docker >/dev/null || need docker-cli docker-buildx
}

# unpack_sshd: unpacks OpenSSH's server and the libraries that it lacks, without installing them:
# the package would start a daemon on the host.
unpack_sshd() {
    export ISOPOD_SSHD_ROOT="$target/sshd"
    if [ -x /usr/sbin/sshd ] || [ -x "$ISOPOD_SSHD_ROOT/usr/sbin/sshd" ]; then return; fi
    note "unpacking: openssh-server"
    packages=$target/sshd-packages
    rm -rf "$packages" "$ISOPOD_SSHD_ROOT"
    mkdir -p "$packages/partial" "$packages/root/usr"
    {
        as_root apt-get update -q &&
            as_root apt-get install -y -q --no-install-recommends --download-only \
                -o "Dir::Cache::archives=$packages" openssh-server
    } >"$target/setup.log" 2>&1 || fail "apt-get could not download openssh-server (see $target/setup.log)"
    for package in "$packages"/*.deb; do dpkg-deb -x "$package" "$packages/root"; done
    # Debian 12 still has some libraries in /lib, which is a link to /usr/lib.
    [ ! -d "$packages/root/lib" ] || cp -a "$packages/root/lib" "$packages/root/usr/"
    mv "$packages/root" "$ISOPOD_SSHD_ROOT"
    as_root rm -rf "$packages"
}

have_rust() {
    command -v cargo >/dev/null || [ ! -x "$HOME/.cargo/bin/cargo" ] || PATH=$HOME/.cargo/bin:$PATH
    command -v cargo >/dev/null || fail "no cargo: install a Rust toolchain (1.91 or newer) first"
    version=$(rustc --version | cut -d' ' -f2)
    minor=$(printf '%s' "$version" | cut -d. -f2)
    [ "$minor" -ge 91 ] || fail "rustc $version is too old: isopod needs 1.91 or newer"
}

# release CARGO_ARGUMENT...: a release build. It aborts on panic, so it needs no unwind tables, which
# would be a tenth of its size. Cargo's profiles have no setting for them, so a flag turns them off, and
# the build scripts drop the tables that remain. $release_profile names another profile than release.
# The programs name no folder of this machine, so the same commit builds the same bytes elsewhere.
release() {
    # Windows requires the tables.
    case $* in *-windows-*) tables=yes ;; *) tables=no ;; esac
    rust_flags="'-Cforce-unwind-tables=$tables'"
    c_flags=
    rename_folder "$root" /isopod
    rename_folder "$target" /target
    rust_commit=$(rustc -vV | sed -n 's/^commit-hash: //p')
    rename_folder "$(rustc --print sysroot)/lib/rustlib/src/rust" "/rustc/$rust_commit"
    # A registry's folder is named after its address, and exists once a crate has been unpacked.
    cargo tree --quiet --locked --package isopod-base >/dev/null
    for registry in "${CARGO_HOME:-$HOME/.cargo}"/registry/src/*; do
        rename_folder "$registry" /crates
    done

    CC_SHELL_ESCAPED_FLAGS=1 CFLAGS="${CFLAGS:-}$c_flags" \
        cargo build --profile "${release_profile:-release}" --locked \
        --config "target.'cfg(all())'.rustflags = [$rust_flags]" "$@"
}

# rename_folder FOLDER NAME: extends $rust_flags and $c_flags, so that the compilers write NAME for FOLDER.
rename_folder() {
    case $1 in *\'*) fail "a release cannot be built with a quote in the path $1" ;; esac
    rust_flags="$rust_flags, '--remap-path-prefix=$1=$2'"
    c_flags="$c_flags '-ffile-prefix-map=$1=$2'"
}

# use_built: if ISOPOD_BIN is set, copies it to $isopod and succeeds. The other programs must lie beside it.
use_built() {
    [ -n "${ISOPOD_BIN:-}" ] || return 1
    isopod=$ISOPOD_BIN
    note "using $isopod"
}

# build_parts FEATURES [PACKAGE...]: quickly makes an unoptimised isopod with only these cargo features,
# and the packages' programs beside it. $isopod is its path afterwards.
build_parts() {
    ! use_built || return 0
    need gcc libc6-dev
    have_rust
    say "Building isopod with these parts, unoptimised: $1"
    features=$(printf '%s' "$1" | sed 's|[^,][^,]*|isopod/&|g')
    shift
    cargo build --profile quick --locked --package isopod --no-default-features --features "$features"
    # shellcheck disable=SC2046
    [ $# = 0 ] || cargo build --profile quick --locked $(printf -- '--package %s ' "$@")
    isopod=$target/$(rustc -vV | sed -n 's/^host: //p')/quick/isopod
}

# cross_toolchain CPU DEBIAN_ARCHITECTURE: prepares cargo to build for another processor.
cross_toolchain() {
    need "gcc-$(echo "$1" | tr _ -)-linux-gnu" "libc6-dev-$2-cross"
    triple=$1-unknown-linux-gnu
    if [ ! -d "$(rustc --print target-libdir --target "$triple")" ]; then
        command -v rustup >/dev/null || fail "this Rust has no standard library for $triple: install it first"
        rustup target add "$triple"
    fi
    export "CARGO_TARGET_$(echo "$triple" | tr a-z- A-Z_)_LINKER=$1-linux-gnu-gcc"
}

# build_toolbox TRIPLE: makes isobox and isobox-minimal as small as images need them, beside isopod.
build_toolbox() (
    release_profile=toolbox
    # zstd then has one copy of each loop, and not one for each level and processor: see its lib/README.md.
    CFLAGS="${CFLAGS:-} -DZSTD_NO_INLINE -DDYNAMIC_BMI2=0"
    CFLAGS="$CFLAGS -DHUF_FORCE_DECOMPRESS_X1 -DZSTD_FORCE_DECOMPRESS_SEQUENCES_SHORT"
    # Even for size, LLVM inlines every function that has one caller. If that function has large values on
    # its stack, the result is longer. The limit saves 100 KB.
    inlining="target.$1.rustflags = ['-Cllvm-args=-inline-max-stacksize=100']"
    release --config "$inlining" --target "$1" --package isobox --features minimal

    mkdir -p "$target/$1/release"
    ln -f "$target/$1/toolbox/isobox" "$target/$1/toolbox/isobox-minimal" "$target/$1/release/"
)

# build [CPU DEBIAN_ARCHITECTURE]: makes the release binaries, by default for this machine. $isopod is
# the main one's path afterwards.
# shellcheck disable=SC2120
build() {
    [ $# != 0 ] || ! use_built || return 0
    need gcc libc6-dev
    have_rust
    triple=$(rustc --print host-tuple)
    [ $# = 0 ] || cross_toolchain "$@"
    say "Building all of isopod, optimised (the first time takes over 20 minutes on two cores)"
    scripts/build-dashboard
    # One build compiles the shared crates once. The small binaries then get the features that isopod
    # needs of them, which adds some hundred kilobytes.
    release --target "$triple" --package isopod --package isopod-apk-cli --package isopod-init
    build_toolbox "$triple"
    isopod=$target/$triple/release/isopod
    note "$isopod: $(($(wc -c <"$isopod") / 1024)) KiB, one static file"
}
