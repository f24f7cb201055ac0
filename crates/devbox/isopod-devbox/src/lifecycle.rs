//! Creating, starting, stopping and destroying machines of either provider.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use isopod_base::files;
use isopod_vagrantfile::texts;
use serde_json::json;

use crate::boxes;
use crate::boxes::InstalledBox;
use crate::boxes::download::{self, BoxSource};
use crate::boxes::transfer::Transfer;
use crate::guest::Guest;
use crate::project::{Machine, find_box};
use crate::{container, host, host_link, ignition, qemu, rsync, setup, storage, ui};

/// Adds the machine's box if it will be needed and is missing or outdated.
pub(crate) fn ensure_box(machine: &Machine<'_>) -> Result<()> {
    if machine.is_container() || machine.id().is_some() {
        return Ok(());
    }

    let vm = &machine.config.vm;
    let mut addresses = texts(vm.get("box_url"));
    if addresses.is_empty() {
        addresses.extend(vm.text("box"));
    }
    let local = |address: &str| Some(machine.path(address)).filter(|path| path.is_file());

    // Commands for other machines may need the same box at the same time.
    fs::create_dir_all(host::home()?)?;
    let lock = fs::File::open(host::home()?)?;
    lock.lock()?;

    let installed = find_box(&machine.config)?;
    let is_outdated = |installed: &InstalledBox| {
        let file = addresses.first().and_then(|address| local(address));
        file.is_some_and(|file| is_rebuilt(installed, &file))
    };
    if installed.as_ref().is_some_and(|installed| !is_outdated(installed)) {
        return Ok(());
    }

    boxes::check_architecture(vm.text("box_architecture").as_deref())?;
    let checksum_type = vm.text("box_download_checksum_type").unwrap_or_default();
    let source = |address| BoxSource {
        address,
        name: vm.text("box"),
        constraints: vm.text("box_version").unwrap_or_default(),
        provider: machine.project.provider.clone(),
        checksum: vm.text("box_download_checksum").map(|digest| (checksum_type.clone(), digest)),
        replaces: installed.is_some(),
    };

    // Vagrant asks no server for a box that it has either.
    if let Some(name) = vm.text("box").filter(|_| installed.is_none())
        && download::adopt(&source(name))?.is_some()
    {
        return Ok(());
    }

    let transfer = Transfer::for_machine(machine)?;
    let add = |address: &String| {
        let address = local(address).map_or(address.clone(), |path| path.display().to_string());
        download::add(source(address), &transfer).map(drop)
    };

    // Several addresses are mirrors.
    let Some((last, others)) = addresses.split_last() else { return Ok(()) };
    for address in others {
        match add(address) {
            Ok(()) => return Ok(()),
            Err(error) => ui::warn(&format!("==> {}: {error:#}", machine.name)),
        }
    }
    add(last)
}

/// Returns whether `isopod host build` has written a box's file again since it was added.
fn is_rebuilt(installed: &InstalledBox, file: &Path) -> bool {
    let metadata = installed.directory.join("metadata.json");
    let modified = |path: &Path| path.metadata().and_then(|stat| stat.modified()).ok();
    modified(file) > modified(&metadata)
        && host::read_json(&metadata).is_ok_and(|fields| fields["ignition"] == true)
}

/// Brings a machine from any state to running and configured. An interrupted boot is completed.
pub(crate) fn boot(machine: &Machine<'_>) -> Result<()> {
    let state = machine.state()?;
    let configured = machine.directory.join("configured");
    if state == "not_created" && machine.is_container() {
        container::create(machine, &container::image(machine)?)?;
    } else if state == "not_created" {
        qemu::create(machine)?;
    }

    match state {
        "running" => machine.say("The machine is running."),
        "paused" => pause(machine, false)?,
        _ => {
            machine.say("Booting...");
            // A marker that stayed would leave the new boot without networks and folders.
            files::remove(&configured)?;
            if machine.is_container() { container::start(machine) } else { qemu::start(machine) }?;
        }
    }

    // The guest is configured over SSH, once for each boot.
    if configured.exists()
        || machine.is_container() && machine.config.provider.get("has_ssh") != true
    {
        return Ok(());
    }

    let guest = Guest::connect(machine)?;
    if !ignition::is_used(machine) {
        guest.insert_key()?;
    }
    storage::publish(&machine.directory, &machine.local)?;
    if machine.is_container() {
        rsync::copy(machine)?;
    } else {
        setup::configure(&guest)?;
    }

    machine.say("Machine booted and ready!");
    Ok(fs::write(configured, "")?)
}

/// Pauses a running machine, or resumes a paused one. A machine in any other state is left alone.
pub(crate) fn pause(machine: &Machine<'_>, pauses: bool) -> Result<()> {
    let (required_state, engine_command, qmp_command) =
        if pauses { ("running", "pause", "stop") } else { ("paused", "unpause", "cont") };
    if machine.state()? != required_state {
        return Ok(());
    }

    if machine.is_container() {
        container::control(&machine.directory, &[engine_command])?;
    } else {
        qemu::monitor(&machine.directory)?.execute(qmp_command, json!({}))?;
    }
    Ok(())
}

/// Stops a machine. Unless `forces` is set, its guest first gets time to shut down.
pub(crate) fn halt(machine: &Machine<'_>, forces: bool) -> Result<()> {
    if !matches!(machine.state()?, "running" | "paused") {
        return Ok(());
    }

    machine.say("Stopping...");
    // A paused guest could not shut down.
    pause(machine, false)?;
    if machine.is_container() {
        return container::control(&machine.directory, &[if forces { "kill" } else { "stop" }])
            .map(drop);
    }

    if !forces {
        qemu::monitor(&machine.directory)?.execute("system_powerdown", json!({}))?;
        // Not every guest listens to the power button. The connection ends with the guest.
        if let Ok(session) =
            machine.ssh_target().and_then(|target| Ok(isopod_ssh::Session::connect(&target)?))
        {
            // The guest may drop the connection as it powers off.
            session.output("PATH=$PATH:/sbin; sync; sudo -n poweroff || poweroff").ok();
        }
        let limit = machine.config.vm.get("graceful_halt_timeout").as_u64().unwrap_or(60);
        qemu::wait_for_exit(&machine.directory, Duration::from_secs(limit));
    }

    qemu::power_off(&machine.directory)?;
    host_link::release(&machine.directory)
}

/// Stops a machine for a restart. As in Vagrant, a container with a `build_dir` is replaced by one
/// from a new image. That is built first, so a broken Dockerfile leaves the old one running.
pub(crate) fn halt_for_reload(machine: &Machine<'_>, forces: bool) -> Result<()> {
    if !machine.is_container() || machine.config.provider.text("build_dir").is_none() {
        return halt(machine, forces);
    }

    machine.say("Building the image...");
    let image = container::image(machine)?;
    halt(machine, forces)?;
    container::control(&machine.directory, &["rm", "--force", "--volumes"])?;
    container::create(machine, &image)
}

/// Stops a machine, and deletes its disks and records.
pub(crate) fn destroy(machine: &Machine<'_>) -> Result<()> {
    halt(machine, true)?;
    if machine.is_container() && machine.state()? != "not_created" {
        container::control(&machine.directory, &["rm", "--force", "--volumes"])?;
    }

    machine.say("Deleting the machine...");
    host_link::release(&machine.directory)?;
    storage::remove(&machine.directory)?;
    storage::remove(&machine.local)?;
    // The machine is gone, and it may never have had an index entry.
    fs::remove_file(machine.index_entry()?).ok();
    Ok(())
}
