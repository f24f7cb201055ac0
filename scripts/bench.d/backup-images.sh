# Sourced by scripts/bench: the backups of 16 running images that each add a small layer to one base of
# BASE_MIB (300) MiB, which does not compress.
# shellcheck disable=SC2154 # scripts/bench sets $isopod and $work.

need busybox-static iproute2 nftables util-linux
say "Backup: 16 images on one large base"
cat >"$work/run.sh" <<'END'
set -eu
export RESTIC_REPOSITORY="$PWD/repository" RESTIC_PASSWORD=secret
mkdir rootfs context
cp /bin/busybox rootfs/
head -c "${BASE_MIB:-300}M" /dev/urandom >rootfs/large
tar -C rootfs -c . | isopod import - base >/dev/null
isopod backup init >/dev/null
printf 'FROM base\nCOPY name /\n' >context/Dockerfile

for round in first later; do
    for number in $(seq 16); do
        echo "$round$number" >context/name
        isopod build --quiet --tag "$round$number" context >/dev/null
        isopod run --detach "$round$number" /busybox sleep 9999 >/dev/null
    done
    began=$(date +%s%N)
    isopod backup >backup.log 2>&1 || { cat backup.log >&2 && exit 1; }
    echo "  the $round backup, with 16 new images: $((($(date +%s%N) - began) / 1000000)) ms"
done
END
# shellcheck disable=SC2016 # The inner shell expands them.
ISOPOD_BIN=$isopod scripts/hosts.sh isolate sh -c 'cd "$HOSTS_DIR" && hosts create a && on a sh "$0"' "$work/run.sh" ||
    fail "the benchmark of images in backups failed"
