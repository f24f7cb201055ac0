# Sourced by scripts/bench: pgbench on a replicated volume, beside a local one and DRBD configured by hand.
# shellcheck shell=sh

need postgresql
. scripts/replicas-fixture.sh
say "pgbench on two emulated machines, in transactions a second"
with_machines 'bookworm shop-base' env DURATION="${DURATION:-10}" RUNS="${RUNS:-5}" \
    sh -ec '. scripts/bench.d/copies/pgbench.sh; set_up; compare 1; compare 4'
