//! The servers' part of a release. Each attends every ticket, and the first to take it drives it.
//! Another goes on when the project's lock shows that this one has died.
//!
//! The driver is a process of its own, `isopod kube-project resume`, so a fault in it cannot end the
//! server. Its standard output and error go to the client, so it gets the server's log as its
//! standard input, which it does not need otherwise.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::os::fd::AsFd;
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use futures_util::stream::{self, FuturesUnordered};
use futures_util::{Stream, StreamExt};
use isopod_daemon::log;
use isopod_kube_client::{Client, Informer, Object, Query, Resource};
use tokio::io::{AsyncBufReadExt, AsyncRead, BufReader};
use tokio::process::{Child, Command};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use super::super::history::History;
use super::super::{Interrupted, lock, variables, warn};
use super::review::Committed;
use super::ticket::{self, Line, Ticket};
use super::{output, site};
use crate::Address;

/// `EX_TEMPFAIL` of sysexits.h: the driver has left the transaction open.
const INTERRUPTED: i32 = 75;
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The time for which a finished ticket waits for its client.
const OUTCOME_LIFETIME: Duration = Duration::from_secs(60);
const LINES_PER_WRITE_MAX: usize = 256;

/// The server that attends the tickets.
#[derive(Clone, Copy)]
pub struct Server<'a> {
    /// Its name among the servers.
    pub name: &'a str,
    /// Its data directory.
    pub data_dir: &'a Path,
    /// Its own kubeconfig.
    pub kubeconfig: &'a Path,
}

/// Drives the releases that clients hand over.
pub async fn run_releases(client: &Client, server: Server<'_>) -> Infallible {
    let migration = async {
        variables::migrate(client).await;
        std::future::pending().await
    };
    tokio::select! {
        never = migration => never,
        never = attend_tickets(client, server) => never,
    }
}

async fn attend_tickets(client: &Client, server: Server<'_>) -> Infallible {
    let query = Query {
        fields: format!("type={}", ticket::TYPE),
        ..Query::in_namespace(ticket::NAMESPACE)
    };
    let tickets = Informer::start(client, &Resource::SECRETS, query);
    let changed = Arc::new(Notify::new());
    let notifier = Arc::clone(&changed);
    tickets.on_change(move |_| notifier.notify_one());

    let mut attended = BTreeSet::new();
    let mut running = FuturesUnordered::new();
    let mut watched = FuturesUnordered::new();
    loop {
        for secret in tickets.list() {
            let Some(id) = secret.name().strip_prefix(ticket::NAME_PREFIX) else { continue };
            if attended.insert(id.to_owned()) {
                running.push(attend(client, server, id.to_owned()));
            }
        }
        tokio::select! {
            () = changed.notified() => {}
            Some((id, committed)) = running.next() => {
                attended.remove(&id);
                watched.extend(committed.map(|release| release.watch(client)));
            }
            Some(()) = watched.next() => {}
        }
    }
}

/// Takes one step for a ticket, and returns its ID after a pause, with the release that it has committed.
async fn attend(client: &Client, server: Server<'_>, id: String) -> (String, Option<Committed>) {
    let committed = advance(client, server, &id).await.unwrap_or_else(|error| {
        tracing::warn!(request = id, "cannot go on with a release: {error:#}");
        None
    });
    sleep(RETRY_DELAY).await;
    (id, committed)
}

async fn advance(client: &Client, server: Server<'_>, id: &str) -> Result<Option<Committed>> {
    let Some(ticket) = Ticket::read(client, id).await? else { return Ok(None) };
    if ticket.exit_code.is_some() {
        sleep(OUTCOME_LIFETIME).await;
        ticket::discard(client, id).await;
        return Ok(None);
    }
    if ticket.job.is_some() {
        super::data_job::attend(client, server.name, server.data_dir, id, &ticket).await?;
        return Ok(None);
    }
    if !ticket.is_taken {
        Ticket::update(client, id, |ticket| {
            ticket.is_taken = true;
            ticket.taker.get_or_insert_with(|| server.name.to_owned());
        })
        .await?;
    }

    let Some(Ticket { project, namespace, taker, .. }) = Ticket::read(client, id).await? else {
        return Ok(None);
    };
    if taker.is_none_or(|name| name == server.name) {
        lock::await_free(client, &project, &namespace).await?;
    } else {
        lock::await_abandoned(client, &project, &namespace).await?;
    }
    if Ticket::read(client, id).await?.is_none_or(|ticket| ticket.exit_code.is_some()) {
        return Ok(None);
    }

    tracing::info!(request = id, application = %project, namespace, "driving a release");
    let mut child = start_driver(server, &project, &namespace, id)?;

    let output = lines(child.stdout.take().expect("it was piped"), Line::Stdout);
    let errors = lines(child.stderr.take().expect("it was piped"), Line::Stderr);
    let mut batches = Box::pin(stream::select(output, errors).ready_chunks(LINES_PER_WRITE_MAX));
    while let Some(batch) = batches.next().await {
        // The release matters more than its output.
        if let Err(error) = Ticket::update(client, id, |ticket| ticket.append(&batch)).await {
            tracing::warn!(request = id, "cannot pass a release's output on: {error:#}");
        }
    }

    let code = child.wait().await?.code().filter(|code| *code != INTERRUPTED);
    tracing::info!(request = id, code, "the driver of a release has ended");
    let query = Address { namespace: Some(namespace), ..Address::default() }.query(&project);
    // The client deletes the ticket once that has an exit code.
    if code.is_some()
        && let Err(error) = keep_output(client, &project, &query, id).await
    {
        tracing::warn!(request = id, "the release's output is not kept: {error:#}");
    }
    Ticket::update(client, id, |ticket| ticket.exit_code = ticket.exit_code.or(code)).await?;

    let committed = Committed { project, query, request_id: id.to_owned(), time: Instant::now() };
    Ok((code == Some(0)).then_some(committed))
}

/// Starts `isopod kube-project resume`, with pipes for its output.
fn start_driver(server: Server<'_>, project: &str, namespace: &str, id: &str) -> Result<Child> {
    let mut command = Command::new("/proc/self/exe");
    command.arg0("isopod").args(["kube-project", "resume", "--cluster"]);
    command.arg("--kubeconfig").arg(server.kubeconfig);
    command.args([format!("--project-name={project}"), format!("--namespace={namespace}")]);
    command.arg("--").arg(id).env_remove("NOTIFY_SOCKET").kill_on_drop(true);
    log::pass_level_to(command.as_std_mut());
    command.stdin(std::io::stderr().as_fd().try_clone_to_owned()?);
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    command.spawn().context("cannot start its driver")
}

/// Copies a ticket's output to those of the project's releases.
async fn keep_output(client: &Client, project: &str, query: &Query, id: &str) -> Result<()> {
    let Some(ticket) = Ticket::read(client, id).await? else { return Ok(()) };
    output::keep(client, project, query, id, ticket.transcript()).await
}

/// Returns the lines of a child's pipe. A failed read ends them; the exit code has the outcome.
pub(super) fn lines(
    pipe: impl AsyncRead + Unpin,
    wrap: fn(String) -> Line,
) -> impl Stream<Item = Line> {
    stream::unfold(BufReader::new(pipe).split(b'\n'), move |mut pipe| async move {
        let bytes = pipe.next_segment().await.ok()??;
        Some((wrap(String::from_utf8_lossy(&bytes).into_owned()), pipe))
    })
}

/// The driver: finishes the transaction that a request has opened, if it is still open.
pub(crate) async fn resume(
    client: &Client,
    project: &str,
    query: &Query,
    request_id: &str,
) -> Result<()> {
    let server_log = std::io::stdin().as_fd().try_clone_to_owned()?;
    log::to_file(log::inherited_level(), server_log.into()).follow_requests();

    let work = async {
        let mut history = History::read(client, query).await?;
        let last = history.application.releases.last();
        if last.is_none_or(|release| release.request_id != request_id) {
            tracing::debug!(request = request_id, "the request's release is no longer the last");
            return Ok(());
        }
        site::finish(client, &mut history).await
    };

    match lock::hold_if_free(client, project, query, lock::SERVER_RELEASE, work).await {
        Ok(Some(())) => Ok(()),
        Ok(None) => {
            tracing::debug!(request = request_id, "another driver has the project's lock");
            Err(crate::Exit(INTERRUPTED).into())
        }
        Err(error) if Interrupted::is_cause_of(&error) || site::is_loss(&error) => {
            tracing::warn!(
                request = request_id,
                "a release was interrupted: {}",
                error.root_cause()
            );
            warn(format!("the server will continue the release: {}", error.root_cause()));
            Err(crate::Exit(INTERRUPTED).into())
        }
        Err(error) => Err(error),
    }
}
