//! `up` and `reload`.

use anyhow::{Context, Result};
use isopod_command::{Command, Flag, Parsed, boolean, text};

use super::machines::{FORCE, WITH, each_of, only};
use super::{Action, on_machines};
use crate::folders::{self, Folder};
use crate::project::{Machine, Project};
use crate::provision::{self, Selection, triggers};
use crate::{NONE, lifecycle, storage, ui};

const PARALLEL_BOOTS_MAX: usize = 8;
const PROVISION: &[Flag] = &[
    boolean("provision", NONE, "Run the provisioners again"),
    boolean("no-provision", NONE, "Run no provisioners"),
];
const UP: &[Flag] = &[
    text(
        "provider",
        NONE,
        "qemu or docker; virtualbox and libvirt choose whose settings QEMU uses",
    ),
    boolean("parallel", NONE, "Boot all machines before provisioning any"),
    boolean("no-parallel", NONE, "Boot and provision one machine at a time"),
    boolean("no-destroy-on-error", NONE, "Keep a machine that fails (default)"),
    boolean("destroy-on-error", NONE, "Delete a new machine that fails to boot"),
    boolean("install-provider", NONE, "Ignored: the providers are built in"),
    boolean("no-install-provider", NONE, "Ignored: the providers are built in"),
];

pub(super) const COMMANDS: &[Action] = &[
    Command {
        flags: &[UP, PROVISION, WITH],
        ..on_machines(&["up"], "Create, start and provision machines", |(), flags| up(&flags))
    },
    Command {
        flags: &[FORCE, PROVISION, WITH],
        ..on_machines(&["reload"], "Restart machines with the current Vagrantfile", |(), flags| {
            reload(&flags)
        })
    },
];

/// Returns the provisioners that the flags select.
fn selection(flags: &Parsed) -> Selection {
    let forced = if flags.on("no-provision") {
        Some(false)
    } else if flags.on("provision") {
        Some(true)
    } else {
        None
    };
    Selection { forced, only: only(flags) }
}

/// Brings machines up in the order of their definition, so that each sees what earlier ones wrote.
pub(super) fn up(flags: &Parsed) -> Result<()> {
    let project = Project::load(flags.get("provider"), false)?;
    let mut machines = project.select(&flags.operands)?;
    // `autostart: false` does not apply to a machine that the user has named.
    machines.retain(|machine| machine.config.autostart || !flags.operands.is_empty());
    machines.iter().try_for_each(Machine::validate_settings)?;
    selection(flags).check(&machines)?;

    // The members of a cluster wait for each other, so all must boot before any is provisioned.
    let is_member = |machine: &Machine<'_>| {
        machine.config.provisioners.iter().any(|provisioner| provisioner.kind == "cluster")
    };
    let boots_first = machines.iter().any(is_member)
        || flags.on("parallel")
        || (!flags.on("no-parallel") && machines.iter().all(boots_independently));
    let size = if boots_first { machines.len().max(1) } else { 1 };
    machines.chunks(size).try_for_each(|group| bring_up(group, flags))
}

/// Returns whether it makes no difference if the machine boots before earlier ones are provisioned.
fn boots_independently(machine: &Machine<'_>) -> bool {
    let config = &machine.config;
    let has_up_trigger = config
        .triggers
        .iter()
        .any(|trigger| trigger["command"] == "up" || trigger["command"] == "all");
    // Ansible's inventory lists the running machines.
    let uses_ansible = config.provisioners.iter().any(|provisioner| provisioner.kind == "ansible");

    // A machine that is invalid now may need a file that an earlier one writes. `bring_up`
    // validates it again, and reports the error.
    !machine.is_container()
        && machine.validate().is_ok()
        && !has_up_trigger
        && !uses_ansible
        && !folders::enabled(machine).any(|folder| Folder::is_copied(&folder))
}

/// Boots these machines, then provisions them in order.
fn bring_up(group: &[Machine<'_>], flags: &Parsed) -> Result<()> {
    let mut locks = Vec::new();
    let mut machines = Vec::new();
    for machine in group {
        triggers::fire(machine, "before", "up")?;
        machine.validate()?;
        lifecycle::ensure_box(machine)?;
        locks.push(machine.lock()?);

        // A box that was just added may bring a Vagrantfile.
        let mut machine = machine.project.machine(&machine.name)?;
        storage::migrate(&mut machine)?;
        note_ignored(&machine);
        machines.push(machine);
    }

    let batch_size = if flags.on("no-parallel") { 1 } else { PARALLEL_BOOTS_MAX };
    for batch in machines.chunks(batch_size) {
        boot_in_parallel(batch, flags.on("destroy-on-error"))?;
    }

    for machine in &machines {
        provision::run(machine, &selection(flags)).context(machine.name.clone())?;
        triggers::fire(machine, "after", "up")?;
        if let Some(message) = machine.config.vm.text("post_up_message") {
            machine.say(&message);
        }
    }
    Ok(())
}

/// Boots machines at once, waits for all of them, and returns the first error.
fn boot_in_parallel(batch: &[Machine<'_>], destroys_on_error: bool) -> Result<()> {
    let boot_and_report = |machine: &Machine<'_>| {
        let booted = boot(machine, destroys_on_error);
        // The other boots may take minutes, and only the first error is returned.
        if let Err(error) = &booted
            && batch.len() > 1
        {
            ui::warn(&format!("==> {}: The boot failed: {error:#}", machine.name));
        }
        booted.context(machine.name.clone())
    };
    std::thread::scope(|scope| {
        let boots: Vec<_> =
            batch.iter().map(|machine| scope.spawn(move || boot_and_report(machine))).collect();
        boots.into_iter().try_for_each(|boot| boot.join().ok().context("a boot crashed")?)
    })
}

/// Boots a machine. Only one that this command has created is destroyed after a failure.
fn boot(machine: &Machine<'_>, destroys_on_error: bool) -> Result<()> {
    let is_new = machine.id().is_none();
    let booted = lifecycle::boot(machine);
    let is_discarded = booted.is_err() && is_new && destroys_on_error;
    if is_discarded && let Err(error) = lifecycle::destroy(machine) {
        ui::warn(&format!("==> {}: The machine was not destroyed: {error:#}", machine.name));
    }
    booted
}

/// Warns about the Vagrantfile's settings that have no effect.
pub(super) fn note_ignored(machine: &Machine<'_>) {
    let name = &machine.name;
    let ignored = machine.config.ignored_settings();
    if !ignored.is_empty() {
        ui::warn(&format!(
            "==> {name}: These settings have no effect here: {}",
            ignored.join(", ")
        ));
    }
}

/// Restarts the created machines, so that changes to the Vagrantfile take effect.
fn reload(flags: &Parsed) -> Result<()> {
    let project = Project::load(None, false)?;
    let machines = project.select(&flags.operands)?;
    selection(flags).check(&machines)?;

    each_of(&machines, "reload", &|machine| {
        if machine.state()? == "not_created" {
            machine.say("The machine is not created.");
            return Ok(());
        }
        machine.validate()?;
        lifecycle::halt_for_reload(machine, flags.on("force"))?;

        let mut machine = machine.project.machine(&machine.name)?;
        storage::migrate(&mut machine)?;
        note_ignored(&machine);
        lifecycle::boot(&machine)?;
        provision::run(&machine, &selection(flags))
    })
}
