"""The body of timeline.sh, on a simulated host. Each result has the CPU time too, which other load moves less."""

import json
import os
import random
import re
import resource
import shutil
import signal
import statistics
import struct
import subprocess
import time
import zlib
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

APPLICATIONS = [f"app{number}" for number in range(int(os.environ.get("APPLICATIONS", "50")))]
SERVICES = ["db", "web", "worker"]
LOG_BYTES = float(os.environ.get("LOG_GB", "10")) * 1e9
IDLE_S = int(os.environ.get("IDLE_S", "300"))
RUNS = int(os.environ.get("RUNS", "5"))
LOAD_S = min(60, IDLE_S)
DATA_ROOT = Path("/var/lib/isopod")
DAY_S = 24 * 3600
PROJECT = """
x-common: &common {image: box, stop_grace_period: 0s, command: [/bin/sleep, "99999"]}
services:
  db: {<<: *common, volumes: ["data:/data"]}
  web: {<<: *common, command: [/bin/httpd, -f, -h, /srv], x-isopod: {domain: NAME.test, port: 80, tls: "off"}}
  worker: *common
volumes: {data: {}}
"""


def run(*words):
    """Returns a command's output. A search without a match may end with 1."""
    result = subprocess.run(words, capture_output=True, text=True, check=False)
    if result.returncode != 0 and not (words[0] == "rg" and result.returncode == 1):
        raise SystemExit(f"{' '.join(words)} failed: {result.stderr}")
    return result.stdout


def report(title, result, target=""):
    print(f"  {title:58} {result}" + (f"   (target: {target})" if target else ""), flush=True)


def processes(pattern):
    """Returns the directories in /proc of isopod's processes whose command lines match."""
    lines = run("ps", "-eo", "pid=,args=").splitlines()
    return [Path("/proc", line.split()[0]) for line in lines if re.search(rf"^ *\d+ \S*isopod ({pattern})", line)]


def cpu_ms(pattern="engine|site-server|proxy"):
    fields = [(process / "stat").read_text().rsplit(")", 1)[1].split() for process in processes(pattern)]
    return sum(int(it[11]) + int(it[12]) for it in fields) * 1000 / os.sysconf("SC_CLK_TCK")


def total(file, key, pattern="engine|site-server|proxy"):
    """Adds up a number of a file in /proc/PID."""
    lines = [line for process in processes(pattern) for line in (process / file).read_text().splitlines()]
    return sum(int(line.split()[1]) for line in lines if line.startswith(f"{key}:"))


def timed(words, pause_s=0.0):
    """Returns a command's median time, the mean CPU time of it and the daemons, and its output."""

    def all_cpu_ms():
        children = resource.getrusage(resource.RUSAGE_CHILDREN)
        return (children.ru_utime + children.ru_stime) * 1000

    output = run(*words)
    times_ms, used_ms = [], 0.0
    for _ in range(RUNS):
        time.sleep(pause_s)
        before_ms, began = cpu_ms() + all_cpu_ms(), time.monotonic()
        run(*words)
        times_ms.append((time.monotonic() - began) * 1000)
        used_ms += all_cpu_ms() + cpu_ms() - before_ms
    return statistics.median(times_ms), used_ms / RUNS, output


def deploy(name, project=PROJECT):
    Path(name).mkdir(exist_ok=True)
    Path(name, "compose.yaml").write_text(project.replace("NAME", name))
    run("isopod", "up", "--detach", name)


def create_applications():
    for directory in ["rootfs/bin", "rootfs/srv"]:
        Path(directory).mkdir(parents=True)
    shutil.copy("/bin/busybox", "rootfs/bin")
    for applet in ["cat", "httpd", "sleep"]:
        Path("rootfs/bin", applet).symlink_to("busybox")
    Path("rootfs/srv/index.html").write_text("ok\n")
    run("tar", "-C", "rootfs", "-cf", "rootfs.tar", ".")
    run("isopod", "import", "rootfs.tar", "box")

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(deploy, APPLICATIONS))


def varint(number):
    return bytes([number]) if number < 0x80 else bytes([number & 0x7F | 0x80]) + varint(number >> 7)


def field(content):
    return varint(len(content)) + content


def busy_minute(name, second):
    """Returns an application's section of one sample, as crates/apps/isopod-timeline/DESIGN.md has it."""

    def entry(kind, text, *numbers):
        return bytes([kind]) + varint(second) + field(text.encode()) + field(b"".join(map(varint, numbers)))

    classes = [it for bound_ms in (5, 7, 10, 15, 25, 40, 60, 100) for it in (bound_ms, random.randrange(1, 300))]
    entries = entry(1, "") + entry(2, f"{name}.test", random.randrange(3), *classes)
    for service in SERVICES:
        entries += entry(3, service, 59_990 + random.randrange(20), random.randrange(9000), random.randrange(9**6), 0)
    if second % 600 < 60:
        entries += entry(4, f"{name}_data", random.randrange(10**10))
    return field(name.encode()) + b"\0" + field(entries)


def create_month():
    """Stores 30 busy days, and today up to its last minute. A server that starts compresses the past ones."""
    frames = []
    for second in range(30, DAY_S, 60):
        payload = b"".join(busy_minute(name, second) for name in APPLICATIONS)
        frames.append(b"\xf5IF\x01" + struct.pack("<II", len(payload), zlib.crc32(payload)) + payload)
    day = b"".join(frames)

    today = int(time.time()) // DAY_S
    files = [DATA_ROOT / f"timeline-v1/{number}" for number in range(today - 30, today + 1)]
    for file in files:
        file.write_bytes(day)
    os.kill(int(processes("site-server")[0].name), signal.SIGKILL)
    time.sleep(1)
    run("isopod", "apps")
    while files[-2].stat().st_size == len(day):
        time.sleep(1)
    report("a month on the disk", f"{sum(file.stat().st_size for file in files) / 1e6:.0f} MB")


def measure_timeline():
    for since in ["24h", "30d"]:
        # After three seconds, an answer begins with a new sample.
        time_ms, used_ms, output = timed(["isopod", "timeline", "-p", "app0", "--since", since, "-o", "json"], 3.1)
        assert len(json.loads(output)["services"]) == len(SERVICES)
        report(f"timeline --since {since}", f"{time_ms:.0f} ms, CPU {used_ms:.0f} ms", "200 ms")


def measure_idle():
    """Counts all that the engine, the proxy and the site's server do, which is more than the timeline."""
    before_ms, before_bytes = cpu_ms(), total("io", "write_bytes")
    time.sleep(IDLE_S)
    report("idle: CPU", f"{(cpu_ms() - before_ms) / IDLE_S / 10:.2f} % of a core", "1 %")
    written_mb = (total("io", "write_bytes") - before_bytes) / IDLE_S * DAY_S / 1e6
    report("idle: writes, without the file system's journal", f"{written_mb:.0f} MB a day", "50 MB")
    anonymous, proportional = (total("smaps_rollup", key, "site-server") / 1024 for key in ["Anonymous", "Pss"])
    report("idle: memory of the site's server", f"{anonymous:.1f} MiB its own, PSS {proportional:.1f} MiB", "20 MiB")


def measure_proxy():
    """The worker's counting cannot be turned off. This is all the rest: the samples of a proxy under load."""
    others = "engine|site-server|proxy$"
    before = cpu_ms("proxy .*worker"), cpu_ms(others)
    output = run("wrk", "-t1", "-c8", f"-d{LOAD_S}s", "-H", "Host: app0.test", "http://127.0.0.1/")
    worker_ms, others_ms = cpu_ms("proxy .*worker") - before[0], cpu_ms(others) - before[1]
    requests = output.split(" requests in")[0].split()[-1]
    report(f"a minute's samples, beside the proxy's {requests} requests", f"{others_ms / worker_ms:.1%}", "2 %")


def create_logs():
    """Has the engine store 100 MB of an access log with request IDs, and copies both forms. Returns one ID."""
    words = ["orders", "cart", "items", "login", "search", "static", "account", "checkout"]
    lines = [
        f'10.0.{random.randrange(256)}.{random.randrange(256)} [06/Jan/2030:{number // 3600 % 24:02}:{number // 60 % 60:02}:'
        f'{number % 60:02}] "GET /{random.choice(words)}/{random.randrange(99999)} HTTP/1.1" 200 {random.randrange(9999)} '
        f'{random.randrange(300)}ms request={random.randbytes(16).hex()} "Mozilla/5.0 (X11; Linux x86_64) Firefox/128.0"\n'
        for number in range(550_000)
    ]
    lines[400_000] = "Traceback: deadlock detected after 17 ms\n"
    Path("plain").mkdir()
    first = Path("plain/0.log").absolute()
    first.write_text("".join(lines))

    logging = "logging: {driver: json-file, options: {max-size: 1g}}"
    deploy("noisy", f"services: {{web: {{image: box, command: [/bin/cat, /log], volumes: ['{first}:/log:ro'], {logging}}}}}")
    run("isopod", "wait", "noisy-web-1")
    time.sleep(1)
    run("isopod", "logs", "-p", "noisy", "--grep", "Traceback")

    segments = list((DATA_ROOT / "logs-v2/noisy/web").iterdir())
    copies = max(1, round(LOG_BYTES / first.stat().st_size))
    for copy in range(1, copies):
        shutil.copy(first, f"plain/{copy}.log")
        for segment in segments:
            shutil.copy(segment, segment.with_stem(str(int(segment.stem) + copy * len(segments))))
    sizes = [copies * sum(file.stat().st_size for file in files) / 1e9 for files in ([first], segments)]
    report("logs", f"{sizes[0]:.1f} GB plain, {sizes[1]:.2f} GB stored")
    os.sync()
    return lines[1000].split("request=")[1][:32]


def measure_search():
    request_id = create_logs()
    for title, flag, pattern in [
        ("a word", "--grep", "deadlock"),
        ("a request's ID", "--grep", request_id),
        ("a pattern with words", "--regex", r"(deadlock|timeout) detected after \d+"),
        ("a pattern without words", "--regex", r"[a-z]{8} [a-z]{8} "),
    ]:
        ours = timed(["isopod", "logs", "-p", "noisy", flag, pattern])
        theirs = timed(["rg", "--no-filename", *(["-F"] if flag == "--grep" else []), pattern, "plain"])
        assert len(ours[2].splitlines()) == len(theirs[2].splitlines()) > 0
        times = f"{ours[0]:.0f} ms, ripgrep {theirs[0]:.0f} ms"
        report(f"search for {title}", f"{times}: ratio {ours[0] / theirs[0]:.2f}, of CPU {ours[1] / theirs[1]:.2f}", "0.5")
    shutil.rmtree("plain")


def main():
    os.environ.pop("KUBECONFIG")
    create_applications()
    create_month()
    measure_timeline()
    measure_idle()
    measure_proxy()
    measure_search()


if __name__ == "__main__":
    main()
