# gateway.sh WORK FLAG..., under `hosts.sh isolate`: runs the Gateway API's tests on a server and an
# agent, with the definitions that isopod installs. The flags go to the tests, such as -run-test NAME.
set -eu
work=$1
shift
. "$(dirname "$0")/registry.sh"

# The extended features that the manual promises. The profile adds its core features.
features=GatewayHTTPListenerIsolation
for name in BackendProtocolH2C BackendProtocolWebSocket BackendRequestHeaderModification \
    BackendTimeout RequestTimeout HostRewrite PathRewrite MethodMatching QueryParamMatching \
    NamedRouteRule ResponseHeaderModification PathRedirect PortRedirect SchemeRedirect \
    303RedirectStatusCode 307RedirectStatusCode 308RedirectStatusCode; do
    features=$features,HTTPRoute$name
done

# push_images: the echo server under each name that the tests ask for. It also stands in for CoreDNS,
# whose pod must be ready although only the tests of UDPRoutes use it.
push_images() (
    export ISOPOD_DATA_ROOT="$HOSTS_DIR/engine"
    isopod engine >"$work/builder.log" 2>&1 &
    timeout 60 sh -c 'until isopod info >/dev/null 2>&1; do sleep 0.2; done'

    mkdir "$HOSTS_DIR/context"
    cp "$work/bin/echo-basic" "$HOSTS_DIR/context"
    printf '%s\n' 'FROM scratch' 'COPY echo-basic /' 'ENTRYPOINT ["/echo-basic"]' >"$HOSTS_DIR/context/Dockerfile"
    # The manifests are embedded in the program.
    for image in $(grep -aoP 'image: registry\.k8s\.io/\K[\w./:-]+' "$work/bin/conformance.test" | sort -u); do
        isopod build --quiet --network none --tag "127.0.0.1:5000/$image" "$HOSTS_DIR/context" >/dev/null
        isopod push --quiet "127.0.0.1:5000/$image" >/dev/null
    done
    kill $!
)

push_images
hosts create one two
echo "mirrors: {registry.k8s.io: {endpoint: ['http://$registry']}}" >"$HOSTS_DIR/registries.yaml"
for host in one two; do on $host cp "$HOSTS_DIR/registries.yaml" /etc/isopod/; done
trap 'for host in one two; do hosts log $host >"$work/$host.log"; done' EXIT

hosts service one isopod server --token secret
hosts kubeconfig one
hosts service two isopod agent --server "https://$(hosts address one):6443" --token secret
timeout 300 sh -c 'until isopod kubectl wait node/one node/two --for condition=Ready >/dev/null 2>&1 &&
    isopod kubectl get gatewayclass traefik >/dev/null 2>&1; do sleep 1; done'

# The tests run on a node, since Gateways whose listeners collide have addresses inside the cluster.
# Our definitions lack the annotation with upstream's version.
status=0
on two "$work/bin/conformance.test" -test.run '^TestConformance$' -test.v -test.parallel 4 \
    -gateway-class traefik -conformance-profiles GATEWAY-HTTP -supported-features "$features" \
    -allow-crds-mismatch -report-output "$work/report.yaml" \
    -organization isopod -project isopod -version dev -url https://example.org -contact none \
    "$@" >"$work/tests.log" 2>&1 || status=$?
grep -e '--- FAIL' "$work/tests.log" || :
sed -n '/^profiles:/,$p' "$work/report.yaml"
echo "The tests' output is in $work/tests.log"
exit $status
