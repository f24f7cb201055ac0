//! Requests, limits and QoS classes, and their translation to cgroup settings.

use std::collections::BTreeMap;

use isopod_kube_types::core::{QosClass, ResourceRequirements};
use isopod_kube_types::{Map, Quantity};

use crate::pod::{ContainerSpec, Pod, Role};

/// The CFS period of every CPU limit.
pub const CPU_PERIOD_US: i64 = 100_000;

/// The shares of one whole CPU, and the range of shares that the kernel accepts.
const SHARES_PER_CPU: i64 = 1024;
const SHARES_MIN: i64 = 2;
const SHARES_MAX: i64 = 262_144;
/// The smallest CFS quota that the kernel accepts.
const CPU_QUOTA_MIN_US: i64 = 1000;

/// The kubelet's `oom_score_adj` for Guaranteed and for BestEffort pods.
const OOM_GUARANTEED: i64 = -997;
const OOM_BEST_EFFORT: i64 = 1000;

/// The resources that can change while a pod runs.
pub(crate) const RESIZABLE: [&str; 2] = ["cpu", "memory"];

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
        let shares = millicores.saturating_mul(SHARES_PER_CPU) / 1000;
        let quota_us = limit("cpu").map(|it| it.saturating_mul(CPU_PERIOD_US / 1000));
        Self {
            cpu_shares: shares.clamp(SHARES_MIN, SHARES_MAX),
            cpu_quota_us: quota_us.map(|it| it.max(CPU_QUOTA_MIN_US)),
            memory_bytes: limit("memory"),
        }
    }
}

/// Selects the requests or the limits.
type Side = fn(&ResourceRequirements) -> &Map<Quantity>;

/// Converts a resource list.
pub fn to_amounts(list: &Map<Quantity>) -> Amounts {
    list.keys().filter_map(|name| Some((name.to_owned(), to_amount(list, name)?))).collect()
}

/// Converts one entry of a resource list.
pub fn to_amount(list: &Map<Quantity>, name: &str) -> Option<i64> {
    let quantity = list.get(name)?;
    let amount = if name == "cpu" { quantity.millis() } else { quantity.units() };
    Some(i64::try_from(amount).unwrap_or(i64::MAX))
}

/// Adds `more` to `total`.
pub fn add(total: &mut Amounts, more: &Amounts) {
    for (name, amount) in more {
        let sum = total.entry(name.clone()).or_default();
        *sum = sum.saturating_add(*amount);
    }
}

/// Returns the resizable resources whose request or limit differs.
pub fn differing(old: &ResourceRequirements, new: &ResourceRequirements) -> Vec<&'static str> {
    let differs = |name: &&str| {
        to_amount(&old.requests, name) != to_amount(&new.requests, name)
            || to_amount(&old.limits, name) != to_amount(&new.limits, name)
    };
    RESIZABLE.into_iter().filter(differs).collect()
}

impl Pod {
    /// Returns the class that the API server has assigned.
    pub fn qos(&self) -> Qos {
        match self.status().qos_class {
            Some(QosClass::Guaranteed) => Qos::Guaranteed,
            Some(QosClass::Burstable) => Qos::Burstable,
            Some(QosClass::BestEffort | QosClass::Other(_)) | None => Qos::BestEffort,
        }
    }

    /// Returns the resources that the pod reserves, with its overhead.
    pub fn requests(&self) -> Amounts {
        let mut requests = self.peak(|resources| &resources.requests);
        add(&mut requests, &to_amounts(&self.spec().overhead));
        requests
    }

    /// Returns the limits of the whole pod. CPU and memory are limited only if the pod or each of
    /// its containers has a limit.
    pub fn limits(&self) -> Amounts {
        let mut limits = self.peak(|resources| &resources.limits);
        limits.retain(|name, _| {
            let has_limit = |it: &ResourceRequirements| {
                to_amount(&it.limits, name).is_some_and(|amount| amount > 0)
            };
            let mut lasting = self.containers().filter(|(role, _)| *role != Role::Ephemeral);
            !matches!(name.as_str(), "cpu" | "memory")
                || self.spec().resources.as_deref().is_some_and(has_limit)
                || lasting.all(|(_, spec)| has_limit(&spec.resources))
        });

        let mut overhead = to_amounts(&self.spec().overhead);
        overhead.retain(|name, _| limits.contains_key(name));
        add(&mut limits, &overhead);
        limits
    }

    /// Returns the limits in `spec.resources`, which apply to all containers together.
    pub fn pod_level_limits(&self) -> Amounts {
        self.pod_level(|resources| &resources.limits)
    }

    fn pod_level(&self, side: Side) -> Amounts {
        self.spec().resources.as_deref().map(side).map(to_amounts).unwrap_or_default()
    }

    /// Returns the amounts at the pod's level, and where it has none the containers' peak.
    fn peak(&self, side: Side) -> Amounts {
        let mut peak = self.peak_of_containers(side);
        peak.extend(self.pod_level(side));
        peak
    }

    /// Returns the most that containers running at one time have together.
    ///
    /// An init container runs beside the sidecars before it, and ends before the next container
    /// starts. All others add up.
    fn peak_of_containers(&self, side: Side) -> Amounts {
        let mut running = Amounts::new();
        let mut peak = Amounts::new();
        for (role, spec) in self.containers() {
            let mut total = to_amounts(side(&spec.resources));
            add(&mut total, &running);
            for (name, amount) in &total {
                let highest = peak.entry(name.clone()).or_default();
                *highest = (*highest).max(*amount);
            }
            if role != Role::Init {
                running = total;
            }
        }
        peak
    }

    /// Returns the settings of the pod's cgroup.
    pub fn cgroup_limits(&self) -> CgroupLimits {
        // A BestEffort pod gets the least weight, even if it has an overhead.
        let is_best_effort = self.status().qos_class == Some(QosClass::BestEffort);
        let requests = if is_best_effort { Amounts::new() } else { self.requests() };
        CgroupLimits::new(&requests, &self.limits())
    }

    /// Returns the size of the sandbox for a runtime that gives it a virtual machine. Unlike the
    /// cgroup's settings, it leaves out the overhead and the containers without a limit.
    pub fn sandbox_limits(&self) -> CgroupLimits {
        let limits = self.peak(|resources| &resources.limits);
        let mut requests = limits.clone();
        requests.extend(self.peak(|resources| &resources.requests));
        CgroupLimits::new(&requests, &limits)
    }

    /// Returns the settings of a container's cgroup. Pod-level limits apply where it has none.
    pub fn container_limits(&self, spec: &ContainerSpec) -> CgroupLimits {
        let mut limits = self.pod_level_limits();
        limits.extend(to_amounts(&spec.resources.limits));

        // Without a request, the limit sets the weight.
        let mut requests = limits.clone();
        requests.extend(to_amounts(&spec.resources.requests));
        CgroupLimits::new(&requests, &limits)
    }

    /// Returns the pod with each container's resources replaced by those that `allocated` returns
    /// for it. If none differ, the result [is a clone](Self::is_clone_of).
    #[must_use]
    pub(crate) fn with_resources(
        &self,
        allocated: &dyn Fn(&ContainerSpec) -> Option<ResourceRequirements>,
    ) -> Self {
        let replacement = |spec: &ContainerSpec| {
            allocated(spec).filter(|it| !differing(it, &spec.resources).is_empty())
        };

        let mut copy = self.clone();
        if self.containers().any(|(_, spec)| replacement(spec).is_some()) {
            for spec in copy.lasting_containers_mut() {
                if let Some(resources) = replacement(spec) {
                    spec.resources = resources;
                }
            }
        }
        copy
    }

    /// Returns a container's `oom_score_adj`: the less memory it requests, the sooner it is killed.
    pub fn oom_score_adj(&self, spec: &ContainerSpec, node_memory_bytes: i64) -> i64 {
        let request = self.protected_memory_bytes(spec);
        if self.spec().priority_class_name == "system-node-critical" {
            return OOM_GUARANTEED;
        }

        match self.qos() {
            Qos::Guaranteed => OOM_GUARANTEED,
            Qos::BestEffort => OOM_BEST_EFFORT,
            Qos::Burstable => {
                // The kernel adds a process's share of the memory, in thousandths. So the bounds
                // are a Guaranteed container that uses all memory, and an idle BestEffort one.
                let requested_permille = request.saturating_mul(1000) / node_memory_bytes.max(1);
                (1000 - requested_permille).clamp(1000 + OOM_GUARANTEED, OOM_BEST_EFFORT - 1)
            }
        }
    }

    /// Returns the memory request that counts for a container's `oom_score_adj`.
    ///
    /// The rules are those of the kubelet's `GetContainerOOMScoreAdjust`. A sidecar is not killed
    /// before all regular containers, and each container has an equal share of what the pod
    /// requests beyond its containers.
    fn protected_memory_bytes(&self, spec: &ContainerSpec) -> i64 {
        let memory =
            |spec: &ContainerSpec| to_amount(&spec.resources.requests, "memory").unwrap_or(0);
        let mut own = memory(spec);
        if self.container(&spec.name).is_some_and(|(role, _)| role == Role::Sidecar) {
            own = own.max(self.spec().containers.iter().map(memory).min().unwrap_or(0));
        }

        let of_pod = self.pod_level(|resources| &resources.requests).remove("memory");
        let of_containers =
            self.peak_of_containers(|resources| &resources.requests).remove("memory");
        let rest = of_pod.unwrap_or(0).saturating_sub(of_containers.unwrap_or(0)).max(0);
        let count = self.spec().init_containers.len() + self.spec().containers.len();
        own.saturating_add(rest / i64::try_from(count.max(1)).unwrap_or(i64::MAX))
    }
}
