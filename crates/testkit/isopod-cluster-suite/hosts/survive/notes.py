"""A SQLite application: PUT /NUMBER stores a number, and GET / lists them all."""

import json
import sqlite3
from http.server import BaseHTTPRequestHandler, HTTPServer

database = sqlite3.connect("/data/notes.db", isolation_level=None)
database.executescript(
    "PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL;"
    "CREATE TABLE IF NOT EXISTS notes (number INTEGER PRIMARY KEY)"
)


class Handler(BaseHTTPRequestHandler):
    """Answers one request."""

    timeout = 2

    def do_PUT(self) -> None:
        """Answers once the number is synced."""
        database.execute("INSERT INTO notes VALUES (?)", [int(self.path[1:])])
        self.wfile.write(b"HTTP/1.0 201 Created\r\n\r\n")

    def do_GET(self) -> None:
        """Lists the numbers, or none if the database is damaged."""
        is_sound = database.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
        numbers = [number for (number,) in database.execute("SELECT number FROM notes") if is_sound]
        self.wfile.write(b"HTTP/1.0 200 OK\r\n\r\n" + json.dumps(numbers).encode())


HTTPServer(("", 8000), Handler).serve_forever()
