# shellcheck shell=bash
# A backup that commit c87baaba made of an application restores with its record and its variables.
# Its containers mount their programs from /run/tools, so that the images are small.
mkdir /run/tools && tar -C /run/tools -xf /run/rootfs.tar
testdata=${BASH_SOURCE[0]%/*}/../../../../operations/isopod-backup/testdata
cp -r "$testdata/repository" /var/lib/repository
cp -r "$testdata/released-application/." /var/lib/repository
export RESTIC_REPOSITORY=/var/lib/repository RESTIC_PASSWORD=test
inside() { isopod exec "shop-$1-1" sh -c "$2" | xargs; }
# shellcheck disable=SC2016 # The container expands it.
database() { inside db 'echo $PASSWORD; cat /release /data/rows /anonymous/file; stat -c %u:%g /data/rows'; }

isopod restore
is 'hush 2 row unnamed 70:71' database
is 'setting picture token' inside web 'cat /config/app.conf /uploads/file /run/secrets/token'
is row isopod backup dump shop-db-1

isopod rollback --wait -p shop
is 'hush 1 row unnamed 70:71' database
isopod up -d /var/lib/shop
echo later | isopod env set -p shop PASSWORD
is 'later 2 row unnamed 70:71' database

# The backup still restores over the application, which now has an ID that the backup lacks.
isopod restore --project shop --yes
is 'hush 2 row unnamed 70:71' database
isopod backup
