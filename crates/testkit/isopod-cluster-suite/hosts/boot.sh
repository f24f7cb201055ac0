#!/bin/sh
# boot.sh COMMAND...: runs a command on a host after the faults that files in the current directory
# ask for. Each file is named after the host, and holds for one boot.
#
#   HOST.no-address   the interface has no IPv4 address, until `hosts readdress`
#   HOST.no-route     it has its address, but no default route
#   HOST.renamed      the host name is HOST.lan
#   HOST.modem        the default route leads through another interface, until `hosts readdress`
#   HOST.read-only    /var/lib cannot be written to, until it is mounted again
host=$(cat /etc/hostname)
if [ -e "$host.no-address" ]; then ip -4 address flush dev eth0; fi
if [ -e "$host.no-route" ]; then ip -4 route del default; fi
if [ -e "$host.renamed" ]; then hostname "$host.lan"; fi
if [ -e "$host.modem" ]; then
    ip link add modem up type veth peer name modem-peer && ip link set modem-peer up
    ip address add 198.51.100.1/24 dev modem && ip route replace default via 198.51.100.254
fi
if [ -e "$host.read-only" ]; then mount -o remount,bind,ro /var/lib; fi
for fault in no-address no-route renamed modem read-only; do rm -f "$host.$fault"; done
exec "$@"
