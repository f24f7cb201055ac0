"""Runs generated pods on the node of kubelet.sh, and writes down what became of each.

    record.py FIRST_SEED COUNT OUTPUT.json

A pod's record holds its CRI requests, its status and its logs once it has come to rest, and its
status after its deletion. For each running container it holds the process, the mounts with their
files, and the cgroups. Only IDs, times, addresses and credentials are replaced here.
"""

import base64
import glob
import json
import os
import re
import stat
import subprocess
import sys
import time
import urllib.error
import urllib.request

import generate

API = "http://127.0.0.1:8001"
PODS = f"/api/v1/namespaces/{generate.NAMESPACE}/pods"
REQUESTS = "/run/cri-requests.jsonl"
BATCH_PODS = 20
BATCH_MILLICORES = 900 * os.cpu_count()
# The most pods of a batch that have pod-level `resources`.
BATCH_POD_LEVEL_REQUESTS = 4
# A batch is at rest once nothing has changed in this many polls, a second apart.
QUIET_POLLS = 4
PATIENCE_S = 150
STUCK = {"CreateContainerConfigError", "CreateContainerError", "ErrImageNeverPull", "InvalidImageName"}
PROCESS_FIELDS = ("Uid", "Gid", "Groups", "CapPrm", "CapEff", "CapBnd", "CapAmb", "NoNewPrivs", "Seccomp")
CGROUP_FILES = {
    "cpu": ["cpu.shares", "cpu.cfs_quota_us", "cpu.cfs_period_us"],
    "memory": ["memory.limit_in_bytes", "memory.memsw.limit_in_bytes"],
    "": ["cpu.weight", "cpu.max", "memory.max", "memory.swap.max", "memory.oom.group"],
}


def call(method, path, body=None):
    kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(API + path, data, {"Content-Type": kind}, method=method)
    try:
        with urllib.request.urlopen(request, timeout=120) as response:
            return json.load(response)
    except urllib.error.HTTPError as error:
        raise RuntimeError(f"{method} {path}: {error.read().decode()}") from None


def kubectl(*arguments, text=None):
    command = ["kubectl", "--namespace", generate.NAMESPACE, *arguments]
    subprocess.run(command, input=text, text=True, check=True, stdout=subprocess.DEVNULL)


def create(objects):
    if objects:
        kubectl("create", "-f", "-", text=json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))


def read(path):
    with open(path, "rb") as file:
        return file.read().decode(errors="backslashreplace")


def write(path, text):
    os.makedirs(os.path.dirname(path), exist_ok=True)
    with open(path, "w") as file:
        file.write(text)


def set_up():
    write("/run/rootfs/etc/passwd", generate.PASSWD)
    write("/run/rootfs/etc/group", generate.GROUP)
    write("/var/lib/kubelet/seccomp/allow.json", '{"defaultAction": "SCMP_ACT_ALLOW"}')
    subprocess.run(["tar", "-C", "/run/rootfs", "-cf", "/run/rootfs.tar", "."], check=True)
    for name, changes in generate.IMAGES.items():
        flags = [f"--change={change}" for change in ["ENV PATH=/bin", *changes]]
        command = [os.environ["ISOPOD"], "import", *flags, "/run/rootfs.tar", name]
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL)

    create([generate.named("Namespace", generate.NAMESPACE), *generate.shared_objects()])
    kubectl("wait", "--for=create", "--timeout=120s", "serviceaccount/default")
    kubectl("wait", "--for=create", "--timeout=120s", "configmap/kube-root-ca.crt")


def batches(cases):
    """Groups the cases so that the node has room for all pods of a group."""
    batch = []
    for case in cases:
        more = [*batch, case]
        is_full = (
            len(more) > BATCH_PODS
            or sum(it.millicores() for it in more) > BATCH_MILLICORES
            or sum("resources" in it.spec for it in more) > BATCH_POD_LEVEL_REQUESTS
        )
        if is_full:
            yield batch
        batch = [case] if is_full else more
    yield batch


def has_ended(pod):
    return pod["status"].get("phase") in ("Succeeded", "Failed")


def runs_as_expected(container, behaviour):
    """Returns whether a container has started, with the readiness and the restart that its behaviour leads to."""
    should_be_ready = behaviour != "unready"
    if not container.get("started") or container["ready"] != should_be_ready:
        return False
    return behaviour != "restarts" or container["restartCount"] > 0


def is_at_rest(case, pod, blocked):
    """Returns whether a pod has ended, is blocked, or has each container in the state that its behaviour leads to."""
    status = pod["status"]
    if has_ended(pod):
        return True
    if "containerStatuses" not in status:
        return False
    if case.is_blocked:
        return case.name in blocked

    # The pod goes on as long as a main container runs or is stuck.
    has_lasting_main = False
    for container in status.get("initContainerStatuses", []) + status["containerStatuses"]:
        state = container["state"]
        behaviour = case.behaviours[container["name"]]
        is_main = container["name"].endswith("main")
        if state.get("waiting", {}).get("reason") in STUCK:
            if not is_main:
                # The containers after a stuck init container never start.
                return True
            has_lasting_main = True
        elif behaviour == "exits":
            has_succeeded = state.get("terminated", {}).get("exitCode") == 0
            stays_failed = "terminated" in state and is_main and pod["spec"]["restartPolicy"] == "Never"
            if not (has_succeeded or stays_failed):
                return False
        elif not runs_as_expected(container, behaviour):
            return False
        elif is_main:
            has_lasting_main = True
    return has_lasting_main


def settle(holds):
    """Returns the pods by name, once they satisfy a condition and stay as they are, or else after PATIENCE_S."""
    deadline = time.monotonic() + PATIENCE_S
    quiet, previous = 0, None
    while True:
        pods = {pod["metadata"]["name"]: pod for pod in call("GET", PODS)["items"]}
        quiet = quiet + 1 if pods == previous else 0
        if (quiet >= QUIET_POLLS and holds(pods)) or time.monotonic() > deadline:
            return pods
        previous = pods
        time.sleep(1)


def blocked_pods():
    """Returns the names of the pods whose volumes or sandbox could not be set up."""
    names = set()
    for reason in ("FailedMount", "FailedCreatePodSandBox"):
        path = f"/api/v1/namespaces/{generate.NAMESPACE}/events?fieldSelector=reason%3D{reason}"
        names |= {event["involvedObject"]["name"] for event in call("GET", path)["items"]}
    return names


def first_processes():
    """Returns the first process of each container, by the container's ID."""
    found = {}
    # In descending order, so that the lowest PID is the one that stays.
    for pid in sorted((int(name) for name in os.listdir("/proc") if name.isdigit()), reverse=True):
        try:
            if container := re.search(r"/kubepods/.*/([0-9a-f]{64})", read(f"/proc/{pid}/cgroup")):
                found[container[1]] = pid
        except OSError:
            # The process has ended since it was listed.
            continue
    return found


def list_files(path, root_id):
    """Describes the files at and below a path, on its file system."""
    files = {}
    device = os.lstat(path).st_dev

    def visit(relative):
        full = path + relative
        info = os.lstat(full)
        if info.st_dev != device:
            return
        text = f"{stat.filemode(info.st_mode)} {info.st_uid - root_id}:{info.st_gid - root_id}"
        if stat.S_ISLNK(info.st_mode):
            text += f" -> {os.readlink(full)}"
        elif stat.S_ISREG(info.st_mode):
            text += f" {read(full)}"
        files[relative or "/"] = text
        if stat.S_ISDIR(info.st_mode):
            for name in os.listdir(full):
                visit(f"{relative}/{name}")

    visit("")
    return files


def inspect_mounts(process, root_id):
    mounts = {}
    for line in read(f"{process}/mountinfo").splitlines():
        before, after = (part.split() for part in line.split(" - "))
        target = before[4]
        mount = {
            "options": before[5],
            "propagation": [word.split(":")[0] for word in before[6:]],
            "type": after[0],
        }
        if after[0] == "tmpfs":
            mount["tmpfs"] = [it for it in after[2].split(",") if it.startswith(("size", "noswap"))]
        is_volume = target == "/dev/termination-log" or not re.match(r"/(proc|sys|dev|$)", target)
        if is_volume:
            mount["files"] = list_files(f"{process}/root{target}", root_id)
        mounts[target] = mount
    return mounts


def inspect_cgroups(process):
    """Returns the settings of a process's cgroup and of its pod's."""
    settings = {}
    for line in read(f"{process}/cgroup").splitlines():
        _, controllers, path = line.split(":", 2)
        files = [file for name in controllers.split(",") for file in CGROUP_FILES.get(name, [])]
        for level, group in (("container", path), ("pod", os.path.dirname(path))):
            for file in files:
                if os.path.exists(full := f"/sys/fs/cgroup/{controllers}{group}/{file}"):
                    settings[f"{level} {file}"] = read(full).strip()
        settings.setdefault("path", None)
        if files and "/kubepods" in path:
            settings["path"] = path[path.find("/kubepods") :]
    return settings


def inspect(pid):
    process = f"/proc/{pid}"
    _, root_id, id_count = map(int, read(f"{process}/uid_map").split())
    fields = dict(line.split(":", 1) for line in read(f"{process}/status").splitlines())
    status = {name: fields[name].split() for name in PROCESS_FIELDS}
    for name in ("Uid", "Gid", "Groups"):
        status[name] = [int(number) - root_id for number in status[name]]

    def is_shared_with_node(kind):
        return os.readlink(f"{process}/ns/{kind}") == os.readlink(f"/proc/self/ns/{kind}")

    return {
        "status": status,
        "id count": id_count,
        "node's namespaces": [it for it in ("net", "ipc", "pid", "uts", "user") if is_shared_with_node(it)],
        "arguments": read(f"{process}/cmdline").split("\0"),
        "environment": dict(it.split("=", 1) for it in read(f"{process}/environ").split("\0") if it),
        "directory": os.readlink(f"{process}/cwd"),
        "oom_score_adj": read(f"{process}/oom_score_adj").strip(),
        "mounts": inspect_mounts(process, root_id),
        "cgroups": inspect_cgroups(process),
    }


def read_requests():
    """Returns the first request for each sandbox and each attempt of a container, by pod."""
    requests = {}
    for line in read(REQUESTS).splitlines():
        ((method, request),) = json.loads(line).items()
        if method == "RunPodSandbox":
            pod, key = request["config"]["metadata"]["name"], "sandbox"
        else:
            pod = request["sandboxConfig"]["metadata"]["name"]
            request = request["config"]
            # CRI's values are bytes, and `anonymise` cannot find a UID or an address in base64.
            for variable in request.get("envs", []):
                variable["value"] = base64.b64decode(variable.get("value", "")).decode(errors="backslashreplace")
            key = f"{request['metadata']['name']} {request['metadata'].get('attempt', 0)}"
        requests.setdefault(pod, {}).setdefault(key, request)
    return requests


def read_logs(pod):
    logs = {}
    for path in glob.glob(f"/var/log/pods/*_{pod['metadata']['uid']}/*/*.log"):
        entries = [line.split(" ", 3) for line in read(path).split("\n") if line]
        text = "".join(entry[3] + ("\n" if entry[2] == "F" else "") for entry in entries)
        logs["/".join(path.split("/")[-2:])] = text
    return logs


def anonymise(record, pod):
    """Replaces the values that differ between any two runs."""
    text = json.dumps(record).replace(pod["metadata"]["uid"], "UID")
    for pattern, name in [
        (r"[0-9a-f]{64}", "ID"),
        (r"\d{4}-\d\d-\d\dT[\d:.]+Z", "TIME"),
        (r"\.\.\d{4}_[\d_]+(\.\d+)?", "..TIME"),
        (r"10\.42\.0\.\d+", "POD_IP"),
        (r"kube-api-access-\w{5}", "kube-api-access"),
        (r"eyJ[\w-]+\.[\w-]+\.[\w-]+", "TOKEN"),
        (r"-----BEGIN CERTIFICATE-----[^\"]*", "CERTIFICATE"),
        (r'(?<="hostId": )\d+', '"ROOT_ID"'),
        # The other pods of the batch have come and gone at their own pace.
        (r"used: \d+", "used: AMOUNT"),
    ]:
        text = re.sub(pattern, name, text)
    return json.loads(text)


def run(batch):
    """Creates a batch's pods, records them at rest and after their deletion, and returns the records by name."""
    for directory in (path for case in batch for path in case.directories):
        write(f"{directory}/file", "on the node\n")
        os.mkdir(f"{directory}/sub", 0o750)
    objects = [it for case in batch for it in case.objects]
    create(objects)
    if objects:
        kubectl("wait", "--for=jsonpath={.status.phase}=Bound", "--timeout=120s", "pvc", "--all")
    for case in batch:
        case.pod["metadata"]["finalizers"] = ["example.org/record"]
        call("POST", PODS, case.pod)

    def resting(pods):
        blocked = blocked_pods()
        return [case.name for case in batch if is_at_rest(case, pods[case.name], blocked)]

    pods = settle(lambda pods: len(resting(pods)) == len(batch))
    at_rest, processes, requests = resting(pods), first_processes(), read_requests()
    records = {}
    for name, pod in pods.items():
        status = pod["status"]
        containers = status.get("initContainerStatuses", []) + status.get("containerStatuses", [])
        running = [it for it in containers if "running" in it["state"]]
        records[name] = {
            "at rest": name in at_rest,
            "requests": requests.get(name, {}),
            "status": status,
            "logs": read_logs(pod),
            "running": {it["name"]: inspect(processes[it["containerID"][-64:]]) for it in running},
        }

    call("DELETE", PODS)
    for name, deleted_pod in settle(lambda pods: all(map(has_ended, pods.values()))).items():
        # A pod that had ended before its deletion has its final status in the record already.
        if not has_ended(pods[name]):
            records[name]["deleted"] = deleted_pod["status"]
        call("PATCH", f"{PODS}/{name}", {"metadata": {"finalizers": None}})
    kubectl("wait", "--for=delete", "--timeout=120s", "pods", "--all")
    kubectl("delete", "pvc", "--all", "--wait=false")
    return {name: anonymise(record, pods[name]) for name, record in records.items()}


def main(first_seed, count, output):
    proxy = subprocess.Popen(["kubectl", "proxy"], stdout=subprocess.PIPE)
    try:
        proxy.stdout.readline()
        set_up()
        records = {}
        for batch in batches(map(generate.Case, range(first_seed, first_seed + count))):
            records |= run(batch)
        write(output, json.dumps(records))
    finally:
        proxy.kill()


if __name__ == "__main__":
    main(int(sys.argv[1]), int(sys.argv[2]), sys.argv[3])
