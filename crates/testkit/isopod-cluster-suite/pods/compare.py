"""Compares the outputs of record.py, and fails if a pod differs.

    compare.py KUBELET.json ISOPOD.json [KUBELET.json ISOPOD.json]...

`harmonise` removes the differences that the DESIGN.md of isopod-kube-agent lists, and those of order.
"""

import json
import re
import sys
from fractions import Fraction

import generate

ABSENT = "(absent)"
# The errors that the two agents word differently.
REWORDED = {
    "a subPath leaves its volume": r"must not contain '\.\.'|must not be an absolute path|is outside of the volume",
    "an image's name has capitals": r"repository name .*must be lowercase",
}
SUFFIXES = {"m": Fraction(1, 1000), "": 1, "k": 10**3, "M": 10**6, "G": 10**9, "T": 10**12}
SUFFIXES |= {"Ki": 2**10, "Mi": 2**20, "Gi": 2**30, "Ti": 2**40}


def harmonise_request(request):
    config = request.get("config", request)
    linux = config["linux"]
    security = linux["securityContext"]

    # Each agent keeps state of its own in annotations, and writes JSON in its own way.
    own = ("dev.isopod.", "kubernetes.io/config.", "io.kubernetes.container.hash")
    config["annotations"] = {
        key: json.loads(value) if key.endswith((".ports", ".preStopHandler")) else value
        for key, value in config.get("annotations", {}).items()
        if not key.startswith(own)
    }

    # The order of these means nothing, and the kubelet's variables and DNS options are in random order.
    config["envs"] = {it["key"]: it.get("value", "") for it in config.get("envs", [])}
    config.get("dnsConfig", {}).get("options", []).sort()
    security.get("maskedPaths", []).sort()

    # Runtimes ignore these.
    config["portMappings"] = [it for it in config.get("portMappings", []) if "hostPort" in it]
    linux.setdefault("overhead", {})
    security.pop("apparmorProfile", None)
    if "config" in request and "runAsUser" not in security:
        security.pop("runAsGroup", None)

    # The node has no huge pages to offer.
    linux["resources"].pop("hugepageLimits", None)

    for mount in config.get("mounts", []):
        mount.pop("selinuxRelabel", None)
        path = re.sub(r"(/containers/[^/]+)/\w+$", r"\1/TERMINATION_LOG", mount["hostPath"])
        path = re.sub(r"(?<=/volume-subpaths/)pod-\d+-", "", path)
        local = r".*~local-volume/(pod-\d+)-(\w+)$"
        mount["hostPath"] = re.sub(local, rf"{generate.DATA}/\1/\2", path)


def leave_user_to_image(request, spec, name):
    """Removes the user that the kubelet copies from the image. The process's IDs are compared."""
    (container,) = (it for it in spec["initContainers"] + spec["containers"] if it["name"] == name)
    if not {"runAsUser", "runAsGroup"} & {*spec["securityContext"], *container["securityContext"]}:
        request["linux"]["securityContext"].pop("runAsUser", None)
        request["linux"]["securityContext"].pop("runAsUsername", None)


def harmonise_process(process):
    files = process["mounts"]["/etc/resolv.conf"]["files"]
    head, _, options = files["/"].partition("options ")
    files["/"] = [head, sorted(options.split())]

    # The link to a token stays root's. The owner of the token itself is compared.
    for mount in process["mounts"].values():
        if "/token" in mount.get("files", {}):
            mount["files"]["/token"] = re.sub(r"^lrwxrwxrwx \d+:", "lrwxrwxrwx 0:", mount["files"]["/token"])


def amount(quantity):
    number, suffix = re.fullmatch(r"([\d.]+)(\D*)", quantity).groups()
    return Fraction(number) * SUFFIXES[suffix]


def harmonise_status(status, spec):
    # The kubelet reads these back from the cgroup, rounded. The cgroups themselves are compared.
    status.pop("resources", None)
    # The kubelet's sum has the format of its first term.
    allocated = status.get("allocatedResources", {})
    status["allocatedResources"] = {name: amount(quantity) for name, quantity in allocated.items()}

    # isopod shows the pod's limits as a running container's; the kubelet only beside another limit.
    own = {it["name"]: it["resources"] for it in spec["initContainers"] + spec["containers"]}
    for container in status.get("initContainerStatuses", []) + status.get("containerStatuses", []):
        for name in spec.get("resources", {}).get("limits", {}):
            if name not in own[container["name"]].get("limits", {}):
                container.get("resources", {}).get("limits", {}).pop(name, None)
        if container.get("resources", {}).get("limits") == {}:
            del container["resources"]["limits"]

        waiting = container["state"].get("waiting", {})
        for topic, pattern in REWORDED.items():
            if re.search(pattern, waiting.get("message", "")):
                waiting["message"] = topic

    # These vary between two runs of the kubelet, by the order in which it sees a pod's end.
    if status["phase"] in ("Succeeded", "Failed"):
        status.pop("podIP", None)
        status.pop("podIPs", None)
        for condition in status.get("conditions", []):
            if condition.get("reason") == "ContainersNotReady":
                condition["reason"] = "PodFailed" if status["phase"] == "Failed" else "PodCompleted"
                del condition["message"]


def harmonise(record, spec):
    for key, request in record["requests"].items():
        harmonise_request(request)
        if key != "sandbox":
            leave_user_to_image(request, spec, request["metadata"]["name"])
    for process in record["running"].values():
        harmonise_process(process)
    for key in record.keys() & {"status", "deleted"}:
        harmonise_status(record[key], spec)

    # Once a pod has ended, the kubelet removes its earlier containers, sooner or later.
    for container in record.get("deleted", record["status"]).get("containerStatuses", []):
        del container["lastState"]
        if container["restartCount"] and "deleted" not in record:
            record["logs"].pop(f"{container['name']}/0.log", None)
    return record


def is_lost_log(path, theirs):
    """Returns whether the kubelet removed a deleted pod's log before it took the message from it."""
    return path.startswith(".deleted.") and "Error on reading termination message" in str(theirs)


def differences(theirs, ours, path=""):
    """Yields the path and both values of each difference."""
    if isinstance(theirs, dict) and isinstance(ours, dict):
        for key in sorted(theirs.keys() | ours.keys()):
            yield from differences(theirs.get(key, ABSENT), ours.get(key, ABSENT), f"{path}.{key}")
    elif isinstance(theirs, list) and isinstance(ours, list) and len(theirs) == len(ours):
        for index, pair in enumerate(zip(theirs, ours)):
            yield from differences(*pair, f"{path}[{index}]")
    elif theirs != ours:
        yield path, theirs, ours


def compare(name, theirs, ours):
    """Returns the differences of one pod. One that did not come to rest proves nothing."""
    spec = generate.Case(int(name.removeprefix("pod-"))).spec
    found = differences(harmonise(theirs, spec), harmonise(ours, spec))
    found = [(path, left, right) for path, left, right in found if not is_lost_log(path, left)]
    # A difference in "at rest" is already in `found`, so this reports a pod that rested on neither side.
    return found if found or ours["at rest"] else [(".at rest", False, False)]


def main(*paths):
    kubelet, isopod = {}, {}
    for index, path in enumerate(paths):
        with open(path) as file:
            (isopod if index % 2 else kubelet).update(json.load(file))
    differing = 0
    for name, theirs in kubelet.items():
        found = compare(name, theirs, isopod[name])
        differing += bool(found)
        for path, left, right in found:
            print(f"{name}{path}\n  kubelet: {left!r:.400}\n  isopod:  {right!r:.400}")
    print(f"{len(kubelet) - differing} of {len(kubelet)} pods agree")
    return differing > 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
