# Sourced by scripts/bench: the growth of a repository when nothing has changed, the peak memory
# of a backup and a restore, and how long a backup pauses a database.
# GIGABYTES (10 by default) is the size of the data. The run needs twice as much free disk.

say "Backup"
need iproute2 nftables util-linux time
gigabytes=${GIGABYTES:-10}
free=$(df --output=avail -B 1000000000 "$work" | tail -n 1)
if [ "$free" -lt $((2 * gigabytes + 2)) ]; then
    note "skipped: $work needs $((2 * gigabytes + 2)) GB of free disk"
    return 0
fi

# run.sh GIGABYTES
cat >"$work/run.sh" <<'END'
set -eu
hosts create a
export RESTIC_REPOSITORY=/var/lib/backups RESTIC_PASSWORD=bench
on a isopod backup init >/dev/null
on a isopod volume create data >/dev/null
data=$(on a isopod volume inspect --format '{{.Mountpoint}}' data)

# add N: adds a gigabyte that neither compresses nor repeats: one half in a file, one in 2,000.
add() {
    on a sh -ec 'mkdir "$0"; cd "$0"; head -c 500MB /dev/urandom >large
        head -c 500MB /dev/urandom | split -a 3 -b 250KB' "$data/$1"
}

# measure TITLE COMMAND...
measure() {
    title=$1
    shift
    on a /usr/bin/time -f '%M %e' -o "$HOSTS_DIR/used" "$@" >/dev/null
    read -r kibibytes seconds <"$HOSTS_DIR/used"
    echo "  $title: $((kibibytes / 1024)) MiB at the peak (at most 300), $seconds s"
}

size() { on a find "$RESTIC_REPOSITORY" -type f -printf '%s\n' | awk '{ sum += $1 } END { printf "%.0f", sum }'; }

add 1
measure "first backup of 1 GB" isopod backup
before=$(size)
measure "second backup of 1 GB" isopod backup
echo "  the second backup adds $(($(size) - before)) bytes (at most 1000000)"

for number in $(seq 2 "$1"); do add "$number"; done
[ "$1" = 1 ] || measure "backup of $1 GB, of which $(($1 - 1)) are new" isopod backup
on a isopod volume rm data >/dev/null
measure "restore of $1 GB" isopod restore
END
TMPDIR=$work ISOPOD_BIN=$isopod scripts/hosts.sh isolate sh "$work/run.sh" "$gigabytes"

say "Backup of a busy database of 4 GB"
need busybox-static btrfs-progs e2fsprogs xfsprogs
TMPDIR=$work ISOPOD_BIN=$isopod scripts/hosts.sh isolate sh "$PWD/crates/operations/isopod-backup/bench/pause.sh" 4 xfs btrfs ext4
