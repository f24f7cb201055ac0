"""The simulated machines of a team: two laptops, a private registry, and servers with two accounts."""

import json
import os
import re
import subprocess
import threading
import time
import uuid
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

REGISTRY = "192.0.2.254:5000"
PATIENCE_S = 300
JOBS = int(os.environ.get("TEAM_JOBS", "3"))
SSH_FUNCTIONS = Path(__file__).resolve().parents[4] / "testkit/isopod-cluster-suite/hosts/backup.sh"


class Failure(Exception):
    """A command that has failed, or a promise that does not hold."""


def run(*words: str, stdin: str = "") -> str:
    """Returns a command's output."""
    result = subprocess.run(words, input=stdin, capture_output=True, text=True, timeout=900, check=False)
    if result.returncode != 0:
        raise Failure(f"{' '.join(words)}:\n{(result.stdout + result.stderr)[-2500:]}")
    return result.stdout


def shell(host: str, script: str, stdin: str = "") -> str:
    return run("on", host, "bash", "-ec", script, stdin=stdin)


def patiently(check: Callable[[], object], patience_s: float = PATIENCE_S) -> None:
    deadline = time.monotonic() + patience_s
    while True:
        try:
            check()
            return
        except Failure:
            if time.monotonic() > deadline:
                raise
            time.sleep(1)


class Site:
    """Three servers of a cluster, or two machines with an engine each."""

    def __init__(self, is_cluster: bool) -> None:
        self.is_cluster = is_cluster
        self.servers = ["a", "b", "c"] if is_cluster else ["a", "b"]
        self.dashboard_keys: dict[str, str] = {}
        self.dashboard_start = threading.Lock()
        self.queue = threading.Lock()
        self.slots = threading.Semaphore(JOBS)
        run("hosts", "create", *self.servers, "laptop", "colleague")
        self.addresses = {name: run("hosts", "address", name).strip() for name in self.servers}
        self.admit_people()
        self.start_registry()
        if is_cluster:
            self.start_cluster()

    @contextmanager
    def turn(self, is_alone: bool) -> Iterator[None]:
        """Waits until a step may run. A step that must run alone takes every slot."""
        count = JOBS if is_alone else 1
        # Without the queue, two such steps could each take some slots, and wait for each other.
        with self.queue:
            for _ in range(count):
                self.slots.acquire()
        try:
            yield
        finally:
            self.slots.release(count)

    def admit_people(self) -> None:
        """Lets both laptops use SSH, and gives each server the account `me` and a backup repository."""
        os.environ["HOSTS"] = str(SSH_FUNCTIONS.parent)
        run("bash", "-ec", f". {SSH_FUNCTIONS}; allow_ssh laptop {' '.join(self.servers)}")
        for file in ["/etc/passwd", "/etc/ssh/ssh_config"]:
            shell("colleague", f"cat >{file}", shell("laptop", f"cat {file}"))

        # Each history copies this empty repository, whose key is cheap to derive.
        run("cp", "-r", f"{SSH_FUNCTIONS.parents[3]}/operations/isopod-backup/testdata/repository", "backups")
        for server in self.servers:
            run("bash", "-ec", f". {SSH_FUNCTIONS}; use_repository {server} $PWD/backups")
            shell(
                server,
                """
                echo 'me:*:1000:1000::/var/lib/me:/bin/sh' >>/etc/passwd; echo 'me:*:::::::' >>/etc/shadow
                echo 'me ALL=(ALL) NOPASSWD:ALL' >/etc/sudoers.d/me; echo "127.0.1.1 $(uname -n)" >>/etc/hosts
                echo "Defaults secure_path=$HOSTS_DIR/bin:/usr/sbin:/usr/bin" >>/etc/sudoers.d/me
                install -d -o 1000 -g 1000 /var/lib/me""",
            )
            shell(server, "cat >/etc/ssh/ssh_config", shell("laptop", "cat /etc/ssh/ssh_config"))

    def start_registry(self) -> None:
        """Starts the registry, and gives every machine the image `box`. Only the laptop logs in."""
        run(
            "bash",
            "-ec",
            f"""
            openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=registry -keyout tls.key \\
                -out tls.crt -addext subjectAltName=IP:{REGISTRY.split(":")[0]} -addext basicConstraints=CA:FALSE
            mkdir -p box/bin box/tmp; cp /bin/busybox box/bin
            for name in sh cat httpd sleep test wc wget; do ln -s busybox box/bin/$name; done""",
        )
        # The bcrypt hash of `hush`.
        Path("users").write_text("me:$2y$04$X8jJM9NHiaTDs1CefJbx4uhDVZdmnC4422R01GOoZHHRKQuerGkhW\n")
        Path("registry.json").write_text(
            json.dumps(
                {
                    "version": "0.1",
                    "storage": {"filesystem": {"rootdirectory": "/run/registry"}},
                    "auth": {"htpasswd": {"realm": "team", "path": "users"}},
                    "http": {"addr": REGISTRY, "tls": {"certificate": "tls.crt", "key": "tls.key"}},
                }
            )
        )
        run("sh", "-c", "docker-registry serve registry.json >registry.log 2>&1 &")

        for host in ["laptop", "colleague", *self.servers]:
            shell(host, f"install -D tls.crt /etc/docker/certs.d/{REGISTRY}/ca.crt")
            if host == "laptop":
                shell(host, "tar -C box -c . | isopod import -c 'ENV PATH=/bin' - box; isopod save box >box.tar")
            else:
                shell(host, "isopod load <box.tar")
        patiently(lambda: shell("laptop", f"isopod login -u me --password-stdin {REGISTRY}", "hush"))

    def start_cluster(self) -> None:
        """Starts the servers. Server c gets no pods, so that it can be cut off without moving any."""
        flags = [
            "--token=secret",
            # Other tests may starve a leader for seconds.
            "--etcd-arg=heartbeat-interval=1000",
            "--etcd-arg=election-timeout=8000",
            "--disable=metrics-server",
            "--kubelet-arg=eviction-hard=nodefs.available<1Mi",
            "--kubelet-arg=image-gc-high-threshold=100",
        ]
        for server in self.servers:
            joining = [] if server == "a" else [f"--server=https://{self.addresses['a']}:6443"]
            run("hosts", "service", server, "isopod", "server", *flags, *joining)
        self.await_cluster()
        shell("a", "isopod kubectl cordon c")

    def await_cluster(self) -> None:
        patiently(lambda: shell("c", "isopod kubectl wait --for=condition=Ready node/a node/b node/c"))

    def dashboard(self, server: str, application: str, is_on_cluster: bool, change: Mapping[str, object]) -> None:
        """Makes a change as the page of a server's dashboard does. That is started on first use."""

        def call(route: str, key: str, *flags: str) -> str:
            curl = ["curl", "-sS", "--fail-with-body", "-H", f"Authorization: Bearer {key}", *flags]
            return run("on", server, *curl, f"http://127.0.0.1:7070/api/{route}")

        with self.dashboard_start:
            if server not in self.dashboard_keys:
                run("hosts", "service", server, "sh", "-c", "exec isopod dashboard --port 7070 >/run/link 2>&1")
                patiently(lambda: shell(server, "grep http: /run/link"))
                token = re.findall("[0-9a-f]{64}", shell(server, "cat /run/link"))[0]
                self.dashboard_keys[server] = json.loads(call("login", token, "--json", "{}"))["key"]
        key = self.dashboard_keys[server]
        operation = f"{'cluster' if is_on_cluster else 'engine'}/v1/operations/{uuid.uuid4()}"
        request = {"application": application, "change": change, "scope": {"cluster": is_on_cluster}}
        call(f"site/{operation}", key, "--request", "PUT", "--json", json.dumps(request))
        deadline = time.monotonic() + PATIENCE_S
        while not (verdict := json.loads(call(f"site/{operation}", key))["verdict"]) and time.monotonic() < deadline:
            time.sleep(0.2)
        if not verdict or verdict["problem"]:
            raise Failure(f"the dashboard's {change} has the verdict {verdict}")
