#!/usr/bin/env python3
"""Cuts the power of three servers and an agent, and boots them with the faults of boot.sh.

The faults end in any order. The cluster must then heal without a command. Run it in an empty
directory under `scripts/hosts.sh isolate`. ISOPOD_TEST_SEED is the first seed, and
ISOPOD_TEST_SEEDS their number. Each history begins where the last one has ended.
ISOPOD_TEST_CLOCKS=1 adds wrong clocks, whose emulator is too slow for an unoptimised build.
"""

import json
import os
import random
import subprocess
import sys
import time
from pathlib import Path

SERVERS = ["a", "b", "c"]
MACHINES = SERVERS + ["n"]
BOOT = str(Path(__file__).with_name("boot.sh"))
# It only tells a cluster that never heals from a slow machine. The time is printed.
PATIENCE_S = 240


def run(*words):
    return subprocess.run(words, check=True, capture_output=True, text=True, timeout=120).stdout


def start():
    run("hosts", "create", *MACHINES)
    for host in MACHINES:
        command = ["isopod", "server" if host in SERVERS else "agent", "--token", "secret"]
        if host != "a":
            command += ["--server", "https://192.0.2.1:6443"]
        # The loop stands for systemd's restarts.
        run("hosts", "service", host, "sh", "-c", 'while :; do sh "$@"; sleep 2; done', "sh", BOOT, *command)


def problem(numbers):
    """Returns what is not healthy yet."""
    run("hosts", "kubeconfig", "a")
    status = json.loads(run("isopod", "cluster", "status", "-o", "json"))
    voters = [it["name"] for it in status["servers"] if it["role"] in ("leader", "follower")]
    addresses = {it["name"]: it["address"] for it in status["nodes"]}
    if status["problems"] or voters != SERVERS or addresses != {it: f"192.0.2.{numbers[it]}" for it in MACHINES}:
        return json.dumps(status)

    # A Node stays Ready for a while after its machine has gone.
    for node in json.loads(run("isopod", "kubectl", "get", "nodes", "-o", "json"))["items"]:
        name = node["metadata"]["name"]
        if node["status"]["nodeInfo"]["bootID"] != run("on", name, "cat", "/proc/sys/kernel/random/boot_id").strip():
            return f"{name} has not reported since its boot"
        run("isopod", "kubectl", "get", "--raw", f"/api/v1/nodes/{name}/proxy/healthz")
    return None


def await_health(numbers):
    began = time.monotonic()
    while True:
        try:
            found = problem(numbers)
        except subprocess.SubprocessError as error:
            found = f"{error} {error.stderr}"
        waited_s = time.monotonic() - began
        if found is None:
            print(f"  healthy after {waited_s:.0f} s", flush=True)
            return
        if waited_s > PATIENCE_S:
            sys.exit(f"the cluster has not healed: {found}")
        time.sleep(2)


def draw_faults(draw, host, number):
    """Prepares a host's next boot, and returns the commands that end its faults."""
    faults = [it for it in ["renamed", "read-only", "clock"] if draw.random() < 0.25]
    if not os.environ.get("ISOPOD_TEST_CLOCKS"):
        faults = [it for it in faults if it != "clock"]
    network = draw.choice([None, "no-address", "no-route", "modem"])
    faults += [network] if network else []
    for fault in faults:
        Path(f"{host}.{fault}").write_text(draw.choice(["-730d", "+730d"]) if fault == "clock" else "")
    print(f"  {host} boots at 192.0.2.{number}: {' '.join(faults)}", flush=True)

    ends = [["hosts", "readdress", host, str(number)]] if network else []
    if "read-only" in faults:
        ends.append(["on", host, "mount", "-o", "remount,bind,rw", "/var/lib"])
    if "clock" in faults:
        ends.append(["sh", "-c", f"echo +0d >{host}.clock"])
    return ends


def play(draw, numbers):
    cut = draw.sample(MACHINES, draw.randint(1, len(MACHINES)))
    run("hosts", "power-off", *cut)

    # One server keeps its address, or the machines could not find each other. The pool is small,
    # so that they often get each other's.
    anchor = draw.choice(SERVERS)
    moving = [host for host in cut if host != anchor and draw.random() < 0.5]
    free = sorted(set(range(1, 7)) - {numbers[host] for host in MACHINES if host not in moving})
    numbers.update(zip(moving, draw.sample(free, len(moving))))

    queues = {}
    for host in cut:
        run("hosts", "readdress", host, str(numbers[host]))
        steps = draw_faults(draw, host, numbers[host])
        if draw.random() < 0.2:
            steps.append(["sh", "-c", f"hosts power-off {host} && hosts power-on {host}"])
        queues[host] = [["hosts", "power-on", host]] + draw.sample(steps, len(steps))

    while waiting := [host for host in cut if queues[host]]:
        time.sleep(draw.uniform(0, 3))
        host = draw.choice(waiting)
        run(*queues[host].pop(0))
        # A fault must have begun before it can end.
        while any(file.suffix != ".clock" for file in Path().glob(f"{host}.*")):
            time.sleep(0.1)


def main():
    numbers = {host: index + 1 for index, host in enumerate(MACHINES)}
    start()
    await_health(numbers)

    first = int(os.environ.get("ISOPOD_TEST_SEED", "1"))
    for seed in range(first, first + int(os.environ.get("ISOPOD_TEST_SEEDS", "3"))):
        print(f"seed {seed}", flush=True)
        play(random.Random(seed), numbers)
        await_health(numbers)


main()
