# Sourced by scripts/bench: a whole cluster of one node, beside Kubernetes' control plane and kubelet
# on containerd. Memory is the proportional set size.

need containerd runc containernetworking-plugins busybox-static iproute2 curl procps
use_kubernetes
use_current_etcd
say "One node: isopod beside $(kubelet --version) on $(containerd --version | cut -d' ' -f1,3)"

cd "$work" || exit
# A private copy shares no pages with an isopod that runs elsewhere on this machine.
mkdir -p bin rootfs/bin
cp "$isopod" bin/isopod
cp /bin/busybox rootfs/bin/
ln -s busybox rootfs/bin/sleep
tar -C rootfs -cf layer.tar .
cat >image.json <<END
{"architecture": "$(dpkg --print-architecture)", "os": "linux", "config": {"Cmd": ["/bin/sleep", "99999"]},
 "rootfs": {"type": "layers", "diff_ids": ["sha256:$(sha256sum layer.tar | cut -c-64)"]}}
END
echo '[{"Config": "image.json", "RepoTags": ["bb:latest"], "Layers": ["layer.tar"]}]' >manifest.json
tar -cf image.tar manifest.json image.json layer.tar

export ISOPOD="$work/bin/isopod" CONFINE="$root/scripts/confine" CGROUP="isopod-bench-$$"
trap 'find /sys/fs/cgroup -depth -type d -path "*/$CGROUP-*" -delete; rm -rf "$work"' EXIT
for system in isopod kubernetes; do
    unshare --net --mount --uts --ipc --pid --kill-child --mount-proc \
        "$root/scripts/bench.d/cluster/node" $system >$system.results
done

# Columns 1 to 5 are isopod's results, and 6 to 10 Kubernetes'. A bar limits the ratio of the two if
# is_ratio is 1, and otherwise isopod's own figure.
paste -d ' ' isopod.results kubernetes.results | awk '
    function row(title, column, divisor, unit, bar, is_ratio,    ours, theirs) {
        ours = $column / divisor
        theirs = $(column + 5) / divisor
        printf "  %-26s %8.2f %-3s %8.2f %-3s  ratio %.3f  (at most %s: %s)\n", title, ours, unit, theirs, unit,
            ours / theirs, is_ratio ? bar : bar " " unit, (is_ratio ? ours / theirs : ours) <= bar ? "held" : "NOT held"
    }
    {
        row("idle memory", 1, 1024, "MiB", 80, 0)
        row("idle share of a core", 2, 10, "%", 0.5, 0)
        row("memory per pod", 3, 1024, "MiB", 0.08, 1)
        row("create to Ready", 4, 1, "ms", 0.25, 1)
        row("CPU per pod scheduled", 5, 1000, "ms", 0.1, 1)
    }'
