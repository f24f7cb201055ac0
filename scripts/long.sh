# Sourced by scripts/test --long: the long tests, the release build, demos, fuzzing and soaks.
# A step or a test that has passed is skipped until the sources change, so an interrupted run goes on.

passed=0
failed=0
# The names and contents of all sources. Without Git they are unknown, and nothing is skipped.
if git rev-parse HEAD >/dev/null 2>&1; then
    sources=$({
        git rev-parse 'HEAD^{tree}'
        git diff --binary HEAD
        [ -z "${ISOPOD_BIN:-}" ] || cksum <"$ISOPOD_BIN"
        git ls-files -z --others --exclude-standard | xargs -0r cksum
    } | cksum)
else
    sources=$(date +%s%N)
fi
record=$target/long-passed.txt

# step NAME COMMAND...: one run that passes or fails as a whole.
step() {
    name=$1
    shift
    say "$name"
    entry="$sources $*"
    if grep -qsxF -e "$entry" "$record"; then
        passed=$((passed + 1))
        note "passed earlier; delete $record to repeat it"
        return
    fi
    started=$(date +%s)
    if "$@"; then
        passed=$((passed + 1))
        printf '%s\n' "$entry" >>"$record"
    else
        failed=$((failed + 1))
        note "FAILED: $name"
    fi
    note "$(($(date +%s) - started)) s"
}

# Soaks and kills run on the build that users get.
use_release_build() {
    build
    export ISOPOD_BIN="$isopod" ISOBOX_BIN="${isopod%/*}/isobox" ISOPOD_INIT_BIN="${isopod%/*}/isopod-init"
}

# build_released: makes the programs and the package of de186f59, unoptimised, in $ISOPOD_RELEASED.
build_released() (
    [ ! -d "$ISOPOD_RELEASED" ] || exit 0
    tree=$ISOPOD_RELEASED-sources
    mkdir -p "$tree/out"
    git archive de186f59 | tar -C "$tree" -x || exit
    cd "$tree" || exit
    export CARGO_TARGET_DIR="$tree/target" CARGO_PROFILE_DEV_DEBUG=false CARGO_PROFILE_DEV_STRIP=true CARGO_INCREMENTAL=0
    cargo build --locked --package isopod --package isobox || exit
    cp target/*/debug/isopod target/*/debug/isobox out/ || exit
    scripts/package --fast --format deb --binaries out out || exit
    mv out "$ISOPOD_RELEASED"
    rm -rf "$tree"
)

# build_last_release: makes the package of 1b831ed8 in $ISOPOD_LAST_RELEASE. It is optimised, since it
# runs the shop under emulation.
build_last_release() (
    [ ! -d "$ISOPOD_LAST_RELEASE" ] || exit 0
    tree=$ISOPOD_LAST_RELEASE-sources
    mkdir -p "$tree"
    git archive 1b831ed8 | tar -C "$tree" -x || exit
    cd "$tree" || exit
    unset CARGO_TARGET_DIR ISOPOD_BIN
    scripts/package --fast --format deb out || exit
    mv out "$ISOPOD_LAST_RELEASE"
    rm -rf "$tree"
)

part_tests() {
    export ISOPOD_RELEASED="$target/de186f59" ISOPOD_LAST_RELEASE="$target/1b831ed8"
    step "The release that the upgrades start from builds" build_released
    step "The release that the shop's upgrades start from builds" build_last_release
    need faketime postgresql qemu-user redis-tools tcpdump wireguard-go wireguard-tools qemu-system-arm qemu-user-static
    # Built here, where no test's time limit applies. With a test's variables, cargo would start over.
    [ "$(uname -m)" != x86_64 ] || step "The arm64 package builds" scripts/package --arch arm64 --fast "$target/arm64"
    export ISOPOD_ARM64_BINARIES="$target/aarch64-unknown-linux-gnu/release"
    step "The default and the long tests" cargo xtask test --resume "$target/long-passed-${sources%% *}.txt" "$@"
}

# document_api NAME: reads a tar archive of sources, and writes rustdoc's JSON to $api/NAME.
# cargo-semver-checks would do that itself, but with a cold build of its own for every crate.
document_api() (
    rm -rf "${api:?}/$1" "$api/sources"
    mkdir -p "$api/sources"
    # With their old times, the files would look unchanged beside the other version's artifacts.
    tar -C "$api/sources" --touch -x || exit
    cd "$api/sources" || exit
    export CARGO_TARGET_DIR="$api/target" RUSTC_BOOTSTRAP=1
    export RUSTDOCFLAGS='-Z unstable-options --output-format json --document-private-items --document-hidden-items --cap-lints allow'
    cargo doc --quiet --locked --workspace --lib --no-deps || exit
    mv "$api/target/$(rustc --print host-tuple)/doc" "$api/$1"
)

# compare_api COMMIT: checks each released crate against that commit.
compare_api() {
    api=$target/api
    [ -d "$api/$1" ] || git archive "$1" | document_api "$1" || return
    git ls-files -z --cached --others --exclude-standard | tar --null --ignore-failed-read -T - -c |
        document_api current || return
    broken=
    for crate in $(cut -d: -f1 xtask/golden/released-api.txt | uniq); do
        # A crate may be newer than the commit.
        [ -f "$api/$1/$crate.json" ] || continue
        cargo semver-checks --quiet --release-type minor --baseline-rustdoc "$api/$1/$crate.json" \
            --current-rustdoc "$api/current/$crate.json" || broken="$broken $crate"
    done
    [ -z "$broken" ] || note "incompatible:$broken"
    [ -z "$broken" ]
}

# tidy compares names and types with the last release. This adds bounds and trait implementations.
part_api() {
    released=0ba05a46
    command -v cargo-semver-checks >/dev/null || cargo install --quiet --locked cargo-semver-checks@0.49.0
    step "The crates' APIs are compatible with $released" compare_api "$released"
}

part_release() {
    use_release_build
    step "The release build passes the end-to-end tests" cargo xtask test e2e
    step "The release build passes the toolbox's tests" cargo xtask test toolbox
}

part_demos() {
    use_release_build
    step "Three hosts form a cluster, lose a machine, and update their OS under traffic" scripts/demo os-update
    step "The guestbook runs on the engine" scripts/demo
    step "The guestbook's compose file runs on the engine and on a cluster" scripts/demo compose-cluster
    step "Twenty releases over SSH lose no request, on the engine and on a cluster" scripts/demo deploy
    step "PostgreSQL survives the loss of its machine" scripts/demo backup
    for demo in cluster devbox failover grow ha infra iso-to-pod offers os packages; do
        step "The demo $demo" scripts/demo "$demo"
    done
}

part_fuzz() {
    minutes=${FUZZ_MINUTES:-2}
    command -v cargo-fuzz >/dev/null || cargo install --quiet --locked cargo-fuzz
    need g++
    for fuzzer in $(sed -n 's/^name = "\([a-z0-9_]*\)"$/\1/p' fuzz/Cargo.toml); do
        # From nothing a fuzzer spends its minutes on finding the names of fields.
        mkdir -p "fuzz/corpus/$fuzzer"
        [ ! -d "fuzz/seeds/$fuzzer" ] || cp "fuzz/seeds/$fuzzer"/* "fuzz/corpus/$fuzzer"
        # cargo-fuzz wants unstable flags of the compiler; a stable one takes them under this name.
        # libFuzzer needs the C library as a shared one, unlike the product. The parsers are safe
        # Rust, in which a sanitizer would only halve the number of inputs.
        step "Fuzz $fuzzer for $minutes minutes" env RUSTC_BOOTSTRAP=1 RUSTFLAGS="-C relocation-model=pic" \
            cargo fuzz run --sanitizer none "$fuzzer" -- \
            -max_total_time=$((minutes * 60)) -timeout=10 -rss_limit_mb=2048 -max_len=65536
    done
}

part_soaks() {
    use_release_build
    # 1,000 kills of engine and supervisor while a container counts; a seed reproduces a run.
    step "1,000 random kills" env ISOPOD_TEST_KILLS=1000 ISOPOD_TEST_SEED="${SEED:-1}" \
        cargo test --locked --package isopod-engine --test engine -- killed_supervisors_and_engines

    # The engine is killed while 50 containers run, start, log, serve and are built.
    step "200 kills of the engine under load" env ISOPOD_TEST_KILLS=200 ISOPOD_TEST_CONTAINERS=50 \
        ISOPOD_TEST_SEED="${SEED:-1}" cargo test --locked --package isopod --test e2e -- killed_under_load

    step "A soak of 100,000 containers" env ISOPOD_TEST_CYCLES="${CYCLES:-100000}" \
        cargo test --locked --package isopod --test e2e -- --nocapture the_engine_does_not_grow

    step "Random programs for the toolbox, beside two other implementations" env ISOPOD_TEST_SEED="${SEED:-2}" \
        ISOPOD_TEST_CASES="${PROGRAMS:-20000}" cargo test --locked --package isobox --test differential

    step "Clusters of the store under 10,000 seeds of faults" env ISOPOD_TEST_SEEDS=10000 \
        cargo test --locked --release --package isopod-store --test store -- clusters_lose_nothing

    step "The store's members killed 500 times and cut off 167 times" env ISOPOD_TEST_KILLS=167 \
        cargo test --locked --package isopod-etcd-api --test cluster -- members_killed_and_cut_off
}

mkdir -p "$target"
for each in ${part:-$parts}; do
    "part_$each" "$@"
done

printf '%s passed, %s failed\n' "$passed" "$failed"
[ "$failed" = 0 ]
