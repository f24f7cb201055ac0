# shellcheck shell=bash
# Under the name dockerd, `--tlsverify` without a host serves the default port to verified clients.
isopod cert create --dir /run/tls --client-dir /run/client
rm -rf /etc/docker
ln -s isopod /run/bin/dockerd
dockerd --tlsverify --tlscacert /run/tls/ca.pem --tlscert /run/tls/server-cert.pem --tlskey /run/tls/server-key.pem \
    >/run/dockerd.log 2>&1 &
await is OK curl -fsS --unix-socket /run/docker.sock http://engine/_ping

ping() { curl -fsS --noproxy '*' --cacert /run/client/ca.pem "$@" https://localhost:2376/_ping; }
is OK ping --cert /run/client/cert.pem --key /run/client/key.pem
fails 'curl:' ping
kill $!
wait $!
