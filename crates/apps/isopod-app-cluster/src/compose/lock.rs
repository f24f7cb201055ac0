//! The Lease that lets one command at a time change a project on a cluster.

use std::cell::Cell;
use std::convert::Infallible;
use std::io::Write;
use std::task::Poll;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use isopod_base::Backoff;
use isopod_command::output::sanitize;
use isopod_kube_client::{Client, Key, Patch, Query, Resource, now_micro};
use isopod_kube_types::Json;
use isopod_kube_types::coordination::Lease;
use isopod_kube_workload::object_name;
use rustix::time::{ClockId, clock_gettime};
use serde_json::json;
use tokio::time::sleep;

use super::Interrupted;
use crate::console::{self, stderr};
use crate::moving;

/// Stands for the command while a server drives a release.
pub(super) const SERVER_RELEASE: &str = "a release on the server";

const RENEW_INTERVAL: Duration = Duration::from_secs(2);
/// The time without a renewal after which the holder counts as dead. Each side measures it, so
/// clocks need not agree.
const EXPIRY: Duration = Duration::from_secs(20);
const HANDOVER_TIME: Duration = Duration::from_secs(5);
/// The pauses while a client and a server wait for each other, which mostly takes a moment.
pub(super) const QUICK_POLLS: Backoff =
    Backoff::without_jitter(Duration::from_millis(5), Duration::from_millis(100));

/// The result of one try to take the lock.
enum Attempt {
    Taken(Box<Lease>),
    Busy,
    /// The namespace is missing, or the user may not create Leases.
    Unavailable,
}

/// Fails while `isopod move` has the project, or its data is being migrated.
pub(crate) async fn ensure_not_moving(
    client: &Client,
    project: &str,
    namespace: &str,
) -> Result<()> {
    ensure!(
        !moving::is_under_way(client, project, namespace).await?,
        "{project} is being moved; `isopod move --status` waits for the outcome"
    );
    super::copies::ensure_no_migration(client, project).await
}

/// Runs `work` with the project's lock. `command` is shown to those who wait for it.
pub(crate) async fn hold<T>(
    client: &Client,
    project: &str,
    query: &Query,
    command: &str,
    work: impl Future<Output = Result<T>>,
) -> Result<T> {
    let key = key(project, &query.namespace);
    let work = Box::pin(async {
        ensure_not_moving(client, project, &query.namespace).await?;
        work.await
    });

    let mut announced = None;
    loop {
        match try_to_take(client, &key, command).await? {
            Attempt::Taken(lease) => return keep(client, &lease, work).await,
            Attempt::Unavailable => return work.await,
            Attempt::Busy => {}
        }
        let holder = find(client, &key).await?.and_then(|lease| lease.spec.holder_identity);
        if let Some(holder) = holder.filter(|holder| announced.as_ref() != Some(holder)) {
            writeln!(stderr(), "Waiting for {}", sanitize(&holder))?;
            announced = Some(holder);
        }
        await_free(client, project, &query.namespace).await?;
        // A server that a release was handed to gets the lock first.
        sleep(RENEW_INTERVAL / 2).await;
    }
}

/// As [`hold`], but returns `None` if somebody else has the lock.
pub(super) async fn hold_if_free<T>(
    client: &Client,
    project: &str,
    query: &Query,
    command: &str,
    work: impl Future<Output = Result<T>>,
) -> Result<Option<T>> {
    let work = Box::pin(work);
    match try_to_take(client, &key(project, &query.namespace), command).await? {
        Attempt::Taken(lease) => keep(client, &lease, work).await.map(Some),
        Attempt::Unavailable => work.await.map(Some),
        Attempt::Busy => Ok(None),
    }
}

/// Waits until nobody has the lock, and breaks that of a holder who is dead.
pub(super) async fn await_free(client: &Client, project: &str, namespace: &str) -> Result<()> {
    poll_until_free(client, project, namespace, QUICK_POLLS).await
}

/// Like [`await_free`], for a stand-in: it leaves time for the lock to be handed over to another.
pub(super) async fn await_abandoned(client: &Client, project: &str, namespace: &str) -> Result<()> {
    let interval = RENEW_INTERVAL / 2;
    loop {
        let polls = Backoff::without_jitter(interval, interval);
        poll_until_free(client, project, namespace, polls).await?;
        sleep(HANDOVER_TIME).await;
        if find(client, &key(project, namespace)).await?.is_none() {
            return Ok(());
        }
    }
}

async fn poll_until_free(
    client: &Client,
    project: &str,
    namespace: &str,
    mut polls: Backoff,
) -> Result<()> {
    let key = key(project, namespace);
    let mut seen_revision = String::new();
    let mut seen_at = Instant::now();
    while let Some(lease) = find(client, &key).await? {
        let revision = lease.metadata.resource_version;
        if seen_revision != revision {
            seen_revision = revision;
            seen_at = Instant::now();
        } else if seen_at.elapsed() > EXPIRY {
            let unchanged = json!({"preconditions": {"resourceVersion": revision}});
            tracing::warn!(
                project,
                namespace,
                "breaking the lock of a holder that has gone silent"
            );
            // This fails if the holder is back, or another has broken the lock first.
            client.delete(&Resource::LEASES, &key, &unchanged).await.ok();
        }
        sleep(polls.next_wait()).await;
    }
    Ok(())
}

fn key(project: &str, namespace: &str) -> Key {
    Key::new(namespace, &format!("{}--lock", object_name(project)))
}

async fn find(client: &Client, key: &Key) -> Result<Option<Lease>> {
    Ok(client.find(&Resource::LEASES, key).await?.as_ref().map(Lease::from_json).transpose()?)
}

/// Describes the lock's holder to those who wait for it.
fn describe_holder(command: &str, author: &str) -> String {
    if command == SERVER_RELEASE {
        format!("{command} ({author})")
    } else {
        format!("`{command}` of {author}")
    }
}

async fn try_to_take(client: &Client, key: &Key, command: &str) -> Result<Attempt> {
    let author = console::requester(command).author;
    let mut lease = Lease::default();
    lease.metadata.name.clone_from(&key.name);
    lease.metadata.namespace.clone_from(&key.namespace);
    lease.spec.holder_identity = Some(describe_holder(command, &author.name));
    lease.spec.lease_duration_seconds = Some(EXPIRY.as_secs().cast_signed());

    match client.create(&Resource::LEASES, &lease.to_json()).await {
        Ok(created) => Ok(Attempt::Taken(Lease::from_json(&created)?.into())),
        Err(error) if matches!(error.code(), 403 | 404) => Ok(Attempt::Unavailable),
        Err(error) if error.is_conflict() => Ok(Attempt::Busy),
        Err(error) => Err(error).context("cannot lock the project"),
    }
}

/// Runs `work` for as long as the Lease is known to be ours, and then gives that up.
async fn keep<T>(
    client: &Client,
    lease: &Lease,
    mut work: impl Future<Output = Result<T>> + Unpin,
) -> Result<T> {
    let key = Key::new(&lease.metadata.namespace, &lease.metadata.name);
    let uid = &lease.metadata.uid;
    let renewed_at = Cell::new(uptime());

    // A laptop that wakes up must not take one more step: another driver may have gone on.
    let fenced = std::future::poll_fn(|context| match uptime() - renewed_at.get() > EXPIRY {
        true => Poll::Ready(Err(lost())),
        false => std::pin::Pin::new(&mut work).poll(context),
    });
    let outcome = tokio::select! {
        outcome = fenced => outcome,
        Err(error) = renew(client, &key, uid, &renewed_at) => Err(error),
    };

    // If the deletion fails, the Lease expires.
    client.delete(&Resource::LEASES, &key, &json!({"preconditions": {"uid": uid}})).await.ok();
    outcome
}

/// Keeps a Lease, and fails once somebody else has taken it.
async fn renew(
    client: &Client,
    key: &Key,
    uid: &str,
    renewed_at: &Cell<Duration>,
) -> Result<Infallible> {
    let path = Resource::LEASES.path(key);
    loop {
        sleep(RENEW_INTERVAL).await;
        let sent_at = uptime();
        let patch = json!({"metadata": {"uid": uid}, "spec": {"renewTime": now_micro()}});
        match client.patch(&path, Patch::Merge, &patch).await {
            Ok(_) => renewed_at.set(sent_at),
            Err(error) if matches!(error.code(), 404 | 409 | 422) => return Err(lost()),
            Err(error) => tracing::debug!(lease = %key.name, %error, "cannot renew the lock yet"),
        }
    }
}

fn lost() -> anyhow::Error {
    anyhow!("this command was silent for too long, and has lost the project's lock")
        .context(Interrupted)
}

/// Unlike [`Instant`], this clock runs while the machine is suspended.
fn uptime() -> Duration {
    Duration::try_from(clock_gettime(ClockId::Boottime)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_confined_user_is_refused_only_during_a_drain() {
        for is_draining in [false, true] {
            // Every request is forbidden but that for the project's notice.
            let client = crate::stand_in::client(move |request| {
                let is_for_notice = ["/team/configmaps", "shop--transfer"]
                    .iter()
                    .all(|it| request.target.contains(it));
                let items = Vec::from_iter(is_draining.then(|| json!({"metadata": {}})));
                (if is_for_notice { 200 } else { 403 }, items)
            });

            let query = Query::in_namespace("team");
            let outcome = hold(&client, "shop", &query, "up", async { Ok(()) }).await;
            assert_eq!(outcome.is_err(), is_draining, "{outcome:?}");
            if let Err(error) = outcome {
                assert!(error.to_string().starts_with("shop is being moved"), "{error:#}");
            }
        }
    }
}
