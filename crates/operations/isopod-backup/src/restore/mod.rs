//! `isopod restore`: plans without changing anything, asks if something would be lost, and acts.

mod cluster;
mod containers;
mod engine;
mod files;
mod mounts;
mod moved;
mod namespaces;
mod objects;
mod selection;

use std::io::{IsTerminal, Write};
use std::path::PathBuf;

use anyhow::{Context, Result, bail, ensure};
use isopod_command::output::local_time;
use isopod_command::{Flag, Operands, Parsed, boolean, list, text};
use isopod_restic::{Reader, Repository};

use self::cluster::ClusterPlan;
use self::engine::EnginePlan;
use self::selection::Selection;
use crate::commands::FROM_HOST;
use crate::engine::{Engine, resolved};
use crate::manifest::Manifest;
use crate::output::{note, say, warn};
use crate::remote::Starter;
use crate::settings::{MACHINE_FLAGS, REPOSITORY_FLAGS, Settings};
use crate::state::{State, data_root};
use crate::{Action, catalog, remote};

const FLAGS: &[Flag] = &[
    list("claim", ' ', "Restore only this claim, as NAMESPACE/NAME"),
    boolean("cluster-reset", ' ', "Of several servers, begin the cluster again with this one"),
    boolean("dry-run", ' ', "Print the plan, and change nothing"),
    FROM_HOST,
    text("kubeconfig", ' ', "Kubeconfig for --namespace and --claim (default: the server's)"),
    list("namespace", 'n', "Restore only this namespace, with its claims"),
    list("project", ' ', "Restore only this compose project of the engine"),
    boolean("rejoin", ' ', "Of several servers, restore this one without the cluster's state"),
    text("remote", ' ', "Restore on this SSH destination instead of this machine"),
    list("volume", ' ', "Restore only this volume"),
    boolean("yes", 'y', "Replace data without asking"),
];

pub(crate) static COMMAND: Action = Action {
    names: &["restore"],
    usage: "[OPTIONS] [BACKUP]",
    summary: "Restore a backup, or a part of one",
    details: "It restores the newest backup unless one is named. It prints its plan, and asks before it replaces any data. Containers and Kubernetes objects that exist are left as they are. Restoring a whole cluster needs its server stopped; restoring a namespace or a claim needs it running.",
    examples: &[
        ("restore -r /mnt/backups -p password", "Restore everything on a new machine"),
        ("restore --project shop --dry-run", "See what restoring one compose project would do"),
        ("restore --volume shop_db 1a2b3c4d", "Bring one volume back to an earlier backup"),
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
}

/// The plan, in words.
#[derive(Default)]
struct Outline {
    steps: Vec<String>,
    /// Whether a step loses something that exists now.
    is_destructive: bool,
    /// The reasons for which the plan cannot be carried out.
    obstacles: Vec<String>,
    /// The data that equals the backup. A restore that was killed may have left the old beside it.
    kept: Vec<PathBuf>,
}

impl Outline {
    fn step(&mut self, verb: &str, what: impl AsRef<str>) {
        self.steps.push(format!("{verb:<8} {}", what.as_ref()));
    }

    fn replace(&mut self, what: impl AsRef<str>) {
        self.is_destructive = true;
        self.step("REPLACE", what);
    }
}

fn run(flags: &Parsed, starter: Option<Starter>) -> Result<()> {
    let settings = Settings::load(flags)?.with_starter(starter);
    let selection = Selection::from_flags(flags)?;
    if let Some(destination) = flags.get("remote") {
        return remote::run(destination, &remote_words(flags), None, &settings.open()?).result;
    }

    let is_dry_run = flags.on("dry-run");
    // A scheduled backup must not save a machine that is half restored.
    let state = (!is_dry_run).then(State::lock).transpose()?;

    let repository = settings.open()?;
    let _lock = settings.lock_to_read(&repository)?;
    let backups = catalog::list(&repository)?;
    let id = catalog::named_id(flags.operands.first());
    let backup = catalog::choose(&backups, id, flags.get("from-host"), &catalog::host_name())?;
    let engine = Engine::connect(&settings)?;
    if id.is_none() && selection.is_everything() {
        catalog::refuse_own_if_reinstalled(&backups, backup, &engine.info()?.id)?;
    }
    let time = local_time(backup.snapshot.time().seconds());
    note(format!("Backup {} of {}, taken {time}", backup.short_id(), backup.machine.host));

    let reader = repository.reader(&backup.snapshot)?;
    let manifest = Manifest::read(&reader)?;
    moved::check(&reader, &manifest, flags.list("project"))?;
    let manifest = selection.apply(manifest)?;
    manifest.gaps.iter().for_each(|gap| warn(format!("the backup is incomplete: {gap}")));

    let session = Session {
        settings: &settings,
        repository: &repository,
        reader: &reader,
        engine: &engine,
        manifest: &manifest,
    };

    let mut outline = Outline::default();
    let engine_plan = EnginePlan::new(&session, &selection, &mut outline)?;
    let cluster_plan =
        ClusterPlan::new(&session, &selection, flags.get("kubeconfig"), &mut outline)?;
    let engine_root = resolved(engine.info()?.docker_root_dir);
    files::check_data_roots(&manifest, &engine_root, &resolved(data_root()), &mut outline);
    manifest.distant.iter().for_each(|distant| outline.step("note", distant.advice()));
    outline.steps.iter().for_each(say);
    ensure!(
        outline.obstacles.is_empty(),
        "nothing was changed:\n  {}",
        outline.obstacles.join("\n  ")
    );
    let Some(state) = state else { return Ok(()) };
    if outline.is_destructive && !flags.on("yes") {
        confirm()?;
    }

    // Nothing starts before all data is in place, or it might begin with an empty database.
    let parts = selection.parts();
    state.begin_restore(&parts);
    outline.kept.iter().try_for_each(|target| isopod_restic::remove_stage(target))?;
    engine_plan.restore_data(&session)?;
    let mut failures = cluster_plan.run(&session).with_context(|| engine_plan.unfinished())?;
    state.end_restore(&parts);
    state.unfinished_restore().into_iter().for_each(warn);
    failures.extend(engine_plan.start_containers(&session));

    for dump in &manifest.dumps {
        let command = format!("isopod backup dump {} {}", dump.name, backup.short_id());
        say(format!("A dump was not loaded; if it is needed, `{command}` prints it."));
    }
    ensure!(failures.is_empty(), "the data is restored, but:\n  {}", failures.join("\n  "));
    say(format!("Restored backup {}", backup.short_id()));
    Ok(())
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

fn confirm() -> Result<()> {
    if !std::io::stdin().is_terminal() {
        bail!(
            "nothing was changed; pass --yes to lose the current state of what is marked REPLACE"
        );
    }
    write!(
        std::io::stderr(),
        "The current state of what is marked REPLACE will be lost. Go on? [y/N] "
    )?;

    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer)?;
    ensure!(["y", "yes"].contains(&answer.trim().to_lowercase().as_str()), "nothing was changed");
    Ok(())
}
