#!/usr/bin/env python3
"""Places numbered orders in the shop, and later checks each one that was acknowledged."""

import argparse
import http.client
import json
import signal
import socket
import ssl
import sys
import time
from pathlib import Path
from urllib.parse import urlsplit

TIMEOUT_S = 120


class Shop:
    """The shop behind a URL. Each request has a new connection, and none is repeated."""

    def __init__(self, url: str, address: str | None, ca_file: str | None) -> None:
        parts = urlsplit(url)
        self.host = parts.hostname or ""
        self.is_secure = parts.scheme == "https"
        self.address = (address or self.host, parts.port or (443 if self.is_secure else 80))
        self.context = ssl.create_default_context(cafile=ca_file)

    def request(self, method: str, path: str, body: bytes | None = None) -> bytes:
        """Returns the body of a successful answer, or raises OSError."""
        connection = http.client.HTTPConnection(self.host)
        try:
            connection.sock = socket.create_connection(self.address, TIMEOUT_S)
            if self.is_secure:
                connection.sock = self.context.wrap_socket(connection.sock, server_hostname=self.host)
            connection.request(method, path, body)
            response = connection.getresponse()
            content = response.read()
        except http.client.HTTPException as error:
            raise OSError(repr(error)) from error
        finally:
            connection.close()

        if response.status >= 300:
            raise OSError(f"status {response.status}")
        return content


def content_of(number: int) -> bytes:
    """Returns the file that belongs to an order."""
    return f"order {number}\n".encode() * 50


def write(shop: Shop, journal: Path, rate: float, duration_s: float) -> int:
    """Places orders until SIGTERM or the end of the duration. Fails if a request has failed."""
    deadline = time.monotonic() + duration_s
    signals: list[int] = []
    signal.signal(signal.SIGTERM, lambda number, _frame: signals.append(number))

    # Numbers from the clock do not repeat those of an earlier run.
    number = time.time_ns() // 1000
    acknowledged = failed = 0
    with journal.open("a", buffering=1) as file:
        while not signals and time.monotonic() < deadline:
            number += 1
            try:
                shop.request("PUT", f"/orders/{number}", content_of(number))
            except OSError as error:
                failed += 1
                print(f"{time.strftime('%T')} order {number}: {error}", file=sys.stderr)
            else:
                acknowledged += 1
                print(number, file=file)
            time.sleep(1 / rate)

    print(f"{acknowledged} acknowledged, {failed} failed")
    return int(failed > 0)


def check(shop: Shop, journal: Path, files_max: int | None = None) -> int:
    """Fails unless the journal has orders, and each of them has its row and its file.

    With `files_max`, only the files of that many of the newest orders are fetched.
    """
    numbers = [int(line) for line in journal.read_text().split()]
    rows = set(json.loads(shop.request("GET", "/orders")))
    fetched = set(numbers[::-1][:files_max])

    lost = 0
    for number in numbers:
        try:
            is_whole = number not in fetched or shop.request("GET", f"/uploads/{number}.txt") == content_of(number)
        except OSError:
            is_whole = False
        if not is_whole or number not in rows:
            lost += 1
            print(f"order {number}: row {number in rows}, file {is_whole}", file=sys.stderr)

    print(f"{len(numbers)} checked, {lost} lost")
    return int(lost > 0 or not numbers)


def main() -> int:
    """Runs the command line."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("command", choices=["write", "check"])
    parser.add_argument("url", help="such as https://shop.localhost")
    parser.add_argument("journal", type=Path, help="the file of acknowledged numbers")
    parser.add_argument("--address", help="connect here, and not where the name points")
    parser.add_argument("--ca", help="trust the certificates in this file")
    parser.add_argument("--rate", type=float, default=5, help="orders a second, at most")
    parser.add_argument("--seconds", type=float, default=3600, help="stop writing after this time")
    parser.add_argument("--files", type=int, help="check every row, but only this many of the newest files")
    arguments = parser.parse_args()

    shop = Shop(arguments.url, arguments.address, arguments.ca)
    if arguments.command == "write":
        return write(shop, arguments.journal, arguments.rate, arguments.seconds)
    return check(shop, arguments.journal, arguments.files)


if __name__ == "__main__":
    sys.exit(main())
