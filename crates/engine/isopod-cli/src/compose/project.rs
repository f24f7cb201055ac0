//! Finding and reading the project that a command is about.

use std::path::{Path, PathBuf};

use anyhow::{Result, bail};
use isopod_client::Endpoint;
use isopod_compose::{LoadOptions, Project, Skip, is_true};
use isopod_compose_executor::{
    Error, Labeled, ProjectLookup, adopt, find_project_on, find_project_with_files, mark_copies,
    read_recorded, stored_variables,
};
use isopod_docker_types::ContainerSummary;

use super::console::warn;
use crate::args::{Flag, Parsed, boolean, list, text};
use crate::session::Session;

/// Flags of every command on a project. Docker's short forms stand before the command
/// (`compose -f FILE up`), where [`rewrite`] turns them into these.
pub(super) static PROJECT: &[Flag] = &project_flags(' ', ' ');

/// The same for `up`, `down` and `watch`, which also exist without a `compose` to put them after.
pub(super) static PROJECT_WITH_SHORT_FORMS: &[Flag] = &project_flags('f', 'p');

const fn project_flags(file: char, name: char) -> [Flag; 9] {
    [
        boolean("all-resources", ' ', "Include the networks and volumes that no service uses"),
        boolean("compatibility", ' ', "Name containers PROJECT_SERVICE_1, as docker-compose 1 did"),
        text("host", 'H', "Engine to connect to, such as ssh://USER@HOST"),
        list("file", file, "Compose file (repeatable; later files override earlier ones)"),
        text("project-name", name, "Project name (default: the directory's name)"),
        text(
            "project-directory",
            ' ',
            "Base directory of relative paths (default: that of the first file)",
        ),
        list("profile", ' ', "Profile to enable (repeatable)"),
        list("env-file", ' ', "Environment file to use instead of .env (repeatable)"),
        text("progress", ' ', "Progress output: auto, plain, tty or quiet"),
    ]
}

/// Moves the flags between `compose` and its command behind the command, in their long form.
pub(crate) fn rewrite(words: &[String]) -> Vec<String> {
    let Some("compose") = words.first().map(String::as_str) else { return words.to_vec() };
    let mut flags = Vec::new();
    let mut rest = words[1..].iter();
    while let Some(word) = rest.next() {
        let attached = word.split_at_checked(2).filter(|(flag, value)| {
            matches!(*flag, "-f" | "-p") && !value.is_empty() && !value.starts_with('=')
        });
        let (name, inline) = match attached.or_else(|| word.split_once('=')) {
            Some((name, value)) => (name, Some(value.to_owned())),
            None => (word.as_str(), None),
        };
        let long = match name {
            "-f" | "--file" => "file",
            "-p" | "--project-name" => "project-name",
            "--project-directory" => "project-directory",
            "--profile" => "profile",
            "--env-file" => "env-file",
            "--progress" => "progress",
            "--ansi" | "--parallel" => "",
            "--no-ansi" | "--verbose" => continue,
            "--all-resources" | "--compatibility" | "--dry-run" => {
                flags.push(word.clone());
                continue;
            }
            _ => {
                if matches!(name, "ls" | "version") {
                    flags.clear();
                }
                let mut out = vec![words[0].clone(), word.clone()];
                out.append(&mut flags);
                out.extend(rest.cloned());
                return out;
            }
        };
        let Some(value) = inline.or_else(|| rest.next().cloned()) else { return words.to_vec() };
        if !long.is_empty() {
            flags.push(format!("--{long}={value}"));
        }
    }
    words.to_vec()
}

/// Translates the flags, and the operands that name a directory or services.
pub(super) fn lookup(flags: &Parsed, operands: &[String]) -> ProjectLookup {
    let mut skip = Skip::default();
    skip.pruning = flags.on("all-resources");
    ProjectLookup {
        skip,
        files: flags.list("file").to_vec(),
        project_directory: flags.get("project-directory").map(str::to_owned),
        name: flags.get("project-name").map(str::to_owned),
        profiles: flags.list("profile").to_vec(),
        env_files: flags.list("env-file").to_vec(),
        operands: operands.to_vec(),
        ..ProjectLookup::default()
    }
}

/// Loads a project and prints its warnings. Returns it with the names of the selected services.
pub(super) fn find(lookup: &ProjectLookup) -> Result<(Project, Vec<String>), Error> {
    find_with_files(lookup).map(|loaded| (loaded.project, loaded.services))
}

/// A project as the command line selects it.
pub(super) struct Loaded {
    pub(super) project: Project,
    /// The selected services.
    pub(super) services: Vec<String>,
    /// The files that were read.
    pub(super) files: Vec<PathBuf>,
}

fn find_with_files(lookup: &ProjectLookup) -> Result<Loaded, Error> {
    let (found, files) = find_project_with_files(lookup)?;
    found.warnings.iter().for_each(warn);
    Ok(Loaded { project: found.project, services: found.services, files })
}

/// Like [`find_with_files`], with the variables that the engine stores.
async fn find_on(session: &Session, lookup: &ProjectLookup) -> Result<Loaded, Error> {
    let (found, files) = find_project_on(&session.client, lookup, None).await?;
    found.warnings.iter().for_each(warn);
    Ok(Loaded { project: found.project, services: found.services, files })
}

/// Returns the project as its containers have it, if `error` says that it has a name and no file.
pub(super) async fn recorded(
    session: &Session,
    error: anyhow::Error,
    services: &[String],
) -> Result<(Project, Vec<String>)> {
    let Some(Error::NoComposeFile { name: Some(name), .. }) = error.downcast_ref() else {
        return Err(error);
    };
    let mut model = read_recorded(&session.client, name).await?.current;
    if model.services.is_empty() {
        return Err(error);
    }

    let stored = stored_variables(&session.client, name).await?;
    model.variables.extend(stored.into_iter().map(|(name, it)| (name, it.value)));
    let project = model.project(name, services);
    if let Some(unknown) = services.iter().find(|name| project.service(name).is_none()) {
        bail!("no such service: {unknown}");
    }
    Ok((project, services.to_vec()))
}

/// Loads a project for a command that creates containers.
///
/// An engine behind SSH gets copies of the project's files. So does any engine for a Git
/// `checkout`, whose files change with each commit.
pub(super) async fn load(
    session: &Session,
    flags: &Parsed,
    operands: &[String],
    checkout: Option<&Path>,
) -> Result<(Project, Vec<String>)> {
    match load_with_files(session, flags, operands, checkout).await {
        Ok(loaded) => Ok((loaded.project, loaded.services)),
        Err(error) => recorded(session, error, operands).await,
    }
}

/// Like [`load`], with the files that were read.
pub(super) async fn load_with_files(
    session: &Session,
    flags: &Parsed,
    operands: &[String],
    checkout: Option<&Path>,
) -> Result<Loaded> {
    let Loaded { mut project, services, files } =
        find_on(session, &lookup(flags, operands)).await?;
    if flags.on("compatibility") {
        project.environment.insert("COMPOSE_COMPATIBILITY".to_owned(), "true".to_owned());
    }
    let endpoint = &session.client.endpoint;
    if !matches!(endpoint, Endpoint::Unix(_)) {
        super::release::inline_seccomp_profiles(&mut project)?;
    }
    let is_off = project.environment.get("ISOPOD_REMOTE_FILES").is_some_and(|it| is_true(it));

    if (endpoint.is_ssh() || checkout.is_some()) && !is_off {
        let root = checkout.unwrap_or(&project.directory).to_owned();
        let warnings = mark_copies(&session.client, &mut project, &root).await?;
        if !matches!(endpoint, Endpoint::Unix(_)) {
            warnings.iter().for_each(warn);
        }
    }
    Ok(Loaded { project, services, files })
}

/// Loads a project for a command that does not need the environment files of its services.
pub(super) async fn load_without_env(
    session: &Session,
    flags: &Parsed,
    operands: &[String],
) -> Result<(Project, Vec<String>)> {
    let mut lookup = lookup(flags, operands);
    lookup.skip.env_files = true;
    if let Some(tree) = super::pushed::tree_without_file(&lookup)? {
        lookup.operands.insert(0, tree.display().to_string());
    }
    match find_on(session, &lookup).await {
        Ok(loaded) => Ok((loaded.project, loaded.services)),
        Err(error) => recorded(session, error.into(), operands).await,
    }
}

/// A project that may run already, as far as the flags and the files describe it.
#[derive(Clone)]
pub(super) struct Existing {
    pub(super) project: Project,
    /// The selected services.
    pub(super) services: Vec<String>,
    /// Whether everything with the project's label belongs to it: it has a name and no `--file`.
    pub(super) is_by_name: bool,
}

impl Existing {
    pub(super) fn find(flags: &Parsed, operands: &[String]) -> Result<Self> {
        let mut lookup = lookup(flags, operands);
        let by_name = lookup.name.clone().filter(|_| lookup.files.is_empty());
        lookup.skip.env_files = true;
        lookup.allow_unknown_services = by_name.is_some();

        let without_files = |name| Self {
            project: Project::empty(&LoadOptions { name: Some(name), ..LoadOptions::default() }),
            services: operands.to_vec(),
            is_by_name: true,
        };
        match (find(&lookup), by_name) {
            (Ok((project, services)), name) => {
                Ok(Self { project, services, is_by_name: name.is_some() })
            }
            (Err(Error::NoComposeFile { name: Some(name), .. }), _) => Ok(without_files(name)),
            (Err(error), Some(name)) => {
                warn(format!("ignoring the compose file: {}", isopod_base::chain(&error)));
                Ok(without_files(name))
            }
            (Err(error), None) => Err(error.into()),
        }
    }

    /// Like [`Self::find`], but a project that needs its stored variables loads too.
    pub(super) async fn find_on(
        session: &Session,
        flags: &Parsed,
        operands: &[String],
    ) -> Result<Self> {
        let error = match Self::find(flags, operands) {
            Ok(found) => return Ok(found),
            Err(error) => error,
        };

        let mut lookup = lookup(flags, operands);
        lookup.skip.env_files = true;
        let Loaded { project, services, .. } =
            find_on(session, &lookup).await.map_err(|_| error)?;
        Ok(Self { project, services, is_by_name: false })
    }

    /// Adds what the engine has of the project. Returns it with the selected services.
    pub(super) async fn adopt(&self, session: &Session) -> Result<(Project, Vec<String>)> {
        let mut project = self.project.clone();
        if self.is_by_name {
            adopt(&session.client, &mut project).await?;
            if let Some(name) = self.services.iter().find(|name| project.service(name).is_none()) {
                bail!("no such service: {name}");
            }
        }
        Ok((project, self.services.clone()))
    }
}

/// Reports whether a container belongs to a named service, or to an enabled one if none is named.
pub(super) fn is_selected(
    project: &Project,
    named: &[String],
    container: &ContainerSummary,
) -> bool {
    match named {
        [] => project.services.contains_key(container.service()),
        named => named.iter().any(|name| name == container.service()),
    }
}

/// Returns `--remove-orphans`, or else `COMPOSE_REMOVE_ORPHANS`.
pub(super) fn removes_orphans(project: &Project, flags: &Parsed) -> bool {
    let variable =
        project.environment.get("COMPOSE_REMOVE_ORPHANS").is_some_and(|value| is_true(value));
    flags.on("remove-orphans") || (variable && !flags.off("remove-orphans"))
}

/// `--dry-run`
pub(super) static DRY_RUN: &[Flag] =
    &[boolean("dry-run", ' ', "Print the plan without executing it")];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_before_the_command() {
        let rewritten = |line: &str| {
            let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
            rewrite(&words).join(" ")
        };
        for (line, expected) in [
            ("compose up -d", "compose up -d"),
            ("compose -f a.yaml up -d", "compose up --file=a.yaml -d"),
            (
                "compose -f a -f b -p x logs -f web",
                "compose logs --file=a --file=b --project-name=x -f web",
            ),
            ("compose --profile=dev up", "compose up --profile=dev"),
            ("compose --ansi never --dry-run up", "compose up --dry-run"),
            ("compose -pshop -f=a ps", "compose ps --project-name=shop --file=a"),
            ("compose -f", "compose -f"),
            ("ps -a", "ps -a"),
        ] {
            assert_eq!(rewritten(line), expected);
        }
    }
}
