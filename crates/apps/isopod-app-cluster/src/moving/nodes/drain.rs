//! `isopod cluster drain`: takes the pods and the local volumes off a node that runs.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use http::Method;
use isopod_app_move::Kind;
use isopod_app_move::transfer::plan::{Inventory, Survey};
use isopod_app_move::transfer::{DEPENDENCY_DEPTH, Transfer};
use isopod_command::output::sanitize;
use isopod_kube_client::{Client, Key, Query};
use isopod_kube_operations::objects;
use isopod_kube_operations::relocation::{StopOrder, evict, is_up};
use isopod_kube_operations::routes::PREFIX;
use isopod_kube_types::Meta;
use isopod_kube_types::core::{Node, PodPhase};
use isopod_kube_types::lean::Pod;
use serde_json::Value;
use tokio::time::sleep;

use super::{
    Last, POLL_INTERVAL, Request, ask, await_successors, await_users, follow, last_transfer,
    list_pods, movable_paths, other_rows, owner, preflight, print_plan, report_volumes, say,
    stop_order,
};
use crate::compose::unmounted;

/// The time after which a scheduled run that has not started is taken to be stuck.
const START_PATIENCE: Duration = Duration::from_secs(30);
/// The question that follows the plan.
pub const QUESTION: &str = "These pods are down for a moment. Drain it?";
/// The annotation of a node that a drain has cordoned, and will open again. If the command is
/// killed, the next drain can tell this cordon from one that the user has set.
const BRIEF_CORDON: &str = "isopod.io/cordoned-by-drain";
/// The end of a provisioned volume's path. The directory above holds all of the volume's files.
const MOUNTED_DATA_SUFFIX: &str = "/mount/data";

struct Plan {
    survey: Survey,
    inventory: Inventory,
    /// Whether a pod has data outside its volumes.
    loses_data: bool,
    /// The servers' part, if the node has data.
    transfer: Option<Transfer>,
}

/// The pods of a node, by the step that moves them.
struct PodGroups {
    /// Pods with data, which the transfer stops.
    stateful: Vec<Pod>,
    /// Pods without data that depend on one with data, such as a web server. They move first.
    fronts: Vec<Pod>,
    /// The rest, which move last.
    others: Vec<Pod>,
}

/// Drains a node. `to` is the server for its volumes, if the user has named one.
pub async fn run(client: &Client, request: &Request, to: Option<&str>) -> Result<()> {
    let name = &request.node;
    let last = match last_transfer(client, Kind::Drain, name).await? {
        Last::Ended(last) => last,
        Last::Running(_) if request.is_dry_run => {
            return say(&format!("{name} is being drained."));
        }
        Last::Running(running) => Some(finish_transfer(client, &running).await?),
    };

    let Plan { survey, mut inventory, loses_data, transfer } = plan(client, name, to).await?;
    if request.is_dry_run {
        return Ok(());
    }
    ensure!(
        inventory.stuck_pods.is_empty() || request.is_forced,
        "the pods that are marked STOP would stay down; --force accepts that"
    );
    ensure!(
        !loses_data || request.is_forced,
        "the data that is marked LOSE would go with its pods; --force accepts that"
    );
    ask(QUESTION, request.is_confirmed)?;

    let target = transfer.as_ref().map(|it| it.target.as_str());
    preflight::check(client, request, &survey, &mut inventory, target).await?;
    let order = stop_order(client, &inventory.pods).await?;
    inventory.pods.sort_by_key(|pod| std::cmp::Reverse(order.depth(pod)));
    await_runs(client, request).await?;

    let PodGroups { stateful, fronts, others } = group_pods(&inventory, &order);
    if let Some(mut transfer) = transfer {
        move_fronts(client, request, &survey, &fronts).await?;
        mark_depths(client, &order, &stateful).await?;
        transfer.submit(client, last.as_ref()).await?;
        let finished = finish_transfer(client, &transfer).await;
        if finished.is_err() && survey.node(name).is_some_and(has_lasting_cordon) {
            say(&format!(
                "Warning: {name} was cordoned before the drain, so pods whose volumes stay there \
                 cannot start again until you run `isopod kubectl uncordon {name}`."
            ))?;
        }
        finished?;
    }

    // The lasting cordon comes only now, since a failed transfer restarts the pods on this node.
    edit_node(client, name, cordon_for_good).await?;
    await_successors(client, request, &survey.pods, &ready(&stateful)).await?;
    // If an earlier, interrupted drain has moved the data, the pods that use it may still be starting.
    if let Some(done) = &last
        && done.source == *name
        && done.progress.failure.is_none()
        && !inventory.has_data()
    {
        await_users(client, request, done).await?;
    }
    await_runs(client, request).await?;
    move_each(client, request, &survey, &others).await?;
    for (pod, _) in &inventory.stuck_pods {
        remove(client, request, pod).await?;
    }

    ensure_empty(client, request, &fronts).await?;
    say(&format!("{name} is drained. `isopod kubectl uncordon {name}` lets it take pods again."))
}

fn has_lasting_cordon(node: &Node) -> bool {
    node.spec.unschedulable && node.annotation(BRIEF_CORDON).is_none()
}

fn cordon_for_good(node: &mut Node) {
    node.spec.unschedulable = true;
    node.metadata.annotations.remove(BRIEF_CORDON);
}

fn group_pods(inventory: &Inventory, order: &StopOrder) -> PodGroups {
    let (stateful, stateless): (Vec<_>, Vec<_>) =
        inventory.pods.iter().cloned().partition(|pod| inventory.is_used_by(pod));
    let is_front = |pod: &Pod| {
        stateful
            .iter()
            .any(|it| it.namespace() == pod.namespace() && order.depth(it) < order.depth(pod))
    };
    let (fronts, others): (Vec<_>, Vec<_>) = stateless.into_iter().partition(is_front);
    PodGroups { stateful, fronts, others }
}

/// Evicts the replicas of the `fronts` that have spread back during a long copy, and fails if the
/// node has anything else.
async fn ensure_empty(client: &Client, request: &Request, fronts: &[Pod]) -> Result<()> {
    let name = &request.node;
    let survey = Survey::read(client).await?;
    let mut rest = survey.inventory(name);
    let has_returned = |pod: &mut Pod| fronts.iter().any(|it| owner(it) == owner(pod));
    let returned = Vec::from_iter(rest.pods.extract_if(.., has_returned));
    move_each(client, request, &survey, &returned).await?;
    ensure!(
        rest.pods.is_empty() && rest.volumes.is_empty(),
        "{name} has got new pods or volumes meanwhile; it is cordoned now, so run this command again"
    );
    Ok(())
}

/// Makes the plan, and prints it.
async fn plan(client: &Client, name: &str, to: Option<&str>) -> Result<Plan> {
    let mut survey = Survey::read(client).await?;
    let node = survey.node(name).with_context(|| format!("the cluster has no node {name}"))?;
    ensure!(is_up(node), "{name} is not ready; if it is gone, run `isopod cluster replace {name}`");

    let mut rows = Vec::new();
    if survey.is_running_server(name) {
        for paths in movable_paths(client, &survey, name, &mut rows).await? {
            survey.carry(paths);
        }
    }
    let inventory = survey.inventory(name);

    let mut transfer = None;
    if inventory.has_data() {
        ensure!(
            survey.is_running_server(name),
            "{name} has local volumes, and only a running server can send them: back it up, turn it \
             off, and run `isopod cluster replace {name}`"
        );
        let target = survey.target(name, &inventory, to)?;
        let new = transfer.insert(Transfer::new(Kind::Drain, name, &target, &inventory));
        rows.extend(
            new.volumes.iter().map(|it| format!("copy\tclaim {}\tto {target}", it.claim())),
        );
        rows.extend(
            new.directories().map(|it| format!("copy\tpath {}\tto {target}", it.path.display())),
        );
    }
    rows.extend(
        inventory.runs.iter().map(|pod| format!("await\tpod {}\ta scheduled run", pod.key())),
    );
    rows.extend(other_rows(&inventory));
    let restarts = |pod: &Value| inventory.pods.iter().any(|it| pod["metadata"]["uid"] == it.uid());
    let lost = Box::pin(unmounted::on_node(client, name, restarts)).await?;
    let loses_data = !lost.is_empty();
    rows.extend(
        lost.iter()
            .map(|(project, loss)| format!("LOSE\tdata of {project}\t{}", sanitize(&loss.text))),
    );
    print_plan(&format!("Drain {name}:"), &rows)?;
    Ok(Plan { survey, inventory, loses_data, transfer })
}

/// Moves the stateless dependents of the pods with data, while those still answer. The node is open
/// again afterwards, since the copy may take hours, and may fail.
async fn move_fronts(
    client: &Client,
    request: &Request,
    survey: &Survey,
    fronts: &[Pod],
) -> Result<()> {
    let close = |node: &mut Node| {
        if !fronts.is_empty() && !node.spec.unschedulable {
            node.spec.unschedulable = true;
            node.metadata.annotations.insert(BRIEF_CORDON, "true");
        }
    };
    let open = |node: &mut Node| {
        if node.metadata.annotations.remove(BRIEF_CORDON).is_some() {
            node.spec.unschedulable = false;
        }
    };

    edit_node(client, &request.node, close).await?;
    let moved = move_each(client, request, survey, fronts).await;
    let opened = edit_node(client, &request.node, open).await;
    moved.and(opened)
}

/// Evicts pods one at a time, each once the last one's successor is ready.
async fn move_each(
    client: &Client,
    request: &Request,
    survey: &Survey,
    pods: &[Pod],
) -> Result<()> {
    for pod in pods {
        remove(client, request, pod).await?;
        await_successors(client, request, &survey.pods, &ready(std::slice::from_ref(pod))).await?;
    }
    Ok(())
}

/// Returns the pods whose successors are waited for. One that was not ready before, such as a
/// finished migration, is not among them.
fn ready(pods: &[Pod]) -> Vec<Pod> {
    pods.iter().filter(|pod| pod.is_ready()).cloned().collect()
}

/// Tells the servers in which order to stop the pods.
async fn mark_depths(client: &Client, order: &StopOrder, pods: &[Pod]) -> Result<()> {
    for pod in pods.iter().filter(|pod| order.depth(pod) > 0) {
        let depth = order.depth(pod).to_string();
        let mark = |it: &mut Pod| it.metadata.annotations.insert(DEPENDENCY_DEPTH, depth);
        match objects::patch(client, pod, mark).await {
            Err(error) if error.is_not_found() => {}
            marked => marked?,
        }
    }
    Ok(())
}

async fn edit_node(client: &Client, name: &str, edit: impl FnOnce(&mut Node)) -> Result<()> {
    let node = objects::get(client, &Key::new("", name)).await?;
    Ok(objects::patch(client, &node, edit).await?)
}

/// Lets scheduled runs finish, since nothing would repeat them.
async fn await_runs(client: &Client, request: &Request) -> Result<()> {
    // A run may have begun since the plan was made.
    let runs = Survey::read(client).await?.inventory(&request.node).runs;

    let began = Instant::now();
    for pod in &runs {
        let key = pod.key();
        say(&format!("Waiting for the scheduled run {key}"))?;
        while let Some(now) =
            list_pods(client, &Query::named(&key)).await?.pop().filter(|it| !it.is_terminal())
        {
            if now.is_in(PodPhase::Pending) && began.elapsed() > START_PATIENCE {
                remove(client, request, pod).await?;
            } else if began.elapsed() > request.wait_timeout {
                ensure!(
                    request.is_forced,
                    "the scheduled run {key} has not ended; raise --wait-timeout, or stop it with --force"
                );
                remove(client, request, pod).await?;
            }
            sleep(POLL_INTERVAL).await;
        }
    }
    Ok(())
}

/// Follows a transfer to its end, and says where the old data is.
async fn finish_transfer(client: &Client, transfer: &Transfer) -> Result<Transfer> {
    let done = follow(client, transfer).await?;
    report_volumes(&done)?;
    for volume in &done.volumes {
        let directory = volume.source_path().trim_end_matches(MOUNTED_DATA_SUFFIX);
        say(&format!("The old copy stays on {} until you delete {directory}.", done.source))?;
    }
    if !done.paths.is_empty() {
        say(&format!("The old directories stay on {} too.", done.source))?;
    }

    // Earlier snapshots name the old copies, on which no pod starts.
    let route = format!("{PREFIX}snapshots/post-drain");
    if let Err(error) = client.send(Method::POST, &route, &Value::Null).await {
        say(&format!("Warning: run `isopod cluster snapshot save`, which has failed: {error}"))?;
    }
    Ok(done)
}

/// Evicts a pod as soon as its disruption budget allows it, and waits until it has ended.
async fn remove(client: &Client, request: &Request, pod: &Pod) -> Result<()> {
    let key = pod.key();
    let deadline = Instant::now() + request.wait_timeout;
    while !evict(client, pod).await? {
        ensure!(Instant::now() < deadline, "a disruption budget does not allow evicting {key}");
        sleep(POLL_INTERVAL).await;
    }

    let deadline = Instant::now() + request.wait_timeout;
    while list_pods(client, &Query::named(&key))
        .await?
        .pop()
        .is_some_and(|now| now.uid() == pod.uid())
    {
        ensure!(Instant::now() < deadline, "the pod {key} has not ended");
        sleep(POLL_INTERVAL).await;
    }
    say(&format!("Evicted {key}"))
}
