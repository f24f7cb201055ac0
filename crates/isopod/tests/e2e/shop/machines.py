#!/usr/bin/env python3
"""A seeded history of machines that are added, moved between, drained, cut off, lost and replaced.

It runs inside `scripts/hosts.sh isolate`. The application is this machine's Redis, which syncs every
write. A client adds rows through every machine that answers. Any step may be interrupted by a kill or a
power cut. Two databases must never run, and no acknowledged row may be lost, except those since the
backup from which `replace` has restored.
"""

import argparse
import json
import os
import random
import re
import shutil
import socket
import subprocess
import sys
import threading
import time
from pathlib import Path

sys.dont_write_bytecode = True
from histories import REPOSITORY, Client, Violation, expect, run, wait_until

MACHINES = ["a", "b", "c", "d"]
FUNCTIONS = REPOSITORY / "crates/testkit/isopod-cluster-suite/hosts/backup.sh"
# Debian's redis-server is a link to this file of redis-tools.
REDIS = "/usr/bin/redis-check-rdb"
ATTEMPTS = 6
COMPOSE = """\
name: ledger
services:
  db:
    build: .
    user: "70"
    restart: always
    command: [redis-server, /redis.conf]
    ports: ["6379:6379"]
    volumes: ["data:/data"]
volumes: {data: {}}
"""
# The log is rewritten often, so files come and go during a copy.
SETTINGS = """\
dir /data
protected-mode no
appendonly yes
appendfsync always
auto-aof-rewrite-min-size 1kb
"""
# The command lines of the processes that can be killed on a machine.
PROCESSES = {
    "server": "^isopod server$",
    "engine": "^[^ ]*isopod engine( |$)",
    "mover": "isopod kube-project move-(worker|target) ",
}


def url(host):
    return f"ssh://root@{host}"


class Watcher(threading.Thread):
    """Notes whether two databases run at once. Each container has a PID namespace of its own."""

    def __init__(self):
        super().__init__(daemon=True)
        self.overlap = None

    @staticmethod
    def databases():
        found = {}
        for process in Path("/proc").glob("[0-9]*"):
            try:
                if (process / "cmdline").read_bytes().startswith(b"redis-server"):
                    found[os.readlink(process / "ns/pid")] = process
            except OSError:
                continue
        return found

    def run(self):
        while not self.overlap:
            # One may have ended, and the other begun, while the list was being read.
            first = self.databases()
            if len(first) > 1 and len(first.keys() & self.databases().keys()) > 1:
                self.overlap = time.strftime("%T")
            time.sleep(0.5)


class Customer(threading.Thread):
    """Adds numbered rows, and goes on to the next machine after a failure."""

    def __init__(self):
        super().__init__(daemon=True)
        self.addresses = [run("hosts", "address", host).strip() for host in MACHINES]
        self.acknowledged = []

    @staticmethod
    def ask(address, command):
        """Returns the words of the answer, or none."""
        try:
            with socket.create_connection((address, 6379), timeout=2) as connection:
                connection.sendall(f"{command}\r\nQUIT\r\n".encode())
                words = connection.makefile().read().split()
        except OSError:
            return []
        return words if words[-1:] == ["+OK"] else []

    def rows(self):
        answers = (self.ask(address, "SMEMBERS rows") for address in list(self.addresses))
        return {int(word) for word in next(filter(None, answers), []) if word.isdigit()}

    def run(self):
        number = 0
        while True:
            number += 1
            if ":1" not in self.ask(self.addresses[0], f"SADD rows {number}"):
                self.addresses = self.addresses[1:] + self.addresses[:1]
            else:
                self.acknowledged.append(number)
            time.sleep(0.2)


class History:
    def __init__(self, seed):
        self.seed = seed
        self.random = random.Random(seed)
        self.work = Path(os.environ["HOSTS_DIR"], "work")
        self.watcher = Watcher()
        self.customer = None
        # The machine whose engine has the application, or that last had it.
        self.home = "a"
        self.is_on_cluster = False
        self.members = []
        self.gone = []
        # The rows that a `replace` was allowed to lose.
        self.forfeited = set()

    def say(self, text):
        print(f"{time.strftime('%T')} seed {self.seed}: {text}", flush=True)

    def begin(self):
        run("hosts", "create", *MACHINES, "laptop")
        self.work.mkdir()
        os.chdir(self.work)
        shutil.copytree(REPOSITORY / "crates/operations/isopod-backup/testdata/repository", "repository")
        script = '. "$0"; allow_ssh laptop "$@"; for host; do use_repository $host "$PWD/repository"; done'
        run("sh", "-ec", script, str(FUNCTIONS), *MACHINES)
        for host in MACHINES:
            run("hosts", "service", host, "isopod", "version")

        self.import_redis()
        project = self.work / "ledger"
        project.mkdir()
        (project / "compose.yaml").write_text(COMPOSE)
        (project / "redis.conf").write_text(SETTINGS)
        (project / "Dockerfile").write_text("FROM redis-base\nCOPY redis.conf /\n")
        self.succeed("up", "--host", url("a"), "--quiet-build")

        self.customer = Customer()
        self.customer.start()
        self.watcher.start()
        self.judge()

    def import_redis(self):
        script = """install -D $0 root/bin/redis-server; install -d -o 70 root/data
            ldd $0 | grep -o '/[^ ]*' | xargs cp -L --parents -t root
            tar -C root -c . | on a isopod import --change "ENV PATH=/bin" - redis-base; rm -r root"""
        run("sh", "-ec", script, REDIS)

    def command(self, *words):
        return Client("laptop", self.work / "ledger", *words)

    def succeed(self, *words):
        client = self.command(*words)
        expect(client.has_succeeded(), f"{' '.join(words)} has failed:\n{client.output()}")
        return client.output()

    def repeat(self, *words, unless=None):
        """Runs an interrupted command again until it succeeds, or says `unless`. Returns its output."""
        for _ in range(ATTEMPTS):
            client = self.command(*words)
            if client.has_succeeded() or (unless and re.search(unless, client.output())):
                return client.output()
            time.sleep(10)
        raise Violation(f"{' '.join(words)} keeps failing:\n{client.output()}")

    def start_server(self, host):
        """Does what systemd would, for a machine whose server `cluster add` has enabled."""
        script = """[ -e /var/log/isopod-server.log ] && ! pgrep -f '^isopod server$' >/dev/null || exit 0
            cd /; setsid isopod server >>/var/log/isopod-server.log 2>&1 </dev/null &
            echo $! >/run/isopod-server.pid"""
        run("on", host, "sh", "-c", script)

    def power_on(self, host):
        run("hosts", "power-on", host)
        self.start_server(host)

    def attempt(self, words, hosts, processes):
        """Runs a command, and perhaps kills something. Returns its client, and whether it did."""
        victim = self.random.choice([None, None, "client", "machine", "machine", *processes])
        host = self.random.choice(hosts)
        lines = self.random.randint(0, 5)
        delay_s = self.random.expovariate(1.5)
        self.say(f"{' '.join(words)}; victim {victim}" + (f" on {host}" if victim not in (None, "client") else ""))

        client = self.command(*words)
        if victim:
            # Each step prints a line, so the kills spread over the steps however slow the machine is.
            def steps():
                return len(re.findall(r"(?m)^[A-Z]|is ready$", client.output()))

            while client.process.poll() is None and steps() <= lines:
                time.sleep(0.05)
            time.sleep(delay_s)
            self.say(f"  the kill comes after: {(client.output().splitlines() or [''])[-1]}")
        if victim == "client":
            run("on", "laptop", "pkill", "-KILL", "-f", "^(isopod|ssh) ", check=False)
        elif victim == "machine":
            run("hosts", "power-off", host)
            time.sleep(self.random.choice([0, 1, 8]))
            self.power_on(host)
        elif victim:
            run("on", host, "pkill", "-KILL", "-f", PROCESSES[victim], check=False)
            time.sleep(1)
            self.start_server(host)

        has_succeeded = client.has_succeeded()
        expect(has_succeeded or victim, f"{' '.join(words)} has failed by itself:\n{client.output()}")
        return has_succeeded

    def kubectl(self, *words):
        server = next(host for host in self.members if host not in self.gone)
        return run("on", server, "isopod", "kubectl", "--request-timeout=20s", *words, check=False)

    def await_members(self):
        def ready():
            return sorted(re.findall(r"(?m)^(\w+) +Ready", self.kubectl("get", "nodes")))

        def is_healthy():
            command = ["on", self.members[0], "isopod", "cluster", "status", "--check"]
            return subprocess.run(command, capture_output=True, check=False).returncode == 0

        expect(wait_until(ready, lambda it: it == sorted(self.members)) == sorted(self.members), "a node is not ready")
        expect(wait_until(is_healthy, bool), "the cluster does not get healthy")

    def data_node(self):
        def read():
            pods = json.loads(self.kubectl("get", "pods", "-n", "ledger", "-o", "json") or '{"items": []}')["items"]
            return [pod["spec"]["nodeName"] for pod in pods if pod["status"]["phase"] == "Running"]

        nodes = wait_until(read, lambda it: len(it) == 1)
        expect(len(nodes) == 1, f"the database runs on {nodes}")
        return nodes[0]

    def add(self, first, others):
        words = ["cluster", "add", "--host", url(first), *map(url, others)]
        if not self.attempt(words, [first, *others], ["server"]):
            self.repeat(*words)
        self.members = sorted({*self.members, first, *others})

    def move(self, to):
        """Returns whether the application has moved."""
        host = ["--host", url(self.home)]
        is_between_machines = to in MACHINES
        hosts = [self.home, to] if is_between_machines else [self.home]
        processes = ["engine", "mover"] * 2 if is_between_machines else ["engine", "server"]
        if self.attempt(["move", *host, "--to", url(to) if is_between_machines else to, "--yes"], hosts, processes):
            return True

        # A move that never began leaves an earlier one as the last, so the record decides.
        never = "never been moved" if not self.members else "never been moved$"
        self.repeat("move", *host, "--status", unless=f"has not moved|has not begun|{never}")
        place = json.loads(run("on", self.home, "cat", "/var/lib/isopod/apps/ledger/record.json"))["place"]
        return place == "engine" if to == "engine" else place != "engine"

    def move_to_machine(self):
        to = self.random.choice([host for host in MACHINES[:3] if host != self.home])
        if self.move(to):
            self.home = to

    def move_to_cluster(self):
        self.is_on_cluster = self.move("cluster")

    def move_to_engine(self):
        self.home = self.data_node()
        self.is_on_cluster = not self.move("engine")

    def drain(self):
        node = self.data_node()
        server = self.random.choice(self.members)
        words = ["cluster", "drain", "--host", url(server), node, "--yes"]
        if not self.attempt(words, self.members, ["server", "engine"]):
            self.repeat(*words)
        expect(self.data_node() != node, f"the database is still on {node}")
        wait_until(lambda: self.kubectl("uncordon", node), bool)

    def partition(self):
        host = self.random.choice([self.data_node(), *self.members])
        seconds = self.random.choice([5, 20, 45])
        self.say(f"cut {host} off for {seconds} s")
        run("hosts", "partition", host)
        time.sleep(seconds)
        run("hosts", "heal")

    def lose(self):
        host = self.random.choice([self.data_node(), *self.members])
        seconds = self.random.choice([1, 20, 45])
        self.say(f"turn {host} off for {seconds} s")
        run("hosts", "power-off", host)
        time.sleep(seconds)
        self.power_on(host)

    def replace(self):
        node = self.data_node()
        saved = len(self.customer.acknowledged)
        backup = run("on", node, "isopod", "backup", "--exclude", "image/*")
        self.say(f"{node} is backed up, and lost for good")
        time.sleep(1)
        run("hosts", "power-off", node)
        time.sleep(1)
        self.forfeited.update(self.customer.acknowledged[saved:])
        self.members.remove(node)
        self.gone.append(node)

        server = self.random.choice(self.members)
        words = ["cluster", "replace", "--host", url(server), node]
        plan = self.repeat(*words, "--dry-run")
        named = re.search(r"from backup (\w+)", plan)
        expect(named and named[1] in backup, f"the plan does not name the last backup:\n{plan}\n{backup}")
        if not self.attempt([*words, "--yes"], self.members, ["server", "engine"]):
            self.repeat(*words, "--yes", unless="no node|not found")
        self.judge()

        self.say(f"{node} returns with its old data")
        self.power_on(node)
        self.add(server, [host for host in MACHINES if host not in self.members + self.gone])

    def judge(self):
        """Checks that one database takes writes, and has every row."""
        acknowledged = self.customer.acknowledged
        count = len(acknowledged)
        expect(wait_until(lambda: len(acknowledged), lambda it: it > count + 2) > count + 2, "no write succeeds")
        expect(not self.watcher.overlap, f"two databases ran at {self.watcher.overlap}")

        expected = set(acknowledged) - self.forfeited
        rows = wait_until(self.customer.rows, bool)
        lost = sorted(expected - rows)
        expect(not lost, f"{len(lost)} acknowledged rows are lost: {lost[:10]}")

    def step(self, action):
        action()
        self.judge()
        if self.members:
            self.await_members()

    def play(self, steps):
        self.begin()
        for _ in range(self.random.choice([0, 1, 1, 2])):
            self.step(self.move_to_machine)
        self.step(lambda: self.add(self.home, [host for host in MACHINES[:3] if host != self.home]))

        for _ in range(steps):
            for _ in range(ATTEMPTS):
                if not self.is_on_cluster:
                    self.step(self.move_to_cluster)
            expect(self.is_on_cluster, "the move to the cluster keeps failing")
            actions = [self.drain, self.drain, self.partition, self.lose, self.move_to_engine]
            self.step(self.random.choice(actions + ([] if self.gone else [self.replace] * 2)))
        self.judge()
        self.say(f"PASSED with {len(self.customer.acknowledged)} rows")

    def print_logs(self):
        for host in MACHINES:
            for log in Path(os.environ["HOSTS_DIR"], host).glob("log/isopod-server.log"):
                print(f"--- {host}", *log.read_text().splitlines()[-40:], sep="\n")
        print(self.kubectl("get", "nodes,pods,pvc,pv,events", "-A", "-o", "wide") if self.members else "")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--steps", type=int, default=2, help="after the move to the cluster")
    arguments = parser.parse_args()

    os.environ["ISOPOD_REMOTE_BUILD"] = "1"
    os.environ.pop("KUBECONFIG")
    history = History(arguments.seed)
    try:
        history.play(arguments.steps)
    except Violation as violation:
        history.say(f"FAILED: {violation}")
        history.print_logs()
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
