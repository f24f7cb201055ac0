"""A stand-in for Elasticsearch's bulk API on loopback. It prints each document's message."""

import json
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


class Handler(BaseHTTPRequestHandler):
    # The plugin garbles some of its batches when the server closes each connection, under dockerd too.
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self) -> None:
        license = {"type": "basic", "status": "active"}
        self.reply({"version": {"number": "7.17.5"}, "license": license})

    def do_POST(self) -> None:
        # Each document follows a line with its action.
        documents = self.rfile.read(int(self.headers["Content-Length"])).splitlines()[1::2]
        for document in documents:
            print(json.loads(document)["message"], flush=True)
        self.reply({"items": [{"create": {"status": 201}}] * len(documents)})

    def reply(self, body: object) -> None:
        text = json.dumps(body).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)


ThreadingHTTPServer(("127.0.0.1", 9200), Handler).serve_forever()
