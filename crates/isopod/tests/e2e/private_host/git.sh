# shellcheck shell=bash
# `up` deploys from a repository, and `--watch-git` follows a branch.
isopod import rootfs.tar demo
git init -q -b main shop
mkdir shop/web
cat >shop/web/compose.yaml <<'YAML'
services:
  web:
    image: demo
    command: [httpd, -f, -h, /srv]
    init: true
    ports: ["8080:80"]
    volumes: ["./page:/srv/page:ro", "./data:/srv/data"]
YAML
commit() {
    echo "$1" >shop/web/page
    git -C shop add .
    git -C shop -c user.name=me -c user.email=me@example.com commit -qm "$1"
}
url=file://$PWD/shop
commit one
git -C shop tag first

# A compose file above the checkout is not the repository's.
echo 'services: {other: {image: demo}}' >compose.yaml
fails 'no compose file' isopod up "$url"
fails 'no compose file' isopod up --cluster "$url"
fails 'no directory' isopod up "$url#main:../.."
fails 'missing' isopod up --watch-git "$url#missing"
fails 'requires a Git URL' isopod up --watch-git

isopod up --watch-git --git-interval 200ms "$url#main:web" 2>/run/watch.log &
watcher=$!
await is one get 8080/page
isopod exec web-web-1 sh -c 'echo kept >/srv/data/row'

# A commit that cannot be deployed does not end the watch.
cp shop/web/compose.yaml good.yaml
echo 'services: [' >shop/web/compose.yaml
commit broken
await grep -q 'Waiting for the next commit' /run/watch.log
is one get 8080/page
isopod down --dry-run "$url#main:web"
cp good.yaml shop/web/compose.yaml
commit two
await is 2 grep -c 'Commit .* Deployed' /run/watch.log
await is two get 8080/page
kill $watcher
wait $watcher || :

isopod rollback "$url#main:web"
await is one get 8080/page
# The rollback outlasts a restart of the watcher.
isopod up --watch-git --git-interval 200ms "$url#main:web" 2>/run/watch.log &
watcher=$!
await grep -qE 'Commit .* (Deployed|Left alone)' /run/watch.log
kill $watcher
wait $watcher || :
is one get 8080/page
isopod up -f compose.yaml "$url#main:web"
await is two get 8080/page

# The data stays where it is for any branch or tag.
fails '--accept older:' isopod up "$url#first:web"
isopod up --accept older "$url#first:web"
await is one get 8080/page
is kept get 8080/data/row
fails 'keeps data in' isopod up -p web "$url#main:web"
isopod down --accept stop "$url/#:web"
is '' isopod ps -aq
