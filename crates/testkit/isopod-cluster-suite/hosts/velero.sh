#!/bin/sh
# The functions of velero.txt. $VELERO names a folder with Velero's programs and its S3 plug-in.
# shellcheck disable=SC2016 # Other shells expand these.

velero() { "$VELERO/velero" "$@"; }

# start_s3: serves the bucket `backups` at 192.0.2.254:8333.
start_s3() {
    mkdir store
    echo '{"identities": [{"name": "test", "actions": ["Admin", "Read", "Write", "List"],
        "credentials": [{"accessKey": "id", "secretKey": "secret"}]}]}' >s3.json
    setsid weed server -master.telemetry=false -dir store -ip 192.0.2.254 -master.volumeSizeLimitMB 64 \
        -s3 -s3.config s3.json >s3.log 2>&1 </dev/null &
    patiently curl -fsS -X PUT --aws-sigv4 aws:amz:us-east-1:s3 -u id:secret \
        -H x-amz-content-sha256:UNSIGNED-PAYLOAD http://192.0.2.254:8333/backups
}

# import_images HOST...: stand-ins for the two images, with the users and paths of their Dockerfiles.
import_images() {
    mkdir -p server/etc server/home/cnb server/tmp plugin/bin plugin/plugins
    cp "$VELERO/velero" "$VELERO/velero-restore-helper" server
    echo 'cnb:x:1002:1000::/home/cnb:/sbin/nologin' >server/etc/passwd
    echo 'cnb:x:1000:' >server/etc/group
    chown 1002:1000 server/home/cnb && chmod 1777 server/tmp
    cp "$VELERO/cp-plugin" plugin/bin
    cp "$VELERO/velero-plugin-for-aws" plugin/plugins

    for host; do
        tar -C server -c . | on "$host" isopod import --change 'USER cnb:cnb' - velero/velero:test &&
            tar -C plugin -c . | on "$host" isopod import --change 'USER 65532:65532' --change \
                'ENTRYPOINT ["/bin/cp-plugin", "/plugins/velero-plugin-for-aws", "/target/velero-plugin-for-aws"]' \
                - velero/velero-plugin-for-aws:test || return
    done >/dev/null
    rm -r server plugin
}

install_velero() {
    printf '[default]\naws_access_key_id=id\naws_secret_access_key=secret\n' >credentials
    velero install --image velero/velero:test --plugins velero/velero-plugin-for-aws:test \
        --provider aws --bucket backups --secret-file credentials --use-volume-snapshots=false \
        --backup-location-config region=us-east-1,s3ForcePathStyle=true,s3Url=http://192.0.2.254:8333 \
        --use-node-agent --default-volumes-to-fs-backup --wait >&2 &&
        kubectl -n velero wait backupstoragelocation/default --for 'jsonpath={.status.phase}=Available' --timeout 240s >&2
}

# deploy: runs db-0 and db-1 on different nodes, each with a claim of the default class.
deploy() {
    kubectl create namespace shop >&2 && kubectl -n shop apply -f "$HOSTS/velero.yaml" >&2 &&
        kubectl -n shop rollout status statefulset/db --timeout 240s >&2
}

# in_each COMMAND
in_each() {
    for pod in db-0 db-1; do kubectl -n shop exec $pod -c db -- sh -ec "cd /data; $1" || return; done
}

# write NAME: adds a folder to each claim.
write() {
    in_each "mkdir $1; cd $1; busybox head -c 3000000 /dev/urandom >large; busybox chmod 640 large; busybox ln -s large link"
}

describe() {
    in_each 'for file in */*; do busybox sha256sum $file; busybox stat -c %u:%g:%a:%F $file; done'
}

# back_up NAME: prints the phases of the backup and of its volumes.
back_up() {
    describe >"$1.described" && velero backup create "$1" --include-namespaces shop --wait >&2 &&
        kubectl -n velero get "backup.velero.io/$1" -o 'jsonpath={.status.phase} ' &&
        kubectl -n velero get podvolumebackups -l "velero.io/backup-name=$1" -o 'jsonpath={.items[*].status.phase}{"\n"}'
}

# restore NAME: deletes the namespace with its volumes, restores it, and compares the files.
restore() {
    kubectl delete namespace shop >&2 && patiently '[ -z "$(kubectl get pv -o name)" ]' &&
        velero restore create "$1" --from-backup "$1" --wait >&2 &&
        kubectl -n velero get "restore/$1" -o 'jsonpath={.status.phase}{"\n"}' &&
        kubectl -n shop wait pod/db-0 pod/db-1 --for condition=Ready --timeout 240s >&2 &&
        describe | diff "$1.described" -
}
