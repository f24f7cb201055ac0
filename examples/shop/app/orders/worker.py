"""Writes a receipt for each order in the queue."""

from orders import storage


def main() -> None:
    """Serves the queue for ever."""
    while True:
        _, number = storage.redis.blpop([storage.QUEUE])
        storage.save(f"{int(number)}.receipt", b"Thank you.\n")


if __name__ == "__main__":
    main()
