# shellcheck shell=bash
# A preview and a trial reach the destinations that their file names, and no other.
. "${BASH_SOURCE[0]%/*}/server.sh"

# The outside is the far end of the uplink, with two servers that log their clients.
ip netns add outside
ip link set far netns outside
ip -n outside address add 192.0.2.2/24 dev far
ip -n outside link set far up
for port in 81 82; do
    ip netns exec outside busybox httpd -f -vv -p $port -h /etc 2>/run/outside-$port.log &
done
# A program of the host stands for its mail relay.
busybox httpd -f -vv -p 83 -h /etc 2>/run/outside-83.log &
echo '192.0.2.2 api.test' >>/etc/hosts

mkdir laptop && cd laptop || exit
git init -q -b main
cat >compose.yaml <<'YAML'
services:
  web:
    image: demo
    stop_grace_period: 0s
    restart: always
    labels: {isopod.io/copy-may-reach: "api.test:81"}
    # It is healthy once it has tried the ports that are closed to a copy, and has reached the open one.
    command: sh -c 'until for it in 2:82 1:83; do timeout 2 wget -qO- 192.0.2.$$it/hosts; done; wget -qO- $$HOST:81/hosts; do sleep 0.2; done; touch /ready; sleep 9999'
    environment: {HOST: "${HOST}"}
    healthcheck: {test: test -e /ready, interval: 500ms, retries: 600}
YAML
git add -A && git commit -qm first
requests() { grep -c url: "/run/outside-$1.log" || :; }

# Production asks its name server, of which there is none here, and so gets the address.
isopod deploy init shop "${place[@]}"
echo 192.0.2.2 | isopod env set "${place[@]}" -p shop HOST
echo api.test | isopod env set "${place[@]}" -p shop --previews HOST
git push "$HOME/shop.git" main
strays() { echo "$(requests 82) $(requests 83)"; }
closed=$(strays)
[[ $closed == [1-9]*' '[1-9]* ]]

open=$(requests 81)
git push "$HOME/shop.git" main:fix
[ "$(requests 81)" -gt "$open" ]
is "$closed" strays
sed -i 's/api.test:81/api.test/' compose.yaml && git commit -qam broken
fails 'expected HOST:PORT' git push "$HOME/shop.git" main:fix
git push "$HOME/shop.git" :fix

open=$(requests 81)
isopod backup
isopod backup verify shop
[ "$(requests 81)" -gt "$open" ]
is "$closed" strays
