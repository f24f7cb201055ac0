# shellcheck shell=bash
# Over HTTPS the small client in CLIENT has the rights of its token, and a visitor has none.
isopod import rootfs.tar demo
echo '127.0.0.1 isopod.localhost shop.localhost' >>/etc/hosts
mkdir shop && cd shop || exit
cat >compose.yaml <<'YAML'
services:
  web:
    image: demo
    init: true
    command: sh -c 'echo "$$GREETING" >/tmp/index.html; exec httpd -f -h /tmp'
    environment: {GREETING: "${GREETING:-hello}"}
    x-isopod: {domain: shop.localhost, port: 80}
YAML
client() { "$CLIENT" --host https://isopod.localhost "$@"; }
visit() { curl --silent --show-error --max-time 60 --cacert /run/ca.pem "$@"; }
status() { visit --output /dev/null --write-out '%{http_code}' "$@"; }

is 'The API has no domain' isopod site expose
fails 'one domain' isopod site expose '*.localhost'
is https://isopod.localhost isopod site expose isopod.localhost
isopod proxy ca >/run/ca.pem
await is 401 status https://isopod.localhost/v1/apps
is 401 status --header 'isopod-caller: {"role": "admin"}' https://isopod.localhost/v1/apps
is 401 status https://isopod.localhost/containers/json

fails --app isopod site tokens add ci
ISOPOD_TOKEN=$(isopod site tokens add --app shop ci)
viewer=$(isopod site tokens add --role viewer --app shop monitor)
export ISOPOD_TOKEN
# A token is neither served nor accepted without TLS.
is 308 status --header "authorization: Bearer $ISOPOD_TOKEN" http://isopod.localhost/v1/apps
is 404 status --header "authorization: Bearer $ISOPOD_TOKEN" https://isopod.localhost/containers/json
fails certificate client apps
export SSL_CERT_FILE=/run/ca.pem

client up
await is hello visit https://shop.localhost
echo bonjour | client env set GREETING
await is bonjour visit https://shop.localhost
client releases | grep 'token ci as'
fails 'does not cover' client up --project-name other
fails 'only an admin' client down --accept stop
fails 'needs --host ssh' client exec web true
ISOPOD_TOKEN=$viewer client releases
ISOPOD_TOKEN=$viewer fails 'a viewer may not' client rollback
isopod site tokens ls -o json | jq -e 'map(select(.kind == "token") | .last_used != null) == [true, true]'

# Neither side takes the other's domain.
fails 'nothing was changed' isopod site expose shop.localhost
is https://isopod.localhost isopod site expose
sed -i 's/shop.localhost/isopod.localhost/' compose.yaml
fails isopod.localhost client up
sed -i 's/isopod.localhost/shop.localhost/' compose.yaml
for labels in '' '-l com.docker.compose.project=@site -l com.docker.compose.service=api'; do
    # shellcheck disable=SC2086
    isopod run -d --name rival -l isopod.proxy.domain=isopod.localhost -l isopod.proxy.path=/v1 -l isopod.proxy.port=80 $labels demo httpd -f
    isopod proxy ls
    is 401 status https://isopod.localhost/v1/apps
    isopod rm -f rival
done

# The proxy has the server started again.
kill -KILL "$(pgrep -f '^isopod site-server')"
client rollback
await is hello visit https://shop.localhost
isopod status --check

isopod site tokens rm ci
fails 'does not know this token' client apps

# Browsers would send their secrets to the domain's next owner.
kinds() { isopod site tokens ls -o json | jq -c 'map(.kind) | sort'; }
isopod site people add --role shop=viewer guest
is '["invitation","token"]' kinds

# A recovery names the people who return with it, since one may have left after the backup.
export RESTIC_PASSWORD=test RESTIC_REPOSITORY=/var/lib/repository
cp -r "${BASH_SOURCE[0]%/*}/../../../../operations/isopod-backup/testdata/repository" "$RESTIC_REPOSITORY"
isopod backup
mv /var/lib/isopod/access/accounts.json .
isopod restore --dry-run 2>&1 | grep 'admit  *guest (.*shop.*people rm guest'
mv accounts.json /var/lib/isopod/access

is 'The API has no domain' isopod site expose --off
is '["token"]' kinds
ISOPOD_TOKEN=$viewer fails 'cannot reach' client apps
