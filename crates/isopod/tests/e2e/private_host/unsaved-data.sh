# shellcheck shell=bash
# A backup names the data outside an application's volumes, and stays complete. `status` fails until that ends.
. "${BASH_SOURCE[0]%/*}/server.sh"
back_up() { isopod backup --exclude 'image/*' "$@" 2>&1 | tee /run/backup.log; }
state() { isopod status | awk '$1 == "backup" { print $2 }'; }
FOUND='shop: no backup has /app/notes.sqlite3 of web'

for name in shop blog; do
    mkdir -p "$HOME/$name" && cd "$HOME/$name" || exit
    echo 'services: {web: {image: demo, stop_signal: SIGKILL, restart: always, command: sleep 9999}}' >compose.yaml
    remote up "${place[@]}" --wait
done
remote compose -p blog exec -T web sh -c 'mkdir -p /var/cache && touch /var/cache/pages.db'
back_up
is running state

remote compose -p shop exec -T web sh -c 'mkdir -p /app && touch /app/notes.sqlite3'
back_up --dry-run | grep -F "$FOUND"
back_up | grep -F "$FOUND"
is degraded state
fails "$FOUND" isopod status --check
if isopod status | grep 'blog.*backup'; then false; fi
if isopod backup ls | grep -i incomplete; then false; fi

back_up --exclude layer/shop
if grep -F shop: /run/backup.log || grep -F 'layer/shop matches nothing' /run/backup.log; then false; fi
is running state
