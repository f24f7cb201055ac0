//! The CPU time and the memory of services.

use std::collections::BTreeMap;

use anyhow::Result;
use isopod_app::Application;
use isopod_client::Client;
use isopod_compose::labels;
use isopod_compose_executor::Labeled;
use isopod_docker_types::{ContainerStats, ContainerSummary, Filters};
use isopod_timeline::Reading;

/// An application's name, and a service's.
pub(super) type ServiceKey = (String, String);

/// Returns the running containers of the applications' services.
pub(super) async fn containers(
    engine: &Client,
    applications: &BTreeMap<String, Application>,
) -> Result<Vec<ContainerSummary>> {
    let mut filters = Filters::default();
    filters.add("label", labels::PROJECT);
    let mut all = engine.containers().list(false, &filters).await?;
    all.retain(|it| applications.contains_key(it.label(labels::PROJECT)) && !it.is_one_off());
    all.retain(Labeled::is_managed);
    Ok(all)
}

/// Returns the use of resources by each container.
pub(super) async fn readings(engine: &Client, containers: &[ContainerSummary]) -> Vec<Reading> {
    let mut readings = Vec::new();
    for container in containers {
        let path = format!("/containers/{}/stats?stream=0&one-shot=1", container.id);
        let stats = engine.get::<ContainerStats>(&path).await;
        let stats = stats.inspect_err(
            |error| tracing::debug!(container = container.name(), %error, "no sample"),
        );
        readings.push(Reading {
            id: container.id.clone(),
            service: (container.label(labels::PROJECT).to_owned(), container.service().to_owned()),
            use_so_far: stats
                .ok()
                .map(|it| (it.cpu_stats.cpu_usage.total_usage, memory_bytes(&it))),
        });
    }
    readings
}

/// Leaves out the cache that the kernel drops first, as `docker stats` does. cgroup v1 has the first name.
fn memory_bytes(stats: &ContainerStats) -> u64 {
    let memory = &stats.memory_stats;
    let inactive = memory.stats.get("total_inactive_file").or(memory.stats.get("inactive_file"));
    memory.usage.saturating_sub(inactive.copied().unwrap_or(0))
}
