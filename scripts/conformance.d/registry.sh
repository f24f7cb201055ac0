# Sourced under `hosts.sh isolate`: serves the images in $work/registry on the bridge.

registry=192.0.2.254:5000
cat >"$HOSTS_DIR/registry.yml" <<END
version: 0.1
storage: {filesystem: {rootdirectory: "$work/registry"}}
http: {addr: ":5000"}
END
docker-registry serve "$HOSTS_DIR/registry.yml" >"$work/registry.log" 2>&1 &

# The tests name their images below these prefixes.
export KUBE_TEST_REPO_LIST="$HOSTS_DIR/repositories.yml"
for prefix in promoterE2e buildImage gcEtcd gc sigStorage dockerLibrary; do
    echo "${prefix}Registry: $registry"
done >"$KUBE_TEST_REPO_LIST"
