//! The amounts that objects count for, and the scopes of quotas.

use isopod_kube_admission::quota_usage;
use serde_json::{Value, json};

fn usage(quota_spec: &str, kind: &str, object: &str) -> Vec<String> {
    let parse = |text| isopod_yaml::from_str::<Value>(text).expect("valid YAML");
    let quota = json!({"spec": parse(quota_spec)});
    let usage = quota_usage(&quota, kind, "things", &parse(object));
    usage.iter().map(|(key, amount)| format!("{key}={amount}")).collect()
}

#[test]
fn objects_count_for_what_they_hold() {
    let check = |kind, object, expected: &str| {
        let mut usage = usage("{}", kind, object);
        usage.retain(|entry| entry != "count/things=1");
        assert_eq!(usage.join(" "), expected, "{object}");
    };

    check(
        "Pod",
        "spec: {overhead: {cpu: 1, memory: 1}, containers: [{resources: {requests: {cpu: 2, a.b/c: 1}, limits: {cpu: 4}}}]}",
        "cpu=3 limits.cpu=5 memory=1 requests.a.b/c=1 requests.cpu=3 requests.memory=1",
    );
    check("Pod", "spec: {resources: {limits: {memory: 7}}}", "limits.memory=7");
    check("Pod", "spec: {hostPID: 1}", "");

    check("Service", "spec: {type: ClusterIP, ports: [{}]}", "");
    check(
        "Service",
        "spec: {type: NodePort, ports: [{}, {}]}",
        "services.loadbalancers=0 services.nodeports=2",
    );
    check(
        "Service",
        "spec: {type: LoadBalancer, allocateLoadBalancerNodePorts: false, ports: [{}, {}, {nodePort: 1}]}",
        "services.loadbalancers=1 services.nodeports=1",
    );

    check(
        "PersistentVolumeClaim",
        "spec: {storageClassName: a, resources: {requests: {storage: 2}}}",
        "a.storageclass.storage.k8s.io/persistentvolumeclaims=1 a.storageclass.storage.k8s.io/requests.storage=2 requests.storage=2",
    );
    check(
        "PersistentVolumeClaim",
        "{spec: {resources: {requests: {storage: 2}}}, status: {allocatedResources: {storage: 3}}}",
        "requests.storage=3",
    );

    check(
        "ResourceClaim",
        "spec: {devices: {requests: [{exactly: {deviceClassName: a, allocationMode: All}}, {firstAvailable: [{deviceClassName: a, count: 3}, {deviceClassName: a, count: 2}]}]}}",
        "a.deviceclass.resource.k8s.io/devices=35",
    );
}

#[test]
fn a_scope_has_some_objects_and_not_others() {
    let check = |scope: &str, kind, inside: &str, outside: &str| {
        let spec = match scope.split_once(' ') {
            None => format!("scopes: [{scope}]"),
            Some((scope, operator)) => format!(
                "scopeSelector: {{matchExpressions: [{{scopeName: {scope}, operator: {operator}, values: [a]}}]}}"
            ),
        };
        assert!(!usage(&spec, kind, inside).is_empty(), "{scope}: {inside}");
        assert!(usage(&spec, kind, outside).is_empty(), "{scope}: {outside}");
        assert!(usage(&spec, "Secret", inside).is_empty(), "{scope}: a Secret");
    };

    let deadline = "spec: {activeDeadlineSeconds: 1}";
    check("Terminating", "Pod", deadline, "{}");
    check("NotTerminating", "Pod", "{}", deadline);

    let best_effort = "status: {qosClass: BestEffort}";
    check("BestEffort", "Pod", best_effort, "{}");
    check("NotBestEffort", "Pod", "{}", best_effort);

    let [a, b] = ["spec: {priorityClassName: a}", "spec: {priorityClassName: b}"];
    check("PriorityClass", "Pod", a, "{}");
    check("PriorityClass DoesNotExist", "Pod", "{}", a);
    check("PriorityClass In", "Pod", a, b);
    check("PriorityClass NotIn", "Pod", b, a);

    let affinity = |kind: &str, need: &str, term: &str| {
        format!(
            "spec: {{affinity: {{{kind}: {{{need}DuringSchedulingIgnoredDuringExecution: [{term}]}}}}}}"
        )
    };
    let local = affinity("podAffinity", "required", "{topologyKey: a}");
    for crossing in [
        affinity("podAffinity", "required", "{namespaces: [a]}"),
        affinity("podAntiAffinity", "preferred", "{podAffinityTerm: {namespaceSelector: {}}}"),
    ] {
        check("CrossNamespacePodAffinity", "Pod", &crossing, &local);
    }

    for claim in [
        "spec: {volumeAttributesClassName: a}",
        "{spec: {volumeAttributesClassName: b}, status: {currentVolumeAttributesClassName: a}}",
        "status: {modifyVolumeStatus: {targetVolumeAttributesClassName: a}}",
    ] {
        check("VolumeAttributesClass In", "PersistentVolumeClaim", claim, "{}");
        check("VolumeAttributesClass DoesNotExist", "PersistentVolumeClaim", "{}", claim);
    }
}
