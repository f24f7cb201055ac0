"""Generates a pod, and the objects that it refers to, from a seed.

    generate.py SEED

Each pod comes to rest: it ends, runs on, or is stuck for a reason. None restarts more than once,
because a crash loop has no state to compare. the DESIGN.md of isopod-kube-agent lists the differences from the
kubelet that the generator avoids. Each has a comment here.
"""

import base64
import json
import random
import sys

NAMESPACE = "generated"
# The node's directory for hostPath and local volumes.
DATA = "/var/lib/pod-data"
# The arguments of `isopod import --change`. No `USER` names a group, which the kubelet would drop.
IMAGES = {
    "plain": [],
    "by-id": ["USER 1000"],
    "by-name": ["USER www", "WORKDIR /tmp", "ENV GREETING=image"],
    "entrypoint": ['ENTRYPOINT ["env", "WRAPPED=1"]'],
}
PASSWD = "root:x:0:0::/root:/bin/sh\nwww:x:33:34::/tmp:/bin/sh\n"
GROUP = "root:x:0:\nwww:x:34:\nstaff:x:50:www,root\n"

VARIABLES = ["A", "B", "GREETING", "dotted.name", "with-dash", "WEB_SERVICE_HOST", "color"]
TEXTS = [
    "", "plain", "two words", "$(A)", "$(B)-$(A)", "$$(A)", "$$$(A)", "$(MISSING)", "$(A", "$A",
    "$()", "a$", "$($(A))", "$(WEB_SERVICE_PORT)", "$(color)", "é\n\"q\"", "$(dotted.name)",
]  # fmt: skip
FIELDS = ["metadata.name", "metadata.namespace", "metadata.uid", "metadata.labels['app']",
          "metadata.annotations['note']", "metadata.labels['absent']"]  # fmt: skip
VARIABLE_FIELDS = ["spec.nodeName", "spec.serviceAccountName", "status.hostIP", "status.hostIPs",
                   "status.podIP", "status.podIPs"]  # fmt: skip
MODES = [0o400, 0o440, 0o600, 0o644, 0o755, 0o777, 0]
IDS = [0, 33, 1000, 2000, 65534]


def encode(data):
    return base64.b64encode(data).decode()


def named(kind, name, version="v1", **fields):
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name}, **fields}


def shared_objects():
    """Returns the objects that all pods may refer to."""
    ports = [{"name": "http-alt", "port": 8080}, {"name": "dns", "port": 53, "protocol": "UDP"}]
    return [
        named("ConfigMap", "settings", data={"color": "red", "A": "$(B)", "app.conf": "a\nb\n",
              "9lives": "", ".hidden": "x"},
              binaryData={"blob": encode(b"\xff\x00"), "B": encode(b"text")}),
        named("ConfigMap", "empty"),
        named("Secret", "login", data={"color": encode(b"blue"), "app.conf": encode("é\n".encode())}),
        named("Service", "web", spec={"clusterIP": "10.43.0.80", "ports": ports}),
        named("Service", "headless", spec={"clusterIP": "None", "ports": ports}),
        named("ServiceAccount", "robot"),
        named("ServiceAccount", "quiet", automountServiceAccountToken=False),
        named("RuntimeClass", "heavy", "node.k8s.io/v1", handler="runc",
              overhead={"podFixed": {"cpu": "10m", "memory": "20Mi"}}),
    ]  # fmt: skip


class Case:
    """A pod, what it needs, and how it comes to rest."""

    def __init__(self, seed):
        self.random = random.Random(seed)
        self.seed = seed
        self.name = f"pod-{seed}"
        # Objects to create before the pod.
        self.objects = []
        # Directories to create on the node. Each gets a file `file` and a directory `sub`.
        self.directories = []
        # By container: `runs`, `restarts`, `unready` or `exits`.
        self.behaviours = {}
        # Whether the pod never gets its volumes or its sandbox.
        self.is_blocked = False
        # The one mistake in the pod, if any.
        self.flaw = self.maybe(0.2) and self.pick(
            "env-object", "env-key", "volume", "volume-key", "host-path", "non-root", "image",
            "sysctl", "fqdn", "sub-path", "selector", "too-large", "profile",
        )  # fmt: skip
        self.spec = {"nodeName": "node"}
        self.build()

    def maybe(self, chance):
        return self.random.random() < chance

    def pick(self, *choices):
        return self.random.choice(choices)

    def some(self, choices, most):
        return self.random.sample(choices, self.random.randint(0, most))

    def sometimes(self, chance, **choices):
        """Returns some of the fields, each with one of its choices."""
        return {name: self.pick(*values) for name, values in choices.items() if self.maybe(chance)}

    def build(self):
        spec = self.spec
        spec["restartPolicy"] = self.pick("Always", "Always", "OnFailure", "Never", "Never")
        spec["terminationGracePeriodSeconds"] = self.pick(20, 30)
        spec |= self.sometimes(
            0.2,
            enableServiceLinks=[False, True],
            automountServiceAccountToken=[False, True],
            serviceAccountName=["robot", "quiet"],
        )
        spec |= self.sometimes(
            0.07,
            runtimeClassName=["heavy"],
            priorityClassName=["system-node-critical", "system-cluster-critical"],
            readinessGates=[[{"conditionType": "example.org/gate"}]],
        )
        self.add_namespaces()
        self.add_names()
        spec["securityContext"] = self.pod_security()

        self.qos = self.pick("none", "none", "mixed", "mixed", "mixed", "limited", "guaranteed")
        if self.qos != "guaranteed" and self.maybe(0.2):
            spec["resources"] = self.pod_resources()
        roles = [self.pick("init", "sidecar") for _ in range(self.pick(0, 0, 0, 1, 1, 2))]
        roles += ["main"] * self.pick(1, 1, 2)
        # The reverse of the alphabet's order, because statuses are sorted.
        self.names = [f"{'zyxw'[index]}-{role}" for index, role in enumerate(roles)]
        spec["volumes"] = [self.volume(f"v{index}") for index in range(self.pick(0, 1, 2, 3, 4))]
        containers = [self.container(name, role) for name, role in zip(self.names, roles)]
        spec["volumes"].append({"name": "state", "emptyDir": {}})
        spec["initContainers"] = containers[: roles.index("main")]
        spec["containers"] = containers[roles.index("main") :]
        if roles[:2] == ["sidecar", "init"]:
            # The kubelet takes a sidecar's limits for those of an init container that has none.
            sidecar, init = (it["resources"].get("limits", {}) for it in containers[:2])
            init |= sidecar | init
        self.add_flaw(self.pick(*containers))

        self.pod = named("Pod", self.name, spec=spec)
        self.pod["metadata"] |= {
            "labels": {"app": "web", "example.org/tier": ""},
            "annotations": {"note": self.pick("plain", 'a "b"\n\tc\\', "é\u200b\u00a0")},
        }

    def add_namespaces(self):
        spec = self.spec
        if self.maybe(0.2):
            spec["hostUsers"] = False
        else:
            spec |= self.sometimes(0.1, hostNetwork=[True], hostPID=[True], hostIPC=[True])
            spec |= self.sometimes(0.05, hostUsers=[True])
        if "hostPID" not in spec:
            spec |= self.sometimes(0.2, shareProcessNamespace=[True, True, False])

    def add_names(self):
        spec = self.spec
        spec |= self.sometimes(0.25, hostname=["box", "a-1"], subdomain=["headless", "other"])
        if "hostNetwork" not in spec:
            spec |= self.sometimes(0.2, setHostnameAsFQDN=[True, False])
        aliases = [{"ip": "192.0.2.7", "hostnames": ["a.test", "b"]}, {"ip": "2001:db8::1",
                   "hostnames": ["six"]}, {"ip": "192.0.2.8"}]  # fmt: skip
        spec["hostAliases"] = self.some(aliases, 3) if self.maybe(0.3) else []

        policies = ["ClusterFirst", "ClusterFirstWithHostNet", "Default", "None"]
        spec |= self.sometimes(0.5, dnsPolicy=policies)
        if spec.get("dnsPolicy") == "None" or self.maybe(0.3):
            options = [{"name": "ndots", "value": "2"}, {"name": "edns0"},
                       {"name": "timeout", "value": ""}, {"name": "attempts", "value": "3"}]  # fmt: skip
            spec["dnsConfig"] = {
                "nameservers": ["192.0.2.54", *self.some(["192.0.2.53", "2001:db8::53"], 2)],
                "searches": self.some(["corp.test", "svc.cluster.local", "a.test.", "lan"], 3),
                "options": self.some(options, 3),
            }

    def pod_security(self):
        context = self.sometimes(
            0.25,
            runAsUser=IDS,
            runAsGroup=IDS,
            fsGroup=[0, 2000, 3000],
            fsGroupChangePolicy=["Always", "OnRootMismatch"],
            supplementalGroups=[[4000], [50, 4000, 2000]],
            supplementalGroupsPolicy=["Merge", "Strict"],
            seccompProfile=self.seccomp_profiles(),
        )
        if "hostNetwork" not in self.spec and self.maybe(0.25):
            sysctls = [
                ("net.ipv4.ip_local_port_range", "20000 30000"),
                ("net/ipv4/tcp_syncookies", "0"),
                ("net.ipv4.ping_group_range", "10 2000"),
                ("net.ipv4.ip_unprivileged_port_start", "80"),
                ("net.ipv4.tcp_keepalive_time", "60"),
                ("net.core.somaxconn", "512"),
            ]
            context["sysctls"] = [{"name": it, "value": value} for it, value in self.some(sysctls, 3)]
        return context

    def seccomp_profiles(self):
        local = {"type": "Localhost", "localhostProfile": "allow.json"}
        return [{"type": "RuntimeDefault"}, {"type": "Unconfined"}, local]

    def container_security(self):
        context = self.sometimes(
            0.2,
            runAsUser=IDS,
            runAsGroup=IDS,
            readOnlyRootFilesystem=[True, False],
            seccompProfile=self.seccomp_profiles(),
            capabilities=[{"drop": ["ALL"]}, {"drop": ["ALL"], "add": ["NET_BIND_SERVICE"]},
                          {"add": ["NET_ADMIN", "SYS_PTRACE"], "drop": ["CHOWN"]}],
        )  # fmt: skip
        context |= self.sometimes(
            0.05,
            runAsNonRoot=[True, False],
            appArmorProfile=[{"type": "Unconfined"}],
            seLinuxOptions=[{"level": "s0:c1,c2"}],
        )
        if self.spec.get("hostUsers") is False:
            context |= self.sometimes(0.3, procMount=["Default", "Unmasked"])
        elif self.maybe(0.08):
            return context | {"privileged": True}
        return context | self.sometimes(0.3, allowPrivilegeEscalation=[False, False, True])

    def resources(self):
        cpu, memory = self.pick("100m", "0.15"), self.pick("64Mi", "100M", "0.25Gi")
        if self.qos == "none":
            return {}
        if self.qos == "guaranteed":
            return {"limits": {"cpu": cpu, "memory": memory}}

        requests = {"cpu": self.pick("0", "1m", "7m", "25m")}
        requests |= self.sometimes(0.6, memory=["1Mi", "33554432", "60Mi"])
        limits = {"cpu": self.pick("250m", "1"), "memory": memory}
        if self.qos == "mixed":
            limits = {name: limit for name, limit in limits.items() if self.maybe(0.4)}
        if self.maybe(0.15):
            limits["ephemeral-storage"] = "50Mi"
        return {"requests": requests, "limits": limits}

    def pod_resources(self):
        """Returns amounts that are at least those of any containers."""
        requests = {"cpu": "110m"} | self.sometimes(0.7, memory=["1Gi", "1100M"])
        return {"requests": requests, "limits": self.sometimes(0.6, cpu=["1500m"], memory=["2Gi"])}

    def files_of(self, kind):
        """Returns the fields that ConfigMap and Secret volumes and their projections share."""
        source = {"name": self.pick("settings", "settings", "empty") if kind == "configMap" else "login"}
        if source["name"] != "empty" and self.maybe(0.5):
            keys = ["color", "app.conf"] + (["blob"] if kind == "configMap" else [])
            paths = self.random.sample(["file", "sub/inner", "sub/deep/er", ".dot", "a b"], 2)
            source["items"] = [
                {"key": self.pick(*keys), "path": path} | self.sometimes(0.4, mode=MODES)
                for path in paths
            ]
        if self.maybe(0.2):
            source["optional"] = True
            source |= self.sometimes(0.5, name=["absent"])
            source.get("items", []).append({"key": "absent", "path": "gone"})
        return source

    def resource_field(self, container, sides=("limits", "requests")):
        resource = self.pick("cpu", "memory", "ephemeral-storage")
        divisors = ["1", "1m"] if resource == "cpu" else ["1", "1Ki", "1M", "1Gi"]
        selector = {"resource": f"{self.pick(*sides)}.{resource}"}
        selector |= self.sometimes(0.6, divisor=divisors)
        # For an init container that is named and has no limit, the kubelet gives 0.
        mains = [name for name in self.names if name.endswith("main")]
        return selector | ({"containerName": self.pick(*mains)} if container else {})

    def downward_items(self):
        # `metadata.annotations` would show the kubelet's own two annotations.
        fields = self.some(FIELDS + ["metadata.labels"], 3)
        sources = [{"fieldRef": {"fieldPath": field}} for field in fields]
        # In a volume, the kubelet overlooks the pod's own limits.
        sides = ["requests"] if "resources" in self.spec else ["requests", "limits"]
        sources.append({"resourceFieldRef": self.resource_field(container=True, sides=sides)})
        return [
            source | {"path": f"info/{index}"} | self.sometimes(0.3, mode=MODES)
            for index, source in enumerate(sources)
        ]

    def directory(self, name):
        self.directories.append(f"{DATA}/{self.name}/{name}")
        return self.directories[-1]

    def volume(self, name):
        kind = self.pick("emptyDir", "configMap", "secret", "downwardAPI", "projected", "hostPath",
                         "persistentVolumeClaim")  # fmt: skip
        source = {}
        if kind == "emptyDir":
            source = self.sometimes(0.5, medium=["Memory"], sizeLimit=["10Mi", "100Gi"])
        elif kind == "configMap":
            source = self.files_of(kind)
        elif kind == "secret":
            source = self.files_of(kind)
            source["secretName"] = source.pop("name")
        elif kind == "downwardAPI":
            source = {"items": self.downward_items()}
        elif kind == "projected":
            token = {"path": "token"} | self.sometimes(0.5, audience=["vault"], expirationSeconds=[900])
            files = self.pick("configMap", "secret")
            sources = [{files: self.files_of(files)}, {"serviceAccountToken": token},
                       {"downwardAPI": {"items": self.downward_items()}}]  # fmt: skip
            source = {"sources": self.some(sources, 3)}
        elif kind == "hostPath":
            suffix, path_type = self.pick(("", ""), ("", "Directory"), ("/new/dir", "DirectoryOrCreate"),
                                          ("/file", "File"), ("/new", "FileOrCreate"))  # fmt: skip
            source = {"path": self.directory(name) + suffix, "type": path_type}
        else:
            source = {"claimName": self.claim(name)} | self.sometimes(0.3, readOnly=[True])
        if kind in ("configMap", "secret", "downwardAPI", "projected"):
            source |= self.sometimes(0.4, defaultMode=MODES)
        return {"name": name, kind: source}

    def claim(self, volume):
        name = f"{self.name}-{volume}"
        both = {"storageClassName": "", "accessModes": ["ReadWriteOnce"]}
        here = {"key": "kubernetes.io/hostname", "operator": "In", "values": ["node"]}
        persistent = {
            self.pick("local", "local", "hostPath"): {"path": self.directory(volume)},
            "capacity": {"storage": "1Gi"},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [here]}]}},
        }
        claim = {"volumeName": name, "resources": {"requests": {"storage": "1Gi"}}}
        self.objects.append(named("PersistentVolume", name, spec=both | persistent))
        self.objects.append(named("PersistentVolumeClaim", name, spec=both | claim))
        return name

    def mounts(self):
        mounts = []
        for volume in self.spec["volumes"]:
            if self.maybe(0.2):
                continue
            name = volume["name"]
            is_file = "File" in volume.get("hostPath", {}).get("type", "")
            path = self.pick(f"/mnt/{name}", f"/mnt/{name}/", f"/etc/{name}", f"relative/{name}")
            if mounts and self.maybe(0.15):
                path = f"/state/{name}"
            mount = {"name": name, "mountPath": path}
            # The kubelet cannot create a missing subPath in a read-only local volume.
            if volume.get("persistentVolumeClaim", {}).get("readOnly"):
                mount |= self.sometimes(0.35, subPath=["sub", "file"])
            elif not is_file and self.maybe(0.35):
                mount |= self.pick({"subPath": self.pick("sub", "file", "color", "new/dir")},
                                   {"subPathExpr": "by-name/$(POD)"})  # fmt: skip
            if self.maybe(0.3):
                mount["readOnly"] = True
                mount |= self.sometimes(0.5, recursiveReadOnly=["Disabled", "IfPossible", "Enabled"])
            else:
                mount |= self.sometimes(0.2, mountPropagation=["None", "HostToContainer"])
            mounts.append(mount)
        return mounts + [{"name": "state", "mountPath": "/state"}]

    def variable(self):
        kind = self.pick("value", "value", "value", "field", "resource", "configMap", "secret")
        variable = {"name": self.pick(*VARIABLES)}
        if kind == "value":
            return variable | {"value": self.pick(*TEXTS)}
        if kind == "field":
            source = {"fieldRef": {"fieldPath": self.pick(*FIELDS, *VARIABLE_FIELDS)}}
        elif kind == "resource":
            source = {"resourceFieldRef": self.resource_field(container=self.maybe(0.3))}
        else:
            name = "settings" if kind == "configMap" else "login"
            selector = {"name": name, "key": self.pick("color", "app.conf")}
            if self.maybe(0.3):
                selector |= self.pick({"name": "absent"}, {"key": "B"}, {}) | {"optional": True}
            source = {f"{kind}KeyRef": selector}
        return variable | {"valueFrom": source}

    def container(self, name, role):
        sources = [{"configMapRef": {"name": "settings"}}, {"secretRef": {"name": "login"}},
                   {"secretRef": {"name": "absent", "optional": True}}]  # fmt: skip
        own_name = {"name": "POD", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}
        container = {
            "name": name,
            "image": self.pick("plain", *IMAGES),
            "imagePullPolicy": self.pick("Never", "IfNotPresent"),
            "envFrom": [it | self.sometimes(0.4, prefix=["X_", "1."]) for it in self.some(sources, 2)],
            "env": [own_name] + [self.variable() for _ in range(self.random.randint(0, 6))],
            "resources": self.resources(),
            "securityContext": self.container_security(),
            "volumeMounts": self.mounts(),
        }
        container |= self.sometimes(
            0.15,
            workingDir=["/tmp", "/state", "/new/dir"],
            stdin=[True],
            stdinOnce=[True],
            tty=[True],
            terminationMessagePath=["/tmp/message", "/var/run/last"],
        )
        container |= self.sometimes(0.4, terminationMessagePolicy=["File", "FallbackToLogsOnError"])
        # The kubelet does not publish a sidecar's host port.
        if role == "main" and self.maybe(0.25):
            number = 20000 + self.seed % 1000 * 4 + self.names.index(name)
            port = {"containerPort": number} | self.sometimes(
                0.5, hostPort=[number], name=["http"], protocol=["UDP"], hostIP=["192.0.2.1"]
            )
            container["ports"] = [port]
        self.add_program(container, role)
        return container

    def add_program(self, container, role):
        name = container["name"]
        policy = self.spec["restartPolicy"]
        path = container.get("terminationMessagePath", "/dev/termination-log")
        farewell = self.pick(":", f"printf bye >{path}", f"seq 2000 >{path}", "echo log; printf end",
                             "seq 200", "seq -s, 1000")  # fmt: skip
        if role == "init" or (role == "main" and policy != "Always" and self.maybe(0.5)):
            code = self.pick(0, 0, 0, 1, 143) if policy == "Never" else 0
            self.behaviours[name] = "exits"
            script = f"{farewell}; exit {code}"
        else:
            self.behaviours[name] = "runs"
            # Sleeping in the background lets the trap run at once.
            trap = f"trap '{farewell}; exit {self.pick(0, 0, 7)}' TERM"
            script = f"{trap}; : >/state/{name}.up; sleep 9999 >/dev/null & wait"
            self.add_probes(container, role)
            self.add_hooks(container, path)
            if role == "main" and policy == "Never" and self.maybe(0.3):
                self.add_killer(container)
        if role == "main" and policy != "Never" and "lifecycle" not in container and self.maybe(0.15):
            self.behaviours[name] = self.behaviours[name].replace("runs", "restarts")
            marker = f"/state/{name}.crashed"
            script = f"[ -e {marker} ] || {{ : >{marker}; {farewell}; exit 3; }}; {script}"
        if role == "sidecar":
            container["restartPolicy"] = "Always"

        words = ["sh", "-c", script, *self.some(TEXTS, 4)]
        split = self.pick(0, 2, len(words))
        container["command"], container["args"] = words[:split], words[split:]
        if role != "sidecar" and policy == "Never" and self.maybe(0.06):
            self.behaviours[name] = "exits"
            container["command"] = ["no-such-program"]

    def add_probes(self, container, role):
        def probe(*command):
            patient = {"periodSeconds": 2, "timeoutSeconds": 60, "failureThreshold": 100}
            return {"exec": {"command": list(command)}} | patient

        # A sidecar must have set its trap before the pod can end.
        name = container["name"]
        if role == "sidecar" or self.maybe(0.1):
            container["startupProbe"] = probe("test", "-e", f"/state/{name}.up")
        if self.maybe(0.08):
            container["readinessProbe"] = probe("false")
            self.behaviours[name] = "unready"
        elif self.maybe(0.1):
            container["env"].append({"name": "ANSWER", "value": "yes"})
            container["readinessProbe"] = probe("test", "$(ANSWER)", "=", "yes")

    def add_hooks(self, container, message_path):
        def run(script):
            return {"exec": {"command": ["sh", "-c", script]}}

        hooks = self.sometimes(
            0.15,
            postStart=[run(f"echo '$(POD)' $POD >/state/{container['name']}.hook"), {"sleep": {"seconds": 1}}],
            preStop=[run(f"echo hook >{message_path}"), run("exit 1"), {"sleep": {"seconds": 1}}],
        )  # fmt: skip
        if hooks:
            container["lifecycle"] = hooks

    def add_killer(self, container):
        """Has a probe or a hook fail once the container has set its trap."""
        self.behaviours[container["name"]] = "exits"
        marker = f"/state/{container['name']}.up"
        action = {"exec": {"command": ["sh", "-c", f"until [ -e {marker} ]; do sleep 1; done; false"]}}
        probe = action | {"periodSeconds": 2, "timeoutSeconds": 60, "failureThreshold": 1}
        hooks = container.get("lifecycle", {}) | {"postStart": action}
        container |= self.pick({"livenessProbe": probe}, {"startupProbe": probe}, {"lifecycle": hooks})

    def add_flaw(self, container):
        def mount(volume):
            self.is_blocked = True
            self.spec["volumes"].append({"name": "flawed"} | volume)
            container["volumeMounts"].append({"name": "flawed", "mountPath": "/flawed"})

        kind = self.pick("configMap", "secret")
        name = "settings" if kind == "configMap" else "login"
        name_field = "name" if kind == "configMap" else "secretName"
        match self.flaw:
            case "env-object":
                container["envFrom"].append({f"{kind}Ref": {"name": "absent"}})
            case "env-key":
                source = {f"{kind}KeyRef": {"name": name, "key": self.pick("absent", "B")}}
                container["env"].append({"name": "FLAWED", "valueFrom": source})
            case "volume":
                mount({kind: {name_field: "absent"}})
            case "volume-key":
                mount({kind: {name_field: name, "items": [{"key": "absent", "path": "a"}]}})
            case "host-path":
                path_type = self.pick("File", "Socket", "CharDevice")
                mount({"hostPath": {"path": self.directory("flawed"), "type": path_type}})
            case "non-root":
                container["securityContext"]["runAsNonRoot"] = True
            case "image":
                container |= {"image": self.pick("absent", "UPPER:case"), "imagePullPolicy": "Never"}
            case "sysctl":
                self.spec["securityContext"]["sysctls"] = [{"name": "vm.swappiness", "value": "1"}]
            case "fqdn" if "hostNetwork" not in self.spec:
                self.is_blocked = True
                self.spec |= {"hostname": "long" * 12, "subdomain": "a", "setHostnameAsFQDN": True}
            case "sub-path":
                value = self.pick("", "../up", "/absolute")
                container["env"].append({"name": "FLAWED", "value": value})
                flawed = {"name": "state", "mountPath": "/flawed", "subPathExpr": "$(FLAWED)"}
                container["volumeMounts"].append(flawed)
            case "selector":
                self.spec["nodeSelector"] = {"disk": "absent"}
            case "too-large" if "priorityClassName" not in self.spec:
                # The kubelet would evict other pods for a critical one.
                self.spec.pop("resources", None)
                container["resources"] = {"requests": {"memory": "100Ti"}}
            case "profile":
                profile = {"type": "Localhost", "localhostProfile": "absent.json"}
                container["securityContext"]["seccompProfile"] = profile

    def millicores(self):
        """Returns an upper bound of the pod's CPU request."""
        each = 150 if self.qos == "guaranteed" else 0 if self.qos == "none" else 25
        return 10 + max(each * len(self.names), 110 if "resources" in self.spec else 0)


if __name__ == "__main__":
    case = Case(int(sys.argv[1]))
    print(json.dumps({"apiVersion": "v1", "kind": "List", "items": [*case.objects, case.pod]}, indent=2))
