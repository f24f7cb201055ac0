"""The files of the suite's application, in each of its forms."""

import json
from dataclasses import dataclass
from typing import Any

from places import REGISTRY

# The site answers with its replica, its page and its stage, and asks its database.
SITE = """echo; cat /tmp/run; echo "$VERSION,$GREETING,$PASSWORD"; echo "$STAGE"
[ -z "$QUERY_STRING" ] || wget -qO- "http://db/cgi-bin/page?$QUERY_STRING"
"""
DATABASE = """echo; cat /tmp/run; wc -l </data/rows
[ "$QUERY_STRING" != add ] || echo row >>/data/rows
"""
SERVE = "cat /proc/sys/kernel/random/uuid >/tmp/run && exec httpd -f -h /srv"


@dataclass
class Project:
    """See `Project` in isopod-app-suite."""

    name: str
    has_data_path: bool
    has_overlay: bool
    has_private_image: bool
    has_build: bool
    has_edits: bool

    @property
    def image(self) -> str:
        return f"{REGISTRY}/{self.name}:latest"

    @property
    def flags(self) -> str:
        return "-f compose.yaml -f compose.prod.yaml --profile background" if self.has_overlay else ""

    def files(self, version: str, mode: str) -> dict[str, str]:
        common = {"image": "box", "init": True, "stop_grace_period": "1s", "restart": "unless-stopped"}
        page = {"target": "/srv/cgi-bin/page", "mode": "0755"}
        environment = {
            "MODE": f"${{WEB_MODE:-{mode}}}",
            "GREETING": "${GREETING:-}",
            "PASSWORD": "${PASSWORD:-}",
            "STAGE": "development" if self.has_overlay else "production",
        }
        web: dict[str, Any] = common | {
            "command": ["sh", "-c", f"test $$MODE = ok && {SERVE}"],
            "environment": environment,
            "configs": [page | {"source": "site"}],
            "x-isopod": {"domain": f"{self.name}.test", "port": 80},
        }
        database: dict[str, Any] = common | {
            "command": ["sh", "-c", f": >>/data/rows; {SERVE}"],
            "configs": [page | {"source": "database"}],
            "volumes": ["./data:/data" if self.has_data_path else "data:/data"],
        }
        worker: dict[str, Any] = common | {"command": "sleep 9999", "environment": ["GREETING=${GREETING:-}"]}

        files = {}
        if self.has_private_image:
            web |= {"image": self.image, "pull_policy": "always"}
        else:
            environment["VERSION"] = version
        if self.has_build:
            del database["image"]
            database["build"] = "db"
            files["db/Dockerfile"] = "FROM box\nCOPY Dockerfile /\nRUN --network=none cat /proc/uptime >/built\n"
        if self.has_overlay:
            worker["profiles"] = ["background"]
            overlay = {"environment": {"STAGE": "production"}, "security_opt": ["no-new-privileges:true"]}
            files["compose.prod.yaml"] = json.dumps({"services": {"web": overlay}})

        scripts = {"site": SITE, "database": DATABASE}
        files["compose.yaml"] = json.dumps(
            {
                "services": {"web": web, "db": database, "worker": worker},
                "configs": {
                    name: {"content": "#!/bin/sh\n" + text.replace("$", "$$")} for name, text in scripts.items()
                },
                "volumes": {"data": {}},
            },
            indent=1,
        )
        return files
