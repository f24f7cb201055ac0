//! `isopod cluster replace`: removes a machine that is gone, and restores its volumes on this one.

use std::collections::BTreeSet;
use std::net::UdpSocket;

use anyhow::{Context, Result, ensure};
use isopod_base::times::Timestamp;
use isopod_command::output::ago;
use isopod_command::{Operands, Parsed, boolean, text};
use isopod_kube_client::Client;
use isopod_kube_operations::transfer::plan::{Inventory, Survey, is_up, uses};
use isopod_kube_operations::transfer::{Kind, Transfer, Volume};
use isopod_kube_types::Meta;
use isopod_kube_types::core::{Node, NodeAddressType};
use isopod_kube_types::lean::Pod;

use super::backups::Repository;
use super::{
    FLAGS, Last, ask, await_successors, await_users, follow, last_transfer, other_rows, preflight,
    print_plan, remote, report_volumes,
};
use crate::Action;
use crate::operations::{CONNECTION_FLAGS, block_on, connect, say};

const QUESTION: &str = "The writes since those backups are lost. Replace it?";

pub(crate) static COMMAND: Action = Action {
    names: &["replace"],
    usage: "[OPTIONS] NODE",
    summary: "Remove a machine that is gone, and restore its volumes from the latest backup",
    details: "Run it on the server that is to get the volumes, which needs the repository in its \
        /etc/isopod/backup.yaml. Nothing is removed before all volumes are restored. The servers \
        do the work, and go on without this command.",
    examples: &[
        ("replace a --dry-run", "Print the plan, with the age of each backup"),
        ("replace --host ssh://root@b a", "Replace a, and give its volumes to b"),
    ],
    flags: &[
        CONNECTION_FLAGS,
        FLAGS,
        &[
            boolean("allow-empty", ' ', "Give an empty volume to each claim that has no backup"),
            boolean(
                "force",
                'f',
                "Go on although a pod lacks room or its image on the other nodes",
            ),
            text(
                "backup",
                ' ',
                "ID of the backup to use (default: the newest that has each claim)",
            ),
        ],
    ],
    operands: Operands::Exactly(1),
    run: |(), flags| block_on(run(&flags)),
    ..Action::DEFAULT
};

/// The backup that fills a volume.
struct ChosenBackup {
    volume: Volume,
    time: Timestamp,
    /// Its ID and age, for the user.
    origin: String,
}

async fn run(flags: &Parsed) -> Result<()> {
    if let Some(host) = flags.get("host") {
        return remote::run(host, "replace", flags, &["allow-empty", "backup", "force"], QUESTION)
            .await;
    }
    let client = &connect(flags)?;
    let name = &flags.operands[0];

    let last = match last_transfer(client, Kind::Replace, name).await? {
        Last::Ended(last) => last,
        Last::Running(_) if flags.on("dry-run") => {
            return say(&format!("{name} is being replaced."));
        }
        Last::Running(running) => return resume(client, flags, &running).await,
    };

    let survey = Survey::read(client).await?;
    let mut inventory = survey.inventory(name);
    let member = survey.members.servers.iter().find(|server| server.name == *name);
    let node = survey.node(name);
    if node.is_none() && member.is_none() && inventory.volumes.is_empty() {
        let done = last.filter(|it| it.kind == Kind::Replace && it.source == *name);
        let done = done.with_context(|| format!("the cluster has nothing of a machine {name}"))?;
        return resume(client, flags, &done).await;
    }
    ensure!(
        !node.is_some_and(is_up) && !member.is_some_and(|server| server.healthy),
        "{name} is up, or was lost less than a minute ago; `isopod cluster drain {name}` moves \
         the volumes of a running server, and loses no write"
    );

    // Only this machine is known to have the repository's settings.
    let wanted = match inventory.volumes.is_empty() {
        true => None,
        false => {
            Some(own_node(&survey.nodes).context("run it on a server, or name one with --host")?)
        }
    };
    let target = survey.target(name, &inventory, wanted)?;

    let mut rows = Vec::from_iter(member.map(|_| format!("remove\tserver {name}")));
    rows.extend(node.map(|_| format!("remove\tnode {name}")));
    let chosen = choose_backups(flags, &survey, &mut inventory, &target, &mut rows)?;
    rows.extend(
        inventory.runs.iter().map(|pod| format!("fail\tpod {}\ta scheduled run", pod.key())),
    );
    rows.extend(other_rows(&inventory));
    print_plan(&format!("Replace {name}:"), &rows)?;
    let advice = advice_on_secrets(client, &survey, &chosen).await;
    advice.iter().try_for_each(|line| say(line))?;
    if flags.on("dry-run") {
        return Ok(());
    }
    ensure!(
        flags.on("allow-empty") || inventory.volumes.iter().all(|it| it.backup.is_some()),
        "no backup has the claims that are marked EMPTY; --allow-empty accepts that"
    );
    ask(flags, QUESTION)?;
    preflight::check(client, flags, &survey, &mut inventory, Some(&target)).await?;

    let mut transfer = Transfer::new(Kind::Replace, name, &target, inventory.volumes);
    transfer.submit(client, last.as_ref()).await?;
    finish_transfer(client, &transfer).await?;
    for ChosenBackup { volume, origin, .. } in &chosen {
        say(&format!("{} has its data from {origin}.", volume.claim()))?;
    }
    advice.iter().try_for_each(|line| say(line))?;

    // After five minutes a plain manifest's pod is terminating, and its successor waits for the volume.
    let was_evicted = |pod: &&Pod| {
        pod.spec.node_name == *name && pod.is_terminating() && uses(pod, &transfer.volumes)
    };
    inventory.pods.extend(survey.pods.iter().filter(was_evicted).cloned());
    await_successors(client, flags, &survey.pods, &inventory.pods).await
}

/// Gives each volume its backup, and its row of the plan.
fn choose_backups(
    flags: &Parsed,
    survey: &Survey,
    inventory: &mut Inventory,
    target: &str,
    rows: &mut Vec<String>,
) -> Result<Vec<ChosenBackup>> {
    let mut chosen = Vec::new();
    if inventory.volumes.is_empty() {
        return Ok(chosen);
    }

    let mut repository = Repository::open(flags.get("backup"), flags.on("allow-empty"))?;
    for volume in &mut inventory.volumes {
        let claim = volume.claim();
        let Some(backup) = repository.newest_with(volume, survey.claim_created(volume))? else {
            rows.push(format!("EMPTY\tclaim {claim}\ton {target}; no backup has it"));
            continue;
        };

        let age = ago(backup.time).to_lowercase();
        let origin = format!("backup {} of {}, {age}", backup.short_id(), backup.time.rfc3339());
        rows.push(format!("RESTORE\tclaim {claim}\ton {target}, from {origin}"));
        chosen.push(ChosenBackup { volume: volume.clone(), time: backup.time, origin });
        // A volume with a size has its room already.
        if volume.size_bytes.is_none() {
            volume.backup_bytes = repository.size_bytes(&backup, volume);
        }
        volume.backup = Some(backup.id);
    }
    Ok(chosen)
}

/// Returns advice for the projects whose secrets are newer than their restored data.
async fn advice_on_secrets(
    client: &Client,
    survey: &Survey,
    chosen: &[ChosenBackup],
) -> BTreeSet<String> {
    let mut advice = BTreeSet::new();
    for ChosenBackup { volume, time, .. } in chosen {
        let users = survey.pods.iter().filter(|pod| uses(pod, std::slice::from_ref(volume)));
        // A damaged record must not keep a machine from being replaced.
        match isopod_app_cluster::changed_secrets(client, &Vec::from_iter(users.cloned()), *time)
            .await
        {
            Ok(lines) => advice.extend(lines),
            Err(error) => advice.extend([format!("Changed secrets cannot be found: {error:#}")]),
        }
    }
    advice
}

/// Reports the outcome of a replacement whose command was interrupted.
async fn resume(client: &Client, flags: &Parsed, transfer: &Transfer) -> Result<()> {
    finish_transfer(client, transfer).await?;
    for volume in &transfer.volumes {
        let origin = volume.backup.as_ref().map(|id| format!("has its data from backup {id:.8}"));
        say(&format!("{} {}.", volume.claim(), origin.as_deref().unwrap_or("is empty")))?;
    }
    await_users(client, flags, transfer).await
}

async fn finish_transfer(client: &Client, transfer: &Transfer) -> Result<()> {
    let done = follow(client, transfer).await?;
    say(&format!(
        "{} has left the cluster. `isopod cluster add` joins a new machine.",
        done.source
    ))?;
    report_volumes(&done)
}

/// Returns the node that this machine is.
fn own_node(nodes: &[Node]) -> Option<&str> {
    let boot = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
    // Containers share the boot ID, and `ip_nonlocal_bind` lets any address be bound.
    let is_own = |node: &&Node| {
        let addresses = node.status.addresses.iter();
        let mut internal = addresses.filter(|it| it.r#type == Some(NodeAddressType::InternalIp));
        node.status.node_info.boot_id == boot.trim()
            && internal.any(|it| UdpSocket::bind((it.address.as_str(), 0)).is_ok())
    };
    nodes.iter().find(is_own).map(Meta::name)
}
