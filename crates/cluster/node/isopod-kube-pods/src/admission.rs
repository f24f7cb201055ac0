//! The checks with which a node accepts or rejects a pod that is bound to it.

use isopod_kube_types::core::{ContainerPort, Taint, TaintEffect};
use isopod_kube_types::is_safe_sysctl;
use isopod_kube_types::meta::ObjectMeta;

use crate::pod::{Pod, Role};
use crate::resources::{self, Amounts, Qos};
use crate::status::Reason;

/// The prefixes of the sysctls that belong to an IPC namespace.
const IPC_PREFIXES: [&str; 4] = ["kernel.shm", "kernel.msg", "kernel.sem", "fs.mqueue."];

/// The node, as admission sees it.
#[derive(Debug, Clone, Copy)]
pub struct Admission<'a> {
    /// The Node's name and labels.
    pub node: &'a ObjectMeta,
    /// The resources that pods may reserve.
    pub allocatable: &'a Amounts,
    /// The other pods that hold resources.
    pub others: &'a [Pod],
    /// The node's pressure conditions that are true.
    pub pressure: &'a [&'static str],
    /// Further sysctls that pods may set; a name may end with `*`.
    pub unsafe_sysctls: &'a [String],
}

/// A resource of which the node has less left than a pod requests.
struct Shortage {
    resource: String,
    requested: i64,
    used: i64,
    capacity: i64,
}

impl Shortage {
    fn message(&self) -> String {
        let Self { resource, requested, used, capacity } = self;
        let amounts = format!("requested: {requested}, used: {used}, capacity: {capacity}");
        format!("Node didn't have enough resource: {resource}, {amounts}")
    }
}

impl Admission<'_> {
    /// Checks a new pod.
    pub fn admit(&self, pod: &Pod) -> Result<(), Reason> {
        self.check_pressure(pod)?;
        self.check_sysctls(pod)?;
        check_support(pod)?;

        if let Some(shortage) = self.shortage(pod, self.others) {
            return Err(Reason::new(format!("OutOf{}", shortage.resource), shortage.message()));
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
        if let Some(Shortage { resource, requested, capacity, used: _ }) = self.shortage(pod, &[]) {
            let amounts = format!("requested: {requested}, capacity: {capacity}");
            let message = format!("Node didn't have enough capacity: {resource}, {amounts}");
            return Err(Reason::new("Infeasible", message));
        }
        match self.shortage(pod, self.others) {
            Some(shortage) => Err(Reason::new("Deferred", shortage.message())),
            None => Ok(()),
        }
    }

    /// Returns the first resource of which `others` leave too little for a pod.
    fn shortage(&self, pod: &Pod, others: &[Pod]) -> Option<Shortage> {
        let count = i64::try_from(others.len()).unwrap_or(i64::MAX);
        let mut used = Amounts::from([("pods".into(), count)]);
        others.iter().for_each(|other| resources::add(&mut used, &other.requests()));

        let mut requests = [("pods".to_owned(), 1)].into_iter().chain(pod.requests());
        requests.find_map(|(name, requested)| {
            let used = used.get(&name).copied().unwrap_or(0);
            let capacity = match self.allocatable.get(&name) {
                // Only extended resources have a domain in their name. If the node does not offer
                // the resource at all, it is managed at the cluster's level.
                None if name.contains('/') => return None,
                capacity => capacity.copied().unwrap_or(0),
            };
            let is_short = requested > 0 && requested > capacity - used;
            is_short.then_some(Shortage { resource: name, requested, used, capacity })
        })
    }

    /// Admits only critical pods to a node under pressure. If memory is the only pressure, it also
    /// admits pods that are not BestEffort or that tolerate the memory-pressure taint. The rule is
    /// that of the kubelet's eviction manager.
    fn check_pressure(&self, pod: &Pod) -> Result<(), Reason> {
        let taint = Taint {
            key: "node.kubernetes.io/memory-pressure".into(),
            effect: Some(TaintEffect::NoSchedule),
            ..Taint::default()
        };
        let tolerates = pod.spec().tolerations.iter().any(|it| it.tolerates(&taint));

        let admitted = pod.is_critical()
            || match self.pressure {
                [] => true,
                ["MemoryPressure"] => pod.qos() != Qos::BestEffort || tolerates,
                _ => false,
            };
        let message = format!("The node had condition: [{}]. ", self.pressure.join(" "));
        if admitted { Ok(()) } else { Err(Reason::new("Evicted", message)) }
    }

    fn check_sysctls(&self, pod: &Pod) -> Result<(), Reason> {
        for sysctl in pod.security_context().iter().flat_map(|context| &context.sysctls) {
            let name = sysctl_name(&sysctl.name);
            let is_listed = self.unsafe_sysctls.iter().any(|pattern| {
                pattern
                    .strip_suffix('*')
                    .map_or(*pattern == name, |prefix| name.starts_with(prefix))
            });
            let is_safe = is_safe_sysctl(&name);
            let is_net = name.starts_with("net.");
            let is_ipc = IPC_PREFIXES.iter().any(|prefix| name.starts_with(prefix));

            // A sysctl without a namespace would change the whole node, whatever the list says.
            let is_namespaced = is_net || is_ipc;
            let is_allowed = is_safe || (is_listed && is_namespaced);
            let problem = if !is_allowed {
                "not allowlisted"
            } else if is_net && pod.spec().host_network {
                "not allowed with host net enabled"
            } else if is_ipc && pod.spec().host_ipc {
                "not allowed with host ipc enabled"
            } else {
                continue;
            };
            let message = format!("forbidden sysctl: {name:?} {problem}");
            return Err(Reason::new("SysctlForbidden", message));
        }
        Ok(())
    }
}

/// Returns a sysctl's name with dots as separators.
///
/// As in sysctl.d(5), a name whose first separator is `/` has its slashes and dots swapped:
/// `net/ipv4/conf/eth0.1/rp_filter` becomes `net.ipv4.conf.eth0/1.rp_filter`.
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
    if pod.spec().os.as_ref().is_some_and(|os| !matches!(os.name.as_str(), "" | "linux")) {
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

/// Returns the host ports that a pod holds. The scheduler does not count those of plain init
/// containers, and would go on binding pods that the node rejected for them.
fn host_ports(pod: &Pod) -> impl Iterator<Item = &ContainerPort> {
    let holders = pod.containers().filter(|(role, _)| *role != Role::Init);
    holders.flat_map(|(_, spec)| &spec.ports).filter(|port| port.host_port > 0)
}

fn ports_conflict(a: &ContainerPort, b: &ContainerPort) -> bool {
    let is_wildcard = |port: &ContainerPort| matches!(port.host_ip.as_str(), "" | "0.0.0.0");
    a.host_port == b.host_port
        && a.protocol == b.protocol
        && (is_wildcard(a) || is_wildcard(b) || a.host_ip == b.host_ip)
}

pub(crate) fn matches_node(pod: &Pod, node: &ObjectMeta) -> bool {
    let affinity = pod.spec().affinity.as_ref().and_then(|it| it.node_affinity.as_ref());
    let required = affinity.and_then(|it| it.required.as_ref());
    node.labels.includes(&pod.spec().node_selector)
        && required.is_none_or(|selector| selector.matches(node))
}
