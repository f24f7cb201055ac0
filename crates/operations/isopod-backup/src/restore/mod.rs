//! `isopod restore`: plans without changing anything, asks if something would be lost, and acts.

pub(crate) mod application;
mod cluster;
mod containers;
mod copy;
mod dependencies;
mod dumps;
mod engine;
mod files;
pub(crate) mod grace;
mod health;
mod hold;
mod images;
mod kept;
mod keys;
mod links;
mod namespaces;
mod objects;
pub(crate) mod operation;
mod passwords;
mod plan;
mod reach;
mod release;
pub(crate) mod rollback;
mod secrets;
mod selection;
mod settings;
mod space;
mod transfer;
pub(crate) mod trials;
pub(crate) mod verify;

use std::collections::BTreeSet;
use std::io::IsTerminal;
use std::path::PathBuf;

use anyhow::{Context, Result, bail, ensure};
use isopod_client::api::apps;
use isopod_command::output::local_time;
use isopod_command::{Flag, Operands, Parsed, boolean, list, text};
use isopod_docker_types::Filters;
use isopod_restic::{Reader, Repository};
use serde::{Deserialize, Serialize};

use self::copy::Renaming;
pub(crate) use self::objects::engine_names;
pub(crate) use self::objects::saved as saved_objects;
use self::plan::{Outline, Plan};
use self::selection::Selection;
use crate::catalog::Backup;
use crate::commands::FROM_HOST;
use crate::engine::{Engine, PROJECT_LABEL, resolved};
use crate::manifest::Manifest;
use crate::output::{confirm, note, say, warn};
use crate::remote::{Invocation, Starter};
use crate::series::{self, Identity, Site};
use crate::settings::{MACHINE_FLAGS, REPOSITORY_FLAGS, Settings};
use crate::state::State;
use crate::{Action, catalog, places, remote, rootless};

const FLAGS: &[Flag] = &[
    boolean(
        "accept-damage",
        ' ',
        "Start containers and create objects even if their data lacks files",
    ),
    text("as", ' ', "Restore the project or the volume under this name, beside the original"),
    list("claim", ' ', "Restore only this claim, as NAMESPACE/NAME"),
    boolean("cluster", ' ', "Restore the --project on the cluster, wherever it was saved"),
    boolean("cluster-reset", ' ', "Of several servers, begin the cluster again with this one"),
    boolean("dry-run", ' ', "Print the plan, and change nothing"),
    FROM_HOST,
    boolean("ignore-space", ' ', "Go on even if a disk seems too full"),
    boolean(
        "keep-containers",
        ' ',
        "Keep containers that are of another release than the saved ones",
    ),
    text("kubeconfig", ' ', "Kubeconfig for --namespace and --claim (default: the server's)"),
    list("namespace", 'n', "Restore only this namespace, with its claims"),
    boolean("now", ' ', "Delete the replaced data at once, and keep nothing in the trash"),
    boolean(
        "online",
        ' ',
        "With --as, let the copy reach the outside, with the original's credentials",
    ),
    list("project", ' ', "Restore only this compose project, on the engine or the cluster"),
    boolean("rejoin", ' ', "Of several servers, restore this one without the cluster's state"),
    text("remote", ' ', "Restore on this SSH destination instead of this machine"),
    text("to", ' ', "With --as, the directory for the project's files and bind mounts"),
    list("volume", ' ', "Restore only this volume"),
    boolean("yes", 'y', "Replace data without asking"),
];

pub(crate) static COMMAND: Action = Action {
    names: &["restore"],
    usage: "[OPTIONS] [BACKUP]",
    summary: "Restore a backup, or a part of one",
    details: "It restores the newest backup unless one is named. It prints its plan, and asks before it replaces any data. A project returns to the saved release. With --namespace, objects that exist are left as they are. Restoring a whole cluster needs its server stopped; restoring a namespace or a claim needs it running.",
    examples: &[
        ("restore -r /mnt/backups -p password", "Restore everything on a new machine"),
        ("restore --project shop --dry-run", "See what restoring one compose project would do"),
        ("restore --volume shop_db 1a2b3c4d", "Bring one volume back to an earlier backup"),
        ("restore --project shop --as old --to /srv/old", "Run a copy beside the original"),
    ],
    flags: &[REPOSITORY_FLAGS, MACHINE_FLAGS, FLAGS],
    operands: Operands::AtMost(1),
    run: |starter, flags| run(&flags, starter),
    ..Action::DEFAULT
};

/// The things that all steps of a restore work with.
struct Session<'a> {
    settings: &'a Settings,
    repository: &'a Repository,
    reader: &'a Reader<'a>,
    engine: &'a Engine,
    manifest: &'a Manifest,
    /// The engine's data root.
    engine_root: PathBuf,
    options: Options,
}

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Options {
    is_dry_run: bool,
    /// Whether the manifest was renamed, to be restored beside the original.
    is_copy: bool,
    /// Whether a release worker runs it, which starts the project's containers itself.
    is_rollback: bool,
    keeps_containers: bool,
    accepts_damage: bool,
    ignores_space: bool,
    erases_now: bool,
}

/// The request for a restore, apart from the repository.
#[derive(Default)]
struct Order<'a> {
    selection: Selection,
    /// The backup's ID. The default is the newest one.
    backup: Option<&'a str>,
    from_host: Option<&'a str>,
    kubeconfig: Option<&'a str>,
    /// `--as`
    copy_name: Option<&'a str>,
    /// `--to`
    copy_directory: Option<&'a str>,
    is_online: bool,
    is_confirmed: bool,
    /// Whether the site's server may carry it out, since no flag concerns the repository or the machine.
    may_hand_over: bool,
    options: Options,
}

/// The backup to restore.
struct Source<'a> {
    backup: &'a Backup,
    /// Whether this machine has no data of its own, and so takes over from the backup's machine.
    is_new_machine: bool,
}

impl Session<'_> {
    /// Returns the same session for another manifest, such as a part of this one.
    fn with_manifest<'a>(&'a self, manifest: &'a Manifest) -> Session<'a> {
        let Self { settings, repository, reader, engine, options, .. } = *self;
        let engine_root = self.engine_root.clone();
        Session { settings, repository, reader, engine, manifest, engine_root, options }
    }
}

impl Options {
    fn from_flags(flags: &Parsed) -> Self {
        Self {
            is_dry_run: flags.on("dry-run"),
            is_copy: flags.given("as"),
            is_rollback: false,
            keeps_containers: flags.on("keep-containers"),
            accepts_damage: flags.on("accept-damage"),
            ignores_space: flags.on("ignore-space"),
            erases_now: flags.on("now"),
        }
    }

    /// A copy runs beside the original, and the `up` after a rollback must find the newest build.
    fn keeps_image_names(&self) -> bool {
        self.is_copy || self.is_rollback
    }
}

fn run(flags: &Parsed, starter: Option<Starter>) -> Result<()> {
    let settings = Settings::load(flags)?.with_starter(starter);
    let selection = Selection::from_flags(flags)?;
    if let Some(destination) = flags.get("remote") {
        let invocation = Invocation { words: remote_words(flags), ..Invocation::default() };
        return remote::run(destination, &invocation, &settings.open()?, None).result;
    }

    rootless::enter_for_engine(&settings);
    let mut own_settings = REPOSITORY_FLAGS.iter().chain(MACHINE_FLAGS);
    let order = Order {
        selection,
        backup: flags.operands.first().map(String::as_str),
        from_host: flags.get("from-host"),
        kubeconfig: flags.get("kubeconfig"),
        copy_name: flags.get("as"),
        copy_directory: flags.get("to"),
        is_online: flags.on("online"),
        is_confirmed: flags.on("yes"),
        may_hand_over: !settings.is_relayed() && !own_settings.any(|flag| flags.given(flag.long)),
        options: Options::from_flags(flags),
    };
    restore(&settings, order)
}

fn restore(settings: &Settings, mut order: Order<'_>) -> Result<()> {
    let options = order.options;
    // A scheduled backup must not save a machine that is half restored.
    let state = (!options.is_dry_run).then(State::lock).transpose()?;

    let repository = settings.open()?;
    let lock = settings.lock_to_read(&repository)?;
    let backups = catalog::list(&repository)?;
    let engine = Engine::connect(settings)?;
    if let Some(state) = &state
        && let Err(error) = trials::remove_abandoned(&engine, state)
    {
        warn(format!("{error:#}"));
    }

    let Source { backup, is_new_machine } = choose_source(&order, settings, &engine, &backups)?;
    if order.selection.is_everything() {
        order.selection.projects.extend(backup.project.clone());
    }
    if let Some(request) = operation::request_for(settings, &engine, &order, backup) {
        drop((state, lock));
        return operation::submit(&engine, request);
    }

    let time = local_time(backup.snapshot.time().seconds());
    note(format!("Backup {} of {}, taken {time}", backup.short_id(), backup.machine.host));

    let reader = repository.reader(&backup.snapshot)?;
    let whole = Session {
        settings,
        repository: &repository,
        reader: &reader,
        engine: &engine,
        manifest: &Manifest::read(&reader)?,
        engine_root: engine.data_root()?,
        options,
    };
    let request = application::Request {
        session: &whole,
        backup,
        backups: &backups,
        state: state.as_ref(),
        is_confirmed: order.is_confirmed,
    };
    if is_new_machine && !order.is_confirmed && !options.is_dry_run {
        confirm_take_over(&whole, &order.selection, backup)?;
    }
    let is_handled = request.run(&order.selection)?;
    if is_handled {
        return Ok(());
    }
    restore_selection(&request, &order, is_new_machine)
}

/// Chooses the backup, and refuses one that the user has not named and may not mean.
fn choose_source<'a>(
    order: &Order<'_>,
    settings: &Settings,
    engine: &Engine,
    backups: &'a [Backup],
) -> Result<Source<'a>> {
    let selection = &order.selection;
    let id = catalog::named_id(order.backup);
    let site = Site::of(engine)?;
    let choice = match (&selection.projects[..], id, order.from_host) {
        ([project], None, None) => {
            site.choose_for(backups, &Identity::of(settings, engine, project)?)?
        }
        (_, id, from_host) => site.choose(backups, id, from_host)?,
    };

    let is_new_machine = is_unused(settings, engine)?;
    if !is_new_machine {
        series::refuse_guess(backups, &choice)?;
    }
    if id.is_none() && order.from_host.is_none() && selection.is_everything() {
        series::refuse_own_if_reinstalled(backups, choice.backup, &site)?;
    }
    Ok(Source { backup: choice.backup, is_new_machine })
}

/// Plans and restores a selection that is no application of a cluster.
fn restore_selection(
    request: &application::Request<'_>,
    order: &Order<'_>,
    is_new_machine: bool,
) -> Result<()> {
    let selection = &order.selection;
    let application::Request { session: whole, backup, state, is_confirmed, .. } = *request;
    let saved = Manifest::read(whole.reader)?;
    let manifest = settings::split_shared_directories(whole.reader, saved, selection)?;
    let mut manifest = rename(selection.apply(manifest)?, order)?;
    if whole.settings.progress().has_data {
        // An interrupted attempt has restored it all, and a second one would undo later writes.
        manifest.data.clear();
        manifest.dumps.clear();
    }
    manifest.gaps.iter().for_each(|gap| warn(format!("the backup is incomplete: {gap}")));

    let lock =
        |state: &State| state.yield_to_releases(|| lock_applications(whole.engine, &manifest))?;
    let release_locks = state.map(lock).transpose()?;
    let session = whole.with_manifest(&manifest);

    let plan = Plan::new(&session, selection, order.kubeconfig)?;
    plan.outline.agree(session.options.is_dry_run || is_confirmed)?;
    let Some(state) = state else { return Ok(()) };
    whole.settings.record(|_| {})?;

    // A copy must not clear the mark of the original's unfinished restore.
    let parts =
        order.copy_name.map_or_else(|| selection.parts(), |it| [format!("copy/{it}")].into());
    state.begin_restore(&parts);
    // This goes first: after a failure the machine is in use, and a second attempt would refuse
    // another machine's backup.
    if is_new_machine {
        state.record_predecessor(&backup.machine.engine_id);
    }
    let mut failures = plan.run(&session, |is_whole| {
        if is_whole {
            state.end_restore(&parts);
            // Without this note, only a restore that is interrupted as well would write the data again.
            if let Err(error) = whole.settings.record(|progress| progress.has_data = true) {
                warn(format!("{error:#}"));
            }
        }
        state.unfinished_restore().into_iter().for_each(warn);
    })?;

    drop(release_locks);
    if !session.options.is_copy
        && let Err(error) = passwords::follow_data(whole, selection, !failures.is_empty())
    {
        failures.push(format!("{error:#}"));
    }

    for dump in dumps::not_loaded(&manifest) {
        let command = format!("isopod backup dump {} {}", dump.name, backup.short_id());
        let label = dump.label();
        if failures.is_empty() && dumps::is_redundant(&manifest, dump) {
            say(format!("The restored files make {label} unnecessary; `{command}` prints it."));
        } else {
            say(format!("{label} was not loaded; if it is needed, `{command}` prints it."));
        }
    }
    ensure!(failures.is_empty(), "the rest is restored, but:\n  {}", failures.join("\n  "));
    say(format!("Restored backup {}", backup.short_id()));
    Ok(())
}

/// Asks a person who restores a server's applications on another machine, and may only be trying the
/// backup. A script that does so is a recovery.
fn confirm_take_over(session: &Session<'_>, selection: &Selection, backup: &Backup) -> Result<()> {
    let engine = session.engine;
    let is_own = engine.run(engine.client.info())?.id == backup.machine.engine_id;
    if is_own || session.options.is_copy || !std::io::stdin().is_terminal() {
        return Ok(());
    }

    let is_selected =
        |name: &&String| selection.is_everything() || selection.projects.contains(name);
    let starts_any = selection.is_everything()
        || !selection.projects.is_empty()
        || !selection.namespaces.is_empty();
    let mut has_production = starts_any && session.manifest.cluster.is_some();
    for project in session.manifest.projects.keys().filter(is_selected) {
        has_production |= session.engine_record(project)?.application.is_guarded();
    }
    if !has_production {
        return Ok(());
    }
    note("To try a backup cut off from the outside, use `isopod site recover` or `restore --as`.");
    let host = &backup.machine.host;
    confirm(
        &format!("This machine will take orders and send mail as {host} does. Is {host} off?"),
        "",
    )
}

/// Returns whether the machine has no containers, volumes or claims.
fn is_unused(settings: &Settings, engine: &Engine) -> Result<bool> {
    let all = Filters::default();
    let containers = engine.run(engine.client.containers().list(true, &all))?;
    let volumes = engine.run(engine.client.volumes().list(&all))?;

    let storage = places::cluster_directory(settings, engine)?.join("storage");
    let has_claims = crate::directories::may_have_entries(&storage);
    Ok(containers.is_empty() && volumes.is_empty() && !has_claims)
}

/// Applies `--as` and `--to`.
fn rename(manifest: Manifest, order: &Order<'_>) -> Result<Manifest> {
    let selection = &order.selection;
    let directory = order.copy_directory.map(std::path::absolute).transpose()?.map(resolved);
    let Some(new_name) = order.copy_name else {
        ensure!(
            directory.is_none(),
            "--to needs --as; `isopod backup extract` restores files elsewhere"
        );
        ensure!(!order.is_online, "--online needs --as");
        return Ok(manifest);
    };
    let renaming = |old_name| Renaming {
        old_name,
        new_name,
        directory: directory.as_deref(),
        is_trial: false,
        is_online: order.is_online,
        keeps_networks: false,
    };

    match (&selection.projects[..], &selection.volumes[..], selection.has_cluster_part()) {
        ([project], [], false) => {
            let is_valid =
                |it: u8| it.is_ascii_lowercase() || it.is_ascii_digit() || b"-_".contains(&it);
            ensure!(
                new_name.starts_with(char::is_alphanumeric) && new_name.bytes().all(is_valid),
                "invalid project name {new_name:?}: use lowercase letters, digits, - and _"
            );
            ensure!(project != new_name, "--as must name another project than {project}");
            note("The copy has no published ports and no domains.");
            if !order.is_online {
                note("It has no route out, unless you pass --online.");
            }
            renaming(project).of_project(manifest)
        }
        ([], [volume], false) if directory.is_none() => {
            ensure!(volume != new_name, "--as must name another volume than {volume}");
            Ok(renaming(volume).of_volume(manifest))
        }
        _ => bail!("--as takes one --project, or one --volume without --to"),
    }
}

/// Locks the projects that the restore changes, so that no `up` or `rollback` runs meanwhile.
fn lock_applications(engine: &Engine, manifest: &Manifest) -> Result<Vec<apps::Lock>> {
    let containers = manifest.containers.iter().map(|container| &container.config.labels);
    let labels = containers.chain(manifest.volumes.iter().map(|volume| &volume.labels));
    let mut projects = BTreeSet::from_iter(labels.filter_map(|labels| labels.get(PROJECT_LABEL)));
    projects.extend(manifest.projects.keys());

    // A damaged record is left out, since the restore may be its cure.
    let known = engine.run(engine.client.apps().list_readable());
    let known = known.context("cannot list the applications, and so cannot lock them")?;
    // Each name is locked once, even if the remains of an interrupted restore repeat its record.
    projects.retain(|name| known.records.iter().any(|record| record.name == **name));

    let mut locks = Vec::new();
    for name in projects {
        let on_wait = |holder: &apps::Author| {
            note(format!("Waiting for `{}` of {}", holder.command, holder.name))
        };
        locks.extend(engine.run(engine.client.apps().lock(name, "restore", on_wait))?);
    }
    Ok(locks)
}

/// Returns the command line for the machine of `--remote`.
fn remote_words(flags: &Parsed) -> Vec<String> {
    let names = MACHINE_FLAGS.iter().chain(FLAGS).map(|flag| flag.long).chain(["retry-lock"]);
    let mut words = vec!["restore".to_owned()];
    for name in names.filter(|name| *name != "remote") {
        words.extend(flags.list(name).iter().map(|value| format!("--{name}={value}")));
    }
    words.push("--".to_owned());
    words.extend(flags.operands.iter().cloned());
    words
}
