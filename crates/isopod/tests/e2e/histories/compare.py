#!/usr/bin/env python3
"""Plays seeded histories of releases with `isopod up --wait`, and with `docker compose up -d` on dockerd.

It runs inside `scripts/hosts.sh isolate`. "Ours" is isopod's host, and "theirs" is dockerd's. Once a step has
settled, our site must not be down where theirs serves. If `up` has reported a new version or a rollback, visitors
must get what it reported.
"""

import argparse
import copy
import http.client
import json
import os
import random
import shutil
import subprocess
import sys
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass, field
from pathlib import Path

WORK = Path(os.environ["HOSTS_DIR"]) / "histories"
HANG_S = 900
# A slow start outlasts the health check's retries, and the impatient user's --wait-timeout.
SLOW_S = 10
CHECK = {"test": ["CMD", "/program", "check"], "interval": "3s", "retries": 2}
IMPATIENT = ["--wait-timeout", "6"]
# The time that a site gets to come up. It covers two slow starts in a row, and the grown restart backoff.
SETTLE_S = 45


@dataclass
class Step:
    """One release. Its `accident` is a service and the fault that strikes it beforehand."""

    services: dict
    accident: tuple | None = None
    flags: list = field(default_factory=list)


@dataclass
class Result:
    """The end of a step. `version` is the site's answer, or None if it is down."""

    has_succeeded: bool
    output: str
    version: str | None


class Generator:
    """Draws a project around the service `web`, and edits of it."""

    def __init__(self, seed):
        self.random = random.Random(seed)
        self.services = {}
        web = self.add("web")
        web["ports"] = [f"{port_of(seed)}:80"]
        if self.chance(0.8):
            web["x-isopod"] = {"domain": f"h{seed}.test", "port": 80, "tls": "off"}

        if self.chance(0.6):
            self.add("db")
            self.give_volume("db")
            self.connect("web", "db")
        if self.chance(0.35):
            self.give_volume("web")
        elif "db" in self.services:
            web["environment"].update(STORE="db", SCHEMA=1)
        if "volumes" not in web and self.chance(0.2):
            web["deploy"] = {"update_config": {"order": "start-first"}}

        if self.chance(0.4):
            self.add_init()
        if self.chance(0.55):
            self.add("worker")["restart"] = self.random.choice(["always", "no"])

    def chance(self, probability):
        return self.random.random() < probability

    def add(self, name):
        service = {"image": "program", "init": True, "restart": "unless-stopped"}
        service["environment"] = {"NAME": name, "VERSION": 1}
        if self.chance(0.45):
            service["healthcheck"] = CHECK
        self.services[name] = service
        return service

    def add_init(self):
        init = self.add("init")
        init["restart"] = "no"
        init["environment"]["JOB"] = 1
        if self.chance(0.5):
            self.depend("web", "init", "service_completed_successfully")

    def give_volume(self, name):
        self.services[name]["volumes"] = [f"{name}:/data"]
        self.services[name]["environment"].update(STORE=name, SCHEMA=1)

    def depend(self, name, other, condition):
        self.services[name].setdefault("depends_on", {})[other] = {"condition": condition}

    def connect(self, name, backend):
        """Without `service_healthy`, a service waits for its backend by restarting."""
        environment = self.services[name]["environment"]
        environment["NEEDS"] = f"{environment.get('NEEDS', '')} {backend}".strip()
        if "healthcheck" in self.services[backend] and self.chance(0.6):
            self.depend(name, backend, "service_healthy")
        elif self.chance(0.75):
            self.depend(name, backend, "service_started")

    def edit(self, name, version, fault_rate):
        environment = self.services[name]["environment"]
        environment.update(VERSION=version, FAULT="", DELAY=self.random.choice([0, 0, 2, SLOW_S]))
        if self.chance(fault_rate):
            environment["FAULT"] = self.random.choice(["crash", "crash", "sick"])
        if "SCHEMA" in environment and self.chance(0.5):
            environment["SCHEMA"] = version

    def first(self):
        self.edit(self.random.choice(list(self.services)), 1, 0.25)
        return Step(copy.deepcopy(self.services))

    def update(self, version):
        victim = self.random.choice([name for name in self.services if name != "init"])
        accident = (victim, self.random.choice(["crash", "sick"])) if self.chance(0.35) else None

        for name in [name for name in self.services if self.chance(0.65)] or ["web"]:
            self.edit(name, version, 0.15 if name in ("web", "db") else 0.35)
        if "cache" not in self.services and self.chance(0.15):
            self.add("cache")
            self.connect("web", "cache")
            self.edit("web", version, 0)
        return Step(copy.deepcopy(self.services), accident, IMPATIENT if self.chance(0.15) else [])


def draw(seed, length):
    generator = Generator(seed)
    return [generator.first()] + [generator.update(version) for version in range(2, length + 1)]


def port_of(seed):
    return 10000 + seed % 20000


def run(*words, directory=WORK, check=True):
    streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
    done = subprocess.run(words, cwd=directory, text=True, timeout=HANG_S, check=False, **streams)
    if check and done.returncode != 0:
        raise RuntimeError(f"{' '.join(words)} has failed: {done.stdout}")
    return done


class Site:
    """One history's project on the host `ours` or `theirs`."""

    def __init__(self, host, seed):
        self.host = host
        self.seed = seed
        self.address = run("hosts", "address", host).stdout.strip()
        self.directory = WORK / host / f"h{seed}"
        (self.directory / "accidents").mkdir(parents=True)

    def command(self, ours, theirs):
        """Runs isopod with the arguments `ours`, or the command `theirs`, whichever suits the host."""
        words = ["isopod", *ours] if self.host == "ours" else theirs
        return run("on", self.host, *words, directory=self.directory, check=False)

    def strike(self, name, fault, last_version):
        """Gives a service a fault that affects all its versions up to `last_version`."""
        (self.directory / "accidents" / f"{name}-{fault}").write_text(f"{last_version}\n")
        if fault == "crash":
            # A rollback may have removed the container.
            restart = ["restart", f"h{self.seed}-{name}-1"]
            self.command(restart, ["docker", *restart])
        # The health check needs its retries to notice.
        time.sleep(SLOW_S if fault == "sick" else 2)

    def release(self, step):
        services = copy.deepcopy(step.services)
        volumes = {name: {} for name, service in services.items() if "volumes" in service}
        for service in services.values():
            service.setdefault("volumes", []).append("./accidents:/accidents:ro")
        (self.directory / "compose.yaml").write_text(json.dumps({"services": services, "volumes": volumes}))
        return self.command(["up", "--wait", *step.flags], ["docker-compose", "up", "--detach"])

    def visit(self, step):
        is_routed = self.host == "ours" and "x-isopod" in step.services["web"]
        connection = http.client.HTTPConnection(self.address, 80 if is_routed else port_of(self.seed), timeout=10)
        try:
            connection.request("GET", "/", headers={"Host": f"h{self.seed}.test"})
            response = connection.getresponse()
            return response.read().decode() if response.status == 200 else None
        except (OSError, http.client.HTTPException):
            return None
        finally:
            connection.close()

    def play(self, steps):
        results = []
        for index, step in enumerate(steps):
            if step.accident:
                self.strike(*step.accident, last_version=index)
            done = self.release(step)

            deadline = time.monotonic() + SETTLE_S
            while (version := self.visit(step)) is None and time.monotonic() < deadline:
                time.sleep(2)
            results.append(Result(done.returncode == 0, done.stdout, version))

        self.remove()
        return results

    def remove(self):
        done = self.command(["down", "--volumes"], ["docker-compose", "down", "--volumes"])
        # dockerd sometimes keeps the endpoint of a container that it has removed, and so the network.
        is_peers_leak = self.host == "theirs" and "has active endpoints" in done.stdout
        if done.returncode != 0 and not is_peers_leak:
            raise RuntimeError(f"down has failed on {self.host}: {done.stdout}")


def violation(number, step, ours, theirs):
    """Returns the promise that step `number` has broken, or None. Step N releases version N."""
    has_rolled_back = "the services run release" in ours.output
    web = step.services["web"]
    if ours.version is None and theirs.version is not None:
        return "our site is down, and theirs serves"
    if ours.has_succeeded and ours.version not in (None, str(web["environment"]["VERSION"])):
        return "up has succeeded, and another version answers"
    if has_rolled_back and ours.version == str(number):
        return "up has reported a rollback, and the failed version answers"

    claims_to_serve = ours.has_succeeded or has_rolled_back
    # `up` vouches for the site only if it has a domain, and if `up` did not excuse `web` as already failing.
    is_checked = "x-isopod" in web and "service web was failing before" not in ours.output
    if claims_to_serve and is_checked and ours.version is None:
        return "up has reported a working release, and the site is down"
    return None


def results_of(host, seed, steps, directory):
    """Plays a history on one host, unless the directory has its results."""
    path = directory / f"{host}-{seed}-{len(steps)}.json"
    if not path.exists():
        path.write_text(json.dumps([asdict(result) for result in Site(host, seed).play(steps)]))
    return [Result(**fields) for fields in json.loads(path.read_text())]


def compare(seed, length, directory):
    """Plays one history on both hosts, prints it, and returns the counts of its outcomes."""
    steps = draw(seed, length)
    all_ours = results_of("ours", seed, steps, directory)
    all_theirs = results_of("theirs", seed, steps, directory)

    counts = Counter()
    lines = []
    for number, (step, ours, theirs) in enumerate(zip(steps, all_ours, all_theirs, strict=True), 1):
        outcome = f"ours {'serves' if ours.version else 'is down'}, theirs {'serves' if theirs.version else 'is down'}"
        counts[outcome] += 1
        lines.append(f"seed {seed}, step {number}: {outcome}\n{step}\n{ours.output}")
        if problem := violation(number, step, ours, theirs):
            counts["violations"] += 1
            lines.append(f"VIOLATION in seed {seed}, step {number}: {problem}")
    if counts["violations"] or os.environ.get("HISTORIES_VERBOSE"):
        print("\n".join(lines), flush=True)
    return counts


def start_hosts():
    root = WORK / "root"
    (root / "srv/cgi-bin").mkdir(parents=True)
    (root / "bin").mkdir()
    shutil.copy("/bin/busybox", root / "bin")
    for applet in ["httpd", "rm", "seq", "sh", "sleep", "wget"]:
        (root / "bin" / applet).symlink_to("busybox")
    for path in ["program", "srv/cgi-bin/index.cgi"]:
        shutil.copy(Path(__file__).with_name("program.sh"), root / path)
    run("tar", "-C", "root", "-cf", "root.tar", ".")

    # The hosts outlive this command, so they must not inherit a pipe.
    subprocess.run(["hosts", "create", "ours", "theirs"], check=True)
    subprocess.run(["hosts", "service", "theirs", "dockerd", "--userland-proxy=false"], check=True)
    deadline = time.monotonic() + HANG_S
    # Waits for dockerd. After the deadline, `check` turns a failure into an exception.
    while run("on", "theirs", "docker", "version", check=time.monotonic() > deadline).returncode != 0:
        time.sleep(2)
    for host, client in [("ours", "isopod"), ("theirs", "docker")]:
        run("on", host, client, "import", "--change", 'CMD ["/program", "start"]', "root.tar", "program")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("seeds", type=int, nargs="+")
    parser.add_argument("--steps", type=int, default=3)
    parser.add_argument("--jobs", type=int, default=10, help="the histories that run side by side")
    parser.add_argument("--results", type=Path, default=WORK, help="a directory of results, from which a run resumes")
    parser.epilog = "After a change to isopod, delete the files ours-* of --results. Those of Compose stay valid."
    arguments = parser.parse_args()
    arguments.results.mkdir(parents=True, exist_ok=True)

    start_hosts()
    with ThreadPoolExecutor(arguments.jobs) as pool:
        outcomes = pool.map(lambda seed: compare(seed, arguments.steps, arguments.results), arguments.seeds)
        counts = sum(outcomes, Counter())
    print(f"{len(arguments.seeds)} histories: {dict(counts)}")
    # A peer that never serves would let every history pass.
    return 1 if counts["violations"] or not counts["ours serves, theirs serves"] else 0


if __name__ == "__main__":
    sys.exit(main())
