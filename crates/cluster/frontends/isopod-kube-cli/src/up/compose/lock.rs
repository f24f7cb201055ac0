//! The Lease that lets one command at a time change a project on a cluster.

use std::convert::Infallible;
use std::io::Write;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use isopod_client::api::apps::{self, Operation};
use isopod_command::output::{sanitize, stderr};
use isopod_kube_client::{Client, Object, Patch, Query, Resource, now_micro};
use isopod_kube_workload::object_name;
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::up::moving;

const RENEW_INTERVAL: Duration = Duration::from_secs(2);
/// The time without a renewal after which the holder counts as dead. The waiting client measures
/// it, so clocks need not agree.
const EXPIRY: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Fails while `isopod move` has the project.
pub(in crate::up) async fn ensure_not_moving(client: &Client, project: &str) -> Result<()> {
    ensure!(
        !moving::is_under_way(client, project).await?,
        "{project} is being moved; `isopod move --status` waits for the outcome"
    );
    Ok(())
}

/// Runs `work` with the project's lock. `command` is shown to those who wait for it.
pub(in crate::up) async fn hold<T>(
    client: &Client,
    project: &str,
    query: &Query,
    command: &str,
    work: impl Future<Output = Result<T>>,
) -> Result<T> {
    let lease = acquire(client, project, query, command).await?;
    let work = Box::pin(async {
        ensure_not_moving(client, project).await?;
        work.await
    });
    let Some(lease) = lease else { return work.await };

    let outcome = tokio::select! {
        outcome = work => outcome,
        Err(error) = renew(client, &lease) => Err(error),
    };
    // One that stays expires.
    let only_ours = json!({"preconditions": {"uid": lease.uid()}});
    client.delete(&Resource::LEASES, &lease.key(), &only_ours).await.ok();
    outcome
}

/// Returns `None` if the namespace is missing, or the user may not create Leases.
async fn acquire(
    client: &Client,
    project: &str,
    query: &Query,
    command: &str,
) -> Result<Option<Value>> {
    let author = apps::request(command, Operation::Lock).author;
    let wanted = json!({
        "apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
        "metadata": {"name": format!("{}--lock", object_name(project)), "namespace": query.namespace},
        "spec": {"holderIdentity": format!("`{command}` of {}", author.name),
            "leaseDurationSeconds": EXPIRY.as_secs(), "renewTime": now_micro()},
    });

    let mut seen: Option<(u64, Instant)> = None;
    loop {
        match client.create(&Resource::LEASES, &wanted).await {
            Ok(lease) => return Ok(Some(lease)),
            Err(error) if matches!(error.code(), 403 | 404) => return Ok(None),
            Err(error) if error.code() == 409 => {}
            Err(error) => return Err(error).context("cannot lock the project"),
        }

        let Some(held) = client.find(&Resource::LEASES, &wanted.key()).await? else { continue };
        if seen.is_none() {
            writeln!(stderr(), "Waiting for {}", sanitize(held["spec"]["holderIdentity"].text()))?;
        }
        seen = seen.filter(|(revision, _)| *revision == held.revision());
        let (_, since) = seen.get_or_insert_with(|| (held.revision(), Instant::now()));
        if since.elapsed() > EXPIRY {
            let version = &held["metadata"]["resourceVersion"];
            let unchanged = json!({"preconditions": {"resourceVersion": version}});
            client.delete(&Resource::LEASES, &held.key(), &unchanged).await.ok();
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Keeps a Lease, and fails once somebody else has taken it.
async fn renew(client: &Client, lease: &Value) -> Result<Infallible> {
    let path = Resource::LEASES.path(&lease.key());
    loop {
        sleep(RENEW_INTERVAL).await;
        let patch = json!({"metadata": {"uid": lease.uid()}, "spec": {"renewTime": now_micro()}});
        let renewed = client.patch(&path, Patch::Merge, &patch).await;
        if renewed.is_err_and(|error| matches!(error.code(), 404 | 409 | 422)) {
            bail!("this command was silent for too long, and has lost the project's lock");
        }
    }
}
