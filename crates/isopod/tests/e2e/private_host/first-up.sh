# shellcheck shell=bash
# A repository with only its source is pushed, and then prepared with `init` and deployed.
printf '#!/bin/bash\ncd "$HOME" && exec sh -c "${!#}"\n' >/run/bin/ssh
chmod +x /run/bin/ssh
export GIT_SSH_VARIANT=simple GIT_AUTHOR_NAME=a GIT_AUTHOR_EMAIL=a@test GIT_COMMITTER_NAME=a GIT_COMMITTER_EMAIL=a@test
page() { isopod exec "$1-web-1" cat /srv/site/index.html; }

# A stand-in for the image that serves static sites.
isopod import rootfs.tar demo
isopod build -t nginxinc/nginx-unprivileged:stable-alpine - <<'TEXT'
FROM demo
RUN echo nginx:x:101:101::/: >/etc/passwd && echo nginx:x:101: >/etc/group
CMD ["sh", "-c", "touch /srv/site/.health; exec httpd -f -p 8000 -h /srv/site"]
TEXT

mkdir -p laptop/shop && cd laptop/shop || exit
git init -q -b main
echo notes >README && git add -A && git commit -qm notes
isopod deploy init shop --domain shop.test </dev/null
fails 'no language that `isopod init` knows' git push server:shop main
echo one >index.html && git add -A && git commit -qm one
git push server:shop main
is one page shop
is unless-stopped isopod inspect --format '{{.HostConfig.RestartPolicy.Name}}' shop-web-1
isopod proxy ls | grep shop.test
is 'README index.html' xargs < <(git -C ~/shop.git ls-tree --name-only main)

# A generated project stays one. A project that has lost its own compose file is not replaced.
# Its own .dockerignore is extended, and does not hide the site.
echo two >index.html && echo '*.html' >.dockerignore && git add -A && git commit -qm two
git push server:shop main
is two page shop
isopod init --write --domain shop.test </dev/null
git add -A && git commit -qm own
git push server:shop main
git rm -q --ignore-unmatch compose.yaml Dockerfile .dockerignore && git commit -qm lost
fails 'release of shop was not generated' git push server:shop main
fails 'release of shop was not generated' sh -c 'git archive HEAD | isopod up -p shop -'

# A local `up` sees an edit of the source.
mkdir ../draft && cd ../draft || exit
echo one >index.html
isopod init --write </dev/null
isopod up --wait
echo two >index.html
isopod up --wait
is two page draft

# The first `up` on a server looks at the domain from the client's side, and names the next step.
mkdir ../blog && cd ../blog || exit
echo one >index.html
isopod init --write --domain blog.lan --server ssh://server.lan </dev/null
echo '192.0.2.1 server.lan' >/run/hosts
mount --bind /run/hosts /etc/hosts
echo '192.0.2.9 blog.lan' >>/run/hosts
isopod up 2>&1 | grep 'blog.lan points to 192.0.2.9, and the server is 192.0.2.1'
echo '192.0.2.1 server.lan news.lan' >/run/hosts
sed -i s/blog/news/ compose.yaml
"$CLIENT" up >../said 2>&1
tail -n 2 ../said | xargs | grep '^news.lan answers on ports 80 and 443 Next, set up backups'
