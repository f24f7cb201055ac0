#!/bin/sh
# boot.sh COMMAND...: runs a command on a host after the faults that files in the current directory
# ask for. Each file is named after the host, and holds for one boot.
#
#   HOST.no-address   the interface has no IPv4 address, until `hosts readdress`
#   HOST.no-route     it has its address, but no default route
#   HOST.renamed      the host name is HOST.lan
host=$(hostname)
if rm "$host.no-address" 2>/dev/null; then ip -4 address flush dev eth0; fi
if rm "$host.no-route" 2>/dev/null; then ip -4 route del default; fi
if rm "$host.renamed" 2>/dev/null; then hostname "$host.lan"; fi
exec "$@"
