//! An application's containers on an engine, as a side of a move.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use isopod_app::LossClass;
use isopod_app_api::{Change, Down, Request, Scope};
use isopod_app_service::is_data_path;
use isopod_client::Client;
use isopod_client::api::apps::{self, Place};
use isopod_client::api::{RemoveOptions, optional};
use isopod_compose_executor::{Labeled, all_containers, containers, jobs};
use isopod_docker_types::{ContainerSummary, Filters, MountPoint, RestartPolicy, UpdateRequest};
use tokio::time::sleep;

use super::record::{Container, EngineData, Workload};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The time that the cluster may take to release a published port.
const PORT_PATIENCE: Duration = Duration::from_secs(20);
/// The time for which a container must keep running. A program that fails at once runs for a moment.
const SETTLING_TIME: Duration = Duration::from_secs(1);

/// Returns the project's containers as they are now.
pub(super) async fn describe(engine: &Client, project: &str) -> Result<Vec<Container>> {
    let mut containers = Vec::new();
    for summary in all_containers(engine, project).await? {
        let container = engine.containers().inspect(&summary.id).await?;
        let state = &container.state;
        ensure!(!state.paused, "{} is paused", summary.name());
        if summary.is_one_off() {
            ensure!(!state.running, "{} of `compose run` still runs", summary.name());
            continue;
        }

        containers.push(Container {
            service: summary.service().to_owned(),
            was_running: state.running || state.restarting,
            restart_policy: container.host_config.restart_policy.clone(),
            id: summary.id,
        });
    }
    Ok(containers)
}

/// Returns the directory of a volume.
pub(super) async fn directory(engine: &Client, data: &EngineData) -> Result<PathBuf> {
    match data {
        EngineData::Directory(path) => Ok(path.clone()),
        EngineData::Volume(name) => {
            let volume = engine.volumes().inspect(name).await?;
            // Such a volume is mounted only while a container uses it.
            ensure!(
                volume.driver == "local" && volume.options.is_empty(),
                "the volume {name} has a driver or options, and only a plain directory can be moved"
            );
            Ok(volume.mountpoint.into())
        }
    }
}

/// Fails if a running container mounts data that moves, unless it is one of `own`.
pub(super) async fn ensure_no_other_user(
    engine: &Client,
    workload: &Workload,
    own: &[Container],
) -> Result<()> {
    for container in engine.containers().list(false, &Filters::default()).await? {
        let is_mounted =
            |data: &&EngineData| container.mounts.iter().any(|it| is_mount_of(it, data));
        if let Some(data) = workload.transfers.values().find(is_mounted)
            && own.iter().all(|own| own.id != container.id)
        {
            bail!("the container {} uses the {data}; stop it first", container.name());
        }
    }
    Ok(())
}

fn is_mount_of(MountPoint { name, source, rw, .. }: &MountPoint, data: &EngineData) -> bool {
    match data {
        EngineData::Volume(volume) => volume == name,
        EngineData::Directory(path) => {
            let source = Path::new(source);
            // A writer of a directory above would go on writing into the old copy. A monitor's
            // mount of `/` does not count.
            let is_above = source.parent().is_some() && path.starts_with(source);
            let writes_above = *rw && is_above && is_data_path(source);
            source.starts_with(path) || writes_above
        }
    }
}

/// Returns the claims that no container can write to which has started and is not healthy.
pub(super) async fn healthy_claims(
    engine: &Client,
    workload: &Workload,
    containers: &[Container],
) -> Result<BTreeSet<String>> {
    let mut healthy = workload.transfers.clone();
    for container in containers {
        let Some(found) = optional(engine.containers().inspect(&container.id).await)? else {
            return Ok(BTreeSet::new());
        };
        let state = &found.state;
        let is_up = state.running && state.health.as_ref().is_none_or(|it| it.status == "healthy");
        if !is_up && state.status != "created" {
            healthy.retain(|_, data| !found.mounts.iter().any(|it| it.rw && is_mount_of(it, data)));
        }
    }
    Ok(healthy.into_keys().collect())
}

/// Takes away the restart policies, by which a reboot would start the containers.
pub(super) async fn disable_restarts(engine: &Client, containers: &[Container]) -> Result<()> {
    let never = RestartPolicy { name: "no".to_owned(), ..RestartPolicy::default() };
    for container in containers {
        set_policy(engine, container, never.clone()).await?;
    }
    Ok(())
}

pub(super) async fn restore_restarts(engine: &Client, containers: &[Container]) -> Result<()> {
    for container in containers {
        set_policy(engine, container, container.restart_policy.clone()).await?;
    }
    Ok(())
}

async fn set_policy(
    engine: &Client,
    container: &Container,
    restart_policy: RestartPolicy,
) -> Result<()> {
    let request = UpdateRequest { restart_policy, ..UpdateRequest::default() };
    optional(engine.containers().update(&container.id, &request).await)?;
    Ok(())
}

/// Stops containers, dependents first.
pub(super) async fn stop(
    engine: &Client,
    workload: &Workload,
    containers: &[Container],
) -> Result<()> {
    let mut rest = Vec::from_iter(containers);
    while !rest.is_empty() {
        let is_needed = |container: &&Container| {
            let mut dependents =
                workload.running.iter().filter(|it| it.awaits.contains_key(&container.service));
            dependents.any(|dependent| rest.iter().any(|it| it.service == dependent.name))
        };
        let (needed, free): (Vec<_>, Vec<_>) = rest.iter().copied().partition(is_needed);
        ensure!(!free.is_empty(), "the services depend on each other in a cycle");

        let stops = free.iter().map(|container| engine.containers().stop(&container.id, None));
        for outcome in futures_util::future::join_all(stops).await {
            optional(outcome)?;
        }
        rest = needed;
    }
    Ok(())
}

/// Starts the containers of the services that ran, and waits until they are healthy.
pub(super) async fn start(
    engine: &Client,
    workload: &Workload,
    containers: &[Container],
) -> Result<()> {
    let deadline = Instant::now() + Duration::from_secs(workload.wait_timeout_s);
    for service in &workload.running {
        let is_awaited =
            |container: &&Container| service.awaits.get(&container.service) == Some(&true);
        for container in containers.iter().filter(is_awaited) {
            await_health(engine, container, deadline).await?;
        }
        for container in containers.iter().filter(|it| it.service == service.name) {
            start_one(engine, container).await?;
        }
    }

    sleep(SETTLING_TIME).await;
    for container in containers {
        await_health(engine, container, deadline).await?;
    }
    Ok(())
}

/// Fails if a project's containers are no longer the `planned` ones, or one has started or stopped.
/// The move would remove a new service without starting it on the other side.
pub(super) async fn ensure_unchanged(
    engine: &Client,
    project: &str,
    planned: &[ContainerSummary],
) -> Result<()> {
    let states = |all: &[ContainerSummary]| {
        // The runs of a schedule come and go.
        let services = all.iter().filter(|it| !jobs::is_scheduled(it));
        BTreeSet::from_iter(
            services.map(|it| (it.id.clone(), matches!(&*it.state, "running" | "restarting"))),
        )
    };
    let present = containers(engine, project).await?;
    ensure!(
        states(&present) == states(planned),
        "{project} has changed since the plan: run the command again"
    );
    Ok(())
}

/// Starts the containers that are `due` after a failed move, and makes the engine the project's place
/// again. The inner result says whether they have become healthy.
pub(super) async fn resume(
    engine: &Client,
    workload: &Workload,
    all: &[Container],
    due: &[Container],
) -> Result<Result<()>> {
    let mut waited = start(engine, workload, due).await;
    // A service that does not start or get healthy must not keep the others down.
    if waited.is_err() {
        for container in due {
            if let Err(error) = start_one(engine, container).await {
                // If the engine itself is down, the whole step is repeated.
                engine.version().await?;
                waited = Err(error);
            }
        }
    }
    restore_restarts(engine, all).await?;
    engine.apps().set_place(&workload.project, Place::Engine).await?;
    Ok(waited)
}

pub(super) async fn start_one(engine: &Client, container: &Container) -> Result<()> {
    let began = Instant::now();
    loop {
        match optional(engine.containers().start(&container.id).await) {
            Err(_) if began.elapsed() < PORT_PATIENCE => sleep(POLL_INTERVAL * 5).await,
            started => {
                return started
                    .map(drop)
                    .with_context(|| format!("cannot start {}", container.service));
            }
        }
    }
}

async fn await_health(engine: &Client, container: &Container, deadline: Instant) -> Result<()> {
    let service = &container.service;
    loop {
        let state = engine.containers().inspect(&container.id).await?.state;
        ensure!(state.running, "{service} has exited with code {}", state.exit_code);
        match state.health.as_ref().map_or("healthy", |health| health.status.as_str()) {
            "unhealthy" => bail!("{service} is unhealthy"),
            "starting" => ensure!(Instant::now() < deadline, "{service} is not healthy in time"),
            _ => return Ok(()),
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Removes containers, and keeps their volumes.
pub(super) async fn remove_containers(engine: &Client, containers: &[Container]) -> Result<()> {
    for container in containers {
        let options = RemoveOptions { force: true, volumes: false };
        optional(engine.containers().remove(&container.id, options).await)?;
    }
    Ok(())
}

/// Removes the project's containers and networks, and keeps its volumes. It takes the engine's lock.
pub(super) async fn remove(engine: &Client, project: &str) -> Result<()> {
    let request = Request {
        scope: Scope { cluster: Some(false), ..Scope::default() },
        accepted_losses: [LossClass::Stop.to_string()].into(),
        author: apps::author("").name,
        ..Request::new(project, Change::Down(Down::default()))
    };
    let site = isopod_app_client::Client::new(async || {
        Ok(Box::new(engine.dial().await?) as Box<dyn isopod_app_client::Stream>)
    });
    site.change(&request, |_| {}).await?.problem.map_or(Ok(()), |problem| Err(problem.into()))
}
