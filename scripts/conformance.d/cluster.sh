# cluster.sh WORK COMMAND..., under `hosts.sh isolate`: runs a command beside a server and an agent.
set -eu
work=$1
shift
. "$(dirname "$0")/registry.sh"

hosts create one two
for host in one two; do
    echo "mirrors: {'$registry': {endpoint: ['http://$registry']}}" >"$HOSTS_DIR/registries.yaml"
    on $host cp "$HOSTS_DIR/registries.yaml" /etc/isopod/
    # As under systemd. Tests of mount propagation depend on it.
    on $host mount --make-rshared /
done
trap 'for host in one two; do hosts log $host >"$work/$host.log"; done' EXIT

# Tests bring their own Ingress classes and load balancers' addresses, and take ports 80 and 443.
hosts service one isopod server --token secret --disable traefik,servicelb
hosts kubeconfig one
hosts service two isopod agent --server "https://$(hosts address one):6443" --token secret
timeout 300 sh -c 'until kubectl wait node/one node/two --for condition=Ready >/dev/null 2>&1; do sleep 1; done'

"$@"
