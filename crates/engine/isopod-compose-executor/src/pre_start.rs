//! `pre_start` hooks: short-lived containers that must succeed before a service's container starts.

use std::collections::{BTreeMap, BTreeSet};

use isopod_client::api::{LogOptions, RemoveOptions, optional};
use isopod_compose::{Node, Service, labels};
use isopod_docker_types::{CommandLine, ContainerConfig, HostConfig};
use tokio::sync::Mutex;

use crate::container::{ContainerSpec, container_spec, create_container};
use crate::error::{Error, Result};
use crate::execute::Executor;
use crate::hooks;
use crate::observe::{Labeled, all_containers, observed_container, text};
use crate::wait::Limits;

const FIELD: &str = "pre_start";
/// The volumes that a hook borrows stay, because their container still uses them.
const DISCARD: RemoveOptions = RemoveOptions { force: true, volumes: true };

/// The progress of each service's hooks within one plan. Replicas take turns.
pub(crate) struct PreStart<'a>(BTreeMap<&'a str, Mutex<Progress>>);

#[derive(Clone, Copy, PartialEq)]
enum Progress {
    Pending,
    Done,
    Failed,
}

impl<'a> PreStart<'a> {
    pub(crate) fn new(executor: &Executor<'a>) -> Self {
        let services = executor.project.services.values().filter(|it| !it.items(FIELD).is_empty());
        Self(services.map(|it| (it.name.as_str(), Mutex::new(Progress::Pending))).collect())
    }

    /// Runs the hooks that precede the start of a container.
    ///
    /// A hook without `per_replica` runs once, and only if no replica of the service is running.
    pub(crate) async fn run(
        &self,
        executor: &Executor<'_>,
        container: &str,
        limits: Limits<'_>,
    ) -> Result<()> {
        self.run_hooks(executor, container, false, limits).await
    }

    /// The same for a container that starts beside the one it replaces, which thus does not count.
    pub(crate) async fn run_for_successor(
        &self,
        executor: &Executor<'_>,
        container: &str,
        limits: Limits<'_>,
    ) -> Result<()> {
        self.run_hooks(executor, container, true, limits).await
    }

    async fn run_hooks(
        &self,
        executor: &Executor<'_>,
        container: &str,
        is_successor: bool,
        limits: Limits<'_>,
    ) -> Result<()> {
        if self.0.is_empty() || executor.supervision.skips_pre_start {
            return Ok(());
        }
        let all = all_containers(executor.client, &executor.project.name).await?;
        let Some(own) = all.iter().find(|it| it.name() == container) else { return Ok(()) };
        let (Some(progress), Some(service)) =
            (self.0.get(own.service()), executor.project.service(own.service()))
        else {
            return Ok(());
        };
        let mut progress = progress.lock().await;
        let before = std::mem::replace(&mut *progress, Progress::Failed);
        if before == Progress::Failed {
            return Err(Error::Canceled);
        }
        let mut related = all.iter().filter(|it| it.service() == service.name);
        if before == Progress::Pending {
            for failed in related.clone().filter(|it| it.is_hook()) {
                optional(executor.client.containers().remove(&failed.id, DISCARD).await)?;
            }
        }
        let is_first = before == Progress::Pending
            && (is_successor
                || !related.any(|it| !it.is_one_off() && observed_container(it).running));
        for (index, hook) in service.items(FIELD).iter().enumerate() {
            if is_first || hook.get("per_replica").and_then(Node::as_bool) == Some(true) {
                let spec = spec(executor, service, own.number(), &own.id, hook).await?;
                let name = format!("{container}-pre-start-{index}");
                create_container(executor, service, &name, spec).await?;
                let field = format!("service {:?} {FIELD}[{index}]", service.name);
                complete(executor, &field, &name, limits).await?;
            }
        }
        *progress = Progress::Done;
        Ok(())
    }
}

/// Returns a hook's container. Of the service it has only the volumes, networks and environment.
async fn spec(
    executor: &Executor<'_>,
    service: &Service,
    number: u32,
    container_id: &str,
    hook: &Node,
) -> Result<ContainerSpec> {
    let mut spec = container_spec(executor, service, number, &[]).await?;
    let (request, process) = (&mut spec.request, hooks::request(hook));
    let mut inherited = std::mem::take(&mut request.config);
    let name = |variable: &String| variable.split('=').next().unwrap_or_default().to_owned();
    let overridden: BTreeSet<String> = process.env.iter().map(name).collect();
    inherited.env.retain(|variable| !overridden.contains(&name(variable)));
    let kept = [labels::PROJECT, labels::SERVICE, labels::VERSION];
    inherited.labels.retain(|label, _| kept.contains(&label.as_str()));
    inherited.labels.insert(labels::HOOK.to_owned(), FIELD.to_owned());
    request.config = ContainerConfig {
        image: Some(text(hook, "image")).filter(|it| !it.is_empty()).unwrap_or(inherited.image),
        cmd: hook.get("command").map(|_| CommandLine::from(process.cmd)),
        user: process.user,
        working_dir: process.working_dir,
        env: [inherited.env, process.env].concat(),
        labels: inherited.labels,
        ..ContainerConfig::default()
    };
    request.host_config = Some(HostConfig {
        privileged: process.privileged,
        volumes_from: vec![container_id.to_owned()],
        network_mode: request.host_config.take().unwrap_or_default().network_mode,
        ..HostConfig::default()
    });
    Ok(spec)
}

/// Runs a hook's container to its end. One that exits with an error is kept for its logs.
async fn complete(
    executor: &Executor<'_>,
    field: &str,
    name: &str,
    limits: Limits<'_>,
) -> Result<()> {
    let containers = executor.client.containers();
    let run = async {
        containers.start(name).await?;
        let options = LogOptions { follow: true, ..LogOptions::default() };
        let tail = hooks::report(executor, containers.logs(name, &options).await?).await?;
        Ok((containers.wait(name).await?.status_code, tail))
    };
    let outcome = tokio::select! {
        outcome = run => outcome,
        () = limits.canceled() => Err(Error::Canceled),
    };
    if let Ok((code, tail)) = &outcome
        && *code != 0
    {
        return Err(Error::Failed(format!(
            "{field} exited with code {code}{tail}\nIts container {name} is kept for inspection."
        )));
    }
    let removed = containers.remove(name, DISCARD).await;
    outcome.and(removed.map_err(Error::from))
}
