# shellcheck shell=bash
# A limited key and a deployer get no image of another application, and every image that is theirs or public.
. "${BASH_SOURCE[0]%/*}/server.sh"
up() { remote up "${place[@]}" --wait "$@"; }
key() { SSH_ORIGINAL_COMMAND="isopod $*" isopod deploy shell shop; }
push() { tar -c . | key up -p shop -; }
inside() { remote compose -p "$1" exec -T "${@:2}"; }
id_of() { isopod image inspect --format '{{.Id}}' "$1"; }
# make_image NAME: builds an image whose file /code has its name.
make_image() { printf 'FROM demo\nRUN echo %s >/code\n' "$1" | isopod build -q -t "$1" -; }
REFUSED="is not this application's"

# The first registry is public. The hash is that of `hush`.
echo 'me:$2y$04$X8jJM9NHiaTDs1CefJbx4uhDVZdmnC4422R01GOoZHHRKQuerGkhW' >users
echo '{version: 0.1, storage: {inmemory: }, http: {addr: "127.0.0.1:5000"}}' >public.yaml
echo '{version: 0.1, storage: {inmemory: }, http: {addr: "127.0.0.1:5001"}, auth: {htpasswd: {realm: a, path: users}}}' >private.yaml
docker-registry serve public.yaml >/dev/null 2>&1 &
public_registry=$!
docker-registry serve private.yaml >/dev/null 2>&1 &
await get 5000/v2/
await isopod login -u me -p hush 127.0.0.1:5001
public=127.0.0.1:5000/vendor/db private=127.0.0.1:5001/bank/api base=127.0.0.1:5001/bank/base own=127.0.0.1:5001/shop/api
for image in $public $private $private:2 $base $own $own:2; do
    make_image "$image"
    isopod push -q "$image"
    isopod rmi "$image"
done
# No registry has these, as if an admin had loaded them.
ledger=127.0.0.1:5001/bank/ledger
for image in $ledger:1 $ledger:2 till till:2 fresh; do make_image "$image"; done
isopod pull -q $public

box='stop_signal: SIGKILL, restart: always, command: sleep 9999'
mkdir bank shop && cd bank || exit
printf 'FROM %s\nRUN --mount=type=cache,target=/cache echo bank | tee /cache/code /code\n' $base >Dockerfile
cat >compose.yaml <<YAML
services:
  web: {build: ., $box}
  api: {image: $private, $box}
  ledger: {image: $ledger:1, $box}
  db: {image: $public, $box}
  plain: {image: demo, $box}
YAML
up --accept expose:$private
built=$(id_of bank-web)
digest=$(isopod image inspect --format '{{index .RepoDigests 0}}' $private)

cd ../shop || exit
# project IMAGE [FIELDS]: writes a project that runs an image, and builds the Dockerfile.
project() {
    cat >compose.yaml <<YAML
services:
  web: {build: {context: ., ${BUILD:-}}, $box}
  api: {image: "\${API:-$own}", $box}
  other: {image: "$1", $box, ${2:-}}
YAML
}
echo 'FROM demo' >Dockerfile
project till
up --accept expose:$own

# By name, by ID and by digest. The account's own login could pull another version.
for image in bank-web "$built" "${built:7:12}" $private "$digest" $private:2 $base $ledger:1 $ledger:2 "$(id_of $ledger:1)"; do
    project "$image"
    fails "$REFUSED" push
done
project till 'pre_start: [{image: bank-web, command: cat /code}]'
fails "$REFUSED" push
project $ledger:3 'profiles: [later]'
fails "$REFUSED" push
set_image() { key env set -p shop API <<<"$1"; }
fails "$REFUSED" set_image bank-web
fails "$REFUSED" set_image $private

project till
for steps in 'FROM bank-web' "FROM $built" "FROM $digest" "FROM $base" "FROM demo\nCOPY --from=$ledger:1 /code /" \
    'FROM demo\nRUN --mount=from=bank-web,target=/a cat /a/code' 'FROM demo AS a\nONBUILD COPY --from=bank-web /code /\nFROM a'; do
    printf '%b\n' "$steps" >Dockerfile
    fails "$REFUSED" push
done
printf 'FROM demo\nCOPY --from=a /code /\n' >Dockerfile
BUILD='additional_contexts: {a: "docker-image://bank-web"}' project till
fails "$REFUSED" push
BUILD='cache_from: [bank-web]' project till
fails 'a limited key may not use it' push

# Its own images, a new version of each, and a public one need nobody's consent, and no public registry.
kill $public_registry
printf 'FROM %s\nRUN --mount=type=cache,target=/cache ls /cache >/seen\nCOPY --from=till /code /\n' $public >Dockerfile
for image in demo till till:2 fresh $public; do
    project "$image"
    push
done
is '' inside shop web cat /seen
set_image $own:2
is $own:2 inside shop api cat /code

# An admin grants an image by deploying it.
project $ledger:1
up
push

# promote SOURCE ID: lets a deployer of shop and its staging promote an image, and prints the end of that.
promote() {
    local operation=/operations/promotion-$RANDOM$RANDOM$RANDOM
    echo "{\"compose.yaml\": {\"file\": \"$(digest_of compose.yaml)\"}}" >../manifest
    { blob ../manifest && blob compose.yaml; } | site /apps/shop/blobs --data-binary @-
    site $operation --request PUT --data '{"application": "shop", "change": {"up": {"source": "'"$(digest_of ../manifest)"'",
        "promotion": {"application": "'"$1"'", "release": 1, "images": {"web": {"name": "a", "id": "'"$2"'"}}}}}}'
    site $operation/events
}
site() {
    curl --silent --show-error --unix-socket /run/isopod.sock "http://site/v1$1" "${@:2}" \
        --header 'isopod-caller: {"role": {"deployer": ["shop", "shop-staging"]}}'
}
digest_of() { sha256sum <"$1" | cut -c1-64; }
blob() { echo "$(digest_of "$1") $(wc -c <"$1")" && cat "$1"; }

printf 'FROM demo\nRUN echo staging >/code\n' >Dockerfile
echo "services: {web: {build: ., $box}}" >compose.yaml
up -p shop-staging
promote bank "$built" | grep -F 'your role does not cover bank'
promote shop-staging "$built" | grep -F "$REFUSED"
project $ledger:1
promote shop-staging "$(id_of shop-staging-web)" | grep -F '"verdict":{"problem":null'
is staging inside shop web cat /code
# The key of production alone goes on from there.
push
