"""Runs the tests of a selection that have not passed yet, and prints the counts for each group.

Usage: run.py WORK BUILD conformance|others [REGEX]

BUILD identifies the binary under test. Each has its own folder of reports, so a run resumes.
"""

import json
import os
import re
import subprocess
import sys
import time
from collections import Counter, defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

# The most tests in one run of Ginkgo, which writes its report only at the end. All parallel
# conformance tests fit into a single run, so Ginkgo can start the `[Slow]` tests first.
BATCH = 500
# Tests that need a cloud, SSH, a restart of a node, an optional feature, or a driver's image.
EXCLUDED = re.compile(
    r"\[(Disruptive|Alpha|Driver:|DRA|Feature:|Flaky|Provider:)"
    r"|\[sig-(windows|cloud-provider|autoscaling)"
    r"|CSI Mock|NFS|Flexvolumes|SSH|AppArmor"
)


@dataclass(frozen=True)
class Result:
    name: str
    state: str
    message: str

    @property
    def group(self) -> str:
        match = re.search(r"\[sig-([a-z-]+)\]", self.name)
        return match[1] if match else "other"


def read_report(path: Path) -> Iterator[Result]:
    """Yields the tests in one of Ginkgo's reports, without those that its filter has left out."""
    for suite in json.loads(path.read_text()):
        for spec in suite["SpecReports"] or []:
            message = spec.get("Failure", {}).get("Message", "")
            if spec["LeafNodeType"] != "It" or (spec["State"] == "skipped" and not message):
                continue
            # The name must equal the one that `--focus` sees, which has no empty parts.
            texts = [*(spec["ContainerHierarchyTexts"] or []), spec["LeafNodeText"]]
            yield Result(" ".join(filter(None, texts)), spec["State"], message)


def select(work: Path, selection: str, pattern: str) -> list[str]:
    listing = work / "tests.json"
    program = work / "bin/e2e.test"
    if not listing.exists() or listing.stat().st_mtime < program.stat().st_mtime:
        # Without any filter, the suite applies one of its own.
        flags = ["--ginkgo.dry-run", "--ginkgo.focus=.", f"--ginkgo.json-report={listing}"]
        subprocess.run([program, *flags], stdout=subprocess.DEVNULL, check=True)

    def is_selected(name: str) -> bool:
        if "[Conformance]" in name:
            return selection == "conformance"
        return selection == "others" and not EXCLUDED.search(name)

    names = {result.name for result in read_report(listing)}
    return sorted(name for name in names if is_selected(name) and re.search(pattern, name))


def read_results(reports: Path) -> dict[str, Result]:
    """Returns the latest result of each test."""
    paths = sorted(reports.glob("*.json"))
    return {result.name: result for path in paths for result in read_report(path)}


def run_batch(work: Path, reports: Path, names: list[str], processes: int) -> None:
    stem = reports / str(time.time_ns())
    print(f"  {len(names)} tests, {processes} at a time: {stem}.log", flush=True)

    # Go's expressions have no escape for a space.
    focus = [f"--focus= {re.escape(name)}$".replace("\\ ", " ") for name in names]
    ginkgo = [work / "bin/ginkgo", f"--procs={processes}", "--timeout=90m", "--no-color", *focus]
    ginkgo += ["--silence-skips", f"--output-dir={reports}", f"--json-report={stem.name}.json"]
    tests = [work / "bin/e2e.test", "--", "--provider=skeleton", "--num-nodes=2"]
    tests += [f"--kubeconfig={os.environ['KUBECONFIG']}", "--disable-log-dump"]
    with stem.with_suffix(".log").open("w") as log:
        # The report says which tests failed.
        subprocess.run(ginkgo + tests, stdout=log, stderr=log, check=False)


def summarize(names: list[str], results: dict[str, Result]) -> bool:
    """Prints the failures and the counts, and returns whether nothing failed."""
    counts: defaultdict[str, Counter[str]] = defaultdict(Counter)
    for name in names:
        result = results.get(name, Result(name, "missing", "it did not run"))
        # A conformance test must not skip.
        may_skip = "[Conformance]" not in name
        is_fine = result.state == "passed" or (result.state == "skipped" and may_skip)
        if not is_fine:
            print(f"FAILED {name}\n    {' '.join(result.message.split())[:300]}")
        for group in (result.group, "total"):
            counts[group][result.state if is_fine else "failed"] += 1

    for group in sorted(counts, key=lambda group: (group == "total", group)):
        count = counts[group]
        outcome = f"{count['passed']} passed, {count['failed']} failed, {count['skipped']} skipped"
        print(f"{group:<16} {outcome}")
    return bool(names) and counts["total"]["failed"] == 0


def main(work: Path, build: str, selection: str, pattern: str = "") -> bool:
    reports = work / "reports" / build
    reports.mkdir(parents=True, exist_ok=True)
    names = select(work, selection, pattern)

    passed = {name for name, result in read_results(reports).items() if result.state == "passed"}
    pending = [name for name in names if name not in passed]
    parallel = [name for name in pending if "[Serial]" not in name]
    serial = [name for name in pending if "[Serial]" in name]
    for tests, processes in [(parallel, int(os.environ.get("PROCESSES", "12"))), (serial, 1)]:
        for start in range(0, len(tests), BATCH):
            batch = tests[start : start + BATCH]
            run_batch(work, reports, batch, min(processes, len(batch)))

    return summarize(names, read_results(reports))


if __name__ == "__main__":
    sys.exit(0 if main(Path(sys.argv[1]), *sys.argv[2:]) else 1)
