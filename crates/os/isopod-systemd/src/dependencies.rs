//! Relations between units: which exist, which are enabled, and systemd's implicit ordering.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use isopod_base::chain;
use isopod_init_config::extended::UnitFile;
use isopod_init_config::{ENGINE_UNIT, Kind, NETWORK_UNIT};

use crate::Note;
use crate::devices;
use crate::directory::{Entry, UnitDirectory};
use crate::names::{Specifiers, canonical_name, suffix};
use crate::settings::Settings;

/// The most units that are translated. A template can name new instances of itself without end.
const MAX_UNITS: usize = 4096;

/// The longest name of a unit. With `.json`, it is the longest name of a file.
const MAX_NAME_BYTES: usize = 250;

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
    "time-set",
    "time-sync",
    "timers",
];

/// Services that prepare the system, as `sysinit.target` does. Others wait for those that exist.
const EARLY_UNITS: [&str; 2] = ["isopod-disks.service", "systemd-tmpfiles-setup.service"];

/// The service that loads the firewall. If it is enabled, the others wait for it too.
const FIREWALL_UNIT: &str = "nftables.service";

/// The service that loads a release's images into the engine.
const IMAGES_UNIT: &str = "isopod-images.service";

/// The targets without which systemd starts no ordinary service.
const EARLY_TARGETS: [&str; 3] = ["local-fs.target", "sysinit.target", "basic.target"];

/// The services that run although a required mount has failed, so that the operator can get in.
const ACCESS_UNITS: [&str; 3] =
    ["sshd.service", "console-getty.service", "systemd-timesyncd.service"];

/// The directory of the engine's containers, volumes and images.
const ENGINE_DATA: &str = "/var/lib/isopod";

type Units = BTreeMap<String, Settings>;

/// Translates all units, and reports everything that is not honoured.
pub fn translate(directory: &UnitDirectory) -> (Vec<UnitFile>, Vec<Note>) {
    let mut notes = Vec::new();
    let enabled = directory.enabled();
    let mut units = load(directory, &enabled, &mut notes);
    enable(directory, &enabled, &mut units);

    // This needs the names of the targets, which the next step drops.
    let required_mounts = required_mounts(&units);
    resolve_names(directory, &mut units);
    order_after_mounts(&mut units);
    order_after_preparation(&mut units);
    require_mounts(&mut units, required_mounts);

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
        Some((owner, _)) => owner.strip_suffix(".d").filter(|owner| is_unit_name(owner)),
    });
    let mut configured: BTreeSet<&str> = owners.collect();
    configured.extend(directory.links().map(|(_, unit, _)| unit));
    configured.extend(enabled.iter().map(String::as_str));

    // Reading a unit adds those that it wants, requires or activates.
    let mut pending: Vec<String> = configured.iter().rev().map(|&name| name.into()).collect();
    let mut units = Units::new();
    let mut seen = BTreeSet::new();
    while let Some(name) = pending.pop() {
        let is_configured = configured.contains(name.as_str());
        let mut note = |message: String| notes.push(Note { unit: name.clone(), message });

        // A template runs only as an instance.
        let is_template = name.contains("@.");
        if is_template && is_configured && directory.file(&name).is_none() {
            note("this system has no such template, so its settings have no effect".into());
        }
        // The name becomes that of a file for init.
        let is_file_name = !name.contains(['/', '\0']) && name.len() <= MAX_NAME_BYTES;
        if is_template || !is_file_name || !seen.insert(name.clone()) {
            continue;
        }
        if seen.len() > MAX_UNITS {
            note(format!("there are more than {MAX_UNITS} units; the rest do not run"));
            break;
        }

        if let Some(settings) = read_unit(directory, &name, is_configured, &mut note) {
            let unit = &settings.unit;
            pending.extend(unit.wants.iter().chain(&unit.requires).cloned());
            pending.extend(settings.activates.clone());
            units.insert(name, settings);
        }
    }
    units
}

/// Reads one unit, unless it does not run. `is_configured` says that the directory names it, and
/// not only another unit.
fn read_unit(
    directory: &UnitDirectory,
    name: &str,
    is_configured: bool,
    note: &mut dyn FnMut(String),
) -> Option<Settings> {
    let UnitDirectory { hostname, machine_id, .. } = directory;
    let specifiers = Specifiers { name, hostname, machine_id };

    match (directory.file(name), suffix(name)) {
        (Some(Entry::Masked), _) => {}
        // A Quadlet file is read as the service of its name.
        (Some(_), "container" | "image" | "network" | "pod" | "volume") => {}
        (None, "device") if devices::path_of(name).is_some() => {
            if is_configured {
                note("a device's settings have no effect".into());
            }
            return Settings::read(&[], &specifiers).ok();
        }
        (None, _) if is_configured => {
            note("this system has no such unit, so its settings have no effect".into());
        }
        (None, _) => {}
        (Some(Entry::File(text)), "service" | "mount" | "swap" | "target" | "timer" | "socket") => {
            let assignments = directory.assignments(name, text);
            match assignments.and_then(|lines| Settings::read(&lines, &specifiers)) {
                Ok(settings) => return Some(settings),
                Err(error) => note(format!("{}; the unit does not run", chain(&error))),
            }
        }
        (Some(_), kind) => note(format!(".{kind} units are not supported; it does not run")),
    }
    None
}

/// Tests whether a drop-in directory is for one unit, and not for a type or a prefix such as `a-`.
fn is_unit_name(owner: &str) -> bool {
    owner.rsplit_once('.').is_some_and(|(stem, _)| stem == "-" || !stem.ends_with('-'))
}

/// Applies `[Install]` sections and `.wants` links.
fn enable(directory: &UnitDirectory, enabled: &BTreeSet<String>, units: &mut Units) {
    let links = directory.links().map(|(owner, unit, required)| (owner.into(), unit, required));
    let mut links: Vec<(String, &str, bool)> = links.collect();
    for name in enabled {
        let owners = units.get(name).into_iter().flat_map(|settings| &settings.installed_in);
        links.extend(owners.map(|it| (it.owner.clone(), name.as_str(), it.is_required)));
    }

    // An owner that exists as a unit gets the linked unit as a dependency. Boot targets usually do
    // not exist as units, so a link from such a target enables the linked unit instead.
    for (owner, name, required) in links {
        if let Some(Settings { unit: UnitFile { unit, .. }, .. }) = units.get_mut(&owner) {
            let list = if required { &mut unit.requires } else { &mut unit.wants };
            list.push(name.into());
        } else if let Some(settings) = units.get_mut(name) {
            if is_boot_target(&owner) {
                settings.unit.enabled = true;
                if required {
                    settings.required_by.push(owner);
                }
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

/// Returns each mount with the services that must not run without it. They would find an empty
/// directory on the boot disk, and a database would start afresh there.
fn required_mounts(units: &Units) -> Vec<(String, Vec<String>)> {
    let mut required = Vec::new();
    for (name, Settings { unit, required_by, .. }) in units {
        let Some(mount) = &unit.mount else { continue };
        if !unit.enabled {
            continue;
        }
        let is_optional = mount.options.iter().any(|option| option == "nofail");
        let stops_boot = !is_optional
            && required_by.iter().any(|target| EARLY_TARGETS.contains(&target.as_str()));
        let holds_engine_data = mount.target.starts_with(ENGINE_DATA)
            || Path::new(ENGINE_DATA).starts_with(&mount.target);

        let needs_it = |(service, settings): &(&String, &Settings)| {
            let is_ordinary = settings.default_dependencies
                && !ACCESS_UNITS.contains(&service.as_str())
                && !EARLY_UNITS.contains(&service.as_str());
            (stops_boot && is_ordinary)
                || (holds_engine_data && *service == ENGINE_UNIT)
                || settings.unit.requires.iter().any(|target| required_by.contains(target))
        };
        let services = units.iter().filter(|(name, _)| suffix(name) == "service").filter(needs_it);
        required.push((name.clone(), services.map(|(name, _)| name.clone()).collect()));
    }
    required
}

/// Makes services require their mounts, except those that a mount itself waits for.
fn require_mounts(units: &mut Units, required: Vec<(String, Vec<String>)>) {
    for (mount, services) in required {
        let earlier = predecessors(units, &mount);
        for service in services.iter().filter(|service| !earlier.contains(*service)) {
            let Some(Settings { unit: UnitFile { unit, .. }, .. }) = units.get_mut(service) else {
                continue;
            };
            for list in [&mut unit.requires, &mut unit.after] {
                if !list.contains(&mount) {
                    list.push(mount.clone());
                }
            }
        }
    }
}

/// Replaces the names of systemd's own units by their equivalents, or drops them.
fn resolve_names(directory: &UnitDirectory, units: &mut Units) {
    let known: BTreeSet<String> = units.keys().cloned().collect();
    let resolve = |name: &String| resolve_name(directory, &known, name);

    for (name, Settings { unit, notes, default_dependencies, activates, .. }) in units {
        let unit = &mut unit.unit;
        if let Some(other) = activates.as_ref().filter(|other| !known.contains(*other)) {
            notes.push(format!("it starts {other}, which cannot run here"));
        }

        // systemd.target(5): by default, a target is ordered after the units that it pulls in.
        if suffix(name) == "target" && *default_dependencies {
            unit.after.extend(unit.wants.iter().chain(&unit.requires).cloned());
        }

        let is_unknown_device =
            |other: &&String| suffix(other) == "device" && !known.contains(*other);
        for device in unit.wants.iter().chain(&unit.requires).filter(is_unknown_device) {
            notes.push(format!("it cannot wait for {device}, and starts without it"));
        }

        // A mount waits for its own device by itself.
        let source = unit.mount.as_ref().map(|mount| mount.source.clone());
        for list in [&mut unit.after, &mut unit.before, &mut unit.wants, &mut unit.requires] {
            list.retain(|other| source.is_none() || devices::path_of(other) != source);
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

/// Returns the unit that stands for a name here, or `None` if there is nothing to wait for.
fn resolve_name(directory: &UnitDirectory, known: &BTreeSet<String>, name: &str) -> Option<String> {
    match name {
        _ if directory.file(name).is_some() => Some(name.to_owned()),
        "network.target"
        | "network-online.target"
        | "nss-lookup.target"
        | "systemd-networkd.service"
        | "systemd-networkd-wait-online.service"
        | "NetworkManager-wait-online.service" => Some(NETWORK_UNIT.into()),
        "docker.socket" | "containerd.service" | "podman.socket" => Some(ENGINE_UNIT.into()),
        // Their work is done before any unit starts.
        _ if is_boot_target(name) || name.starts_with("systemd-") => None,
        _ if suffix(name) == "device" && !known.contains(name) => None,
        _ => Some(canonical_name(name).into()),
    }
}

/// The facts about a mount unit that order other units.
struct MountOrder {
    name: String,
    target: PathBuf,
    /// Whether the mount is ordered after a unit other than a device.
    waits_for_unit: bool,
}

fn mount_orders(units: &Units) -> Vec<MountOrder> {
    // The units that another unit's `Before=` names.
    let delayed: BTreeSet<String> =
        units.values().flat_map(|other| other.unit.before.clone()).collect();
    let mut mounts = Vec::new();
    for (name, Settings { unit, .. }) in units {
        if let Some(mount) = &unit.mount {
            // A device waits for no unit, so it closes no cycle.
            let follows_a_unit = unit.after.iter().any(|other| suffix(other) != "device");
            mounts.push(MountOrder {
                name: name.clone(),
                target: mount.target.clone(),
                waits_for_unit: delayed.contains(name) || follows_a_unit,
            });
        }
    }
    mounts
}

/// Orders mounts after their parents, and services after mounts, as `local-fs.target` does.
fn order_after_mounts(units: &mut Units) {
    let mounts = mount_orders(units);
    for (name, Settings { unit, mounts_for, default_dependencies, .. }) in units {
        let unit = &mut unit.unit;
        for MountOrder { name: other, target, .. } in mounts.iter().filter(|it| it.name != *name) {
            // A unit needs the mounts above its `RequiresMountsFor=`, its mount point and its source.
            let own = unit
                .mount
                .iter()
                .flat_map(|mount| [mount.target.as_path(), Path::new(&mount.source)]);
            let mut paths = mounts_for.iter().map(Path::new).chain(own);
            let needs_mount = paths.any(|path| path.starts_with(target));

            // Ordering every service after a mount that itself waits for one would be a cycle.
            let may_close_cycle = mounts
                .iter()
                .any(|above| above.waits_for_unit && target.starts_with(&above.target));
            if needs_mount {
                unit.requires.push(other.clone());
                unit.after.push(other.clone());
            } else if *default_dependencies && unit.kind != Kind::Mount && !may_close_cycle {
                unit.after.push(other.clone());
            }
        }
    }
}

/// Orders services after the early units, and the engine's clients after its images are loaded.
fn order_after_preparation(units: &mut Units) {
    let mut preparations = EARLY_UNITS.to_vec();
    if units.get(FIREWALL_UNIT).is_some_and(|firewall| firewall.unit.enabled) {
        preparations.push(FIREWALL_UNIT);
    }
    preparations.push(IMAGES_UNIT);

    for first in preparations {
        if !units.contains_key(first) {
            continue;
        }
        let earlier = predecessors(units, first);
        for (name, settings) in units.iter_mut().filter(|(name, _)| !earlier.contains(*name)) {
            let unit = &mut settings.unit;
            let waits = match first {
                IMAGES_UNIT => unit.after.iter().any(|other| other == ENGINE_UNIT),
                _ => settings.default_dependencies && suffix(name) == "service",
            };
            if waits && !unit.after.iter().any(|other| other == first) {
                unit.after.push(first.into());
            }
        }
    }
}

/// Returns a unit and all that it waits for. Ordering one of those after it would be a cycle.
fn predecessors(units: &Units, name: &str) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    let mut pending = vec![name.to_owned()];
    while let Some(name) = pending.pop() {
        if !found.insert(name.clone()) {
            continue;
        }
        pending.extend(units.get(&name).into_iter().flat_map(|own| own.unit.after.clone()));
        let earlier = units.iter().filter(|(_, other)| other.unit.before.contains(&name));
        pending.extend(earlier.map(|(other, _)| other.clone()));
    }
    found
}
