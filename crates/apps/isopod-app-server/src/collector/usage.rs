//! The CPU time and the memory of services.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use anyhow::Result;
use isopod_app::Application;
use isopod_client::Client;
use isopod_compose::labels;
use isopod_compose_executor::Labeled;
use isopod_docker_types::{ContainerStats, ContainerSummary, Filters};
use isopod_timeline::Usage;

/// An application's name, and a service's.
pub(super) type ServiceKey = (String, String);

/// The CPU time of each container at the last sample, in nanoseconds.
#[derive(Default)]
pub(super) struct Meter(Option<HashMap<String, u64>>);

/// Returns the running containers of the applications' services.
pub(super) async fn containers(
    engine: &Client,
    applications: &BTreeMap<String, Application>,
) -> Result<Vec<ContainerSummary>> {
    let mut filters = Filters::default();
    filters.add("label", labels::PROJECT);
    let mut all = engine.containers().list(false, &filters).await?;
    all.retain(|it| applications.contains_key(it.label(labels::PROJECT)) && !it.is_one_off());
    Ok(all)
}

impl Meter {
    /// Returns the use of each service that runs or has restarted, in the `span` since the last call.
    pub(super) async fn read(
        &mut self,
        engine: &Client,
        containers: &[ContainerSummary],
        span: Duration,
        restarts: BTreeMap<ServiceKey, u64>,
    ) -> BTreeMap<ServiceKey, Usage> {
        // The first reading has no earlier one to subtract.
        let earlier = self.0.take();
        let span_ms = if earlier.is_some() { span.as_millis() as u64 } else { 0 };
        let mut totals = HashMap::new();
        let mut services = BTreeMap::<_, Usage>::new();

        for container in containers {
            let before_ns = earlier.as_ref().map(|it| it.get(&container.id).copied().unwrap_or(0));
            let path = format!("/containers/{}/stats?stream=0&one-shot=1", container.id);
            let stats: ContainerStats = match engine.get(&path).await {
                Ok(stats) => stats,
                Err(error) => {
                    tracing::debug!(container = container.name(), %error, "no sample");
                    totals.extend(before_ns.map(|total_ns| (container.id.clone(), total_ns)));
                    continue;
                }
            };
            let total_ns = stats.cpu_stats.cpu_usage.total_usage;
            totals.insert(container.id.clone(), total_ns);

            let key = (container.label(labels::PROJECT).to_owned(), container.service().to_owned());
            let usage = services.entry(key).or_insert(Usage { span_ms, ..Usage::default() });
            // A restart begins a new count.
            let used_ns = before_ns.map_or(0, |it| total_ns.checked_sub(it).unwrap_or(total_ns));
            usage.cpu_ms += used_ns / 1_000_000;
            usage.memory_kib += memory_bytes(&stats) / 1024;
        }

        for (key, count) in restarts {
            services.entry(key).or_default().restarts = count;
        }
        self.0 = Some(totals);
        services
    }
}

/// Leaves out the cache that the kernel drops first, as `docker stats` does. cgroup v1 has the first name.
fn memory_bytes(stats: &ContainerStats) -> u64 {
    let memory = &stats.memory_stats;
    let inactive = memory.stats.get("total_inactive_file").or(memory.stats.get("inactive_file"));
    memory.usage.saturating_sub(inactive.copied().unwrap_or(0))
}
