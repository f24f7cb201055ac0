"""A custom executor. It echoes messages, and keeps each task running until it is killed."""

import base64
import http.client
import json
import os
import uuid


def call(kind, body):
    ids = {f"{it}_id": {"value": os.environ[f"MESOS_{it.upper()}_ID"]} for it in ("framework", "executor")}
    connection = http.client.HTTPConnection(os.environ["MESOS_AGENT_ENDPOINT"])
    message = json.dumps({"type": kind, kind.lower(): body, **ids})
    connection.request("POST", "/api/v1/executor", message, {"Content-Type": "application/json"})
    response = connection.getresponse()
    assert response.status in (200, 202), response.read()
    return response


def update(task_id, state):
    call("UPDATE", {"status": {"task_id": task_id, "state": state, "uuid": base64.b64encode(uuid.uuid4().bytes).decode()}})


stream = call("SUBSCRIBE", {})
while length := stream.readline():
    event = json.loads(stream.read(int(length)))
    print(event["type"], flush=True)
    if event["type"] == "LAUNCH":
        update(event["launch"]["task"]["task_id"], "TASK_RUNNING")
    elif event["type"] == "KILL":
        update(event["kill"]["task_id"], "TASK_KILLED")
    elif event["type"] == "MESSAGE":
        call("MESSAGE", event["message"])
    elif event["type"] == "SHUTDOWN":
        break
