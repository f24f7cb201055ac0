#!/bin/bash
# growth.sh COUNT: after COUNT releases of a built image, the data root is at most twice its size after ten.
# It runs inside `scripts/hosts.sh isolate`.
set -eu -o pipefail
count=$1
mkdir -p "$HOSTS_DIR"/{site,base/bin}
cd "$HOSTS_DIR/site"
hosts create server
cp /bin/busybox ../base/bin
ln -s busybox ../base/bin/sh
tar -C ../base -c . | on server isopod import - base

# Each release has a layer, a build step, a variable and a log of its own.
cat >Dockerfile <<'END'
FROM base
COPY code /srv/
RUN busybox cp /srv/code /srv/compiled
CMD echo "release $VERSION starts" && exec busybox httpd -f -h /srv
END
cat >compose.yaml <<'END'
services:
  web:
    build: .
    init: true
    restart: unless-stopped
    environment: [VERSION]
    volumes: ["data:/data"]
    healthcheck: {test: busybox wget -q -O /dev/null http://127.0.0.1/compiled}
    x-isopod: {domain: site.test, port: 80, tls: "off"}
volumes: {data: {}}
END

release() {
    head -c 100000 /dev/urandom >code
    on server env VERSION="$1" isopod up --build --wait >../log 2>&1 || { cat ../log && exit 1; }
}

# Prints the size in KiB once the engine has removed the expired images: the base and five releases stay.
settled_size() {
    for _ in $(seq 60); do
        [ "$(on server isopod images --quiet | sort -u | wc -l)" -gt 6 ] || break
        sleep 2
    done
    sleep 5
    # The copy of the program and the reserve for a full disk are fixed, and large enough to hide a leak.
    du -kx --exclude=isopod/init --exclude=build/reserve --max-depth=2 "$HOSTS_DIR/server/lib/isopod" >../sizes
    cat ../sizes >&2
    tail -n 1 ../sizes | cut -f1
}

for number in $(seq 10); do release "$number"; done
early=$(settled_size)
for number in $(seq 11 "$count"); do release "$number"; done
late=$(settled_size)

curl --silent --fail --header 'Host: site.test' "http://$(hosts address server)/compiled" | cmp - code
echo "the data root has $early KiB after 10 releases, and $late KiB after $count"
[ "$late" -le $((2 * early)) ]
