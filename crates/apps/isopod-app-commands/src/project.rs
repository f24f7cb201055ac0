//! The application that a command is about. Only `up` needs more of a project than its name.

use anyhow::{Result, ensure};
use isopod_command::Parsed;
use isopod_compose_files::{Error, ProjectLookup, find_project};

use crate::flags::lookup;

/// An application, and a choice among its services.
pub struct Selection {
    /// The application's name.
    pub name: String,
    /// The operands that name services.
    pub services: Vec<String>,
    /// The project's directory and all of its services, if it has files here.
    pub project: Option<isopod_compose::Project>,
}

/// Reads the flags, and the operands that name a directory or services. The server checks those.
pub fn select(flags: &Parsed, operands: &[String]) -> Result<Selection> {
    let is_elsewhere =
        |word: &String| word == "-" || word.contains("://") || word.starts_with("git@");
    ensure!(
        !operands.iter().any(is_elsewhere),
        "this client takes no Git URL and no archive: run it in a checkout"
    );

    let mut lookup = ProjectLookup { allow_unknown_services: true, ..lookup(flags, operands) };
    lookup.skip.env_files = true;

    // The files may need a variable that only the server has.
    let unresolved = ProjectLookup { no_interpolate: true, ..lookup.clone() };
    let found = find_project(&lookup).or_else(|error| find_project(&unresolved).map_err(|_| error));
    let without_files = |name| Selection { name, services: operands.to_vec(), project: None };
    match (found, lookup.name) {
        (Ok(found), _) => Ok(Selection {
            name: found.project.name.clone(),
            services: found.services,
            project: Some(found.project),
        }),
        (Err(Error::NoComposeFile { name: Some(name), .. }), _) => Ok(without_files(name)),
        // A broken file must not keep an application from being rolled back.
        (Err(_), Some(name)) if lookup.files.is_empty() => Ok(without_files(name)),
        (Err(error), _) => Err(error.into()),
    }
}
