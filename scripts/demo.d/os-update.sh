# Sourced by scripts/demo: runs the demo os-cluster, then updates the OS of its three machines, one
# at a time, while a client fetches the application.

need docker-registry
. scripts/demo.d/os-cluster.sh

say "6. Power the first machine on again"
show isopod devbox up node1 --provision
patiently isopod cluster status

say "7. Build version 1.1, sign it, and publish it in a registry on this machine"
port=5080
while curl -s -o /dev/null --noproxy '*' "http://127.0.0.1:$port/"; do port=$((port + 1)); done
rm -rf registry signing.key signing.pub requests.log
cat >registry.yml <<END
version: 0.1
storage: {filesystem: {rootdirectory: $work/registry}}
http: {addr: "127.0.0.1:$port"}
END
docker-registry serve registry.yml >registry.log 2>&1 &
background=$!
trap 'kill $background 2>/dev/null || :; destroy' EXIT
show isopod host keygen signing
show isopod host build --version 1.1 --image isopod/toolbox host.yml release
show isopod host publish --key signing.key release "127.0.0.1:$port/os:1.1"
for machine in node1 node2 node3; do
    isopod devbox ssh "$machine" -c "mkdir -p /etc/isopod/update-keys && cd /etc/isopod &&
        echo '$(cat signing.pub)' >update-keys/signing.pub &&
        echo '{insecure_registry: true, healthy_for: 5s}' >host.yaml" </dev/null
done

say "8. Update all machines under traffic"
# As a load balancer does, the client tries the next machine when one does not answer.
urls="$(url node1) $(url node2) $(url node3)"
request() {
    for address in $urls; do
        curl --silent --fail --noproxy '*' --max-time 10 "$address" && return
    done
    echo failed
}
(while sleep 1; do request; done >requests.log) &
background="$background $!"
# QEMU's user network shows this machine's loopback interface at 10.0.2.2.
show isopod cluster upgrade --os-image "10.0.2.2:$port/os:1.1"

for machine in node1 node2 node3; do
    show isopod devbox ssh "$machine" -c 'isopod host status' </dev/null | tee status.log
    grep -q '1\.1 *good *yes' status.log || fail "$machine does not run version 1.1"
done
answered=$(grep -c Hello requests.log || :)
failed=$(grep -c failed requests.log || :)
note "requests during the update: $answered answered, $failed failed"
if [ "$answered" = 0 ] || [ "$failed" != 0 ]; then fail "the application was not always available"; fi
