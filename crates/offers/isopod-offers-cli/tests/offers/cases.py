"""Cases against the server of cluster.sh. Arguments select cases by a part of their name."""

import functools
import http.server
import json
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import tarfile
import tempfile
import threading
import time
import traceback
import urllib.request

from mesos import *

NODE = "192.0.2.1"
FILES = pathlib.Path(tempfile.mkdtemp())
REQUESTS = []
EXECUTOR = {
    "executor_id": {"value": "echo"},
    "shutdown_grace_period": {"nanoseconds": 120e9},
    "resources": [scalar("cpus", 0.01), scalar("mem", 64)],
    "command": {"value": "python3 executor.py", "uris": [{"value": f"http://{NODE}:8000/executor.py"}]},
}


def case_a_command_reports_its_exit_status():
    with Framework() as framework:
        variables = {"variables": [{"name": "A", "value": "$(HOME) $$"}]}
        good = task("good", {"value": 'echo "$A" $PWD $(id -u); touch /usr/x', "environment": variables})
        framework.launch(good, task("fine", "true"), task("greedy", "true", cpus=1000))
        assert [framework.update("fine")["state"] for _ in "123"] == ["TASK_STARTING", "TASK_RUNNING", "TASK_FINISHED"]
        status = framework.reach("good", "FAILED", message="Command exited with status 1")
        assert "$(HOME) $$ /mnt/mesos/sandbox 0\n" in logs(status) and "Read-only" in logs(status), logs(status)
        assert "cpus:1000" in framework.reach("greedy", "ERROR")["message"]


def case_a_kill_sends_sigterm_and_ports_are_published():
    with Framework(capabilities=[{"type": "TASK_KILLING_STATE"}]) as framework:
        port = {"name": "ports", "type": "RANGES", "ranges": {"range": [{"begin": 31007, "end": 31007}]}}
        check = {"type": "HTTP", "http": {"port": 31007}, "delay_seconds": 0, "interval_seconds": 1, "grace_period_seconds": 80}
        policy = {"grace_period": {"nanoseconds": 600e9}}
        command = "echo hello >index.html; exec /.isopod/bin/httpd -f -p 31007"
        framework.launch(task("web", command, more=[port], health_check=check, kill_policy=policy))
        framework.reach("web", "RUNNING", healthy=True)
        assert urllib.request.urlopen(f"http://{NODE}:31007/").read() == b"hello\n"
        framework.call("KILL", {"task_id": {"value": "web"}})
        framework.reach("web", "KILLING")
        framework.reach("web", "KILLED")


def case_failures_have_reasons():
    with Framework() as framework:
        check = {"type": "COMMAND", "command": {"value": "false"}, "consecutive_failures": 1}
        check.update(delay_seconds=0, interval_seconds=1, grace_period_seconds=0)
        framework.launch(
            task("sick", "sleep 999", health_check=check),
            task("slow", "sleep 999", max_completion_time={"nanoseconds": 1}),
            task("large", "exec python3 -c 'x = b\"x\" * (1 << 30)'"),
            task("unfetched", {"value": "true", "uris": [{"value": f"http://{NODE}:8000/missing"}]}),
            task("imageless", "true", container={"type": "DOCKER", "docker": {"image": "127.0.0.1:1/none"}}),
            task("programless", {"value": "/no/such", "shell": False}),
        )
        framework.reach("sick", "KILLED", healthy=False)
        framework.reach("slow", "FAILED", reason="REASON_MAX_COMPLETION_TIME_REACHED")
        framework.reach("large", "FAILED", reason="REASON_CONTAINER_LIMITATION_MEMORY")
        assert "404" in framework.reach("unfetched", "FAILED", reason="REASON_CONTAINER_LAUNCH_FAILED")["message"]
        framework.reach("imageless", "FAILED", reason="REASON_CONTAINER_LAUNCH_FAILED")
        framework.reach("programless", "FAILED", reason="REASON_CONTAINER_LAUNCH_FAILED")


def case_archives_are_extracted_into_the_sandbox():
    (FILES / "in").mkdir()
    (FILES / "in/word").write_text("unpacked\n")
    (FILES / "tool").write_text("#!/bin/sh\ncat word\n")
    for kind in ("gztar", "zip"):
        name = pathlib.Path(shutil.make_archive(FILES / "archive", kind, FILES / "in")).name
        uris = [{"value": f"http://{NODE}:8000/{name}"}, {"value": f"http://{NODE}:8000/tool?x", "executable": True}]
        with Framework(user="alice") as framework:
            framework.launch(task("fetch", {"value": "./tool; id -u", "uris": uris}))
            assert logs(framework.reach("fetch", "FINISHED")) == "unpacked\n65534\n"


def case_a_container_task_runs_in_its_image():
    image = task_image()
    with Framework() as framework:
        command = {"shell": False, "value": "readlink", "arguments": ["/bin/sh"]}
        framework.launch(task("docker", command, container={"type": "DOCKER", "docker": {"image": image}}))
        assert logs(framework.reach("docker", "FINISHED")) == "/.isopod/isobox\n"


def case_a_group_shares_a_pod_and_its_fate():
    with Framework() as framework:
        offer = framework.offer()
        shared = {"container_path": "s", "mode": "RW", "source": {"sandbox_path": {"type": "PARENT", "path": "s"}}}
        fields = {"agent_id": offer["agent_id"], "container": {"type": "MESOS", "volumes": [shared]}}
        tasks = [task("writer", "touch s/x; sleep 999", **fields), task("reader", "until [ -e s/x ]; do sleep 0.1; done; exit 3", **fields)]
        executor = {"type": "DEFAULT", "executor_id": {"value": "default"}, "resources": EXECUTOR["resources"]}
        framework.accept(offer, ("LAUNCH_GROUP", {"executor": executor, "task_group": {"tasks": tasks}}))
        framework.reach("reader", "FAILED", message="Command exited with status 3")
        framework.reach("writer", "KILLED")


def case_groups_on_one_executor_share_its_network_and_sandbox():
    shared = {"container_path": "s", "mode": "RW", "source": {"sandbox_path": {"type": "PARENT", "path": "s"}}}
    port = {"name": "ports", "type": "RANGES", "ranges": {"range": [{"begin": 31008, "end": 31008}]}}
    fetch = "/.isopod/bin/wget -q -O - http://127.0.0.1:31008/"
    address = lambda status: status["container_status"]["network_infos"][0]["ip_addresses"][0]["ip_address"]
    with Framework() as framework:

        def launch(executor_id, name, command, **fields):
            offer = framework.offer()
            executor = {"type": "DEFAULT", "executor_id": {"value": executor_id}, "resources": EXECUTOR["resources"]}
            container = {"type": "MESOS", "volumes": [shared]}
            tasks = [task(name, command, agent_id=offer["agent_id"], container=container, **fields)]
            framework.accept(offer, ("LAUNCH_GROUP", {"executor": executor, "task_group": {"tasks": tasks}}))

        launch("one", "first", "echo shared >s/index.html; sleep 999")
        first = framework.reach("first", "RUNNING")
        launch("one", "web", "exec /.isopod/bin/httpd -f -p 31008 -h s", more=[port])
        assert address(framework.reach("web", "RUNNING")) == address(first)

        # The network and the files outlive the group that created them.
        framework.call("KILL", {"task_id": {"value": "first"}})
        framework.reach("first", "KILLED")
        until(lambda: pod_of(first)[1] not in kubectl("get", "pods", "-oname"))
        launch("one", "client", f"until {fetch} 2>/dev/null; do sleep 0.1; done; cat s/index.html")
        assert logs(framework.reach("client", "FINISHED")) == "shared\nshared\n"
        assert urllib.request.urlopen(f"http://{NODE}:31008/").read() == b"shared\n"

        launch("other", "stranger", f"ls s; {fetch} 2>/dev/null || echo apart")
        assert logs(framework.reach("stranger", "FINISHED")) == "apart\n"


def case_a_custom_executor_grows_and_outlives_the_master():
    with Framework(failover_timeout=300) as framework:
        framework.launch(task("one", executor=EXECUTOR))
        first = framework.reach("one", "RUNNING")
        requests = lambda: kubectl("get", "pod", pod_of(first)[1], "-ojsonpath={.spec.containers[0].resources.requests.cpu}")
        framework.launch(task("two", executor=EXECUTOR, cpus=0.5))
        framework.reach("two", "RUNNING")
        until(lambda: requests() == "520m")
        kill("kube-offers")
        framework.event("END")
        until(lambda: subprocess.run(["isopod", "offers", "tasks"], capture_output=True).returncode == 0)
        framework.subscribe()
        framework.call("KILL", {"task_id": {"value": "two"}})
        framework.reach("two", "KILLED")
        until(lambda: requests() == "20m")
        address = {"agent_id": first["agent_id"], "executor_id": first["executor_id"]}
        framework.call("MESSAGE", {**address, "data": "aGk="})
        assert framework.event("MESSAGE")["data"] == "aGk="
        assert [logs(first).split().count(it) for it in ("SUBSCRIBED", "LAUNCH")] == [1, 2], logs(first)
        framework.call("SHUTDOWN", address)
        framework.reach("one", "KILLED")
        assert framework.event("FAILURE")["status"] == 0


def case_a_framework_fails_over_or_loses_its_tasks():
    framework = Framework(failover_timeout=300)
    framework.launch(task("long", "sleep 999"))
    unacknowledged = framework.update("long", acknowledge=False)
    framework.disconnect()
    until(lambda: "not subscribed" in framework.call("REVIVE", expect=None))
    framework.info["failover_timeout"] = 0
    framework.subscribe()
    assert framework.update("long")["uuid"] == unacknowledged["uuid"]
    pod = pod_of(framework.reach("long", "RUNNING"))[1]
    framework.call("RECONCILE", {"tasks": [{"task_id": {"value": it}} for it in ("long", "other")]})
    framework.reach("long", "RUNNING", reason="REASON_RECONCILIATION")
    framework.reach("other", "LOST")
    framework.disconnect()
    until(lambda: pod not in kubectl("get", "pods"))


def case_a_pod_takes_the_room_of_an_offer_but_not_of_a_reservation():
    def create_pod(name, cpus):
        container = {"name": "c", "image": "none", "imagePullPolicy": "Never", "resources": {"requests": {"cpu": str(cpus)}}}
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": {"containers": [container]}}
        kubectl("create", "-f", "-", stdin=json.dumps(pod))

    with Framework(role="db") as framework:
        offer = framework.offer(lambda it: amount(it, "cpus") == os.cpu_count())
        create_pod("small", 0.5)
        framework.event("RESCIND", lambda it: it["offer_id"] == offer["id"])
        framework.launch(task("late", "true"), offer=offer)
        framework.reach("late", "LOST", reason="REASON_INVALID_OFFERS")
        offer = framework.offer()
        assert amount(offer, "cpus") == os.cpu_count() - 0.5
        reserved = [scalar("cpus", os.cpu_count() - 0.5, role="db", reservation={})]
        framework.accept(offer, ("RESERVE", {"resources": reserved}))
        until(lambda: "scheduling.isopod.io/reserved" in kubectl("get", "node", "a", "-oyaml"))
        create_pod("second", 0.5)
        until(lambda: "Insufficient cpu" in kubectl("get", "pod", "second", "-oyaml"))
        framework.launch({**task("owner", "true"), "resources": [*reserved, scalar("mem", 64)]}, offer=framework.offer(lambda it: amount(it, "cpus") > 0.6 and amount(it, "mem") > 64))
        framework.reach("owner", "FINISHED")
    until(lambda: not operate("UNRESERVE_RESOURCES", {"agent_id": offer["agent_id"], "resources": reserved}, (202, 409)))
    until(lambda: kubectl("get", "pod", "second", "-ojsonpath={.spec.nodeName}"))
    kubectl("delete", "pod", "small", "second", "--grace-period=1")


def case_a_persistent_volume_outlives_its_tasks():
    with Framework(role="db", capabilities=[{"type": "RESERVATION_REFINEMENT"}]) as framework:
        disk = scalar("disk", 10, reservations=[{"type": "DYNAMIC", "role": "db"}])
        volume = {**disk, "disk": {"persistence": {"id": "data"}, "volume": {"container_path": "data", "mode": "RW"}}}
        offer = framework.offer()
        framework.accept(offer, ("RESERVE", {"resources": [disk]}), ("CREATE", {"volumes": [volume]}, ("id", {"value": "op"})))
        assert framework.event("UPDATE_OPERATION_STATUS")["status"]["state"] == "OPERATION_FINISHED"
        has_volume = lambda it: amount(it, "cpus") >= 1 and any("disk" in own for own in it["resources"])
        for name in ("first", "second"):
            framework.launch(task(name, f"echo {name} >>data/log; cat data/log", more=[volume]), offer=framework.offer(has_volume))
            status = framework.reach(name, "FINISHED")
        assert logs(status) == "first\nsecond\n"
        framework.accept(framework.offer(has_volume), ("DESTROY", {"volumes": [volume]}), ("UNRESERVE", {"resources": [disk]}))
        until(lambda: "offers-" not in kubectl("get", "pvc"))


def case_a_drain_asks_and_then_kills():
    # A controller removes the taint of a cordon later, and until then the scheduler refuses a task's pod.
    is_untainted = lambda: "unschedulable" not in kubectl("get", "node", "a", "-ojsonpath={.spec.taints}")
    with Framework() as framework:
        framework.launch(task("evicted", "sleep 999"))
        agent = {"agent_id": framework.reach("evicted", "RUNNING")["agent_id"]}
        kubectl("cordon", "a")
        assert framework.event("INVERSE_OFFERS")["inverse_offers"][0]["agent_id"] == agent["agent_id"]
        kubectl("drain", "a", "--delete-emptydir-data")
        framework.reach("evicted", "KILLED", reason="REASON_AGENT_DRAINING")
        kubectl("uncordon", "a")
        framework.event("RESCIND_INVERSE_OFFER")
        until(is_untainted)
        framework.launch(task("drained", "sleep 999"))
        framework.reach("drained", "RUNNING")
        operate("DRAIN_AGENT", agent)
        framework.reach("drained", "KILLED", reason="REASON_AGENT_DRAINING")
        until(lambda: "SchedulingDisabled" in kubectl("get", "node", "a"))
        operate("REACTIVATE_AGENT", agent)
        until(lambda: "SchedulingDisabled" not in kubectl("get", "node", "a"))
        until(is_untainted)


def case_a_task_has_only_the_rights_of_its_user():
    kubectl("create", "namespace", "team")
    kubectl("label", "namespace", "team", "pod-security.kubernetes.io/enforce=restricted")
    kubectl("create", "serviceaccount", "-n", "team", "robot")
    headers = {"Authorization": "Bearer " + kubectl("create", "token", "-n", "team", "robot").strip()}
    subscribe = lambda role: {"type": "SUBSCRIBE", "subscribe": {"framework_info": {"user": "", "name": "", "role": role}}}

    def grant(kind, rule):
        metadata, version = {"name": "robot", "namespace": "team"}, "rbac.authorization.k8s.io/v1"
        subjects = [{"kind": "ServiceAccount", **metadata}]
        for own in ({"kind": kind, "rules": [rule]}, {"kind": kind + "Binding", "subjects": subjects, "roleRef": {"kind": kind, "name": "robot"}}):
            kubectl("create", "-f", "-", stdin=json.dumps({"apiVersion": version, "metadata": metadata, **own}))

    grant("ClusterRole", {"apiGroups": ["offers.isopod.io"], "resources": ["roles"], "resourceNames": ["team/a"], "verbs": ["use"]})
    assert post("/api/v1/scheduler", subscribe("other"), headers)[1].status == 403
    assert post("/api/v1", {"type": "GET_STATE"}, headers)[1].status == 403
    assert post("/api/v1/scheduler", subscribe("*"), {"Authorization": "Bearer wrong"})[1].status == 401
    assert post("/api/v1/scheduler", subscribe("*"), {"Origin": "http://page.example"})[1].status == 401
    host = {"type": "MESOS", "volumes": [{"container_path": "/h", "host_path": "/tmp", "mode": "RO"}]}
    with Framework(headers, role="team/a", user="nobody") as framework:
        framework.launch(task("early", "true"))
        assert "cannot create" in framework.reach("early", "ERROR", reason="REASON_TASK_UNAUTHORIZED")["message"]
        grant("Role", {"apiGroups": [""], "resources": ["pods"], "verbs": ["create"]})
        framework.launch(task("plain", "readlink /bin/sh"), task("host", "true", container=host))
        assert logs(framework.reach("plain", "FINISHED")) == "/.isopod/isobox\n"
        assert "PodSecurity" in framework.reach("host", "ERROR")["message"]
        _, response = post("/api/v1/scheduler", {"type": "TEARDOWN", "framework_id": framework.info["id"]}, {"Mesos-Stream-Id": framework.headers["Mesos-Stream-Id"]})
        assert response.status == 403
    with Framework() as framework:
        framework.launch(task("host", "true", container=host))
        assert "authenticated" in framework.reach("host", "ERROR")["message"]
    with Framework(labels={"labels": [{"key": "namespace", "value": "kube-system"}]}) as framework:
        framework.launch(task("elsewhere", "true"))
        framework.reach("elsewhere", "ERROR", reason="REASON_TASK_UNAUTHORIZED")


def case_a_local_user_gets_only_its_own_rights():
    with Framework() as framework:
        framework.launch(task("private", "echo secret"))
        framework.reach("private", "FINISHED")
        path = f"/frameworks/{framework.info['id']['value']}/executors/private/runs/latest/stdout"
        assert get(f"{NODE}:5051/files/download?path={path}") == b"secret\n"
        proxied = subprocess.run(["isopod", "kubectl", "get", "--raw", "/api/v1/nodes/a:5051/proxy/files/debug"], capture_output=True)
        assert proxied.returncode != 0 and b"private" not in proxied.stdout, proxied
        # A socket belongs to the effective user that opens it.
        os.seteuid(1234)
        try:
            assert json.loads(get(f"{NODE}:5051/files/debug")) == {}
            subscribe = {"type": "SUBSCRIBE", "subscribe": {"framework_info": framework.info}}
            assert post("/api/v1/scheduler", subscribe)[1].status == 403
            framework.call("SUPPRESS", expect=403)
            teardown = {"type": "TEARDOWN", "teardown": {"framework_id": framework.info["id"]}}
            for call in (teardown, {"type": "GET_STATE"}):
                assert post("/api/v1", call)[1].status == 403
        finally:
            os.seteuid(0)
    os.seteuid(1234)
    try:
        with Framework() as framework:
            framework.launch(task("own", "id -u; id -G"), task("root", {"value": "true", "user": "root"}))
            assert "1234" in framework.reach("root", "ERROR")["message"]
            status = framework.reach("own", "FINISHED")
            # The teardown deletes a pod that has not quite ended, and its log with it.
            os.seteuid(0)
            output = logs(status)
            os.seteuid(1234)
    finally:
        os.seteuid(0)
    assert output == "1234\n65534\n", output


def case_a_task_behaves_as_in_mesos_containerizer():
    def image(name, change):
        archive = FILES / name
        with tarfile.open(archive, "w") as tar:
            tar.add(pathlib.Path(os.environ["ISOPOD_BIN"]).with_name("isobox").resolve(), "bin/sh")
        subprocess.run(["isopod", "import", "-c", change, archive, name], check=True, capture_output=True)
        return {"type": "MESOS", "mesos": {"image": {"type": "DOCKER", "docker": {"name": name}}}}

    timing = {"delay_seconds": 0, "interval_seconds": 1, "grace_period_seconds": PATIENCE}
    variables = {"variables": [{"name": "MODE", "value": "deep"}]}
    checks = {
        "http": {"type": "HTTP", "http": {"port": 80, "path": "/sh"}},
        "tcp": {"type": "TCP", "tcp": {"port": 80}},
        "command": {"type": "COMMAND", "command": {"value": '[ "$MODE" = deep ]', "environment": variables}},
    }
    plain, elsewhere = image("plain", "ENV A=b"), image("elsewhere", "WORKDIR /bin")
    serve = "exec /.isopod/isobox httpd -f -p 127.0.0.1:80 -h /bin"
    wrapper = """trap : TERM; sh -c 'trap exit TERM; echo ready; while :; do sleep 1; done'"""
    with Framework() as framework:
        framework.launch(
            *[task(name, serve, container=plain, health_check={**check, **timing}) for name, check in checks.items()],
            task("sandbox", "pwd", container=plain),
            task("workdir", "pwd", container=elsewhere),
            task("wrapped", wrapper, kill_policy={"grace_period": {"nanoseconds": 3600e9}}),
        )
        for name in checks:
            framework.reach(name, "RUNNING", healthy=True)
        assert logs(framework.reach("sandbox", "FINISHED")) == "/mnt/mesos/sandbox\n"
        assert logs(framework.reach("workdir", "FINISHED")) == "/bin\n"
        status = framework.reach("wrapped", "RUNNING")
        until(lambda: logs(status) == "ready\n")
        framework.call("KILL", {"task_id": {"value": "wrapped"}})
        framework.reach("wrapped", "KILLED")


def case_docker_tasks_share_a_volume_and_reach_the_host():
    parameters = [{"key": "volume", "value": "data:/data"}, {"key": "group-add", "value": "50"}]
    container = {"type": "DOCKER", "docker": {"image": task_image(), "network": "HOST", "parameters": parameters}}
    with Framework() as framework:
        framework.launch(task("write", "wget -qO /data/version 127.0.0.1:5050/version", container=container))
        framework.reach("write", "FINISHED")
        framework.launch(task("read", "id -G | grep -qw 50 && cat /data/version", container=container))
        assert "1.11.0" in logs(framework.reach("read", "FINISHED"))


def case_the_state_and_the_files_of_a_task_can_be_read():
    with Framework() as framework:
        command = "echo oh >&2; /.isopod/bin/wget -qO part $MESOS_AGENT_ENDPOINT/state; mv part state; sleep 999"
        framework.launch(task("reader", command))
        framework.reach("reader", "RUNNING")
        assert json.loads(get("127.0.0.1:5050/master/state.json"))["frameworks"][0]["tasks"][0]["id"] == "reader"
        assert json.loads(get("127.0.0.1:5050/metrics/snapshot"))["master/tasks_running"] >= 1
        frameworks = json.loads(get(f"{NODE}:5051/state"))["frameworks"]
        directory = next(it for it in frameworks if it["id"] == framework.info["id"]["value"])["executors"][0]["directory"]
        until(lambda: f"{directory}/state" in [it["path"] for it in json.loads(get(f"{NODE}:5051/files/browse?path={directory}"))])
        seen = json.loads(get(f"{NODE}:5051/files/download?path={directory}/state"))
        assert [it["id"] for it in seen["frameworks"]] == [framework.info["id"]["value"]]
        until(lambda: json.loads(get(f"{NODE}:5051/files/read?path={directory}/stderr&offset=1"))["data"] == "h\n")
        call = {"type": "READ_FILE", "read_file": {"path": f"{directory}/stderr", "offset": 0}}
        assert json.loads(get(f"{NODE}:5051/api/v1", call))["read_file"] == {"size": 3, "data": "b2gK"}


def case_a_malformed_call_names_its_field():
    with Framework() as framework:
        broken = {"type": "LAUNCH", "launch": {"task_infos": [{"name": "x", "task_id": {"value": 1}}]}}
        assert framework.call("ACCEPT", {"operations": [broken]}, 400).startswith("accept.operations[0].launch.task_infos[0].task_id.value:")
        assert framework.call("KILL", None, 400).startswith("kill:")
        call = {"type": "REVIVE", "framework_id": framework.info["id"]}
        for body, headers, status in [
            (call, {}, 400),
            (call, {"Mesos-Stream-Id": "other"}, 400),
            (b"{", {}, 400),
            (call, {"Content-Type": "text/plain"}, 415),
            (call, {"Accept": "text/plain"}, 406),
        ]:
            assert post("/api/v1/scheduler", body, headers)[1].status == status, (body, headers)


def case_the_command_line_runs_and_lists():
    offers = lambda *words: subprocess.run(["isopod", "offers", *words], text=True, capture_output=True, timeout=PATIENCE)
    result = offers("run", "-n", "3", "--name", "cli", "-e", "A=b", "echo $A $TASK_INDEX; [ $TASK_INDEX != 1 ]")
    assert (result.returncode, sorted(result.stdout.splitlines())) == (1, ["[0] b 0", "[1] b 1", "[2] b 2"]), result
    assert "1 of 3 tasks failed" in result.stderr
    assert offers("run", "echo", "a  b", "-n").stdout == "a  b -n\n"
    states = sorted(it["state"] for it in json.loads(offers("tasks", "--all", "-o", "json", "cli").stdout))
    assert states == ["TASK_FAILED", "TASK_FINISHED", "TASK_FINISHED"]
    assert offers("weight", "default=2").returncode == offers("quota", "default", "--limit", "cpus=1").returncode == 0
    assert ["default", "2", "0.0%", "0", "cpus=0,mem=0", "-", "cpus=1"] in map(str.split, offers("roles").stdout.splitlines())
    until(lambda: "scheduling.isopod.io/weight" in kubectl("get", "namespace", "default", "-oyaml"))


def case_no_task_is_lost_or_repeated_when_the_server_is_killed():
    command = f"/.isopod/bin/wget -q --spider http://{NODE}:8000/?$TASK_INDEX; sleep 1"
    words = ["isopod", "offers", "run", "-q", "-n", "24", "--name", "survivor", "--cpus", str(os.cpu_count() / 4), command]
    started = lambda: sorted(int(path[2:]) for path in REQUESTS if path.startswith("/?"))
    with subprocess.Popen(words, stderr=subprocess.PIPE, text=True) as run:
        for count, processes in [(2, ["server"]), (9, ["server", "kube-offers"]), (16, ["server", "kube-offers", "kube-control", "agent"])]:
            until(lambda: len(started()) >= count)
            kill(*processes)
        assert run.wait(PATIENCE * 2) == 0, run.stderr.read()
    assert started() == list(range(24)), started()


def task_image():
    annotations = json.loads(kubectl("get", "node", "a", "-ojson"))["metadata"]["annotations"]
    return json.loads(annotations["offers.isopod.io/runtime"])["image"]


def get(address, call=None):
    request = urllib.request.Request(f"http://{address}", call and json.dumps(call).encode(), {"Content-Type": "application/json"})
    return urllib.request.urlopen(request, timeout=PATIENCE).read()


def kill(*processes):
    def is_killed(file):
        try:
            os.kill(int(file.read_text()), signal.SIGKILL)
        except (FileNotFoundError, ProcessLookupError, ValueError):
            return False
        return True

    for name in processes:
        directory = "/run" if name == "server" else "/var/lib/isopod/cluster/server"
        # It may not have been started again since the last kill.
        until(lambda: is_killed(pathlib.Path(directory, name + ".pid")))


class Files(http.server.SimpleHTTPRequestHandler):
    def log_message(self, *_):
        REQUESTS.append(self.path)


shutil.copy(pathlib.Path(__file__).with_name("executor.py"), FILES)
server = http.server.ThreadingHTTPServer((NODE, 8000), functools.partial(Files, directory=FILES))
threading.Thread(target=server.serve_forever, daemon=True).start()
failures = 0
for name, case in list(globals().items()):
    if name.startswith("case_") and any(part in name for part in sys.argv[1:] or [""]):
        began = time.time()
        try:
            case()
            print(f"ok {name} ({time.time() - began:.1f} s)", flush=True)
        except Exception:
            failures += 1
            print("FAILED", name, traceback.format_exc(), flush=True)
shutil.rmtree(FILES)
sys.exit(failures > 0)
