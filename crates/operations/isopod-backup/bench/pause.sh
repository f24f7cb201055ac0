#!/bin/sh
# pause.sh GIGABYTES FILE-SYSTEM...: measures how long a backup pauses a container that writes to one
# large file, and compares that with the time to `cat` the file. Run it under `scripts/hosts.sh isolate`.
# shellcheck disable=SC2016 # Other shells expand these.
set -eu
gigabytes=$1
shift
hosts create a
export RESTIC_REPOSITORY=/var/lib/backups RESTIC_PASSWORD=bench
on a isopod backup init >/dev/null
tar -C /bin -ch busybox | on a isopod import - busybox >/dev/null
# The content repeats and compresses, which shortens only the upload.
on a sh -c '{ head -c 10KB /dev/urandom; head -c 19990KB /dev/zero; } >/var/lib/piece; mkdir /var/lib/data'

for kind; do
    # Make a file system of this kind, with one file of 50 pieces of 20 MB for each gigabyte.
    on a sh -ec 'cd /var/lib; truncate -s "$((2 * $1 + 2))G" disk; "mkfs.$0" -q disk >/dev/null; mount -o loop disk data
        for _ in $(seq $((50 * $1))); do dd if=piece bs=1M status=none; done >data/table; sync data/table' "$kind" "$gigabytes"
    # Overwrite and sync up to 50 random pages a second. A gigabyte has about 122000 pages of 8 KiB.
    on a isopod run -d --name "$kind" --network none -v /var/lib/data:/data busybox /busybox sh -c '
        while /busybox usleep 20000; do
            /busybox dd if=/proc/uptime of=/data/table bs=8k count=1 conv=notrunc,sync,fsync status=none \
                seek=$(((RANDOM * 32768 + RANDOM) % ($0 * 122000)))
        done' "$gigabytes" >/dev/null

    estimate=$(on a isopod backup --path /var/lib/data --dry-run | sed -n 's/^Would pause .* about \([0-9.]*\)s.*/\1/p')
    on a isopod backup --path /var/lib/data >/dev/null
    began=$(date +%s%N)
    on a cat /var/lib/data/table >/dev/null
    cat_ns=$(($(date +%s%N) - began))

    # The pause lasts from one event to the other. Its limit is 1.5 times `cat` on ext4, and else a second.
    on a isopod events --since 1 --until "$(($(date +%s) + 1))" -f "container=$kind" -f event=pause -f event=unpause --format '{{.TimeNano}}' |
        xargs | awk -v kind="$kind" -v cat="$cat_ns" -v estimate="$estimate" 'NF != 2 { exit 1 } {
            pause = $2 - $1
            bar = kind == "ext4" ? 1.5 * cat : 1e9
            printf "  pause on %s: %.2f s (estimated %s s); cat %.2f s (at most %.2f s: %s)\n",
                kind, pause / 1e9, estimate, cat / 1e9, bar / 1e9, pause <= bar ? "held" : "NOT held"
        }'
    on a isopod rm -f "$kind" >/dev/null
    on a sh -ec 'umount /var/lib/data; rm /var/lib/disk'
done
