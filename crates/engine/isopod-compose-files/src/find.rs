//! Finds a project's files as docker compose does, and loads it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use isopod_compose::{
    FILE_NAMES, LoadOptions, Project, Service, Skip, Source, Warning, join_path, load_environment,
    load_partly,
};

use crate::disk::{Disk, current_directory};
use crate::{Error, Result};

/// The override files, the preferred first. They apply whatever the main file is called.
const OVERRIDE_NAMES: [&str; 4] = [
    "compose.override.yml",
    "compose.override.yaml",
    "docker-compose.override.yml",
    "docker-compose.override.yaml",
];

/// The choices of a command line. Relative paths are relative to the working directory.
#[derive(Debug, Clone, Default)]
pub struct ProjectLookup {
    /// Compose files, in place of `COMPOSE_FILE` and the search. `-` is standard input.
    pub files: Vec<String>,
    /// The directory that paths in the files are relative to.
    pub project_directory: Option<String>,
    /// The project's name.
    pub name: Option<String>,
    /// Active profiles.
    pub profiles: Vec<String>,
    /// Environment files, in place of `COMPOSE_ENV_FILES` and `.env`.
    pub env_files: Vec<String>,
    /// Names of services, optionally after the directory to search from.
    pub operands: Vec<String>,
    /// Accepts operands that name no service of the files.
    pub allow_unknown_services: bool,
    /// Leaves variables as they are.
    pub no_interpolate: bool,
    /// Stages of loading to leave out.
    pub skip: Skip,
    /// The surroundings of a client on another machine, in place of this process's.
    pub shell: Option<Shell>,
}

/// The working directory and the variables with which a command was given.
#[derive(Debug, Clone, Default)]
pub struct Shell {
    /// The working directory.
    pub directory: PathBuf,
    /// The variables.
    pub variables: BTreeMap<String, String>,
    /// The canonical path of a directory outside which no file is read.
    pub root: Option<PathBuf>,
}

/// A loaded project.
#[derive(Debug)]
pub struct FoundProject {
    /// The project.
    pub project: Project,
    /// The operands that name services.
    pub services: Vec<String>,
    /// Problems that did not prevent loading.
    pub warnings: Vec<Warning>,
}

/// Finds and loads a project. A directory with only a Dockerfile is a project of one service.
pub fn find_project(lookup: &ProjectLookup) -> Result<FoundProject> {
    let (found, _) = find_in(lookup, Disk::of(lookup), &mut BTreeMap::new())?;
    Ok(found)
}

/// The outcome of the search for a project's files.
pub struct Location {
    /// The files, the directory and the other choices that the search has settled on.
    pub options: LoadOptions,
    /// The directory whose `.env` was read first.
    pub start_directory: PathBuf,
    /// The command's working directory.
    pub working_directory: PathBuf,
}

/// Loads a project from `disk`. Files in `cache` are not read again, and new ones are added to it.
pub fn find_in(
    lookup: &ProjectLookup,
    mut disk: Disk,
    cache: &mut BTreeMap<PathBuf, String>,
) -> Result<(FoundProject, Location)> {
    let current = match &lookup.shell {
        Some(shell) => shell.directory.clone(),
        None => current_directory()?,
    };
    disk.cache.get_mut().clone_from(cache);

    let mut finder = Finder::new(lookup, disk.clone(), &current, &current)?;
    let mut services = lookup.operands.clone();
    if let Some(first) = services.first()
        && finder.is_directory(first)
    {
        finder = Finder::new(lookup, disk, &current, &join_path(&current, services.remove(0)))?;
    }
    if !lookup.allow_unknown_services {
        finder.options.services.clone_from(&services);
    }

    let start_directory = finder.options.directory.clone();
    let project = finder.load();
    *cache = finder.disk.cache.into_inner();

    let found = FoundProject { project: project?, services, warnings: finder.warnings };
    Ok((found, Location { options: finder.options, start_directory, working_directory: current }))
}

/// Returns the cached paths that are regular files, without standard input, pipes and the compose
/// file that is made up for a lone Dockerfile. A file that was just read can also be examined.
pub fn regular_files(cache: BTreeMap<PathBuf, String>) -> Vec<PathBuf> {
    cache.into_keys().filter(|path| path.is_file()).collect()
}

struct Finder<'a> {
    lookup: &'a ProjectLookup,
    /// The directory to search from.
    start: PathBuf,
    disk: Disk,
    options: LoadOptions,
    warnings: Vec<Warning>,
}

impl<'a> Finder<'a> {
    /// Reads the first `.env`, which may name the compose files. Its variables have precedence over
    /// those of the `.env` in the project's directory.
    fn new(
        lookup: &'a ProjectLookup,
        mut disk: Disk,
        current: &Path,
        start: &Path,
    ) -> Result<Self> {
        disk.variables.insert("PWD".to_owned(), current.display().to_string());
        let absolute = |path: &str| join_path(current, path);
        let mut env_files: Vec<PathBuf> =
            lookup.env_files.iter().map(|path| absolute(path)).collect();
        if env_files.is_empty()
            && let Some(variable) = disk.variables.get("COMPOSE_ENV_FILES")
        {
            env_files = variable.split(',').filter(|path| !path.is_empty()).map(absolute).collect();
        }

        let mut options = LoadOptions {
            files: lookup.files.iter().map(|path| absolute(path)).collect(),
            name: lookup.name.clone(),
            profiles: lookup.profiles.clone(),
            no_interpolate: lookup.no_interpolate,
            env_files,
            ..LoadOptions::default()
        };
        let explicit = lookup.project_directory.as_deref().map(absolute);
        options.directory = explicit
            .clone()
            .or_else(|| directory_of(&options.files))
            .unwrap_or_else(|| start.to_owned());

        let (variables, warnings) = load_environment(&disk, &options)?;
        disk.variables = variables;
        let variable = |name: &str| {
            disk.variables.get(name).map(String::as_str).filter(|value| !value.is_empty())
        };
        if options.files.is_empty()
            && let Some(files) = variable("COMPOSE_FILE")
        {
            let separator = variable("COMPOSE_PATH_SEPARATOR").unwrap_or(":");
            options.files = files.split(separator).map(|path| join_path(start, path)).collect();
        }
        let start = explicit.unwrap_or_else(|| start.to_owned());
        Ok(Self { lookup, start, disk, options, warnings })
    }

    /// Reports whether an operand is the project's directory and not the name of a service.
    fn is_directory(&self, operand: &str) -> bool {
        let path_like = operand.contains(std::path::is_separator) || matches!(operand, "." | "..");
        let no_project_here = || {
            self.options.files.is_empty()
                && search(&self.start, &mut Vec::new()).is_empty()
                && !self.start.join("Dockerfile").is_file()
        };
        // An operand that cannot be examined is taken for the name of a service.
        self.lookup.files.is_empty()
            && self.start.join(operand).is_dir()
            && (path_like || no_project_here())
    }

    fn load(&mut self) -> Result<Project> {
        if !self.options.files.is_empty() {
            return self.load_files(self.options.files.clone());
        }
        let files = search(&self.start, &mut self.warnings);
        if self.start.join("Dockerfile").is_file() && !self.covers_dockerfile(&files) {
            let file = self.start.join(FILE_NAMES[0]);
            // The build reports a Dockerfile that cannot be read. It is no part of the project's texts.
            let dockerfile =
                self.disk.clone().read(&self.start.join("Dockerfile")).unwrap_or_default();
            let text = lone_dockerfile(&self.start, &dockerfile);
            self.disk.cache.get_mut().insert(file.clone(), text);
            return self.load_files(vec![file]);
        }
        if files.is_empty() {
            let name =
                self.lookup.name.as_ref().or(self.disk.variables.get("COMPOSE_PROJECT_NAME"));
            return Err(Error::NoComposeFile {
                directory: self.start.clone(),
                name: name.cloned(),
            });
        }
        self.load_files(files)
    }

    /// Reports whether the Dockerfile in the start directory belongs to these compose files: they
    /// are in the same directory, or one of their services builds it.
    fn covers_dockerfile(&self, files: &[PathBuf]) -> bool {
        let Some(directory) = directory_of(files) else { return false };
        if directory == self.start {
            return true;
        }

        let options = LoadOptions {
            directory,
            files: files.to_vec(),
            services: Vec::new(),
            ..self.options.clone()
        };
        let mut skip = Skip::default();
        (skip.env_files, skip.consistency) = (true, true);
        // A broken compose file further up must not keep a lone Dockerfile from running.
        let Ok((project, _)) = load_partly(&self.disk, &options, skip) else { return false };
        let mut services = project.services.values().chain(project.disabled.values());
        services.any(|service| has_dockerfile_in(service, &self.start))
    }

    fn load_files(&mut self, files: Vec<PathBuf>) -> Result<Project> {
        if self.lookup.project_directory.is_none() {
            self.options.directory = directory_of(&files).unwrap_or_else(|| self.start.clone());
        }
        self.options.files = files;
        let (project, mut warnings) = load_partly(&self.disk, &self.options, self.lookup.skip)?;
        warnings.retain(|warning| !self.warnings.contains(warning));
        self.warnings.append(&mut warnings);
        Ok(project)
    }
}

/// Reports whether a service is built from a Dockerfile in `directory`.
fn has_dockerfile_in(service: &Service, directory: &Path) -> bool {
    let Some(context) = service.text("build.context") else { return false };
    let file = service.text("build.dockerfile").unwrap_or_default();
    join_path(Path::new(context), file).parent() == Some(directory)
}

/// Returns the directory of the first file that is not standard input.
fn directory_of(files: &[PathBuf]) -> Option<PathBuf> {
    files.iter().find(|file| !file.ends_with("-"))?.parent().map(Path::to_owned)
}

/// Returns the nearest compose file in a directory or its parents, with its override.
///
/// The search passes through directories that are not the user's, so a name that cannot be examined
/// is skipped like a missing one.
fn search(start: &Path, warnings: &mut Vec<Warning>) -> Vec<PathBuf> {
    let mut pick = |directory: &Path, names: &[&str]| {
        let found: Vec<&str> =
            names.iter().copied().filter(|name| directory.join(name).is_file()).collect();
        if let [first, _, ..] = found[..] {
            warnings.push(Warning {
                place: None,
                message: format!("found {}: using {first}", found.join(" and ")),
            });
        }
        found.first().map(|name| directory.join(name))
    };
    for directory in start.ancestors() {
        if let Some(file) = pick(directory, &FILE_NAMES) {
            return [file].into_iter().chain(pick(directory, &OVERRIDE_NAMES)).collect();
        }
    }
    Vec::new()
}

/// Returns the compose file that builds and runs a Dockerfile, and publishes its exposed ports.
fn lone_dockerfile(directory: &Path, dockerfile: &str) -> String {
    let name = directory.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
    let name: String =
        name.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '-' }).collect();
    let name = Some(name.trim_matches('-')).filter(|name| !name.is_empty()).unwrap_or("app");

    // A command of its own without a port may be a task, which must not be repeated.
    let has = |instruction: &str| {
        let mut first_words = dockerfile.lines().filter_map(|line| line.split_whitespace().next());
        first_words.any(|word| word.eq_ignore_ascii_case(instruction))
    };
    let is_task = (has("CMD") || has("ENTRYPOINT")) && !has("EXPOSE");
    let restart = if is_task { "" } else { "restart: unless-stopped, " };

    // The user has no file in which to write these.
    let fields = "x-isopod-publish-all: true, x-stored-variables: true";
    format!("services:\n  {name}: {{build: ., {restart}{fields}}}\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lone_dockerfile_restarts_unless_it_may_be_a_task() {
        for (rest, restarts) in [("", true), ("cmd serve\nexpose 80", true), ("CMD echo", false)] {
            let text = lone_dockerfile(Path::new("/shop"), &format!("FROM a\n{rest}"));
            assert_eq!(text.contains("restart"), restarts, "{rest}");
        }
    }
}
