#!/bin/sh
# Starts Kubernetes' own kubelet on the engine and Debian's CNI plugins, for `isopod server`.
# The kubelet rewrites machine-wide sysctls and cgroups, so it gets a cgroup tree of its own and a
# read-only /proc/sys.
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
cat >kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
containerRuntimeEndpoint: unix:///run/isopod/cri.sock
protectKernelDefaults: true
oomScoreAdj: 0
cgroupDriver: cgroupfs
failSwapOn: false
resolvConf: ""
evictionHard: {memory.available: 1Mi}
imageGCHighThresholdPercent: 100
authentication: {x509: {clientCAFile: "$ca"}}
tlsCertFile: /run/kubelet.crt
tlsPrivateKeyFile: /run/kubelet.key
volumePluginDir: /var/lib/kubelet/volume-plugins
END

cat >confined.sh <<'END'
set -eu
exec 3<"$(command -v kubelet)"
mount -t tmpfs tmpfs /opt
umount -R /sys
mount -t sysfs -o ro sysfs /sys
[ "$(wc -l </proc/self/cgroup)" = 1 ] || mount -t tmpfs tmpfs /sys/fs/cgroup
while IFS=: read -r _ controller _; do
    tree=/sys/fs/cgroup/${controller#name=}
    [ -n "$controller" ] || [ "$(wc -l </proc/self/cgroup)" = 1 ] || tree=${tree}unified
    mkdir -p "$tree"
    case $controller in
        '') mount -t cgroup2 cgroup2 "$tree" ;;
        name=*) mount -t cgroup -o "none,$controller" cgroup "$tree" ;;
        *) mount -t cgroup -o "$controller" cgroup "$tree" ;;
    esac
done </proc/self/cgroup
mount --bind /proc/sys /proc/sys
mount --bind /proc/sys/net /proc/sys/net
mount -o remount,bind,ro /proc/sys
# The kubelet insists on these values, and reads them from plain files here.
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
    kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
    file=$(mktemp -p /run)
    echo "${setting#*=}" >"$file"
    mount --bind -o ro "$file" "/proc/sys/${setting%=*}"
done
mount --make-rshared /
ISOPOD_CNI_CONF_DIR=/run/cni-config "$ISOPOD" engine 3<&- &
until [ -S /run/isopod/cri.sock ]; do sleep 0.2; done
exec /proc/self/fd/3 --config kubelet.yaml --kubeconfig "$KUBECONFIG" --node-ip 192.0.2.1
END
cat >enter.sh <<'END'
set -eu
while IFS=: read -r _ controller path; do
    tree=/sys/fs/cgroup/${controller#name=}
    [ -n "$controller" ] || [ ! -d "${tree}unified" ] || tree=${tree}unified
    mkdir "$tree$path/$CGROUP"
    [ "$controller" != cpuset ] || for file in cpus mems; do cat "$tree$path/cpuset.$file" >"$tree$path/$CGROUP/cpuset.$file"; done
    echo $$ >"$tree$path/$CGROUP/cgroup.procs"
done <<GROUPS
$(cat /proc/self/cgroup)
GROUPS
exec unshare --cgroup --mount sh confined.sh
END
sh enter.sh >agent.log 2>&1 </dev/null &

patiently test -S /run/isopod/cri.sock
tar -C rootfs -c . | "$ISOPOD" import --change 'ENV PATH=/bin' \
    --change 'CMD ["sh", "-c", "trap exit TERM; sleep 99999 & wait"]' - bb
patiently kubectl wait node/node --for condition=Ready
patiently kubectl get serviceaccount default
