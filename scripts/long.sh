#!/bin/sh
# The steps of scripts/test --long and --peers: release builds, demos, fuzzing and soaks. The runner
# chooses among them and keeps their results in xtask/ledger.txt. xtask/test-plan.txt says what each
# depends on, and which other step it needs first.
#
#   scripts/long.sh list     prints PART MINUTES ID for each step; the minutes are an estimate
#   scripts/long.sh run ID   runs one step, and records nothing
. "$(dirname "$0")/setup.sh"

# The limits for the release build: its isopod, and the files of its two base images.
max_bytes=85000000
max_base_bytes=7500000
max_minimal_bytes=4800000

# The steps build/COMMIT make the old versions that the tests of upgrades start from: 622ee6e9 is 0.3.0,
# c87baaba is 0.2.0, and de186f59 and 1b831ed8 are two builds of 0.1.0.
list_steps() {
    cat <<END
tests 20 build/de186f59
tests 30 build/c87baaba
tests 30 build/622ee6e9
tests 30 build/1b831ed8
tests 30 build/arm64
tests 15 build/clients
release 30 build/release
release 1 release/size
release 15 release/e2e
release 5 release/toolbox
demos 5 demo/guestbook
soaks 15 soak/kills
soaks 30 soak/kills-under-load
soaks 90 soak/containers
soaks 15 soak/toolbox-programs
soaks 30 soak/store-seeds
soaks 30 soak/store-kills
peers 10 peer/dockerd-client
peers 60 peer/conformance
peers 15 peer/conformance-gateway
END
    for demo in scripts/demo.d/*.sh; do
        echo "demos 10 demo/$(basename "$demo" .sh)"
    done
    sed -n "s|^name = \"\([a-z0-9_]*\)\"\$|fuzz $((fuzz_minutes + 1)) fuzz/\1|p" fuzz/Cargo.toml
}

run_step() {
    have_rust
    case $1 in release/* | demo/* | soak/*) use_release_build ;; esac

    case $1 in
    build/de186f59) build_old_release de186f59 "${ISOPOD_RELEASED:?scripts/test --long sets it}" ;;
    build/c87baaba) build_old_release c87baaba "${ISOPOD_RELEASED_APPS:?scripts/test --long sets it}" ;;
    build/622ee6e9) build_old_release 622ee6e9 "${ISOPOD_RELEASED_SITE:?scripts/test --long sets it}" ;;
    build/1b831ed8) build_old_release 1b831ed8 "${ISOPOD_LAST_RELEASE:?scripts/test --long sets it}" ;;
    # A step of its own, so that no test's time limit applies. Cargo would also rebuild everything
    # under a test's environment variables.
    build/arm64) build_arm64 ;;
    build/clients) scripts/package-client --url https://example.org/isopod "$target/client/packages" ;;
    build/release) build_release ;;
    release/size)
        check_size isopod "$(wc -c <"$isopod")" $max_bytes
        check_base_image $max_base_bytes
        check_base_image $max_minimal_bytes --minimal
        ;;
    release/e2e | release/toolbox) cargo xtask test "${1#*/}" ;;
    demo/guestbook) scripts/demo ;;
    demo/*) scripts/demo "${1#*/}" ;;
    fuzz/*) fuzz "${1#*/}" ;;
    soak/*) soak "${1#*/}" ;;
    peer/dockerd-client)
        ISOPOD_CLIENT_PEER=dockerd cargo xtask test engine --filter client/builds::cases_of \
            --filter client/networks::scenarios --filter client/rust:: --filter client/python::
        ;;
    peer/conformance) as_root env "PATH=$PATH" scripts/conformance ;;
    peer/conformance-gateway) as_root env "PATH=$PATH" scripts/conformance gateway ;;
    *) fail "there is no step $1: see scripts/long.sh list" ;;
    esac
}

# check_size NAME BYTES LIMIT
check_size() {
    note "$1: $2 bytes"
    [ "$2" -gt 0 ] || fail "$1 is empty"
    [ "$2" -le "$3" ] || fail "$1 has more than $3 bytes"
}

# check_base_image LIMIT [OPTION]: counts the unpacked files, as `docker images` does.
check_base_image() {
    archive=$target/base-image.tar
    "$isopod" package base --output "$archive" ${2:+"$2"}
    layer=$(tar -xOf "$archive" manifest.json | cut -d'"' -f8)
    check_size "package base ${2:-}" "$(tar -xOf "$archive" "$layer" | tar -xzO | wc -c)" "$1"
}

# build_release: also links the programs where the runner expects them. Unlike cargo's own, these
# links never go missing under a test that is running.
build_release() {
    build
    # With ISOPOD_BIN nothing was built, and another run may be using the links.
    [ -z "${ISOPOD_BIN:-}" ] || return 0
    mkdir -p "$target/release-programs"
    for program in isopod isobox isopod-init; do
        ln -f "${isopod%/*}/$program" "$target/release-programs/"
    done
}

# use_release_build: makes the step test the build that users get. After build/release it is up to date.
use_release_build() {
    build
    export ISOPOD_BIN="$isopod" ISOBOX_BIN="${isopod%/*}/isobox" ISOPOD_INIT_BIN="${isopod%/*}/isopod-init"
}

# build_old_release COMMIT DIRECTORY: makes the programs and the package of a release, with its own
# release build. Unoptimised, it is too slow to run the shop under emulation.
build_old_release() (
    [ ! -d "$2" ] || exit 0
    tree=$2-sources
    mkdir -p "$tree"
    git archive "$1" | tar -C "$tree" -x || exit
    cd "$tree" || exit
    unset CARGO_TARGET_DIR ISOPOD_BIN
    scripts/package --fast --format deb out || exit
    cp target/*/release/isopod target/*/release/isobox out/ || exit
    mv out "$2"
    rm -rf "$tree"
)

# build_arm64: cross-builds the programs and the packages. It may use another compiler, so it has a
# target folder of its own.
build_arm64() (
    use_rust_for aarch64-unknown-linux-gnu
    CARGO_TARGET_DIR=$target/arm64 scripts/package --arch arm64 --fast "$target/arm64/packages"
)

# use_rust_for TRIPLE: puts conda-forge's Rust on PATH, if the machine's cannot get that standard library.
use_rust_for() {
    prefix=$target/cross-rust
    [ ! -d "$(rustc --print target-libdir --target "$1")" ] || return 0
    if [ ! -d "$prefix/lib/rustlib/$1" ]; then
        ! rustup target add "$1" || return 0
        command -v micromamba >/dev/null || fail "this Rust has no standard library for $1: install it, or micromamba"
        micromamba create --yes --quiet --prefix "$prefix" --channel conda-forge rust "rust-std-$1"
    fi
    export PATH="$prefix/bin:$PATH"
}

# fuzz TARGET
fuzz() {
    command -v cargo-fuzz >/dev/null || cargo install --quiet --locked cargo-fuzz
    need g++
    # Without seeds, a fuzzer spends its minutes on finding the names of fields.
    mkdir -p "fuzz/corpus/$1"
    [ ! -d "fuzz/seeds/$1" ] || cp "fuzz/seeds/$1"/* "fuzz/corpus/$1"
    # cargo-fuzz passes unstable flags, which a stable compiler accepts with RUSTC_BOOTSTRAP.
    # libFuzzer needs a shared C library, so RUSTFLAGS replaces our static linking. The parsers are safe
    # Rust, in which a sanitizer would only halve the number of inputs.
    RUSTC_BOOTSTRAP=1 RUSTFLAGS="-C relocation-model=pic" cargo fuzz run --sanitizer none "$1" -- \
        -max_total_time=$((fuzz_minutes * 60)) -timeout=10 -rss_limit_mb=2048 -max_len=65536
}

# cargo_test ARGUMENT...: `cargo test` with the compiler and the features that scripts/test uses, so that
# it finds that build. Plain `cargo test` would compile the workspace a second time.
cargo_test() {
    RUSTC_WORKSPACE_WRAPPER=$(command -v clippy-driver) cargo test --locked --package isopod-features "$@"
}

# soak NAME. SEED reproduces a run.
soak() {
    case $1 in
    kills)
        # 1,000 kills of engine and supervisor while a container counts.
        ISOPOD_TEST_KILLS=1000 ISOPOD_TEST_SEED="${SEED:-1}" \
            cargo_test --package isopod-engine --test engine -- killed_supervisors_and_engines
        ;;
    kills-under-load)
        # The engine is killed while 50 containers run, start, log, serve and are built.
        ISOPOD_TEST_KILLS=200 ISOPOD_TEST_CONTAINERS=50 ISOPOD_TEST_SEED="${SEED:-1}" \
            cargo_test --package isopod --test e2e -- killed_under_load
        ;;
    containers)
        ISOPOD_TEST_CYCLES="${CYCLES:-100000}" \
            cargo_test --package isopod --test e2e -- --nocapture the_engine_does_not_grow
        ;;
    toolbox-programs)
        # Random programs for the toolbox, beside two other implementations.
        ISOPOD_TEST_SEED="${SEED:-2}" ISOPOD_TEST_CASES="${PROGRAMS:-20000}" \
            cargo_test --package isobox --test differential
        ;;
    store-seeds)
        # Simulated clusters of the store, under faults.
        ISOPOD_TEST_SEEDS=10000 \
            cargo test --locked --release --package isopod-store --test store -- clusters_lose_nothing
        ;;
    store-kills)
        # Each round kills three members of the store and cuts one off, which makes about 500 kills.
        ISOPOD_TEST_KILLS=167 \
            cargo_test --package isopod-etcd-api --test cluster -- members_killed_and_cut_off
        ;;
    *) fail "there is no soak $1: see scripts/long.sh list" ;;
    esac
}

fuzz_minutes=${FUZZ_MINUTES:-2}
case $fuzz_minutes in
0* | *[!0-9]*) fail "FUZZ_MINUTES is $fuzz_minutes: expected a whole number from 1" ;;
esac

case $#:${1:-} in
1:list) list_steps ;;
2:run) run_step "$2" ;;
*) fail "usage: scripts/long.sh list | run ID" ;;
esac
