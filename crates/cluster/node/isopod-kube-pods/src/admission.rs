//! The checks with which a node accepts or rejects a pod that is bound to it.

use isopod_kube_schema::Object;
use serde_json::Value;

use crate::resources::{self, Amounts, Qos};
use crate::{Fields, Pod, Reason};

/// The sysctls that are namespaced and cannot harm other pods.
const SAFE_SYSCTLS: [&str; 12] = [
    "kernel.shm_rmid_forced",
    "net.ipv4.ip_local_port_range",
    "net.ipv4.ip_local_reserved_ports",
    "net.ipv4.ip_unprivileged_port_start",
    "net.ipv4.ping_group_range",
    "net.ipv4.tcp_fin_timeout",
    "net.ipv4.tcp_keepalive_intvl",
    "net.ipv4.tcp_keepalive_probes",
    "net.ipv4.tcp_keepalive_time",
    "net.ipv4.tcp_rmem",
    "net.ipv4.tcp_syncookies",
    "net.ipv4.tcp_wmem",
];

/// The node, as admission sees it.
#[derive(Debug, Clone, Copy)]
pub struct Admission<'a> {
    /// The Node object, for its name and labels.
    pub node: &'a Value,
    /// The resources that pods may reserve.
    pub allocatable: &'a Amounts,
    /// The other pods that hold resources.
    pub others: &'a [Pod],
    /// The node's pressure conditions that are true.
    pub pressure: &'a [&'static str],
    /// Further sysctls that pods may set; a name may end with `*`.
    pub unsafe_sysctls: &'a [String],
}

impl Admission<'_> {
    /// Checks a new pod.
    pub fn admit(&self, pod: &Pod) -> Result<(), Reason> {
        self.check_pressure(pod)?;
        self.check_sysctls(pod)?;
        check_support(pod)?;
        if let Some((name, message)) = self.shortage(pod, self.others) {
            let message = format!("Node didn't have enough resource: {name}, {message}");
            return Err(Reason::new(format!("OutOf{name}"), message));
        }
        if !matches_node(pod, self.node) {
            let message =
                "Predicate NodeAffinity failed: node(s) didn't match Pod's node affinity/selector";
            return Err(Reason::new("NodeAffinity", message));
        }
        let taken: Vec<_> = self.others.iter().flat_map(host_ports).collect();
        if host_ports(pod).any(|port| taken.iter().any(|other| ports_conflict(port, other))) {
            let message = "Predicate NodePorts failed: node(s) didn't have free ports for the requested pod ports";
            return Err(Reason::new("NodePorts", message));
        }
        Ok(())
    }

    /// Checks a running pod's new resources. The reason is `Infeasible` or `Deferred`.
    pub fn admit_resize(&self, pod: &Pod) -> Result<(), Reason> {
        if let Some((name, message)) = self.shortage(pod, &[]) {
            let message = message.replace(" used: 0,", "");
            let message = format!("Node didn't have enough capacity: {name}, {message}");
            return Err(Reason::new("Infeasible", message));
        }
        self.shortage(pod, self.others).map_or(Ok(()), |(name, message)| {
            Err(Reason::new(
                "Deferred",
                format!("Node didn't have enough resource: {name}, {message}"),
            ))
        })
    }

    fn shortage(&self, pod: &Pod, others: &[Pod]) -> Option<(String, String)> {
        let mut used = Amounts::from([("pods".into(), i64::try_from(others.len()).ok()?)]);
        others.iter().for_each(|other| resources::add(&mut used, &resources::pod_requests(other)));
        let mut requests = [("pods".to_owned(), 1)].into_iter().chain(resources::pod_requests(pod));
        requests.find_map(|(name, requested)| {
            let used = used.get(&name).copied().unwrap_or(0);
            let capacity = match self.allocatable.get(&name) {
                // An extended resource that the node lacks is managed at the cluster's level.
                None if name.contains('/') => return None,
                capacity => capacity.copied().unwrap_or(0),
            };
            let message = format!("requested: {requested}, used: {used}, capacity: {capacity}");
            (requested > 0 && requested > capacity - used).then_some((name, message))
        })
    }

    fn check_pressure(&self, pod: &Pod) -> Result<(), Reason> {
        let tolerates = pod.spec()["tolerations"].items().iter().any(|toleration| {
            matches!(toleration["key"].text(), "" | "node.kubernetes.io/memory-pressure")
        });
        let admitted = pod.is_critical()
            || match self.pressure {
                [] => true,
                ["MemoryPressure"] => Qos::of(pod) != Qos::BestEffort || tolerates,
                _ => false,
            };
        let message = format!("The node had condition: [{}]. ", self.pressure.join(" "));
        if admitted { Ok(()) } else { Err(Reason::new("Evicted", message)) }
    }

    fn check_sysctls(&self, pod: &Pod) -> Result<(), Reason> {
        for sysctl in pod.spec()["securityContext"]["sysctls"].items() {
            let name = sysctl_name(sysctl["name"].text());
            let listed = self.unsafe_sysctls.iter().any(|pattern| {
                pattern
                    .strip_suffix('*')
                    .map_or(*pattern == name, |prefix| name.starts_with(prefix))
            });
            let ipc = ["kernel.shm", "kernel.msg", "kernel.sem", "fs.mqueue."];
            let (is_net, is_ipc) =
                (name.starts_with("net."), ipc.iter().any(|it| name.starts_with(it)));
            let problem =
                if !(SAFE_SYSCTLS.contains(&name.as_str()) || listed && (is_net || is_ipc)) {
                    "not allowlisted"
                } else if is_net && pod.spec().flag("hostNetwork") {
                    "not allowed with host net enabled"
                } else if is_ipc && pod.spec().flag("hostIPC") {
                    "not allowed with host ipc enabled"
                } else {
                    continue;
                };
            return Err(Reason::new(
                "SysctlForbidden",
                format!("forbidden sysctl: {name:?} {problem}"),
            ));
        }
        Ok(())
    }
}

/// Returns a sysctl's name with dots as separators.
pub fn sysctl_name(name: &str) -> String {
    if name.chars().find(|c| matches!(c, '.' | '/')) != Some('/') {
        return name.to_owned();
    }
    let swap = |c| match c {
        '/' => '.',
        '.' => '/',
        other => other,
    };
    name.chars().map(swap).collect()
}

/// Refuses features that would be unsafe or misleading to ignore.
fn check_support(pod: &Pod) -> Result<(), Reason> {
    let spec = pod.spec();
    if !matches!(spec["os"]["name"].text(), "" | "linux") {
        let message = "Failed to admit pod as the OS field doesn't match node OS";
        return Err(Reason::new("PodOSNotSupported", message));
    }

    let refused = pod.unsupported().refused;
    if refused.is_empty() {
        return Ok(());
    }
    let message = format!("This node does not support {}", refused.join(", "));
    Err(Reason::new("UnsupportedFeature", message))
}

fn host_ports(pod: &Pod) -> impl Iterator<Item = &Value> {
    let ports = pod.containers().flat_map(|(_, spec)| spec["ports"].items());
    ports.filter(|port| port.number("hostPort") > Some(0))
}

fn ports_conflict(a: &Value, b: &Value) -> bool {
    let is_wildcard = |port: &Value| matches!(port["hostIP"].text(), "" | "0.0.0.0");
    a["hostPort"] == b["hostPort"]
        && a["protocol"] == b["protocol"]
        && (is_wildcard(a) || is_wildcard(b) || a["hostIP"] == b["hostIP"])
}

fn matches_node(pod: &Pod, node: &Value) -> bool {
    let labels = &node["metadata"]["labels"];
    let required =
        &pod.spec()["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"];
    let matches_term = |term: &Value| {
        let (expressions, fields) = (term["matchExpressions"].items(), term["matchFields"].items());
        expressions.len() + fields.len() > 0
            && expressions.iter().all(|it| satisfies(it, labels[it["key"].text()].as_str()))
            && fields.iter().all(|it| satisfies(it, node["metadata"]["name"].as_str()))
    };
    pod.spec().string_map("nodeSelector").iter().all(|(key, value)| labels[key] == *value)
        && (required.is_null() || required["nodeSelectorTerms"].items().iter().any(matches_term))
}

fn satisfies(requirement: &Value, actual: Option<&str>) -> bool {
    let values = requirement.strings("values");
    let is_listed = actual.is_some_and(|actual| values.iter().any(|value| value == actual));
    let order = || Some(actual?.parse::<i64>().ok()?.cmp(&values.first()?.parse().ok()?));
    match requirement["operator"].text() {
        "In" => is_listed,
        "NotIn" => !is_listed,
        "Exists" => actual.is_some(),
        "DoesNotExist" => actual.is_none(),
        "Gt" => order().is_some_and(std::cmp::Ordering::is_gt),
        "Lt" => order().is_some_and(std::cmp::Ordering::is_lt),
        _ => false,
    }
}
