#!/bin/sh
# histories.sh FIRST_SEED COUNT ROOTFS: starts a swarm of each engine, and compares their histories.
# It runs below `scripts/hosts.sh isolate`.
set -eu
cp -a "$3" "$HOSTS_DIR/rootfs"
for engine in isopod dockerd; do
    hosts create "$engine"
    ISOPOD_SWARM_ENGINE=$engine on "$engine" sh "$SUITE/start.sh" >/dev/null
done
socket() { echo "/proc/$(cat "$HOSTS_DIR/$1/pid")/root/run/docker.sock"; }
python3 "$SUITE/histories.py" "$1" "$2" "$(socket isopod)" "$(socket dockerd)"
