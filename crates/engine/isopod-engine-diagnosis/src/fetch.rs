//! Reads containers and their evidence from the engine, and runs the diagnosis on them.

use std::collections::{BTreeSet, VecDeque};

use isopod_base::times::Timestamp;
use isopod_client::api::LogOptions;
use isopod_client::{Client, ClientError, Endpoint};
use isopod_diagnosis::{
    Cause, LOG_LINES, Mount, Observation, Report, is_empty_directory, last_lines,
};
use isopod_docker_types::ContainerInspect;
use isopod_yaml::lenient::text;
use serde_json::Value;

use crate::container::Container;
use crate::{Entrance, Subject};

const LOG_BYTES_MAX: usize = 1 << 20;
const CHECKS: [&str; 6] =
    ["states", "exit codes", "health checks", "dependencies", "logs", "host names in settings"];

/// Examines a subject's containers and the services that they depend on. Returns `None` if no
/// container matches.
///
/// # Errors
/// The engine cannot be reached.
pub async fn examine(client: &Client, subject: &Subject) -> Result<Option<Report>, ClientError> {
    let listed: Vec<Value> = client.get("/containers/json?all=1").await?;
    let selected = subject.select(&listed);
    if selected.is_empty() && *subject != Subject::All {
        return Ok(None);
    }
    let mut all = load(client, &listed).await?;

    let mut report = Report::default();
    let mut queue = VecDeque::from_iter(selected.iter().map(|entry| text(&entry["Id"]).to_owned()));
    let mut done = BTreeSet::new();
    while let Some(id) = queue.pop_front() {
        let Some(index) = all.iter().position(|container| container.inspect.id == id) else {
            continue;
        };
        if !done.insert(index) {
            continue;
        }
        look_into(client, &mut all[index]).await;

        let container = &all[index];
        let diagnosis = container.diagnose(&all, Timestamp::now());
        diagnosis.problems.into_iter().for_each(|problem| report.add(problem));
        queue.extend(diagnosis.culprits.iter().map(|culprit| culprit.inspect.id.clone()));
        note_coverage(&mut report, container);
    }
    Ok(Some(report))
}

/// Returns the hops of a request. If it leads to no container there are none, and the cause names
/// one that may have been meant.
///
/// # Errors
/// The engine cannot be reached.
pub async fn trace(
    client: &Client,
    entrance: &Entrance,
) -> Result<(Report, Option<Cause>), ClientError> {
    let listed: Vec<Value> = client.get("/containers/json?all=1").await?;
    let mut all = load(client, &listed).await?;

    let now = Timestamp::now();
    if let Some(index) = crate::trace::target(entrance, &all) {
        look_into(client, &mut all[index]).await;
    }
    let hint = crate::trace::unpublished(&all, entrance.port).filter(|_| entrance.is_local);
    Ok((crate::trace::follow(entrance, &all, now), hint))
}

fn note_coverage(report: &mut Report, container: &Container) {
    CHECKS.iter().for_each(|what| report.check(what));
    if !container.is_running() {
        return;
    }
    match container.seen.listeners {
        Some(_) => report.check("published ports against listening sockets"),
        None => report.skip("listening sockets, which can be read only on the engine's machine"),
    }
    match container.seen.usage.is_empty() {
        false => report.check("free space on volumes"),
        true => report.skip("free space on volumes, which needs root on the engine's machine"),
    }
}

/// Inspects every container and reads its sockets, because any of them may be the peer of another.
async fn load(client: &Client, listed: &[Value]) -> Result<Vec<Container>, ClientError> {
    let mut all = Vec::new();
    for entry in listed {
        let inspect = match client.containers().inspect(text(&entry["Id"])).await {
            Err(error) if error.is_not_found() => continue,
            other => other?,
        };
        let seen = observe(client, &inspect, &[]);
        all.push(Container { inspect, seen });
    }
    Ok(all)
}

/// Reads the log and the free space of a container that is examined. A mount of a dead NFS server
/// takes long, so those of other containers are left alone.
async fn look_into(client: &Client, container: &mut Container) {
    container.seen.usage = observe(client, &container.inspect, &container.mounts()).usage;
    container.seen.log = log(client, &container.inspect.id).await;

    if matches!(client.endpoint, Endpoint::Unix(_)) {
        let binds = container.inspect.mounts.iter().filter(|mount| mount.kind == "bind");
        let empty = binds.filter(|mount| is_empty_directory(mount.source.clone().into()));
        container.seen.empty_mounts = empty.map(|mount| mount.destination.clone()).collect();
    }
}

fn observe(client: &Client, inspect: &ContainerInspect, mounts: &[Mount]) -> Observation {
    let is_local = matches!(client.endpoint, Endpoint::Unix(_));
    let pid = u32::try_from(inspect.state.pid).ok().filter(|pid| *pid > 0 && is_local);
    let paths = mounts.iter().map(|mount| mount.path.as_str());
    pid.map(|pid| Observation::of_container(&inspect.id, pid, paths)).unwrap_or_default()
}

/// Returns the end of a container's log, or nothing if its driver cannot be read.
async fn log(client: &Client, id: &str) -> Vec<String> {
    let options = LogOptions { tail: LOG_LINES.to_string(), ..LogOptions::default() };
    let mut bytes = Vec::new();
    if let Ok(mut output) = client.containers().logs(id, &options).await {
        while bytes.len() < LOG_BYTES_MAX
            && let Ok(Some((_, piece))) = output.next().await
        {
            bytes.extend_from_slice(&piece);
        }
    }
    last_lines(&bytes)
}
