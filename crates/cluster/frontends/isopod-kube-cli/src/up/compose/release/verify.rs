//! Checks that the services of a release stay up, and that they and their fronts answer.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use isopod_base::times::Timestamp;
use isopod_kube_client::{Client, Object, Query, Resource};
use isopod_kube_compose::Application;
use isopod_kube_types::core::Pod;
use isopod_kube_types::networking::Ingress;
use isopod_kube_types::{Json, Meta};
use isopod_kube_workload::WORKLOAD_LABEL;
use serde_json::Value;

use super::super::history::Services;
use super::super::model::is_of;
use super::super::rollout::{self, Options, Stage};
use super::super::warn;
use super::domains::urls;
use super::task::Step;
use crate::up::visit::{self, Visit};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The time for which a container without a health check must run, and that after a restart.
const SETTLING_TIME: Duration = Duration::from_secs(3);
const RECOVERY_TIME: Duration = Duration::from_secs(10);
/// The time to answer for a service whose health check has passed, and for one that has none.
const GRACE_WHEN_HEALTHY: Duration = Duration::from_secs(10);
const GRACE_WITHOUT_CHECK: Duration = Duration::from_secs(60);
/// The time for the proxy to open its port, and to get a certificate from the private CA.
const ENTRANCE_PATIENCE: Duration = Duration::from_secs(5);
const MAINTENANCE: &str = "proxy.isopod.io/maintenance";

/// The times at which runs of containers were first seen, by pod and number of restarts.
#[derive(Default)]
struct Runs(BTreeMap<(String, i64), Instant>);

/// Waits until every service is ready and has settled, and until its published ports are open.
pub(super) async fn services(
    client: &Client,
    application: &Application,
    query: &Query,
    options: &Options,
) -> Result<()> {
    let began = Instant::now();
    let mut runs = Runs::default();
    let required = application.services.iter().filter(|it| !rollout::is_optional(application, it));
    let required = required.filter(|it| !rollout::is_scheduled(it));
    let serving =
        Vec::from_iter(required.filter(|it| !is_of(rollout::controller(it), &Resource::JOBS)));

    loop {
        let pods = client.list(&Resource::PODS, query).await?;
        let mut waiting = None;
        for component in &serving {
            let stage = rollout::observe(client, component, &pods, options).await?;
            if stage == Stage::Failed {
                let cause = rollout::explain(client, component, query, options).await;
                bail!("{} failed{cause}", component.name);
            }

            let own = pods_of(&pods, &component.object_name)?;
            let young = own.iter().filter(|pod| runs.is_young(pod)).count();
            if young > 0 || !matches!(stage, Stage::Ready | Stage::Completed) {
                waiting = waiting.or(Some((component, stage)));
            }
        }

        match waiting {
            None => break,
            // A short --wait-timeout must not fail a service that is only settling.
            Some((component, stage))
                if began.elapsed() > options.timeout.max(RECOVERY_TIME * 2) =>
            {
                let cause = rollout::explain(client, component, query, options).await;
                let state = if stage == Stage::Ready { "keeps restarting" } else { "is not ready" };
                bail!("{} {state}{cause}", component.name);
            }
            Some(_) => tokio::time::sleep(POLL_INTERVAL).await,
        }
    }
    tracing::debug!(services = serving.len(), "the services are ready and have settled");
    rollout::await_published_ports(client, application).await
}

impl Runs {
    /// Reports whether a pod's container has no health check, and has only just started.
    fn is_young(&mut self, pod: &Pod) -> bool {
        let has_check = pod.spec.containers.iter().any(|it| it.readiness_probe.is_some());
        let Some(status) = pod.status.container_statuses.first().filter(|_| !has_check) else {
            return false;
        };
        let Some(running) = &status.state.running else { return false };
        let limit = if status.restart_count > 0 { RECOVERY_TIME } else { SETTLING_TIME };

        // The node's clock shortens the wait, and ours bounds it if the two differ.
        let started_s = running.started_at.as_ref().map_or(i64::MAX, |time| time.seconds());
        let age_s = Timestamp::now().seconds().saturating_sub(started_s);
        let run = (pod.metadata.uid.clone(), status.restart_count);
        let seen = self.0.entry(run).or_insert_with(Instant::now);
        age_s <= limit.as_secs().cast_signed() && seen.elapsed() < limit
    }
}

/// Sends a request through each domain of the applied services, and of those in front of them.
pub(super) async fn domains(
    client: &Client,
    services: &Services,
    steps: &[Step],
    query: &Query,
) -> Result<()> {
    let affected = with_fronts(services, steps);
    let pods = client.list(&Resource::PODS, query).await?;

    for name in affected {
        // A service without a pod is stopped, or has ended.
        let own = pods_of(&pods, name)?;
        let Some(pod) = own.iter().find(|pod| is_running(pod)) else { continue };
        let has_check = pod.spec.containers.iter().any(|it| it.readiness_probe.is_some());
        let grace = if has_check { GRACE_WHEN_HEALTHY } else { GRACE_WITHOUT_CHECK };

        let objects = services.get(name).into_iter().flat_map(|service| &service.objects);
        for applied in objects.filter(|object| is_of(object, &Resource::INGRESSES)) {
            let Some(found) = client.find(&Resource::INGRESSES, &applied.key()).await? else {
                continue;
            };
            let ingress = Ingress::from_json(&found)?;
            if ingress.annotation(MAINTENANCE).is_some_and(|value| value != "false") {
                continue;
            }

            // Every node runs the proxy.
            let address = &pod.status.host_ip;
            for (host, path) in urls(&ingress) {
                await_answer(address, &host.replace('*', "probe"), path, grace).await?;
            }
        }
    }
    Ok(())
}

/// Returns the services of some steps, and all that depend on them.
fn with_fronts<'a>(services: &'a Services, steps: &'a [Step]) -> BTreeSet<&'a str> {
    let mut names = BTreeSet::from_iter(steps.iter().map(|step| step.name.as_str()));
    for _ in services {
        for (name, service) in services {
            if service.dependencies.iter().any(|other| names.contains(other.as_str())) {
                names.insert(name);
            }
        }
    }
    names
}

async fn await_answer(address: &str, host: &str, path: &str, grace: Duration) -> Result<()> {
    let began = Instant::now();
    loop {
        let problem = match visit::get(address, host, path).await {
            // A server may not implement GET.
            Visit::Status(status @ (..=499 | 501)) => {
                tracing::debug!(host, path, node = address, status, "the domain answers");
                return Ok(());
            }
            Visit::Status(status) => format!("it answers {status}"),
            Visit::NoAnswer => "it does not answer".to_owned(),
            // No release repairs a missing certificate, or a network that does not lead there.
            Visit::NoEntry(error) if began.elapsed() > ENTRANCE_PATIENCE => {
                tracing::warn!(host, path, node = address, "the domain was not checked: {error:#}");
                warn(format!("https://{host}{path} was not checked at {address}: {error:#}"));
                return Ok(());
            }
            Visit::NoEntry(error) => format!("{error:#}"),
        };
        ensure!(began.elapsed() < grace, "https://{host}{path} does not work: {problem}");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn pods_of(pods: &[Value], name: &str) -> Result<Vec<Pod>> {
    let own =
        pods.iter().filter(|it| it.label(WORKLOAD_LABEL) == Some(name) && !it.is_terminating());
    own.map(|pod| Ok(Pod::from_json(pod)?)).collect()
}

fn is_running(pod: &Pod) -> bool {
    pod.status.container_statuses.iter().any(|status| status.state.running.is_some())
}
