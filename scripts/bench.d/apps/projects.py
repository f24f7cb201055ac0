"""The compose projects of apps.sh, and their image."""

import json
import shutil
import subprocess
from pathlib import Path

# Without a health check, a release watches each container for three seconds.
COMMON = {
    "image": "box",
    "restart": "unless-stopped",
    "stop_signal": "SIGKILL",
    "healthcheck": {"test": ["CMD", "/bin/true"], "interval": "1h", "start_period": "1m", "start_interval": "100ms"},
    "command": ["/bin/sh", "-c", "echo ready; exec sleep 86400"],
}
LARGE_WORKERS = 10
LARGE_VARIABLES = 50


def write_image(archive):
    """Writes the root file system of the image `box`."""
    for directory in ["rootfs/bin", "rootfs/srv"]:
        Path(directory).mkdir(parents=True)
    shutil.copy("/bin/busybox", "rootfs/bin")
    for applet in ["httpd", "sh", "sleep", "true"]:
        Path("rootfs/bin", applet).symlink_to("busybox")
    Path("rootfs/srv/index.html").write_text("ok\n")
    subprocess.run(["tar", "-C", "rootfs", "-cf", archive, "."], check=True)


def write(name, file_count):
    """Writes a project with a web server, a database and a scheduled job. A large one has more, and so many files."""
    web = {
        "command": ["/bin/sh", "-c", "echo ready; exec httpd -f -h /srv"],
        "environment": {"KEY": "${KEY:-}"},
        "x-isopod": {"domain": f"{name}.localhost", "port": 80},
    }
    services = {
        "web": COMMON | web,
        "db": COMMON | {"volumes": ["data:/data"]},
        "report": {"image": "box", "command": ["/bin/true"], "x-isopod": {"schedule": "@yearly"}},
    }
    Path(name).mkdir()
    if name.startswith("large"):
        environment = {f"SETTING_{number}": f"value {number}" for number in range(LARGE_VARIABLES)}
        services |= {f"worker{number}": COMMON | {"environment": environment} for number in range(LARGE_WORKERS)}
        services["web"]["volumes"] = ["./static:/srv/static:ro"]
        for number in range(file_count):
            file = Path(name, "static", str(number % 40), f"{number}.css")
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(f".item{number} {{ order: {number} }}\n" * 4)
    Path(name, "compose.yaml").write_text(json.dumps({"name": name, "services": services, "volumes": {"data": {}}}))
