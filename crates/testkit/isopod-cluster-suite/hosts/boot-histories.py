#!/usr/bin/env python3
"""Cuts the power of three servers and an agent, and boots them with wrong clocks and the faults of boot.sh.

The faults end in any order. The cluster must then heal without a command. Run it in an empty
directory under `scripts/hosts.sh isolate`. ISOPOD_TEST_SEED is the first seed, and
ISOPOD_TEST_SEEDS their number. Each history begins where the last one has ended.
Wrong clocks need x86-64 and a program with symbols; ISOPOD_TEST_CLOCKS=0 leaves them out.
ISOPOD_TEST_SERVER_FLAGS adds flags, such as slower timers of Raft for a busy machine.
"""

import base64
import http.client
import json
import os
import platform
import random
import re
import ssl
import subprocess
import sys
import time
from functools import partial
from pathlib import Path

import shifted_clock

SERVERS = ["a", "b", "c"]
MACHINES = SERVERS + ["n"]
BOOT = str(Path(__file__).with_name("boot.sh"))
HOSTS = Path(os.environ["HOSTS_DIR"])
HAS_CLOCKS = platform.machine() == "x86_64" and os.environ.get("ISOPOD_TEST_CLOCKS") != "0"
# Two years are beyond a certificate's life, and two hours are a hardware clock in local time.
CLOCK_OFFSETS_S = [-730 * 86400, -7200, 7200, 730 * 86400]
# Generous, so that a slow machine is not taken for a cluster that never heals. The real time is printed.
PATIENCE_S = 240
JOBS = "/apis/batch/v1/namespaces/default/jobs"


class Unhealthy(Exception):
    pass


def run(*words):
    return subprocess.run(words, check=True, capture_output=True, text=True, timeout=120).stdout


class Api:
    """A client with a server's own kubeconfig. Polling with kubectl would cost more than the cluster."""

    def __init__(self, host, number):
        kubeconfig = (HOSTS / host / "lib/isopod/cluster/kubeconfig").read_text()
        pem = {key: base64.b64decode(it).decode() for key, it in re.findall(r"([\w-]+)-data: (\S+)", kubeconfig)}
        Path("client.pem").write_text(pem["client-certificate"] + pem["client-key"])
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        tls.load_verify_locations(cadata=pem["certificate-authority"])
        tls.load_cert_chain("client.pem")
        self.host = host
        self.connection = http.client.HTTPSConnection(f"192.0.2.{number}", 6443, context=tls, timeout=10)

    def call(self, path, method="GET", body=None):
        try:
            self.connection.request(method, path, body and json.dumps(body), {"Content-Type": "application/json"})
            response = self.connection.getresponse()
            text = response.read().decode()
        except (OSError, http.client.HTTPException) as error:
            raise Unhealthy(f"{self.host}{path}: {error}") from error
        if response.status >= 300:
            raise Unhealthy(f"{self.host}{path}: {text!r}")
        return json.loads(text) if text.startswith("{") else text


def start():
    if HAS_CLOCKS:
        shifted_clock.install()
    run("hosts", "create", *MACHINES)
    for host in MACHINES:
        run("on", host, "sh", "-c", "tar -C /bin -c busybox | isopod import - bb")
        command = ["isopod", "server" if host in SERVERS else "agent", "--token", "secret"]
        if host in SERVERS:
            command += os.environ.get("ISOPOD_TEST_SERVER_FLAGS", "").split()
        if host != "a":
            command += ["--server", "https://192.0.2.1:6443"]
        # The loop stands for systemd's restarts.
        run("hosts", "service", host, "sh", "-c", 'while :; do sh "$@"; sleep 2; done', "sh", BOOT, *command)


def check_nodes(api):
    for node in api.call("/api/v1/nodes")["items"]:
        name = node["metadata"]["name"]
        pid = (HOSTS / name / "pid").read_text().strip()
        # A Node stays Ready for a while after its machine has gone.
        if node["status"]["nodeInfo"]["bootID"] != Path(f"/proc/{pid}/root/run/boot_id").read_text().strip():
            raise Unhealthy(f"{name} has not reported since its boot")
        if node["spec"].get("taints"):
            raise Unhealthy(f"{name} has the taints {node['spec']['taints']}")
    for name in MACHINES:
        api.call(f"/api/v1/nodes/{name}/proxy/healthz")


def check_jobs(api, history):
    """Runs a Job on each node, which needs the controllers, the scheduler, the agent and the engine."""
    jobs = {it["metadata"]["name"]: it["status"] for it in api.call(f"{JOBS}?labelSelector={history}")["items"]}
    for host in MACHINES:
        name = f"{history}-{host}"
        if name not in jobs:
            container = {"name": "a", "image": "bb", "imagePullPolicy": "Never", "command": ["/busybox", "true"]}
            pod = {"restartPolicy": "Never", "nodeSelector": {"kubernetes.io/hostname": host}, "containers": [container]}
            metadata = {"name": name, "labels": {history: ""}}
            api.call(JOBS, "POST", {"metadata": metadata, "spec": {"template": {"spec": pod}}})
            jobs[name] = {}
    if unfinished := [name for name, status in jobs.items() if not status.get("succeeded")]:
        raise Unhealthy(f"the Jobs {unfinished} have not succeeded")


def check_status(numbers):
    run("hosts", "kubeconfig", "a")
    status = json.loads(run("isopod", "cluster", "status", "-o", "json"))
    voters = [it["name"] for it in status["servers"] if it["role"] in ("leader", "follower")]
    addresses = {it["name"]: it["address"] for it in status["nodes"]}
    if status["problems"] or voters != SERVERS or addresses != {it: f"192.0.2.{numbers[it]}" for it in MACHINES}:
        raise Unhealthy(json.dumps(status))


def check_health(numbers, history):
    for host in SERVERS:
        Api(host, numbers[host]).call("/readyz")

    api = Api(SERVERS[-1], numbers[SERVERS[-1]])
    check_nodes(api)
    check_jobs(api, history)
    check_status(numbers)
    api.call(f"{JOBS}?propagationPolicy=Background", "DELETE")


def await_health(numbers, history):
    began = time.monotonic()
    problem = None
    while time.monotonic() - began < PATIENCE_S:
        try:
            check_health(numbers, history)
        except (Unhealthy, FileNotFoundError, subprocess.SubprocessError) as error:
            if str(error) != problem:
                problem = str(error)
                print(f"    {time.monotonic() - began:.0f} s: {problem}", flush=True)
            time.sleep(3)
        else:
            print(f"  {history} is healthy after {time.monotonic() - began:.0f} s", flush=True)
            return
    sys.exit(f"{history} has not healed: {problem}")


def draw_faults(draw, host, number):
    """Prepares a host's next boot, and returns the steps that end its faults."""
    faults = [it for it in ["renamed", "read-only"] if draw.random() < 0.25]
    network = draw.choice([None, "no-address", "no-route", "modem"])
    faults += [network] if network else []
    for fault in faults:
        Path(f"{host}.{fault}").touch()

    ends = [partial(run, "hosts", "readdress", host, str(number))] if network else []
    if "read-only" in faults:
        ends.append(partial(run, "on", host, "mount", "-o", "remount,bind,rw", "/var/lib"))
    offset_s = draw.choice(CLOCK_OFFSETS_S)
    if draw.random() < 0.25 and HAS_CLOCKS:
        faults.append(f"clock{offset_s:+}s")
        shifted_clock.shift(host, offset_s)
        ends.append(partial(shifted_clock.shift, host, 0))
    print(f"  {host} boots at 192.0.2.{number}: {' '.join(faults)}", flush=True)
    return ends


def play(draw, numbers):
    """Cuts the power of some machines, boots them with faults, and ends those. Updates `numbers`."""
    cut = draw.sample(MACHINES, draw.randint(1, len(MACHINES)))
    run("hosts", "power-off", *cut)

    # One server keeps its address, or the machines could not find each other. The pool of
    # addresses is small, so that a machine often gets the former address of another.
    anchor = draw.choice(SERVERS)
    moving = [host for host in cut if host != anchor and draw.random() < 0.5]
    free = sorted(set(range(1, 7)) - {numbers[host] for host in MACHINES if host not in moving})
    numbers.update(zip(moving, draw.sample(free, len(moving))))

    queues = {}
    for host in cut:
        run("hosts", "readdress", host, str(numbers[host]))
        steps = draw_faults(draw, host, numbers[host])
        if draw.random() < 0.2:
            steps.append(partial(run, "sh", "-c", f"hosts power-off {host} && hosts power-on {host}"))
        queues[host] = [partial(run, "hosts", "power-on", host)] + draw.sample(steps, len(steps))

    while waiting := [host for host in cut if queues[host]]:
        # Now and then the faults last long enough for a whole start and an election.
        time.sleep(draw.uniform(0, 20 if draw.random() < 0.1 else 3))
        host = draw.choice(waiting)
        queues[host].pop(0)()
        # A fault must have begun before it can end. boot.sh then removes the fault's file.
        while any(Path().glob(f"{host}.*")):
            time.sleep(0.1)


def main():
    # Each machine is at 192.0.2.NUMBER.
    numbers = {host: index + 1 for index, host in enumerate(MACHINES)}
    start()
    await_health(numbers, "start")

    first = int(os.environ.get("ISOPOD_TEST_SEED", "1"))
    for seed in range(first, first + int(os.environ.get("ISOPOD_TEST_SEEDS", "3"))):
        print(f"seed {seed} at {time.strftime('%T')}", flush=True)
        play(random.Random(seed), numbers)
        await_health(numbers, f"seed-{seed}")


main()
