"""Finds the steps of a failover in the machines' journals."""

import time
from collections.abc import Callable

from clients import MACHINES

# The text by which each step shows in the log of isopod or of the kernel.
STEPS = {
    "new leader": "this member leads",
    "Leases passed on": "passed a Lease on",
    "link lost": "-> NetworkFailure",
    "peer's disk too slow": "-> Timeout",
}
CLAIM = "this node has the only current copy"
# The steps on the machine that has claimed. The kernel names no project, so they may be another's.
STEPS_AFTER_CLAIM = {"mounted": "mounted filesystem", "pod's network up": "entered forwarding state"}


def read_journal(shell: Callable[[str], str], machine: int, since: float) -> list[tuple[float, str]]:
    """Returns a machine's lines with their times on this clock, since the machine's may be a second off."""
    own_time = float(shell(f"vm {machine} 'date +%s.%N'"))
    offset = time.time() - own_time
    text = shell(f"vm {machine} 'journalctl --quiet --boot --output short-unix --since @{since - offset:.0f}'")
    # The further lines of a message are indented.
    lines = (line.partition(" ") for line in text.splitlines() if line[:1].isdigit())
    return [(float(stamp) + offset, message) for stamp, _, message in lines]


def describe_steps(shell: Callable[[str], str], project: str, began_at: float, ended_at: float) -> str:
    """Returns the seconds from the beginning of a fault to the first occurrence of each step."""
    lines = sorted((moment, own, text) for own in MACHINES for moment, text in read_journal(shell, own, began_at))
    first: dict[str, float] = {}
    claimant = None
    for moment, machine, message in lines:
        if not began_at <= moment <= ended_at:
            continue
        if claimant is None and CLAIM in message and f"{project}/" in message:
            claimant = machine
            first["claimed"] = moment - began_at
        for step, text in (STEPS | STEPS_AFTER_CLAIM if machine == claimant else STEPS).items():
            if text in message:
                first.setdefault(step, moment - began_at)
    return ", ".join(f"{step} {seconds:.1f}" for step, seconds in first.items())
