//! The sections of `.isopod-servers`, each of which is an environment.

use std::path::{Component, Path};

use anyhow::{Context, Result, bail, ensure};
use isopod_base::ssh::{Destination, SCHEME};
use isopod_compose::normalize_name;
use isopod_compose_files::{ProjectLookup, find_project};

use crate::servers::{self, FILE_NAME, SERVERS_MAX, project_directory};

/// The environment whose application has the project's own name, as it had before there were others.
const PRODUCTION: &str = "production";

/// One deployment of a project, with its own data and variables.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Environment {
    /// Its name.
    pub name: String,
    /// The addresses of one server, or of several of one cluster.
    pub servers: Vec<String>,
    pub(super) project_name: Option<String>,
    /// The values of `--file`.
    pub(super) files: Vec<String>,
    /// The values of `--env-file`.
    pub(super) env_files: Vec<String>,
}

/// Returns an environment of the project in or above the working directory.
pub(crate) fn find(name: &str) -> Result<Environment> {
    let directory = project_directory();
    let mut all = parse(&servers::read(&directory)?.unwrap_or_default(), &directory)?;
    let Some(index) = all.iter().position(|it| it.name == name) else {
        ensure!(
            !all.is_empty(),
            "there is no environment {name:?}: write `[{name}]` and its server into the project's {FILE_NAME}"
        );
        bail!("there is no environment {name:?}: {FILE_NAME} has {}", list(&all));
    };

    // A command for one would otherwise change the other.
    let chosen = all.remove(index);
    for other in all.iter().filter(|other| chosen.shares_site_with(other)) {
        let is_named = chosen.project_name.is_some() || other.project_name.is_some();
        // Files that do not load give no name, and must not keep the other environment from a rollback.
        ensure!(
            !is_named || other.application().ok() != Some(chosen.application()?),
            "{FILE_NAME}: {name} and {} are the same application: give each its own project-name",
            other.name
        );
    }
    Ok(chosen)
}

/// Fails if the text of the file has environments.
pub(crate) fn refuse_any(text: &str) -> Result<()> {
    let all = parse(text, Path::new("."))?;
    ensure!(
        all.is_empty(),
        "{FILE_NAME} has the environments {}: choose one with --environment, or -E",
        list(&all)
    );
    Ok(())
}

fn list(all: &[Environment]) -> String {
    Vec::from_iter(all.iter().map(|it| it.name.as_str())).join(", ")
}

/// Returns the environments, which a plain list of servers does not have.
pub(super) fn parse(text: &str, directory: &Path) -> Result<Vec<Environment>> {
    let mut all = Vec::<Environment>::new();
    if !servers::lines(text).any(|(_, line)| line.starts_with('[')) {
        return Ok(all);
    }
    for (number, line) in servers::lines(text) {
        read_line(&mut all, line, directory).with_context(|| format!("{FILE_NAME}:{number}"))?;
    }

    for Environment { name, servers, .. } in &all {
        let is_usable = (1..=SERVERS_MAX).contains(&servers.len());
        ensure!(is_usable, "{FILE_NAME}: [{name}] must name 1 to {SERVERS_MAX} servers");
    }
    Ok(all)
}

fn read_line(all: &mut Vec<Environment>, line: &str, directory: &Path) -> Result<()> {
    if let Some(rest) = line.strip_prefix('[') {
        let name = rest.strip_suffix(']').filter(|name| is_name(name));
        let name =
            name.context("expected [NAME], in lower-case letters, digits and single hyphens")?;
        ensure!(all.iter().all(|it| it.name != name), "[{name}] is there twice");
        all.push(Environment { name: name.to_owned(), ..Environment::default() });
        return Ok(());
    }

    let environment = all.last_mut().context("this line needs a [NAME] above it")?;
    let Some((key, value)) = line.split_once('=') else {
        environment.servers.push(servers::check_address(line)?.to_owned());
        return Ok(());
    };
    let value = value.trim();
    // `up` sends the files that flags name, wherever they are.
    let path = || {
        let is_plain = |part| matches!(part, Component::Normal(_) | Component::CurDir);
        let is_inside = !value.is_empty() && Path::new(value).components().all(is_plain);
        ensure!(is_inside, "expected a path below the project's directory");
        Ok(directory.join(value).display().to_string())
    };

    match key.trim() {
        "file" => environment.files.push(path()?),
        "env-file" => environment.env_files.push(path()?),
        "project-name" => {
            ensure!(
                is_name(value),
                "expected a name in lower-case letters, digits and single hyphens"
            );
            ensure!(environment.project_name.is_none(), "project-name is there twice");
            environment.project_name = Some(value.to_owned());
        }
        _ => bail!("expected ssh://USER@HOST, or a value for file, env-file or project-name"),
    }
    Ok(())
}

/// Two hyphens would make the application a preview.
fn is_name(text: &str) -> bool {
    !text.is_empty() && normalize_name(text) == text && !text.contains("--")
}

impl Environment {
    /// Returns the name of its application.
    pub fn application(&self) -> Result<String> {
        if let Some(name) = &self.project_name {
            return Ok(name.clone());
        }
        let mut lookup = ProjectLookup {
            files: self.files.clone(),
            env_files: self.env_files.clone(),
            no_interpolate: true,
            ..ProjectLookup::default()
        };
        lookup.skip.env_files = true;
        let advice = || {
            let server = self.servers.first().map_or("", String::as_str);
            format!(
                "cannot find the application of {}: give `--host {server} -p APPLICATION` in place of \
                 --environment, or write its project-name into {FILE_NAME}",
                self.name
            )
        };
        let project = find_project(&lookup).with_context(advice)?.project.name;

        Ok(if self.name == PRODUCTION { project } else { format!("{project}-{}", self.name) })
    }

    /// Fails unless an address is of one of its machines, whatever the account and the port. The file does not
    /// have the domains at which servers take tokens, so those pass.
    pub(super) fn check_host(&self, address: &str) -> Result<()> {
        let machine = |address: &str| {
            let destination = Destination::parse(address.strip_prefix(SCHEME)?).ok()?;
            Some(destination.host().to_ascii_lowercase())
        };
        let is_own = machine(address)
            .is_some_and(|it| self.servers.iter().any(|own| machine(own).as_ref() == Some(&it)));
        let is_domain = address.starts_with("https://") && !address.contains('@');
        // The message must not repeat the address, which may have a password.
        ensure!(
            is_own || is_domain,
            "the named host is no server of {}, which runs on {}",
            self.name,
            self.servers.join(", ")
        );
        Ok(())
    }

    /// Reports whether both have a server in common, whatever their accounts there.
    pub(crate) fn shares_site_with(&self, other: &Self) -> bool {
        let machine = |address: &String| address.rsplit(['@', '/']).next().map(str::to_owned);
        self.servers
            .iter()
            .map(machine)
            .any(|own| other.servers.iter().map(machine).any(|it| it == own))
    }
}
