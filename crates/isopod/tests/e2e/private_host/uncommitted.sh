# shellcheck shell=bash
# A project without a commit. The laptop's files are in /srv, which the server sees empty.
RUNTIME=engine
. "${BASH_SOURCE[0]%/*}/server.sh"
mount -t tmpfs none /srv
isopod ps
laptop() { unshare --mount sh -c 'mount --bind "$HOME/laptop" /srv && cd /srv/shop && exec "$@"' - "$@"; }
cat >/run/bin/ssh <<'SCRIPT'
#!/bin/bash
exec nsenter --mount=/proc/1/ns/mnt env -i PATH="$PATH" HOME="$HOME" sh -c "${!#}"
SCRIPT
up() {
    echo "services: {web: {image: demo, stop_signal: SIGKILL, command: sleep 9999, volumes: ['$1']}}" >laptop/shop/compose.yaml
    laptop isopod -H ssh://server.test up -d "${@:2}" </dev/null
}

mkdir -p laptop/{shared,shop/{html,data}}
touch laptop/{shared/page,shop/{html/page,data/.gitkeep,.env.example}}
echo PASSWORD=hush >laptop/shop/.env
fails 'web would get .env' up .:/www:ro
fails 'does not exist on the server: /srv/shared' up ../shared:/www:ro
fails '--accept abandon:/srv/shop/html' up ./html:/www
is '' isopod ps --all --quiet

up ./data:/www
up ".:/www:ro', './.env:/www/.env:ro"
rm laptop/shop/.env
up .:/www:ro
