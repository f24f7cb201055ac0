"""The three ways to a site: the command line, the API and the page. Each fails unless its work succeeds."""

import http.client
import json
import os
import socket
import subprocess
import sys
import uuid
from pathlib import Path

PAGE_TIMER = Path(__file__).resolve().parents[3] / "crates/dashboard/web/node_modules/.tests/timing.mjs"


def replace_ssh():
    """Puts an `ssh` on PATH that runs its command here. A laptop's commands are so timed without the login."""
    ssh = Path("laptop/ssh").absolute()
    ssh.parent.mkdir()
    ssh.write_text('#!/bin/sh\nfor last; do :; done\nexec sh -c "$last"\n')
    ssh.chmod(0o755)
    os.environ["PATH"] = f"{ssh.parent}:{os.environ['PATH']}"


def isopod(*words, cwd=None, text=""):
    """Returns a command's output. In a project's folder it is a laptop's command, and otherwise the server's."""
    host = ["--host", "ssh://server"] if cwd else []
    done = subprocess.run(["isopod", *host, *words], cwd=cwd, input=text, text=True, capture_output=True, check=False)
    if done.returncode != 0:
        sys.exit(f"in {cwd}, isopod {' '.join(words)} failed:\n{done.stdout[-2000:]}{done.stderr[-2000:]}")
    return done.stdout


def request(path, method="GET", body=None):
    """Returns the body of an answer of /v1, over a new connection."""
    connection = http.client.HTTPConnection("site")
    with socket.socket(socket.AF_UNIX) as connection.sock:
        connection.sock.connect("/run/isopod.sock")
        connection.request(method, f"/v1{path}", body and json.dumps(body))
        response = connection.getresponse()
        text = response.read().decode()
    if response.status >= 300:
        sys.exit(f"{method} {path} got {response.status}: {text}")
    return text


def operate(application, change):
    """Submits an operation, and waits for its verdict."""
    path = f"/operations/{uuid.uuid4()}"
    request(path, "PUT", {"application": application, "change": change})
    events = request(f"{path}/events")
    if '"verdict":{"problem":null' not in events:
        sys.exit(f"{change} of {application} failed: {events[-2000:]}")


def time_pages(routes):
    """Returns the median milliseconds from the choice of each page until it shows its data."""
    done = subprocess.run(["node", PAGE_TIMER, *routes], stdout=subprocess.PIPE, text=True, check=True)
    return json.loads(done.stdout)
