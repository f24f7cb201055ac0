//! The commands of `isopod backup`, and those of them that need only the repository.

use std::collections::BTreeMap;

use anyhow::Result;
use isopod_base::units::human_size;
use isopod_command::output::{align, local_time, print_json, sanitize, wants_json};
use isopod_command::{Flag, Operands, Parsed, boolean, text, typed};
use isopod_restic::Repository;
use serde::Serialize;

use crate::catalog::{self, Backup};
use crate::engine::Engine;
use crate::output::say;
use crate::settings::{
    MACHINE_FLAGS, REPOSITORY_FLAGS, RETENTION_FLAGS, SAVE_FLAGS, Settings, VERIFY_TIMEOUT,
};
use crate::state::State;
use crate::{Action, browse, maintain, pause, restore, save};

pub(crate) static ALL: &[&Action] =
    &[&CREATE, &INIT, &LIST, &FILES, &EXTRACT, &DUMP, &VERIFY, &CHECK, &REPAIR, &PRUNE, &RESUME];

/// [`MACHINE_FLAGS`] without the first, `--data-dir`.
const ENGINE_FLAGS: &[Flag] = MACHINE_FLAGS.split_at(1).1;
const BACKUP: Flag = text("backup", ' ', "Use this backup (default: the newest)");
const FORMAT: Flag = text("format", 'o', "Output format: table or json");

pub(crate) const FROM_HOST: Flag = text(
    "from-host",
    ' ',
    "Use the newest backup of this host name or series (default: this machine's, or the only one)",
);

static CREATE: Action = Action {
    names: &["create"],
    usage: "[OPTIONS]",
    summary: "Save volumes, containers, compose files, images, the cluster and its claims",
    details: "An application's containers are paused together while its latest changes are read. If something cannot be saved, the rest is saved as an incomplete backup, and the exit status is 1.",
    examples: &[
        ("create -r /mnt/backups -p password", "Back up to a folder"),
        ("create --keep-daily 7 --keep-weekly 4", "Then delete older backups of this machine"),
        ("create --pin", "Save the present state before a restore, and keep it"),
    ],
    flags: &[
        REPOSITORY_FLAGS,
        MACHINE_FLAGS,
        SAVE_FLAGS,
        RETENTION_FLAGS,
        &[
            boolean("dry-run", ' ', "List what would be saved, and change nothing"),
            typed("every", ' ', "duration", "Keep running, and back up at this interval"),
            boolean(
                "verify-own",
                ' ',
                "Afterwards verify the running projects, if any, except those whose data only other servers save",
            ),
        ],
    ],
    operands: Operands::None,
    run: |starter, flags| save::command(&flags, starter),
    ..Action::DEFAULT
};

static INIT: Action = Action {
    names: &["init"],
    usage: "[OPTIONS]",
    summary: "Create a repository",
    examples: &[("init -r sftp:nas:/backups -p password", "Create one on an SSH server")],
    flags: &[REPOSITORY_FLAGS],
    operands: Operands::None,
    run: |_, flags| init(&flags),
    ..Action::DEFAULT
};

static LIST: Action = Action {
    names: &["list", "ls"],
    usage: "[OPTIONS]",
    summary: "List the backups",
    examples: &[("list --format json", "Print them as JSON")],
    flags: &[REPOSITORY_FLAGS, &[FORMAT]],
    operands: Operands::None,
    run: |_, flags| list(&flags),
    ..Action::DEFAULT
};

static FILES: Action = Action {
    names: &["files"],
    usage: "[OPTIONS] [PATH]",
    summary: "List the data of a backup, or the files in a part of it",
    details: "PATH is volume/NAME, claim/NAMESPACE/NAME or an absolute path of the host, and may go on into a directory.",
    examples: &[("files volume/shop_uploads/2026", "List one directory of a volume")],
    flags: &[
        REPOSITORY_FLAGS,
        &[
            BACKUP,
            FORMAT,
            FROM_HOST,
            boolean("recursive", 'R', "List the directories below it too"),
        ],
    ],
    operands: Operands::AtMost(1),
    run: |_, flags| browse::files(&flags),
    ..Action::DEFAULT
};

static EXTRACT: Action = Action {
    names: &["extract"],
    usage: "[OPTIONS] PATH DESTINATION|-",
    summary: "Restore one file or directory to a place of your choice",
    details: "PATH is as for `files`, or image/NAME:TAG for an archive that `load` takes. An existing directory as DESTINATION gets it inside, and - prints a file. No directory is replaced, and no container is stopped.",
    examples: &[("extract volume/shop_uploads/logo.png .", "Get one file back")],
    flags: &[
        REPOSITORY_FLAGS,
        &[
            BACKUP,
            FROM_HOST,
            boolean("yes", 'y', "Replace a file without asking"),
            boolean("old-copy", ' ', "Read data that a move of its project has left behind"),
        ],
    ],
    operands: Operands::Between(2, 2),
    run: |_, flags| browse::extract(&flags),
    ..Action::DEFAULT
};

static VERIFY: Action = Action {
    names: &["verify"],
    usage: "[OPTIONS] [PROJECT...]",
    summary: "Restore compose projects as a trial, wait for their health checks, and remove them",
    details: "A trial has another name, no route out, no published port and no domain. Without a project, each one that was running is tried. `isopod status` shows the last result.",
    examples: &[("verify shop", "Show that the newest backup brings one project back")],
    flags: &[REPOSITORY_FLAGS, ENGINE_FLAGS, &[BACKUP, FROM_HOST, VERIFY_TIMEOUT]],
    operands: Operands::AtLeast(0),
    run: |_, flags| restore::verify::command(&flags),
    ..Action::DEFAULT
};

static REPAIR: Action = Action {
    names: &["repair"],
    usage: "[OPTIONS]",
    summary: "Save what can be read of a damaged repository, and make it usable again",
    details: "It reads all data, and rebuilds the index. If backups then lack files, it names those, and asks before it takes them out. Such a backup becomes incomplete.",
    examples: &[("repair", "Repair the index, and see what is lost")],
    flags: &[REPOSITORY_FLAGS, &[boolean("yes", 'y', "Give up the lost files without asking")]],
    operands: Operands::None,
    run: |_, flags| maintain::repair(&flags),
    ..Action::DEFAULT
};

static CHECK: Action = Action {
    names: &["check"],
    usage: "[OPTIONS]",
    summary: "Check the repository for damage",
    examples: &[("check --read-data", "Read and verify every byte")],
    flags: &[REPOSITORY_FLAGS, &[boolean("read-data", ' ', "Also read and verify all data")]],
    operands: Operands::None,
    run: |_, flags| maintain::check(&flags),
    ..Action::DEFAULT
};

static PRUNE: Action = Action {
    names: &["prune"],
    usage: "[OPTIONS] [BACKUP...]",
    summary: "Delete the named backups, or those that retention does not keep, and free their space",
    details: "Retention applies only to this machine's backups, or to those of --from-host. Without backups or retention, only unused data is deleted.",
    examples: &[("prune --keep-last 3 --dry-run", "See what would be deleted")],
    flags: &[
        REPOSITORY_FLAGS,
        ENGINE_FLAGS,
        RETENTION_FLAGS,
        &[
            boolean("dry-run", ' ', "List what would be deleted, and change nothing"),
            boolean(
                "no-backups",
                ' ',
                "Confirm that a repository without backups loses all its data",
            ),
            text(
                "from-host",
                ' ',
                "Apply retention to the backups of this host name or series, as on its REST server",
            ),
        ],
    ],
    operands: Operands::AtLeast(0),
    run: |_, flags| maintain::prune(&flags),
    ..Action::DEFAULT
};

static DUMP: Action = Action {
    names: &["dump"],
    usage: "[OPTIONS] PROJECT/SERVICE|CONTAINER|NAMESPACE/POD [BACKUP]",
    summary: "Print the saved output of a backup command",
    examples: &[("dump shop-db-1 | isopod exec -i shop-db-1 psql", "Load a database's dump")],
    flags: &[REPOSITORY_FLAGS, &[FROM_HOST]],
    operands: Operands::Between(1, 2),
    run: |_, flags| browse::dump(&flags),
    ..Action::DEFAULT
};

static RESUME: Action = Action {
    names: &["resume"],
    usage: "",
    summary: "Unpause containers and remove a trial after a backup or a verification was killed",
    examples: &[("resume", "Unpause them, if there are any")],
    operands: Operands::None,
    run: |_, _| resume(),
    ..Action::DEFAULT
};

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Row<'a> {
    id: &'a str,
    time: String,
    /// A backup that has waited for a release holds data from well after `time`, but none after this.
    end_time: Option<String>,
    host: &'a str,
    series: &'a str,
    site: &'a str,
    /// The IDs by name.
    applications: &'a BTreeMap<String, String>,
    complete: bool,
    /// Whether retention spares it.
    holds_last_copy: bool,
    pinned: bool,
    /// The only project that it holds.
    #[serde(skip_serializing_if = "Option::is_none")]
    project: Option<&'a str>,
    size_bytes: u64,
    added_bytes: u64,
}

fn init(flags: &Parsed) -> Result<()> {
    let settings = Settings::load(flags)?;
    let location = settings.location()?;
    Repository::init(&location, &settings.password()?)?;

    say(format!("Created a repository at {location}"));
    say("Keep a copy of its password away from this machine: nothing can be restored without it.");
    Ok(())
}

fn resume() -> Result<()> {
    // If the lock is taken, the backup or verification still runs, and cleans up by itself.
    let Some(state) = State::try_lock()? else { return Ok(()) };
    pause::resume(&state.pause_journal())?;

    // An engine that does not answer is taken to be stopped, and with it any trial. The next backup
    // removes what the trial has left.
    let engine = Engine::attach(&Settings::load(&Parsed::default())?)?;
    if engine.info().is_ok() {
        restore::trials::remove_abandoned(&engine, &state)?;
    }
    Ok(())
}

fn list(flags: &Parsed) -> Result<()> {
    let is_json = wants_json(flags)?;
    let backups = catalog::list(&Settings::load(flags)?.open()?)?;
    let holds_last_copy = |backup: &Backup| {
        let kept = catalog::last_copies(&backups, &backup.machine);
        kept.contains(backup.snapshot.original_id().as_str())
    };

    if is_json {
        let rows = backups.iter().map(|backup| Row {
            id: &backup.id,
            time: backup.snapshot.time().rfc3339(),
            end_time: backup.snapshot.end_time().map(|time| time.rfc3339()),
            host: &backup.machine.host,
            series: backup.machine.series(),
            site: backup.site_id(),
            applications: &backup.applications,
            complete: backup.is_complete,
            holds_last_copy: holds_last_copy(backup),
            pinned: backup.is_pinned(),
            project: backup.project.as_deref(),
            size_bytes: backup.snapshot.size_bytes(),
            added_bytes: backup.snapshot.added_bytes(),
        });
        return Ok(print_json(&rows.collect::<Vec<_>>())?);
    }

    let mut table = String::from("ID\tTIME\tHOST\tSTATUS\tADDED\tSERIES\tENDED\n");
    for backup in &backups {
        let cells = [
            backup.short_id().to_owned(),
            local_time(backup.snapshot.time().seconds()),
            sanitize(&backup.machine.host),
            status_of(backup, holds_last_copy(backup)),
            human_size(backup.snapshot.added_bytes()),
            sanitize(backup.machine.series()),
            backup.snapshot.end_time().map(|time| local_time(time.seconds())).unwrap_or_default(),
        ];
        table += &(cells.join("\t") + "\n");
    }
    align(&table).lines().for_each(say);
    Ok(())
}

/// Returns the column STATUS, such as `complete, pinned`.
fn status_of(backup: &Backup, holds_last_copy: bool) -> String {
    let mut status = String::from(if backup.is_complete { "complete" } else { "incomplete" });
    if let Some(project) = &backup.project {
        status += &format!(", only {}", sanitize(project));
    }
    if holds_last_copy {
        status += ", last copy";
    }
    if backup.is_pinned() {
        status += ", pinned";
    }
    status
}
