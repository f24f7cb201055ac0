#!/usr/bin/env python3
"""outage.py engine|cluster RUNS: requests a site during good and crashing releases.

It runs inside `scripts/hosts.sh isolate`. The site listens at once, so isopod causes all of the wait.
"""

import http.client
import os
import shutil
import statistics
import subprocess
import sys
import time
from pathlib import Path

PROJECT = """
services:
  web:
    image: base
    init: true
    restart: unless-stopped
    command: /busybox sh -c '{start} && echo {version} >/data/index.html && exec /busybox httpd -f -h /data'
    volumes: ["data:/data"]
    healthcheck: {{test: [CMD, /busybox, wget, -qO-, "http://127.0.0.1/"]}}
    x-isopod: {{domain: site.test, port: 80, tls: "off"}}
volumes: {{data: {{}}}}
"""
# The first host of scripts/hosts.sh.
ADDRESS = "192.0.2.1"
PAUSE_S = 0.05


def visit():
    """Returns the site's version, or None if the request fails."""
    connection = http.client.HTTPConnection(ADDRESS, timeout=60)
    try:
        connection.request("GET", "/", headers={"Host": "site.test"})
        response = connection.getresponse()
        return int(response.read()) if response.status == 200 else None
    except (OSError, http.client.HTTPException):
        return None
    finally:
        connection.close()


def release(flags, version, crashes):
    """Returns the longest time without an answer, and the number of failed requests."""
    Path("compose.yaml").write_text(PROJECT.format(start="false" if crashes else "true", version=version))
    with open("../log", "w") as log:
        command = subprocess.Popen(["on", "server", "isopod", "up", "--wait", *flags], stdout=log, stderr=log)

    longest_s = 0
    failures = 0
    waiting_since = time.monotonic()
    while command.poll() is None:
        answer = visit()
        longest_s = max(longest_s, time.monotonic() - waiting_since)
        time.sleep(PAUSE_S)
        if answer is None:
            failures += 1
        else:
            waiting_since = time.monotonic()

    if (command.returncode != 0) != crashes or visit() != version:
        sys.exit(f"the release has a wrong result:\n{Path('../log').read_text()}")
    return longest_s, failures


def report(title, results, limit_s, may_fail):
    waits_s = [wait_s for wait_s, _ in results]
    failures = sum(count for _, count in results)
    holds = max(waits_s) <= limit_s and (may_fail or failures == 0)
    bar = f"at most {limit_s} s{'' if may_fail else ', none failed'}: {'held' if holds else 'NOT held'}"
    times = f"median {statistics.median(waits_s):5.2f} s, worst {max(waits_s):5.2f} s"
    print(f"  {title:30} {times}, {failures} requests failed  ({bar})")


def main():
    runtime, runs = sys.argv[1:]
    site = Path(os.environ["HOSTS_DIR"]) / "site"
    site.mkdir()
    os.chdir(site)
    archive = shutil.make_archive("../base", "tar", "/bin", "busybox")
    subprocess.run(["hosts", "create", "server"], check=True)
    subprocess.run(["on", "server", "isopod", "import", archive, "base"], stdout=subprocess.DEVNULL, check=True)

    # hosts.sh sets KUBECONFIG, but `up --cluster` starts a local server only if it is unset.
    del os.environ["KUBECONFIG"]
    flags = ["--cluster"] if runtime == "cluster" else []
    release(flags, 0, crashes=False)
    good = []
    crashing = []
    for version in range(1, int(runs) + 1):
        good.append(release(flags, version, crashes=False))
        # A release that crashes is rolled back, so the site must still serve this version.
        crashing.append(release(flags, version, crashes=True))

    report(f"{runtime}: a good release", good, 2, may_fail=False)
    report(f"{runtime}: one that crashes", crashing, 10, may_fail=True)
    print(f"  the load average was {os.getloadavg()[0]:.1f} on {os.cpu_count()} processors")


if __name__ == "__main__":
    main()
