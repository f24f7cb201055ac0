//! Loads a project with the variables that its server stores.
//!
//! They count wherever Compose takes a value from outside the compose file, and win over the shell
//! and the environment files. Otherwise a password in a laptop's shell would replace the server's.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use isopod_client::Client;
use isopod_client::api::apps::{Source, StoredVariables};
use isopod_compose::{Kind, Node, Project, Service, Warning, normalize_name};
use isopod_compose_files::{
    Disk, FoundProject, Location, ProjectLookup, find_in, is_mentioned, regular_files,
};

use super::source;
use crate::error::{Error, Result};
use crate::preview_domains;

/// The field of a secret or config that changes with its variable, and with it the services' hashes.
const REVISION: &str = "x-isopod-revision";

/// A project's files, read as far as is possible without its stored variables.
pub struct ProjectFiles {
    lookup: ProjectLookup,
    disk: Disk,
    /// The texts so far. Standard input cannot be read again.
    cache: BTreeMap<PathBuf, String>,
    /// The result of loading without stored variables.
    plain: Result<(FoundProject, Location)>,
    name: Option<String>,
    passwords: Vec<String>,
}

/// A project with its stored variables.
pub struct LoadedProject {
    /// The project.
    pub found: FoundProject,
    /// The regular files that loading has read.
    pub files: Vec<PathBuf>,
    /// The inputs from which a server can load it again.
    pub source: Source,
}

impl ProjectFiles {
    /// Reads the files. With a `root`, no file outside that directory is read.
    #[must_use]
    pub fn read(lookup: &ProjectLookup, root: Option<&Path>) -> Self {
        let disk = Disk::of(lookup).within(root);
        let mut cache = BTreeMap::new();
        let plain = find_in(lookup, disk.clone(), &mut cache).map_err(Error::from);

        // The project may need a stored variable to load at all. If it has another fault, `load`
        // reports that.
        let unresolved = plain.is_err().then(|| {
            let lookup = ProjectLookup { no_interpolate: true, ..lookup.clone() };
            find_in(&lookup, disk.clone(), &mut cache).ok()
        });
        let unresolved = unresolved.flatten();
        let project = plain.as_ref().ok().or(unresolved.as_ref()).map(|(found, _)| &found.project);

        let passwords = project.map(unset_passwords).unwrap_or_default();
        let name = project.map(|it| it.name.clone()).or_else(|| lookup.name.clone());
        let name = name.filter(|name| normalize_name(name) == *name);
        Self { lookup: lookup.clone(), disk, cache, plain, name, passwords }
    }

    /// Returns the names in `x-isopod.generate` to which neither the shell nor `.env` gives a value.
    #[must_use]
    pub fn passwords(&self) -> &[String] {
        &self.passwords
    }

    /// Returns the project's name, if the files or the command line give a valid one.
    #[must_use]
    pub fn name(&self) -> Option<&str> {
        self.name.as_deref()
    }

    /// Returns the project without its stored variables, or the error of loading it that way.
    pub fn without_variables(&self) -> std::result::Result<&FoundProject, &Error> {
        self.plain.as_ref().map(|(found, _)| found)
    }

    /// Loads the project with an engine's variables.
    pub async fn load_on(self, client: &Client) -> Result<LoadedProject> {
        let stored = match self.name() {
            Some(name) => stored_variables(client, name).await?,
            None => StoredVariables::new(),
        };
        self.load(stored)
    }

    /// Loads the project with these variables.
    pub fn load(self, stored: StoredVariables) -> Result<LoadedProject> {
        let Self { lookup, mut disk, mut cache, plain, name, passwords: _ } = self;
        let shell = disk.variables.clone();

        let (mut found, location) = if stored.is_empty() {
            plain?
        } else {
            disk.variables.extend(stored.iter().map(|(name, it)| (name.clone(), it.value.clone())));
            let mut lookup = ProjectLookup { name, ..lookup };
            let (mut found, location) = find_in(&lookup, disk.clone(), &mut cache)?;
            lookup.skip.env_files = true;
            let (without_files, _) = find_in(&lookup, disk.clone(), &mut cache)?;

            complete(&mut found.project, &without_files.project, &stored);
            (found, location)
        };

        let absent = isopod_base::lock(&disk.absent).clone();
        let source = source::capture(&found.project, location, &cache, absent, shell, stored);
        let passes_all = found.project.services.values().any(Service::takes_stored_variables);
        let unused = unused_variables(&source).filter(|_| !passes_all);
        found.warnings.extend(unused.map(|name| Warning {
            place: None,
            message: format!(
                "the stored variable {name} reaches no service: name it under `environment`"
            ),
        }));
        Ok(LoadedProject { found, files: regular_files(cache), source })
    }
}

/// Returns an application's variables. A preview has those for previews, and none of production's.
pub async fn stored_variables(client: &Client, name: &str) -> Result<StoredVariables> {
    Ok(client.apps().effective_variables(name).await?)
}

fn unset_passwords(project: &Project) -> Vec<String> {
    // Loading reports an invalid list.
    let mut names = project.generated_variables().unwrap_or_default();
    names.retain(|name| !project.environment.contains_key(name));
    names
}

fn unused_variables(source: &Source) -> impl Iterator<Item = &String> {
    source.stored.keys().filter(|name| !is_mentioned(name, &source.texts))
}

/// Adds the effects of stored variables that interpolation does not have. `without_files` is the
/// same project with its services' `env_file` unread.
pub(super) fn complete(project: &mut Project, without_files: &Project, stored: &StoredVariables) {
    replace_entries_of_files(project, without_files, stored);
    pass_all(project, stored);
    add_revisions(project, stored);
}

/// Gives every variable to the services that ask for that. A variable replaces the file's value, or
/// `env set` would succeed and change nothing.
fn pass_all(project: &mut Project, stored: &StoredVariables) {
    for service in project.services.values_mut().filter(|it| it.takes_stored_variables()) {
        let domains = service.labels(preview_domains::FIELD);
        for (name, variable) in stored {
            service.set_variable(name, &preview_domains::replace(&variable.value, &domains));
        }
    }
}

/// Replaces the values that services have from an `env_file`.
fn replace_entries_of_files(
    project: &mut Project,
    without_files: &Project,
    stored: &StoredVariables,
) {
    for (name, service) in &mut project.services {
        let inline = without_files.service(name).and_then(|it| it.at("environment"));
        let Kind::Map(fields) = &mut service.node.kind else { continue };
        let environment = fields.iter_mut().find(|(field, _)| field == "environment");
        let Some((_, Node { kind: Kind::Map(entries), .. })) = environment else { continue };

        for (key, value) in entries {
            let is_from_file = inline.is_none_or(|inline| inline.get(key).is_none());
            if is_from_file && let Some(variable) = stored.get(key) {
                value.kind = Kind::Text(variable.value.clone());
            }
        }
    }
}

fn add_revisions(project: &mut Project, stored: &StoredVariables) {
    for resource in project.secrets.values_mut().chain(project.configs.values_mut()) {
        let Some(source) = resource.get("environment") else { continue };
        let Some(variable) = source.as_str().and_then(|name| stored.get(name)) else { continue };

        let revision = Node { kind: Kind::Text(variable.revision.clone()), ..source.clone() };
        resource.set(REVISION, revision);
    }
}
