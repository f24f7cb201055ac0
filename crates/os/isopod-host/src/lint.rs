//! Finds the parts of a valid configuration that would have no effect on this host.
//!
//! The embedded files are written to a scratch root and read by the code that reads them at boot.

mod accounts;
mod files;
mod foreign;
mod programs;

use std::collections::BTreeMap;
use std::fs;

use anyhow::Result;
use isopod_ignition::{Fetcher, Root, read_units, unit_files};
use isopod_ignition_config::{Config, Ignition, Node, Report};
use isopod_init_config::sudoers::SUDOERS;
use isopod_systemd::Note;

use self::accounts::Accounts;
use self::programs::Image;
use crate::image::{SYSTEMD_UNITS, VAR_LINKS};
use crate::{firewall, network, sudo, timesync, tmpfiles, trust, watchdog, zram};

const MAX_TEXT_BYTES: u64 = 1 << 20;

/// A part of a file that is not honoured.
pub(crate) struct Finding {
    pub(crate) file: String,
    pub(crate) message: String,
}

impl std::fmt::Display for Finding {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{}: {}", self.file, self.message)
    }
}

/// The embedded text files of a configuration, including its units, by their real paths.
pub(crate) type Texts = BTreeMap<String, String>;

/// Adds a warning for each setting without effect, and an error if a guard would not start.
pub(crate) fn check(config: &Config, report: &mut Report) -> Result<()> {
    let texts = embedded_texts(config)?;
    let scratch = tempfile::tempdir()?;
    let root = Root::new(scratch.path());
    write_root(config, &texts, &root);

    let mut directory = read_units(&root)?;
    // Ignition's masks are links to /dev/null, which the scratch root does not get.
    for unit in config.systemd.units.iter().filter(|unit| unit.mask == Some(true)) {
        directory.entries.insert(unit.name.clone(), isopod_systemd::Entry::Masked);
    }
    let (units, mut notes) = isopod_systemd::translate(&directory);
    let image = Image::new(config, &texts);
    notes.extend(programs::missing(&image, &units));
    notes.extend(units.iter().flat_map(|unit| foreign::check_unit(config, unit)));
    if let Some(accounts) = Accounts::of(config) {
        notes.extend(units.iter().filter_map(|unit| accounts.check_unit(unit)));
        accounts.check(config, report);
    }
    accounts::check_logins(config, |program| image.has(program), report);
    foreign::check(config, report);
    for note in notes {
        report.warning(place_of_unit(config, &note), note.to_string());
    }

    let mut findings = network::read(&root)?.1;
    findings.extend(tmpfiles::read(&root)?.1);
    findings.extend(watchdog::read(&root)?.1);
    findings.extend(timesync::read(&root)?.1);
    findings.extend(zram::read(&root)?.1);
    findings.extend(trust::read(&root)?.1);
    let (mut included, sudo_findings) = sudo::check(config, &root)?;
    findings.extend(sudo_findings);

    let has_firewall = units.iter().any(|unit| unit.name == firewall::UNIT && unit.enabled);
    let verdict = firewall::check(config, &texts, has_firewall);
    included.extend(verdict.files);
    findings.extend(verdict.warning);
    if let Some(finding) = verdict.error {
        report.error(place_of_file(config, &finding.file), finding.to_string());
    }

    match isopod_sshd::Config::load(scratch.path()) {
        Ok(sshd) => {
            findings
                .extend(sshd.warnings.into_iter().map(|(file, message)| Finding { file, message }));
            included.extend(sshd.files);
        }
        Err(error) => {
            let message = format!("{error}; the SSH server would not start");
            report.error(place_of_file(config, &error.file), message);
            included.extend(texts.keys().filter(|path| path.starts_with("/etc/ssh/")).cloned());
        }
    }
    findings.extend(files::unread(config, &texts, &included));
    for finding in findings {
        report.warning(place_of_file(config, &finding.file), finding.to_string());
    }

    for (user, account) in config.passwd.users.iter().enumerate() {
        for (key, line) in account.ssh_authorized_keys.iter().enumerate() {
            let keys = line.lines().filter(|line| line.contains(' ') && !line.starts_with('#'));
            if let Some(reason) =
                keys.filter_map(|line| isopod_sshd::check_key_options(line).err()).next()
            {
                report.warning(format!("$.passwd.users.{user}.sshAuthorizedKeys.{key}"), reason);
            }
        }
    }
    Ok(())
}

/// Tests whether a configuration names a time server, or turns the synchronization off.
pub(crate) fn settles_the_clock(config: &Config) -> Result<bool> {
    let scratch = tempfile::tempdir()?;
    let root = Root::new(scratch.path());
    write_root(config, &embedded_texts(config)?, &root);

    let is_off = config.systemd.units.iter().any(|unit| {
        unit.name == timesync::UNIT && (unit.mask == Some(true) || unit.enabled == Some(false))
    });
    let arguments = &config.kernel_arguments.should_exist;
    let has_argument = arguments.iter().any(|argument| argument.starts_with("isopod.ntp="));
    Ok(is_off || has_argument || !timesync::read(&root)?.0.is_empty())
}

fn embedded_texts(config: &Config) -> Result<Texts> {
    let mut texts = unit_files(&config.systemd.units);
    let fetcher = Fetcher::new(&Ignition::default())?;
    let text = |file: &Node| {
        let mut bytes = Vec::new();
        if file.path == SUDOERS && file.contents.source.is_none() && !file.overwrite {
            bytes.extend(sudo::DEFAULT_RULES.bytes());
        }
        for resource in [&file.contents].into_iter().chain(&file.append) {
            if resource.source.as_ref().is_some_and(|source| !source.starts_with("data:")) {
                return None;
            }
            fetcher.copy(resource, &mut bytes, MAX_TEXT_BYTES).ok()?;
        }
        String::from_utf8(bytes).ok()
    };
    for file in &config.storage.files {
        texts.extend(text(file).map(|text| (real_path(&file.path), text)));
    }
    Ok(texts)
}

/// Writes what the readers need. A path that cannot be written fails on the host too, with its reason.
fn write_root(config: &Config, texts: &Texts, root: &Root) {
    let place = |path: &str| {
        let place = root.join(path).ok()?;
        fs::create_dir_all(place.parent()?).ok()?;
        Some(place)
    };
    let own = SYSTEMD_UNITS.map(|(name, text)| (format!("/usr/lib/systemd/system/{name}"), text));
    let own = own.into_iter().chain([(SUDOERS.into(), sudo::DEFAULT_RULES)]);
    let configured = texts.iter().map(|(path, text)| (path.clone(), text.as_str()));
    for (path, text) in own.chain(configured) {
        place(&path).map(|place| fs::write(place, text));
    }

    // Links come last, so that nothing is written through one. Units are read inside the root.
    let links =
        config.storage.links.iter().filter(|link| link.path.starts_with("/etc/systemd/system/"));
    for Node { path, target, .. } in links {
        place(path).zip(target.as_ref()).map(|(place, to)| std::os::unix::fs::symlink(to, place));
    }
}

/// Returns a path without the image's links into `/var`, such as `/opt`.
fn real_path(path: &str) -> String {
    let in_var = VAR_LINKS.iter().find_map(|(link, target)| {
        Some(format!("/var/{target}/{}", path.strip_prefix(&format!("/{link}/"))?))
    });
    in_var.unwrap_or_else(|| path.to_owned())
}

fn place_of_file(config: &Config, file: &str) -> String {
    let node = config.storage.nodes().find(|(_, node)| real_path(&node.path) == real_path(file));
    node.map_or("$.storage".into(), |(place, _)| place)
}

fn place_of_unit(config: &Config, note: &Note) -> String {
    let template = isopod_systemd::split_instance(&note.unit).map(|(template, _)| template);
    let names = [Some(note.unit.clone()), template];
    let is_named = |name: &str| {
        let name = isopod_systemd::quadlet_service(name).unwrap_or_else(|| name.into());
        names.contains(&Some(name))
    };
    if let Some(index) = config.systemd.units.iter().position(|unit| is_named(&unit.name)) {
        return format!("$.systemd.units.{index}");
    }
    let node =
        config.storage.nodes().find(|(_, node)| node.path.rsplit('/').next().is_some_and(is_named));
    node.map_or("$.systemd".into(), |(place, _)| place)
}
