#!/bin/sh
# The functions of move.txt.
# shellcheck disable=SC1091,SC2016 # Other shells expand these.

. "$HOSTS/backup.sh"

# start_machines: creates `old` and `new`, and the command ./laptop, which runs isopod in the project.
# The project is below /var/lib, which the machines do not share.
start_machines() {
    hosts create old new laptop && allow_ssh laptop old new && import_image old || return
    for host in old new; do hosts service $host isopod version; done
    on laptop mkdir -p /var/lib/shop
    printf '#!/bin/sh\nexec on laptop env -u KUBECONFIG -C /var/lib/shop isopod "$@" 2>&1 </dev/null\n' >laptop
    chmod +x laptop
}

# put FILE: writes the standard input to a file of the project.
put() { on laptop tee "/var/lib/shop/$1" >/dev/null; }

# db HOST COMMAND
db() { ./laptop compose exec --host "ssh://root@$1" -T db sh -c "$2"; }

# visit HOST: prints the site's page, as that machine serves it.
visit() { curl -ksm 20 --noproxy '*' --resolve "shop.test:443:$(hosts address "$1")" https://shop.test/shop/; }

# running: prints the machines that run a container.
running() {
    for host in old new; do [ -z "$(on $host isopod ps -q)" ] || echo $host; done
}
