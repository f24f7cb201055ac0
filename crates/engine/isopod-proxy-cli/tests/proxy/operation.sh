# shellcheck shell=bash disable=SC2154
# Mistakes, rival projects, outages, maintenance, the user's own certificate, and upgrades.
start_engine
echo hello >rootfs/index.html
mkdir rootfs/cgi-bin
printf '#!/bin/busybox sh\necho "Status: 500"; echo\n' >rootfs/cgi-bin/sick
printf '#!/bin/busybox sh\n/bin/busybox sleep 6; echo "Status: 200"; echo\n' >rootfs/cgi-bin/slow
chmod +x rootfs/cgi-bin/*
tar -C rootfs -c . | "$ISOPOD" import - web
cat >compose.yaml <<'END'
services:
  web:
    image: web
    command: [/bin/busybox, httpd, -f, -p, '8080', -h, /]
    environment: {RELEASE: "${RELEASE:-1}"}
    restart: unless-stopped
    stop_signal: SIGKILL
    x-isopod:
      domain: app.localhost
      port: 8080
      share_with: "${GUEST:-off}"
      redirect_from: www.app.localhost
      routes:
        admin: {path: /admin, allow: "${ADMINS-10.0.0.0/8}"}
END
code() { curl -ks --connect-to ::127.0.0.1: -o page -w '%{http_code} %{redirect_url}' "$@" | xargs; }
served_by() { "$ISOPOD" proxy ls --format '{{.URL}} {{.Service}}' | awk '$1 == "https://app.localhost/" { print $2; exit }'; }
"$ISOPOD" up -d -p shop
test "$(code https://app.localhost/), $(code https://app.localhost/admin/)" = '200, 403'
test "$(code 'http://www.app.localhost/a?b')" = '308 https://app.localhost/a?b'

# A mistake and a second claim are refused before anything changes.
before=$("$ISOPOD" ps -aq)
for command in 'up -d -p shop' 'up --dry-run -p shop' 'compose -p shop config'; do
    # shellcheck disable=SC2086
    ADMINS='' fails 'compose.yaml:14: services.web.x-isopod.routes.admin.allow: ""' "$ISOPOD" $command
done
fails 'app.localhost belongs to the project shop' "$ISOPOD" up -d -p copy
cat >blog.yaml <<'END'
services:
  web:
    image: web
    command: [/bin/busybox, httpd, -f, -p, '8080', -h, /]
    stop_signal: SIGKILL
    x-isopod: {domain: app.localhost, port: 8080, path: /blog, strip_prefix: true}
END
fails 'share_with: blog' "$ISOPOD" up -d -p blog -f blog.yaml
test "$("$ISOPOD" ps -aq)" = "$before"

# With the owner's consent, another project gets a free path.
GUEST=blog "$ISOPOD" up -d -p shop
"$ISOPOD" up -d -p blog -f blog.yaml
test "$(code https://app.localhost/blog/)" = 200
"$ISOPOD" compose -p blog -f blog.yaml down

# A container that claims the domain anyway gets it neither by a release nor by a crash of the proxy.
"$ISOPOD" run -d --name rival -l isopod.proxy.domain=app.localhost -l isopod.proxy.port=81 web /bin/busybox sleep 999
RELEASE=2 "$ISOPOD" up -d -p shop
kill -KILL "$(process serve)"
await "$ISOPOD" proxy ls
test "$(served_by)" = shop/web
"$ISOPOD" rm -f rival

# An outage has a cause in the log, in the list and in the status.
"$ISOPOD" run -d --name deaf -l isopod.proxy.domain=deaf.localhost -l isopod.proxy.port=81 web /bin/busybox sleep 999
"$ISOPOD" proxy ls >said 2>&1
grep -E 'https://deaf.localhost/ is down: cannot connect to .*:81: connection refused' said
test "$(code https://deaf.localhost/)" = 502
"$ISOPOD" proxy logs --errors deaf.localhost | grep -iE ' 502 .*:81: connection refused'
"$ISOPOD" proxy logs -o json | grep -F '"route":"deaf"'
"$ISOPOD" status >said || :
grep -F deaf.localhost said
"$ISOPOD" rm -f deaf

# A release's probe asks the health path, or nothing, and awaits a slow page.
labels=(-l isopod.proxy.domain=sick.localhost -l isopod.proxy.port=81 -l isopod.proxy.tls=off -l isopod.proxy.path=/cgi-bin/sick)
for route in named=/index.html off=false slow=/cgi-bin/slow; do
    key=isopod.proxy.routes.${route%=*}
    labels+=(-l "$key.domain=${route%=*}.localhost" -l "$key.health_path=${route#*=}")
done
id=$("$ISOPOD" run -d "${labels[@]}" web /bin/busybox httpd -f -p 81 -h /)
await 'curl -s --connect-to ::127.0.0.1: -o page -w "%{http_code}" http://sick.localhost/cgi-bin/sick | grep 500'
curl -fsS --unix-socket api.sock --json "{\"Action\": {\"Probe\": \"$id\"}}" http://engine/isopod/proxy >said
python3 -c 'import json; print(*(it["URL"] for it in json.load(open("said"))["Probes"] if not it["Failure"]))' >passed
test "$(cat passed)" = "$(echo http://{named,off,slow}.localhost/cgi-bin/sick)"
"$ISOPOD" rm -f "$id"

"$ISOPOD" proxy maintenance on shop -m 'Back at noon.'
test "$(code https://app.localhost/), $(code https://app.localhost/admin/)" = '503, 403'
code https://app.localhost/ && grep -F 'Back at noon.' page
fails 'no route has' "$ISOPOD" proxy maintenance on shpo
"$ISOPOD" proxy maintenance off shop
test "$(code https://app.localhost/)" = 200

serial='openssl s_client -connect 127.0.0.1:443 -servername app.localhost </dev/null | openssl x509 -noout -serial'
old=$(eval "$serial")
"$ISOPOD" proxy renew --force app.localhost | grep -F 'app.localhost: isopod local CA'
test "$(eval "$serial")" != "$old"

# A provider's token is kept, and shown nowhere.
printf 'provider=cloudflare\ntoken=s3cret\n' | "$ISOPOD" proxy dns example.com - | grep -E 'example.com +cloudflare'
test "$({ "$ISOPOD" proxy set && "$ISOPOD" proxy dns && cat engine.log; } | grep -c s3cret)" = 0

# The user's own certificate is served, and so is its successor.
make_own() {
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=own -keyout own.key -out own.crt \
        -addext subjectAltName=DNS:own.example.org
}
make_own
"$ISOPOD" run -d --name own -l isopod.proxy.domain=own.example.org -l isopod.proxy.port=81 \
    -l "isopod.proxy.certificate=$PWD/own.crt" -l "isopod.proxy.certificate_key=$PWD/own.key" \
    web /bin/busybox httpd -f -p 81 -h /
await "$get --cacert own.crt https://own.example.org"
make_own
await "$get --cacert own.crt https://own.example.org"
"$ISOPOD" rm -f own

# An upgrade keeps the very same socket open, and fails no request.
socket() { ss -Hltne 'sport = :443' | grep -o 'ino:[0-9]*'; }
(until [ -e enough ]; do code https://app.localhost/; done >codes) 2>/dev/null &
load=$!
before=$(socket)
first=$(process serve)
kill -KILL "$engine"
wait "$engine" || :
cp "$ISOPOD" isopod
ISOPOD=$PWD/isopod start_engine
await "! test -e /proc/$first && $ISOPOD proxy ls"
test "$(code https://app.localhost/) $(socket)" = "200 $before"
touch enough
wait "$load"
test "$(sort -u codes)" = 200

# The confined worker outlives its first return of free memory.
worker=$(process worker)
sleep 21
test "$(process worker)" = "$worker"
