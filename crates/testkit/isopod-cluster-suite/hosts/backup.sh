#!/bin/sh
# The functions of backup.txt.
# shellcheck disable=SC2016 # Other shells expand these.

repository=/var/lib/backups
volumes=/var/lib/isopod/volumes

# configure HOST: gives a host an empty repository on its own disk. Its key is cheap to derive.
configure() {
    on "$1" mkdir -p $repository
    on "$1" cp -r "$HOSTS/../../../operations/isopod-backup/testdata/repository/." $repository
    use_repository "$1" $repository
}

# use_repository HOST REPOSITORY
use_repository() {
    echo test | on "$1" tee /etc/isopod/backup.password >/dev/null
    printf 'repo: %s\npassword-file: /etc/isopod/backup.password\n' "$2" |
        on "$1" tee /etc/isopod/backup.yaml >/dev/null
}

# allow_ssh CLIENT SERVER...: lets root of one host log in to others, by their names.
allow_ssh() {
    client=$1
    shift
    [ -f key ] || ssh-keygen -q -t ed25519 -N '' -f key
    for host in "$client" "$@"; do
        on "$host" sh -c 'printf "root:*:0:0::/var/lib:/bin/sh\nsshd:*:65534:65534::/run:/bin/false\n" >/etc/passwd
            echo "root:*:::::::" >/etc/shadow'
    done

    echo "* $(cat key.pub)" >known_hosts
    {
        printf 'IdentityFile %s/key\nUserKnownHostsFile %s/known_hosts\nBatchMode yes\n' "$PWD" "$PWD"
        for host; do printf 'Host %s\nHostName %s\n' "$host" "$(hosts address "$host")"; done
    } | on "$client" tee /etc/ssh/ssh_config >/dev/null

    # Where sshd is not installed, scripts/setup.sh unpacks it to $ISOPOD_SSHD_ROOT, which is laid over /usr.
    for host; do
        hosts service "$host" sh -ec '[ -z "$0" ] || [ ! -x "$0/usr/sbin/sshd" ] || mount -t overlay -o "lowerdir=$0/usr:/usr" overlay /usr
            mkdir -p /run/sshd; exec /usr/sbin/sshd "$@"' "${ISOPOD_SSHD_ROOT:-}" \
            -D -e -f /dev/null -h "$PWD/key" -o StrictModes=no -o KexAlgorithms=curve25519-sha256 \
            -o "AuthorizedKeysFile=$PWD/key.pub .ssh/authorized_keys" -o "SetEnv=PATH=$PATH" -o 'Subsystem=sftp internal-sftp'
    done

    for host; do
        for _ in $(seq 1200); do
            if on "$client" ssh "$host" true 2>/dev/null; then continue 2; fi
            sleep 0.2
        done
        # The last attempt shows its error.
        on "$client" ssh "$host" true || return
    done
}

# fill HOST VOLUME BYTES: puts new random files into a volume, and prints their checksum.
fill() {
    on "$1" isopod volume create "$2" >/dev/null
    on "$1" sh -ec 'cd "$0"; mkdir -p sub; head -c "$1" /dev/urandom >large; head -c 99 /dev/urandom >sub/small' \
        "$volumes/$2/_data" "$3"
    checksum "$1" "$2"
}

# checksum HOST VOLUME: covers the names and contents of all files.
checksum() {
    on "$1" sh -c 'cd "$0" && find . -type f | sort | xargs -r cksum | cksum' "$volumes/$2/_data"
}

# round_trip HOST: backs a volume up twice, prunes, and has isopod and restic read it back.
round_trip() (
    set -e
    fill "$1" data 99 >/dev/null
    on "$1" isopod backup
    expected=$(fill "$1" data 3000000)
    on "$1" isopod backup --keep-last 1 | grep '^Deleted backup'
    on "$1" isopod backup check --read-data

    on "$1" isopod volume rm data
    on "$1" isopod restore
    [ "$(checksum "$1" data)" = "$expected" ]

    export RESTIC_PASSWORD=test
    RESTIC_REPOSITORY=$(on "$1" sed -n 's/^repo: //p' /etc/isopod/backup.yaml)
    export RESTIC_REPOSITORY
    on "$1" isopod volume create copy
    on "$1" restic --no-cache check --read-data
    on "$1" restic --no-cache restore latest:/volumes/data --target $volumes/copy/_data
    [ "$(checksum "$1" copy)" = "$expected" ]
)

# kill_at CALLS COUNT COMMAND...: runs a command on host a, and kills it when one of its threads
# begins its COUNTth call of one of these kinds. Succeeds if the command got that far, and
# returns 1 if it finished first. If the command fails by itself, the calling shell exits.
kill_at() {
    calls=$1 count=$2
    shift 2
    on a strace -f -b execve -o /dev/null -e "trace=$calls" -e "inject=$calls:signal=KILL:when=$count" "$@" >output 2>&1
    status=$?
    [ $status = 137 ] || [ $status = 0 ] || { cat output >&2 && exit 1; }
    [ $status = 137 ]
}

# kill_backups CALLS: kills a backup at each such call. Prints the number of kills.
kill_backups() (
    count=1
    while fill a data 999 >expected && kill_at "$1" $count isopod backup --keep-last 1 --exclude 'image/*'; do
        await '[ "$(on a isopod inspect -f {{.State.Paused}} db)" = false ]' || exit
        on a isopod backup check --read-data >&2 || exit
        on a isopod backup --keep-last 1 --exclude 'image/*' >&2 || exit
        on a isopod restore --dry-run --volume data | grep 'equals the backup' >&2 || exit
        count=$((count + 1))
    done
    echo $((count - 1))
)

# kill_restores CALLS: kills a restore over other data at each such call. Prints the number of kills.
kill_restores() (
    saved=$(checksum a data)
    count=1
    while other=$(fill a data 999) && kill_at "$1" $count isopod restore --yes; do
        found=$(checksum a data)
        [ "$found" = "$saved" ] || [ "$found" = "$other" ] || { echo "kill $count left a mixture" >&2 && exit 1; }
        on a isopod restore --yes >&2 || exit
        [ "$(checksum a data)" = "$saved" ] || exit
        [ "$(on a isopod inspect -f '{{.State.Running}}' db)" = true ] || exit
        ! on a find $volumes -name '.isopod-restore-*' | grep . >&2 || exit
        count=$((count + 1))
    done
    echo $((count - 1))
)

# database NAME NODE [CLASS]: starts a pod with a claim on a node, and writes its name there.
database() {
    object v1 PersistentVolumeClaim "$1" \
        "storageClassName: ${3:-local-path}, accessModes: [ReadWriteOnce], resources: {requests: {storage: 8Mi}}"
    preference="{weight: 100, preference: {matchFields: [{key: metadata.name, operator: In, values: [$2]}]}}"
    object apps/v1 Deployment "$1" "selector: {matchLabels: {app: $1}}, template: {metadata: {labels: {app: $1}}, spec: {
        affinity: {nodeAffinity: {preferredDuringSchedulingIgnoredDuringExecution: [$preference]}},
        volumes: [{name: v, persistentVolumeClaim: {claimName: $1}}], terminationGracePeriodSeconds: 0,
        containers: [{name: a, image: bb-$2, imagePullPolicy: Never, volumeMounts: [{name: v, mountPath: /v}]}]}}"
    patiently "inside deploy/$1 'echo $1 >/v/row'"
    k get pods -l "app=$1" -o 'jsonpath={.items[0].spec.nodeName}' | grep -qx "$2"
}

# rows NAME...: prints what the claims of these pods hold, once they run.
rows() {
    for name; do patiently "inside deploy/$name 'cat /v/row' >row" && cat row || return; done
}

# lose HOST...: powers hosts off for good, and deletes their disks.
lose() {
    for host; do hosts power-off "$host" && rm -rf "${HOSTS_DIR:?}/$host/lib" || return; done
}

# shop RELEASE [SERVICE]: deploys, from host a, two services on the nodes a and b. `web` writes the
# file N once `db` has N - 1, and `db` once `web` has N. So at any instant they are at most one apart.
# SERVICE is a further line of `services`. If $BACKUP is not empty, `up` gets --backup.
shop() {
    mkdir -p shop
    cat >shop/compose.yaml <<EOF
x-common: &common
  image: bb
  restart: always
  stop_grace_period: 1s
  stop_signal: SIGKILL
  healthcheck: {test: 'test ! -e /data/broken && busybox nc \$\$PEER 80 </dev/null', interval: 1s, retries: 600}
  command:
    - sh
    - -c
    - |
      busybox httpd -h /data; touch /data/0; n=1
      until [ -e /go ]; do sleep 1; done
      while sleep 0.2; do
        if busybox wget -qO /dev/null http://\$\$PEER/\$\$((n - LEAD)) 2>/dev/null; then touch /data/\$\$n; n=\$\$((n + 1)); fi
      done
services:
  web: {<<: *common, environment: [PEER=db, LEAD=1, RELEASE$1=yes], volumes: ["files:/data"], deploy: {placement: {constraints: [node.hostname==a]}}}
  db: {<<: *common, environment: [PEER=web, LEAD=0], volumes: ["rows:/data"], deploy: {placement: {constraints: [node.hostname==b]}}}
  cache:
    image: bb
    restart: always
    stop_signal: SIGKILL
    command: sleep 99999
    labels: {isopod.io/backup-command: echo dumped, isopod.io/backup-load-command: cat >/loaded}
    deploy: {placement: {constraints: [node.hostname==b]}}
  ${2:-}
volumes: {files: {}, rows: {}}
EOF
    on a isopod up --cluster --wait ${BACKUP:+--backup} shop
}

# in_shop SERVICE SCRIPT
in_shop() { kubectl -n shop exec "deploy/$1" -- sh -c "$2"; }

# shop_is_in_step: succeeds if the two services have the files of one instant.
shop_is_in_step() {
    files=$(in_shop web 'ls /data' | wc -l) rows=$(in_shop db 'ls /data' | wc -l)
    echo "$files files, $rows rows" >&2
    [ "$rows" -gt 3 ] && [ "$files" -ge "$rows" ] && [ "$files" -le $((rows + 1)) ]
}

# undo_last: brings back the newest entry of the trash, with the consents that it names.
undo_last() {
    id=$(on a isopod trash ls -o json | jq -r '.[-1].id')
    # shellcheck disable=SC2046 # The consents are several words.
    on a isopod trash restore "$id" $(on a isopod trash restore "$id" 2>&1 </dev/null | sed -n 's/.*add: //p') >&2
}

# ledger RELEASE: writes a project with each kind of data and of file, whose files name the release.
# Its job counts its runs, and its database is saved as a dump too.
ledger() {
    mkdir -p ledger/config
    echo "config$1" >ledger/config/setting
    echo "token$1" >ledger/token
    printf 'FROM bb\nRUN echo image%s >/image\n' "$1" >ledger/Dockerfile
    cat >ledger/compose.yaml <<EOF
x-common: &common {restart: always, stop_signal: SIGKILL, stop_grace_period: 1s, command: sleep 99999}
services:
  migrate: {image: bb, command: [sh, -c, 'printf $1 >>/data/schema'], volumes: ["the_data:/data"]}
  my_db:
    <<: *common
    build: .
    environment: [PASSWORD, COLOUR]
    secrets: [token]
    volumes: ["the_data:/data", /anonymous, ./uploads:/uploads, ./config:/config:ro]
    depends_on: {migrate: {condition: service_completed_successfully}}
  cache: {<<: *common, image: bb, labels: {isopod.io/backup-command: echo dumped, isopod.io/backup-load-command: cat >/loaded}}
secrets: {token: {file: token}}
volumes: {the_data: {}}
EOF
}

# ledger_write TEXT: writes to all of the ledger's data, on the host $HOST or a.
ledger_write() {
    on "${HOST:-a}" isopod compose -p ledger exec -T my_db sh -c "echo $1 | tee /data/row /anonymous/file >/uploads/file"
}

# ledger_state: prints the ledger's release, its variables, the runs of its job, and its data.
ledger_state() {
    on "${HOST:-a}" isopod compose -p ledger exec -T my_db sh -c 'echo $(cat /image /config/setting /run/secrets/token) $PASSWORD $COLOUR \
        $(cat /data/schema) $(cat /data/row /anonymous/file /uploads/file)'
}

# ledger_set NAME VALUE [FLAG...]: sets a variable of the ledger with `env set`.
ledger_set() {
    name=$1 value=$2
    shift 2
    echo "$value" | on "${HOST:-a}" isopod env set -p ledger "$@" "$name" >&2
}
