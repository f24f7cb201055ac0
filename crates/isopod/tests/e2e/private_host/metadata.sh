# shellcheck shell=bash
# Neither a build nor a packet socket reaches the cloud's metadata service. A stand-in has its address, on
# the loopback interface of this test's own network namespace.
. "${BASH_SOURCE[0]%/*}/server.sh"
up() { remote up "${place[@]}" --wait --build; }
ip address add 169.254.169.254/32 dev lo
mkdir -p www/cgi-bin
echo credentials >www/role
printf '#!/bin/sh\nprintf "HTTP/1.0 302 Found\\r\\nLocation: http://cloud.test/role\\r\\n\\r\\n"\n' >www/cgi-bin/away
chmod +x www/cgi-bin/away
echo '169.254.169.254 cloud.test' >>/etc/hosts
busybox httpd -p 80 -h "$PWD/www"

mkdir shop && cd shop || exit
# project BUILD STEP: writes a project with further fields of `build`, and one step.
project() {
    printf 'FROM demo\n%s\n' "$2" >Dockerfile
    cat >compose.yaml <<YAML
x-box: &box {stop_signal: SIGKILL, restart: always, command: sleep 9999}
services:
  web: {<<: *box, build: {context: ., no_cache: true, $1}}
  sniffer: {<<: *box, image: demo, cap_add: [NET_RAW]}
YAML
}
# has_net_raw STATUS: prints whether the bounding set in a process's status has bit 13.
has_net_raw() { echo $((0x$(awk '/^CapBnd/ {print $2}' <<<"$1") >> 13 & 1)); }
status() { remote compose exec -T "$1" cat "/proc/$2/status"; }
fetch='wget -qO- http://169.254.169.254/role'

# A developer's own project keeps Compose's behaviour. A server's is closed from its first build on.
project '' "RUN $fetch"
isopod compose -p own build
isopod up -p own --wait --build
isopod down -p own
fails 'onnection refused' up

project '' 'RUN cp /proc/self/status /built'
up
is 0 has_net_raw "$(remote compose exec -T web cat /built)"
is 0 has_net_raw "$(status web 1)"
is 0 has_net_raw "$(status web self)"
is 1 has_net_raw "$(status sniffer 1)"
is 1 has_net_raw "$(isopod run --rm demo cat /proc/self/status)"

for step in "RUN $fetch" 'ADD http://169.254.169.254/role /' 'ADD http://192.0.2.1/cgi-bin/away /role'; do
    project '' "$step"
    fails 'onnection refused' up
    # Docker's own builds stay as they are.
    isopod build -q --no-cache .
done
project '' "RUN --network=host $fetch"
fails 'network.host is not allowed' up
isopod build -q --no-cache .
isopod socket create builder --allow images:build
fails 'network.host is not allowed' isopod -H "unix://$(isopod socket inspect -f '{{.Path}}' builder)" build --no-cache .

project 'entitlements: [network.host]' "RUN --network=host $fetch"
up
project 'labels: {isopod.io/may-reach-metadata: "true"}' "RUN $fetch"
up
