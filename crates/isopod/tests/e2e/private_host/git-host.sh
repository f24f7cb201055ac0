# shellcheck shell=bash
# The webhooks of the Git host in KIND deploy a branch, and make and remove previews.
scripts=$(dirname "${BASH_SOURCE[0]}")
# shellcheck source=/dev/null
if [ "$KIND" = gitea ]; then . "$scripts/git-host-gitea.sh"; else . "$scripts/git-host-stand-in.sh"; fi
failure=failure
[ "$KIND" != gitlab ] || failure=failed

visit() { curl --silent --show-error --max-time 60 --cacert /run/ca.pem "$@"; }
operations() { curl --silent --fail --unix-socket /run/isopod.sock http://site/v1/operations; }
is_idle() { operations | jq -e 'all(.verdict != null)'; }
commit() { git add --all && git -c user.name=Ada -c user.email=ada@shop.test commit --quiet --message "$1"; }
edit() { sed -i "s/echo [a-z]*/echo $1/" deploy.yaml && commit "$1"; }
link() { isopod site git link shop http://127.0.0.1:3000/team/shop --kind "$KIND" -f deploy.yaml "$@"; }

isopod import rootfs.tar demo
echo 127.0.0.1 isopod.localhost shop.localhost pr-{1,2}.preview.shop.localhost >>/etc/hosts
isopod site expose isopod.localhost
isopod proxy ca >/run/ca.pem
git init --quiet --initial-branch main shop && cd shop || exit
cat >deploy.yaml <<'YAML'
services:
  web:
    image: demo
    init: true
    command: sh -c 'echo one "$$KEY" >/data/index.html; exec httpd -f -h /data'
    environment: {KEY: "${KEY:-none}"}
    volumes: [data:/data]
    x-isopod: {domain: shop.localhost, port: 80}
volumes: {data: {}}
YAML
commit one
start_host
git push --quiet origin main
echo live | isopod env set -p shop KEY
echo trial | isopod env set -p shop --previews KEY

# A link is stored only once the host has shown its branch.
link_with() { link "${@:2}" <<<"$1"; }
fails 401 link_with wrong
fails 404 link_with "$token" --branch gone
is '{}' isopod site git ls -o json
webhook=$(printf '\xef\xbb\xbf%s\r\n' "$token" | link -o json)
is "$webhook" link -o json <<<"$token"
add_webhook "$(jq -r .url <<<"$webhook")" "$(jq -r .secret <<<"$webhook")"
is 401 visit --output /dev/null --write-out '%{http_code}' --header 'X-GitHub-Event: push' \
    --data '{"ref": "refs/heads/main"}' https://isopod.localhost/v1/hooks/shop

isopod site git deploy shop
await is 'one live' visit https://shop.localhost
edit two && push_main
await is 'success https://shop.localhost' last_status main
is 'two live' visit https://shop.localhost

# A repeated delivery does not undo a rollback.
isopod rollback -p shop
repeat_push
await is_idle
is 'one live' visit https://shop.localhost

# Whoever can push is no root.
sed -i 's/init: true/privileged: true/' deploy.yaml && commit privileged && push_main
await is "$failure " last_status main
fails privileged isopod site git deploy shop
sed -i 's/privileged: true/init: true/' deploy.yaml && edit three && push_main
await is 'three live' visit https://shop.localhost

git checkout --quiet -b fix && edit four && open_pull 1 fix
await is 'success https://pr-1.preview.shop.localhost' last_status fix
await is 'four trial' visit https://pr-1.preview.shop.localhost

# A guest's commit waits for a member, each time, and gets no variable.
git checkout --quiet -b gift main && edit five && push_guest_pull 2 gift
await is 'pending ' last_status gift
fails 'give --approve' isopod site git deploy shop --pull 2
fails 'approve its full ID' isopod site git deploy shop --pull 2 --approve "$(git rev-parse fix)"
is '' isopod ps --quiet --filter name=guest
isopod site git deploy shop --pull 2 --approve "$(git rev-parse gift)"
await is 'five none' visit https://pr-2.preview.shop.localhost
edit six && push_guest_pull 2 gift
await is 'pending ' last_status gift
await is_idle
is 'five none' visit https://pr-2.preview.shop.localhost

# Closing removes a preview with its data, and a late delivery does not bring it back.
close_pull 1
close_pull 2
repeat_pull 1
await is_idle
is shop-web-1 isopod ps --all --format '{{.Names}}'
is shop_data isopod volume ls --quiet
is 'three live' visit https://shop.localhost

# A new server makes up for a lost delivery.
if [ "$KIND" != gitea ]; then
    git checkout --quiet main && edit seven
    git push --quiet origin main
    kill "$(pgrep -f '^isopod site-server')"
    await is_idle
    await is 'success https://shop.localhost' last_status main
fi

# A machine that has lost the link and the audit log gets them back, beside its own entries.
mkdir -p /etc/isopod && echo test >/run/password
echo '{repo: /var/lib/repository, password-file: /run/password}' >/etc/isopod/backup.yaml
cp -r "$scripts/../../../../operations/isopod-backup/testdata/repository" /var/lib/repository
isopod backup
rm -r /var/lib/isopod/access
isopod site tokens add --role admin newcomer >/dev/null
isopod restore --yes latest
isopod site audit -o json | jq -e 'any(.action == "site git deploy" and .address == "127.0.0.1")
    and any(.action | startswith("site git deploy --approve")) and any(.who == "a stranger" and .status == 401)
    and any(.action == "site tokens add newcomer for admin")'
isopod site git unlink shop
fails 'has no repository' isopod site git deploy shop
