//! Rules for systemd units.

use std::collections::HashSet;

use isopod_systemd::{Assignment, parse, split_instance};

use super::{Validator, each, is_set, join};
use crate::types::{Storage, Unit};

const UNIT_TYPES: &[&str] = &[
    "automount",
    "device",
    "mount",
    "path",
    "scope",
    "service",
    "slice",
    "snapshot",
    "socket",
    "swap",
    "target",
    "timer",
];

impl Validator<'_> {
    pub(super) fn units(&mut self, units: &[Unit], storage: &Storage) {
        let mut files = HashSet::new();
        for (path, unit) in each("$.systemd.units", units) {
            let has_type =
                unit.name.rsplit_once('.').is_some_and(|parts| UNIT_TYPES.contains(&parts.1));
            self.refuse(!has_type, &path, "name", "the name must end in a type such as .service");
            let own = self.unit_file(&unit.contents, &path);
            let template = split_instance(&unit.name)
                .and_then(|(template, _)| units.iter().find(|other| other.name == template))
                .and_then(|template| parse(&template.contents).ok());
            let lines = template.filter(|_| own.is_empty()).unwrap_or(own);
            let is_installable =
                lines.is_empty() || lines.iter().any(|line| line.section == "Install");
            if unit.enabled == Some(true) && !is_installable {
                let message = "enabling has no effect without WantedBy= in an [Install] section";
                self.report.warning(join(&path, "contents"), message);
            }
            if !unit.contents.is_empty() {
                files.insert(unit.name.clone());
            }
            for (path, dropin) in each(&join(&path, "dropins"), &unit.dropins) {
                self.unit_file(dropin.contents.as_deref().unwrap_or_default(), &path);
                let is_misnamed = !dropin.name.ends_with(".conf");
                self.refuse(is_misnamed, &path, "name", "the name must end in .conf");
                if is_set(&dropin.contents) {
                    files.insert(format!("{}.d/{}", unit.name, dropin.name));
                }
            }
        }
        for (path, node) in storage.nodes() {
            let file = node.path.strip_prefix("/etc/systemd/system/");
            let conflicts = file.is_some_and(|file| files.contains(file));
            self.refuse(conflicts, &path, "path", "systemd.units writes this path too");
        }
    }

    fn unit_file(&mut self, text: &str, path: &str) -> Vec<Assignment> {
        parse(text).unwrap_or_else(|error| {
            self.report.error(join(path, "contents"), error.to_string());
            Vec::new()
        })
    }
}
