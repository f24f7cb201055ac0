# shellcheck shell=bash
# `up --backup` saves an application before its jobs run, and `rollback --data` returns to that point.
# The programs are mounted, so that the images are small.
mkdir /run/tools && tar -C /run/tools -xf /run/rootfs.tar
mkdir -p shop/uploads image
build() { echo "$1" >image/release && tar -C image -c release | isopod import - app; }
cat >shop/compose.yaml <<'YAML'
x-box: &box {image: app, network_mode: none, stop_signal: SIGKILL}
services:
  migrate:
    <<: *box
    command: sh -ec 'cp /release /db/schema; ${MIGRATE:-true}'
    volumes: [/run/tools/bin:/bin:ro, "db:/db"]
  web:
    <<: *box
    command: sleep 9999
    environment: [PASSWORD]
    volumes: [/run/tools/bin:/bin:ro, "db:/db", /anonymous, "${UPLOADS:-./uploads}:/uploads"]
    depends_on: {migrate: {condition: service_completed_successfully}}
volumes: {db: {}}
YAML
write() { isopod exec shop-web-1 sh -c "echo $1 | tee /db/rows /anonymous/file /uploads/file"; }
state() { isopod exec shop-web-1 cat /release /db/schema /db/rows /anonymous/file /uploads/file | xargs; }
history() { isopod releases shop | awk 'NR > 1 { printf "%s%s ", $1, $2 == "*" ? $2 : "" }'; }

build 1
echo early | isopod env set -p shop --password PASSWORD
isopod up -d shop
write a
isopod volume create neighbour
build 2

# Without a complete backup no release begins.
fails 'has no repository' isopod up -d --backup shop
fails 'with -d or --wait' isopod compose up -d --backup shop
mkdir /etc/isopod /var/lib/outside
cp -r "${BASH_SOURCE[0]%/*}/../../../../operations/isopod-backup/testdata/repository" /var/lib/repository
echo 'repo: /var/lib/repository' >/etc/isopod/backup.yaml
echo "RESTIC_PASSWORD='test'" >/etc/isopod/backup.env
backup() { RESTIC_PASSWORD='test' isopod backup "$@"; }
echo c >/var/lib/outside/file
UPLOADS=/var/lib/outside fails 'can write to it' isopod up -d --backup --accept "abandon:$PWD/shop/uploads" shop
fails 'took no backup' isopod rollback --data --yes shop
is '1 1 a a a' state
is '1* ' history

MIGRATE='rm /db/rows' isopod up -d --backup shop
write b
echo late | isopod env set -p shop --no-release PASSWORD
is '2 2 b b b' state
id=$(ls /var/lib/repository/snapshots)
[[ $(backup list) == *'complete, only shop'* ]]
[[ $(backup files --backup "$id") != *neighbour* ]]

# A rollback of data asks first, and changes nothing while the backup is damaged.
fails 'pass --yes' isopod rollback --data shop
fails 'takes no service' isopod rollback --data --yes shop web
cp -a /var/lib/repository /var/lib/intact
pack=$(find /var/lib/repository/data -type f -printf '%s %p\n' | sort -n | awk 'END { print $2 }')
head -c 16 /dev/zero | dd of="$pack" conv=notrunc status=none
fails 'Nothing was rolled back' isopod rollback --data --yes shop
cp -a /var/lib/intact/. /var/lib/repository
is '2 2 b b b' state
is '2* 1 ' history

# The server finishes a rollback even if its client and its first worker are killed.
# Holding the backup lock pauses the restore until both are dead.
echo '# edited' >>shop/compose.yaml
exec 9>/var/lib/isopod/backup/lock
flock 9
isopod rollback --data --yes shop 9>&- &
await grep -q '"attempts":1' /var/lib/isopod/apps/shop/record.json
await pgrep -f '^isopod backup for-release restore'
kill -KILL $! "$(pgrep -f '^isopod site-worker')"
exec 9>&-
await is '3* 2 1 ' history
is '1 1 a a a' state
grep -q edited shop/compose.yaml

# The image's name still means the newest build, and the password is that of the restored data.
isopod up -d shop
[[ $(isopod exec shop-web-1 env) == *PASSWORD=early* ]]
is '2 2 a a a' state
fails 'rollback --data 1' isopod rollback --data --yes shop

# A job that fails leaves the containers as they were, and the data changed.
MIGRATE='rm /db/rows; false' fails 'Data is not rolled back' isopod up -d --backup shop
isopod rollback --data --yes shop
is '2 2 a a a' state

# The retention of machine backups does not delete the two backups that `up --backup` took.
backup --keep-last 1
is 3 grep -c complete <(backup list)

# A restore brings back the password of the data, even with --keep-containers.
echo late | isopod env set -p shop PASSWORD
export RESTIC_PASSWORD=test
[[ $(isopod restore --volume shop_db --yes 2>&1) == *'the password PASSWORD has changed'* ]]
isopod restore --project shop --keep-containers --yes
[[ $(isopod exec shop-web-1 env) == *PASSWORD=early* ]]
