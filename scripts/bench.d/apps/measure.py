"""measure.py engine|cluster: the body of apps.sh, under `scripts/hosts.sh isolate`.

It adds applications up to each size, and then times each row for a new small and a new large one.
The last column is the growth from the first size to the last; for a row of the site, per application.
"""

import itertools
import math
import os
import re
import statistics
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import projects
from clients import isopod, operate, replace_ssh, request, time_pages

SIZES = [int(size) for size in os.environ.get("SIZES", "5 50 200").split()]
ONLY = re.compile(os.environ.get("ONLY", ""))
ON_CLUSTER = sys.argv[1] == "cluster"
PLACE = ["--cluster"] if ON_CLUSTER else []
SUBJECTS = ["small", "large"]
TABS = ["overview", "timeline", "releases", "logs", "variables", "jobs", "checkpoints"]
# A row runs until it has had the time, but within these counts.
ROW_S, RUNS_MIN, RUNS_MAX = 1.5, 3, 15
# The server looks at each release again after 15 and 60 seconds.
SETTLE_S = int(os.environ.get("SETTLE_S", "65"))
# A cluster copies at most 500 files for a mount.
LARGE_FILES = 400 if ON_CLUSTER else 2000
# The targets.
GROWTH_MAX = {"application": 1.5, "site": 1.0}
READ_MS, UNCHANGED_UP_MS, STATUS_MS = 50, 100, 1000
numbers = itertools.count()


def run(*words):
    subprocess.run(words, check=True, stdout=subprocess.DEVNULL)


def start_hosts():
    """Creates the server `a`. A cluster gets further nodes, since each runs at most 110 pods."""
    agents = [f"n{number}" for number in range(math.ceil((2 * max(SIZES) + 15 * len(SIZES)) / 100) - 1)] if ON_CLUSTER else []
    run("hosts", "create", "a", *agents)
    projects.write_image("rootfs.tar")
    for host in ["a", *agents]:
        run("on", host, "isopod", "import", "rootfs.tar", "box")
    if not ON_CLUSTER:
        return

    # A project's volumes are on the server through which it is deployed, and so are their pods.
    run("hosts", "service", "a", "isopod", "server", "--token", "secret", "--kubelet-arg", "max-pods=250")
    for host in agents:
        run("hosts", "service", host, "isopod", "agent", "--token", "secret", "--server", "https://192.0.2.1:6443")
    run("hosts", "kubeconfig", "a")
    for host in ["a", *agents]:
        ready = f"isopod kubectl wait node/{host} --for condition=Ready 2>/dev/null"
        run("timeout", "120", "sh", "-c", f"until {ready}; do sleep 0.2; done")


def deploy(name):
    projects.write(name, LARGE_FILES)
    isopod("up", "--wait", *PLACE, cwd=name)


def application_rows(name):
    """Returns the title, target and work of each row on one application."""

    def command(*lines):
        return lambda: [isopod(*line.split(), cwd=name) for line in lines]

    def fork():
        copy = f"{name}--fork--f{next(numbers)}"
        isopod("fork", name, "--label", copy.rpartition("--")[2])
        isopod("down", "-p", copy, "--volumes")

    def set_variable():
        operate(name, {"set_variables": {"values": {"KEY": f"a{next(numbers)}"}}})

    up = " ".join(["up --wait", *PLACE])
    reads = ["releases", "compose ps", "compose logs --tail 20", "search-logs --grep ready", "timeline", "env ls"]
    reads += ["jobs ls", f"explain {name}", *([] if ON_CLUSTER else ["checkpoints"])]
    routes = ["", "/overview", "/diagnosis", "/timeline", "/logs?text=ready", "/variables", "/jobs"]
    routes += [] if ON_CLUSTER else ["/checkpoints"]

    # This asks no server. If its time changes, the machine's speed has.
    rows = [("control: --version", None, lambda: isopod("--version"))]
    rows += [(line.replace(name, "APP"), READ_MS, command(line)) for line in reads]
    rows += [(f"GET /apps/APP{route}", READ_MS, lambda route=route: request(f"/apps/{name}{route}")) for route in routes]
    rows += [
        ("up, unchanged", UNCHANGED_UP_MS, command(up)),
        ("up --dry-run", None, command(f"{up} --dry-run")),
        ("env set", None, lambda: isopod("env", "set", "KEY", cwd=name, text=f"c{next(numbers)}")),
        ("PUT set_variables", None, set_variable),
        ("rollback", None, command("rollback --wait")),
        ("PUT rollback", None, lambda: operate(name, {"rollback": {"wait": True}})),
        ("scale up and down", None, command("compose scale web=2", "compose scale web=1")),
        ("restart web", None, command("compose restart web")),
        ("stop and start", None, command("compose stop", "compose start --wait")),
        ("jobs run", None, command("jobs run report")),
    ]
    if not ON_CLUSTER:
        rows += [("checkpoints --take", None, command("checkpoints --take")), ("fork and down", None, fork)]
    return rows


def site_rows():
    rows = [("status", STATUS_MS), ("apps", None), ("explain", None), ("trash ls", None), ("backup", None)]
    commands = [(line, target_ms, lambda line=line: isopod(*line.split())) for line, target_ms in rows]
    return commands + [(f"GET {path}", None, lambda path=path: request(path)) for path in ["/apps", "/health"]]


def median_ms(work):
    times = []
    while len(times) < RUNS_MIN or (len(times) < RUNS_MAX and sum(times) < ROW_S):
        began = time.monotonic()
        work()
        times.append(time.monotonic() - began)
    return statistics.median(times) * 1000


def measure(size):
    """Yields the subject, title, target and time of each row."""
    groups = {subject: application_rows(f"{subject}{size}") for subject in SUBJECTS} | {"site": site_rows()}
    for subject, rows in groups.items():
        for title, target_ms, work in rows:
            if ONLY.search(f"{subject}: {title}"):
                yield subject, title, target_ms, median_ms(work)

    pages = {("site", "page of all"): "applications"}
    for subject, tab in itertools.product(SUBJECTS, TABS):
        name = f"{subject}{size}"
        place = f"cluster/{name}" if ON_CLUSTER else "engine"
        pages[subject, f"page {tab}"] = f"applications/{place}/{name}/{tab}"
    pages = {row: route for row, route in pages.items() if ONLY.search(": ".join(row))}
    for (subject, title), time_ms in zip(pages, time_pages(pages.values()) if pages else [], strict=True):
        yield subject, title, None, time_ms


def report(table):
    print(f"  {'applications:':42}{''.join(f'{size:8}' for size in SIZES)}  growth")
    for (subject, title, target_ms), times in sorted(table.items(), key=lambda row: row[0][0], reverse=True):
        growth = times[-1] / times[0] / (SIZES[-1] / SIZES[0] if subject == "site" else 1)
        growth_max = GROWTH_MAX["site" if subject == "site" else "application"]
        missed = [f"growth {growth_max}"] if growth > growth_max else []
        missed += [f"{target_ms} ms"] if target_ms and max(times) > target_ms else []
        verdict = f"  NOT held: {', '.join(missed)}" if missed else ""
        print(f"  {f'{subject}: {title}':42}{''.join(f'{it:8.1f}' for it in times)}{growth:8.2f}{verdict}")


def grow_and_measure():
    replace_ssh()
    Path("password").write_text("secret")
    Path("/etc/isopod").mkdir(exist_ok=True)
    Path("/etc/isopod/backup.yaml").write_text(f"{{repo: {Path.cwd()}/repository, password-file: {Path.cwd()}/password}}")
    isopod("backup", "init")

    table = {}
    for before, size in itertools.pairwise([0, *SIZES]):
        # The subjects are new, since the rows lengthen their histories.
        names = [f"{subject}{size}" for subject in SUBJECTS]
        names += [f"app{number}" for number in range(before + len(SUBJECTS), size)]
        began = time.monotonic()
        with ThreadPoolExecutor(4) as pool:
            list(pool.map(deploy, names))
        print(f"  {size - before} new applications took {time.monotonic() - began:.0f} s", flush=True)

        time.sleep(SETTLE_S)
        for *row, time_ms in measure(size):
            table.setdefault(tuple(row), []).append(time_ms)
    report(table)


def main():
    if sys.argv[2:] == ["on-server"]:
        return grow_and_measure()
    script = Path(__file__).resolve()
    os.chdir(os.environ["HOSTS_DIR"])
    start_hosts()
    words = ["on", "a", "env", "-u", "KUBECONFIG", "python3", "-B", script, sys.argv[1], "on-server"]
    return sys.exit(subprocess.run(words, check=False).returncode)


main()
