//! The limits of a pod's cgroup, and in-place resizes of its containers.

use isopod_cri::v1;
use isopod_kube_pods::resources::{CgroupLimits, differing};
use isopod_kube_pods::typed::{Container, ContainerSpec, Observation, Pod, State};
use isopod_kube_types::Json;

use super::Worker;
use super::error::StepError;
use crate::cgroups::{self, Cgroups};
use crate::config;
use crate::runtime::call;
use crate::stats::operations;

/// A pod's cgroup, with the limits that were last written to it.
#[derive(Default)]
pub(super) struct PodCgroup(Option<CgroupLimits>);

impl PodCgroup {
    /// Sets the limits. While a resize is under way the pod has none of its own, so that
    /// containers can grow and shrink in any order.
    pub(super) async fn apply(
        &mut self,
        cgroups: &Cgroups,
        pod: &Pod,
        observed: &Observation,
    ) -> Result<(), cgroups::Error> {
        let lags = |run: &Container| {
            let spec = pod.container(&run.name).filter(|_| run.state == State::Running);
            spec.is_some_and(|(_, spec)| !differing(&run.resources, &spec.resources).is_empty())
        };
        let mut limits = pod.cgroup_limits();
        if observed.containers.iter().any(lags) && pod.pod_level_limits().is_empty() {
            limits.cpu_quota_us = None;
            limits.memory_bytes = None;
        }

        // A runtime may delete the cgroup together with a sandbox.
        if self.0 != Some(limits) || observed.ready_sandbox().is_none() {
            let started = std::time::Instant::now();
            cgroups.apply_pod(pod, limits).await?;
            let operation = if self.0.is_none() { "create" } else { "update" };
            operations::observe(&operations::CGROUP_UPDATE, &[operation], started.elapsed());
            self.0 = Some(limits);
        }
        Ok(())
    }
}

/// Gives a running container the resources in its spec.
pub(super) async fn resize(worker: &Worker, pod: &Pod, run: &Container) -> Result<(), StepError> {
    let (_, spec) = pod.container(&run.name).ok_or(StepError::NoContainer)?;
    let linux = config::container_resources(&worker.agent, pod, spec);
    let mut runtime = worker.agent.runtime.pods();

    // With cgroup v2, a limit below the usage would kill the container.
    let limit_bytes = linux.memory_limit_in_bytes.unsigned_abs();
    let request = v1::ContainerStatsRequest { container_id: run.id.clone() };
    if let Ok(response) = call(runtime.container_stats(request)).await
        && let Some(usage) = response.stats.and_then(|stats| stats.memory?.working_set_bytes)
        && (1..=usage.value).contains(&limit_bytes)
    {
        let container = run.name.clone();
        return Err(StepError::MemoryInUse { container, limit_bytes, used_bytes: usage.value });
    }

    let request = v1::UpdateContainerResourcesRequest {
        container_id: run.id.clone(),
        linux: Some(linux),
        ..Default::default()
    };
    call(runtime.update_container_resources(request)).await?;
    worker.state().set_resized(&run.id, &spec.resources);

    worker.normal("", "ResizeCompleted", &completion_message(spec));
    Ok(())
}

fn completion_message(spec: &ContainerSpec) -> String {
    let name = spec.name.clone();
    let entry = ContainerSpec { name, resources: spec.resources.clone(), ..Default::default() };
    format!("Pod resize completed: {{\"containers\":[{}]}}", entry.to_json())
}
