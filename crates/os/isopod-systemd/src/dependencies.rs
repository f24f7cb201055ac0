//! Relations between units: which exist, which are enabled, and systemd's implicit ordering.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use isopod_init_config::{Kind, NETWORK_UNIT, Unit};

use crate::Note;
use crate::directory::{Entry, UnitDirectory};
use crate::names::{Specifiers, suffix};
use crate::settings::Settings;

/// The most units that are translated. A template can name new instances of itself without end.
const MAX_UNITS: usize = 4096;

/// Targets that every boot reaches, so that a unit which one of them wants starts at boot.
const BOOT_TARGETS: &[&str] = &[
    "basic",
    "default",
    "first-boot-complete",
    "getty",
    "graphical",
    "local-fs",
    "local-fs-pre",
    "multi-user",
    "network",
    "network-online",
    "network-pre",
    "nss-lookup",
    "nss-user-lookup",
    "paths",
    "remote-fs",
    "remote-fs-pre",
    "sockets",
    "swap",
    "sysinit",
    "time-sync",
    "timers",
];

type Units = BTreeMap<String, Settings>;

/// Translates all units, and reports everything that is not honoured.
pub fn translate(directory: &UnitDirectory) -> (Vec<Unit>, Vec<Note>) {
    let mut notes = Vec::new();
    let enabled = directory.enabled();
    let mut units = load(directory, &enabled, &mut notes);
    enable(directory, &enabled, &mut units);
    resolve_names(directory, &mut units);
    order_after_mounts(&mut units);
    for (name, settings) in &mut units {
        for message in settings.notes.drain(..) {
            let note = Note { unit: name.clone(), message };
            if !notes.contains(&note) {
                notes.push(note);
            }
        }
    }
    (units.into_values().map(|settings| settings.unit).collect(), notes)
}

/// Reads every unit that has a file, and every instance that something names.
fn load(directory: &UnitDirectory, enabled: &BTreeSet<String>, notes: &mut Vec<Note>) -> Units {
    let owners = directory.entries.keys().filter_map(|path| match path.split_once('/') {
        None => Some(path.as_str()),
        Some((owner, _)) => owner.strip_suffix(".d").filter(|owner| owner.contains('.')),
    });
    let mut configured: BTreeSet<&str> = owners.collect();
    configured.extend(directory.links().map(|(_, unit, _)| unit));
    configured.extend(enabled.iter().map(String::as_str));
    let mut pending: Vec<String> = configured.iter().rev().map(|&name| name.into()).collect();
    let (mut units, mut seen) = (Units::new(), BTreeSet::new());
    while let Some(name) = pending.pop() {
        if name.contains("@.") || name.contains(['/', '\0']) || name.len() > 250 {
            continue;
        }
        if !seen.insert(name.clone()) {
            continue;
        }
        let mut note = |message: String| notes.push(Note { unit: name.clone(), message });
        if seen.len() > MAX_UNITS {
            note(format!("there are more than {MAX_UNITS} units; the rest do not run"));
            break;
        }
        match (directory.file(&name), suffix(&name)) {
            (Some(Entry::Masked), _) => {}
            (None, _) if configured.contains(name.as_str()) => {
                note("this system has no such unit, so its settings have no effect".into());
            }
            (None, _) => {}
            (Some(Entry::File(text)), "service" | "mount" | "swap" | "target") => {
                let UnitDirectory { hostname, machine_id, .. } = directory;
                let specifiers = Specifiers { name: &name, hostname, machine_id };
                let assignments = directory.assignments(&name, text);
                match assignments.and_then(|lines| Settings::read(&lines, &specifiers)) {
                    Ok(settings) => {
                        let unit = &settings.unit;
                        pending.extend(unit.wants.iter().chain(&unit.requires).cloned());
                        units.insert(name, settings);
                    }
                    Err(reason) => note(format!("{reason}; the unit does not run")),
                }
            }
            (Some(_), kind) => note(format!(".{kind} units are not supported; it does not run")),
        }
    }
    units
}

/// Applies `[Install]` sections and `.wants` links.
fn enable(directory: &UnitDirectory, enabled: &BTreeSet<String>, units: &mut Units) {
    let links = directory.links().map(|(owner, unit, required)| (owner.into(), unit, required));
    let mut links: Vec<(String, &str, bool)> = links.collect();
    for name in enabled {
        let owners = units.get(name).into_iter().flat_map(|settings| &settings.installed_in);
        links.extend(owners.map(|(owner, required)| (owner.clone(), name.as_str(), *required)));
    }
    for (owner, name, required) in links {
        if let Some(Settings { unit, .. }) = units.get_mut(&owner) {
            if required { &mut unit.requires } else { &mut unit.wants }.push(name.into());
        } else if let Some(settings) = units.get_mut(name) {
            if is_boot_target(&owner) {
                settings.unit.enabled = true;
            } else {
                settings
                    .notes
                    .push(format!("{owner} does not exist, so it does not start this unit"));
            }
        }
    }
}

fn is_boot_target(name: &str) -> bool {
    name.strip_suffix(".target").is_some_and(|stem| BOOT_TARGETS.contains(&stem))
}

/// Replaces the names of systemd's own units by their equivalents, or drops them.
fn resolve_names(directory: &UnitDirectory, units: &mut Units) {
    let known: BTreeSet<String> = units.keys().cloned().collect();
    let resolve = |name: &String| match name.as_str() {
        _ if directory.file(name).is_some() => Some(name.clone()),
        "network.target"
        | "network-online.target"
        | "nss-lookup.target"
        | "systemd-networkd.service"
        | "systemd-networkd-wait-online.service"
        | "NetworkManager-wait-online.service" => Some(NETWORK_UNIT.into()),
        "docker.socket" | "containerd.service" | "podman.socket" => Some("docker.service".into()),
        // Their work is done before any unit starts.
        _ if is_boot_target(name) || name.starts_with("systemd-") => None,
        _ if suffix(name) == "device" => None,
        _ => Some(name.clone()),
    };
    for (name, Settings { unit, notes, default_dependencies, .. }) in units {
        if suffix(name) == "target" && *default_dependencies {
            unit.after.extend(unit.wants.iter().chain(&unit.requires).cloned());
        }
        for list in [&mut unit.after, &mut unit.before, &mut unit.wants, &mut unit.requires] {
            let names: BTreeSet<_> = list.iter().filter_map(resolve).collect();
            *list = names.into_iter().filter(|other| other != name).collect();
        }
        if let Some(index) = unit.before.iter().position(|other| other == NETWORK_UNIT) {
            unit.before.remove(index);
            notes.push("Before= cannot order a unit before the network".into());
        }
        let is_missing = |other: &&String| *other != NETWORK_UNIT && !known.contains(*other);
        for other in unit.requires.iter().filter(is_missing) {
            notes.push(format!("it requires {other}, which cannot run here, so it fails to start"));
        }
    }
}

/// Orders mounts after their parents, and services after mounts, as `local-fs.target` does.
fn order_after_mounts(units: &mut Units) {
    let delayed: BTreeSet<String> = units.values().flat_map(|it| it.unit.before.clone()).collect();
    let mut mounts = Vec::new();
    for (name, Settings { unit, .. }) in units.iter() {
        if let Some(mount) = &unit.mount {
            let waits = delayed.contains(name) || !unit.after.is_empty();
            mounts.push((name.clone(), mount.target.clone(), waits));
        }
    }
    for (name, Settings { unit, mounts_for, default_dependencies, .. }) in units {
        for (other, target, _) in mounts.iter().filter(|(other, ..)| other != name) {
            let own = unit.mount.iter().flat_map(|it| [it.target.as_path(), Path::new(&it.source)]);
            let mut paths = mounts_for.iter().map(Path::new).chain(own);
            // Ordering every service after a mount that itself waits for one would be a cycle.
            let waits = mounts.iter().any(|(_, above, waits)| *waits && target.starts_with(above));
            if paths.any(|path| path.starts_with(target)) {
                unit.requires.push(other.clone());
                unit.after.push(other.clone());
            } else if *default_dependencies && unit.kind != Kind::Mount && !waits {
                unit.after.push(other.clone());
            }
        }
    }
}
