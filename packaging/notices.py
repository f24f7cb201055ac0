"""Writes the licence notices and the SBOM of everything that is linked into isopod's programs.

scripts/package runs it in the repository's root, after the release build.
"""

import argparse
import json
import re
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

PROGRAMS = ["isopod", "isobox", "isopod-apk-cli", "isopod-init"]
CLIENT = "isopod-remote"
DASHBOARD = Path("crates/dashboard/web")
LICENCE_FILE = re.compile(r"(un)?licen[cs]e|copying|copyright|notice", re.IGNORECASE)
# Licences in these folders of a crate cover code that is not compiled into it.
NOT_LINKED = {"benches", "doc", "docs", "examples", "fuzz", "target", "test", "tests"}
# The same holds for these of xz's sources, of which only liblzma is linked.
NOT_LINKED |= {"build-aux", "COPYING.GPLv2", "COPYING.GPLv3", "COPYING.LGPLv2.1"}
RULE = "=" * 78

INTRODUCTION = """Third-party software in isopod

isopod's own code is under the Apache License 2.0. Its programs are statically linked, so they also
contain the software below. Each notice follows the components that it covers.
"""

GLIBC_TERMS = """The GNU C Library is under the GNU Lesser General Public License, version 2.1 or later. It is
unchanged: its source is the source package glibc {version} of the distribution that this build was
made on. You may modify the library and link isopod with your version, and debug the result. To do
so, install your version's static libraries and run scripts/package in isopod's sources.
"""


class NoticeError(Exception):
    """A component's licence cannot be stated, so the package must not be made."""


@dataclass(frozen=True)
class Component:
    name: str
    version: str
    # An SPDX expression.
    licence: str
    package_url: str
    notice: str


def output(*command: str) -> str:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


def read(path: Path) -> str:
    return path.read_text(encoding="utf-8", errors="replace").replace("\r\n", "\n").strip() + "\n"


def rust_documents() -> Path:
    return Path(output("rustc", "--print", "sysroot")) / "share/doc/rust"


def linked_crates(triple: str, programs: list[str]) -> set[tuple[str, str]]:
    """Returns names and versions. Unlike `cargo metadata`, `cargo tree` leaves out the tests' features."""
    command = ["cargo", "tree", "--locked", "--edges=normal", "--prefix=none", f"--target={triple}"]
    tree = output(*command, *(f"--package={program}" for program in programs))
    return set(re.findall(r"^(\S+) v(\S+)", tree, re.MULTILINE))


def licence_files(folder: Path) -> list[Path]:
    """Returns a crate's licence files, also those of the C libraries that it bundles."""
    files = []
    for path in sorted(folder.rglob("*")):
        inner = path.relative_to(folder).parts
        is_licence = LICENCE_FILE.match(path.name) or inner[0].lower() == "licenses"
        if is_licence and path.is_file() and path.suffix != ".rs" and NOT_LINKED.isdisjoint(inner):
            files.append(path)
    return files


def standard_notice(name: str, licence: str, authors: list[str]) -> str:
    """Returns the notice of a crate that was published without its licence's text."""
    texts = [rust_documents() / f"licenses/{word}.txt" for word in re.findall(r"[\w.-]+", licence)]
    texts = [text for text in texts if text.is_file()]
    if not texts:
        raise NoticeError(f"{name} has no licence file, and no standard text is known for {licence}")

    holders = ", ".join(authors) or f"the authors of {name}"
    return f"Copyright {holders}\n\n" + "\n".join(read(text) for text in texts)


def crates(triple: str, programs: list[str]) -> list[Component]:
    linked = linked_crates(triple, programs)
    metadata = output("cargo", "metadata", "--locked", "--format-version=1", f"--filter-platform={triple}")

    components = []
    for package in json.loads(metadata)["packages"]:
        name, version = package["name"], package["version"]
        is_own = package["source"] is None
        if is_own or (name, version) not in linked:
            continue
        if not package["license"]:
            raise NoticeError(f"{name} {version} names no licence")

        # Early manifests separate alternatives by a slash.
        licence = re.sub(r"\s*/\s*", " OR ", package["license"])
        files = licence_files(Path(package["manifest_path"]).parent)
        notice = "\n".join(read(file) for file in files)
        notice = notice or standard_notice(name, licence, package["authors"])
        components.append(Component(name, version, licence, f"pkg:cargo/{name}@{version}", notice))
    return sorted(components, key=lambda crate: (crate.name, crate.version))


def standard_library() -> Component:
    version = output("rustc", "--version").split()[1]
    licence = "MIT OR Apache-2.0"
    notice = standard_notice("Rust", licence, ["The Rust Project Developers"])
    return Component("rust-std", version, licence, f"pkg:generic/rust-std@{version}", notice)


def glibc(debian_package: str) -> Component:
    version = output("dpkg-query", "--show", "--showformat=${Version}", debian_package)
    documents = [
        Path(f"/usr/share/doc/{debian_package}/copyright"),
        Path("/usr/share/common-licenses/LGPL-2.1"),
    ]
    notice = "\n".join([GLIBC_TERMS.format(version=version), *map(read, documents)])
    return Component("glibc", version, "LGPL-2.1-or-later", f"pkg:deb/debian/glibc@{version}", notice)


def libgcc(compiler: str) -> Component:
    version = output(compiler, "-dumpfullversion")
    licence = "GPL-3.0-or-later WITH GCC-exception-3.1"
    notice = standard_notice("libgcc", licence, ["Free Software Foundation, Inc."])
    return Component("libgcc", version, licence, f"pkg:generic/libgcc@{version}", notice)


def dashboard_libraries() -> list[Component]:
    """Returns the libraries in the dashboard's page, which its build names with their notices."""
    bundled = read(DASHBOARD / "dist/licenses.txt")

    components = []
    for name in json.loads(read(DASHBOARD / "package.json"))["dependencies"]:
        if name not in bundled:
            continue
        folder = DASHBOARD / "node_modules" / name
        manifest = json.loads(read(folder / "package.json"))
        version = manifest["version"]
        package_url = f"pkg:npm/{name.replace('@', '%40')}@{version}"
        notice = "\n".join(read(file) for file in licence_files(folder))
        components.append(Component(name, version, manifest["license"], package_url, notice))
    return components


def render_notices(components: list[Component]) -> str:
    """Prints each distinct notice once."""
    by_notice: dict[str, list[Component]] = {}
    for component in components:
        by_notice.setdefault(component.notice, []).append(component)

    sections = [INTRODUCTION]
    for notice, covered in by_notice.items():
        names = "\n".join(f"{one.name} {one.version} ({one.licence})" for one in covered)
        sections.append(f"{RULE}\n{names}\n{RULE}\n\n{notice}")
    return "\n".join(sections)


def render_sbom(components: list[Component], version: str) -> str:
    """Returns a CycloneDX document. It has no time or serial number, so that it is reproducible."""
    product = {
        "type": "application",
        "name": "isopod",
        "version": version,
        "licenses": [{"expression": "Apache-2.0"}],
    }
    libraries = [
        {
            "type": "library",
            "bom-ref": component.package_url,
            "name": component.name,
            "version": component.version,
            "purl": component.package_url.replace("+", "%2B"),
            "licenses": [{"expression": component.licence}],
        }
        for component in components
    ]
    document = {
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {"component": product},
        "components": libraries,
    }
    return json.dumps(document, indent=2) + "\n"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--target", required=True, help="Rust's name of the target")
    parser.add_argument("--client", action="store_true", help="describe only the small client")
    parser.add_argument("--compiler", default="gcc", help="the gcc that linked the programs")
    parser.add_argument("--libc", default="libc6-dev", help="the Debian package of the static C library")
    parser.add_argument("--version", required=True, help="the programs' version")
    parser.add_argument("folder", type=Path, help="gets third-party-notices.txt and sbom.cdx.json")
    arguments = parser.parse_args()

    try:
        components = []
        # Other systems have a C library of their own.
        if "-linux-" in arguments.target:
            components += [glibc(arguments.libc), libgcc(arguments.compiler)]
        components.append(standard_library())
        components += crates(arguments.target, [CLIENT] if arguments.client else PROGRAMS)
        if not arguments.client:
            components += dashboard_libraries()
    except (NoticeError, OSError, subprocess.CalledProcessError) as error:
        sys.exit(f"error: cannot write the licence notices: {error}")

    notices = render_notices(components)
    (arguments.folder / "third-party-notices.txt").write_text(notices, encoding="utf-8")
    (arguments.folder / "sbom.cdx.json").write_text(render_sbom(components, arguments.version))


if __name__ == "__main__":
    main()
