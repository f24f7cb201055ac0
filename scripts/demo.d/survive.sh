# Sourced by scripts/demo: an application with `copies: 2` takes writes on three virtual machines. The
# one with its data loses power, and every acknowledged write is found on another.
# shellcheck disable=SC1091,SC2154

if [ -z "${HOSTS_DIR:-}" ]; then
    say "Setting up"
    build
    . scripts/replicas-fixture.sh
    with_machines bookworm scripts/demo survive
    exit
fi

. "$HOSTS/replicas.sh"
mkdir "$HOSTS_DIR/demo"
cd "$HOSTS_DIR/demo" || exit

say "1. Three emulated Debian machines: two servers and a witness"
note "Each server runs beside its machine, without emulation, and loses power with it."
add_busybox
start_machines bookworm bookworm bookworm
show isopod kubectl get nodes

say "2. An application that syncs each entry to two volumes, and then acknowledges it"
write_shop
show cat shop/compose.yaml
export PAUSE_S=0.1
show isopod up --cluster --volume-size 48Mi shop
recovers
show isopod cluster volumes list
note "Waiting for 500 acknowledged writes."
# shellcheck disable=SC2016 # `eventually` expands it.
eventually '[ $(wc -l <acknowledged) -ge 500 ]'

lost=$(group primary)
say "3. v$lost, which runs it, loses power"
[ "$lost" != 1 ] || hosts kubeconfig b
began=$(date +%s)
machine_off "$lost"
sleep 1
count=$(wc -l <acknowledged)
eventually "[ \$(wc -l <acknowledged) -gt $count ]"
note "It writes again after $(($(date +%s) - began)) s, and nobody has done anything."
show isopod cluster volumes list
writes_go_on
note "All $count writes that v$lost had acknowledged are on v$(group primary)."

say "4. v$lost returns, and catches up"
machine_on "$lost"
recovers
show isopod cluster volumes list
copies_are_equal
note "Both copies are equal, block for block."
