//! Snapshots of all machines at one moment, and injected faults.

use std::path::Path;
use std::process;

use anyhow::{Context, Result, ensure};
use isopod_command::{Command, Flag, Operands, Parsed, boolean};
use serde_json::json;

use super::{Action, on_machines};
use crate::project::{Machine, Project};
use crate::provision::{self, Selection};
use crate::{NONE, disks, host, lifecycle, qemu, ui};

/// The prefix of the names that `snapshot push` generates.
const PUSHED: &str = "push_";
const RESTORE: &[Flag] = &[
    boolean("provision", NONE, "Run the provisioners afterwards"),
    boolean("no-provision", NONE, "Run no provisioners (default)"),
    boolean("no-start", NONE, "Leave the machines powered off"),
];

/// Declares a command whose last operand is a snapshot's name.
const fn named(
    names: &'static [&'static str],
    summary: &'static str,
    run: fn((), Parsed) -> Result<()>,
) -> Action {
    Command {
        usage: "[MACHINE...] NAME",
        operands: Operands::AtLeast(1),
        ..on_machines(names, summary, run)
    }
}

pub(super) const COMMANDS: &[Action] = &[
    named(&["snapshot save"], "Save the disks of machines at one moment", |(), flags| {
        with_machines(&flags, false, &save)
    }),
    Command {
        flags: &[RESTORE],
        ..named(&["snapshot restore"], "Boot machines from a snapshot", |(), flags| {
            with_machines(&flags, true, &|machines, name| restore(machines, name, &flags))
        })
    },
    named(&["snapshot delete"], "Delete a snapshot", |(), flags| {
        with_machines(&flags, true, &delete)
    }),
    on_machines(&["snapshot push"], "Save a snapshot on a stack", |(), mut flags| {
        flags.operands.push(format!("{PUSHED}{}", isopod_base::times::Timestamp::now().nanos()));
        with_machines(&flags, false, &save)
    }),
    Command {
        flags: &[RESTORE, &[boolean("no-delete", NONE, "Keep the snapshot on the stack")]],
        ..on_machines(
            &["snapshot pop"],
            "Restore and delete the last pushed snapshot",
            |(), flags| pop(flags),
        )
    },
    on_machines(&["snapshot list"], "List snapshots", |(), flags| list(&flags)),
    Command {
        usage: "MACHINE...",
        operands: Operands::AtLeast(1),
        ..on_machines(
            &["fault partition"],
            "Cut these machines off from the others on private networks",
            |(), flags| partition(&flags),
        )
    },
    on_machines(&["fault heal"], "End a partition", |(), _| {
        host::write(&Project::load(None, false)?.runtime()?.join("partition"), "")
    }),
    on_machines(&["fault power-off"], "Cut the power of machines", |(), flags| power_off(&flags)),
];

/// A change to a disk's internal snapshots.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Change {
    Create,
    Delete,
}

fn list(flags: &Parsed) -> Result<()> {
    let project = Project::load(None, true)?;
    let machines = project.select(&flags.operands)?;
    for machine in machines.iter().filter(|machine| machine.id().is_some()) {
        machine.say("");
        names(machine)?.iter().for_each(|name| ui::print(name));
    }
    Ok(())
}

/// Lists one side of a partition in the file that the project's switch reads.
fn partition(flags: &Parsed) -> Result<()> {
    let project = Project::load(None, false)?;
    let machines = project.select(&flags.operands)?;
    let side: String =
        machines.iter().map(|machine| host::short_hash(&machine.name) + "\n").collect();
    host::write(&project.runtime()?.join("partition"), &side)
}

fn power_off(flags: &Parsed) -> Result<()> {
    let project = Project::load(None, false)?;
    let machines = project.select(&flags.operands)?;
    machines.iter().try_for_each(|machine| lifecycle::halt(machine, true))
}

/// Restores the last pushed snapshot, and deletes it unless `--no-delete` is given.
fn pop(mut flags: Parsed) -> Result<()> {
    let project = Project::load(None, true)?;
    let created =
        project.select(&flags.operands)?.into_iter().find(|machine| machine.id().is_some());
    let stack = created.as_ref().map(names).transpose()?.unwrap_or_default();
    let last = stack.into_iter().rfind(|name| name.starts_with(PUSHED));
    flags.operands.push(last.context("no snapshot was pushed")?);

    with_machines(&flags, true, &|machines, name| {
        restore(machines, name, &flags)?;
        if flags.on("no-delete") { Ok(()) } else { delete(machines, name) }
    })
}

/// Locks the created machines, and checks for each whether the snapshot `exists`.
fn with_machines(
    flags: &Parsed,
    exists: bool,
    action: &dyn Fn(&[Machine<'_>], &str) -> Result<()>,
) -> Result<()> {
    let project = Project::load(None, false)?;
    let (name, selected) = flags.operands.split_last().context("name the snapshot")?;
    let mut machines = project.select(selected)?;
    machines.retain(|machine| machine.id().is_some());
    ensure!(!machines.is_empty(), "no machine is created: run `up`");

    let _locks = machines.iter().map(Machine::lock).collect::<Result<Vec<_>>>()?;
    for machine in &machines {
        ensure!(
            names(machine)?.contains(name) == exists,
            "{} has {} snapshot named {name}",
            machine.name,
            if exists { "no" } else { "already a" }
        );
    }
    action(&machines, name)
}

/// Returns the names of a machine's snapshots, which are those of its boot disk.
fn names(machine: &Machine<'_>) -> Result<Vec<String>> {
    ensure!(!machine.is_container(), "containers have no snapshots");
    names_on(&machine.directory.join("disk0.qcow2"))
}

fn names_on(disk: &Path) -> Result<Vec<String>> {
    let description = disks::describe(disk)?;
    let snapshots = description["snapshots"].as_array().into_iter().flatten();
    Ok(snapshots.filter_map(|snapshot| snapshot["name"].as_str().map(str::to_owned)).collect())
}

/// Saves a snapshot of every machine's disks.
fn save(machines: &[Machine<'_>], name: &str) -> Result<()> {
    let running = crate::project::running(machines)?;
    for machine in &running {
        // A guest that no longer answers is one that its user may well want to save.
        if let Err(error) = flush(machine) {
            ui::warn(&format!(
                "==> {}: The snapshot lacks what the guest has not yet written to its disks: {error:#}",
                machine.name
            ));
        }
    }

    // All machines are paused first, so that their disks show the same moment. They are resumed
    // even after a failure.
    let paused = running.iter().try_for_each(|machine| lifecycle::pause(machine, true));
    let saved = paused.and_then(|()| {
        machines.iter().try_for_each(|machine| change(machine, name, Change::Create))
    });
    running.iter().try_for_each(|machine| lifecycle::pause(machine, false)).and(saved)
}

/// Makes a guest write its page cache to its disks.
fn flush(machine: &Machine<'_>) -> Result<()> {
    isopod_ssh::Session::connect(&machine.ssh_target()?)?.output("sync")?;
    Ok(())
}

/// Cuts the machines' power, reverts their disks and boots them.
fn restore(machines: &[Machine<'_>], name: &str, flags: &Parsed) -> Result<()> {
    machines.iter().try_for_each(|machine| lifecycle::halt(machine, true))?;
    for disk in machines.iter().flat_map(|machine| disks::paths(&machine.directory)) {
        // A disk that was added after the snapshot keeps its content.
        if names_on(&disk)?.iter().any(|known| known == name) {
            offline(&disk, "-a", name)?;
        }
    }

    if flags.on("no-start") {
        return Ok(());
    }

    machines.iter().try_for_each(lifecycle::boot)?;
    let selection = Selection { forced: Some(flags.on("provision")), only: Vec::new() };
    machines.iter().try_for_each(|machine| provision::run(machine, &selection))
}

fn delete(machines: &[Machine<'_>], name: &str) -> Result<()> {
    machines.iter().try_for_each(|machine| change(machine, name, Change::Delete))
}

/// Changes each disk's snapshots: through QMP while the machine runs, and else with `qemu-img`.
fn change(machine: &Machine<'_>, name: &str, change: Change) -> Result<()> {
    let (command, flag) = match change {
        Change::Create => ("blockdev-snapshot-internal-sync", "-c"),
        Change::Delete => ("blockdev-snapshot-delete-internal-sync", "-d"),
    };

    for (index, disk) in disks::paths(&machine.directory).iter().enumerate() {
        // A disk that was added after the snapshot has nothing to delete.
        if change == Change::Delete && !names_on(disk)?.iter().any(|known| known == name) {
            continue;
        }

        if qemu::is_alive(&machine.directory) {
            qemu::monitor(&machine.directory)?
                .execute(command, json!({ "device": format!("disk{index}"), "name": name }))?;
        } else {
            offline(disk, flag, name)?;
        }
    }
    Ok(())
}

/// Runs `qemu-img snapshot` on a disk that no machine has open.
fn offline(disk: &Path, flag: &str, name: &str) -> Result<()> {
    host::output(process::Command::new("qemu-img").args(["snapshot", flag, name]).arg(disk))
        .map(drop)
}
