"""Compares the status codes and the causes with which two API servers answer mutated manifests.

Usage: compare.py PKI MANIFESTS SEED COUNT
"""

import http.client
import json
import random
import ssl
import sys
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

Manifest = dict[str, Any]
FieldPath = tuple[str | int, ...]

REPLACEMENTS: dict[type, list[Any]] = {
    str: ["", "x", "Not Valid!", "1a", "a/b/c", "../up", "010.0.0.1", "-1", "a" * 300],
    int: [0, -1, 1, 70000],
    bool: [True, False],
    list: [[]],
    dict: [{}],
}


@dataclass(frozen=True)
class Verdict:
    code: int
    causes: frozenset[tuple[str, str]]


class Server:
    def __init__(self, pki: Path, port: int) -> None:
        context = ssl.create_default_context(cafile=pki / "ca.crt")
        context.load_cert_chain(pki / "admin.crt", pki / "admin.key")
        self.connection = http.client.HTTPSConnection("127.0.0.1", port, context=context, timeout=120)
        # Admission refuses pods without the default ServiceAccount, and no controller runs to create it.
        self.send("POST", "/api/v1/namespaces/default/serviceaccounts", {"metadata": {"name": "default"}})

    def send(self, method: str, path: str, body: Manifest | None = None) -> tuple[int, Any]:
        self.connection.request(method, path, body and json.dumps(body), {"Content-Type": "application/json"})
        response = self.connection.getresponse()
        return response.status, json.load(response)

    def collections(self) -> dict[tuple[str, str], str]:
        """Returns the path of each stored kind, by its apiVersion and name."""
        groups = self.send("GET", "/apis")[1]["groups"]
        versions = [version["groupVersion"] for group in groups for version in group["versions"]]
        paths = {}
        for version in ["v1", *versions]:
            prefix = "/api/v1" if version == "v1" else f"/apis/{version}"
            for resource in self.send("GET", prefix)[1]["resources"]:
                scope = "/namespaces/default" if resource["namespaced"] else ""
                if "watch" in resource["verbs"]:
                    paths[version, resource["kind"]] = f"{prefix}{scope}/{resource['name']}"
        return paths

    def judge(self, collection: str, manifest: Manifest) -> tuple[Verdict, str]:
        """Returns the verdict of a dry run, and its message."""
        code, answer = self.send("POST", f"{collection}?dryRun=All", manifest)
        if code < 300:
            return Verdict(code, frozenset()), ""
        causes = answer.get("details", {}).get("causes", [])
        named = frozenset((cause.get("field", ""), cause.get("reason", "")) for cause in causes)
        return Verdict(code, named), answer["message"]


def read_manifests(folder: Path) -> Iterator[Manifest]:
    for path in sorted(folder.rglob("*.y*ml")):
        try:
            documents = list(yaml.load_all(path.read_bytes(), yaml.CSafeLoader))
        except (yaml.YAMLError, ValueError):
            continue  # Templates, and fixtures that are broken on purpose.
        for document in documents:
            if isinstance(document, dict) and isinstance(document.get("metadata"), dict):
                # The name must not be taken by an object that only one of the servers creates.
                document["metadata"].update(namespace="default", resourceVersion="")
                if document.get("kind") not in ("APIService", "CustomResourceDefinition"):
                    document["metadata"]["name"] = "compared"
                yield json.loads(json.dumps(document, default=lambda time: time.isoformat()))


def fields(value: Any, path: FieldPath = ()) -> Iterator[tuple[FieldPath, Any]]:
    """Yields the path of every member and item, with the object or list that holds it."""
    if not isinstance(value, dict | list):
        return
    for key in value if isinstance(value, dict) else range(len(value)):
        yield (*path, key), value
        yield from fields(value[key], (*path, key))


def mutate(original: Manifest, dice: random.Random) -> tuple[Manifest, str]:
    """Returns a copy with one field changed or removed, and a description of the change."""
    manifest = json.loads(json.dumps(original))
    fixed = [("kind",), ("apiVersion",), ("metadata", "namespace"), ("metadata", "resourceVersion")]
    path, holder = dice.choice([field for field in fields(manifest) if field[0] not in fixed])
    value = dice.choice([None, *REPLACEMENTS.get(type(holder[path[-1]]), [])])
    if value is None:
        del holder[path[-1]]
    else:
        holder[path[-1]] = value
    return manifest, f"{manifest['kind']} {'.'.join(map(str, path))} = {json.dumps(value):.20}"


def is_listed_difference(own: Verdict, expected: Verdict) -> bool:
    """Returns whether crates/cluster/DESIGN.md lists this difference."""
    # Both refuse a CRD, but isopod reports only some of the faults in its schema.
    if own.code == expected.code and own.causes and own.causes < expected.causes:
        return all(".openAPIV3Schema." in field for field, _ in expected.causes - own.causes)

    # isopod accepts a device selector whose CEL expression has a type error, since it checks only the syntax.
    in_selector = [field.endswith(".cel.expression") for field, _ in expected.causes]
    return own.code == 201 and bool(in_selector) and all(in_selector)


def main(pki: Path, folder: Path, seed: int, count: int) -> bool:
    found = list(read_manifests(folder))
    ours, theirs = Server(pki, 6443), Server(pki, 7443)
    collections = theirs.collections()
    valid = defaultdict(list)
    for manifest in found:
        collection = collections.get((str(manifest.get("apiVersion")), str(manifest.get("kind"))))
        if collection and theirs.judge(collection, manifest)[0].code == 201:
            valid[collection].append(manifest)

    dice = random.Random(seed)
    # Rare kinds get more than their share, and common ones still the most.
    weights = [len(manifests) ** 0.5 for manifests in valid.values()]
    different = listed = 0
    for collection in dice.choices(list(valid), weights, k=count):
        manifest, change = mutate(dice.choice(valid[collection]), dice)
        own, own_message = ours.judge(collection, manifest)
        expected, message = theirs.judge(collection, manifest)
        if is_listed_difference(own, expected):
            listed += 1
        elif own != expected:
            different += 1
            print(f"{change}\n  kube-apiserver: {expected.code} {message:.900}\n  isopod: {own.code} {own_message:.900}")

    total = sum(map(len, valid.values()))
    print(f"{different} of {count} answers differ, on {total} manifests of {len(valid)} kinds")
    print(f"{listed} more differ as crates/cluster/DESIGN.md says")
    return different == 0


if __name__ == "__main__":
    sys.exit(0 if main(Path(sys.argv[1]), Path(sys.argv[2]), int(sys.argv[3]), int(sys.argv[4])) else 1)
