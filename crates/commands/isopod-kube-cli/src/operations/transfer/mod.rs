//! `isopod cluster drain` and `replace`: they plan, ask, and then watch the servers' work.

mod backups;
mod drain;
mod preflight;
mod remote;
mod replace;

use std::collections::BTreeMap;
use std::io::{IsTerminal, Write};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
pub(super) use drain::COMMAND as DRAIN;
use isopod_command::output::{align, sanitize, stderr, stdout};
use isopod_command::{Flag, Parsed, boolean, text, typed};
use isopod_kube_client::{Client, Query};
use isopod_kube_operations::objects;
use isopod_kube_operations::relocation::StopOrder;
use isopod_kube_operations::transfer::plan::{Inventory, uses};
use isopod_kube_operations::transfer::{Kind, Phase, Transfer};
use isopod_kube_types::Meta;
use isopod_kube_types::lean::Pod;
use isopod_kube_workload::extension::RUN_ONCE;
pub(super) use replace::COMMAND as REPLACE;
use tokio::time::sleep;

use crate::operations::say;

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The time for which the command waits for a server that restarts.
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(300);

const FLAGS: &[Flag] = &[
    boolean("dry-run", ' ', "Print the plan, and change nothing"),
    text("host", 'H', "Run the command on the server ssh://USER@HOST"),
    typed(
        "wait-timeout",
        ' ',
        "uint16",
        "Seconds for an image to arrive, a run to end, or a pod to be ready",
    )
    .default("300"),
    boolean("yes", 'y', "Do not ask"),
];

/// The last transfer, as a new command sees it.
enum Last {
    Ended(Option<Transfer>),
    /// The same command was interrupted, and the servers have gone on.
    Running(Transfer),
}

async fn last_transfer(client: &Client, kind: Kind, node: &str) -> Result<Last> {
    match Transfer::read(client).await? {
        Some(last) if !last.phase.is_final() => {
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
pub(super) async fn stop_order(client: &Client, pods: &[Pod]) -> Result<StopOrder> {
    isopod_app_cluster::stop_order(client, pods).await.or_else(|error| {
        say(&format!("The pods stop in no particular order: {error:#}"))?;
        Ok(StopOrder::default())
    })
}

fn print_plan(title: &str, rows: &[String]) -> Result<()> {
    let clean = |row: &String| Vec::from_iter(row.split('\t').map(sanitize)).join("\t");
    let table = String::from_iter(rows.iter().map(|row| format!("  {}\n", clean(row))));
    Ok(write!(stdout(), "{title}\n{}", align(&table))?)
}

/// Fails unless the user agrees, or has passed `--yes`.
pub(super) fn ask(flags: &Parsed, question: &str) -> Result<()> {
    if flags.on("yes") {
        return Ok(());
    }
    ensure!(std::io::stdin().is_terminal(), "add --yes to go on without a terminal");

    write!(stderr(), "{question} [y/N] ")?;
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer).context("cannot read the answer")?;
    ensure!(matches!(answer.trim().to_lowercase().as_str(), "y" | "yes"), "nothing was changed");
    Ok(())
}

/// Prints a transfer's progress until it has ended. Fails if it was undone.
async fn follow(client: &Client, submitted: &Transfer) -> Result<Transfer> {
    let mut last_answer = Instant::now();
    let mut shown = (None, None);
    let transfer = loop {
        let now = match Transfer::read(client).await {
            Err(_) if last_answer.elapsed() < OUTAGE_TIMEOUT => {
                sleep(POLL_INTERVAL * 4).await;
                continue;
            }
            read => read.context("the servers go on when they are back; run this command again")?,
        };
        let now = now.filter(|now| now.id == submitted.id);
        let now = now.context("another command has replaced the record; run this one again")?;
        last_answer = Instant::now();
        if now.phase.is_final() {
            break now;
        }

        if shown.0 != Some(now.phase) {
            writeln!(stderr(), "{}", describe(&now))?;
        }
        if let Some(obstacle) = now.obstacle.as_ref().filter(|_| now.obstacle != shown.1) {
            writeln!(stderr(), "warning: the server keeps trying: {}", sanitize(obstacle))?;
        }
        shown = (Some(now.phase), now.obstacle);
        sleep(POLL_INTERVAL).await;
    };

    transfer.notes.iter().try_for_each(|note| writeln!(stderr(), "{}", sanitize(note)))?;
    if let Some(cause) = &transfer.failure {
        let cause = Vec::from_iter(cause.lines().map(sanitize)).join("\n");
        bail!("{} keeps its volumes, with all their data: {cause}", transfer.source);
    }
    Ok(transfer)
}

fn describe(Transfer { phase, kind, source, target, .. }: &Transfer) -> String {
    match (phase, kind) {
        (Phase::Preparing, _) => format!("Waiting for {target} to create the volumes"),
        (Phase::Copying, Kind::Drain) => "Copying the volumes while their pods run".into(),
        (Phase::Copying, Kind::Replace) => "Restoring the volumes".into(),
        (Phase::Detaching, _) => format!("Taking the claims from {source}"),
        (Phase::Stopping, Kind::Drain) => "Stopping the pods that use them".into(),
        (Phase::Stopping, Kind::Replace) => format!("Removing {source} from the cluster"),
        (Phase::Finishing, _) => "Copying the rest".into(),
        (Phase::Attaching | Phase::Done, _) => format!("Giving the claims to {target}"),
        (Phase::Returning | Phase::Failed, _) => format!("Giving the claims back to {source}"),
        (Phase::Discarding, _) => "Removing the copies".into(),
    }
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
    flags: &Parsed,
    before: &[Pod],
    left: &[Pod],
) -> Result<()> {
    let deadline = Instant::now() + wait_timeout(flags);
    let has_left = |pod: &Pod| left.iter().any(|it| it.uid() == pod.uid());

    let mut controllers = BTreeMap::new();
    // A pod that runs once may have ended before it is seen.
    let keeps_running = |pod: &&Pod| {
        pod.controller().is_some_and(|it| it.kind != "Job") && pod.annotation(RUN_ONCE).is_none()
    };
    for pod in left.iter().filter(keeps_running) {
        let own = before.iter().filter(|it| owner(it) == owner(pod));
        let count = own.filter(|it| it.is_active() && it.is_ready() || has_left(it)).count();
        controllers.insert(owner(pod), Replicas { pod, count });
    }

    for Replicas { pod, count } in controllers.into_values() {
        let namespace = pod.namespace();
        loop {
            let mut own: Vec<Pod> = objects::list(client, &Query::in_namespace(namespace)).await?;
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

/// Waits until the pods that mount a transfer's volumes are ready. A command that was interrupted
/// no longer knows their predecessors.
async fn await_users(client: &Client, flags: &Parsed, transfer: &Transfer) -> Result<()> {
    let deadline = Instant::now() + wait_timeout(flags);
    let is_awaited = |pod: &&Pod| {
        let runs_once = pod.annotation(RUN_ONCE).is_some();
        pod.is_active() && uses(pod, &transfer.volumes) && !pod.is_ready() && !runs_once
    };

    loop {
        let pods: Vec<Pod> = objects::list(client, &Query::default()).await?;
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

fn owner(pod: &Pod) -> Option<&str> {
    pod.controller().map(|owner| owner.uid.as_str())
}

fn wait_timeout(flags: &Parsed) -> Duration {
    Duration::from_secs(flags.int("wait-timeout").unwrap_or(300).unsigned_abs())
}

fn report_volumes(transfer: &Transfer) -> Result<()> {
    let claims = Vec::from_iter(transfer.volumes.iter().map(|volume| volume.claim().to_string()));
    if claims.is_empty() {
        return Ok(());
    }
    say(&format!("{} now has the volumes of {}.", transfer.target, claims.join(", ")))
}
