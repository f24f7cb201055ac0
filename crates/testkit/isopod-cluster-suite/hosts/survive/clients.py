"""Clients that write numbers through all machines, and check those that were acknowledged."""

import contextlib
import http.client
import itertools
import json
import socket
import threading
import time
from abc import ABC, abstractmethod
from pathlib import Path

MACHINES = (1, 2, 3)
CONNECT_TIMEOUT_S = 10
# Long, so that a late acknowledgement from a frozen or paused primary is still recorded.
ANSWER_TIMEOUT_S = 300
# The most unanswered writes of one client through one machine. Older ones may hang for good, and do not count.
WAITING_MAX, WAITING_S = 4, 60
FAILURES = (OSError, ValueError, http.client.HTTPException)


class Client(ABC):
    """The writer of one store. Its journal outlives a run, so that the next one checks it too."""

    name: str
    port: int
    interval_s: float

    def __init__(self) -> None:
        self.journal = Path(f"{self.name}.acknowledged")
        self.journal.touch()
        # The times at which each acknowledged write was sent and answered.
        self.times: list[tuple[float, float]] = []

    @abstractmethod
    def write(self, machine: int, number: int) -> None:
        """Returns only if the application has acknowledged the number."""

    @abstractmethod
    def read(self, machine: int) -> set[int]:
        """Returns the numbers that the application has."""

    def run(self) -> None:
        """Writes for ever, also through machines that are cut off from the others."""
        attempts: list[tuple[int, float, threading.Thread]] = []
        for machine in itertools.cycle(MACHINES):
            now = time.monotonic()
            attempts = [(to, sent, it) for to, sent, it in attempts if it.is_alive() and now - sent < WAITING_S]
            if sum(to == machine for to, _, _ in attempts) < WAITING_MAX:
                attempt = threading.Thread(target=self._attempt, args=(machine,), daemon=True)
                attempt.start()
                attempts.append((machine, now, attempt))
            time.sleep(self.interval_s)

    def _attempt(self, machine: int) -> None:
        with contextlib.suppress(*FAILURES):
            self.write_next(machine)

    def write_next(self, machine: int) -> None:
        """Writes a new number, and records it once it is acknowledged."""
        number = time.time_ns() // 1000
        sent = time.monotonic()
        self.write(machine, number)
        with self.journal.open("a") as file:
            file.write(f"{number}\n")
        self.times.append((sent, time.monotonic()))

    def acknowledged(self) -> set[int]:
        """Returns the journal."""
        return {int(line) for line in self.journal.read_text().split()}

    def has_written_since(self, moment: float) -> bool:
        """Reports whether two writes that were sent after a moment have been acknowledged."""
        return sum(sent > moment for sent, _ in self.times) > 1

    def outage_s(self, since: float) -> float:
        """Returns the longest time without an acknowledgement."""
        answers = sorted(answered for _, answered in self.times if answered > since)
        return max(later - earlier for earlier, later in itertools.pairwise([since, *answers]))

    def connect(self, machine: int) -> socket.socket:
        """Opens a connection, which ends soon if its other end has lost power and returned."""
        connection = socket.create_connection((f"192.0.2.10{machine}", self.port), CONNECT_TIMEOUT_S)
        connection.settimeout(ANSWER_TIMEOUT_S)
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for option, value in (socket.TCP_KEEPIDLE, 5), (socket.TCP_KEEPINTVL, 5), (socket.TCP_KEEPCNT, 60):
            connection.setsockopt(socket.IPPROTO_TCP, option, value)
        return connection

    def request(self, machine: int, method: str, path: str, body: bytes | None = None) -> bytes:
        """Returns the body of a successful answer. A missing page is empty."""
        with contextlib.closing(http.client.HTTPConnection("shop.localhost")) as connection:
            connection.sock = self.connect(machine)
            connection.request(method, path, body)
            response = connection.getresponse()
            if (method, response.status) == ("GET", 404):
                return b""
            if response.status >= 300:
                raise OSError(f"status {response.status}")
            return response.read()


class Shop(Client):
    """An order is a row in PostgreSQL and an uploaded file."""

    name, port, interval_s = "shop", 8080, 4

    def __init__(self) -> None:
        super().__init__()
        # Fetching every file after every fault would take most of a run.
        self.whole_files: set[int] = set()

    def write(self, machine: int, number: int) -> None:
        """Places an order."""
        self.request(machine, "PUT", f"/orders/{number}", b"%d\n" % number * 50)

    def read(self, machine: int) -> set[int]:
        """Returns the orders that have their row and their file."""
        rows = set(json.loads(self.request(machine, "GET", "/orders")))
        for number in rows - self.whole_files:
            if self.request(machine, "GET", f"/uploads/{number}.txt") == b"%d\n" % number * 50:
                self.whole_files.add(number)
        return rows & self.whole_files


class Redis(Client):
    """The shop's worker empties the queue, so this writes to a key of its own."""

    name, port, interval_s = "redis", 6379, 1

    def write(self, machine: int, number: int) -> None:
        """Appends to the key."""
        with self.connect(machine) as connection:
            connection.sendall(b"APPEND numbers ,%d\r\n" % number)
            if not connection.recv(100).startswith(b":"):
                raise OSError("no acknowledgement")

    def read(self, machine: int) -> set[int]:
        """Reads the key."""
        with self.connect(machine) as connection, connection.makefile("rb") as answer:
            connection.sendall(b"GET numbers\r\n")
            header = answer.readline()
            if header == b"$-1\r\n":
                return set()
            if not header.startswith(b"$"):
                raise OSError("no value")
            return {int(number) for number in answer.readline().split(b",")[1:]}


class Notes(Client):
    """The SQLite application."""

    name, port, interval_s = "sqlite", 8000, 1

    def write(self, machine: int, number: int) -> None:
        """Inserts a row."""
        self.request(machine, "PUT", f"/{number}")

    def read(self, machine: int) -> set[int]:
        """Lists the rows."""
        return set(json.loads(self.request(machine, "GET", "/")))
