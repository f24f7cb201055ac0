"""Pauses machines for a second at a time on saturated processors, and fails if a request does.

It runs in the directory of the machines that setup.sh has started. The caller provides the load.
"""

import itertools
import random
import sys
import threading
import time
from pathlib import Path

from clients import FAILURES, MACHINES, Client, Notes
from faults import await_health, groups, shell, verify

DURATION_S = 3600
SECONDS_BETWEEN_PAUSES = (5, 25)
IDLE_SHARE_MAX = 0.02


class Pages(Notes):
    """The replicas without data, one on each machine. They keep no number."""

    name, port = "pages", 8001

    def write(self, machine: int, number: int) -> None:
        """Requests a page."""
        self.request(machine, "HEAD", f"/?{number}")


class Visitor(threading.Thread):
    """Sends one request after another through each machine in turn, and repeats none."""

    def __init__(self, client: Client) -> None:
        super().__init__(daemon=True)
        self.client = client
        self.failures: list[str] = []

    def run(self) -> None:
        """Requests for ever."""
        for machine in itertools.cycle(MACHINES):
            try:
                self.client.write_next(machine)
            except FAILURES as error:
                self.failures.append(f"{time.strftime('%T')} {self.client.name} through v{machine}: {error!r}")
                print(self.failures[-1], flush=True)
            time.sleep(1)


def processor_ticks() -> tuple[int, int]:
    """Returns the ticks that all processors have been idle, and all ticks: see proc_stat(5)."""
    ticks = [int(field) for field in Path("/proc/stat").read_text().split()[1:9]]
    return ticks[3] + ticks[4], sum(ticks)


def pause_machines() -> tuple[int, int]:
    """Returns the numbers of pauses and of failovers."""
    draws = random.Random(1)
    deadline = time.monotonic() + DURATION_S
    primaries = [groups()["notes"]["primary"]]
    while time.monotonic() < deadline:
        machine = draws.choice(MACHINES)
        # Sending STOP takes a second.
        shell(f"machine_signal STOP {machine}; machine_signal CONT {machine}")
        time.sleep(draws.uniform(*SECONDS_BETWEEN_PAUSES))
        primaries.append(groups()["notes"]["primary"])
    return len(primaries) - 1, sum(before != after for before, after in itertools.pairwise(primaries))


def main() -> None:
    """Runs for the hour."""
    notes = Notes()
    visitors = [Visitor(notes), Visitor(Pages())]
    for visitor in visitors:
        visitor.start()
    await_health([visitor.client for visitor in visitors])

    idle_before, all_before = processor_ticks()
    began = time.monotonic()
    pauses, failovers = pause_machines()
    idle_after, all_after = processor_ticks()
    idle_share = (idle_after - idle_before) / (all_after - all_before)

    requests = sum(len(visitor.client.times) for visitor in visitors)
    longest_s = max(visitor.client.outage_s(began) for visitor in visitors)
    print(f"{idle_share:.1%} idle, {pauses} pauses, {failovers} failovers, {verify(notes)} writes kept")
    print(f"{requests} requests answered, with at most {longest_s:.1f} s between two")
    if idle_share > IDLE_SHARE_MAX:
        sys.exit("the processors were not saturated")
    if failed := sum(len(visitor.failures) for visitor in visitors):
        sys.exit(f"{failed} requests failed")
    print("no request failed")


if __name__ == "__main__":
    main()
