#!/bin/sh
# host-os-releases.sh DIRECTORY: builds the box and the releases for guides-on-host-os.sh, with
# $ISOPOD_BIN. It needs apt's sources, which that script's namespace cannot reach.
set -eu
system=$(realpath "${0%/*}/../../../../../examples/os/host.yml")
cd "$1"

# With random addresses, QEMU would translate each program anew at every start.
sed 's/no_timer_check/& mitigations=off norandmaps/' "$system" >host.yml
sed 's/no_timer_check/& module_blacklist=veth/' host.yml >no-veth.yml
strip -o isopod "$ISOPOD_BIN"
"$ISOPOD_BIN" host keygen signing

build() { "$ISOPOD_BIN" host build --cache cache --program isopod "$@"; }
build --version 1 --kernel linux-image-cloud-amd64 --box host.box host.yml 1
build --version 2 no-veth.yml 2
build --version 3 host.yml 3
