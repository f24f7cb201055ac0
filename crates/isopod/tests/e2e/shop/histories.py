#!/usr/bin/env python3
"""Seeded histories of examples/shop under writes, from a laptop to a server over SSH.

It runs inside `scripts/hosts.sh isolate`. Each history begins with a first release on empty volumes.
Exit 0 must mean that the new release answers, any other result that the last good one does, and no
acknowledged order may be lost. It knows isopod only by its commands, so it judges any version.
"""

import argparse
import json
import os
import random
import shutil
import ssl
import subprocess
import sys
import threading
import time
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[5]
SHOP = REPOSITORY / "examples/shop"
sys.dont_write_bytecode = True
sys.path.insert(0, str(SHOP))
import load

DOMAIN = "shop.test"
HOST = "--host=ssh://root@server"
HANG_S = 900
RECOVERY_S = 300
# Each is a file, its text, and the replacement.
DEFECTS = {
    "crash": ("app/shop/wsgi.py", "application =", "import missing_module\napplication ="),
    "worker": ("app/orders/worker.py", "from orders", "import missing_module\nfrom orders"),
    "unreachable": ("compose.yaml", "0.0.0.0:8000", "127.0.0.1:8000"),
    "migration": ("app/orders/migrations/0001_initial.py", "class ", "raise SystemExit('no such column')\nclass "),
    "typo": ("compose.yaml", "port: 8080", "port: 8080, max_body_size: 1m"),
}
# Each is a host, and the command line of the processes to kill there.
VICTIMS = {
    "client": ("laptop", "^isopod (up|rollback) "),
    "connection": ("laptop", "^ssh "),
    "worker": ("server", "^isopod (site-worker|release-worker|kube-project resume) "),
    "engine": ("server", "^[^ ]*isopod engine( |$)"),
    "server": ("server", "^isopod server$"),
}


class Violation(Exception):
    """A promise was broken."""


def expect(holds, message):
    if not holds:
        raise Violation(message)


def run(*words, check=True):
    done = subprocess.run(words, capture_output=True, text=True, stdin=subprocess.DEVNULL, timeout=HANG_S, check=False)
    expect(not check or done.returncode == 0, f"{' '.join(words)} has failed: {done.stderr}")
    return done.stdout


def wait_until(observe, accept):
    deadline = time.monotonic() + RECOVERY_S
    while not accept(seen := observe()) and time.monotonic() < deadline:
        time.sleep(1)
    return seen


class Client:
    """A command in the background."""

    def __init__(self, host, directory, *words):
        self.log = directory / "output"
        with self.log.open("w") as log:
            command = ["on", host, "isopod", *words]
            self.process = subprocess.Popen(command, cwd=directory, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def has_succeeded(self):
        return self.process.wait(HANG_S) == 0

    def output(self):
        return self.log.read_text()[-3000:]


class Customer(threading.Thread):
    """Places numbered orders, and records those that are acknowledged."""

    def __init__(self, shop, journal, read_logs):
        super().__init__(daemon=True)
        self.read_logs = read_logs
        self.logs = None
        self.shop = shop
        self.journal = journal
        self.failures = []
        self.is_done = threading.Event()

    def run(self):
        with self.journal.open("w", buffering=1) as file:
            number = 0
            while not self.is_done.wait(0.2):
                number += 1
                try:
                    self.shop.request("PUT", f"/orders/{number}", load.content_of(number))
                    print(number, file=file)
                except OSError as error:
                    self.failures.append(f"{time.strftime('%T')} {error}")
                    # The container that knows the cause is about to be removed.
                    self.logs = self.logs or self.read_logs()

    def leave(self):
        self.is_done.set()
        self.join()


class History:
    def __init__(self, target, seed):
        self.target = target
        self.flags = ["--cluster"] if target == "cluster" else []
        self.random = random.Random(seed)
        self.seed = seed
        self.work = Path(os.environ["HOSTS_DIR"], "work", str(seed))
        self.shop = load.Shop(f"https://{DOMAIN}", run("hosts", "address", "server").strip(), None)
        self.shop.context.check_hostname = False
        self.shop.context.verify_mode = ssl.CERT_NONE
        self.count = 0
        self.good = None
        self.previous = None
        self.has_last_failed = False
        self.may_fail_requests = False

    def say(self, text):
        print(f"{time.strftime('%T')} {self.target} seed {self.seed}: {text}", flush=True)

    def write(self, defect=None, domain=DOMAIN):
        """Returns the version and the directory of a new release."""
        self.count += 1
        version = f"{self.seed}.{self.count}"
        directory = shutil.copytree(SHOP, self.work / str(self.count) / "shop")
        edits = [("app/shop/settings.py", 'RELEASE = "1"', f'RELEASE = "{version}"'), (".env", "shop.localhost", domain)]
        for name, old, new in edits + ([DEFECTS[defect]] if defect else []):
            text = (directory / name).read_text()
            assert old in text, f"{name} lacks {old}"
            (directory / name).write_text(text.replace(old, new, 1))
        return version, directory

    def up(self, directory, *words):
        return Client("laptop", directory, "up", HOST, "--progress=quiet", *self.flags, *words)

    def observe(self):
        """Returns the versions of the site and of the worker, or what went wrong."""
        try:
            site = json.loads(self.shop.request("GET", "/"))["release"]
        except OSError as error:
            site = str(error)
        read = ["compose", "-p", "shop", "exec", "-T", *self.flags, "worker", "sed", "-n", 's/^RELEASE = "//p']
        return site, run("on", "server", "isopod", *read, "shop/settings.py", check=False).strip('"\n')

    def read_logs(self):
        if self.may_fail_requests:
            return None
        logs = ["compose", "-p", "shop", "logs", "--timestamps", "--tail=25", *self.flags, "web", "nginx", "db"]
        errors = ["cluster"] * len(self.flags) + ["proxy", "logs", "--errors"]
        merged = ["on", "server", "sh", "-c", 'isopod "$@" 2>&1', "sh"]
        return "".join(run(*merged, *words, check=False) for words in (logs, errors))

    def interrupt(self, victim, client):
        """Kills something at a random moment, and waits until the server has ended the release."""
        time.sleep(self.random.uniform(0, 12))
        self.may_fail_requests |= victim in ("engine", "machine")
        if victim == "machine":
            run("hosts", "power-off", "server")
            run("hosts", "power-on", "server")
        else:
            host, pattern = VICTIMS[victim]
            run("on", host, "pkill", "-KILL", "-f", pattern, check=False)
        client.has_succeeded()

        def list_releases():
            return run("on", "server", "isopod", "releases", "-p", "shop", "-o", "json", *self.flags, check=False)

        # A request that was on its way needs a moment to begin.
        time.sleep(2)
        if run("on", "server", "isopod", "releases", "--help", check=False):
            wait_until(list_releases, lambda text: text and '"pending"' not in text)

    def judge(self, client, version, is_sound, victim):
        """Checks the end of a command that has asked for a version."""
        has_succeeded = client.has_succeeded()
        expect(is_sound or not has_succeeded, f"a broken release ended with 0:\n{client.output()}")
        expect(has_succeeded or not is_sound or victim, f"a sound release has failed:\n{client.output()}")

        # The server may finish a release whose client has not seen its end.
        is_open = is_sound and "has failed" not in client.output()
        allowed = [version] if has_succeeded else [self.good] + ([version] if is_open else [])

        def is_allowed(seen):
            return seen[0] == seen[1] and seen[0] in allowed

        seen = wait_until(self.observe, is_allowed) if self.may_fail_requests or victim else self.observe()
        expect(is_allowed(seen), f"the site and the worker have {seen}, and not {allowed}:\n{client.output()}")
        if seen[0] != self.good:
            self.previous, self.good = self.good, seen[0]
            self.has_last_failed = False
        else:
            self.has_last_failed = True

    def release(self, defect=None, victim=None):
        self.say(f"release, defect {defect}, victim {victim}")
        version, directory = self.write(defect)
        client = self.up(directory)
        if victim:
            self.interrupt(victim, client)
        self.judge(client, version, defect is None, victim)

    def rollback(self, victim):
        # After a failure, a rollback stays on the last good release, which proves little.
        if self.previous is None or self.has_last_failed:
            self.release()
        self.say(f"rollback, victim {victim}")
        client = Client("laptop", self.work, "rollback", HOST, "-p", "shop", *self.flags)
        if victim:
            self.interrupt(victim, client)
        self.judge(client, self.previous, True, victim)

    def two_clients(self):
        self.say("two clients")
        (first, here), (second, there) = self.write(), self.write()
        # Another machine would build another image of PostgreSQL, whose replacement fails requests.
        clients = [self.up(here)]
        time.sleep(self.random.uniform(0, 2))
        clients.append(self.up(there))
        for client in clients:
            expect(client.has_succeeded(), f"one of two clients has failed:\n{client.output()}")

        site, worker = self.observe()
        expect(site == worker and site in (first, second), f"two clients have left {site} and {worker}")
        self.previous, self.good = None, site

    def staging(self):
        is_twin = self.random.random() < 0.6
        self.say(f"staging copy, with production's domain: {is_twin}")
        _, directory = self.write(domain=DOMAIN if is_twin else f"staging.{DOMAIN}")
        client = self.up(directory, "-p", "staging")
        has_succeeded = client.has_succeeded()
        seen = self.observe()
        self.down("staging")
        expect(has_succeeded != is_twin, f"the copy ended wrongly:\n{client.output()}")
        expect(seen == self.observe() == (self.good, self.good), f"the copy has changed production to {seen}")

    def random_step(self):
        victims = ["client", "connection", "worker", "engine", "machine"] + ["server"] * len(self.flags)
        victim = self.random.choice(victims) if self.random.random() < 0.6 else None
        kind = self.random.choices(["good", "broken", "rollback", "two", "staging"], [3, 4, 1, 1, 1])[0]
        if kind == "rollback":
            self.rollback(victim)
        elif kind == "two":
            self.two_clients()
        elif kind == "staging":
            self.staging()
        else:
            self.release(self.random.choice(list(DEFECTS)) if kind == "broken" else None, victim)

    def down(self, project):
        down = " ".join(["isopod", "down", "-p", project, "--volumes", *self.flags])
        run("on", "server", "sh", "-c", f"{down} 2>&1 | sed -n 's/.*same, add: //p' | xargs -r {down}", check=False)

    def play(self, steps, is_plain):
        self.release()
        customer = Customer(self.shop, self.work / "orders", self.read_logs)
        customer.start()
        try:
            for step in range(1, steps + 1):
                if not is_plain:
                    self.random_step()
                elif step % 4 == 0:
                    self.release(list(DEFECTS)[step // 4 % len(DEFECTS)])
                else:
                    self.release()
            time.sleep(1)
        finally:
            customer.leave()

        self.say(f"{len(customer.failures)} requests failed")
        expect(self.may_fail_requests or not customer.failures, f"requests failed: {customer.failures[:5]}\n{customer.logs}")
        expect(load.check(self.shop, customer.journal) == 0, "acknowledged orders were lost")


def start_hosts(target, base):
    run("hosts", "create", "laptop", "server")
    # The first command starts the engine with its watchdog, and the loop stands in for systemd.
    start = "isopod version" + ("; while :; do isopod server; sleep 1; done" if target == "cluster" else "")
    run("hosts", "service", "server", "sh", "-c", start)
    run("sh", "-ec", '. "$0"; start_sshd "$HOSTS_DIR"', str(REPOSITORY / "scripts/sshd-fixture.sh"))
    for host in ("laptop", "server"):
        run("on", host, "isopod", "import", base, "debian-shop")
    if target == "cluster":
        wait_until(lambda: run("on", "server", "isopod", "kubectl", "get", "nodes", check=False), lambda it: " Ready" in it)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("target", choices=["engine", "cluster"])
    parser.add_argument("base", help="a tar archive of Debian with the shop's packages")
    parser.add_argument("--seed", type=int, default=1, help="that of the first history")
    parser.add_argument("--histories", type=int, default=1)
    parser.add_argument("--steps", type=int, default=2, help="after the first release")
    parser.add_argument("--plain", action="store_true", help="only releases, of which every fourth is broken")
    arguments = parser.parse_args()

    os.environ["BASE"] = "debian-shop"
    os.environ.pop("KUBECONFIG")
    start_hosts(arguments.target, arguments.base)

    failed = []
    for seed in range(arguments.seed, arguments.seed + arguments.histories):
        history = History(arguments.target, seed)
        try:
            history.play(arguments.steps, arguments.plain)
            history.say("PASSED")
        except Violation as violation:
            failed.append(seed)
            history.say(f"FAILED: {violation}")
        history.down("shop")
    print(f"{arguments.histories - len(failed)} histories passed; failed seeds: {failed}")
    return int(bool(failed))


if __name__ == "__main__":
    sys.exit(main())
