"""consents.py engine|cluster FIRST END: plays seeded histories of a careless team on a real server.

No data is lost, shared or abandoned, and no stray input arrives, without a consent that names it. Whatever was
deleted or replaced comes back. Each verdict comes only from what the containers show before and after a command.
"""

import os
import random
import re
import shutil
import subprocess
import sys
from collections import Counter
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

COMMANDS = 8
SHARED = Path("/var/lib/shared")
STRAYS = ("override", "shell", "other .env", "no .env")
DATABASE = "mkdir -p /data; exec sleep 9999"

IS_CLUSTER = sys.argv[1] == "cluster"
PLACE = ["--cluster"] if IS_CLUSTER else []
REMOTE = ["isopod", "-H", "ssh://server.test"]
# How often each class of consent was needed, and each kind of return was checked.
seen: Counter[str] = Counter()


@dataclass(frozen=True)
class Revision:
    """The compose file at one commit. `storage` is a word that the name of its data has."""

    service: str = "db"
    storage: str | None = "rows"


@dataclass(frozen=True)
class Up:
    repository: int
    commit: int
    stray: str | None


@dataclass(frozen=True)
class State:
    """An application as its database showed it last."""

    up: Up
    revision: Revision
    greeting: str
    rows: frozenset[str]
    is_running: bool = True


def run(*words: str, cwd: Path | str = "/", **variables: str) -> subprocess.CompletedProcess[str]:
    environment = os.environ | variables
    return subprocess.run(
        words, check=False, cwd=cwd, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True
    )


def must(*words: str, cwd: Path | str = "/") -> str:
    done = run(*words, cwd=cwd)
    assert done.returncode == 0, f"{words}: {done.stdout}{done.stderr}"
    return done.stdout + done.stderr


def consents_in(text: str) -> list[str]:
    return re.findall(r"--accept (\S+)", text.rpartition("all the same, add:")[2]) if "same, add:" in text else []


def entry_in(text: str) -> str:
    found = re.search(r"trash restore (\w+)` undoes", text)
    assert found, f"there is no way back: {text}"
    return found[1]


def has_twins() -> bool:
    """Reports whether two databases of one application have the same directory as their /data."""
    servers = []
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            if (process / "cmdline").read_bytes() == b"sleep\x009999\x00":
                variables = (process / "environ").read_text().split("\0")
                data = (process / "root/data").stat()
                servers.append((*(it for it in variables if it.startswith("APPLICATION=")), data.st_dev, data.st_ino))
    return len(set(servers)) < len(servers)


class History:
    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)
        self.top = Path.cwd() / str(seed)
        self.shared = SHARED / str(seed)
        self.shared.mkdir(parents=True)
        self.names = [f"shop{seed}", f"staging{seed}"]
        # The second is another project, in a folder of the same name.
        self.repositories: list[list[Revision]] = [[], []]
        self.states: dict[str, State] = {}
        self.row_count = 0

    def play(self) -> None:
        for _ in range(COMMANDS):
            name = self.random.choices(self.names, [3, 1])[0]
            is_running = name in self.states and self.states[name].is_running
            self.random.choice([self.up] * 6 + [self.down, self.down, self.restore] * is_running)(name)
        for name in self.states:
            self.ask([*REMOTE, "down", *PLACE, "-p", name, "--volumes", "--now"], may_decline=False)

    def ask(self, words: list[str], cwd: Path | str = "/", may_decline: bool = True, **variables: str):
        """Runs a command with each consent that it asks for. Returns those and its output, or None for a "no"."""
        consents: list[str] = []
        declines = may_decline and self.random.random() < 0.25
        while True:
            done = run(*words, *(f"--accept={it}" for it in consents), cwd=cwd, **variables)
            asked = consents_in(done.stderr)
            if done.returncode == 0:
                print(f"    {words[3:]} {consents}", flush=True)
                return consents, done.stdout + done.stderr
            assert asked and not set(asked) & set(consents), f"{words}: {done.stdout}{done.stderr}"
            if declines:
                print(f"    {words[3:]} declines {asked}", flush=True)
                return consents + asked, None
            consents += asked

    def expect(self, consents: list[str], kind: str, word: str = "") -> None:
        """Asserts that some harm has had its consent. That to a takeover covers what follows from it."""
        is_takeover = any(it.startswith("other-project:") for it in consents)
        is_named = any(it.startswith(f"{kind}:") and word in it for it in consents)
        assert is_named or is_takeover and kind in ("abandon", "input", "older"), f"no {kind}:{word} in {consents}"
        seen[kind] += 1

    def look(self, name: str, up: Up, adds_row: bool = False) -> State:
        """Asserts that a commit runs, and returns what its database has."""
        revision = self.repositories[up.repository][up.commit]
        self.row_count += 1
        write = f"touch /data/{name}-{self.row_count};" if adds_row else ""
        script = f"mkdir -p /data; {write} echo $COMMIT; echo $GREETING; ls /data"
        done = run("isopod", "compose", "-p", name, "exec", *PLACE, "-T", revision.service, "sh", "-c", script)
        assert done.returncode == 0, done.stderr
        commit, greeting, *files = done.stdout.splitlines()
        assert commit == f"{up.repository}-{up.commit}", f"{name} runs {commit}"
        assert not has_twins(), f"two databases of one application run on the same data, after a command on {name}"
        rows = frozenset(files if revision.storage else [])
        return State(up, revision, greeting, rows)

    def check_unchanged(self, name: str) -> None:
        old = self.states.get(name)
        if old and old.is_running:
            new = self.look(name, old.up)
            assert old.rows <= new.rows and old.greeting == new.greeting, f"{name} had {old}, and has {new}"

    def draw(self) -> Up:
        repository = int(self.random.random() < 0.12)
        commits = self.repositories[repository]
        revision = commits[-1] if commits else Revision()
        if self.random.random() < 0.3:
            revision = replace(revision, service=self.random.choice(["db", "postgres", "store"]))
        if self.random.random() < 0.35:
            revision = replace(revision, storage=self.random.choice(["rows", "other", "files", "shared", "shared", None]))
        commits.append(revision)
        self.commit(repository, revision)

        age = self.random.randrange(len(commits)) if self.random.random() < 0.2 else 0
        stray = self.random.choice(STRAYS) if self.random.random() < 0.25 else None
        return Up(repository, len(commits) - 1 - age, stray)

    def commit(self, repository: int, revision: Revision) -> None:
        source = {"files": "./files", "shared": self.shared}.get(revision.storage or "", revision.storage)
        number = len(self.repositories[repository]) - 1
        origin = self.top / f"origin-{repository}"
        origin.mkdir(parents=True, exist_ok=True)
        (origin / "compose.yaml").write_text(f"""services:
  {revision.service}:
    image: demo
    command: [sh, -c, "{DATABASE}"]
    restart: always
    stop_grace_period: 0s
    healthcheck: {{test: "true", interval: 1s}}
    environment: {{APPLICATION: $COMPOSE_PROJECT_NAME, COMMIT: {repository}-{number}, GREETING: "${{GREETING:-}}"}}
    volumes: [{f'"{source}:/data"' if source else ""}]
volumes: {{rows: {{}}, other: {{}}}}
""")
        must("sh", "-c", f"git init -q && git add -A && git commit -qm {number} && git tag c{number}", cwd=origin)

    def check_out(self, up: Up) -> Path:
        person = "bob" if up.stray in ("other .env", "no .env") else "ann"
        folder = self.top / f"{person}-{up.repository}" / "app"
        folder.mkdir(parents=True, exist_ok=True)
        fetch = f"git fetch -q --tags {self.top}/origin-{up.repository}"
        must("sh", "-c", f"git init -q && {fetch} && git checkout -q c{up.commit} && rm -f .env *.override.*", cwd=folder)

        if up.stray != "no .env":
            (folder / ".env").write_text("GREETING=test\n" if up.stray == "other .env" else "GREETING=live\n")
        if up.stray == "override":
            service = self.repositories[up.repository][up.commit].service
            (folder / "compose.override.yaml").write_text(f"services: {{{service}: {{environment: [GREETING=debug]}}}}")
        return folder

    def up(self, name: str, may_decline: bool = True) -> None:
        up, old = self.draw(), self.states.get(name)
        revision = self.repositories[up.repository][up.commit]
        print(f"  {name}: {up} {revision}", flush=True)
        orphans = ["--remove-orphans"] * (self.random.random() < 0.7)
        shell = {"GREETING": "shell"} if up.stray == "shell" else {}
        words = [*REMOTE, "up", *PLACE, "--wait", "-p", name, *orphans]
        consents, output = self.ask(words, self.check_out(up), may_decline, **shell)

        is_successor = old and old.is_running and old.up.repository == up.repository and old.up.commit <= up.commit
        if is_successor and (old.revision.storage, old.up.stray, up.stray) == (revision.storage, None, None):
            # A service that was left as an orphan keeps its own data in the question.
            own = [it for it in consents if not it.startswith("abandon:") or revision.storage and revision.storage in it]
            assert not own, f"ordinary work asks {consents}"
        if output is None:
            return self.check_unchanged(name)

        new = self.states[name] = self.look(name, up, adds_row=True)
        others = [it for other, it in self.states.items() if other != name and it.is_running]
        if any(it.rows & new.rows for it in others) and not (old and old.rows & new.rows or new.rows & self.own(name)):
            self.expect(consents, "share", revision.storage or "")
        if not old:
            return None
        if old.rows - new.rows:
            self.expect(consents, "abandon", old.revision.storage or "")
        if old.up.repository != up.repository and (old.is_running or old.rows):
            self.expect(consents, "other-project", name)
        elif old.is_running and old.up.commit > up.commit:
            self.expect(consents, "older")
        # A value in the place of none replaces nothing.
        if old.is_running and old.greeting and old.greeting != new.greeting:
            self.expect(consents, "input")
        return None

    def own(self, name: str) -> set[str]:
        """Returns an application's earlier rows on the shared path, where an orphan of it may still run."""
        return {it.name for it in self.shared.glob(f"{name}-*")} - {f"{name}-{self.row_count}"}

    def down(self, name: str) -> None:
        old = self.states[name]
        volumes = ["--volumes"] * (self.random.random() < 0.6)
        consents, output = self.ask([*REMOTE, "down", *PLACE, "-p", name, *volumes])
        self.expect(consents, "stop", name)
        if output is None:
            return self.check_unchanged(name)

        is_deleted = any(it.startswith("delete:") and (old.revision.storage or "none") in it for it in consents)
        assert is_deleted or not volumes or old.revision.storage not in ("rows", "other"), consents
        seen["delete"] += is_deleted
        self.states[name] = replace(old, is_running=False, rows=frozenset() if is_deleted else old.rows)
        # A server forgets an application of which nothing is left.
        if self.states[name].rows:
            self.start_by_hand(name)
        if self.random.random() < 0.5:
            self.up(name, may_decline=False)
        return self.may_undo(name, entry_in(output), old, "down")

    def start_by_hand(self, name: str) -> None:
        """Asserts that no command of Compose starts any checkout's database in an application that is down."""
        up = self.draw()
        service = self.repositories[up.repository][up.commit].service
        words = self.random.choice([["scale", f"{service}=1"], ["start"], ["restart"], ["create"]])
        run(*REMOTE, "compose", "-p", name, *words, cwd=self.check_out(up))
        assert not must("isopod", "ps", "-aq", f"--filter=label=com.docker.compose.project={name}"), words

    def restore(self, name: str) -> None:
        saved = self.states[name]
        # A restore leaves the data that another application writes too.
        if saved.revision.storage in (None, "shared") or any(self.shared.iterdir()):
            return self.up(name)

        must("isopod", "backup", "--path", str(SHARED))
        later = self.look(name, saved.up, adds_row=True)
        output = must("isopod", "restore", "--project", name, "--yes")
        print(f"  {name}: restore", flush=True)
        assert self.look(name, saved.up) == saved
        return self.may_undo(name, entry_in(output), later, "restore")

    def may_undo(self, name: str, entry: str, old: State, command: str) -> None:
        # The return is refused while another application runs on the data.
        if self.random.random() < 0.25 or any(self.shared.glob(f"{self.other(name)}-*")):
            return
        self.ask([*REMOTE, "trash", "restore", entry], may_decline=False)
        self.states[name] = old
        self.check_unchanged(name)
        seen[f"undo {command}"] += 1

    def other(self, name: str) -> str:
        return next(it for it in self.names if it != name)


def main() -> None:
    for seed in range(int(sys.argv[2]), int(sys.argv[3])):
        print(f"seed {seed}", flush=True)
        history = History(seed)
        history.play()
        shutil.rmtree(history.top)
    print(dict(sorted(seen.items())))
    assert seen, "no history has needed a consent"


main()
