#!/bin/sh
# Installs the commands of the cases, starts the engine, imports the images and creates the swarm.
set -eu
install -m 755 "$SUITE/tools.sh" "$HOSTS_DIR/bin/tools"
sed -n 's/^    \([a-z_]*\)).*/\1/p' "$SUITE/tools.sh" | while read -r name; do
    ln -sf tools "$HOSTS_DIR/bin/$name"
done
# Debian's docker-py serves if the first Python on the PATH has none.
python=$(python3 -c 'import docker, sys; print(sys.executable)' 2>/dev/null) || python=/usr/bin/python3
printf '#!/bin/sh\nexec "%s" "$@"\n' "$python" >"$HOSTS_DIR/bin/python"
chmod +x "$HOSTS_DIR/bin/python"
start_engine
import() {
    name=$1
    shift
    tar -C "$HOSTS_DIR/rootfs" -c . | docker import --change 'ENV PATH=/bin' \
        --change 'CMD ["sh", "-c", "trap exit TERM; sleep 99999 & wait"]' "$@" - "$name"
}
mkdir -p "$HOSTS_DIR/rootfs/etc" "$HOSTS_DIR/rootfs/seed"
echo seeded >"$HOSTS_DIR/rootfs/seed/file"
printf 'root:x:0:0::/:/bin/sh\nweb:x:33:33::/:/bin/sh\n' >"$HOSTS_DIR/rootfs/etc/passwd"
printf 'root:x:0:\nweb:x:33:\nstaff:x:50:\n' >"$HOSTS_DIR/rootfs/etc/group"
import bb:1
import bb:2 --change 'ENV VERSION=2'
import bb:checked --change 'HEALTHCHECK --interval=200ms --retries=200 CMD test -e /tmp/well'
docker swarm init
