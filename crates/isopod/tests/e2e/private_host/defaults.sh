# shellcheck shell=bash
# A server serves no pointer in place of a file and no open installer, and after `down` only a release
# starts its services.
. "${BASH_SOURCE[0]%/*}/server.sh"
export GIT_SSH_VARIANT=simple
up() { remote up "${place[@]}" --wait; }
commit() { git add --all && git commit -qm "$1"; }
pointer() { printf 'version https://git-lfs.github.com/spec/v1\noid sha256:%064d\nsize 5\n' 0; }

mkdir -p laptop/shop/{web/theme,notes} && cd laptop/shop || exit
git init -q -b main
printf 'FROM demo\nCOPY . /srv\n' >web/Dockerfile
pointer | tee web/logo >notes/plan
printf '[submodule "theme"]\n\tpath = web/theme\n' >.gitmodules
cat >compose.yaml <<'YAML'
x-box: &box {command: sleep 9999, restart: always, stop_grace_period: 0s}
services:
  web: {<<: *box, build: web, depends_on: [db]}
  db: {<<: *box, image: demo, volumes: ["rows:/rows"]}
volumes: {rows: {}}
YAML
commit first
git update-index --add --cacheinfo "160000,$(git rev-parse HEAD),web/theme"
git commit -qm theme

isopod deploy init "${place[@]}" shop
send_archive() { git archive HEAD | ssh server "isopod up -p shop ${place[*]} -"; }
each_way_fails() {
    fails "$1" git push server:shop main
    fails "$1" send_archive
    fails "$1" remote up "${place[@]}" -p shop "file://$PWD"
    fails "$1" up
}
each_way_fails 'web/logo is a Git LFS pointer'
echo logo >web/logo && commit logo
each_way_fails 'web/theme is a submodule'
echo theme >web/.dockerignore && commit ignored
git push server:shop main
is logo remote compose exec -T web cat /srv/logo

# The files of this checkout have passed no review.
remote compose exec -T db touch /rows/row
if [ "$RUNTIME" = engine ]; then
    remote down db
    fails 'db is down' remote compose run --rm -T web true
fi
remote down "${place[@]}" --accept stop
for command in 'scale db=1' 'scale --no-deps web=1' 'run --rm -T web true' 'run --rm -T db true' create; do
    # shellcheck disable=SC2086 # The command has several words.
    fails '' remote compose $command
done
for command in start restart; do remote compose $command || :; done
is '' isopod ps --all --quiet
up
remote compose exec -T db test -e /rows/row

# An installer is for the site's owner, who may then open the site.
mkdir ../blog && cd ../blog || exit
isopod tag demo wordpress
cat >compose.yaml <<'YAML'
services:
  my_blog:
    image: wordpress
    command: sh -c 'touch /www/index.html; exec httpd -f -h /www'
    stop_grace_period: 0s
    volumes: ["pages:/www", "/etc/passwd:/etc/localtime:ro"]
    x-isopod: {domain: blog.test, port: 80, tls: "off"}
volumes: {pages: {}}
YAML
fails '--accept expose:my_blog-installer' up
sed -i 's/port: 80,/& allow: 127.0.0.1,/' compose.yaml
up
sed -i 's/ allow: 127.0.0.1,//' compose.yaml
up
remote down "${place[@]}" --accept stop
up
