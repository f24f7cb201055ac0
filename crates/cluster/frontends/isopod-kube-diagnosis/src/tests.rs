//! Breakages of a small shop, each as a change to the healthy cluster.

use isopod_diagnosis::{HopState, Listeners, Observation, Report, Usage};
use serde_json::{Value, json};

use crate::{Cluster, ContainerKey, Coverage, Destination, IngressFault, Snapshot};

const NOW_S: i64 = 1_767_226_200;
const LONG_AGO: &str = "2026-01-01T00:00:00Z";
const JUST_NOW: &str = "2026-01-01T00:09:55Z";

/// An Ingress, and the Deployments `web` and `db` with their Services.
struct Shop {
    objects: Vec<Value>,
    web: Observation,
    db: Observation,
    faults: Vec<IngressFault>,
}

#[test]
fn a_pod_that_only_fetches_an_image_is_no_problem() {
    for (label, is_problem) in [("app", true), ("isopod.io/image-probe", false)] {
        let pod = json!({"metadata": {"labels": {label: ""}}, "status": {"phase": "Failed"}});
        let mut shop = Shop::new();
        shop.objects.push(object("Pod", "fetch", pod));
        assert_eq!(!shop.survey().problems.is_empty(), is_problem, "{label}");
    }
}

fn object(kind: &str, name: &str, mut rest: Value) -> Value {
    rest["kind"] = kind.into();
    rest["metadata"]["name"] = name.into();
    rest["metadata"]["uid"] = format!("{kind}/{name}").into();
    if !["Namespace", "IngressClass"].contains(&kind) {
        rest["metadata"]["namespace"] = "shop".into();
    }
    rest
}

fn listening(socket: &str) -> Observation {
    let listeners = Some(Listeners(vec![socket.parse().expect("an address")]));
    Observation { listeners, ..Observation::default() }
}

impl Shop {
    fn new() -> Self {
        let mut objects = vec![
            object("Namespace", "shop", json!({})),
            object("Namespace", "kube-system", json!({"metadata": {"labels": {"system": "yes"}}})),
            object("IngressClass", "traefik", json!({})),
            object(
                "Ingress",
                "web",
                json!({
                "spec": {"rules": [{"host": "shop.test", "http": {"paths": [{"path": "/app", "pathType": "Prefix",
                    "backend": {"service": {"name": "web", "port": {"number": 80}}}}]}}]},
                "status": {"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}]}}}),
            ),
        ];
        for (name, port, target) in [("web", 80, 8080), ("db", 5432, 5432)] {
            let labels = json!({"app": name});
            objects.extend([
                object("Deployment", name, json!({"status": {"readyReplicas": 1},
                    "spec": {"replicas": 1, "template": {"metadata": {"labels": labels}}}})),
                object("Service", name, json!({"spec": {"selector": labels, "clusterIP": "10.43.0.9",
                    "ports": [{"port": port, "targetPort": target}]}})),
                object("Pod", name, json!({
                    "metadata": {"labels": labels, "creationTimestamp": null,
                        "ownerReferences": [{"uid": format!("Deployment/{name}"), "controller": true}]},
                    "spec": {"restartPolicy": "Always", "volumes": [{"name": "data", "emptyDir": {}}],
                        "containers": [{"name": "c", "env": [], "volumeMounts": [{"name": "data", "mountPath": "/data"}]}]},
                    "status": {"podIP": "10.42.0.5", "conditions": [{"type": "Ready", "status": "True"}],
                        "containerStatuses": [{"name": "c", "ready": true, "state": {"running": {"startedAt": LONG_AGO}}}]}})),
            ]);
        }
        let (web, db) = (listening("0.0.0.0:8080"), listening("[::]:5432"));
        let mut shop = Self { objects, web, db, faults: Vec::new() };
        shop.connect("postgres://me:hunter2@db/shop");
        shop
    }

    fn get(&mut self, uid: &str) -> &mut Value {
        self.objects.iter_mut().find(|it| it["metadata"]["uid"] == uid).expect("an object")
    }

    fn container(&mut self) -> &mut Value {
        &mut self.get("Pod/web")["spec"]["containers"][0]
    }

    fn status(&mut self) -> &mut Value {
        &mut self.get("Pod/web")["status"]["containerStatuses"][0]
    }

    fn connect(&mut self, url: &str) {
        self.container()["env"] = json!([{"name": "DATABASE", "value": url}]);
    }

    fn crash(&mut self, exit: Value, line: &str) {
        *self.status() = json!({"name": "c", "restartCount": 3,
            "state": {"waiting": {"reason": "CrashLoopBackOff"}}, "lastState": {"terminated": exit}});
        self.get("Pod/web")["status"]["conditions"] = json!([]);
        self.web = Observation { log: vec![line.to_owned()], ..Observation::default() };
    }

    fn event(&mut self, uid: &str, reason: &str, message: &str, time: &str) {
        self.objects
            .push(json!({"kind": "Event", "involvedObject": {"uid": uid}, "type": "Warning",
            "reason": reason, "message": message, "lastTimestamp": time}));
    }

    /// Adds a node that has failed to open a port. The Ingress has the address 192.0.2.1.
    fn port_was_taken(&mut self, address: &str) {
        let status = json!({"addresses": [{"address": address}],
            "conditions": [{"type": "Ready", "status": "True"}]});
        self.objects.push(object("Node", "a", json!({"status": status})));
        let message = "Port 443 is not available on node a: Address already in use";
        self.event("Ingress/web", "PortUnavailable", message, LONG_AGO);
    }

    fn order_failed(&mut self) {
        let message = "No new certificate for shop.test: no answer";
        self.event("Ingress/web", "CertificateFailed", message, LONG_AGO);
    }

    fn killed_by_probe(&mut self, time: &str) {
        self.container()["livenessProbe"] =
            json!({"httpGet": {"port": 9090}, "periodSeconds": 10, "failureThreshold": 3});
        self.status()["state"]["running"]["startedAt"] = time.into();
        self.status()["lastState"] =
            json!({"terminated": {"exitCode": 137, "startedAt": LONG_AGO}});
        self.event("Pod/web", "Killing", "Container c failed liveness probe", time);
    }

    fn policy(&mut self, app: &str, side: &str, rules: Value) {
        let spec = json!({"podSelector": {"matchLabels": {"app": app}},
            "policyTypes": [side], side.to_lowercase(): rules});
        self.objects.push(object("NetworkPolicy", "guard", json!({"spec": spec})));
    }

    fn cluster(&self) -> Cluster {
        let mut cluster = Cluster::new(NOW_S);
        cluster.add(&self.objects);
        cluster.complete_kinds =
            crate::ALL_KINDS.iter().map(|(_, kind, _)| (*kind).into()).collect();
        cluster.built_in_ingresses.insert(("shop".into(), "web".into()));
        cluster.ingress_faults.clone_from(&self.faults);
        for (pod, seen) in [("web", &self.web), ("db", &self.db)] {
            let key =
                ContainerKey { namespace: "shop".into(), pod: pod.into(), container: "c".into() };
            cluster.observations.insert(key, seen.clone());
        }
        cluster
    }

    fn survey(&self) -> Report {
        self.cluster().survey(None, Coverage::Everything)
    }
}

type Change = fn(&mut Shop);

fn changed(change: Change) -> Shop {
    let mut shop = Shop::new();
    change(&mut shop);
    shop
}

#[test]
fn a_failing_startup_probe_is_a_start_for_the_first_minute() {
    let problems = |failed_at: &str| {
        let mut shop = Shop::new();
        shop.container()["startupProbe"] = json!({"tcpSocket": {"port": 8080}});
        shop.status()["ready"] = false.into();
        shop.status()["state"]["running"]["startedAt"] = "2026-01-01T00:00:00Z".into();
        shop.event("Pod/web", "Unhealthy", "Startup probe failed: refused", failed_at);
        let pod = shop.get("Pod/web").clone();
        format!("{:?}", crate::Snapshot(shop.objects).diagnose(&pod))
    };
    assert!(problems("2026-01-01T00:00:10Z").contains("is still starting"));
    assert!(problems("2026-01-01T00:01:10Z").contains("Startup probe failed: refused"));
}

#[test]
fn a_pod_without_containers_is_a_start_for_the_first_minute() {
    let problems = |now: &str| {
        let mut shop = Shop::new();
        let pod = shop.get("Pod/web");
        pod["metadata"]["creationTimestamp"] = LONG_AGO.into();
        pod["spec"]["nodeName"] = "a".into();
        pod["status"] = json!({"phase": "Pending"});
        let pod = pod.clone();
        let status = json!({"conditions": [{"type": "Ready", "status": "True"}]});
        shop.objects.push(json!({"kind": "Node", "metadata": {"name": "a"}, "status": status}));
        // A snapshot takes the time from its last Event.
        shop.event("Pod/db", "Unhealthy", "Readiness probe failed", now);
        format!("{:?}", crate::Snapshot(shop.objects).diagnose(&pod))
    };
    assert!(problems("2026-01-01T00:00:10Z").contains("the pod is still starting: its node"));
    assert!(problems("2026-01-01T00:01:10Z").contains("the pod is not ready"));
}

#[test]
fn the_placeholder_port_of_a_virtual_ip_is_no_problem() {
    let mut shop = Shop::new();
    let spec = json!({"selector": {"app": "db"}, "clusterIP": "10.43.0.8", "ports": [{"port": 9}]});
    shop.objects.push(object("Service", "db--vip", json!({"spec": spec})));
    assert_eq!(shop.survey().problems.len(), 1);

    shop.get("Service/db--vip")["metadata"]["annotations"] = json!({"isopod.io/all-ports": "true"});
    assert_eq!(shop.survey().problems.len(), 0);
}

#[test]
fn each_breakage_has_its_cause() {
    let cases: &[(Change, &str)] = &[
        (|it| it.web = listening("0.0.0.0:3000"), "targetPort 8080, but pod/web listens on 3000"),
        (|it| it.web = listening("127.0.0.1:8080"), "listens only on 127.0.0.1:8080"),
        (
            |it| it.get("Service/web")["spec"]["ports"][0]["targetPort"] = "http".into(),
            "declares the targetPort \"http\"",
        ),
        (
            |it| it.get("Service/db")["spec"]["selector"]["app"] = "x".into(),
            "no running pod has the labels app=x",
        ),
        (
            |it| it.killed_by_probe(JUST_NOW),
            "the probe uses port 9090, but the pod listens on 8080",
        ),
        (|it| it.connect("postgres://bd/shop"), "Did you mean db?"),
        (|it| it.connect("db.shpo.svc.cluster.local:5432"), "the namespace shpo has no Service db"),
        (|it| it.connect("db:5433"), "db:5433, but service/db has the ports 5432"),
        (
            |it| it.crash(json!({"exitCode": 1}), "getaddrinfo ENOTFOUND cache"),
            "has no Service cache",
        ),
        (
            |it| it.crash(json!({"exitCode": 1}), "ECONNREFUSED 127.0.0.1:5432"),
            "Connect to db:5432.",
        ),
        (
            |it| it.crash(json!({"exitCode": 3}), "bye"),
            "`isopod kubectl -n shop logs web -c c --previous`.\n  Its log ends with:\n    bye",
        ),
        (
            |it| {
                it.crash(json!({"exitCode": 1}), "");
                it.web.variables = vec![("URL".into(), "pg://me:hunter2@db:5433".into())];
            },
            "URL names db:5433, but",
        ),
        (|it| it.crash(json!({"exitCode": 1}), "ECONNREFUSED db:81"), "its log names db:81, but"),
        (
            |it| {
                it.crash(json!({"exitCode": 1}), "bind: Address already in use");
                it.get("Pod/web")["spec"]["initContainers"] = json!([{"name": "sidecar"}]);
            },
            "another container of the pod uses the same port",
        ),
        (|it| it.crash(json!({"exitCode": 0}), ""), "in the foreground"),
        (|it| it.crash(json!({"exitCode": 137, "reason": "OOMKilled"}), ""), "ran out of memory"),
        (
            |it| it.crash(json!({"exitCode": 128, "reason": "StartError", "message": "no sh"}), ""),
            "cannot start: no sh",
        ),
        (
            |it| it.crash(json!({"exitCode": 1}), "/data/f: No space left on device"),
            "data at /data ran out of space",
        ),
        (
            |it| it.status()["state"] = json!({"waiting": {"reason": "ImagePullBackOff"}}),
            "cannot be pulled",
        ),
        (|it| it.status()["ready"] = false.into(), "runs but is not ready"),
        (
            |it| {
                _ = it
                    .web
                    .usage
                    .insert("/data".into(), Usage { used_bytes: 1 << 20, ..Usage::default() })
            },
            "/data is full",
        ),
        (
            |it| {
                it.container()["securityContext"] = json!({"readOnlyRootFilesystem": true});
                it.web.log = vec!["mkdir /var/cache: read-only file system".into()];
            },
            "remove readOnlyRootFilesystem",
        ),
        (|it| it.policy("db", "Ingress", json!([])), "drops traffic from pod/web to service/db"),
        (
            |it| {
                it.policy("db", "Ingress", json!([{"ports": [{"port": 5432, "protocol": "UDP"}]}]))
            },
            "admits no pod to service/db",
        ),
        (
            |it| {
                it.policy("db", "Ingress", json!([{"from": [{"ipBlock": {"cidr": "10.0.0.0/8", "except": ["10.42.0.0/24"]}}]}]))
            },
            "from pod/web",
        ),
        (
            |it| it.policy("web", "Egress", json!([{"to": [{"podSelector": {}}]}])),
            "drops the DNS queries of pod/web",
        ),
        (
            |it| it.policy("web", "Egress", json!([{"ports": [{"port": 53, "protocol": "UDP"}]}])),
            "Add an egress rule for those pods",
        ),
        (
            |it| it.policy("web", "Ingress", json!([{"from": [{"podSelector": {}}]}])),
            "from ingress/web to service/web",
        ),
        (
            |it| {
                it.objects.retain(|object| object["metadata"]["uid"] != "Pod/db");
                it.get("Deployment/db")["status"] = json!({});
                it.event(
                    "Deployment/db",
                    "FailedCreate",
                    "forbidden: exceeded quota: small",
                    LONG_AGO,
                );
            },
            "`isopod kubectl -n shop describe quota`",
        ),
        (
            |it| {
                it.objects.retain(|object| object["metadata"]["uid"] != "Pod/db");
                it.get("Deployment/db")["spec"]["replicas"] = 0.into();
            },
            "deployment/db is scaled to 0",
        ),
        (|it| it.get("Deployment/db")["spec"]["replicas"] = 2.into(), "1 of 2 pods are ready"),
        (|it| it.port_was_taken("192.0.2.2"), "ingress/web: Port 443 is not available on node a"),
        (Shop::order_failed, "ingress/web: No new certificate for shop.test: no answer"),
        (
            |it| {
                let (reason, message) =
                    ("InvalidMiddleware".into(), "Not served: auth. Fix it.".into());
                it.faults.push(IngressFault {
                    namespace: "shop".into(),
                    name: "web".into(),
                    reason,
                    message,
                });
            },
            "ingress/web: Not served: auth\n  Fix it.",
        ),
        (
            |it| {
                it.get("Ingress/web")["spec"]["ingressClassName"] = "nginx".into();
                it.get("Ingress/web")["status"] = json!({});
            },
            "the IngressClass nginx does not exist",
        ),
        (
            |it| it.get("Service/web")["spec"]["ports"][0]["port"] = 81.into(),
            "has no port 80, but 81",
        ),
        (
            |it| {
                it.objects.push(object(
                    "PersistentVolumeClaim",
                    "c",
                    json!({"spec": {"storageClassName": "gp2"}, "status": {"phase": "Pending"}}),
                ))
            },
            "the StorageClass gp2 does not exist",
        ),
    ];
    for (change, expected) in cases {
        let text = changed(*change).survey().lines("", false).join("\n");
        assert!(text.contains(expected) && !text.contains("hunter2"), "{expected}:\n{text}");
    }
}

#[test]
fn a_working_or_repaired_shop_has_no_problem() {
    let cases: &[Change] = &[
        |_| {},
        |it| it.killed_by_probe(LONG_AGO),
        |it| it.port_was_taken("192.0.2.1"),
        |it| {
            it.order_failed();
            let message = "Issued a certificate for shop.test";
            it.event("Ingress/web", "CertificateIssued", message, JUST_NOW);
        },
        |it| it.connect("https://api.example.org/v1"),
        |it| it.connect("db.shop.svc.cluster.local:5432"),
        |it| it.connect("nas:445"),
        |it| it.web.log = vec!["bad address 'db'".into(), "No space left on device".into()],
        |it| it.container()["ports"] = json!([{"containerPort": 9100}]),
        |it| it.event("Deployment/db", "FailedCreate", "exceeded quota", LONG_AGO),
        |it| {
            it.policy("db", "Ingress", json!([{"from": [{"podSelector": {"matchLabels": {"app": "web"}}}], "ports": [{"port": 5000, "endPort": 6000}]}]))
        },
        |it| {
            it.policy(
                "web",
                "Ingress",
                json!([{"from": [{"namespaceSelector": {"matchLabels": {"system": "yes"}}}]}]),
            )
        },
        |it| {
            it.objects.push(object(
                "PersistentVolumeClaim",
                "unused",
                json!({"status": {"phase": "Pending"}}),
            ))
        },
        |it| {
            it.objects.push(object("CronJob", "nightly", json!({})));
            for (time, result) in [(LONG_AGO, "Failed"), (JUST_NOW, "Complete")] {
                let owners = json!([{"uid": "CronJob/nightly", "controller": true}]);
                it.objects.push(object(
                    "Job",
                    result,
                    json!({
                    "metadata": {"creationTimestamp": time, "ownerReferences": owners},
                    "status": {"conditions": [{"type": result, "status": "True"}]}}),
                ));
            }
        },
    ];
    for (index, change) in cases.iter().enumerate() {
        let report = changed(*change).survey();
        assert_eq!(report.problems, [], "case {index}");
        assert!(report.checked.iter().any(|what| what == "NetworkPolicies"), "{report:?}");
    }
}

#[test]
fn the_service_of_a_job_is_only_as_bad_as_the_job() {
    for (result, expected) in [("Complete", None), ("Failed", Some("job/migrate"))] {
        let mut shop = Shop::new();
        let labels = json!({"app": "migrate"});
        let job = json!({"spec": {"template": {"metadata": {"labels": labels}}},
            "status": {"conditions": [{"type": result, "status": "True"}]}});
        shop.objects.push(object("Job", "migrate", job));
        shop.objects.push(object("Service", "migrate", json!({"spec": {"selector": labels}})));

        let objects = Vec::from_iter(shop.survey().problems.into_iter().map(|it| it.object));
        assert_eq!(objects, Vec::from_iter(expected), "{result}");
    }
}

#[test]
fn status_reports_a_service_that_leads_nowhere() {
    fn mistype(shop: &mut Shop) -> &mut Value {
        let service = shop.get("Service/db");
        service["spec"]["selector"]["app"] = "bd".into();
        service
    }
    let cases: &[(Change, bool)] = &[
        (|_| {}, false),
        (|it| _ = mistype(it), true),
        (|it| it.get("Service/db")["spec"]["ports"][0]["targetPort"] = "sql".into(), true),
        (|it| mistype(it)["spec"]["clusterIP"] = "None".into(), false),
        (
            |it| {
                mistype(it)["metadata"]["ownerReferences"] =
                    json!([{"uid": "x", "controller": true}])
            },
            false,
        ),
        (
            |it| {
                it.objects.retain(|object| object["metadata"]["uid"] != "Pod/db");
                it.get("Deployment/db")["spec"]["replicas"] = 0.into();
            },
            false,
        ),
    ];
    for (index, (change, expected)) in cases.iter().enumerate() {
        let mut cluster = changed(*change).cluster();
        cluster.is_brief = true;
        let problems = cluster.survey(None, Coverage::Availability).problems;
        assert_eq!(problems.iter().any(|it| it.subject == "service/db"), *expected, "case {index}");
    }
}

#[test]
fn the_advice_names_the_taints_that_keep_pods_out() {
    let taints = json!([{"key": "gpu", "value": "yes", "effect": "NoSchedule"},
        {"key": "slow", "effect": "PreferNoSchedule"}]);
    let node = json!({"kind": "Node", "metadata": {"name": "a"}, "spec": {"taints": taints},
        "status": {"conditions": [{"type": "Ready", "status": "True"}]}});
    let message = "1 node(s) had untolerated taint(s)";
    let pod = json!({"kind": "Pod", "metadata": {"name": "p"},
        "status": {"conditions": [{"type": "PodScheduled", "status": "False", "message": message}]}});

    let advice = &Snapshot(vec![node]).diagnose(&pod)[0].advice;
    assert!(advice.contains("tainted with gpu=yes:NoSchedule. "), "{advice}");
}

#[test]
fn the_advice_for_a_lost_node_keeps_its_taint_and_its_claims() {
    let node = json!({"kind": "Node", "metadata": {"name": "a"},
        "status": {"conditions": [{"type": "Ready", "status": "Unknown"}]}});
    let claim = json!({"kind": "PersistentVolumeClaim", "status": {"phase": "Bound"},
        "metadata": {"name": "c", "namespace": "shop", "annotations": {"volume.kubernetes.io/selected-node": "a"}}});
    let tainted = "1 node(s) had untolerated taint(s)";

    for (others, expected) in [
        (
            "1 node(s) had volume node affinity conflict",
            "run `isopod cluster replace a` on a server, which restores the data",
        ),
        ("1 Insufficient cpu", "Start the agent"),
    ] {
        let condition = json!({"type": "PodScheduled", "status": "False", "message": format!("{tainted}, {others}")});
        let pod = json!({"kind": "Pod", "metadata": {"name": "p", "namespace": "shop"},
            "spec": {"volumes": [{"persistentVolumeClaim": {"claimName": "c"}}]},
            "status": {"conditions": [condition]}});

        let findings = Snapshot(vec![node.clone(), claim.clone()]).diagnose(&pod);
        let advice = &findings[0].advice;
        assert!(advice.contains(expected) && !advice.contains("toleration"), "{advice}");
        assert!(advice.contains("`isopod cluster replace a`"), "{advice}");
    }

    let advice = &Snapshot(Vec::new()).diagnose(&node)[0].advice;
    assert!(advice.contains("`isopod cluster replace a`"), "{advice}");
}

#[test]
fn an_object_that_may_not_be_listed_is_not_called_missing() {
    for kind in ["Service", "Pod"] {
        let mut shop = changed(|it| it.connect("db.shop.svc:5432"));
        shop.objects.retain(|object| object["kind"] != kind);
        let mut cluster = shop.cluster();
        cluster.complete_kinds.remove(kind);
        cluster.forbidden_kinds.insert(kind.into());
        assert_eq!(cluster.survey(None, Coverage::Everything).problems, [], "{kind}");
    }
}

#[test]
fn a_trace_stops_at_the_broken_hop() {
    let cases: &[(Change, &str, &str, Option<&str>)] = &[
        (|_| {}, "shop.test", "/app/x", None),
        (|_| {}, "shop.test", "/application", Some("ingress")),
        (|_| {}, "shpo.test", "/app", Some("ingress")),
        (|_| {}, "web.shop.svc", "/", None),
        (|_| {}, "wbe.shop.svc", "/", Some("dns")),
        (|_| {}, "db.shop.svc", "/", Some("service")),
        (|it| it.crash(json!({"exitCode": 1}), ""), "shop.test", "/app", Some("endpoints")),
        (|it| it.policy("web", "Ingress", json!([])), "shop.test", "/app", Some("policy")),
        (|it| it.web = listening("0.0.0.0:80"), "shop.test", "/app", Some("socket")),
    ];
    for (change, host, path, expected) in cases {
        let addresses = Vec::from_iter(host.ends_with(".test").then(|| [127, 0, 0, 1].into()));
        let to = Destination {
            host: (*host).into(),
            port: 80,
            path: (*path).into(),
            addresses,
            ..Destination::default()
        };
        let hops = changed(*change).cluster().trace(&to).hops;
        let failed = hops.iter().find(|hop| hop.state != HopState::Ok);
        assert!(!hops.is_empty(), "{host}{path}");
        assert_eq!(failed.map(|hop| hop.name.as_str()), *expected, "{host}{path}: {hops:?}");
    }
}

#[test]
fn the_first_run_asks_for_the_log_of_the_crash_first() {
    let mut cluster = changed(|it| it.crash(json!({"exitCode": 1}), "")).cluster();
    cluster.observations.clear();
    cluster.survey(None, Coverage::Everything);
    let wanted = cluster.take_inspections();
    let wanted = Vec::from_iter(wanted.iter().map(|it| (it.key.pod.as_str(), it.is_previous)));
    assert_eq!(wanted, [("web", true), ("db", false)]);
}

#[test]
fn only_a_failure_is_a_reason_to_read_secrets() {
    let mut shop = changed(|it| {
        it.container()["envFrom"] = json!([{"prefix": "DB_", "configMapRef": {"name": "all"}}]);
        it.container()["env"] =
            json!([{"name": "URL", "valueFrom": {"secretKeyRef": {"name": "one", "key": "B"}}}]);
    });
    let wanted = |shop: &Shop| {
        let mut cluster = shop.cluster();
        cluster.observations.clear();
        cluster.survey(None, Coverage::Everything);

        let data = [("A".into(), "1".into()), ("B".into(), "2".into())].into();
        let sources = cluster.take_inspections().into_iter().flat_map(|it| it.sources);
        let variables = sources.flat_map(|source| source.variables(&data));
        Vec::from_iter(variables.map(|(name, value)| format!("{name}={value}"))).join(" ")
    };
    assert_eq!(wanted(&shop), "");
    shop.crash(json!({"exitCode": 1}), "");
    assert_eq!(wanted(&shop), "DB_A=1 DB_B=2 URL=2");
}

#[test]
fn a_pod_that_waits_for_its_volume_is_not_called_unschedulable() {
    let pod = json!({"kind": "Pod", "metadata": {"name": "p"},
        "spec": {"volumes": [{"persistentVolumeClaim": {"claimName": "c"}}]},
        "status": {"conditions": [{"type": "PodScheduled", "status": "False", "message": "1 Insufficient cpu"}]}});
    let selected = json!({"volume.kubernetes.io/selected-node": "n"});
    for (annotations, expected) in [(json!({}), 2), (selected, 1)] {
        let claim = json!({"kind": "PersistentVolumeClaim", "status": {"phase": "Pending"},
            "metadata": {"name": "c", "annotations": annotations}});
        let findings = Snapshot(vec![claim]).diagnose(&pod);
        assert_eq!(findings.len(), expected);
        assert_eq!(findings[0].advice.starts_with("Lower"), expected == 2);
        assert_eq!(
            findings[expected - 1].problem,
            "the claim is Pending: no volume has been found"
        );
    }
}

#[test]
fn a_claim_without_its_volume_object_is_not_said_to_have_lost_its_data() {
    for (reason, expected) in [
        ("ClaimLost", "the claim's PersistentVolume v is missing"),
        ("ClaimMisbound", "the claim is Lost: the Event's text"),
    ] {
        let fields = json!({"spec": {"volumeName": "v"}, "status": {"phase": "Lost"}});
        let claim = object("PersistentVolumeClaim", "c", fields);
        let mut shop = Shop::new();
        shop.event("PersistentVolumeClaim/c", reason, "the Event's text", JUST_NOW);
        assert_eq!(Snapshot(shop.objects).diagnose(&claim)[0].problem, expected);
        // Events expire.
        assert!(Snapshot(Vec::new()).diagnose(&claim)[0].problem.ends_with("v is missing"));
    }
}
