"""A stand-in for GitHub Enterprise Server or GitLab, with the calls that their manuals describe.

It serves the repository /run/host/team/shop.git to the token "sesame". Pull requests are the files
/run/host/pulls/NUMBER, with a state, a branch, a commit and a repository's ID. Statuses are appended
to /run/host/statuses.
"""

import base64
import json
import os
import subprocess
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

ROOT = Path("/run/host")
IS_GITLAB = sys.argv[1] == "gitlab"
API = "/api/v4/projects/team%2Fshop" if IS_GITLAB else "/api/v3/repos/team/shop"
STATES = ["pending", "success", *(["running", "failed"] if IS_GITLAB else ["failure"])]
last_states = {}


def pull(number):
    state, branch, commit, repository = (ROOT / "pulls" / number).read_text().split()
    if IS_GITLAB:
        return {
            "iid": int(number),
            "state": "opened" if state == "open" else "merged",
            "source_branch": branch,
            "sha": commit,
            "source_project_id": int(repository),
            "target_project_id": 1,
        }
    return {
        "number": int(number),
        "state": state,
        "head": {"ref": branch, "sha": commit, "repo": {"id": int(repository)}},
        "base": {"ref": "main", "sha": "", "repo": {"id": 1}},
    }


class Handler(BaseHTTPRequestHandler):
    def answer(self, status, body, kind="application/json"):
        self.send_response(status)
        self.send_header("Content-Type", kind)
        self.send_header("WWW-Authenticate", 'Basic realm="git"')
        self.end_headers()
        self.wfile.write(body if isinstance(body, bytes) else json.dumps(body).encode())

    def serve_git(self, body):
        path, _, query = self.path.partition("?")
        variables = {
            "GIT_PROJECT_ROOT": str(ROOT),
            "GIT_HTTP_EXPORT_ALL": "1",
            "GIT_PROTOCOL": self.headers.get("Git-Protocol", ""),
            "REQUEST_METHOD": self.command,
            "PATH_INFO": path,
            "QUERY_STRING": query,
            "CONTENT_TYPE": self.headers.get("Content-Type", ""),
            "HTTP_CONTENT_ENCODING": self.headers.get("Content-Encoding", ""),
        }
        output = subprocess.check_output(["git", "http-backend"], input=body, env=os.environ | variables)
        head, _, content = output.partition(b"\r\n\r\n")
        self.answer(200, content, head.decode().split("Content-Type: ")[1].splitlines()[0])

    def set_status(self, commit, status):
        state, last = status["state"], last_states.get(commit)
        is_repeated = (last, state) in [("pending", "pending"), ("running", "pending"), ("running", "running")]
        if state not in STATES or (IS_GITLAB and is_repeated):
            return self.answer(400, {"message": "Cannot transition status"})
        if IS_GITLAB and "ref" not in status:
            return self.answer(404, {"message": "404 References for commit Not Found"})

        last_states[commit] = state
        with (ROOT / "statuses").open("a") as file:
            print(json.dumps(status | {"sha": commit}), file=file)
        return self.answer(201, {})

    def do_GET(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        scheme, _, credential = self.headers.get("Authorization", "").partition(" ")
        if scheme == "Basic" and base64.b64decode(credential).endswith(b":sesame"):
            return self.serve_git(body)
        if (scheme, credential) != ("Bearer", "sesame"):
            return self.answer(401, {"message": "Bad credentials"})

        route, _, key = self.path.removeprefix(API).rpartition("/")
        if self.path == API:
            return self.answer(200, {"default_branch": "main"})
        if (route, key) == ("/repository/branches" if IS_GITLAB else "/branches", "main"):
            return self.answer(200, {"name": key})
        if route == ("/merge_requests" if IS_GITLAB else "/pulls"):
            return self.answer(200, pull(key))
        if route == "/statuses":
            return self.set_status(key, json.loads(body))
        return self.answer(404, {"message": "Not Found"})

    do_POST = do_GET


if sys.argv[2:]:
    print(json.dumps(pull(sys.argv[2])))
else:
    ThreadingHTTPServer(("127.0.0.1", 3000), Handler).serve_forever()
