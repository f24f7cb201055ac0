# Sourced by scripts/bench: the application commands through the command line, the API and the page, as
# the site grows. PLACES (engine cluster) and SIZES (5 50 200) select. ONLY is a pattern of rows.
# shellcheck disable=SC2154 # scripts/bench sets $isopod.

need busybox-static chromium iproute2 nftables python3 util-linux
scripts/build-dashboard --dev
npm run --silent --prefix crates/dashboard/web compile-tests
for place in ${PLACES:-engine cluster}; do
    say "Applications on the $place: median times in ms"
    ISOPOD_BIN=$isopod scripts/hosts.sh isolate python3 -B scripts/bench.d/apps/measure.py "$place" ||
        fail "the benchmark of applications on the $place failed"
done
