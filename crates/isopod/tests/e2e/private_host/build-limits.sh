# shellcheck shell=bash
# A build that takes all memory, and one that fills the disk, fail with their cause while a shop answers every request.
# The machine seems to have 160 MiB of memory to spare and no swap, and its disk has 400 MiB.
mount -t tmpfs -o size=400m,mode=755 none /var/lib
sed 's/^MemAvailable:.*/MemAvailable: 163840 kB/; s/^SwapFree:.*/SwapFree: 0 kB/' /proc/meminfo >/run/meminfo
mount --bind /run/meminfo /proc/meminfo
build() { printf 'FROM demo\nRUN %s\n' "$1" | isopod build --no-cache --progress plain "${@:2}" - 2>&1; }
# refused TEXT STEP [FLAG...]: succeeds if the build fails, and says TEXT.
refused() { ! build "${@:2}" >said && grep -F -- "$1" said || { cat said >&2 && return 1; }; }
limits='echo adj=$(cat /proc/self/oom_score_adj) weight=$(cat /sys/fs/cgroup/cpu.weight /sys/fs/cgroup/cpu/cpu.shares 2>/dev/null)'

isopod import rootfs.tar demo
# A machine without services limits nothing.
build "$limits" | grep -E 'weight=(100|1024)$'

isopod run -d --name shop --restart always -v data:/data demo \
    sh -c 'httpd -h /data; while sleep 0.05; do head -c 100000 /dev/zero >/data/order || exit; done'
isopod exec shop sh -c 'echo open >/data/index.html'
address=$(isopod inspect --format '{{.NetworkSettings.IPAddress}}' shop)
visit() { curl -fsS "http://$address/" 2>&1; }
await visit
while [ ! -e /run/closed ]; do visit || :; sleep 0.05; done >/run/visits &
visitor=$!
build "$limits" | grep -E 'adj=1000 weight=(128|[0-9]{1,2})$'

# The killed process is not the step's own, whose exit code therefore tells nothing.
refused 'the build ran out of memory: a step may use 125.8MB' 'dd if=/dev/zero of=/dev/null bs=300M count=1 || exit 2'
build 'dd if=/dev/zero of=/dev/null bs=200M count=1' --memory 300m
refused 'non-zero code: 2' 'exit 2'

# A file in a tmpfs counts as memory, so this step needs a higher limit to reach the disk's.
refused 'it would fill the disk: it must leave 41.9' 'while head -c 4000000 /dev/zero >>/large; do sleep 0.01; done' --memory 500m
[ "$(df --output=avail -m /var/lib | tail -1)" -gt 300 ]
touch /run/closed && wait "$visitor"
is open sort -u /run/visits
is 'running 0' isopod inspect --format '{{.State.Status}} {{.RestartCount}}' shop
