//! `isopod cluster drain`: takes the pods and the local volumes off a node that runs.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use isopod_command::{Operands, Parsed, boolean, text};
use isopod_kube_client::Client;
use isopod_kube_operations::objects;
use isopod_kube_operations::transfer::plan::{Survey, is_up, uses};
use isopod_kube_operations::transfer::{DEPENDENCY_DEPTH, Kind, Transfer, evict};
use isopod_kube_types::Meta;
use isopod_kube_types::core::PodPhase;
use isopod_kube_types::lean::Pod;
use tokio::time::sleep;

use super::{
    FLAGS, Last, POLL_INTERVAL, ask, await_successors, await_users, follow, last_transfer,
    other_rows, preflight, print_plan, remote, report_volumes, stop_order, wait_timeout,
};
use crate::Action;
use crate::operations::{CONNECTION_FLAGS, block_on, connect, say};

/// The time after which a scheduled run that has not started is taken to be stuck.
const START_PATIENCE: Duration = Duration::from_secs(30);
const QUESTION: &str = "These pods are down for a moment. Drain it?";

pub(crate) static COMMAND: Action = Action {
    names: &["drain"],
    usage: "[OPTIONS] NODE",
    summary: "Move a node's pods and local volumes to the other nodes, and cordon it",
    details: "The volumes are copied to one other server while their pods run. The pods are then \
        stopped, the rest is copied, and they start there. The servers do that, and go on without \
        this command. The old data is kept. Other pods are evicted one at a time.",
    examples: &[
        ("drain a --dry-run", "Print the plan"),
        ("drain --host ssh://root@b a --to c", "Drain a, and give its volumes to c"),
    ],
    flags: &[
        CONNECTION_FLAGS,
        FLAGS,
        &[
            boolean(
                "force",
                'f',
                "Also stop the pods that cannot run elsewhere, and runs that do not end",
            ),
            text("to", ' ', "Server that gets the volumes (default: chosen by their pods' rules)"),
        ],
    ],
    operands: Operands::Exactly(1),
    run: |(), flags| block_on(run(&flags)),
    ..Action::DEFAULT
};

async fn run(flags: &Parsed) -> Result<()> {
    if let Some(host) = flags.get("host") {
        return remote::run(host, "drain", flags, &["force", "to"], QUESTION).await;
    }
    let client = &connect(flags)?;
    let name = &flags.operands[0];

    let last = match last_transfer(client, Kind::Drain, name).await? {
        Last::Ended(last) => last,
        Last::Running(_) if flags.on("dry-run") => {
            return say(&format!("{name} is being drained."));
        }
        Last::Running(running) => Some(finish_transfer(client, &running).await?),
    };

    let survey = Survey::read(client).await?;
    let node = survey.node(name).with_context(|| format!("the cluster has no node {name}"))?;
    ensure!(is_up(node), "{name} is not ready; if it is gone, run `isopod cluster replace {name}`");
    let mut inventory = survey.inventory(name);

    let mut rows = Vec::new();
    let mut transfer = None;
    if !inventory.volumes.is_empty() {
        ensure!(
            survey.is_running_server(name),
            "{name} has local volumes, and only a running server can send them: back it up, turn it \
             off, and run `isopod cluster replace {name}`"
        );
        let target = survey.target(name, &inventory, flags.get("to"))?;
        let claims = inventory.volumes.iter().map(|volume| volume.claim());
        rows.extend(claims.map(|claim| format!("copy\tclaim {claim}\tto {target}")));
        transfer = Some(Transfer::new(Kind::Drain, name, &target, inventory.volumes.clone()));
    }
    rows.extend(
        inventory.runs.iter().map(|pod| format!("await\tpod {}\ta scheduled run", pod.key())),
    );
    rows.extend(other_rows(&inventory));
    print_plan(&format!("Drain {name}:"), &rows)?;
    if flags.on("dry-run") {
        return Ok(());
    }
    ensure!(
        inventory.stuck_pods.is_empty() || flags.on("force"),
        "the pods that are marked STOP would stay down; --force accepts that"
    );
    ask(flags, QUESTION)?;

    let target = transfer.as_ref().map(|it| it.target.as_str());
    preflight::check(client, flags, &survey, &mut inventory, target).await?;
    let order = stop_order(client, &inventory.pods).await?;
    inventory.pods.sort_by_key(|pod| std::cmp::Reverse(order.depth(pod)));
    await_runs(client, flags, &inventory.runs).await?;

    // A pod that was not ready before, such as a finished migration, is not waited for.
    let (stateful, stateless): (Vec<_>, Vec<_>) =
        inventory.pods.iter().cloned().partition(|pod| uses(pod, &inventory.volumes));
    let ready = |pods: &[Pod]| Vec::from_iter(pods.iter().filter(|pod| pod.is_ready()).cloned());
    if let Some(mut transfer) = transfer {
        for pod in stateful.iter().filter(|pod| order.depth(pod) > 0) {
            let depth = order.depth(pod).to_string();
            match objects::patch(client, pod, |it| {
                it.metadata.annotations.insert(DEPENDENCY_DEPTH, depth)
            })
            .await
            {
                Err(error) if error.is_not_found() => {}
                marked => marked?,
            }
        }
        transfer.submit(client, last.as_ref()).await?;
        finish_transfer(client, &transfer).await?;
    }

    // Until here a failure returns the pods to this node, which must then take them.
    objects::patch(client, node, |node| node.spec.unschedulable = true).await?;
    await_successors(client, flags, &survey.pods, &ready(&stateful)).await?;
    let is_own = |it: &&Transfer| it.source == *name && it.failure.is_none();
    if let Some(done) = last.as_ref().filter(is_own).filter(|_| inventory.volumes.is_empty()) {
        await_users(client, flags, done).await?;
    }
    await_runs(client, flags, &Survey::read(client).await?.inventory(name).runs).await?;
    for pod in &stateless {
        remove(client, flags, pod).await?;
        await_successors(client, flags, &survey.pods, &ready(std::slice::from_ref(pod))).await?;
    }
    for (pod, _) in &inventory.stuck_pods {
        remove(client, flags, pod).await?;
    }

    let rest = Survey::read(client).await?.inventory(name);
    ensure!(
        rest.pods.is_empty() && rest.volumes.is_empty(),
        "{name} has got new pods or volumes meanwhile; it is cordoned now, so run this command again"
    );
    say(&format!("{name} is drained. `isopod kubectl uncordon {name}` lets it take pods again."))
}

/// Lets scheduled runs finish, since nothing would repeat them.
async fn await_runs(client: &Client, flags: &Parsed, runs: &[Pod]) -> Result<()> {
    let began = Instant::now();
    for pod in runs {
        let key = pod.key();
        say(&format!("Waiting for the scheduled run {key}"))?;
        while let Some(now) =
            objects::find::<Pod>(client, &key).await?.filter(|it| !it.is_terminal())
        {
            if now.is_in(PodPhase::Pending) && began.elapsed() > START_PATIENCE {
                remove(client, flags, pod).await?;
            } else if began.elapsed() > wait_timeout(flags) {
                ensure!(
                    flags.on("force"),
                    "the scheduled run {key} has not ended; raise --wait-timeout, or stop it with --force"
                );
                remove(client, flags, pod).await?;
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
        let directory = volume.source_path().trim_end_matches("/mount/data");
        say(&format!("The old copy stays on {} until you delete {directory}.", done.source))?;
    }
    Ok(done)
}

/// Evicts a pod as soon as its disruption budget allows it, and waits until it has ended.
async fn remove(client: &Client, flags: &Parsed, pod: &Pod) -> Result<()> {
    let key = pod.key();
    let deadline = Instant::now() + wait_timeout(flags);
    while !evict(client, pod).await? {
        ensure!(Instant::now() < deadline, "a disruption budget does not allow evicting {key}");
        sleep(POLL_INTERVAL * 4).await;
    }

    let deadline = Instant::now() + wait_timeout(flags);
    while objects::find::<Pod>(client, &key).await?.is_some_and(|now| now.uid() == pod.uid()) {
        ensure!(Instant::now() < deadline, "the pod {key} has not ended");
        sleep(POLL_INTERVAL).await;
    }
    say(&format!("Evicted {key}"))
}
