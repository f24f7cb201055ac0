"""A stand-in for a managed plugin, of volumes and of logs.

A volume is a directory in /mnt/data, which is bound at /mnt/mounted while containers use it. So its
files reach a container only if the plugin's mounts propagate. Log lines go to /out/CONTAINER.
"""

import http.server
import json
import os
import socketserver
import subprocess
import sys
import threading
import time


def copy_log(fifo, name):
    with open(f"/out{name}", "ab", buffering=0) as out:
        while length := fifo.read(4):
            entry = fifo.read(int.from_bytes(length, "big"))
            # The source takes 8 bytes and the time 10, and a short line follows its tag and length.
            out.write(entry[2:8] + b" " + entry[20:] + b"\n")
    fifo.close()


def answer(method, request):
    name = request.get("Name", "")
    data, mounted = f"/mnt/data/{name}", f"/mnt/mounted/{name}"
    if method == "VolumeDriver.Create":
        os.makedirs(data, exist_ok=True)
        os.makedirs(mounted, exist_ok=True)
    elif method == "VolumeDriver.Remove":
        subprocess.run(["rm", "-r", data], check=True)
    elif method == "VolumeDriver.List":
        return {"Volumes": [{"Name": name} for name in os.listdir("/mnt/data")]}
    elif method == "VolumeDriver.Get":
        status = {"Word": os.environ["WORD"], "Version": open("/version").read().strip()}
        return {"Volume": {"Name": name, "Status": status}} if os.path.isdir(data) else {"Err": "no"}
    elif method == "VolumeDriver.Mount":
        subprocess.run(["mount", "--bind", data, mounted], check=True)
        return {"Mountpoint": mounted}
    elif method == "VolumeDriver.Unmount":
        subprocess.run(["umount", mounted], check=True)
    elif method == "LogDriver.StartLogging":
        info = request["Info"]
        if "refuse" in info["Config"]:
            return {"Err": info["Config"]["refuse"]}
        arguments = (open(request["File"], "rb"), info["ContainerName"])
        threading.Thread(target=copy_log, args=arguments, daemon=True).start()
    return {}


class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        body = json.dumps(answer(self.path[1:], request or {})).encode()
        self.send_response_only(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


if os.environ["WORD"] == "fail":
    sys.exit("the word is wrong")
while os.path.exists("/out/.delay"):
    time.sleep(0.05)
os.makedirs("/mnt/data", exist_ok=True)
socketserver.UnixStreamServer("/run/docker/plugins/test.sock", Handler).serve_forever()
