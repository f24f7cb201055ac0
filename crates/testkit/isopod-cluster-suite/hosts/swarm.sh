#!/bin/sh
# The functions of swarm.txt. `swarm.sh load` sends requests until the file `stop` exists.
# `swarm.sh mirror` prints a command that serves the client's address at /cgi-bin/me.

# boot HOST...: starts engines with the image bb, and installs the command `d`.
boot() {
    # shellcheck disable=SC2016
    printf '#!/bin/sh\nhost=$1\nshift\nexec on "$host" docker -H unix:///run/isopod.sock "$@"\n' >"$HOSTS_DIR/bin/d"
    chmod +x "$HOSTS_DIR/bin/d"
    hosts create "$@"
    for host; do
        hosts service "$host" isopod engine
        patiently d "$host" version
        import_image "$host"
    done
}

# wireguard HOST...: gives hosts whose kernel lacks WireGuard its device from wireguard-go.
wireguard() {
    ip link add probe type wireguard 2>/dev/null && return
    for host; do
        hosts service "$host" wireguard-go --foreground isopod-wg
        patiently on "$host" wg show isopod-wg
    done
}

# settled SERVICE STATE: waits until an update has a state.
settled() {
    patiently "d a service inspect -f '{{.UpdateStatus.State}}' $1 | grep -x $2"
}

if [ "${1:-}" = mirror ]; then
    cat <<'END'
mkdir /tmp/cgi-bin; cd /tmp/cgi-bin
printf '#!/bin/sh\necho\necho MARKER $REMOTE_ADDR\n' >me; chmod +x me
httpd -f -h /tmp -p 0.0.0.0:80
END
fi

if [ "${1:-}" = load ]; then
    until [ -e stop ]; do
        for host in 1 2 3; do
            curl -fsSm 10 "192.0.2.$host:8080/cgi-bin/page" >>answers 2>&1
        done
        sleep 0.05
    done
    touch stopped
fi
