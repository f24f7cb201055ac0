//! Workloads and the fields of their objects. The cluster suite runs such objects.

use std::collections::BTreeSet;
use std::time::Duration;

use isopod_kube_workload::{
    Attachment, Constraint, EndpointMode, Field, HealthCheck, Mode, Placement, Port, PublishMode,
    RestartCondition, Workload, label_value, object_name, translate,
};
use serde_json::{Value, json};

fn workload(change: impl FnOnce(&mut Workload)) -> Workload {
    let networks = vec![Attachment { network: "net".into(), ..Attachment::default() }];
    let mut workload = Workload {
        name: "s_web".into(),
        object_name: "web".into(),
        networks,
        ..Workload::default()
    };
    workload.namespace = "ns".into();
    change(&mut workload);
    workload
}

/// Checks fields, each given as `KIND/NAME-PREFIX/POINTER`.
#[track_caller]
fn check(change: impl FnOnce(&mut Workload), expected: Value) {
    let objects = translate(&workload(change)).objects;
    for (path, value) in expected.as_object().into_iter().flatten() {
        let [kind, name, pointer] = path.splitn(3, '/').collect::<Vec<_>>()[..] else {
            panic!("{path}")
        };
        let is_named =
            |it: &&Value| it["metadata"]["name"].as_str().is_some_and(|own| own.starts_with(name));
        let object = objects.iter().filter(is_named).find(|it| it["kind"] == kind);
        let found =
            object.and_then(|it| it.pointer(&format!("/{pointer}"))).unwrap_or(&Value::Null);
        assert_eq!(found, value, "{path} in {objects:#?}");
    }
}

#[test]
fn modes_choose_the_controller() {
    check(|_| {}, json!({"Deployment/web/spec/strategy": {"type": "Recreate"}}));
    check(
        |it| {
            (it.mode, it.update.parallelism, it.update.start_first) = (Mode::Replicated(5), 2, true)
        },
        json!({"Deployment/web/spec/strategy/rollingUpdate": {"maxSurge": 2, "maxUnavailable": 0}}),
    );
    check(
        |it| (it.mode, it.update.parallelism) = (Mode::Global, 0),
        json!({"DaemonSet/web/spec/updateStrategy/rollingUpdate/maxUnavailable": "100%"}),
    );
    check(
        |it| (it.mode, it.restart.condition) = (Mode::Replicated(3), RestartCondition::Never),
        json!({"Job/web-/spec/backoffLimitPerIndex": 0, "Job/web-/spec/completions": 3, "Deployment/web/kind": null}),
    );
    let jobs =
        translate(&workload(|it| it.mode = Mode::GlobalJob(vec!["a".into(), "b".into()]))).objects;
    let jobs = Vec::from_iter(jobs.iter().filter(|it| it["kind"] == "Job"));
    assert_ne!(jobs[0]["metadata"]["name"], jobs[1]["metadata"]["name"]);
    assert_eq!(jobs[1]["spec"]["template"]["spec"]["nodeName"], "b");
}

#[test]
fn names_follow_the_endpoint_mode() {
    const NAMES: &str = "metadata/annotations/isopod.io~1dns-names";
    check(
        |_| {},
        json!({format!("Service/web--vip/{NAMES}"): "s_web.net s_web.net.net",
            format!("Service/web/{NAMES}"): "tasks.s_web.net tasks.s_web.net.net",
            "Deployment/web/spec/template/spec/dnsConfig/searches": ["net.ns.isopod.internal"]}),
    );
    check(
        |it| it.endpoint_mode = EndpointMode::DnsRoundRobin,
        json!({"Service/web--vip/kind": null,
            format!("Service/web/{NAMES}"): "tasks.s_web.net tasks.s_web.net.net s_web.net s_web.net.net"}),
    );
}

#[test]
fn a_policy_never_has_a_rule_that_admits_everything() {
    check(
        |it| it.networks.clear(),
        json!({"NetworkPolicy/web/spec/ingress": null, "NetworkPolicy/web/spec/policyTypes": ["Ingress"]}),
    );
    check(
        |it| it.networks[0].internal = true,
        json!({"NetworkPolicy/web/spec/policyTypes": ["Ingress", "Egress"]}),
    );
    let port = |published, mode| Port { target: 80, published, mode, ..Port::default() };
    check(
        |it| {
            it.ports = vec![
                port(8080, PublishMode::Ingress),
                port(0, PublishMode::Ingress),
                port(81, PublishMode::Host(None)),
            ]
        },
        json!({"NetworkPolicy/web/spec/ingress/1": {"ports": [{"port": 80, "protocol": "TCP"}]},
            "Service/web--ports/spec/ports/0/port": 8080, "Service/web--node-ports/spec/type": "NodePort",
            "Deployment/web/spec/template/spec/containers/0/ports/0/hostPort": 81}),
    );
}

#[test]
fn the_container_keeps_dockers_meaning() {
    let health = HealthCheck {
        test: vec!["CMD-SHELL".into(), "test $(id -u)".into()],
        interval: Duration::from_millis(1500),
        start_period: Duration::from_secs(20),
        restarts: true,
        ..HealthCheck::default()
    };
    let field = |name: &str| format!("Deployment/web/spec/template/spec/containers/0/{name}");
    check(
        |it| {
            it.container.environment =
                [("A", "1"), ("A", "$$"), ("B", "$x")].map(|(k, v)| (k.into(), v.into())).into();
            (it.container.limits.memory_bytes, it.container.health_check) =
                (64 << 20, Some(health));
        },
        json!({field("env"): [{"name": "A", "value": "$$$$"}, {"name": "B", "value": "$x"}],
            field("resources"): {"limits": {"memory": "64Mi"}, "requests": {"memory": "0"}},
            field("livenessProbe/exec/command/2"): "test $$(id -u)", field("readinessProbe/periodSeconds"): 2,
            field("startupProbe/failureThreshold"): 6}),
    );
}

#[test]
fn what_is_not_honoured_is_named() {
    let omissions = translate(&workload(|it| {
        (it.container.hostname, it.container.user) = ("a.b".into(), "web:staff".into());
        it.container.sysctls.insert("net.core.somaxconn".into(), "1".into());
        (it.placement.max_per_node, it.restart.max_attempts) = (2, 1);
    }))
    .omissions;
    let fields = Vec::from_iter(omissions.iter().map(|it| it.field));
    assert_eq!(
        fields,
        [Field::User, Field::Hostname, Field::Sysctls, Field::MaxPerNode, Field::MaxAttempts]
    );
}

#[test]
fn constraints_select_nodes() {
    let labels =
        [("kubernetes.io/hostname", "a"), ("kubernetes.io/arch", "amd64"), ("Zone", "East")];
    let labels = isopod_kube_types::Map::from(labels);
    for (expression, expected) in [
        ("node.hostname == A", Ok(true)),
        ("node.role==worker", Ok(true)),
        ("node.role != worker", Ok(false)),
        ("node.platform.arch==x86_64", Ok(true)),
        ("node.labels.Zone==East", Ok(true)),
        ("node.labels.rack!=1", Ok(true)),
        ("node.labels.rack==1", Ok(false)),
        ("node.color==red", Err(())),
        ("node.role", Err(())),
    ] {
        let admits =
            |it| Placement { constraints: vec![it], ..Placement::default() }.admits_labels(&labels);
        assert_eq!(
            expression.parse::<Constraint>().map(admits).map_err(drop),
            expected,
            "{expression}"
        );
    }
}

#[test]
fn similar_names_stay_valid_and_distinct() {
    let long = "a".repeat(200);
    let names = [
        "web",
        "Web",
        "we_b",
        "we-b",
        "we.b",
        "web--vip",
        "1web",
        "_",
        "-",
        "é",
        &long,
        &long[1..],
    ];
    for (convert, limit) in [(object_name as fn(&str) -> String, 44), (label_value, 63)] {
        let all = BTreeSet::from_iter(names.map(convert));
        assert_eq!(all.len(), names.len(), "{all:?}");
        let is_edge = |it: char| it.is_ascii_alphanumeric();
        assert!(
            all.iter()
                .all(|it| it.len() <= limit && it.starts_with(is_edge) && it.ends_with(is_edge)),
            "{all:?}"
        );
    }
    assert_eq!(object_name("web"), "web");
}
