//! `isopod cluster drain` and `replace`: they plan, ask, and then watch the servers' work.

pub mod adopt;
mod backups;
pub mod drain;
mod images;
mod preflight;
mod projects;
mod recovery;
pub mod replace;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use isopod_app_move::Kind;
use isopod_app_move::transfer::plan::{HOSTNAME_LABEL, Inventory, Survey};
use isopod_app_move::transfer::{self, ProjectPaths, Transfer};
use isopod_command::output::sanitize;
use isopod_kube_client::{Client, Query};
use isopod_kube_operations::objects;
use isopod_kube_operations::relocation::StopOrder;
use isopod_kube_types::Meta;
use isopod_kube_types::lean::Pod;
use isopod_kube_workload::WORKLOAD_LABEL;
use isopod_kube_workload::extension::RUN_ONCE;
use tokio::time::sleep;

use super::console::{self, ask, print_plan, say};
pub use crate::compose::data::relocation::ServerProjects;
use crate::compose::data::{notice, relocation};

/// Each look lists pods, on servers that are busy starting them.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The tries of a read. The command runs for minutes, and must outlast an election.
const READ_ATTEMPTS: u32 = 10;

/// A request to take everything off a node.
pub struct Request {
    /// Its name.
    pub node: String,
    /// Whether only the plan is printed.
    pub is_dry_run: bool,
    /// Whether the user has agreed beforehand.
    pub is_confirmed: bool,
    /// Whether pods may be stopped that cannot run elsewhere.
    pub is_forced: bool,
    /// The time for an image to arrive, a run to end, or a pod to be ready.
    pub wait_timeout: Duration,
}

/// The last transfer, as a new command sees it.
enum Last {
    Ended(Option<Transfer>),
    /// The same command was interrupted, and the servers have gone on.
    Running(Transfer),
}

async fn last_transfer(client: &Client, kind: Kind, node: &str) -> Result<Last> {
    match Transfer::read(client).await? {
        Some(last) if !last.progress.phase.is_final() => {
            let verb = if last.kind == Kind::Drain { "drain" } else { "replace" };
            ensure!(
                last.kind == kind && last.source == node,
                "the volumes of {0} are being moved; `isopod cluster {verb} {0}` waits for the outcome",
                last.source
            );
            Ok(Last::Running(last))
        }
        ended => Ok(Last::Ended(ended)),
    }
}

/// Returns the rows of a plan for the pods, and for the volumes that do not move.
fn other_rows(inventory: &Inventory) -> Vec<String> {
    let restart = |pod: &Pod| format!("restart\tpod {}\ton another node", pod.key());
    let stop = |(pod, reason): &(Pod, &str)| format!("STOP\tpod {}\t{reason}", pod.key());
    let leave = |name| format!("LEAVE\tvolume {name}\tit is no bound volume of a local class");

    let mut rows = Vec::from_iter(inventory.pods.iter().map(restart));
    rows.extend(inventory.stuck_pods.iter().map(stop));
    rows.extend(inventory.fixed_volumes.iter().map(leave));
    rows
}

/// Returns the order in which pods stop. A damaged record of one project must not hold up a machine.
pub async fn stop_order(client: &Client, pods: &[Pod]) -> Result<StopOrder> {
    projects::stop_order(client, pods).await.or_else(|error| {
        say(&format!("The pods stop in no particular order: {error:#}"))?;
        Ok(StopOrder::default())
    })
}

/// Reports whether a drain or replacement is moving a project's directories.
pub(super) async fn is_transferring(
    client: &Client,
    project: &str,
    namespace: &str,
) -> Result<bool> {
    match Transfer::read(client).await {
        // A user who is confined to a namespace can never read the record.
        Err(transfer::Error::Api(error)) if error.code() == 403 => {
            notice::is_posted(client, project, namespace).await
        }
        read => Ok(read?.is_some_and(|it| moves_project(&it, project))),
    }
}

/// Returns the transfer that is moving a project's directories, if the user may read its record.
/// A guard must use [`is_transferring`].
pub(super) async fn transfer_of(client: &Client, project: &str) -> Result<Option<Transfer>> {
    match Transfer::read(client).await {
        Err(transfer::Error::Api(error)) if error.code() == 403 => Ok(None),
        read => Ok(read?.filter(|it| moves_project(it, project))),
    }
}

fn moves_project(transfer: &Transfer, project: &str) -> bool {
    let label = isopod_kube_workload::label_value(project);
    !transfer.progress.phase.is_final() && transfer.paths.iter().any(|it| it.project == label)
}

/// Waits for a transfer that another command has begun, and prints its outcome.
pub(super) async fn report(client: &Client, transfer: &Transfer) -> Result<()> {
    report_volumes(&follow(client, transfer).await?)
}

/// Prints a transfer's progress until it has ended. Fails if it was undone.
async fn follow(client: &Client, submitted: &Transfer) -> Result<Transfer> {
    let read = async || {
        let own = Transfer::read(client).await?.filter(|now| now.id == submitted.id);
        Ok(own.context("another command has replaced the record; run this one again"))
    };
    let transfer = console::follow(submitted.kind, read, |it| &it.progress).await?;

    if let Some(cause) = &transfer.progress.failure {
        let cause = Vec::from_iter(cause.lines().map(sanitize)).join("\n");
        bail!("{} keeps its volumes, with all their data: {cause}", transfer.source);
    }
    Ok(transfer)
}

/// The pods of a controller, some of which have left their node.
struct Replicas<'a> {
    /// One of those that left.
    pod: &'a Pod,
    /// The number that must be ready again.
    count: usize,
}

/// Waits until each controller of the pods that have `left` has as many ready pods as `before`.
async fn await_successors(
    client: &Client,
    request: &Request,
    before: &[Pod],
    left: &[Pod],
) -> Result<()> {
    let deadline = Instant::now() + request.wait_timeout;
    let has_left = |pod: &Pod| left.iter().any(|it| it.uid() == pod.uid());

    let mut controllers = BTreeMap::new();
    for pod in left.iter().filter(|pod| keeps_running(pod)) {
        let own = before.iter().filter(|it| owner(it) == owner(pod));
        let was_serving = |it: &Pod| it.is_active() && it.is_ready();
        let count = own.filter(|it| was_serving(it) || has_left(it)).count();
        controllers.insert(owner(pod), Replicas { pod, count });
    }

    for Replicas { pod, count } in controllers.into_values() {
        let namespace = pod.namespace();
        loop {
            let mut own: Vec<Pod> = list_pods(client, &Query::in_namespace(namespace)).await?;
            own.retain(|it| owner(it) == owner(pod) && it.is_active() && !has_left(it));
            if own.iter().filter(|it| it.is_ready()).count() >= count {
                break;
            }

            let name = own.iter().find(|it| !it.is_ready()).unwrap_or(pod).name();
            ensure!(
                Instant::now() < deadline,
                "the successor of {} is not ready; see `isopod explain -n {namespace} pod/{name}`",
                pod.name()
            );
            sleep(POLL_INTERVAL).await;
        }
    }
    Ok(())
}

/// Reports whether a pod can be waited for. One that runs once may have ended before it is seen.
fn keeps_running(pod: &Pod) -> bool {
    pod.controller().is_some_and(|it| it.kind != "Job") && pod.annotation(RUN_ONCE).is_none()
}

/// Waits until the pods that mount a transfer's volumes are ready. A command that was interrupted
/// no longer knows their predecessors.
async fn await_users(client: &Client, request: &Request, transfer: &Transfer) -> Result<()> {
    let deadline = Instant::now() + request.wait_timeout;
    let is_awaited = |pod: &&Pod| {
        let runs_once = pod.annotation(RUN_ONCE).is_some();
        pod.is_active() && transfer.is_used_by(pod) && !pod.is_ready() && !runs_once
    };

    loop {
        let pods: Vec<Pod> = list_pods(client, &Query::default()).await?;
        let Some(pod) = pods.iter().find(is_awaited) else { return Ok(()) };
        ensure!(
            Instant::now() < deadline,
            "the pod {1} is not ready; see `isopod explain -n {0} pod/{1}`",
            pod.namespace(),
            pod.name()
        );
        sleep(POLL_INTERVAL).await;
    }
}

async fn list_pods(client: &Client, query: &Query) -> Result<Vec<Pod>> {
    for _ in 1..READ_ATTEMPTS {
        match objects::list(client, query).await {
            Err(error) if matches!(error.code(), 0 | 500..) => sleep(POLL_INTERVAL).await,
            listed => return Ok(listed?),
        }
    }
    objects::list(client, query)
        .await
        .context("the cluster does not answer; run this command again")
}

/// Reports whether the servers are moving a node's data, and so stop pods on purpose.
pub(crate) async fn is_under_way(client: &Client) -> Result<bool> {
    Ok(Transfer::read(client).await?.is_some_and(|it| !it.progress.phase.is_final()))
}

/// Returns what a pod has in common with its successors. A service whose directories move gets
/// another ReplicaSet.
fn owner(pod: &Pod) -> Option<(&str, &str)> {
    let controller = pod.controller()?;
    Some((pod.namespace(), pod.label(WORKLOAD_LABEL).unwrap_or(&controller.uid)))
}

/// Returns the projects' directories that can leave a node, and adds rows for the others.
async fn movable_paths(
    client: &Client,
    survey: &Survey,
    name: &str,
    rows: &mut Vec<String>,
) -> Result<Vec<ProjectPaths>> {
    let hostname = survey.node(name).and_then(|node| node.label(HOSTNAME_LABEL));
    relocation::movable(client, hostname.unwrap_or(name), rows).await
}

fn report_volumes(transfer: &Transfer) -> Result<()> {
    for directory in transfer.directories() {
        say(&format!("{} now has {}.", transfer.target, directory.path.display()))?;
    }
    let claims = Vec::from_iter(transfer.volumes.iter().map(|volume| volume.claim().to_string()));
    if claims.is_empty() {
        return Ok(());
    }
    say(&format!("{} now has the volumes of {}.", transfer.target, claims.join(", ")))
}
