//! Work on the repository. The storage's clients read their credentials from the environment, so
//! each operation runs in a process of its own.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, bail};
use isopod_restic::{Error, Repository};
use serde::{Deserialize, Serialize};

use crate::calls::{self, Call};
use crate::record::Access;
use crate::{CONFIG_DIRECTORY, backup_files, own_command, store};

/// The access to a repository that a test requires.
#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
pub enum Need {
    /// The repository can be opened.
    Read,
    /// A file can be written to the repository too.
    Write,
    /// Like `Write`, but a missing repository is created.
    Create,
}

/// Returns a command of this program with the environment of a backup.
pub(crate) fn command(part: &str, access: &Access) -> Result<Command> {
    let mut command = own_command(part);
    // The engine's unit sets no HOME, where the AWS files are.
    command.envs(std::env::home_dir().map(|home| ("HOME", home)));
    command.envs(backup_files::read_variables(Path::new(CONFIG_DIRECTORY))?);
    // A scheduled backup has no user's SSH agent, so a test must do without it too.
    command.envs(&access.variables).env_remove("SSH_AUTH_SOCK");
    Ok(command)
}

/// Returns the variables that this machine's scheduled backups have, such as the storage's login.
pub fn backup_variables() -> Result<BTreeMap<String, String>> {
    let mut variables = backup_files::read_variables(Path::new(CONFIG_DIRECTORY))?;
    if let Some(backups) = store::local()?.and_then(|record| record.backups) {
        backup_files::check_agreement(Path::new(CONFIG_DIRECTORY), &backups)?;
        variables.extend(backups.access.variables);
    }
    Ok(variables)
}

/// Tests the repository from this machine.
pub(crate) fn test(access: &Access, need: Need) -> Result<()> {
    access.location()?;
    let call = Call::TestRepository(access.clone(), need);
    calls::exchange(command(calls::PART, access)?, &call)
}

/// Runs the test in the process that [`test`] has started. It has no limit on the total time: the
/// storage's client gives up on a silent server.
pub(crate) fn test_here(access: Access, need: Need) -> Result<()> {
    let location = access.location()?;
    let repository = match Repository::open(&location, &access.password) {
        Err(Error::Missing(_)) if need == Need::Create => {
            Repository::init(&location, &access.password)?
        }
        Err(Error::Password(_)) if need == Need::Create => {
            bail!(
                "there is a repository at {location} already: give its password with --password-file"
            )
        }
        opened => opened?,
    };
    if need == Need::Read {
        return Ok(());
    }

    // Taking a lock writes a file to the repository. A lock that another machine holds, as during
    // a prune, is no failure.
    match repository.lock(isopod_restic::Access::Shared) {
        Ok(_) | Err(Error::Locked(_)) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Starts `backup` or `restore` again with the site's credentials for its storage. It returns if
/// there are none, or if the command has a repository or a login of its own.
pub fn adopt_credentials(arguments: &[OsString]) {
    // A restore may be the cure for a damaged record, so the command goes on.
    if let Err(error) = restart_with_credentials(arguments) {
        crate::note(format!("warning: going on without the site's credentials: {error:#}"));
    }
}

fn restart_with_credentials(arguments: &[OsString]) -> Result<()> {
    let Some((part, arguments)) = arguments.split_first() else { return Ok(()) };
    let names_repository = |word: &OsString| {
        ["-r", "--repo", "--config"].iter().any(|flag| word.to_string_lossy().starts_with(flag))
    };
    if !rustix::process::geteuid().is_root() || arguments.iter().any(names_repository) {
        return Ok(());
    }

    let Some(backups) = store::local()?.and_then(|record| record.backups) else { return Ok(()) };
    let is_set = |name: &str| std::env::var_os(name).is_some();
    let has_login = ["AWS_ACCESS_KEY_ID", "RESTIC_REST_PASSWORD"].into_iter().any(is_set);
    let variables =
        Vec::from_iter(backups.access.variables.iter().filter(|(name, _)| !is_set(name)));
    if has_login || variables.is_empty() {
        return Ok(());
    }
    backup_files::check_agreement(Path::new(CONFIG_DIRECTORY), &backups)?;
    Err(own_command(part).args(arguments).envs(variables).exec().into())
}
