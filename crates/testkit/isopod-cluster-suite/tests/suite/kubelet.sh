#!/bin/sh
# Starts Kubernetes' own kubelet on the engine and Debian's CNI plugins, for `isopod server`.
# With NODE_AGENT=isopod, `isopod agent` takes its place with the same settings. If NODE_AGENT is set at
# all, the CRI requests are recorded.
set -eu
cd /run
mkdir cni-config
ip link set lo up
ip link add eth0 up type bridge
ip address add 192.0.2.1/24 dev eth0
hostname node
patiently() { timeout 180 sh -c "until $* >/dev/null 2>&1; do sleep 0.2; done"; }

"$ISOPOD" server --config /dev/null --write-kubeconfig "$KUBECONFIG" --disable-agent >server.log 2>&1 </dev/null &
patiently kubectl get --raw /readyz
ca=$(find /var/lib/isopod/cluster -path '*/pki/ca.crt')
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=node -CA "$ca" -CAkey "${ca%crt}key" \
    -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:192.0.2.1 -keyout kubelet.key -out kubelet.crt
cat >cni-config/pods.conflist <<END
{"cniVersion": "0.4.0", "name": "pods", "plugins": [
  {"type": "bridge", "isDefaultGateway": true, "ipam": {"type": "host-local", "subnet": "10.42.0.0/24"}},
  {"type": "portmap", "capabilities": {"portMappings": true}}]}
END
printf 'nameserver 192.0.2.53\nsearch lan corp.test.\noptions timeout:2 edns0\n' >resolv.conf
export CRI_SOCKET=/run/isopod/cri.sock
[ -z "${NODE_AGENT:-}" ] || CRI_SOCKET=/run/recorded.sock
cat >kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
containerRuntimeEndpoint: unix://$CRI_SOCKET
protectKernelDefaults: true
oomScoreAdj: 0
cgroupDriver: cgroupfs
failSwapOn: false
failCgroupV1: false
resolvConf: /run/resolv.conf
clusterDNS: [10.43.0.10]
clusterDomain: cluster.local
allowedUnsafeSysctls: [net.core.*]
evictionHard: {memory.available: 1Mi}
imageGCHighThresholdPercent: 100
authentication: {x509: {clientCAFile: "$ca"}}
tlsCertFile: /run/kubelet.crt
tlsPrivateKeyFile: /run/kubelet.key
volumePluginDir: /var/lib/kubelet/volume-plugins
END

cat >node.sh <<'END'
# A container in a user namespace can mount /proc only if one exists with nothing mounted over it.
mkdir proc && mount -t proc proc proc
ISOPOD_CNI_CONF_DIR=/run/cni-config "$ISOPOD" engine &
until [ -S /run/isopod/cri.sock ]; do sleep 0.2; done
[ -z "${NODE_AGENT:-}" ] || cri-recorder "$CRI_SOCKET" /run/isopod/cri.sock >cri-requests.jsonl &
until [ -S "$CRI_SOCKET" ]; do sleep 0.2; done
[ "${NODE_AGENT:-}" != isopod ] || exec "$ISOPOD" agent --config /dev/null --kubeconfig "$KUBECONFIG" \
    --node-ip 192.0.2.1 --container-runtime-endpoint "$CRI_SOCKET" --cluster-dns 10.43.0.10 \
    --resolv-conf /run/resolv.conf --kubelet-arg 'allowed-unsafe-sysctls=net.core.*' \
    --kubelet-arg 'eviction-hard=memory.available<1Mi' --kubelet-arg image-gc-high-threshold=100
exec kubelet --config kubelet.yaml --kubeconfig "$KUBECONFIG" --node-ip 192.0.2.1
END
"$CASES/../../../../scripts/confine" "$CGROUP" sh node.sh >agent.log 2>&1 </dev/null &

patiently test -S /run/isopod/cri.sock
tar -C rootfs -c . | "$ISOPOD" import --change 'ENV PATH=/bin' \
    --change 'CMD ["sh", "-c", "trap exit TERM; sleep 99999 & wait"]' - bb
patiently kubectl wait node/node --for condition=Ready
patiently kubectl get serviceaccount default
