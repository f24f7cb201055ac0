#!/bin/sh
# The body of baseline.sh, under `scripts/hosts.sh isolate`. Each build has a host of its name.
set -eu
cd "$HOSTS_DIR"
# Copies, since the page cache holds a file that was just linked in another way.
mkdir -p this.bin baseline.bin bundle/rootfs/bin
cp "$ISOPOD_BIN" this.bin/isopod
cp "$BASELINE" baseline.bin/isopod
cp /bin/busybox bundle/rootfs/bin/true
(cd bundle && runc spec)
jq '.process.terminal = false | .process.args = ["/bin/true"]' bundle/config.json >config.json
mv config.json bundle/
tar -C bundle/rootfs -cf true.tar .

for build in this baseline; do
    hosts create $build
    on $build "$PWD/$build.bin/isopod" import true.tar true >/dev/null
    hosts service $build "$PWD/$build.bin/isopod" store --data-dir /var/lib/store
    on $build "$LOAD" ready --endpoint 127.0.0.1:2379
done

# time_ms BUILD COMMAND: prints the command's median time.
time_ms() {
    on "$1" hyperfine -N --style none --warmup 2 --runs "${RUNS:-10}" --export-json result.json "$2" 2>hyperfine.log ||
        { cat hyperfine.log >&2 && exit 1; }
    jq '.results[0].median * 1000' result.json
}

start() { time_ms "$1" "$PWD/$1.bin/isopod runtime run --bundle bundle one"; }
run() { time_ms "$1" 'docker --host unix:///run/isopod.sock run --rm true /bin/true'; }
puts() { sync && on "$1" "$LOAD" put --endpoint 127.0.0.1:2379 --seconds 1 >figures && cut -d' ' -f1 figures; }

# A run pays for the kernel's cleaning up after the one before, so each build is the first in turn.
for load in start run puts; do
    for _ in $(seq "${ROUNDS:-15}"); do
        for build in this baseline baseline this; do $load $build >>"$load.$build"; done
    done
done

quantile() { sort -g | awk -v share="$1" '{ all[NR] = $1 } END { print all[int(NR * share + 0.5)] }'; }

# report NAME TITLE: a ratio is of one round's two runs, so that a change in the machine's speed cancels out.
report() {
    paste "$1.this" "$1.baseline" | awk '{ print $1 / $2 }' >ratios
    printf '  %-28s %10.2f %10.2f   ratio %.2f (quartiles %.2f and %.2f)\n' "$2" "$(quantile 0.5 <"$1.this")" \
        "$(quantile 0.5 <"$1.baseline")" "$(quantile 0.5 <ratios)" "$(quantile 0.25 <ratios)" "$(quantile 0.75 <ratios)"
}
report start "a container's start, ms"
report run "docker run --rm, ms"
report puts "puts a second"
