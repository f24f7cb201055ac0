//! The limits of a pod's cgroup, and in-place resizes of its containers.

use isopod_cri::v1;
use isopod_kube_pods::resources::{CgroupLimits, to_amount};
use isopod_kube_pods::{Container, ContainerSpec, Observation, Pod};
use isopod_kube_types::core::ResourceRequirements;
use isopod_kube_types::{Json, Meta, message};

use super::Worker;
use super::error::StepError;
use crate::cgroups::{self, Cgroups};
use crate::runtime::call;
use crate::stats::operations;
use crate::{config, describe};

/// A pod's cgroup, with the limits that were last written to it.
#[derive(Default)]
pub(super) struct PodCgroup(Option<CgroupLimits>);

impl PodCgroup {
    /// Refuses a new pod-level memory limit below the usage, at which the kernel would kill.
    pub(super) fn check_memory(
        &self,
        cgroups: &Cgroups,
        pod: &Pod,
        observed: &Observation,
    ) -> Result<(), StepError> {
        let limit = pod.cgroup_limits().memory_bytes;
        let is_new = self.0.is_none_or(|old| old.memory_bytes != limit);
        let is_pod_level = pod.pod_level_limits().contains_key("memory");
        if is_new
            && is_pod_level
            && observed.ready_sandbox().is_some()
            && let Some(limit_bytes) = limit.map(i64::unsigned_abs)
            && let Some(used_bytes) = cgroups.of_pod(pod).working_set_bytes()
            && used_bytes > limit_bytes
        {
            return Err(StepError::PodMemoryInUse { limit_bytes, used_bytes });
        }
        Ok(())
    }

    /// Returns the limits within which containers can grow and shrink in any order.
    ///
    /// A limit that is only the containers' sum is lifted. A pod-level limit is the higher of
    /// the old and the new, since cgroup v1 refuses a CPU quota below that of a child.
    fn during_resize(&self, pod: &Pod) -> CgroupLimits {
        let own = pod.pod_level_limits();
        let new = pod.cgroup_limits();
        // After a restart of the agent the old CPU quota is unknown, so it counts as unlimited.
        let old = self.0.unwrap_or(CgroupLimits { cpu_quota_us: None, ..new });
        let higher = |name: &str, old: Option<i64>, new: Option<i64>| {
            own.contains_key(name).then_some(old?.max(new?))
        };
        CgroupLimits {
            cpu_shares: new.cpu_shares,
            cpu_quota_us: higher("cpu", old.cpu_quota_us, new.cpu_quota_us),
            memory_bytes: higher("memory", old.memory_bytes, new.memory_bytes),
        }
    }

    /// Sets the limits. This is the first and the last step of a resize.
    pub(super) async fn apply(
        &mut self,
        worker: &Worker,
        pod: &Pod,
        observed: &Observation,
    ) -> Result<(), cgroups::Error> {
        let is_resizing = observed.awaits_resize(pod);
        let limits = if is_resizing { self.during_resize(pod) } else { pod.cgroup_limits() };

        // A runtime may delete the cgroup together with a sandbox.
        if self.0 != Some(limits) || observed.ready_sandbox().is_none() {
            let started = std::time::Instant::now();
            worker.agent.cgroups.apply_pod(pod, limits).await?;
            let operation = if self.0.is_none() { "create" } else { "update" };
            operations::observe(&operations::CGROUP_UPDATE, &[operation], started.elapsed());
            self.0 = Some(limits);
        }

        let has_completed = !is_resizing && worker.state().complete_resize(pod);
        if has_completed {
            worker.normal("", "ResizeCompleted", &event_message(pod, "completed", ""));
        }
        Ok(())
    }
}

/// Gives a running container the resources in its spec.
pub(super) async fn resize(worker: &Worker, pod: &Pod, run: &Container) -> Result<(), StepError> {
    let (_, spec) = pod.container(&run.name).ok_or(StepError::NoContainer)?;
    let linux = config::container_resources(&worker.agent, pod, spec);
    check_memory_usage(worker, run, linux.memory_limit_in_bytes).await?;

    let request = v1::UpdateContainerResourcesRequest {
        container_id: run.id.clone(),
        linux: Some(linux),
        ..Default::default()
    };
    let mut runtime = worker.agent.runtime.pods();
    call(runtime.update_container_resources(request)).await?;
    worker.state().set_resized(&run.id, &pod.effective_resources(&spec.resources));
    Ok(())
}

/// Refuses a memory limit below a container's usage, at which cgroup v2 would kill it. As in CRI,
/// a limit of zero is no limit.
async fn check_memory_usage(worker: &Worker, run: &Container, limit: i64) -> Result<(), StepError> {
    let container = run.name.clone();
    let mut runtime = worker.agent.runtime.pods();
    let request = v1::ContainerStatsRequest { container_id: run.id.clone() };
    let stats = match call(runtime.container_stats(request)).await {
        Ok(response) => response.stats,
        // The kubelet does not lower a limit without knowing the usage either.
        Err(source) if lowers_memory_limit(&run.resources, limit) => {
            return Err(StepError::MemoryUnknown { container, source });
        }
        // A limit that does not shrink cannot fall below the usage.
        Err(_) => None,
    };

    let limit_bytes = limit.unsigned_abs();
    if let Some(usage) = stats.and_then(|stats| stats.memory?.working_set_bytes)
        && limit_bytes > 0
        && limit_bytes <= usage.value
    {
        return Err(StepError::MemoryInUse { container, limit_bytes, used_bytes: usage.value });
    }
    Ok(())
}

fn lowers_memory_limit(in_force: &ResourceRequirements, limit_bytes: i64) -> bool {
    let old_bytes = to_amount(&in_force.limits, "memory").filter(|bytes| *bytes > 0);
    limit_bytes > 0 && old_bytes.is_none_or(|old_bytes| limit_bytes < old_bytes)
}

/// Reports why a resize does not go on, in the pod's condition and once as an Event.
pub(super) fn report_error(worker: &Worker, pod: &Pod, error: &StepError) {
    let error = describe(error);
    let is_first = worker.state().progress.resize_error.replace(error.clone()).is_none();
    if is_first {
        worker.warning("", "ResizeError", &event_message(pod, "error", &error));
    }
}

/// Returns the kubelet's message for an Event about a resize.
pub(super) fn event_message(pod: &Pod, stage: &str, error: &str) -> String {
    let list = |specs: &[ContainerSpec]| {
        let entry = |spec: &ContainerSpec| ContainerSummary {
            name: spec.name.clone(),
            resources: spec.resources.clone(),
        };
        specs.iter().map(entry).collect()
    };
    let summary = Summary {
        init_containers: list(&pod.spec().init_containers),
        containers: list(&pod.spec().containers),
        generation: pod.meta().generation,
        error: error.to_owned(),
    };
    format!("Pod resize {stage}: {}", summary.to_json())
}

message! {
    struct Summary {
        init_containers: Vec<ContainerSummary> = omit_empty("initContainers"),
        containers: Vec<ContainerSummary> = omit_empty("containers"),
        generation: i64 = always("generation"),
        error: String = omit_empty("error"),
    }
}

message! {
    struct ContainerSummary {
        name: String = always("name"),
        resources: ResourceRequirements = always("resources"),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_first_or_smaller_memory_limit_is_a_decrease() {
        for (limits, new_bytes, expected) in [
            (json!({"memory": "100"}), 99, true),
            (json!({"memory": "100"}), 100, false),
            (json!({"memory": "100"}), 0, false),
            (json!({}), 100, true),
            (json!({}), 0, false),
        ] {
            let in_force = ResourceRequirements::from_json(&json!({"limits": limits})).unwrap();
            assert_eq!(lowers_memory_limit(&in_force, new_bytes), expected, "{limits} {new_bytes}");
        }
    }
}
