//! A ticket that asks one server to save or restore a project's data.
//!
//! Only servers have the repository, and they need not all reach the nodes with the data. So the
//! holder of the project's lock asks them in turn, until one succeeds or has changed something.

use std::io::Write;
use std::path::Path;
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use futures_util::{StreamExt, stream};
use isopod_app_service::data::{Failure, UNCHANGED_CODE};
use isopod_kube_client::{Client, Query};
use isopod_kube_operations::objects;
use isopod_kube_operations::status::{Members, Role};
use isopod_kube_types::core::Pod;
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

use super::super::history::History;
use super::server::lines;
use super::ticket::{self, Line, Ticket};
use crate::Address;
use crate::console::stderr;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
const PICKUP_TIMEOUT: Duration = Duration::from_secs(20);
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(5);
/// A server that cannot write its ticket for so long ends the job.
const FENCE_TIMEOUT: Duration = Duration::from_secs(45);
/// A job without a heartbeat for so long has ended, since this is well over [`FENCE_TIMEOUT`].
const SILENCE_TIMEOUT: Duration = Duration::from_secs(120);
const LINES_PER_WRITE_MAX: usize = 256;
/// The exit code of a job that has none of its own. Unlike [`UNCHANGED_CODE`], it leaves open
/// whether data has changed.
const FAILURE_CODE: i32 = 1;

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct DataJob {
    server: String,
    action: Action,
    heartbeats: u64,
}

/// The work, with the ID of the backup that it reads.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Action {
    Save,
    Plan(String),
    Restore(String),
}

/// The standard output of a job, or its failure.
pub(super) type Answer = Result<String, Failure>;

/// Has a server do a job. If one with this ID is under way, as after the death of a driver, that is
/// followed instead.
pub(super) async fn run(
    client: &Client,
    project: &str,
    query: &Query,
    id: &str,
    action: &Action,
) -> Result<Answer> {
    if Ticket::read(client, id).await?.is_some() {
        match follow(client, id).await? {
            Err(Failure { may_have_changed: false, .. }) => {}
            answer => return Ok(answer),
        }
    }

    let mut causes = Vec::new();
    for server in servers(client, query).await? {
        let mut ticket = Ticket::new(project, query);
        ticket.concerns_data = true;
        ticket.job =
            Some(DataJob { server: server.clone(), action: action.clone(), heartbeats: 0 });
        ensure!(
            ticket.file(client, id).await?,
            "only an administrator of the cluster can save and restore data"
        );

        match follow(client, id).await? {
            Err(Failure { cause, may_have_changed: false }) => {
                causes.push(format!("server {server}: {cause}"))
            }
            answer => return Ok(answer),
        }
    }
    if causes.is_empty() {
        causes.push("no healthy server can save or restore the data".to_owned());
    }
    Ok(Err(Failure { cause: causes.join("\n"), may_have_changed: false }))
}

/// Returns the servers that are up. Those with the project's pods may need no SSH, and come first.
async fn servers(client: &Client, query: &Query) -> Result<Vec<String>> {
    let members = Members::fetch(client).await;
    let mut servers = members
        .context("--backup and --data need isopod's own servers, and an administrator")?
        .servers;
    servers.retain(|server| server.healthy && server.role != Role::Witness);

    let pods: Vec<Pod> = objects::list(client, query).await?;
    servers.sort_by_key(|server| pods.iter().all(|pod| pod.spec.node_name != server.name));
    Ok(servers.into_iter().map(|server| server.name).collect())
}

/// Prints a job's progress, and deletes its ticket at the end.
async fn follow(client: &Client, id: &str) -> Result<Answer> {
    let mut output = String::new();
    let mut failure = Failure::default();
    let mut line_count = 0;
    let mut seen_heartbeats = None;
    let mut seen_at = Instant::now();

    let code = loop {
        sleep(POLL_INTERVAL).await;
        let Some(ticket) = Ticket::read(client, id).await? else { break None };
        let (new, total) = ticket.lines_after(line_count);
        line_count = total;
        for line in new {
            match line {
                Line::Stdout(text) => output.extend([text, "\n"]),
                Line::Stderr(text) => {
                    // A closed stream must not hide the outcome.
                    if let Some(text) = failure.take_line(text) {
                        writeln!(stderr(), "{text}").ok();
                    }
                }
            }
        }

        let heartbeats = ticket.job.map(|job| job.heartbeats);
        if heartbeats != seen_heartbeats {
            seen_heartbeats = heartbeats;
            seen_at = Instant::now();
        }
        if ticket.exit_code.is_some() || seen_at.elapsed() > SILENCE_TIMEOUT {
            break ticket.exit_code;
        }
        if !ticket.is_taken && seen_at.elapsed() > PICKUP_TIMEOUT {
            Ticket::update(client, id, withdraw).await?;
        }
    };

    ticket::discard(client, id).await;
    Ok(if code == Some(0) { Ok(output) } else { Err(failure.with_code(code)) })
}

/// Ends a job that its server has not taken, so that the next server can be asked.
fn withdraw(ticket: &mut Ticket) {
    if !ticket.is_taken {
        ticket
            .append(&[Line::Stderr("isopod: it does not take the request; upgrade it".to_owned())]);
        ticket.exit_code = Some(UNCHANGED_CODE);
    }
}

/// Does a ticket's job, if it is for this server, whose data directory is `data_dir`.
pub(super) async fn attend(
    client: &Client,
    server: &str,
    data_dir: &Path,
    id: &str,
    ticket: &Ticket,
) -> Result<()> {
    let Some(job) = ticket.job.as_ref().filter(|job| job.server == server) else { return Ok(()) };

    // A ticket that is taken already is of a job that was interrupted on this server. That job
    // fails, like an unwanted one, and the sender decides whether to repeat it.
    let mut code = FAILURE_CODE;
    if !ticket.is_taken && is_wanted(client, ticket, job).await? {
        let is_own = |it: &Ticket| {
            it.exit_code.is_none() && it.job.as_ref().is_some_and(|job| job.server == server)
        };
        // The sender may withdraw the ticket at the same time, so the stored one decides.
        Ticket::update(client, id, |ticket| ticket.is_taken |= is_own(ticket)).await?;
        if !Ticket::read(client, id).await?.is_some_and(|it| is_own(&it) && it.is_taken) {
            return Ok(());
        }

        tracing::info!(request = id, application = %ticket.project, "saving or restoring data");
        code = perform(client, data_dir, id, ticket, job).await?;
    }
    Ticket::update(client, id, |ticket| ticket.exit_code = ticket.exit_code.or(Some(code))).await
}

/// Reports whether a job is still to be done. A ticket may outlive its sender, and must not
/// replace data once its transaction is over.
async fn is_wanted(client: &Client, ticket: &Ticket, job: &DataJob) -> Result<bool> {
    let Action::Restore(backup) = &job.action else { return Ok(true) };
    let address = Address { namespace: Some(ticket.namespace.clone()), ..Address::default() };
    let history = History::read(client, &address.query(&ticket.project)).await?;
    Ok(history.task.is_some_and(|task| task.restore_from.as_ref() == Some(backup)))
}

/// Returns the exit code of `isopod backup for-release`.
async fn perform(
    client: &Client,
    data_dir: &Path,
    id: &str,
    ticket: &Ticket,
    job: &DataJob,
) -> Result<i32> {
    let (verb, backup) = match &job.action {
        Action::Save => ("save", None),
        Action::Plan(backup) => ("plan", Some(backup)),
        Action::Restore(backup) => ("restore", Some(backup)),
    };
    let mut command = tokio::process::Command::new("/proc/self/exe");
    command.arg0("isopod").args(["backup", "for-release", "cluster"]).arg(data_dir);
    command
        .args([&ticket.namespace, verb, &ticket.project])
        .args(backup)
        .env_remove("NOTIFY_SOCKET");
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().context("cannot run `isopod backup`")?;

    // The child ends when its standard input closes, so it cannot outlive this function.
    let _lifeline = child.stdin.take();
    let output = lines(child.stdout.take().expect("it was piped"), Line::Stdout);
    let errors = lines(child.stderr.take().expect("it was piped"), Line::Stderr);
    let mut batches = Box::pin(stream::select(output, errors).ready_chunks(LINES_PER_WRITE_MAX));

    // A silent child yields an empty batch at each interval, which is reported as a heartbeat.
    while let Some(batch) =
        timeout(HEARTBEAT_INTERVAL, batches.next()).await.unwrap_or(Some(Vec::new()))
    {
        let reported = timeout(FENCE_TIMEOUT, report(client, id, &batch)).await;
        ensure!(reported == Ok(true), "the job has lost its ticket");
    }
    Ok(child.wait().await?.code().unwrap_or(FAILURE_CODE))
}

/// Adds output and a heartbeat to a ticket, and retries while the API is down. Returns whether
/// the ticket was found.
async fn report(client: &Client, id: &str, lines: &[Line]) -> bool {
    let exists = AtomicBool::new(false);
    let change = |ticket: &mut Ticket| {
        exists.store(true, Ordering::Relaxed);
        ticket.append(lines);
        if let Some(job) = &mut ticket.job {
            job.heartbeats += 1;
        }
    };
    while let Err(error) = Ticket::update(client, id, change).await {
        tracing::debug!(request = id, "cannot write the ticket yet: {error:#}");
        sleep(HEARTBEAT_INTERVAL).await;
    }
    exists.into_inner()
}
