"""The uploads volume and the queue, which the web service and the worker share."""

import os
from pathlib import Path

from redis import Redis

QUEUE = "orders"
UPLOADS = Path("/srv/uploads")
redis = Redis(host="redis")


def save(name: str, content: bytes) -> None:
    """Writes a file that survives a power cut."""
    with (UPLOADS / name).open("wb") as file:
        file.write(content)
        file.flush()
        os.fsync(file.fileno())

    directory = os.open(UPLOADS, os.O_RDONLY)
    try:
        os.fsync(directory)
    finally:
        os.close(directory)
