"""Starts tasks and plain pods in turn, and prints the median start of each in milliseconds."""

import http.client
import json
import ssl
import statistics
import sys
import time

from mesos import Framework, kubectl, task

PKI = "/var/lib/isopod/cluster/server/pki"
PODS = "/api/v1/namespaces/default/pods"
context = ssl.create_default_context(cafile=f"{PKI}/ca.crt")
context.load_cert_chain(f"{PKI}/admin.crt", f"{PKI}/admin.key")
node = json.loads(kubectl("get", "node", "a", "-ojson"))
image = json.loads(node["metadata"]["annotations"]["offers.isopod.io/runtime"])["image"]


def start_pod(name):
    watch, calls = (http.client.HTTPSConnection("127.0.0.1", 6443, context=context) for _ in range(2))
    watch.request("GET", f"{PODS}?watch=true&fieldSelector=metadata.name={name}")
    events = watch.getresponse()
    calls.connect()
    container = {"name": "main", "image": image, "imagePullPolicy": "Never", "command": ["/bin/sh", "-c", "sleep 999"]}
    container["resources"] = {"requests": {"cpu": "10m", "memory": "64Mi"}}
    pod = json.dumps({"metadata": {"name": name}, "spec": {"containers": [container]}})
    began = time.perf_counter()
    calls.request("POST", PODS, pod, {"Content-Type": "application/json"})
    while json.loads(events.readline())["object"]["status"]["phase"] != "Running":
        pass
    return time.perf_counter() - began


def start_task(framework, name):
    offer = framework.offer(lambda offer: True)
    began = time.perf_counter()
    framework.launch(task(name, "sleep 999"), offer=offer)
    framework.reach(name, "RUNNING")
    return time.perf_counter() - began


tasks, pods = [], []
with Framework() as framework:
    for index in range(int(sys.argv[1])):
        tasks.append(start_task(framework, f"task-{index}"))
        time.sleep(0.3)
        pods.append(start_pod(f"pod-{index}"))
        time.sleep(0.3)
print(*(statistics.median(times) * 1000 for times in (tasks, pods)))
