//! `sudo`: this program's only function in a set-user-ID copy.
//!
//! Arguments, environment, working directory, limits and descriptors are the caller's, and are not
//! trusted. Only files in `/etc` decide. The process becomes the command, so nothing stays root.

mod accounts;
mod options;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{ErrorKind, Read, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::os::unix::process::CommandExt;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use isopod_base::times::Timestamp;
use isopod_init_config::sudoers::{
    Grant, SUDO_USAGE, SUDOERS, SUDOERS_DIRECTORY, Sudoers, is_included,
};
use rustix::fs::Mode;
use rustix::process::{Resource, Rlimit, geteuid, getuid, setrlimit, umask};

use self::accounts::Account;
use self::options::{Action, Options, Shell};
use crate::process::PATH;

const LOG: &str = "/var/log/sudo.log";
/// The log is rotated at this size, and one old file is kept.
const MAX_LOG_BYTES: u64 = 8 << 20;
const MAX_LOGGED_CHARACTERS: usize = 2000;

type Environment = BTreeMap<OsString, OsString>;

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
    log(user, &target, &line, outcome.is_ok());
    let grant = outcome.with_context(|| {
        format!("{} may not run {program} as {}", user.identity.name, target.identity.name)
    })?;

    let mut command = std::process::Command::new(&grant.program);
    command.args(arguments).env_clear().envs(environment(user, &target, &line, options));
    isopod_sys::execute::close_on_exec_from(3)?;
    target.assume()?;
    if options.shell == Some(Shell::Login) {
        command.arg0(format!("-{}", target.shell.rsplit('/').next().unwrap_or_default()));
        if let Err(error) = std::env::set_current_dir(&target.home) {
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
    let sets_environment = options.preserves_environment || !options.variables.is_empty();
    ensure!(
        grant.may_set_environment || !sets_environment,
        "the rule needs SETENV: to allow -E or variables"
    );
    Ok(grant)
}

/// Looks a name up in the fixed search path. A path is returned as it is, without being touched.
fn find_program(name: &str) -> Result<String> {
    if name.contains('/') {
        return Ok(name.into());
    }
    let is_executable =
        |path: &String| fs::metadata(path).is_ok_and(|it| it.is_file() && it.mode() & 0o111 != 0);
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
                if is_included(&name) {
                    let text = read_trusted(&format!("{SUDOERS_DIRECTORY}/{name}"))?;
                    directory.push((name, text));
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
    let mut text = String::new();
    file.read_to_string(&mut text).with_context(unreadable)?;
    Ok(text)
}

fn check_owner(path: &str, metadata: &fs::Metadata) -> Result<()> {
    let others = if metadata.gid() == 0 { 0o002 } else { 0o022 };
    ensure!(
        metadata.uid() == 0 && metadata.mode() & others == 0,
        "{path} must belong to root, and nobody else may be able to write it"
    );
    Ok(())
}

/// Returns the command's environment, as sudo's `env_reset` and `secure_path` make it.
fn environment(user: &Account, target: &Account, line: &str, options: &Options) -> Environment {
    let is_kept = |(name, value): &(OsString, OsString)| {
        let name = name.to_string_lossy();
        let is_listed = matches!(&*name, "TERM" | "COLORTERM" | "LANG" | "LANGUAGE");
        // With a slash, a terminal or a locale would name a file.
        let is_plain = !value.to_string_lossy().contains(['/', '%']);
        options.preserves_environment || ((is_listed || name.starts_with("LC_")) && is_plain)
    };
    let mut environment: Environment = std::env::vars_os().filter(is_kept).collect();

    let own = [
        ("HOME", target.home.clone()),
        ("LOGNAME", target.identity.name.clone()),
        ("PATH", PATH.into()),
        ("SHELL", target.shell.clone()),
        ("USER", target.identity.name.clone()),
        // The kernel limits the size of one variable.
        ("SUDO_COMMAND", line.chars().take(MAX_LOGGED_CHARACTERS).collect()),
        ("SUDO_GID", rustix::process::getgid().as_raw().to_string()),
        ("SUDO_UID", user.uid.as_raw().to_string()),
        ("SUDO_USER", user.identity.name.clone()),
    ];
    environment.extend(own.map(|(name, value)| (name.into(), value.into())));
    environment.extend(options.variables.iter().map(|(name, value)| (name.into(), value.into())));
    environment
}

/// Records an attempt. A full disk must not lock the administrator out, so a failure is only shown.
fn log(user: &Account, target: &Account, line: &str, is_allowed: bool) {
    let line: String = line.chars().take(MAX_LOGGED_CHARACTERS).collect();
    let entry = format!(
        "{} {} {} as {}: {line:?}\n",
        Timestamp::now().rfc3339(),
        if is_allowed { "allowed" } else { "refused" },
        user.identity.name,
        target.identity.name
    );
    let append = || {
        let mut file = File::options().append(true).create(true).mode(0o600).open(LOG)?;
        file.write_all(entry.as_bytes())?;
        if file.metadata()?.len() >= MAX_LOG_BYTES {
            fs::rename(LOG, format!("{LOG}.1"))?;
        }
        std::io::Result::Ok(())
    };
    if let Err(error) = append() {
        writeln!(std::io::stderr(), "sudo: cannot write {LOG}: {error}").ok();
    }
}

fn print(text: &str) -> Result<()> {
    Ok(std::io::stdout().write_all(text.as_bytes())?)
}
