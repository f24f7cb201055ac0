//! Adds the requests that this node serves for compose projects to their timelines.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use isopod_base::times::Timestamp;
use isopod_kube_types::Meta;
use isopod_proxy::Traffic;
use isopod_proxy::parent::{AccessLog, LogCursor, Overview, TrafficTotals};
use isopod_timeline::{Batch, MaintenancePages, Sample, Store, name_on_cluster};
use tokio::sync::watch;

use super::reports::ACCESS_LOG;
use crate::EdgeOptions;
use crate::context::{Context, Task};

const PROJECT_LABEL: &str = "isopod.io/project";

#[derive(Default)]
struct Sampler {
    /// The proxy's last report.
    totals: TrafficTotals,
    /// The responses since the last sample, by the name and the host of their route.
    responses: BTreeMap<(String, String), Traffic>,
    /// The place in each access log up to which failures were taken. The engine's proxy has its own.
    cursors: BTreeMap<PathBuf, LogCursor>,
    pages: MaintenancePages,
    /// The samples that are not stored yet, as while the disk is full.
    batch: Batch,
}

/// Stores a sample at the end of each minute. The node agent tidies the store.
pub(super) fn keep(
    context: &Arc<Context>,
    edge: &EdgeOptions,
    mut overview: watch::Receiver<Overview>,
) -> Option<Task> {
    let store = Store::of(edge.engine_data_root.as_deref()?);
    let own_log = edge.directory.as_ref()?.join(ACCESS_LOG);
    let context = Arc::clone(context);
    Some(Task::spawn(async move {
        let mut sampler = Sampler::default();
        loop {
            let began = Instant::now();
            let end = tokio::time::sleep(isopod_timeline::rest_of_minute(Timestamp::now()));
            tokio::pin!(end);
            loop {
                tokio::select! {
                    () = &mut end => break,
                    Ok(()) = overview.changed() => sampler.absorb(&overview.borrow_and_update(), &own_log),
                }
            }

            let time_s = isopod_timeline::middle_of(began.elapsed(), Timestamp::now());
            let (owners, present, store) =
                (owners(&context), overview.borrow().clone(), store.clone());
            let save = tokio::task::spawn_blocking(move || {
                sampler.take(&owners, &present, time_s);
                if let Err(error) = store.append(&mut sampler.batch) {
                    tracing::warn!(%error, "cannot store the requests to projects");
                }
                sampler
            });
            sampler = save.await.unwrap_or_default();
        }
    }))
}

/// Returns the stored name of the application that has each Ingress.
fn owners(context: &Context) -> BTreeMap<String, String> {
    let ingresses = super::served(context).into_iter().filter_map(|ingress| {
        let owner = name_on_cluster(ingress.namespace(), ingress.label(PROJECT_LABEL)?);
        Some((ingress.key().to_string(), owner))
    });
    ingresses.collect()
}

impl Sampler {
    /// Notes the responses since the last report, which is a few seconds old.
    fn absorb(&mut self, overview: &Overview, own_log: &std::path::Path) {
        let log = overview.access_log.as_deref().unwrap_or(own_log);
        self.cursors.entry(log.into()).or_insert_with(|| AccessLog::new(log.into()).end());

        let earlier = std::mem::replace(&mut self.totals, overview.traffic.clone());
        if earlier.counter != self.totals.counter {
            return;
        }
        let earlier = BTreeMap::from_iter(earlier.routes);
        for (route, total) in &self.totals.routes {
            let new = earlier.get(route).map_or(*total, |it| total.since(it));
            if new != Traffic::default() {
                self.responses.entry(route.clone()).or_default().add(&new);
            }
        }
    }

    fn take(&mut self, owners: &BTreeMap<String, String>, overview: &Overview, time_s: i64) {
        for ((route, host), traffic) in std::mem::take(&mut self.responses) {
            let Some(owner) = owners.get(&route) else { continue };
            let domain = if host.is_empty() { "*" } else { &host };
            let all =
                Sample::Traffic { domain, errors: traffic.errors, latencies: traffic.classes() };
            self.batch.push(owner, time_s, &all);
            self.batch.push(owner, time_s, &Sample::ClientErrors(domain, traffic.client_errors));
        }

        for (path, cursor) in &mut self.cursors {
            let log = AccessLog::new(path.clone());
            if owners.is_empty() {
                *cursor = log.end();
            }
            let failures = log.failures(cursor).unwrap_or_else(|error| {
                tracing::warn!(%error, "cannot read the access log");
                Vec::new()
            });
            self.batch.push_failures(failures.iter().filter_map(|it| {
                Some((owners.get(&it.route)?.as_str(), it.time_s, it.description.as_str()))
            }));
        }

        // Each node notes the change at the same time, so a reader keeps one.
        let closed =
            overview.routes.iter().filter(|it| it.own_answer.as_deref() == Some("maintenance"));
        let closed = BTreeSet::from_iter(closed.filter_map(|it| owners.get(&it.name).cloned()));
        self.pages.push(&mut self.batch, time_s - time_s.rem_euclid(60) + 30, &closed);
    }
}
