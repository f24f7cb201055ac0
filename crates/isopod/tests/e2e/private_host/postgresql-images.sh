# shellcheck shell=bash disable=SC2016
# Imports the images postgres:16 and postgres:18, and defines `remote`.
# $POSTGRESQL has the installations `16` and `18`. The images have the official ones' variables and volumes.
cat >/run/bin/ssh <<'SCRIPT'
#!/bin/bash
exec sh -c "${!#}"
SCRIPT
chmod +x /run/bin/ssh
remote() { isopod -H ssh://server.test "$@" </dev/null; }
# A rehearsal's room is judged by the checkpoints' disk, which must not be the test machine's.
mkdir -p /var/lib/isopod/checkpoints && mount -t tmpfs -o size=1g none /var/lib/isopod/checkpoints

# import MAJOR UID VOLUME PGDATA
import() {
    local prefix=$POSTGRESQL/$1 files
    mkdir -p "image/$3" image/{etc,tmp} && tar -C image -xf rootfs.tar && chmod 1777 image/tmp "image/$3"
    printf 'root:x:0:0::/:\npostgres:x:%s:%s::/:\n' "$2" "$2" >image/etc/passwd
    files=("$prefix"/bin/{initdb,pg_ctl,pg_dump,pg_dumpall,pg_isready,postgres,psql,vacuumdb})
    files+=("$prefix"/lib/{dict_snowball,pg_trgm,plpgsql}.so)
    ldd "${files[@]}" | awk '/\(0x/ && /\// {print $(NF - 1)}' | xargs realpath -s | sort -u >libraries
    xargs cp --dereference --parents --target-directory image "${files[@]}" <libraries
    cp --recursive --parents --target-directory image "$prefix"/share/{extension,timezonesets,tsearch_data,*.*}
    cp --recursive --dereference --parents --target-directory image "$prefix"/share/zoneinfo/{UTC,GMT}
    cat >image/bin/entrypoint <<'SCRIPT'
#!/bin/sh
set -e
[ -s "$PGDATA/PG_VERSION" ] || { chmod 700 "$PGDATA" || :; initdb --username "$PGUSER" --auth trust --encoding UTF8 --no-sync; }
exec postgres
SCRIPT
    chmod +x image/bin/entrypoint && chown "$2" "image/$3"
    tar -C image -c . | isopod import -c "ENV PATH=$prefix/bin:/bin PG_MAJOR=$1 PGDATA=$4" -c "VOLUME $3" \
        -c 'USER postgres' -c 'CMD ["entrypoint"]' - "postgres:$1"
    rm -r image
}
import 16 70 /var/lib/postgresql/data /var/lib/postgresql/data
import 18 999 /var/lib/postgresql /var/lib/postgresql/18/docker
