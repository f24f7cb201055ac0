//! `sudo`: this program's only function in a set-user-ID copy.
//!
//! Arguments, environment, working directory, limits and descriptors are the caller's, and are not
//! trusted. Only files in `/etc` decide. The process becomes the command, so nothing stays root.

mod accounts;
mod environment;
mod log;
mod options;

use std::fs::{self, File};
use std::io::{ErrorKind, Read, Write};
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use isopod_init_config::sudoers::{
    Grant, SUDO_USAGE, SUDOERS, SUDOERS_DIRECTORY, Sudoers, is_included,
};
use rustix::fs::Mode;
use rustix::process::{Resource, Rlimit, geteuid, getuid, setrlimit, umask};

use self::accounts::Account;
use self::options::{Action, Options, Shell};
use crate::process::PATH;

/// Tests whether this process must act as `sudo`. With borrowed rights it may do nothing else,
/// whatever name it was given.
pub(crate) fn is_invoked() -> bool {
    let name = std::env::args_os().next().unwrap_or_default();
    getuid() != geteuid() || Path::new(&name).ends_with("sudo")
}

/// Runs the command line. After a command has been allowed, it returns only on failure.
pub(crate) fn run() -> Result<()> {
    let options = Options::parse(std::env::args_os().skip(1).collect())?;
    match options.action {
        Action::Help => return print(SUDO_USAGE),
        // There are no cached credentials.
        Action::Invalidate => return Ok(()),
        Action::Run | Action::List | Action::Validate => {}
    }
    ensure!(
        geteuid().is_root(),
        "cannot become root: no new privileges are allowed here, or sudo is not set-user-ID root"
    );
    // A limit on files would suppress the log, and a core dump would hold root's memory.
    // If the limit cannot be lifted, writing the log reports it.
    setrlimit(Resource::Fsize, Rlimit { current: None, maximum: None }).ok();
    setrlimit(Resource::Core, Rlimit { current: Some(0), maximum: Some(0) })?;
    umask(umask(Mode::empty()) | Mode::WGRP | Mode::WOTH);

    let user = Account::by_id(getuid())?;
    if options.action == Action::Run {
        return execute(&user, &options);
    }
    let rules = match user.uid.is_root() {
        true => "root may run any command".into(),
        false => read_sudoers()?.list(&user.identity)?.join("\n"),
    };
    if options.action == Action::List { print(&format!("{rules}\n")) } else { Ok(()) }
}

fn execute(user: &Account, options: &Options) -> Result<()> {
    let target = Account::by_name(&options.user)?;
    let (name, arguments) = match options.shell {
        Some(Shell::Login) => (&target.shell, options.shell_arguments()),
        Some(Shell::Plain) => (&user.shell, options.shell_arguments()),
        None => (&options.command[0], options.command[1..].to_vec()),
    };
    let program = find_program(name)?;
    let line = [std::slice::from_ref(&program), &arguments].concat().join(" ");

    let outcome = authorize(user, &target, &program, &arguments, options);
    log::record(user, &target, &line, options, outcome.is_ok());
    let grant = outcome.with_context(|| {
        format!("{} may not run {program} as {}", user.identity.name, target.identity.name)
    })?;

    let mut command = std::process::Command::new(&grant.program);
    command.args(arguments).env_clear().envs(environment::build(user, &target, &line, options));
    isopod_sys::execute::close_on_exec_from(3)?;
    target.assume()?;
    if options.shell == Some(Shell::Login) {
        command.arg0(format!("-{}", target.shell.rsplit('/').next().unwrap_or_default()));
        if let Err(error) = std::env::set_current_dir(&target.home) {
            // The command runs even if nobody can read this warning.
            writeln!(std::io::stderr(), "sudo: cannot enter {}: {error}", target.home).ok();
        }
    }
    Err(command.exec()).with_context(|| format!("cannot execute {}", grant.program))
}

fn authorize(
    user: &Account,
    target: &Account,
    program: &str,
    arguments: &[String],
    options: &Options,
) -> Result<Grant> {
    // Root needs no rule, so a mistake in the files cannot stop the units that call sudo.
    if user.uid.is_root() {
        return Ok(Grant { program: program.into(), may_set_environment: true });
    }
    let grant = read_sudoers()?.decide(&user.identity, &target.identity, program, arguments)?;
    ensure!(
        grant.may_set_environment || !environment::needs_setenv(options),
        "the rule needs SETENV: to allow -E or variables"
    );
    Ok(grant)
}

/// Looks a name up in the fixed search path. A path is returned as it is, without being touched.
fn find_program(name: &str) -> Result<String> {
    if name.contains('/') {
        return Ok(name.into());
    }
    let is_executable = |path: &String| {
        fs::metadata(path).is_ok_and(|file| file.is_file() && file.mode() & 0o111 != 0)
    };
    let mut paths = PATH.split(':').map(|directory| format!("{directory}/{name}"));
    paths.find(is_executable).with_context(|| format!("{name}: command not found"))
}

/// Reads all files. One that cannot be read might hold a restriction, so that is an error.
fn read_sudoers() -> Result<Sudoers> {
    let mut directory = Vec::new();
    match fs::metadata(SUDOERS_DIRECTORY) {
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        metadata => {
            check_owner(SUDOERS_DIRECTORY, &metadata.context(SUDOERS_DIRECTORY)?)?;
            for entry in fs::read_dir(SUDOERS_DIRECTORY).context(SUDOERS_DIRECTORY)? {
                let name = entry?.file_name().display().to_string();
                let path = format!("{SUDOERS_DIRECTORY}/{name}");
                // As in sudo, a subdirectory or a pipe is skipped.
                if is_included(&name) && fs::metadata(&path).context(path.clone())?.is_file() {
                    directory.push((name, read_trusted(&path)?));
                }
            }
        }
    }
    Ok(Sudoers::parse(&read_trusted(SUDOERS)?, &directory))
}

/// Returns the text of a file that only root can have written.
fn read_trusted(path: &str) -> Result<String> {
    let unreadable = || format!("cannot read {path}");
    let mut file = File::open(path).with_context(unreadable)?;
    check_owner(path, &file.metadata()?)?;
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes).with_context(unreadable)?;
    // A comment or a full name in Latin-1 must not lock everybody out. A rule with such a letter
    // is not understood.
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

fn check_owner(path: &str, metadata: &fs::Metadata) -> Result<()> {
    let others = if metadata.gid() == 0 { 0o002 } else { 0o022 };
    ensure!(
        metadata.uid() == 0 && metadata.mode() & others == 0,
        "{path} must belong to root, and nobody else may be able to write it"
    );
    Ok(())
}

fn print(text: &str) -> Result<()> {
    Ok(std::io::stdout().write_all(text.as_bytes())?)
}
