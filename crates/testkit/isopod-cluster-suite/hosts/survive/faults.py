"""Takes the shop and a SQLite application through 36 faults, and fails if a write is lost.

It runs in the directory of the machines that setup.sh has started. Each fault adds its outages to
the file `outages`, and a second run goes on after the last of them.
"""

import contextlib
import json
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from clients import FAILURES, MACHINES, Client, Notes, Redis, Shop
from steps import describe_steps

PATIENCE_S = 900
# Long enough for DRBD, the store and the node's Lease to notice.
FAULT_MIN_S = 15
OUTAGES = Path("outages")
UNCORDON = "eventually isopod kubectl uncordon v$p"


@dataclass(frozen=True)
class Fault:
    """Shell commands, in which $v is the victim, $p the machine with the other copy, and $t the third."""

    begin: str
    end: str = "hosts heal"
    # Whether the primary is drained first, which leaves it as the cordoned standby.
    follows_drain: bool = False
    # Whether the applications must serve while it lasts.
    is_survivable: bool = True


def cut(*links: str) -> str:
    """Returns the command that drops packets. The link "vp" is that from $v to $p."""
    rules = (f'"iifname {{tap${a}, port${a}}} oifname {{tap${b}, port${b}}}"' for a, b in map(tuple, links))
    return f"drop {' '.join(rules)}"


FAULTS = {
    "killed": Fault("machine_off $v", "machine_on $v"),
    "paused": Fault("machine_signal STOP $v", "machine_signal CONT $v"),
    "disk fails": Fault("vm_break_disk $v", "machine_off $v; vm_new_disk $v; machine_on $v"),
    "disk hangs": Fault("vm_limit_disk $v 1", "vm_limit_disk $v 0"),
    "file system fails": Fault("break_file_system $v notes.db"),
    "killed after a drain": Fault("machine_off $v", f"machine_on $v; {UNCORDON}", follows_drain=True),
    "disk hangs after a drain": Fault("vm_limit_disk $v 1", f"vm_limit_disk $v 0; {UNCORDON}", follows_drain=True),
    "isolated": Fault(cut("vp", "pv", "vt", "tv")),
    "cannot send": Fault(cut("vp", "vt")),
    "cannot receive": Fault(cut("pv", "tv")),
    "cut from its peer": Fault(cut("vp", "pv")),
    "cut from the third": Fault(cut("vt", "tv")),
    "cannot send to its peer": Fault(cut("vp")),
    "DRBD's ports blocked": Fault("drop 'tcp dport 7700-7799' 'tcp sport 7700-7799'"),
    "all isolated": Fault(cut("vp", "pv", "vt", "tv", "pt", "tp"), is_survivable=False),
    "all lose power": Fault("machine_off 1 2 3", "machine_on 1 2 3", is_survivable=False),
}

# The faults that no primary outlives.
FATAL = ["killed", "paused", "disk fails", "disk hangs", "isolated", "cannot send", "cannot receive"]
# The faults of one link, after which the victim still reaches another machine.
PARTIAL = ["cut from its peer", "cut from the third", "cannot send to its peer"]

# Each entry is a fault, and the project and the role of its victim.
PLAN = [
    ("file system fails", "notes", "primary"),
    *((name, "shop", "primary") for name in ["killed", "disk hangs after a drain", "killed after a drain"]),
    *((name, "shop", "standby") for name in [*FATAL, *PARTIAL, "DRBD's ports blocked", "all isolated"]),
    ("all lose power", "shop", "primary"),
    *((name, "shop", "primary") for name in [*(it for it in FATAL if it != "killed"), *PARTIAL]),
    *((name, "notes", "primary") for name in [*PARTIAL, *FATAL]),
]


def shell(script: str) -> str:
    """Runs commands with the functions of replicas.sh."""
    return subprocess.check_output(["sh", "-ec", f'. "$HOSTS/replicas.sh"; {script}'], text=True)


def wait(what: str, condition: Callable[[], bool]) -> None:
    """Polls a condition, which may fail while machines return."""
    deadline = time.monotonic() + PATIENCE_S
    while time.monotonic() < deadline:
        with contextlib.suppress(subprocess.CalledProcessError, *FAILURES):
            if condition():
                return
        time.sleep(2)
    sys.exit(f"not within {PATIENCE_S} s: {what}\n{shell('describe_nodes || :')}")


def groups() -> dict[str, Any]:
    """Returns the groups of volumes by their projects."""
    return {it["name"].split("/")[0]: it for it in json.loads(shell("isopod cluster volumes list -o json"))}


def await_writes(clients: list[Client]) -> None:
    """Waits until every store takes new writes."""
    now = time.monotonic()
    wait("writes", lambda: all(client.has_written_since(now) for client in clients))


def await_health(clients: list[Client]) -> None:
    """Waits for two copies of everything. It asks DRBD too, since the cluster's status may lag behind."""
    check = """isopod cluster status --check >/dev/null 2>&1
        for each in 1 2 3; do vm $each 'cat /proc/drbd || :' 2>/dev/null; done"""

    def is_healthy() -> bool:
        return shell(check).count("UpToDate/UpToDate") == 2 * len(groups())

    wait("two copies", is_healthy)
    await_writes(clients)
    wait("two copies", is_healthy)


def verify(client: Client) -> int:
    """Ends the run if an acknowledged write is missing. Returns the number of acknowledged writes."""
    expected = client.acknowledged()

    # Only a failed read is repeated. An answer that lacks a write is a loss.
    def has_all() -> bool:
        if lost := expected - client.read(MACHINES[0]):
            sys.exit(f"{client.name} has lost {sorted(lost)}")
        return True

    wait(f"an answer of {client.name}", has_all)
    return len(expected)


def inject(clients: list[Client], name: str, project: str, role: str) -> str:
    """Begins and ends one fault, and returns its line of the report."""
    fault = FAULTS[name]
    if fault.follows_drain:
        drained = groups()[project]["primary"]
        shell(f"drain {drained[1:]}")
        wait("the handover", lambda: groups()[project]["standby"] == drained and groups()[project]["copies"] == 2)
        await_writes(clients)

    before = groups()
    victim = int(before[project][role][1:])
    peer = int(before[project]["standby" if role == "primary" else "primary"][1:])
    variables = f"v={victim} p={peer} t={1 + 2 + 3 - victim - peer}"

    began, began_at = time.monotonic(), time.time()
    shell(f"{variables}; {fault.begin}")
    time.sleep(FAULT_MIN_S)
    if fault.is_survivable:
        await_writes(clients)
    served_at = time.time()
    shell(f"{variables}; {fault.end}")
    await_health(clients)

    steps = describe_steps(shell, project, began_at, served_at)
    outages = ", ".join(f"{client.name} {client.outage_s(began):.0f} s" for client in clients)
    count = sum(verify(client) for client in clients)
    moved = [key for key, group in sorted(groups().items()) if group["primary"] != before[key]["primary"]]
    if role == "primary" and name not in PARTIAL and fault.is_survivable and project not in moved:
        sys.exit(f"{project} has not failed over, so the fault has had no effect: {name}")
    return f"v{victim}, {role} of {project}\t{name}\t{outages}\t{steps}\tfailed over: {moved}\t{count} writes kept"


def main() -> None:
    """Runs the faults that have no line yet."""
    shop = Shop()
    clients = [shop, Redis(), Notes()]
    for client in clients:
        threading.Thread(target=client.run, daemon=True).start()
    await_health(clients)

    OUTAGES.touch()
    for entry in PLAN[len(OUTAGES.read_text().splitlines()) :]:
        line = inject(clients, *entry)
        with OUTAGES.open("a") as file:
            print(line, file=file)
        print(line, flush=True)

    # The last check fetches every file again.
    shop.whole_files.clear()
    count = sum(verify(client) for client in clients)
    print(f"{len(PLAN)} faults, {count} acknowledged writes, none lost")


if __name__ == "__main__":
    main()
