//! Requests, limits and QoS classes, and their translation to cgroup settings.

use std::collections::BTreeMap;

use isopod_kube_schema::Object;
use serde_json::Value;

use crate::{Fields, Pod, Role};

/// The CFS period of every CPU limit.
pub const CPU_PERIOD_US: i64 = 100_000;

/// Amounts by resource name: millicores for `cpu`, whole units for all others.
pub type Amounts = BTreeMap<String, i64>;

/// A pod's quality of service class.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Qos {
    /// Requests equal limits for CPU and memory.
    Guaranteed,
    /// Some request or limit is set.
    Burstable,
    /// No request or limit is set.
    BestEffort,
}

/// The settings of a container's or a pod's cgroup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CgroupLimits {
    /// The CPU weight, in the shares of cgroup v1.
    pub cpu_shares: i64,
    /// The CPU time in each [`CPU_PERIOD_US`].
    pub cpu_quota_us: Option<i64>,
    /// The memory limit.
    pub memory_bytes: Option<i64>,
}

impl CgroupLimits {
    /// Converts requests and limits.
    pub fn new(requests: &Amounts, limits: &Amounts) -> Self {
        let limit = |name| limits.get(name).copied().filter(|amount| *amount > 0);
        let millicores = requests.get("cpu").copied().unwrap_or(0);
        Self {
            cpu_shares: (millicores.saturating_mul(1024) / 1000).clamp(2, 262_144),
            cpu_quota_us: limit("cpu").map(|it| it.saturating_mul(CPU_PERIOD_US / 1000).max(1000)),
            memory_bytes: limit("memory"),
        }
    }

    /// Returns a container's settings. Pod-level limits apply where it has none.
    pub fn of_container(pod: &Pod, spec: &Value) -> Self {
        let mut limits = amounts(&pod.spec()["resources"]["limits"]);
        limits.extend(amounts(&spec["resources"]["limits"]));

        // Without a request, the limit sets the weight.
        let mut requests = limits.clone();
        requests.extend(amounts(&spec["resources"]["requests"]));
        Self::new(&requests, &limits)
    }

    /// Returns a pod's settings.
    pub fn of_pod(pod: &Pod) -> Self {
        Self::new(&pod_requests(pod), &pod_limits(pod))
    }
}

/// Parses a resource list.
pub fn amounts(list: &Value) -> Amounts {
    let names = list.as_object().into_iter().flat_map(|list| list.keys());
    names.filter_map(|name| Some((name.clone(), amount(list, name)?))).collect()
}

/// Returns one entry of a resource list.
pub fn amount(list: &Value, name: &str) -> Option<i64> {
    let quantity = list.quantity(name)?;
    let amount = if name == "cpu" { quantity.millis() } else { quantity.units() };
    Some(i64::try_from(amount).unwrap_or(i64::MAX))
}

/// Returns the resources that a pod reserves, with its overhead.
pub fn pod_requests(pod: &Pod) -> Amounts {
    let mut requests = peak(pod, "requests");
    add(&mut requests, &amounts(&pod.spec()["overhead"]));
    requests
}

/// Returns the limits of a whole pod. CPU and memory are limited only if the pod or each of its
/// containers has a limit.
pub fn pod_limits(pod: &Pod) -> Amounts {
    let mut limits = peak(pod, "limits");
    limits.retain(|name, _| {
        let has_limit = |spec: &Value| amount(&spec["resources"]["limits"], name) > Some(0);
        !matches!(name.as_str(), "cpu" | "memory")
            || has_limit(pod.spec())
            || pod.containers().all(|(role, spec)| role == Role::Ephemeral || has_limit(spec))
    });
    let mut overhead = amounts(&pod.spec()["overhead"]);
    overhead.retain(|name, _| limits.contains_key(name));
    add(&mut limits, &overhead);
    limits
}

/// Returns the most that containers running at one time have together.
fn peak(pod: &Pod, side: &str) -> Amounts {
    let (mut running, mut peak) = (Amounts::new(), Amounts::new());
    for (role, spec) in pod.containers() {
        let mut total = amounts(&spec["resources"][side]);
        add(&mut total, &running);
        for (name, amount) in &total {
            let highest = peak.entry(name.clone()).or_default();
            *highest = (*highest).max(*amount);
        }
        if role != Role::Init {
            running = total;
        }
    }
    peak.extend(amounts(&pod.spec()["resources"][side]));
    peak
}

/// Adds `more` to `total`.
pub fn add(total: &mut Amounts, more: &Amounts) {
    for (name, amount) in more {
        let sum = total.entry(name.clone()).or_default();
        *sum = sum.saturating_add(*amount);
    }
}

/// Returns the resizable resources whose request or limit differs between two `resources`.
pub fn resized(old: &Value, new: &Value) -> Vec<&'static str> {
    let differs = |name: &&str| {
        ["requests", "limits"]
            .iter()
            .any(|side| amount(&old[side], name) != amount(&new[side], name))
    };
    ["cpu", "memory"].into_iter().filter(differs).collect()
}

/// Returns `pod` with each container's resources replaced by those that `allocated` returns.
pub fn with_resources<'a>(pod: &Pod, allocated: impl Fn(Role, &str) -> Option<&'a Value>) -> Pod {
    let mut copy = pod.clone();
    for (role, spec) in pod.containers() {
        let Some(resources) = allocated(role, spec["name"].text()) else { continue };
        if resized(resources, &spec["resources"]).is_empty() {
            continue;
        }
        let list = &mut std::sync::Arc::make_mut(&mut copy.0)["spec"][role.spec_field()];
        let mut members = list.as_array_mut().into_iter().flatten();
        if let Some(member) = members.find(|member| member["name"] == spec["name"]) {
            member["resources"] = resources.clone();
        }
    }
    copy
}

impl Qos {
    /// Returns the class that the API server has assigned.
    pub fn of(pod: &Pod) -> Self {
        match pod.status()["qosClass"].text() {
            "Guaranteed" => Self::Guaranteed,
            "Burstable" => Self::Burstable,
            _ => Self::BestEffort,
        }
    }
}

/// Returns a container's `oom_score_adj`: the less memory it requests, the sooner it is killed.
pub fn oom_score_adj(pod: &Pod, spec: &Value, node_memory_bytes: i64) -> i64 {
    let request = amount(&spec["resources"]["requests"], "memory").unwrap_or(0);
    match Qos::of(pod) {
        _ if pod.spec()["priorityClassName"] == "system-node-critical" => -997,
        Qos::Guaranteed => -997,
        Qos::BestEffort => 1000,
        Qos::Burstable => {
            (1000 - request.saturating_mul(1000) / node_memory_bytes.max(1)).clamp(3, 999)
        }
    }
}
