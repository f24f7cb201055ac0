//! Admission, resources, expansion, resolver settings and eviction.

use isopod_kube_pods::names::Resolver;
use isopod_kube_pods::resources::{CgroupLimits, to_amounts};
use isopod_kube_pods::*;
use serde_json::{Value, json};

use super::{pod, typed};

fn requesting(requests: Value) -> Value {
    json!({"containers": [{"resources": {"requests": requests}}]})
}

#[test]
fn admission() {
    let port = |ip| json!({"containers": [{"ports": [{"hostPort": 80, "hostIP": ip}]}]});
    let sysctl = |name| json!({"securityContext": {"sysctls": [{"name": name}]}});
    let node = Admission {
        node: &typed(json!({"labels": {"disk": "ssd"}})),
        allocatable: &to_amounts(&typed(json!({"cpu": "2", "memory": "1Gi", "pods": "3"}))),
        others: &[pod(requesting(json!({"cpu": "1500m"}))), pod(port("192.0.2.1"))],
        pressure: &[],
        unsafe_sysctls: &["net.core.*".into(), "vm.*".into()],
    };
    for (spec, expected) in [
        (requesting(json!({"cpu": "500m"})), ""),
        (requesting(json!({"cpu": "501m"})), "OutOfcpu"),
        (requesting(json!({"hugepages-2Mi": "2Mi"})), "OutOfhugepages-2Mi"),
        (json!({"nodeSelector": {"disk": "ssd"}}), ""),
        (json!({"nodeSelector": {"disk": "hdd"}}), "NodeAffinity"),
        (port("192.0.2.2"), ""),
        (port(""), "NodePorts"),
        (sysctl("net/core/somaxconn"), ""),
        (sysctl("kernel.msgmax"), "SysctlForbidden"),
        (sysctl("vm.swappiness"), "SysctlForbidden"),
        (json!({"hostUsers": false}), ""),
        (json!({"resourceClaims": [{"name": "gpu"}]}), "UnsupportedFeature"),
    ] {
        assert_eq!(
            node.admit(&pod(spec.clone())).err().unwrap_or_default().reason,
            expected,
            "{spec}"
        );
    }
    for (cpu, expected) in [("500m", ""), ("2", "Deferred"), ("3", "Infeasible")] {
        let verdict = node.admit_resize(&pod(requesting(json!({"cpu": cpu}))));
        assert_eq!(verdict.err().unwrap_or_default().reason, expected);
    }
}

#[test]
fn of_the_init_containers_only_sidecars_hold_host_ports() {
    let plain = json!({"ports": [{"hostPort": 80}]});
    let sidecar = json!({"ports": [{"hostPort": 80}], "restartPolicy": "Always"});
    let node = Admission {
        node: &typed(json!({})),
        allocatable: &[("pods".into(), 2)].into(),
        others: &[pod(json!({"containers": [plain]}))],
        pressure: &[],
        unsafe_sysctls: &[],
    };
    for (init, expected) in [(plain, ""), (sidecar, "NodePorts")] {
        let verdict = node.admit(&pod(json!({"initContainers": [init]})));
        assert_eq!(verdict.err().unwrap_or_default().reason, expected, "{init}");
    }
}

#[test]
fn only_a_toleration_of_the_taint_admits_under_memory_pressure() {
    let node = Admission {
        node: &typed(json!({})),
        allocatable: &[("pods".into(), 1)].into(),
        others: &[],
        pressure: &["MemoryPressure"],
        unsafe_sysctls: &[],
    };
    let key = "node.kubernetes.io/memory-pressure";
    for (toleration, expected) in [
        (json!({"operator": "Exists"}), true),
        (json!({"operator": "Exists", "key": key, "effect": "NoSchedule"}), true),
        (json!({"operator": "Exists", "effect": "NoExecute"}), false),
        (json!({"operator": "Equal", "key": key, "value": "low"}), false),
    ] {
        let verdict = node.admit(&pod(json!({"tolerations": [toleration]})));
        assert_eq!(verdict.is_ok(), expected, "{toleration}");
    }
}

#[test]
fn the_downward_api_falls_back_to_the_pods_limit_and_then_the_nodes() {
    let container = json!({"name": "c", "resources": {"requests": {"cpu": "250m"}}});
    let pod = pod(json!({"resources": {"limits": {"cpu": "1500m"}}, "containers": [container]}));
    let allocatable = &[("cpu".into(), 8000), ("memory".into(), 1 << 30)].into();
    let downward = Downward { pod: &pod, pod_ips: &[], host_ips: &[], allocatable };

    for (resource, divisor, expected) in [
        ("requests.cpu", "1m", "250"),
        ("requests.memory", "0", "0"),
        ("limits.cpu", "0", "2"),
        ("limits.memory", "1Mi", "1024"),
    ] {
        let selector = typed(json!({"resource": resource, "divisor": divisor}));
        assert_eq!(downward.resolve(None, Some(&selector), "c").unwrap(), expected, "{resource}");
    }
}

#[test]
fn a_pods_cgroup_covers_its_peak_and_is_limited_only_if_each_container_is() {
    let container = |cpu| json!({"resources": {"requests": {"cpu": cpu}, "limits": {"cpu": cpu}}});
    let mut sidecar = container("1");
    sidecar["restartPolicy"] = "Always".into();
    sidecar["resources"]["limits"]["memory"] = "1Gi".into();
    let pod =
        pod(json!({"initContainers": [sidecar, container("3")], "containers": [container("2")]}));
    let expected =
        CgroupLimits { cpu_shares: 4096, cpu_quota_us: Some(400_000), memory_bytes: None };
    assert_eq!(pod.cgroup_limits(), expected);
}

#[test]
fn expansion() {
    let environment = Environment(vec![("A".into(), "1".into()), ("B".into(), "$(A)".into())]);
    for (text, expected) in [
        ("$(A)$(A)", "11"),
        ("$(B)", "$(A)"),
        ("$$(A) $$$(A)", "$(A) $1"),
        ("$(C) $A $ $(A", "$(C) $A $ $(A"),
        ("é$", "é$"),
    ] {
        assert_eq!(environment.expand(text), expected);
    }
    assert_eq!(environment.expand_all("$(A)/$(C)").unwrap_err().to_string(), "missing value for C");
}

#[test]
fn dns_policies() {
    let host = Resolver::parse(
        "# comment\nnameserver 192.0.2.53\nsearch . corp.test.\noptions ndots:1 edns0\n",
    );
    for (spec, expected) in [
        (json!({"dnsPolicy": "ClusterFirst"}), "10.0.0.10 ns.svc.c svc.c c corp.test ndots:5"),
        (
            json!({"dnsPolicy": "ClusterFirst", "hostNetwork": true}),
            "192.0.2.53 corp.test ndots:1 edns0",
        ),
        (json!({"dnsPolicy": "None", "dnsConfig": {"nameservers": ["192.0.2.1"]}}), "192.0.2.1"),
    ] {
        let Resolver { servers, searches, options } =
            pod(spec).resolver(host.clone(), &["10.0.0.10".into()], "c");
        assert_eq!([servers, searches, options].concat().join(" "), expected);
    }
}

#[test]
fn eviction_takes_pods_above_their_request_first_and_never_critical_ones() {
    let user = |request: &str, priority: i64, used| {
        let mut spec = requesting(json!({"memory": request}));
        spec["priority"] = priority.into();
        (pod(spec), used)
    };
    let mut usage = vec![
        user("0", 2_000_000_000, 900),
        user("900", 0, 800),
        user("1", 9, 700),
        user("2", 0, 5),
        user("1", 0, 6),
    ];
    while usage.len() > 1 {
        assert_eq!(eviction_victim(Signal::Memory, &usage), usage.last().map(|(pod, _)| pod));
        usage.pop();
    }
    assert_eq!(eviction_victim(Signal::Memory, &usage), None);
    assert_eq!(Threshold::parse("nodefs.available<5%").unwrap().minimum(200), 10);
    assert!(
        ["memory.available<-1", "memory<1", "pid.available<101%"]
            .iter()
            .all(|it| Threshold::parse(it).is_err())
    );
}

#[test]
fn a_container_without_a_cpu_request_is_weighed_by_its_limit() {
    let limited = pod(json!({"resources": {"limits": {"cpu": "300m"}}}));
    for (pod, requests, expected) in [
        (&limited, json!({}), 307),
        (&limited, json!({"cpu": "100m"}), 102),
        (&limited, json!({"cpu": "0"}), 2),
        (&pod(json!({})), json!({}), 2),
    ] {
        let container = typed(json!({"resources": {"requests": requests}}));
        assert_eq!(pod.container_limits(&container).cpu_shares, expected, "{requests}");
    }
}

#[test]
fn a_variable_has_the_bytes_of_its_secret_or_is_refused() {
    let pod = pod(json!({}));
    let downward = Downward { pod: &pod, pod_ips: &[], host_ips: &[], allocatable: &[].into() };
    let by_key =
        json!({"env": [{"name": "K", "valueFrom": {"secretKeyRef": {"name": "s", "key": "K"}}}]});
    let whole = json!({"envFrom": [{"secretRef": {"name": "s"}}]});

    for spec in [by_key, whole] {
        let build = |bytes: &[u8]| {
            let data = [("K".to_owned(), bytes.to_vec())].into();
            let sources = [((SourceKind::Secret, "s".to_owned()), data)].into();
            downward.environment(
                &typed(spec.clone()),
                &sources,
                &EnvFiles::new(),
                Environment::default(),
            )
        };
        assert_eq!(build("é".as_bytes()), Ok(Environment(vec![("K".into(), "é".into())])));
        assert!(
            build(b"\xff\xfe").is_err_and(|error| error.to_string().contains("key K of Secret s"))
        );
    }
}

#[test]
fn a_binary_file_in_a_config_map_is_no_variable() {
    let pod = pod(json!({}));
    let downward = Downward { pod: &pod, pod_ips: &[], host_ips: &[], allocatable: &[].into() };
    let spec = json!({"envFrom": [{"configMapRef": {"name": "c"}}]});
    let data = [("K".to_owned(), b"v".to_vec()), ("keystore".to_owned(), b"\xfe\xed".to_vec())];
    let sources = [((SourceKind::ConfigMap, "c".to_owned()), data.into())].into();

    let built =
        downward.environment(&typed(spec), &sources, &EnvFiles::new(), Environment::default());
    assert_eq!(built, Ok(Environment(vec![("K".into(), "v".into())])));
}

#[test]
fn a_field_that_is_not_carried_out_is_refused_if_it_guards_and_else_reported() {
    let container = |mut fields: Value| {
        fields["name"] = "c".into();
        json!({"containers": [fields]})
    };
    let mount =
        |key: &str, value: Value| container(json!({"volumeMounts": [{"name": "v", key: value}]}));
    for (spec, refused, ignored) in [
        (container(json!({"securityContext": {"windowsOptions": {"runAsUserName": "a"}}})), "", ""),
        (json!({"initContainers": [{"name": "c", "restartPolicy": "Always"}]}), "", ""),
        (mount("recursiveReadOnly", "IfPossible".into()), "", ""),
        (json!({"hostnameOverride": "a", "later": 1}), "", "spec.later"),
        (
            json!({"volumes": [{"name": "v", "secret": {"items": [{"user": 1}]}}]}),
            "",
            "the `user` of files in spec.volumes{v}",
        ),
        (json!({"schedulingGroup": {}}), "", ""),
        (
            json!({"resourceClaims": [{"name": "gpu"}]}),
            "dynamic resource allocation (the resource claim \"gpu\" cannot be met)",
            "",
        ),
        (
            container(json!({"livenessProbe": {"grpc": {"mode": "TLS"}}})),
            "",
            "spec.containers{c}.livenessProbe.grpc.mode",
        ),
        (
            container(json!({"restartPolicyRules": [{"action": "Later"}]})),
            "",
            "spec.containers{c}.restartPolicyRules",
        ),
        (container(json!({"restartPolicy": "Never"})), "", ""),
        (
            container(json!({"lifecycle": {"stopSignal": "SIGINT"}})),
            "",
            "spec.containers{c}.lifecycle.stopSignal",
        ),
        (json!({"hostUsers": false}), "", ""),
        (json!({"securityContext": {"landlock": {}}}), "spec.securityContext.landlock", ""),
        (
            json!({"securityContext": {"seccompProfile": {"type": "Image"}}}),
            "spec.securityContext.seccompProfile.type: Image",
            "",
        ),
        (mount("options", json!(["noexec"])), "spec.containers{c}.volumeMounts.options", ""),
        (
            container(json!({"envFrom": [{"vaultRef": {}}]})),
            "spec.containers{c}.envFrom.vaultRef",
            "",
        ),
        (
            container(json!({"securityContext": {"capabilities": {"ambient": ["NET_RAW"]}}})),
            "spec.containers{c}.securityContext.capabilities.ambient",
            "",
        ),
        (
            container(json!({"livenessProbe": {"httpGet": {"scheme": "H3", "later": 1}}})),
            "spec.containers{c}.livenessProbe.httpGet.scheme: H3",
            "spec.containers{c}.livenessProbe.httpGet.later",
        ),
        (
            container(json!({"imagePullPolicy": "Daily", "lifecycle": {"preStop": {"grpc": {}}}})),
            "",
            "spec.containers{c}.imagePullPolicy spec.containers{c}.lifecycle.preStop.grpc",
        ),
        (
            json!({"dnsPolicy": "Later", "volumes": [{"name": "v", "emptyDir": {"mode": 448}}]}),
            "",
            "spec.volumes{v}.emptyDir.mode spec.dnsPolicy",
        ),
        (
            json!({"ephemeralContainers": [{"name": "e", "targetContainerName": "c", "later": 1}]}),
            "",
            "spec.ephemeralContainers{e}.later",
        ),
        (
            json!({"overhead": {"cpu": "1e40"}}),
            "a spec that it cannot read: spec.overhead.cpu is not a quantity below 1e29",
            "",
        ),
    ] {
        let found = pod(spec.clone()).unsupported();
        assert_eq!(
            (&*found.refused.join(" "), &*found.ignored.join(" ")),
            (refused, ignored),
            "{spec}"
        );
    }
}

/// A running container has the hash of an earlier release, and another would restart it.
#[test]
fn a_containers_hash_is_the_released_one() {
    assert_eq!(
        container_hash(&typed(json!({"name": "web", "image": "nginx:1", "tty": true}))),
        "b146ad90"
    );
}

#[test]
fn sidecars_and_pod_level_requests_count_for_the_oom_score() {
    let container =
        |name, memory| json!({"name": name, "resources": {"requests": {"memory": memory}}});
    let mut sidecar = container("sidecar", "10");
    sidecar["restartPolicy"] = "Always".into();
    for (of_pod, expected) in [("0", [980, 900, 900, 700]), ("810", [880, 800, 800, 600])] {
        let pod = Pod::decode(&json!({"status": {"qosClass": "Burstable"}, "spec": {
            "resources": {"requests": {"memory": of_pod}},
            "initContainers": [container("init", "20"), sidecar],
            "containers": [container("small", "100"), container("large", "300")],
        }}));
        let scores = pod.containers().map(|(_, spec)| pod.oom_score_adj(spec, 1000));
        assert_eq!(Vec::from_iter(scores), expected, "{of_pod}");
    }
}

#[test]
fn a_sandbox_is_sized_without_the_overhead_and_by_the_limits_that_exist() {
    let limited = json!({"resources": {"requests": {"cpu": "1"}, "limits": {"memory": "64"}}});
    let pod = pod(json!({"overhead": {"cpu": "1", "memory": "8"}, "containers": [limited, {}]}));
    let expected = CgroupLimits { cpu_shares: 1024, cpu_quota_us: None, memory_bytes: Some(64) };
    assert_eq!(pod.sandbox_limits(), expected);
}

#[test]
fn a_best_effort_pod_has_the_least_weight_despite_its_overhead() {
    let spec = json!({"overhead": {"cpu": "1"}, "containers": [{}]});
    let pod = Pod::decode(&json!({"spec": spec, "status": {"qosClass": "BestEffort"}}));
    assert_eq!(pod.cgroup_limits().cpu_shares, 2);
}

#[test]
fn a_pod_gets_the_lowest_range_that_nobody_has() {
    const FIRST: u32 = 2_000_224_256;
    for (file, taken, expected) in [
        ("", vec![], Ok(Some(FIRST))),
        ("me:100000:65536", vec![FIRST], Ok(Some(FIRST + 65_536))),
        ("me:2000224256:65537", vec![], Ok(Some(FIRST + 131_072))),
        ("kubelet:65536:196608\nme:100000:65536", vec![], Ok(Some(196_608))),
        ("kubelet:65536:65536", vec![65_536], Ok(None)),
        ("kubelet:4294901760:65536", vec![], Ok(None)),
        ("kubelet:0:131072", vec![], Err(InvalidIdPool)),
        ("kubelet:100000:65536", vec![], Err(InvalidIdPool)),
        ("kubelet:many", vec![], Err(InvalidIdPool)),
        ("kubelet:65536:65536\nkubelet:131072:65536", vec![], Err(InvalidIdPool)),
    ] {
        let taken = taken.into_iter().collect();
        let found = IdPool::parse(file, file).map(|pool| pool.first_free(&taken));
        assert_eq!(found, expected, "{file}");
    }
    assert_eq!(IdPool::parse("kubelet:65536:65536", ""), Err(InvalidIdPool));
}

#[test]
fn a_pod_can_run_on_an_open_node_that_has_its_volumes() {
    let on = |name: &str| {
        let rule = json!({"key": "kubernetes.io/hostname", "operator": "In", "values": [name]});
        json!({"nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [rule]}]}}})
    };
    let taint = json!({"taints": [{"key": "full", "effect": "NoSchedule"}]});
    let tolerant = json!({"tolerations": [{"operator": "Exists"}]});

    for (spec, volume, node_spec, ready, expected) in [
        (json!({}), json!({"nfs": {}}), json!({}), "True", true),
        (json!({}), on("b"), json!({}), "True", true),
        (json!({}), on("a"), json!({}), "True", false),
        (json!({}), json!({"hostPath": {"path": "/data"}}), json!({}), "True", false),
        (json!({"nodeSelector": {"disk": "ssd"}}), json!({}), json!({}), "True", false),
        (json!({}), json!({}), json!({}), "Unknown", false),
        (json!({}), json!({}), json!({"unschedulable": true}), "True", false),
        (json!({}), json!({}), taint.clone(), "True", false),
        (tolerant, json!({}), taint, "True", true),
    ] {
        let case = format!("{spec} {volume} {node_spec} {ready}");
        let node =
            typed(json!({"metadata": {"name": "b", "labels": {"kubernetes.io/hostname": "b"}},
            "spec": node_spec, "status": {"conditions": [{"type": "Ready", "status": ready}]}}));
        let volumes = [typed(json!({"spec": volume}))];
        assert_eq!(can_run_on(&pod(spec), &volumes, &node), expected, "{case}");
    }
}

#[test]
fn hostname_override_replaces_the_name_and_the_subdomain() {
    let pod = pod(json!({"hostnameOverride": "mail.example", "hostname": "h", "subdomain": "s"}));
    assert_eq!(pod.hostname("cluster.local").unwrap(), "mail.example");

    let hosts = pod.hosts_file(&["10.0.0.2".into()], "cluster.local", "");
    assert!(hosts.ends_with("10.0.0.2\tmail.example\n"), "{hosts}");
}
