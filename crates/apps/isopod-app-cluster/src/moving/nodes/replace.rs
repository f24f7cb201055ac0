//! `isopod cluster replace`: removes a machine that is gone, and restores its volumes on this one.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use isopod_app_move::Kind;
use isopod_app_move::transfer::Transfer;
use isopod_app_move::transfer::plan::{Inventory, Survey, uses};
use isopod_base::times::Timestamp;
use isopod_command::output::ago;
use isopod_kube_client::Client;
use isopod_kube_operations::relocation::is_up;
use isopod_kube_types::Meta;
use isopod_kube_types::core::Node;
use isopod_kube_types::lean::Pod;
use isopod_kube_workload::extension::SINGLETON;

use super::backups::{Backup, Repository, SETTINGS};
use super::{
    Last, Request, ask, await_successors, await_users, follow, images, last_transfer,
    movable_paths, other_rows, preflight, print_plan, recovery, report_volumes, say,
};

/// The question that follows the plan.
pub const QUESTION: &str = "The writes since those backups are lost. Replace it?";

struct Plan {
    /// The server that gets the data.
    target: String,
    chosen: Vec<ChosenBackup>,
}

/// The backup that fills a volume.
struct ChosenBackup {
    /// The claim or the path.
    name: String,
    users: Vec<Pod>,
    time: Timestamp,
    id: String,
    /// Its ID and age, for the user.
    origin: String,
}

/// The backups that may fill the volumes.
#[derive(Clone, Copy)]
pub struct BackupChoice<'a> {
    /// The start of one backup's ID. Without it, each claim gets its newest.
    pub id: Option<&'a str>,
    /// Whether a claim without a backup gets an empty volume.
    pub allows_empty: bool,
}

/// Replaces a node.
pub async fn run(client: &Client, request: &Request, choice: BackupChoice<'_>) -> Result<()> {
    let name = &request.node;
    let last = match last_transfer(client, Kind::Replace, name).await? {
        Last::Ended(last) => last,
        Last::Running(_) if request.is_dry_run => {
            return say(&format!("{name} is being replaced."));
        }
        Last::Running(running) => return resume(client, request, &running).await,
    };

    let mut survey = Survey::read(client).await?;
    let mut rows = Vec::new();
    for paths in movable_paths(client, &survey, name, &mut rows).await? {
        survey.carry(paths);
    }
    let mut inventory = survey.inventory(name);
    let is_in_cluster = survey.node(name).is_some() || is_server(&survey, name);
    if !is_in_cluster && !inventory.has_data() {
        return run_without_machine(client, request, last, &rows).await;
    }
    ensure_down(&survey, name)?;

    let Plan { target, chosen } = plan(name, choice, &survey, &mut inventory, rows)?;
    let advice = advice_on_secrets(client, &chosen).await;
    advice.iter().try_for_each(|line| say(line))?;
    if request.is_dry_run {
        return Ok(());
    }

    let mut transfer = Transfer::new(Kind::Replace, name, &target, &inventory);
    check_risks(request, choice, &survey, &transfer)?;
    ask(QUESTION, request.is_confirmed)?;
    let backup_ids = chosen.iter().map(|it| it.id.as_str()).collect();
    images::restore_missing(client, &inventory.pods, &survey.nodes, &target, &backup_ids).await?;
    preflight::check(client, request, &survey, &mut inventory, Some(&target)).await?;

    transfer.submit(client, last.as_ref()).await?;
    finish_transfer(client, &transfer).await?;
    for ChosenBackup { name, origin, .. } in &chosen {
        say(&format!("{name} has its data from {origin}. Any later writes are lost."))?;
    }
    advice.iter().try_for_each(|line| say(line))?;

    // By default a pod tolerates an unreachable node for five minutes (DefaultTolerationSeconds).
    // After that it is terminating, and its successor waits for the volume.
    let was_evicted = |pod: &&Pod| {
        pod.spec.node_name == *name && pod.is_terminating() && transfer.is_used_by(pod)
    };
    inventory.pods.extend(survey.pods.iter().filter(was_evicted).cloned());
    await_successors(client, request, &survey.pods, &inventory.pods).await?;
    recovery::await_projects(client, request, &transfer, &inventory.pods).await
}

fn is_server(survey: &Survey, name: &str) -> bool {
    survey.members.servers.iter().any(|server| server.name == name)
}

/// Fails if the machine still answers, as a node or as a server.
fn ensure_down(survey: &Survey, name: &str) -> Result<()> {
    let is_node_up = survey.node(name).is_some_and(is_up);
    let is_server_up = survey.members.servers.iter().any(|it| it.name == name && it.healthy);
    ensure!(
        !is_node_up && !is_server_up,
        "{name} is up, or was lost less than a minute ago; `isopod cluster drain {name}` moves \
         the volumes of a running server, and loses no write"
    );
    Ok(())
}

/// Makes the plan, and prints it after the `rows` of the paths that cannot be restored.
fn plan(
    name: &str,
    choice: BackupChoice<'_>,
    survey: &Survey,
    inventory: &mut Inventory,
    mut rows: Vec<String>,
) -> Result<Plan> {
    // Only this machine is known to have the repository's settings.
    let wanted = if inventory.has_data() { Some(own_node(&survey.nodes)?) } else { None };
    let target = survey.target(name, inventory, wanted)?;

    if is_server(survey, name) {
        rows.push(format!("remove\tserver {name}"));
    }
    if survey.node(name).is_some() {
        rows.push(format!("remove\tnode {name}"));
    }
    let chosen = choose_backups(choice, survey, inventory, &target, &mut rows)?;
    rows.extend(
        inventory.runs.iter().map(|pod| format!("fail\tpod {}\ta scheduled run", pod.key())),
    );
    rows.extend(other_rows(inventory));
    for pod in singletons_on(survey, name) {
        let key = pod.key();
        rows.push(format!("TWICE\tpod {key}\tthis singleton may still run, unless {name} is off"));
    }

    print_plan(&format!("Replace {name}:"), &rows)?;
    Ok(Plan { target, chosen })
}

/// Fails if the plan has rows marked EMPTY or TWICE, and no flag accepts them.
fn check_risks(
    request: &Request,
    choice: BackupChoice<'_>,
    survey: &Survey,
    transfer: &Transfer,
) -> Result<()> {
    let name = &request.node;
    let has_all_backups = transfer.volumes.iter().all(|volume| volume.backup.is_some())
        && transfer.directories().all(|directory| directory.backup.is_some());
    ensure!(
        choice.allows_empty || has_all_backups,
        "no backup has the data that is marked EMPTY; --allow-empty accepts that"
    );
    ensure!(
        singletons_on(survey, name).is_empty() || request.is_forced,
        "the pods that are marked TWICE must run only once: turn {name} off, and confirm that with --force"
    );
    Ok(())
}

/// Handles a name of which the cluster has no node, no server and no data that can be restored.
/// `rows` are those of the paths that it has left behind.
async fn run_without_machine(
    client: &Client,
    request: &Request,
    last: Option<Transfer>,
    rows: &[String],
) -> Result<()> {
    let name = &request.node;
    if !rows.is_empty() {
        print_plan(&format!("Replace {name}:"), rows)?;
        anyhow::bail!(
            "these paths cannot be restored by this command: put them on this server with \
             `isopod backup extract`, and add --adopt"
        );
    }

    let done = last.filter(|it| it.kind == Kind::Replace && it.source == *name);
    let done = done.with_context(|| {
        format!("the cluster has no node, server or data of a machine named {name}")
    })?;
    resume(client, request, &done).await
}

/// Returns the singletons that may still run on a node. The controllers have deleted those that it
/// is known to have stopped.
fn singletons_on<'a>(survey: &'a Survey, node: &str) -> Vec<&'a Pod> {
    let on_node = survey.pods.iter().filter(|it| it.spec.node_name == node && !it.is_terminal());
    on_node.filter(|it| it.annotation(SINGLETON) == Some("true")).collect()
}

/// Gives each volume its backup, and its row of the plan.
fn choose_backups(
    choice: BackupChoice<'_>,
    survey: &Survey,
    inventory: &mut Inventory,
    target: &str,
    rows: &mut Vec<String>,
) -> Result<Vec<ChosenBackup>> {
    if !inventory.has_data() {
        return Ok(Vec::new());
    }
    let mut repository = Repository::open(SETTINGS.as_ref(), choice.id, choice.allows_empty)?;
    let mut restores = Restores { survey, target, rows, chosen: Vec::new() };

    for volume in &mut inventory.volumes {
        let path = volume.backup_path();
        // The backup may come from any node. If it is older than the claim, it holds the data of an
        // earlier claim with the same name.
        let created_s = survey.claim_created(volume).seconds();
        let backup = repository.newest_with(&path, |it| it.time.seconds() >= created_s)?;
        restores.add("claim", volume.claim().to_string(), backup.as_ref(), &|pod| {
            uses(pod, std::slice::from_ref(volume))
        });
        // The backup's size is needed only for a volume that has no size of its own.
        if volume.size_bytes.is_none()
            && let Some(backup) = &backup
        {
            volume.backup_bytes = repository.size_bytes(backup, &path);
        }
        volume.backup = backup.map(|it| it.id);
    }

    for paths in &mut inventory.paths {
        let project = paths.clone();
        for directory in &mut paths.directories {
            let path = directory.path.display().to_string();
            let backup =
                directory_backup(&mut repository, survey, choice, &project.hostname, &path)?;
            directory.backup_bytes =
                backup.as_ref().map_or(0, |it| repository.size_bytes(it, &path));
            restores.add("path", path, backup.as_ref(), &|pod| project.is_used_by(pod));
            directory.backup = backup.map(|it| it.id);
        }
    }
    Ok(restores.chosen)
}

/// The plan's rows for the data, and the backups that they name.
struct Restores<'a> {
    survey: &'a Survey,
    target: &'a str,
    rows: &'a mut Vec<String>,
    chosen: Vec<ChosenBackup>,
}

impl Restores<'_> {
    /// Adds a claim or a path, which is empty without a backup.
    fn add(
        &mut self,
        kind: &str,
        name: String,
        backup: Option<&Backup>,
        is_user: &dyn Fn(&Pod) -> bool,
    ) {
        let target = self.target;
        let Some(backup) = backup else {
            self.rows.push(format!("EMPTY\t{kind} {name}\ton {target}; no backup has it"));
            return;
        };

        let age = ago(backup.time).to_lowercase();
        let time = Timestamp::from_nanos(i128::from(backup.time.seconds()) * 1_000_000_000);
        let origin = format!("backup {} of {}, {age}", backup.short_id(), time.rfc3339());
        self.rows.push(format!("RESTORE\t{kind} {name}\ton {target}, from {origin}"));
        let users = self.survey.pods.iter().filter(|pod| is_user(pod)).cloned().collect();
        self.chosen.push(ChosenBackup {
            name,
            users,
            time: backup.time,
            id: backup.id.clone(),
            origin,
        });
    }
}

/// Returns the newest backup of a directory that the lost node has made.
fn directory_backup(
    repository: &mut Repository,
    survey: &Survey,
    choice: BackupChoice<'_>,
    node: &str,
    path: &str,
) -> Result<Option<Backup>> {
    let is_own = |backup: &Backup| backup.host.eq_ignore_ascii_case(node);
    // Another node may go on saving an old copy that it has at the same path.
    let is_of_a_node = |backup: &Backup| survey.node(&backup.host.to_lowercase()).is_some();
    let backup = repository.newest_with(path, |it| is_own(it) || !is_of_a_node(it))?;

    // A node keeps its name when its machine's hostname changes. So a backup from an unknown host
    // may be the lost node's, and only the user can tell.
    if let Some(unknown) = backup.as_ref().filter(|it| choice.id.is_none() && !is_own(it)) {
        anyhow::bail!(
            "the newest backup of {path} is from the host {}; if that is {node}, pass --backup {}, or else name another",
            unknown.host,
            unknown.short_id()
        );
    }
    Ok(backup)
}

/// Returns advice for the projects whose secrets are newer than their restored data.
async fn advice_on_secrets(client: &Client, chosen: &[ChosenBackup]) -> BTreeSet<String> {
    let mut advice = BTreeSet::new();
    for ChosenBackup { users, time, .. } in chosen {
        // A damaged record must not keep a machine from being replaced.
        match super::projects::changed_secrets(client, users, *time).await {
            Ok(lines) => advice.extend(lines),
            Err(error) => advice.extend([format!("Changed secrets cannot be found: {error:#}")]),
        }
    }
    advice
}

/// Reports the outcome of a replacement whose command was interrupted.
async fn resume(client: &Client, request: &Request, transfer: &Transfer) -> Result<()> {
    finish_transfer(client, transfer).await?;
    for volume in &transfer.volumes {
        let origin = volume
            .backup
            .as_ref()
            .map(|id| format!("has its data from backup {id:.8}. Any later writes are lost"));
        say(&format!("{} {}.", volume.claim(), origin.as_deref().unwrap_or("is empty")))?;
    }
    await_users(client, request, transfer).await?;
    recovery::await_projects(client, request, transfer, &[]).await
}

async fn finish_transfer(client: &Client, transfer: &Transfer) -> Result<()> {
    let done = follow(client, transfer).await?;
    say(&format!(
        "{} has left the cluster. `isopod cluster add` joins a new machine.",
        done.source
    ))?;
    report_volumes(&done)
}

/// Returns the name of the node that this machine is.
pub(super) fn own_node(nodes: &[Node]) -> Result<&str> {
    let own = crate::server::own_node(nodes);
    own.map(Meta::name).context("run it on a server, or name one with --host")
}
