#!/bin/bash
# guides-on-rented-hosts.sh IMAGE KIND: the guides to deploying, backups and CI, on a virtual machine
# that finds every name through systemd-resolved. IMAGE is a directory of the test kit's debian.sh.
#
#   KIND        the server has
#   firewalld   sudo-rs, firewalld, and an MTU of 1450 on a path that drops larger packets in silence
#   ipv6        only IPv6, with its address, route and name server from router advertisements
#
# shellcheck disable=SC1091,SC2016,SC2034,SC2154 # It shares its variables with guides.sh.
. "${0%/*}/guides-on-debian.sh"
kind=$2
check_flags=(--files 5)

# change_firewall OPTION...: firewall-cmd waits for 25 seconds, which an emulated firewalld may exceed.
change_firewall() {
    patiently on a firewall-cmd --permanent "$@"
    patiently on a firewall-cmd "$@"
}

if [ "$kind" = firewalld ]; then
    host_arguments() { echo "ip=$(address a)::192.0.2.254:24::eth0:off:1450 nameserver=$(hosts address internet)"; }
    configure_server() {
        command on a ip link set guest mtu 1450
        on a sh -ec 'ln -sf /usr/lib/cargo/bin/sudo /usr/bin/sudo; ip link show eth0 | grep "mtu 1450"'
        change_firewall --add-service={http,https}
        on laptop ssh me@a sudo --version 2>&1 | grep sudo-rs
    }
else
    # The server makes this address from its MAC address.
    address() { echo 2001:db8::ff:fe00:101; }
    host_arguments() { echo ip=eth0:auto6 systemd.mask=firewalld.service; }
    configure_server() { [ -z "$(on a ip -4 address show scope global)" ]; }
fi

# `internet` is the router and the name server. The routes that it advertises last for two minutes.
start_router() {
    local name number records=()
    for name in nas internet.test; do
        number=$(hosts address "${name%.test}")
        records+=("--host-record=$name,$name.test,$number,2001:db8::${number##*.}")
    done
    # BusyBox's wget tries only a name's first IPv4 address, so `files.test` has one that the server can reach.
    case $kind in
    ipv6) records+=('--host-record=files.test,2001:db8:1::1' --enable-ra '--dhcp-range=2001:db8::,ra-only' '--ra-param=eth0,10,120') ;;
    *) records+=("--host-record=files.test,$number") ;;
    esac
    hosts service internet dnsmasq --no-daemon --conf-file=/dev/null --no-resolv --no-hosts --local=/test/ "${records[@]}"
    echo "nameserver $(hosts address internet)" | on laptop tee /etc/resolv.conf >/dev/null

    # Only a route leads to this address.
    on internet ip address add 2001:db8:1::1/128 dev eth0 nodad
    hosts service internet busybox httpd -f -p 8001 -h /bin
}

make_hosts() {
    servers=(a)
    hosts create a nas laptop internet
    internet=internet.test
    cp "$image"/key{,.pub} .
    make_server nas
    ISOPOD_SSHD_ROOT='' allow_ssh laptop nas
    start_router
    boot a
    provide a
    on a sh -ec 'test -L /etc/resolv.conf; grep "^hosts:.* resolve" /etc/nsswitch.conf'
}

# systemd-resolved sends no name of one label to a name server.
placeholders() { printf '%s\n' --replace backup@nas: backup@nas.test:; }

# A service downloads a file of many packets.
reach_outside() {
    laptop isopod compose exec --host "$(login a)" -T worker timeout 300 wget -qO- http://files.test:8001/busybox </dev/null | cmp - /bin/busybox
}

# is_refused REASON COMMAND: the CI's key may not run the command.
is_refused() {
    if laptop ssh -F none -i /run/shop-ci -o IdentitiesOnly=yes -o "UserKnownHostsFile=$work/known_hosts" me@a "$2" >report 2>&1; then false; fi
    grep "$1" report
}

# refuses_field REASON FIELD: the key may not deploy the project with another service that has the field.
refuses_field() {
    laptop git archive -o "$work/project.tar" HEAD
    laptop sed "/^services:/a\\  extra: {image: shop-app, command: sleep 600, $2}" compose.yaml >ci.yaml
    tar -rf project.tar ci.yaml
    is_refused "$1" 'isopod up -p shop -f ci.yaml -' <project.tar
}

# The key's requests run as root, through sudo. sudo-rs drops the environment on the way.
limit_key() {
    is_refused 'only deploys shop' 'sudo id' </dev/null
    is_refused 'only deploys shop' 'isopod releases -p other' </dev/null
    refuses_field 'privileged.*limited key' 'privileged: true'
    refuses_field '/etc.*limited key' 'volumes: ["/etc:/server:ro"]'
    on a isopod ps --all >containers
    if grep extra containers; then false; fi
    laptop isopod releases --host "$(login a)" | grep 'key shop-ci'
}

# `status` names the firewall that closes the site, and its advice opens it.
close_ports() {
    change_firewall --remove-service={http,https}
    patiently advises
    if serves; then false; fi
    patiently on a sh -c "$(sed -n 's/.*`\(firewall-cmd .*\)`.*/\1/p' report | head -n 1)"
    patiently serves
}

advises() { ! laptop isopod status --check --host "$(login a)" >report 2>&1 && grep firewall-cmd report; }

end_healthy() {
    follow 'ci/Revoke the key'
    patiently laptop isopod status --check --host "$(login a)"
    on a isopod doctor
    [ "$kind" != ipv6 ] || on a ip -6 route show default | grep 'proto ra'
}

steps=(set_up use_stand_ins deploy_first_release reach_outside release_and_roll_back back_up ci limit_key)
[ "$kind" != firewalld ] || steps+=(close_ports)
[ "${BASH_SOURCE[0]}" != "$0" ] || play "${steps[@]}" end_healthy
