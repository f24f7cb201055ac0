//! The unit search path as data: unit files, drop-ins, masks, `.wants` links and presets.

use std::collections::{BTreeMap, BTreeSet};

use crate::error::{FileError, UnitError};
use crate::names::{split_instance, suffix};
use crate::quadlet::{KINDS, service_of, to_service};
use crate::syntax::{Assignment, parse};

/// A file in the unit search path.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Entry {
    /// A file's text, or that of the file that a link leads to.
    File(String),
    /// A link to `/dev/null`.
    Masked,
}

/// The merged contents of systemd's unit directories, and the machine's identity.
#[derive(Debug, Clone, Default)]
pub struct UnitDirectory {
    /// Files by relative path: `a.service`, `a.service.d/10.conf`, `b.target.wants/a.service`.
    pub entries: BTreeMap<String, Entry>,
    /// The preset files, concatenated in order. The first line that names a unit decides.
    pub presets: String,
    /// The value of `%H`.
    pub hostname: String,
    /// The value of `%m`.
    pub machine_id: String,
}

impl UnitDirectory {
    /// Returns the unit's own file, its template's, or the Quadlet file that it is generated from.
    pub(crate) fn file(&self, name: &str) -> Option<&Entry> {
        self.own_file(name).or_else(|| self.own_file(&self.quadlet(name)?))
    }

    fn own_file(&self, name: &str) -> Option<&Entry> {
        self.entries.get(name).or_else(|| self.entries.get(&split_instance(name)?.0))
    }

    /// Returns the name of the Quadlet file that a service is generated from.
    pub(crate) fn quadlet(&self, name: &str) -> Option<String> {
        let source = |(suffix, service): &(&str, &str)| {
            Some(format!("{}{suffix}", name.strip_suffix(service)?))
        };
        if self.own_file(name).is_some() {
            return None;
        }
        let by_file_name =
            KINDS.iter().filter_map(source).filter(|file| self.own_file(file).is_some());
        let renamed = self.entries.keys().filter(|file| self.service_name(file).is_some());
        let mut sources = by_file_name.chain(renamed.cloned());
        sources.find(|source| self.service_of(source).as_deref() == Some(name))
    }

    /// Returns the name of the service that a Quadlet file generates.
    pub(crate) fn service_of(&self, file: &str) -> Option<String> {
        self.service_name(file).map(|name| format!("{name}.service")).or_else(|| service_of(file))
    }

    /// Returns `ServiceName=` of a Quadlet file that is no template. Drop-ins cannot set it.
    pub(crate) fn service_name(&self, file: &str) -> Option<String> {
        let Entry::File(text) = self.entries.get(file)? else { return None };
        if file.contains(['@', '/']) || service_of(file).is_none() || !text.contains("ServiceName")
        {
            return None;
        }
        let line = parse(text).ok()?.into_iter().rfind(|line| line.key == "ServiceName")?;
        Some(line.value).filter(|name| !name.is_empty())
    }

    /// Returns the assignments of a Quadlet file and of its drop-ins.
    pub(crate) fn quadlet_assignments(&self, file: &str) -> Result<Vec<Assignment>, FileError> {
        match self.own_file(file) {
            Some(Entry::File(text)) => self.with_dropins(file, text),
            _ => Err(FileError::Missing(file.into())),
        }
    }

    /// Returns the assignments of a unit's file, followed by those of its drop-ins.
    pub(crate) fn assignments(&self, name: &str, text: &str) -> Result<Vec<Assignment>, UnitError> {
        let Some(source) = self.quadlet(name) else { return Ok(self.with_dropins(name, text)?) };
        let mut assignments = to_service(self, &source, self.quadlet_assignments(&source)?)?;
        assignments.extend(self.with_dropins(name, "")?);
        Ok(assignments)
    }

    fn with_dropins(&self, name: &str, text: &str) -> Result<Vec<Assignment>, FileError> {
        let template = split_instance(name).map(|(template, _)| template);
        // A more specific directory replaces a drop-in of the same name.
        let mut dropins = BTreeMap::new();
        // systemd.unit(5): `a-b-c.service` also reads `a-.service.d` and `a-b-.service.d`.
        let prefixes = name.split('@').next().unwrap_or(name).match_indices('-');
        let groups = prefixes.map(|(end, _)| format!("{}.{}", &name[..=end], suffix(name)));
        let owners = [suffix(name).to_owned()].into_iter().chain(groups).chain(template);
        let owners: Vec<String> = owners.chain([name.to_owned()]).collect();
        for owner in &owners {
            dropins.extend(self.children(owner, "d").filter(|(file, _)| file.ends_with(".conf")));
        }

        let mut assignments = parse(text)?;
        for (file, entry) in dropins {
            if let Entry::File(text) = entry {
                let malformed = |source| FileError::DropIn { file: file.into(), source };
                assignments.extend(parse(text).map_err(malformed)?);
            }
        }
        Ok(assignments)
    }

    fn children(&self, owner: &str, kind: &str) -> impl Iterator<Item = (&str, &Entry)> {
        let prefix = format!("{owner}.{kind}/");
        let entries = self.entries.range(prefix.clone()..);
        entries.map_while(move |(path, entry)| Some((path.strip_prefix(&prefix)?, entry)))
    }

    /// Returns the links in `.wants` and `.requires` directories as (owner, unit, is required).
    pub(crate) fn links(&self) -> impl Iterator<Item = (&str, &str, bool)> {
        self.entries.keys().filter_map(|path| {
            let (directory, unit) = path.split_once('/')?;
            let (owner, kind) = directory.rsplit_once('.')?;
            matches!(kind, "wants" | "requires").then_some((owner, unit, kind == "requires"))
        })
    }

    /// Returns the names of the units that the presets enable.
    pub(crate) fn enabled(&self) -> BTreeSet<String> {
        let mut decisions = BTreeMap::new();
        for line in self.presets.lines() {
            let words: Vec<_> = line.split_whitespace().collect();
            let [verb @ ("enable" | "disable"), name, instances @ ..] = &words[..] else {
                continue;
            };
            let mut names: Vec<_> = instances
                .iter()
                .map(|instance| name.replacen('@', &format!("@{instance}"), 1))
                .collect();
            if names.is_empty() {
                names.push((*name).to_owned());
            }
            for name in names {
                decisions.entry(name).or_insert(*verb == "enable");
            }
        }
        // Generated units need no preset.
        for service in self.entries.keys().filter_map(|path| self.service_of(path)) {
            decisions.entry(service).or_insert(true);
        }
        decisions.into_iter().filter(|(_, enabled)| *enabled).map(|(name, _)| name).collect()
    }
}
