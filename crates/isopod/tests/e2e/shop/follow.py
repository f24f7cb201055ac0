#!/usr/bin/env python3
"""Follows sections of a guide as a reader would, in the project's directory.

An `sh` block is run, and a `diff` block is applied to compose.yaml. A `yaml` block only quotes a
file, and `console` blocks need what a simulated host lacks. Each block that was followed is noted in $FOLLOWED, so that none is forgotten.
"""

import argparse
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

DOCS = Path(__file__).resolve().parents[5] / "docs"
PARTS = re.compile(r"^```(\w*)\n(.*?)^```$|^## ([^\n]*)$", re.MULTILINE | re.DOTALL)


class Block(NamedTuple):
    """A block to follow. Its name is GUIDE/HEADING/NUMBER, and numbers start at 1 in each section."""

    name: str
    language: str
    text: str


def blocks() -> Iterator[Block]:
    """Yields the blocks of the tutorial and all guides, in the order of their pages."""
    for page in [DOCS / "start/tutorial.md", *sorted(DOCS.glob("guides/*.md"))]:
        heading, number = "", 0
        for language, text, title in PARTS.findall(page.read_text()):
            if title:
                heading, number = title, 0
            elif language in ("sh", "diff"):
                number += 1
                yield Block(f"{page.stem}/{heading}/{number}", language, text)


def apply(diff: str) -> None:
    """Changes compose.yaml, where the old lines must occur once."""
    lines = diff.splitlines(keepends=True)
    old = "\n" + "".join(line[1:] for line in lines if line[0] != "+")
    new = "\n" + "".join(line[1:] for line in lines if line[0] != "-")

    file = Path("compose.yaml")
    if file.read_text().count(old) != 1:
        sys.exit(f"compose.yaml should have these lines once:{old}")
    file.write_text(file.read_text().replace(old, new))


def follow(block: Block, replacements: list[list[str]]) -> None:
    """Runs or applies one block, and ends the program if that fails."""
    print(f"== {block.name}", flush=True)
    text = block.text
    for old, new in replacements:
        text = text.replace(old, new)

    if block.language == "diff":
        apply(text)
    elif subprocess.run(["bash", "-exo", "pipefail", "-c", text], stdin=subprocess.DEVNULL, check=False).returncode:
        sys.exit(f"{block.name} has failed")
    with Path(os.environ["FOLLOWED"]).open("a") as followed:
        print(block.name, file=followed)


def main() -> None:
    """Runs the command line."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("names", nargs="*", help="GUIDE, GUIDE/HEADING or a block's whole name")
    parser.add_argument("--replace", nargs=2, action="append", default=[], help="a placeholder and its value")
    parser.add_argument("--check", action="store_true", help="fail unless every block has been followed")
    arguments = parser.parse_args()

    for name in arguments.names:
        chosen = [block for block in blocks() if f"{block.name}/".startswith(f"{name}/")]
        if not chosen:
            sys.exit(f"there is no block in {name}")
        for block in chosen:
            follow(block, arguments.replace)

    if arguments.check:
        followed = Path(os.environ["FOLLOWED"]).read_text().splitlines()
        if missed := [block.name for block in blocks() if block.name not in followed]:
            sys.exit(f"not followed: {', '.join(missed)}")


if __name__ == "__main__":
    main()
