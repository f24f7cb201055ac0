"""A small client of the scheduler and operator APIs, for the cases beside this file."""

import http.client
import json
import os
import queue
import socket
import subprocess
import threading
import time

PATIENCE = 180
TERMINAL = {"TASK_" + name for name in "FINISHED FAILED KILLED ERROR LOST DROPPED GONE GONE_BY_OPERATOR".split()}


def post(path, body, headers=None):
    connection = http.client.HTTPConnection("127.0.0.1", 5050, timeout=PATIENCE)
    data = body if isinstance(body, bytes) else json.dumps(body)
    connection.request("POST", path, data, {"Content-Type": "application/json", **(headers or {})})
    return connection.sock, connection.getresponse()


def operate(kind, body=None, expect=(200, 202)):
    _, response = post("/api/v1", {"type": kind, kind.lower(): body})
    text = response.read()
    assert response.status in expect, (response.status, text)
    return json.loads(text)[kind.lower()] if response.status == 200 and text else text.decode()


def kubectl(*words, stdin=None):
    result = subprocess.run(["isopod", "kubectl", *words], input=stdin, text=True, capture_output=True)
    assert result.returncode == 0, result.stderr
    return result.stdout


def until(condition):
    deadline = time.time() + PATIENCE
    while not (result := condition()):
        assert time.time() < deadline, "timed out"
        time.sleep(0.2)
    return result


def scalar(name, value, **fields):
    return {"name": name, "type": "SCALAR", "scalar": {"value": value}, **fields}


def amount(offer, name):
    return sum(it["scalar"]["value"] for it in offer["resources"] if it["name"] == name)


def task(name, command=None, cpus=0.01, more=(), **fields):
    if isinstance(command, str):
        command = {"value": command}
    resources = [scalar("cpus", cpus), scalar("mem", 64), *more]
    return {"name": name, "task_id": {"value": name}, "resources": resources, "command": command, **fields}


def pod_of(status):
    return status["container_status"]["container_id"]["value"].split(".")


def logs(status):
    namespace, pod, container = pod_of(status)
    return kubectl("logs", "-n", namespace, pod, "-c", container)


class Framework:
    """A subscription. Events wait in a backlog until `event` asks for their type."""

    def __init__(self, headers=None, **info):
        self.info = {"user": "root", "name": "case", **info}
        self.headers, self.backlog = dict(headers or {}), []
        self.subscribe()

    def subscribe(self):
        call = {"type": "SUBSCRIBE", "subscribe": {"framework_info": self.info}}
        self.socket, response = post("/api/v1/scheduler", call, self.headers)
        assert response.status == 200, (response.status, response.read())
        self.headers["Mesos-Stream-Id"] = response.headers["Mesos-Stream-Id"]
        self.events, self.backlog = queue.Queue(), []
        threading.Thread(target=self.read, args=(response, self.events), daemon=True).start()
        self.info["id"] = self.event("SUBSCRIBED")["framework_id"]

    @staticmethod
    def read(response, events):
        try:
            while length := response.readline():
                events.put(json.loads(response.read(int(length))))
        except (OSError, ValueError, http.client.HTTPException):
            pass
        events.put({"type": "END"})

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.call("TEARDOWN", expect=None)

    def disconnect(self):
        self.socket.shutdown(socket.SHUT_RDWR)

    def call(self, kind, body=None, expect=202):
        call = {"type": kind, "framework_id": self.info["id"], kind.lower(): body}
        _, response = post("/api/v1/scheduler", call, self.headers)
        text = response.read().decode()
        assert expect in (None, response.status), (response.status, text)
        return text

    def event(self, kind, matches=lambda body: True):
        deadline = time.time() + PATIENCE
        while True:
            for event in self.backlog:
                if event["type"] == kind and matches(event.get(kind.lower())):
                    self.backlog.remove(event)
                    return event.get(kind.lower())
            assert time.time() < deadline, f"no {kind} in {self.backlog}"
            event = self.events.get(timeout=PATIENCE)
            if event["type"] != "HEARTBEAT":
                self.backlog.append(event)

    def offer(self, fits=lambda offer: amount(offer, "cpus") >= 1):
        """Returns the next valid offer that fits, and declines the others."""
        while True:
            for offer in self.event("OFFERS")["offers"]:
                # Only root may read the state.
                user = os.geteuid()
                os.seteuid(0)
                frameworks = operate("GET_FRAMEWORKS")["frameworks"]
                os.seteuid(user)
                if fits(offer) and any(offer["id"] == own["id"] for it in frameworks for own in it["offers"]):
                    return offer
                self.call("DECLINE", {"offer_ids": [offer["id"]], "filters": {"refuse_seconds": 0}})

    def accept(self, offer, *operations):
        operations = [{"type": kind, kind.lower(): body, **dict(more)} for kind, body, *more in operations]
        self.call("ACCEPT", {"offer_ids": [offer["id"]], "operations": operations, "filters": {"refuse_seconds": 0}})

    def launch(self, *tasks, offer=None):
        offer = offer or self.offer()
        self.accept(offer, ("LAUNCH", {"task_infos": [{**it, "agent_id": offer["agent_id"]} for it in tasks]}))

    def update(self, name, acknowledge=True):
        status = self.event("UPDATE", lambda it: it["status"]["task_id"]["value"] == name)["status"]
        if acknowledge and "uuid" in status:
            self.call("ACKNOWLEDGE", {field: status[field] for field in ("agent_id", "task_id", "uuid")})
        return status

    def reach(self, name, state, **fields):
        """Acknowledges a task's updates until one has this state and these fields."""
        while True:
            status = self.update(name)
            if status["state"] == "TASK_" + state and fields.items() <= status.items():
                return status
            assert status["state"] not in TERMINAL, status
