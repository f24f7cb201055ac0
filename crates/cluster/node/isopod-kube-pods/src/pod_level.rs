//! The resources of a whole pod: their resize, their effect on containers, and their status.

use isopod_kube_types::core::ResourceRequirements;
use isopod_kube_types::{Map, Quantity};

use crate::observation::{Observation, State};
use crate::pod::{ContainerSpec, Pod};
use crate::resources::{Amounts, RESIZABLE, differing, to_amounts};
use crate::status::reported_status;

impl Pod {
    /// Returns a container's resources with the pod's limits where it has none, as its cgroup has
    /// them. A change of a pod-level limit therefore resizes each container that lacks that limit.
    pub fn effective_resources(&self, own: &ResourceRequirements) -> ResourceRequirements {
        let mut effective = own.clone();
        for (name, limit) in self.spec().resources.iter().flat_map(|it| it.limits.iter()) {
            if RESIZABLE.contains(&name) && !own.limits.contains_key(name) {
                effective.limits.insert(name, *limit);
            }
        }
        effective
    }

    /// Returns the pod with all the resources of an earlier version. If none differ, the result
    /// [is a clone](Self::is_clone_of).
    #[must_use]
    pub fn with_resources_of(&self, earlier: &Self) -> Self {
        let own = |spec: &ContainerSpec| Some(earlier.container(&spec.name)?.1.resources.clone());
        self.with_resources(&own).with_pod_level(earlier.spec().resources.as_deref())
    }

    fn with_pod_level(mut self, allocated: Option<&ResourceRequirements>) -> Self {
        let none = ResourceRequirements::default();
        let desired = self.spec().resources.as_deref().unwrap_or(&none);
        if !differing(desired, allocated.unwrap_or(&none)).is_empty() {
            self.spec_mut().resources = allocated.cloned().map(Box::new);
        }
        self
    }

    /// Returns the pod with the resources that its status reports as being in force. If they are
    /// those of its spec, the result [is a clone](Self::is_clone_of).
    #[must_use]
    pub fn as_reported(&self) -> Self {
        let pod_level = self.reported_pod_level();
        let own = |spec: &ContainerSpec| {
            let mut reported = *reported_status(self.status(), &spec.name)?.resources.clone()?;
            // A resize cannot remove a limit. So a reported limit that the container's spec lacks
            // comes from the pod level.
            reported.limits.retain(|name, _| spec.resources.limits.contains_key(name));
            Some(reported)
        };
        self.with_resources(&own).with_pod_level(pod_level.as_ref())
    }

    fn reported_pod_level(&self) -> Option<ResourceRequirements> {
        let mut resources = self.spec().resources.as_deref()?.clone();
        // Without a report, the spec is all there is to go by.
        if let Some(mut reported) = self.status().resources.clone() {
            // The status also has the containers' sums, which are no settings of the pod.
            reported.requests.retain(|name, _| resources.requests.contains_key(name));
            reported.limits.retain(|name, _| resources.limits.contains_key(name));
            resources = *reported;
        }
        Some(resources)
    }

    /// Returns `status.resources`: the pod's own amounts, or else its containers' CPU and memory.
    /// The overhead is left out, because the scheduler and quotas add it.
    pub(crate) fn total_resources(&self) -> ResourceRequirements {
        let overhead = to_amounts(&self.spec().overhead);
        let mut total = self.spec().resources.as_deref().cloned().unwrap_or_default();
        for (list, sums) in
            [(&mut total.requests, self.requests()), (&mut total.limits, self.limits())]
        {
            let mut from_containers = Amounts::new();
            for (name, sum) in sums {
                let amount = sum.saturating_sub(overhead.get(&name).copied().unwrap_or(0));
                if amount > 0 && RESIZABLE.contains(&name.as_str()) && !list.contains_key(&name) {
                    from_containers.insert(name, amount);
                }
            }
            list.extend(to_quantities(&from_containers));
        }
        total
    }
}

impl Observation {
    /// Returns whether a running container has other resources than the pod gives it.
    pub fn awaits_resize(&self, pod: &Pod) -> bool {
        pod.containers().any(|(_, spec)| {
            let run = self.latest(&spec.name).filter(|run| run.state == State::Running);
            let allocated = pod.effective_resources(&spec.resources);
            run.is_some_and(|run| !differing(&run.resources, &allocated).is_empty())
        })
    }
}

/// Converts amounts to a resource list.
pub(crate) fn to_quantities(amounts: &Amounts) -> Map<Quantity> {
    const MIB: i64 = 1 << 20;
    let mut list = Map::new();
    for (name, amount) in amounts {
        let text = match name.as_str() {
            "cpu" => format!("{amount}m"),
            _ if amount % MIB == 0 => format!("{}Mi", amount / MIB),
            _ => amount.to_string(),
        };
        list.insert(name.as_str(), text.parse::<Quantity>().expect("an integer with a suffix"));
    }
    list
}
