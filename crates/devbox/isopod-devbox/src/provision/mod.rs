//! Provisioners and triggers.

mod ansible;
pub(crate) mod cluster;
mod docker;
mod shell;
pub(crate) mod triggers;

use std::path::Path;

use anyhow::{Context, Result, ensure};
use isopod_ssh::quote;
use isopod_vagrantfile::Provisioner;

use crate::guest::Guest;
use crate::project::Machine;
use crate::{host, lifecycle};

/// The types of provisioner that Vagrant knows without plugins.
const VAGRANT_TYPES: &str = "ansible ansible_local cfengine chef_apply chef_client chef_solo \
    chef_zero container docker file podman puppet puppet_server salt shell";

/// The provisioners that a command asks for.
#[derive(Default)]
pub(crate) struct Selection {
    /// `--provision` or `--no-provision`.
    pub(crate) forced: Option<bool>,
    /// Names or types.
    pub(crate) only: Vec<String>,
}

impl Selection {
    /// Refuses a `--provision-with` that is neither a name in the Vagrantfile nor a list of types.
    pub(crate) fn check(&self, machines: &[Machine<'_>]) -> Result<()> {
        let provisioners = || machines.iter().flat_map(|machine| &machine.config.provisioners);
        if provisioners()
            .filter_map(|provisioner| provisioner.name.as_ref())
            .any(|name| self.only.contains(name))
        {
            return Ok(());
        }

        for word in &self.only {
            ensure!(
                VAGRANT_TYPES.split(' ').any(|kind| kind == word)
                    || provisioners().any(|provisioner| provisioner.kind == *word),
                "--provision-with: {word} is neither the name nor the type of a provisioner"
            );
        }
        Ok(())
    }
}

pub(crate) fn run(machine: &Machine<'_>, selection: &Selection) -> Result<()> {
    let marker = machine.directory.join("action_provision");
    let is_due = selection.forced.unwrap_or(!marker.exists() || !selection.only.is_empty());
    for provisioner in &machine.config.provisioners {
        let is_named = provisioner.name.as_ref().is_some_and(|name| selection.only.contains(name));
        let is_selected =
            selection.only.is_empty() || is_named || selection.only.contains(&provisioner.kind);
        let runs = match provisioner.run.as_deref() {
            Some("never") => is_named,
            Some("always") => selection.forced != Some(false),
            _ => is_due,
        };
        if is_selected && runs {
            machine.say(&format!(
                "Running provisioner: {}...",
                provisioner.name.as_ref().unwrap_or(&provisioner.kind)
            ));
            run_one(machine, provisioner).with_context(|| {
                format!("the {} provisioner at {} failed", provisioner.kind, provisioner.location)
            })?;
        }
    }
    if is_due && selection.only.is_empty() { host::write(&marker, "") } else { Ok(()) }
}

fn run_one(machine: &Machine<'_>, provisioner: &Provisioner) -> Result<()> {
    let settings = &provisioner.settings;
    let guest = Guest::connect(machine)?;
    match provisioner.kind.as_str() {
        "shell" => shell::run(&guest, &settings.values.clone().into())?,
        "file" => upload(
            &guest,
            &machine.path(&settings.text("source").unwrap_or_default()),
            &settings.text("destination").unwrap_or_default(),
        )?,
        "ansible" => ansible::on_host(machine, settings)?,
        "ansible_local" => ansible::in_guest(&guest, settings)?,
        "cluster" => cluster::run(&guest, settings)?,
        "docker" => guest.provision(&docker::script(settings), true)?,
        _ => {}
    }
    if provisioner.kind == "reload" || settings.get("reboot") == true {
        drop(guest);
        lifecycle::halt(machine, false)?;
        lifecycle::boot(machine)?;
    }
    Ok(())
}

/// Copies a file or directory. A destination that ends in a slash gets the source's name, unless
/// the source ends in `/.`.
pub(crate) fn upload(guest: &Guest<'_>, source: &Path, destination: &str) -> Result<()> {
    let mut destination = destination.to_owned();
    if destination.contains('$') {
        let expanded =
            guest.query(&format!("printf '%s\\n' {}", shell::double_quote(&destination)))?;
        destination = expanded.with_context(|| format!("the guest cannot expand {destination}"))?;
    }
    if destination.ends_with('/') && !source.as_os_str().as_encoded_bytes().ends_with(b"/.") {
        destination += &source.file_name().unwrap_or_default().to_string_lossy();
    }

    create_parent(guest, &destination)?;
    Ok(guest.session.upload_with_modes(source, &destination)?)
}

/// Creates the directory that is to hold a path in the guest.
fn create_parent(guest: &Guest<'_>, path: &str) -> Result<()> {
    match path.trim_start_matches("~/").rsplit_once('/') {
        None | Some(("", _)) => Ok(()),
        Some((parent, _)) => guest.succeed(&format!("mkdir -p {}", quote(parent)), false),
    }
}
