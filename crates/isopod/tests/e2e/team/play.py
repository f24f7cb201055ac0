#!/usr/bin/env python3
"""play.py engine|cluster FILE: plays the histories of isopod-app-suite, inside `scripts/hosts.sh isolate`.

Several run at a time on the same servers. Each ends at its first broken promise.
"""

import json
import os
import shlex
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NamedTuple

from places import JOBS, Failure, Site, patiently, run, shell
from project import Project

# The time for replicas to come or go after `scale`, which does not wait, and for routes to follow.
SETTLING_S = int(os.environ.get("TEAM_SETTLING_S", "120"))
# The commands that affect the other histories on the same servers.
DISTURBING = ("back_up", "cut_off_up")
# The commands whose operands are a version and a `Sender`.
DEPLOYING = ("up", "broken_up", "cut_off_up")


class SetupError(Exception):
    """A failure around the command under test. Unlike a `Failure`, it never counts as an expected refusal."""


class SiteAnswer(NamedTuple):
    """The lines of `SITE` in project.py."""

    replica: str
    page: str
    stage: str


class DatabaseAnswer(NamedTuple):
    """The lines of `DATABASE` in project.py, which follow the site's if the request has a query."""

    run: str
    rows: str


@contextmanager
def setting_up() -> Iterator[None]:
    try:
        yield
    except Failure as failure:
        raise SetupError(f"the set-up has failed: {failure}") from failure


def set_up(host: str, script: str, stdin: str = "") -> str:
    """Runs a script that is not under test."""
    with setting_up():
        return shell(host, script, stdin)


def expect(subject: str, actual: object, wanted: object) -> None:
    if actual != wanted:
        raise Failure(f"{subject}: got {actual!r}, wanted {wanted!r}")


def operands_of(command: dict[str, Any]) -> list[Any]:
    """Returns a `Command`'s fields. Serde writes a single one without a list."""
    values = command.get("values", [])
    return values if isinstance(values, list) else [values]


def is_push(command: dict[str, Any]) -> bool:
    if command["kind"] not in DEPLOYING:
        return False
    _version, sender = operands_of(command)
    return sender == "Push"


class Team:
    """The people who run one history. Each public method is a `Command` of the suite."""

    def __init__(self, site: Site, history: dict[str, Any]) -> None:
        self.site = site
        self.name: str = history["name"]
        self.project = Project(self.name, **history["project"])
        self.steps: list[dict[str, Any]] = history["steps"]
        # A history with a move begins on the engine.
        self.is_on_cluster = site.is_cluster and all(it["command"]["kind"] != "move" for it in self.steps)
        self.home = "a"
        self.server = "a"
        self.actor = "Root"
        self.version = ""
        self.database_run = ""

    def play(self) -> None:
        self._prepare_pushes()
        for number, step in enumerate(self.steps, 1):
            command, expected = step["command"], step["expected"]
            self.actor = step["actor"]
            # The data is placed on the first server.
            may_choose = self.is_on_cluster and number > 1
            self.server = self.site.servers[step["server"] % 3] if may_choose else self.home
            values = operands_of(command)
            print(f"  {self.name} {number}: {self.actor} on {self.server}: {command['kind']} {values}", flush=True)

            with self.site.turn(is_alone=command["kind"] in DISTURBING):
                self._step(command["kind"], values, expected)

    def _step(self, kind: str, values: list[Any], expected: dict[str, Any]) -> None:
        passes = True
        try:
            getattr(self, kind)(*values)
        except Failure:
            if expected["passes"]:
                raise
            passes = False
        expect("success", passes, expected["passes"])
        self._check(expected)

    def _prepare_pushes(self) -> None:
        """Sets up only the first server. The others must get the keys and the repositories by themselves."""
        pushes = [step for step in self.steps if is_push(step["command"])]
        # If a push is the first deployment, `deploy init` must name the cluster.
        names_cluster = self.is_on_cluster and self.steps[0] in pushes
        for user in {"root" if step["actor"] == "Root" else "me" for step in pushes}:
            flags = self.project.flags + (" --cluster" if names_cluster else "")
            shell("laptop", f"ssh {user}@a isopod deploy init {self.name} {flags}")
        shell(
            "laptop",
            f"""ssh-keygen -q -t ed25519 -N '' -f /run/{self.name}.key
            ssh me@a isopod deploy allow {self.name} </run/{self.name}.key.pub""",
        )

    @property
    def _login(self) -> str:
        return f"{'root' if self.actor == 'Root' else 'me'}@{self.site.addresses[self.server]}"

    @property
    def _ssh(self) -> str:
        if self.actor != "LimitedKey":
            return "ssh"
        return (
            f"ssh -F none -i /run/{self.name}.key -o IdentitiesOnly=yes -o BatchMode=yes "
            f"-o UserKnownHostsFile={Path.cwd()}/known_hosts"
        )

    def _await_file(self, pattern: str, file: str) -> None:
        """Waits until a file in the actor's home has a word. Keys and repositories take seconds to spread."""
        home = "/var/lib" if self.actor == "Root" else "/var/lib/me"
        try:
            patiently(lambda: shell(self.server, f"grep -w {pattern} {home}/{file}"), SETTLING_S)
        except Failure as failure:
            raise SetupError(f"{self.server} lacks {pattern} in {file}") from failure

    def _await_access(self, sender: str = "") -> None:
        if self.actor == "LimitedKey":
            self._await_file(self.name, ".ssh/authorized_keys")
        if sender == "Push":
            # The config is complete once it has the overlay's profile, or without one `core.hooksPath`.
            setting = "background" if self.project.has_overlay else "hooks"
            self._await_file(setting, f"{self.name}.git/config")
            self._await_file(self.name, f"{self.name}.git/hooks/pre-receive")

    def _in_checkout(self, script: str, stdin: str = "", host: str = "laptop") -> str:
        directory = f"/var/lib/{host}/{self.name}"
        return shell(host, f"mkdir -p {directory}/db; cd {directory}\n{script}", stdin)

    def _write(self, version: str, mode: str, host: str = "laptop") -> None:
        files = self.project.files(version, mode).items()
        with setting_up():
            self._in_checkout("\n".join(f"printf %s {shlex.quote(text)} >{name}" for name, text in files), host=host)

    def _commit(self, version: int) -> None:
        with setting_up():
            self._in_checkout(
                f"""git init -q -b main; git add -A
                git -c user.name=test -c user.email=test@shop.test commit -q --allow-empty -m {version}"""
            )

    def _ask(self, command: str, *operands: str, flag: str = "", stdin: str = "") -> None:
        """Runs a command as the actor. It needs no files, but runs in the laptop's checkout as a user's would."""
        words = f"isopod {command} --project-name {self.name} {'--' + flag if flag else ''} {' '.join(operands)}"
        self._await_access()
        if self.actor == "Dashboard":
            changes: dict[str, dict[str, object]] = {
                "env set": {"set_variables": {"values": dict.fromkeys(operands, stdin)}},
                "rollback": {"rollback": {"wait": True}},
                "compose stop": {"stop": {"services": operands}},
                "compose start": {"start": {"services": operands}},
            }
            self.site.dashboard(self.server, self.name, self.is_on_cluster, changes[command])
        elif self.actor == "LimitedKey":
            self._in_checkout(f"{self._ssh} {self._login} {words}", stdin)
        else:
            self._in_checkout(f"{words} --host ssh://{self._login}", stdin)

    def up(self, version: int, sender: str, mode: str = "ok") -> None:
        host = "colleague" if sender == "Colleague" else "laptop"
        self._write(str(version), mode, host)
        self._await_access(sender)
        if self.project.has_private_image:
            image = self.project.image
            set_up("laptop", f"isopod build -t {image} -; isopod push {image}", f"FROM box\nENV VERSION={version}\n")
        if sender == "Push":
            self._commit(version)

        # Only the first `up` names the cluster, and all other commands must follow.
        names_cluster = self.is_on_cluster and version == 1
        flags = self.project.flags + (" --cluster" if names_cluster else "")
        if self.project.has_private_image and version == 1:
            flags += f" --accept expose:{self.project.image.rpartition(':')[0]}"
        scripts = {
            "Archive": f"tar --exclude=.git -c . | {self._ssh} {self._login} isopod up -p {self.name} {flags} -",
            "Push": f"GIT_SSH_COMMAND='{self._ssh}' git push {self._login}:{self.name} main",
        }
        try:
            self._in_checkout(scripts.get(sender, f"isopod up --host ssh://{self._login} {flags}"), host=host)
        finally:
            if self.project.has_edits:
                self._write("unfinished", "ok")

    def broken_up(self, version: int, sender: str) -> None:
        self.up(version, sender, "exit")

    def cut_off_up(self, version: int, sender: str) -> None:
        if not self.is_on_cluster:
            # One server has no quorum to lose, but may be unable to read its record.
            record = f"/var/lib/isopod/apps/{self.name}/record.json"
            set_up(self.server, f"cp {record} /run/record; echo '{{' >{record}")
            try:
                return self.up(version, sender)
            finally:
                set_up(self.server, f"cp /run/record {record}")

        self.server = "c"
        self._await_access(sender)
        peers = f"{{{self.site.addresses['a']}, {self.site.addresses['b']}}}"
        set_up(
            "c",
            "nft -f -",
            f"""table ip cut {{
            chain in {{ type filter hook input priority -10; ip saddr {peers} drop; }}
            chain out {{ type filter hook output priority -10; ip daddr {peers} drop; }}\n}}""",
        )
        try:
            return self.up(version, sender)
        finally:
            with setting_up():
                shell("c", "nft delete table ip cut")
                self.site.await_cluster()

    def up_and_greet(self, version: int, greeting: str) -> None:
        with ThreadPoolExecutor() as pool:
            setting = pool.submit(self.set, "GREETING", greeting)
            try:
                self.up(version, "Colleague")
            except Failure as failure:
                # `up` may be refused because the variable changed after it was read. Then it is repeated.
                if "variable" not in str(failure):
                    raise
                setting.result()
                self.up(version, "Colleague")
            setting.result()

    def set(self, name: str, value: str) -> None:
        self._ask("env set", name, stdin=value)

    def set_password(self, value: str) -> None:
        self._ask("env set", "PASSWORD", flag="password", stdin=value)

    def rollback(self) -> None:
        self._ask("rollback", flag="wait")

    def scale(self, count: int) -> None:
        self._ask("compose scale", f"web={count}")

    def stop(self) -> None:
        self._ask("compose stop", "worker")

    def start(self) -> None:
        self._ask("compose start", "worker")

    def _on_data_server(self, words: str) -> None:
        self.server = self.home
        if self.is_on_cluster:
            pods = json.loads(set_up("a", f"isopod kubectl get pods -n {self.name} -o json"))["items"]
            self.server = next(it["spec"]["nodeName"] for it in pods if it["metadata"]["name"].startswith("db"))
        shell("laptop", f"ssh {self._login} isopod {words} --repo $PWD/backups-{self.name}")

    def back_up(self) -> None:
        with setting_up():
            run("cp", "-r", "backups", f"backups-{self.name}")
        self._on_data_server("backup")

    def restore(self) -> None:
        self._on_data_server(f"restore --yes --project {self.name}")

    def move(self) -> None:
        self._write(self.version, "ok")
        target = "cluster" if self.site.is_cluster else f"ssh://{self._login.split('@')[0]}@b"
        self._in_checkout(f"isopod move --yes --host ssh://{self._login} --to {target} {self.project.flags}")
        self.is_on_cluster = self.site.is_cluster
        self.home = "a" if self.site.is_cluster else "b"

    def down(self) -> None:
        self._ask("down --accept stop")

    def _visit(self, query: str) -> list[str]:
        address = self.site.addresses[self.home]
        url = f"https://{self.name}.test/cgi-bin/page?{query}"
        return run("curl", "-fksSm", "20", "--connect-to", f"::{address}:", url).splitlines()

    def _visit_site(self) -> SiteAnswer:
        lines = self._visit("")
        expect("the site's lines", len(lines), len(SiteAnswer._fields))
        return SiteAnswer(*lines)

    def _visit_database(self, query: str) -> DatabaseAnswer:
        lines = self._visit(query)[len(SiteAnswer._fields) :]
        expect("the database's lines", len(lines), len(DatabaseAnswer._fields))
        return DatabaseAnswer(*lines)

    def _check_services(self, expected: dict[str, Any]) -> None:
        lines = shell(self.home, f"isopod compose -p {self.name} ps --format json").splitlines()
        running = [it["Service"] for it in map(json.loads, lines) if it["State"] == "running"]
        if expected["page"] is None:
            expect("services", running, [])
            return

        # The model leaves these open after some commands.
        replicas, has_worker = expected["replicas"], expected["has_worker"]
        if replicas is not None:
            expect("replicas", running.count("web"), replicas)
        if has_worker is not None:
            expect("worker", "worker" in running, has_worker)

        # Far more requests than replicas, so that each replica gets at least one.
        request_count = running.count("web") ** 3
        answers = {self._visit_site() for _ in range(request_count)}
        expect("pages", {(it.page, it.stage) for it in answers}, {(expected["page"], "production")})
        if replicas is not None:
            expect("replicas that answer", len(answers), replicas)
        self._visit_database("look")

    def _check(self, expected: dict[str, Any]) -> None:
        patiently(lambda: self._check_services(expected), SETTLING_S)
        if self.is_on_cluster:
            copies = shell(self.server, f"isopod ps -q --filter label=com.docker.compose.project={self.name}")
            expect("containers beside the cluster's", copies, "")
        if expected["page"] is None:
            return

        self.version = expected["page"].split(",")[0]
        database = self._visit_database("add")
        expect("rows", int(database.rows), expected["rows"])
        if not expected["may_restart"]:
            expect("the database's process", database.run, self.database_run)
        self.database_run = database.run


def play(site: Site, history: dict[str, Any]) -> bool:
    """Returns whether the history has kept its promises."""
    team = Team(site, history)
    began = time.monotonic()
    try:
        team.play()
        print(f"ok {team.name} in {time.monotonic() - began:.0f} s", flush=True)
        return True
    except (Failure, SetupError) as failure:
        print(f"FAILED {team.project}: {failure}", flush=True)
        return False
    finally:
        with site.turn(is_alone=False):
            down = f"isopod down -p {team.name} --volumes"
            shell(team.home, f"{down} 2>&1 | sed -n 's/.*same, add: //p' | xargs -r {down} || true")


def main() -> int:
    histories = json.loads(Path(sys.argv[2]).read_text())
    work = Path(os.environ["HOSTS_DIR"]) / "work"
    work.mkdir()
    os.chdir(work)
    del os.environ["KUBECONFIG"]
    site = Site(is_cluster=sys.argv[1] == "cluster")

    with ThreadPoolExecutor(JOBS) as pool:
        results = list(pool.map(lambda history: play(site, history), histories))
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
