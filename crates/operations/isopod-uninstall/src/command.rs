//! The command's flags, its confirmation prompt, and the order of the phases.

use std::collections::BTreeSet;
use std::io::{BufRead, Read, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use isopod_base::units::human_size;
use isopod_client::ServiceManager;
use isopod_command::output::stdout;
use isopod_command::{Command, Flag, Parsed, boolean, list, text};

use crate::data::{self, Folder};
use crate::installation::{Installation, Selection};
use crate::phase::{self, Step};
use crate::{cgroups, containers, daemons, mounts, network, package, say, units, users, warn};

const ANSWER_LIMIT_BYTES: u64 = 1024;
const SYSTEM_SOCKET: &str = "/run/isopod.sock";

const FLAGS: &[Flag] = &[
    boolean("purge", ' ', "Also delete volumes, images, the cluster and the settings"),
    boolean("dry-run", ' ', "Print what would be done, and change nothing"),
    boolean("yes", 'y', "Do not ask"),
    boolean("keep-program", ' ', "Leave the package installed"),
    boolean("all-users", ' ', "Stop the users' rootless engines too, even with --keep-program"),
    text("data-root", ' ', "Data root of another engine than the default one"),
    text("exec-root", ' ', "Run-time directory of that engine"),
    list("data-dir", ' ', "Data directory of a cluster that is not found otherwise (repeatable)"),
];

pub(crate) static COMMAND: Command<(), Result<()>> = Command {
    names: &["uninstall"],
    summary: "Stop everything and undo the changes to this host",
    details: "Stops the engine, the cluster and all containers as a shutdown would. Removes their \
              mounts, interfaces, firewall rules and cgroups, and then the package. The data is \
              listed, and deleted only with --purge. An interrupted run can be repeated.",
    examples: &[
        ("uninstall --dry-run", "Print the plan"),
        ("uninstall", "Remove isopod, and keep the data"),
        ("uninstall --purge --keep-program", "Start again from nothing"),
    ],
    flags: &[FLAGS],
    run: |(), flags| run(&flags),
    ..Command::DEFAULT
};

/// The phases that follow once nothing runs.
const CLEAN_UP: [phase::Survey; 6] = [
    network::survey,
    mounts::survey,
    cgroups::survey,
    daemons::survey_profile,
    data::run_time_files,
    units::survey_stamp,
];

fn run(flags: &Parsed) -> Result<()> {
    if let Some(outcome) = containers::run_if_helper() {
        return outcome;
    }

    let installation = Installation::locate(&Selection {
        data_root: flags.get("data-root").map(PathBuf::from),
        exec_root: flags.get("exec-root").map(PathBuf::from),
        clusters: flags.list("data-dir").iter().map(PathBuf::from).collect(),
    })?;
    ensure!(
        installation.is_system() || !flags.on("all-users"),
        "--all-users needs root, and the default data root and exec root"
    );

    let purge = flags.on("purge");
    let folders = data::survey(&installation, purge)?;
    // A purge deletes the records that name them.
    let mounted = data::mounted_directories(&installation, &folders);
    let removes_program = installation.is_system() && !flags.on("keep-program");
    let program = if removes_program { package::survey()? } else { None };
    // Nothing could stop the users' rootless containers once the program is gone.
    let with_users = flags.on("all-users") || program.is_some();
    let users = if with_users { users::survey() } else { Vec::new() };

    let mut steps = preview(&installation)?;
    steps.extend(users.iter().chain(&program).map(ToString::to_string));
    if flags.on("dry-run") {
        print_plan(&steps, &folders, purge);
        print_bind_mounts(&folders, &mounted);
        return Ok(());
    }
    let deletes_data = purge && !folders.is_empty();
    let has_work = !steps.is_empty() || deletes_data;
    if has_work && !flags.on("yes") {
        print_plan(&steps, &folders, purge);
        confirm(deletes_data)?;
    }

    phase::execute(&users)?;
    undo(&installation, if purge { &folders } else { &[] })?;
    phase::execute(program.as_slice())?;

    if !has_work {
        say("Nothing of isopod is left to stop or to undo.");
    }
    if !purge {
        let remedy = if program.is_some() { "rm -r" } else { "`uninstall --purge` or rm -r" };
        print_data(&format!("The data was kept. {remedy} deletes it:"), &folders);
    }
    print_bind_mounts(&folders, &mounted);
    print_remarks(&installation, with_users, program.is_some());
    Ok(())
}

/// Describes the steps as the host is now. Stopping the containers makes some of them needless.
fn preview(installation: &Installation) -> Result<Vec<String>> {
    let stopping: [phase::Survey; 3] = [units::survey, daemons::survey, containers::survey];
    let mut lines = Vec::new();
    for survey in stopping.into_iter().chain(CLEAN_UP) {
        lines.extend(survey(installation)?.iter().map(Step::to_string));
    }
    Ok(lines)
}

/// Stops the installation, undoes its changes, and deletes `doomed`.
fn undo(installation: &Installation, doomed: &[Folder]) -> Result<()> {
    phase::complete(installation, units::survey)?;
    phase::complete(installation, daemons::survey)?;
    // Any command would otherwise start a new engine.
    let _lock = installation.lock_engine()?;

    if let Err(error) = phase::execute(&containers::survey(installation)?) {
        warn(format_args!("{error:#}; the remaining containers get SIGTERM, then SIGKILL"));
    }
    phase::complete(installation, containers::survey_remains)?;

    // The answer depends on the run-time files, which the clean-up deletes.
    let keeps_forwarding = network::keeps_forwarding(installation)?;
    for survey in CLEAN_UP {
        phase::complete(installation, survey)?;
    }
    if keeps_forwarding {
        say("IP forwarding stays on: other bridges or tunnels of this host may rely on it.");
    }
    data::purge(installation, doomed)
}

fn print_plan(steps: &[String], folders: &[Folder], purge: bool) {
    let host = rustix::system::uname();
    say(format_args!("On {}, this will:", host.nodename().to_string_lossy()));
    steps.iter().for_each(|step| say(format_args!("  {step}")));
    if steps.is_empty() {
        say("  stop nothing");
    }
    print_data(
        if purge { "It will DELETE this data:" } else { "It will keep this data:" },
        folders,
    );
}

fn print_data(heading: &str, folders: &[Folder]) {
    if !folders.is_empty() {
        say(heading);
    }
    for folder in folders {
        let size = human_size(folder.size_bytes());
        say(format_args!("  {size:>9}  {}: {}", folder.root.display(), folder.content));
    }
}

/// Names the data that no purge deletes, for somebody who gives the machine away.
fn print_bind_mounts(folders: &[Folder], mounted: &BTreeSet<PathBuf>) {
    for directory in mounted {
        say(format_args!("An application's data in {} stays.", directory.display()));
    }
    // Only the cluster's servers know the paths of its projects.
    if folders.iter().any(Folder::is_cluster) {
        say("The directories that pods have mounted from this machine stay.");
    }
}

fn confirm(deletes_data: bool) -> Result<()> {
    let question = if deletes_data { "Delete the data for good?" } else { "Continue?" };
    let mut output = stdout();
    write!(output, "{question} [y/N] ").and_then(|()| output.flush()).context("ask")?;

    let mut answer = String::new();
    let mut input = std::io::stdin().lock().take(ANSWER_LIMIT_BYTES);
    input.read_line(&mut answer).context("read the answer")?;
    match answer.trim().to_ascii_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => bail!("nothing was changed; answer y, or pass --yes"),
    }
}

/// Names what the command has left alone on purpose.
fn print_remarks(installation: &Installation, with_users: bool, removed_program: bool) {
    for storage in installation.clusters.iter().filter_map(|it| it.outside_storage()) {
        say(format_args!("The claims' data in {} was kept.", storage.display()));
    }
    if with_users {
        for directory in users::data_directories() {
            say(format_args!("A user's data in {} was kept.", directory.display()));
        }
    }
    if removed_program {
        for process in daemons::others() {
            warn(format_args!("{process} is not of this installation, and still runs"));
        }
    }
    if installation.is_rootless && installation.is_default && Path::new(SYSTEM_SOCKET).exists() {
        say("Root's installation was not touched: that needs sudo.");
    }
    if installation.is_system() && ServiceManager::detect() == Some(ServiceManager::HostOs) {
        say(
            "The program is part of this OS, and stays. To use it again: systemctl enable --now isopod",
        );
    }
    if units::starts_at_login(installation) {
        say("The engine starts again at login, unless: systemctl --user mask isopod-autostart");
    }
}
