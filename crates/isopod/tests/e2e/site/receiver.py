#!/usr/bin/env python3
"""Prints what arrives at a webhook on port 8000, and at a mail server with STARTTLS on port 587."""

import email
import socket
import ssl
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer


class Hook(BaseHTTPRequestHandler):
    """Accepts any request."""

    def do_POST(self) -> None:
        """Prints the path and the body."""
        print(self.path, self.rfile.read(int(self.headers.get("Content-Length", 0))).decode(), flush=True)
        self.send_response_only(204)
        self.end_headers()

    do_GET = do_POST


def take_mail(connection: socket.socket) -> None:
    """Serves one client, and prints the text of its message."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain("mail.crt", "mail.key")
    lines = connection.makefile("rb")
    connection.sendall(b"220 ready\r\n")
    while (command := lines.readline().strip()) not in (b"", b"QUIT"):
        if command == b"STARTTLS":
            connection.sendall(b"220 go on\r\n")
            connection = context.wrap_socket(connection, server_side=True)
            lines = connection.makefile("rb")
            continue
        if command == b"DATA":
            connection.sendall(b"354 go on\r\n")
            message = email.message_from_bytes(b"".join(iter(lines.readline, b".\r\n")))
            print("mail", message.get_payload(decode=True).decode(), flush=True)
        connection.sendall(b"250 AUTH PLAIN\r\n")


threading.Thread(target=HTTPServer(("", 8000), Hook).serve_forever).start()
listener = socket.create_server(("", 587))
while True:
    threading.Thread(target=take_mail, args=listener.accept()[:1]).start()
