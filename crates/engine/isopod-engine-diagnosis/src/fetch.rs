//! Reads containers and their evidence from the engine, and runs the diagnosis on them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::{Path, PathBuf};

use futures_util::{StreamExt, stream};
use isopod_base::times::Timestamp;
use isopod_client::api::LogOptions;
use isopod_client::{Client, ClientError, Endpoint, next_piece};
use isopod_diagnosis::{
    Cause, HopState, LOG_LINES, Observation, Report, is_empty_directory, log_lines,
};
use isopod_docker_types::ContainerInspect;
use isopod_yaml::lenient::text;
use serde_json::{Value, json};

use crate::container::Container;
use crate::failures::{Failures, SiteLog};
use crate::secrets::Secrets;
use crate::{Entrance, Subject, errors, fronts, related, state};

const LOG_BYTES_MAX: usize = 8 << 20;
/// The lines that are searched in the log of a container that has failed.
const FAILURE_LINES: usize = 50;
/// The lines that are searched in the log of a running container.
const RECENT_LINES: usize = 200;
/// The age up to which an error in a running container's log counts.
const RECENT_S: i128 = 300;
/// The lines that are compared when requests fail.
const COMPARED_LINES: usize = 5000;
const NANOS_PER_S: i128 = 1_000_000_000;
/// The requests at a time to a local engine. Over SSH, each further connection would be a login.
const CONCURRENT_REQUESTS: usize = 4;
const SEARCH_PATH_MAX: usize = 16;
const TAR_BLOCK_BYTES: usize = 512;
const ARCHIVE_HEAD_BYTES: usize = 8 * TAR_BLOCK_BYTES;
/// The checks that need only the engine's description of the containers.
const STATE_CHECKS: [&str; 4] = ["states", "exit codes", "health checks", "dependencies"];

/// The secrets of the projects that have been examined. Reading them may take a worker process.
type KnownSecrets = BTreeMap<Option<String>, Secrets>;

/// Examines a subject's containers and the services that they depend on. Returns `None` if no
/// container matches. `listed` is the result of [`Subject::list_related`].
///
/// # Errors
/// The engine cannot be reached.
pub async fn examine(
    client: &Client,
    subject: &Subject,
    listed: &[Value],
) -> Result<Option<Report>, ClientError> {
    let selected = subject.select(listed);
    if selected.is_empty() && *subject != Subject::All {
        return Ok(None);
    }
    let mut all = load(client, listed).await?;

    let ids = selected.iter().map(|entry| text(&entry["Id"]).to_owned()).collect();
    Ok(Some(examine_each(client, &mut all, ids).await?))
}

/// Examines the containers with these IDs, and their failed dependencies.
async fn examine_each(
    client: &Client,
    all: &mut Vec<Container>,
    mut queue: VecDeque<String>,
) -> Result<Report, ClientError> {
    let mut report = Report::default();
    let mut has_strangers = false;
    let mut done = BTreeSet::new();
    let mut secrets = KnownSecrets::new();
    while let Some(id) = queue.pop_front() {
        let Some(index) = all.iter().position(|container| container.inspect.id == id) else {
            continue;
        };
        if !done.insert(index) {
            continue;
        }
        look_into(client, &mut all[index], &mut secrets).await;
        if !has_strangers && may_concern_strangers(&all[index]) {
            add_strangers(client, all).await?;
            has_strangers = true;
        }

        let container = &all[index];
        let diagnosis = container.diagnose(all, Timestamp::now());
        for problem in diagnosis.problems {
            report.add(container.secrets.conceal_in_problem(problem));
        }
        queue.extend(diagnosis.culprits.iter().map(|culprit| culprit.inspect.id.clone()));
        note_coverage(&mut report, container);
    }
    Ok(report)
}

/// Returns whether a container's trouble may lie with one outside its project and its networks, which
/// has its port or the name that it cannot resolve.
fn may_concern_strangers(container: &Container) -> bool {
    !container.inspect.state.error.is_empty()
        || container.references().iter().any(|reference| reference.is_unresolved)
}

/// Adds all other containers, without their sockets.
async fn add_strangers(client: &Client, all: &mut Vec<Container>) -> Result<(), ClientError> {
    let known = BTreeSet::from_iter(all.iter().map(|container| container.inspect.id.as_str()));
    let mut listed = related::list(client, &json!({})).await?;
    listed.retain(|entry| !known.contains(text(&entry["Id"])));
    all.extend(inspect_all(client, &listed).await?);
    Ok(())
}

/// Loads the containers that bear on a request. Any container may have a port of the machine.
async fn load_behind(client: &Client, entrance: &Entrance) -> Result<Vec<Container>, ClientError> {
    let listed = related::list(client, &json!({})).await?;
    if entrance.is_local {
        return load(client, &listed).await;
    }

    let has_address = |entry: &&Value| {
        let mut endpoints = entry["NetworkSettings"]["Networks"].as_object().into_iter().flatten();
        endpoints.any(|(_, endpoint)| {
            text(&endpoint["IPAddress"]).parse().is_ok_and(|own| entrance.addresses.contains(&own))
        })
    };
    match listed.iter().find(has_address) {
        Some(target) => load(client, &related::around(target, &listed)).await,
        None => Ok(Vec::new()),
    }
}

/// Returns the hops of a request. If the request reaches no container, there are no hops, and the
/// cause names a container that may have been meant.
///
/// # Errors
/// The engine cannot be reached.
pub async fn trace(
    client: &Client,
    entrance: &Entrance,
) -> Result<(Report, Option<Cause>), ClientError> {
    let mut all = load_behind(client, entrance).await?;

    let now = Timestamp::now();
    let target = crate::trace::target(entrance, &all);
    if let Some(index) = target {
        look_into(client, &mut all[index], &mut KnownSecrets::new()).await;
    }
    let mut report = crate::trace::follow(entrance, &all, now);
    if let Some(index) = target {
        let conceal = |problem| all[index].secrets.conceal_in_problem(problem);
        report.problems = report.problems.into_iter().map(conceal).collect();
    }

    let hint =
        if entrance.is_local { crate::trace::unpublished(&all, entrance.port) } else { None };
    Ok((report, hint))
}

/// Examines the project of the container that a request reaches, since a reverse proxy only passes on
/// the errors of the services behind it. The hops are the containers on its way.
///
/// # Errors
/// The engine cannot be reached.
pub async fn examine_behind(
    client: &Client,
    entrance: &Entrance,
    failures: &Failures,
) -> Result<Report, ClientError> {
    let mut all = load_behind(client, entrance).await?;
    let Some(first) = crate::trace::target(entrance, &all) else { return Ok(Report::default()) };

    let project = all[first].project().map(str::to_owned);
    let mut ids = VecDeque::new();
    for (index, container) in all.iter_mut().enumerate() {
        let is_in_project = project.is_some() && container.project() == project.as_deref();
        if index == first || is_in_project {
            ids.push_back(container.inspect.id.clone());
            if container.is_running() {
                container.site_log = site_log(client, container, failures).await;
            }
        }
    }

    let mut report = examine_each(client, &mut all, ids).await?;
    follow_path(&mut report, &fronts::path(&all[first], &all));
    Ok(report)
}

/// Adds a hop for each container on the way. If none has a problem, their new log lines are quoted.
fn follow_path(report: &mut Report, stops: &[fronts::Stop<'_>]) {
    let has_problem = |report: &Report, container: &Container| {
        report
            .problems
            .iter()
            .any(|it| it.object.strip_prefix("container/") == Some(container.name()))
    };

    // A reverse proxy only repeats the error of its backend, so the deepest container's error counts.
    if !stops.iter().any(|stop| has_problem(report, stop.container)) {
        let deepest = || stops.iter().rev().map(|stop| stop.container);
        match deepest().find_map(errors::unknown) {
            Some(problem) => report.problems.push(problem),
            None => report.problems.extend(deepest().filter_map(errors::novel)),
        }
    }

    for fronts::Stop { container, caller } in stops {
        let state = if has_problem(report, container) { HopState::Failed } else { HopState::Ok };
        let name = container.name();
        let status = match container.status() {
            "exited" => "stopped",
            other => other,
        };
        match caller {
            None => report.hop("container", state, format!("{name} is {status}")),
            Some(caller) => report.hop(
                "backend",
                state,
                format!("{name}, behind {}, is {status}", caller.name()),
            ),
        }
    }
}

fn note_coverage(report: &mut Report, container: &Container) {
    STATE_CHECKS.iter().for_each(|what| report.check(what));
    if container.is_log_unreadable {
        report.skip(format!("the log of {}, which cannot be read", container.name()));
    } else {
        report.check("logs");
    }
    report.check("host names in settings");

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

/// Inspects the listed containers and reads their sockets, since any may be the peer of another.
async fn load(client: &Client, listed: &[Value]) -> Result<Vec<Container>, ClientError> {
    let mut all = inspect_all(client, listed).await?;
    for container in &mut all {
        read_sockets(client, container);
    }
    Ok(all)
}

/// Inspects the listed containers, but for those that have been removed since.
pub(crate) async fn inspect_all(
    client: &Client,
    listed: &[Value],
) -> Result<Vec<Container>, ClientError> {
    let is_local = matches!(client.endpoint, Endpoint::Unix(_));
    let mut requests = Vec::new();
    for entry in listed {
        requests.push(async move { client.containers().inspect(text(&entry["Id"])).await });
    }
    let mut answers =
        stream::iter(requests).buffered(if is_local { CONCURRENT_REQUESTS } else { 1 });

    let mut all = Vec::new();
    while let Some(answer) = answers.next().await {
        let mut inspect = match answer {
            Err(error) if error.is_not_found() => continue,
            other => other?,
        };
        let labels = &mut inspect.config.labels;
        let labeled_project = labels.get(crate::PROJECT_LABEL).cloned();
        if related::is_run_by_hand(|key| labels.contains_key(key)) {
            labels.retain(|key, _| key != crate::PROJECT_LABEL && key != crate::SERVICE_LABEL);
        }
        all.push(Container { inspect, labeled_project, ..Container::default() });
    }
    Ok(all)
}

/// Reads the log and the free space of a container that is examined. A mount of a dead NFS server
/// takes long, so those of other containers are left alone.
async fn look_into(client: &Client, container: &mut Container, known: &mut KnownSecrets) {
    container.secrets = match known.get(&container.labeled_project) {
        Some(secrets) => secrets.clone(),
        None => Secrets::read(client, container).await,
    };
    known.insert(container.labeled_project.clone(), container.secrets.clone());
    container.secrets.conceal_in_check(&mut container.inspect);

    if let Some(pid) = local_pid(client, &container.inspect) {
        let mounts = container.mounts();
        container.seen.measure(
            &container.inspect.id,
            pid,
            mounts.iter().map(|it| it.path.as_str()),
        );
    }
    let tail = log(client, &container.inspect.id, LOG_LINES, LogOptions::default()).await;
    container.is_log_unreadable = tail.is_none();
    container.seen.log = tail.unwrap_or_default();
    container.recent_log = recent_log(client, container, Timestamp::now()).await;
    container.script = unrunnable_script(client, container).await;

    if matches!(client.endpoint, Endpoint::Unix(_)) {
        let binds = container.inspect.mounts.iter().filter(|mount| mount.kind == "bind");
        let empty = binds.filter(|mount| is_empty_directory(mount.source.clone().into()));
        container.seen.empty_mounts = empty.map(|mount| mount.destination.clone()).collect();
    }
}

pub(crate) fn read_sockets(client: &Client, container: &mut Container) {
    if let Some(pid) = local_pid(client, &container.inspect) {
        container.seen = Observation::of_container(&container.inspect.id, pid, []);
    }
}

/// Returns the process of a container that runs, if its engine may be on this machine.
fn local_pid(client: &Client, inspect: &ContainerInspect) -> Option<u32> {
    let is_local = matches!(client.endpoint, Endpoint::Unix(_));
    u32::try_from(inspect.state.pid).ok().filter(|pid| *pid > 0 && is_local)
}

/// Returns the part of a log that bears on the present. A running container's older errors may have
/// been repaired. A failed container's error may be old, or from its previous run.
///
/// An unreadable log is empty here. [`look_into`] notes that for the report.
pub(crate) async fn recent_log(
    client: &Client,
    container: &Container,
    now: Timestamp,
) -> Vec<String> {
    let id = &container.inspect.id;
    if !container.is_running() || state::is_looping(container, now) {
        return log(client, id, FAILURE_LINES, LogOptions::default()).await.unwrap_or_default();
    }

    let horizon = Timestamp::from_nanos(now.nanos() - RECENT_S * NANOS_PER_S);
    log(client, id, RECENT_LINES, in_present_run(container, horizon)).await.unwrap_or_default()
}

/// Reads a running container's log at the times of failed requests, and before. An unreadable log is
/// empty.
async fn site_log(client: &Client, container: &Container, failures: &Failures) -> SiteLog {
    let horizon = Timestamp::from_nanos(i128::from(failures.horizon_s()) * NANOS_PER_S);
    let options = LogOptions { timestamps: true, ..in_present_run(container, horizon) };
    let lines = log(client, &container.inspect.id, COMPARED_LINES, options).await;
    SiteLog::new(&lines.unwrap_or_default(), failures)
}

/// Selects the log of a container's present run, from `horizon` on.
fn in_present_run(container: &Container, horizon: Timestamp) -> LogOptions {
    let start = Timestamp::parse(&container.inspect.state.started_at).unwrap_or(horizon);
    let nanos = start.max(horizon).nanos();
    let since = format!("{}.{:09}", nanos / NANOS_PER_S, nanos % NANOS_PER_S);
    LogOptions { since, ..LogOptions::default() }
}

/// Returns the end of a container's log, or `None` if the engine refuses it. If the stream breaks off,
/// the lines that have arrived are still evidence.
async fn log(client: &Client, id: &str, lines: usize, options: LogOptions) -> Option<Vec<String>> {
    let options = LogOptions { tail: lines.to_string(), ..options };
    let mut output = client.containers().logs(id, &options).await.ok()?;
    let mut bytes = Vec::new();
    while bytes.len() < LOG_BYTES_MAX
        && let Ok(Some((_, piece))) = output.next().await
    {
        bytes.extend_from_slice(&piece);
    }
    Some(log_lines(&bytes, lines))
}

/// Returns the path and the `#!` line of a command for which execve(2) answered ENOENT, as it does
/// when the file exists and its interpreter does not.
async fn unrunnable_script(client: &Client, container: &Container) -> Option<(String, String)> {
    let ContainerInspect { path: command, state, config, id, .. } = &container.inspect;
    // The runtime reports ENOENT in the state's error, and the init in the log's last line.
    let message = match container.seen.log.last() {
        Some(line) if state.error.is_empty() => line,
        _ => &state.error,
    };
    let is_missing = message.to_lowercase().contains("no such file") && message.contains(command);
    let is_from_program = !message.contains("exec") && !message.starts_with("init: ");
    if container.is_running() || !is_missing || is_from_program {
        return None;
    }

    let variables = container.variables();
    let search_path = variables.iter().find(|(name, _)| *name == "PATH").map_or("", |(_, it)| *it);
    let directories = match command.contains('/') {
        true => vec![config.working_dir.as_str()],
        false => search_path.split(':').take(SEARCH_PATH_MAX).collect(),
    };
    for directory in directories {
        let path = Path::new("/").join(directory).join(command);
        let path = PathBuf::from_iter(path.components()).display().to_string();
        if let Some(line) = interpreter_line(client, id, &path).await {
            return Some((path, line));
        }
    }
    None
}

/// Returns the `#!` line of a file in a container. A failed download gives `None`: most directories
/// of `PATH` lack the file, and the failed start is still reported without this detail.
async fn interpreter_line(client: &Client, id: &str, path: &str) -> Option<String> {
    let mut archive = client.containers().download(id, path).await.ok()?;
    let mut bytes = Vec::new();
    while bytes.len() < ARCHIVE_HEAD_BYTES
        && let Some(piece) = next_piece(&mut archive).await.ok()?
    {
        bytes.extend_from_slice(&piece);
    }

    // The file's content begins at a block, after one header or several.
    bytes.truncate(ARCHIVE_HEAD_BYTES);
    let block = bytes.chunks(TAR_BLOCK_BYTES).skip(1).find(|block| block.starts_with(b"#!"))?;
    let line = block.split(|byte| [b'\n', 0].contains(byte)).next()?;
    Some(String::from_utf8_lossy(line).into_owned())
}
