//! The commands that keep boxes current: `box outdated`, `box update` and `box prune`.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use isopod_command::{Command, Parsed, boolean, text};

use super::{Action, on_machines};
use crate::boxes::download::{self, BoxSource};
use crate::boxes::transfer::Transfer;
use crate::boxes::{self, InstalledBox};
use crate::project::{Project, find_box};
use crate::{NONE, ui};

pub(super) const COMMANDS: &[Action] = &[
    Command {
        flags: &[&[boolean("global", NONE, "Check all boxes, not this project's")]],
        ..on_machines(&["box outdated"], "Check catalogs for newer boxes", |(), flags| {
            check(&flags, false)
        })
    },
    Command {
        flags: &[&[text("box", NONE, "Update this box, not this project's")]],
        ..on_machines(
            &["box update"],
            "Add the newest versions of boxes; created machines keep theirs",
            |(), flags| check(&flags, true),
        )
    },
    Command {
        flags: &[&[
            text("name", NONE, "Prune only this box"),
            boolean("dry-run", 'n', "Only list the versions"),
            boolean("force", 'f', "Do not ask (default)"),
            boolean("keep-active-boxes", 'k', "Ignored: machines keep working without their box"),
        ]],
        ..on_machines(
            &["box prune"],
            "Remove all but the newest version of each box",
            |(), flags| prune(&flags),
        )
    },
];

/// Returns the newest installed version of each selected box, with its version constraints
/// and the settings for its download.
fn selected(
    flags: &Parsed,
    name: Option<&str>,
    all: bool,
) -> Result<Vec<(InstalledBox, String, Transfer)>> {
    let mut found = BTreeMap::new();
    if all || name.is_some() {
        let is_selected = |installed: &InstalledBox| name.is_none_or(|name| name == installed.name);
        for installed in boxes::list()?.into_iter().filter(is_selected) {
            let key = (installed.name.clone(), String::new());
            found.insert(key, (installed, Transfer::from_environment()));
        }
        ensure!(all || !found.is_empty(), "the box {} is not installed", name.unwrap_or_default());
    } else {
        for machine in Project::load(None, false)?.select(&flags.operands)? {
            let constraints = machine.config.vm.text("box_version").unwrap_or_default();
            match find_box(&machine.config)? {
                Some(installed) => {
                    let key = (installed.name.clone(), constraints);
                    found.insert(key, (installed, Transfer::for_machine(&machine)?));
                }
                None => machine.say("The box is not installed: `up` adds it."),
            }
        }
    }
    Ok(found
        .into_iter()
        .map(|((_, constraints), (installed, transfer))| (installed, constraints, transfer))
        .collect())
}

fn check(flags: &Parsed, updates: bool) -> Result<()> {
    let (name, all) = if updates { (flags.get("box"), false) } else { (None, flags.on("global")) };
    for (installed, constraints, transfer) in selected(flags, name, all)? {
        let InstalledBox { name, version, .. } = &installed;
        let Some(address) = installed.catalog() else {
            ui::say("box", &format!("{name} was not added from a catalog, so it has no versions"));
            continue;
        };
        let newer = download::newer_version(&installed, &constraints, &transfer);
        match newer.with_context(|| format!("cannot check the box {name}"))? {
            None => ui::say("box", &format!("{name} ({version}) is up to date")),
            Some(newer) if updates => {
                let source =
                    BoxSource { address, name: Some(name.clone()), ..BoxSource::default() };
                let added = download::add(BoxSource { constraints: newer, ..source }, &transfer)?;
                ui::say("box", &format!("Added {name} ({})", added.version));
            }
            Some(newer) => {
                ui::say("box", &format!("{name} ({version}) is outdated: {newer} exists"))
            }
        }
    }
    Ok(())
}

fn prune(flags: &Parsed) -> Result<()> {
    for pair in boxes::list()?.windows(2) {
        let old = &pair[0];
        let name = &pair[1].name;
        if old.name != *name || flags.get("name").is_some_and(|only| only != name) {
            continue;
        }
        let verb = if flags.on("dry-run") { "Would remove" } else { "Removing" };
        ui::say("box", &format!("{verb} {name} ({})", old.version));
        if !flags.on("dry-run") {
            std::fs::remove_dir_all(&old.directory)?;
        }
    }
    Ok(())
}
