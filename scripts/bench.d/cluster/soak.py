"""soak.py isopod|kubernetes SERVERS: the body of cluster-soak.sh, under `scripts/hosts.sh isolate`.

Two CronJobs run beside a rollout each minute. Then come 160 MB of updates, and ten idle minutes.
Each figure is that of the worst server. Memory is the anonymous resident set.
"""

import http.client
import json
import os
import random
import re
import ssl
import subprocess
import sys
import time
from collections import Counter
from pathlib import Path

ROUNDS = int(os.environ.get("SOAK_ROUNDS", "5"))
BURST_BYTES = 160_000_000
UPDATE_BYTES = 100_000
IDLE_S = 600
# The command lines of the API with its store, and of the controllers with the scheduler.
SERVER = re.compile(r"(\S*/)?(isopod server|etcd|kube-apiserver) ")
CONTROLLERS = re.compile(r"(\S*/)?(isopod kube-control|kube-controller-manager|kube-scheduler) ")
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"
CRON_JOBS = "/apis/batch/v1/namespaces/default/cronjobs"
CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"


def run(*words):
    subprocess.run(words, check=True, stdout=subprocess.DEVNULL)


def wait_for(what, condition):
    """Returns the first true value of `condition`, or exits after ten minutes."""
    deadline = time.monotonic() + 600
    cause = ""
    while time.monotonic() < deadline:
        try:
            if value := condition():
                return value
        except (OSError, http.client.HTTPException) as error:
            cause = f": {error}"
        time.sleep(2)
    sys.exit(f"timed out waiting for {what}{cause}")


class Api:
    """A client of the first host's API server, which retries all but invalid requests."""

    def __init__(self, pki):
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        tls.load_verify_locations(pki / "ca.crt")
        tls.load_cert_chain(pki / "admin.crt", pki / "admin.key")
        self.connection = http.client.HTTPSConnection("192.0.2.1", 6443, context=tls, timeout=60)

    def call(self, path, method="GET", body=None):
        def attempt():
            try:
                self.connection.request(method, path, body, {"Content-Type": "application/apply-patch+yaml"})
                response = self.connection.getresponse()
                text = response.read()
            except (OSError, http.client.HTTPException):
                self.connection.close()
                raise
            if response.status in (400, 415, 422):
                sys.exit(f"{path} was refused: {text[:300]!r}")
            if response.status >= 300:
                raise http.client.HTTPException(text[:300])
            return json.loads(text)

        return wait_for(path, attempt)

    def apply(self, collection, name, **fields):
        body = json.dumps({"metadata": {"name": name}, **fields})
        return self.call(f"{collection}/{name}?fieldManager=soak", "PATCH", body)


def start(system, hosts):
    """Creates the hosts, starts a server on each, and returns a client."""
    run("hosts", "create", *hosts)
    for host in hosts:
        run("on", host, "sh", "-c", "tar -C /bin -c busybox | isopod import - bb")
    if system == "kubernetes":
        run("sh", Path(__file__).with_name("kubernetes.sh"), *hosts)
        return Api(Path())

    for host in hosts:
        join = [] if host == "a" else ["--server", "https://192.0.2.1:6443"]
        run("hosts", "service", host, "isopod", "server", "--token", "secret", *join)
    run("hosts", "kubeconfig", "a")
    return Api(Path("a/lib/isopod/cluster/server/pki"))


def pod(*command):
    container = {"name": "a", "image": "bb", "imagePullPolicy": "Never", "command": ["/busybox", *command]}
    return {"containers": [container], "terminationGracePeriodSeconds": 1}


def roll_out(api, number, labels=()):
    """Applies a new revision of the Deployment, and waits until all its replicas are ready."""
    labels = dict(labels, app="web", round=str(number))
    template = {"metadata": {"labels": labels}, "spec": pod("sleep", "1d")}
    spec = {"replicas": 3, "selector": {"matchLabels": {"app": "web"}}, "template": template}
    applied = api.apply(DEPLOYMENTS, "web", apiVersion="apps/v1", kind="Deployment", spec=spec)

    done = dict.fromkeys(["replicas", "updatedReplicas", "readyReplicas"], 3)
    done["observedGeneration"] = applied["metadata"]["generation"]
    wait_for("a rollout", lambda: done.items() <= api.call(f"{DEPLOYMENTS}/web")["status"].items())


def churn(api):
    """Rolls out once a minute, beside one CronJob that succeeds and one that fails."""
    for command in ["true", "false"]:
        job = {"backoffLimit": 0, "template": {"spec": {**pod(command), "restartPolicy": "Never"}}}
        spec = {"schedule": "* * * * *", "jobTemplate": {"spec": job}}
        api.apply(CRON_JOBS, command, apiVersion="batch/v1", kind="CronJob", spec=spec)
    for number in range(ROUNDS):
        end = time.monotonic() + 60
        roll_out(api, number)
        time.sleep(max(0, end - time.monotonic()))
    wait_for("a scheduled run", lambda: api.call(f"{CRON_JOBS}/true")["status"].get("lastSuccessfulTime"))
    api.call(CRON_JOBS, "DELETE")


def burst(api):
    """Writes BURST_BYTES of updates to ten ConfigMaps."""
    draw = random.Random(1)
    for number in range(BURST_BYTES // UPDATE_BYTES):
        data = {"text": draw.randbytes(UPDATE_BYTES // 2).hex()}
        api.apply(CONFIG_MAPS, f"burst-{number % 10}", apiVersion="v1", kind="ConfigMap", data=data)


def processes(pattern):
    """Returns the /proc directories of the processes whose command line matches."""
    found = set()
    for process in Path("/proc").glob("[0-9]*"):
        try:
            if pattern.match((process / "cmdline").read_text().replace("\0", " ")):
                found.add(process)
        except (FileNotFoundError, ProcessLookupError):
            continue
    return found


def by_host(group, file, field):
    """Sums a field of /proc/PID/FILE over the processes of each host."""
    sums = Counter()
    for process in group:
        if not process.exists():
            sys.exit("a server has restarted, which spoils the figures")
        fields = dict(line.split(":", 1) for line in (process / file).read_text().splitlines())
        sums[os.readlink(process / "ns/pid")] += int(fields[field].split()[0])
    return sums


def verdict(value, target):
    return f"  (at most {target}: {'held' if value <= target else 'NOT held'})" if target else ""


def report_memory(title, servers, target_mib=None):
    server_mib = max(by_host(servers, "status", "RssAnon").values()) / 1024
    both_mib = max(by_host(servers | processes(CONTROLLERS), "status", "RssAnon").values()) / 1024
    print(f"    {title:24} {server_mib:5.0f} MiB, {both_mib:.0f} with the controllers{verdict(server_mib, target_mib)}")


def report_writes(title, servers, duration_s, target_gb=None):
    before = by_host(servers, "io", "write_bytes")
    time.sleep(duration_s)
    written = by_host(servers, "io", "write_bytes") - before
    if not written:
        sys.exit("no write was counted: set TMPDIR to a directory on a disk")
    daily_gb = max(written.values()) * 86400 / duration_s / 1e9
    print(f"    {title:24} {daily_gb:5.2f} GB a day{verdict(daily_gb, target_gb)}")


def main():
    system, count = sys.argv[1], int(sys.argv[2])
    is_ours = system == "isopod"
    os.chdir(os.environ["HOSTS_DIR"])
    sys.stdout.reconfigure(line_buffering=True)
    print(f"  {system}, servers: {count}")

    api = start(system, "abc"[:count])
    wait_for("the nodes", lambda: json.dumps(api.call("/api/v1/nodes")).count("KubeletReady") == count)
    time.sleep(30)
    # Listed once, so that a server which restarts, and so frees its memory, fails the run.
    servers = processes(SERVER)
    report_memory("new", servers)
    churn(api)
    report_memory(f"after {ROUNDS} rollouts", servers)
    burst(api)
    report_memory("after the burst", servers)

    # The first half is left to the compactions that the burst has caused.
    time.sleep(IDLE_S / 2)
    target_gb = 0.2 if count == 1 else 0.3
    report_writes("idle writes", servers, IDLE_S / 2, target_gb if is_ours else None)
    report_memory("ten minutes later", servers, 100 if is_ours else None)

    if is_ours:
        # A node that has pods of a compose project renews its Lease more often.
        roll_out(api, ROUNDS, {"isopod.io/project": "shop"})
        time.sleep(15)
        report_writes("with a compose project", servers, 60, target_gb)
        # The second compaction after the burst frees its events, and may come only now.
        report_memory("at the end", servers)


main()
