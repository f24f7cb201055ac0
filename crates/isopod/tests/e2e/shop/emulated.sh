# Settings of guides.sh for servers whose processors are emulated: the laptop builds, orders are few,
# and BusyBox stands in for Django and the databases.
# shellcheck shell=bash disable=SC2034,SC2154 # It shares its variables with guides.sh.
laptop_variables=()
orders_per_second=0.2
patience_s=1800
health_pace='interval: 2m, start_interval: 15s, start_period: 20m, timeout: 2m'

use_stand_ins() {
    laptop cp "$here"/stand-in/* /bin/busybox .
    laptop rm .dockerignore
}

boot_id() { on "$1" cat /proc/sys/kernel/random/boot_id; }

# has_rebooted HOST BOOT_ID
has_rebooted() { now=$(boot_id "$1") && [ "$now" != "$2" ]; }
