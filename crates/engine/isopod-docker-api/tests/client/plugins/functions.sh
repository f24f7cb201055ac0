# The functions of the tests of managed plugins. They run in the scratch directory.

# prepare VERSION [SED-SCRIPT]: writes the directory `plugin`. Python comes from the host's /usr.
prepare() {
    mkdir -p out plugin/rootfs
    cp plugin.py plugin/rootfs
    echo "$1" >plugin/rootfs/version
    for name in bin lib lib64; do ln -sfn "usr/$name" "plugin/rootfs/$name"; done
    sed "${2:-}" >plugin/config.json <<END
{
  "description": "A stand-in",
  "entrypoint": ["/usr/bin/python3", "/plugin.py"],
  "interface": {"socket": "test.sock", "types": ["docker.volumedriver/1.0", "docker.logdriver/1.0"]},
  "env": [{"name": "WORD", "settable": ["value"], "value": "first"}],
  "linux": {"capabilities": ["CAP_SYS_ADMIN"]},
  "mounts": [
    {"source": "/usr", "destination": "/usr", "type": "bind", "options": ["rbind", "ro"]},
    {"source": "$PWD/out", "destination": "/out", "type": "bind", "options": ["rbind"]}
  ],
  "propagatedMount": "/mnt"
}
END
}

# prepare_rclone: writes the directory `plugin` as rclone's Dockerfile does, with the host's fusermount3.
prepare_rclone() {
    for name in data/config data/cache etc mnt usr/bin; do mkdir -p plugin/rootfs/$name; done
    cp "$ISOPOD_RCLONE/config.json" plugin
    cp "$ISOPOD_RCLONE/rclone" /usr/bin/fusermount3 plugin/rootfs/usr/bin
    ldd /usr/bin/fusermount3 | grep -o '/[^ ]*' | xargs cp --parents -t plugin/rootfs
    echo root:x:0:0::/root: >plugin/rootfs/etc/passwd
}

# prepare_elastic: writes the directory `plugin` with the files that Elastic's plugin needs.
prepare_elastic() {
    mkdir -p plugin/rootfs/tmp plugin/rootfs/usr/bin
    cp "$ISOPOD_ELASTIC/config.json" plugin
    cp "$ISOPOD_ELASTIC/dockerlogbeat" plugin/rootfs/usr/bin
}

# start_elasticsearch: runs the stand-in in a container, which writes the messages to out/received.
start_elasticsearch() {
    mkdir -p out
    docker run -d --network host -v /usr:/usr:ro -v /lib:/lib:ro -v /lib64:/lib64:ro \
        -v "$PWD/elasticsearch.py:/server.py" -v "$PWD/out:/out" \
        bb sh -c 'exec /usr/bin/python3 /server.py >/out/received'
    await "nsenter --net=$NETWORK curl -sf --noproxy '*' http://127.0.0.1:9200"
}

# publish TAG: pushes the directory `plugin` as 127.0.0.1:5000/test:TAG.
publish() {
    tar -C plugin/rootfs -czf layer .
    config=$(upload plugin/config.json application/vnd.docker.plugin.v1+json)
    layer=$(upload layer application/vnd.docker.image.rootfs.diff.tar.gzip)
    type=application/vnd.docker.distribution.manifest.v2+json
    registry "manifests/$1" -X PUT -H "Content-Type: $type" \
        -d "{\"schemaVersion\": 2, \"mediaType\": \"$type\", \"config\": $config, \"layers\": [$layer]}"
}

# upload FILE MEDIA-TYPE: prints the blob's descriptor.
upload() {
    digest=sha256:$(sha256sum "$1" | cut -d' ' -f1)
    registry "blobs/uploads/?digest=$digest" -H 'Content-Type: application/octet-stream' --data-binary "@$1"
    echo "{\"mediaType\": \"$2\", \"digest\": \"$digest\", \"size\": $(wc -c <"$1")}"
}

registry() {
    path=$1
    shift
    nsenter "--net=$NETWORK" curl -sSf --noproxy '*' "$@" "http://127.0.0.1:5000/v2/test/$path" >&2
}

# await COMMAND: waits until the command succeeds. The test's timeout ends a hang.
await() {
    until eval "$1" >/dev/null 2>&1; do sleep 0.05; done
}
