//! Chooses the engine and the privileges for a command that arrives over SSH.
//!
//! A rootless engine ends at logout and cannot open ports 80 and 443. So a remote client gets the
//! system's engine and cluster, unless the account has chosen another engine, or its rootless engine
//! has containers or volumes. All remote entry points use this module, so that `git push` and
//! `up --host` reach the same engine.

use std::ffi::OsString;
use std::io::{self, ErrorKind};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail};
use isopod_base::user_places;
use isopod_client::SYSTEM_SOCKET;

/// The variables by which a user chooses an engine or its data.
const CHOICES: [&str; 4] = ["DOCKER_CONTEXT", "DOCKER_HOST", "ISOPOD_DATA_ROOT", "ISOPOD_HOST"];
/// The commands that act on an application or report on the site.
const APPLICATION_COMMANDS: [&str; 14] = [
    "apps",
    "backup",
    "compose",
    "dashboard",
    "down",
    "env",
    "explain",
    "jobs",
    "move",
    "releases",
    "restore",
    "rollback",
    "status",
    "up",
];
/// The variables that would lead root to the account's own directories.
const USER_DIRECTORIES: [&str; 5] =
    ["XDG_CACHE_HOME", "XDG_CONFIG_HOME", "XDG_DATA_HOME", "XDG_RUNTIME_DIR", "XDG_STATE_HOME"];

/// A way in which a remote client reaches this machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Entry {
    /// The relay to the engine's API.
    EngineRelay,
    /// The relay to the cluster's API.
    ClusterRelay,
    /// `ssh SERVER isopod COMMAND`, a limited key, or the hook of a push.
    Command,
}

/// Executes this program again with the system's engine, if the command line is a remote client's
/// and the account may use that engine. Otherwise it returns.
///
/// # Errors
/// `sudo` admits the account, but would drop the variables that the command depends on.
pub fn enter(arguments: &[OsString]) -> Result<()> {
    let is_set = |name: &str| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    // A person at a terminal can type sudo, and may mean her own engine.
    let is_unattended_ssh = is_set("SSH_CONNECTION") && !is_set("SSH_TTY");
    let Some(entry) = classify(arguments, is_unattended_ssh) else { return Ok(()) };

    let has_chosen_cluster = entry == Entry::ClusterRelay && is_set("KUBECONFIG");
    let has_chosen = has_chosen_cluster || CHOICES.into_iter().any(is_set);
    if rustix::process::geteuid().is_root() || has_chosen || has_own_engine() {
        return Ok(());
    }
    let has_socket = match UnixStream::connect(SYSTEM_SOCKET) {
        Ok(_) => true,
        Err(error) if error.kind() == ErrorKind::PermissionDenied => false,
        // The machine has no system engine.
        Err(_) => return Ok(()),
    };

    let program = std::env::current_exe().context("find this program")?;
    // Only root can read the cluster's credentials. sudo is not tested first: that would double the
    // time of each connection, which is seconds where sudo cannot resolve the host's name. If sudo
    // is missing or refuses, standard input is still unread, and the relay runs as this account.
    if entry == Entry::ClusterRelay {
        let relayed = sudo_command(&program, &[]).args(&arguments[1..]).status();
        if relayed.is_ok_and(|status| status.success()) {
            std::process::exit(0);
        }
        return Ok(());
    }

    // The socket's group is enough for the engine.
    let is_socket_enough = has_socket && entry == Entry::EngineRelay;
    if !is_socket_enough && let Some(mut sudo) = sudo(&program, entry, has_socket)? {
        return Err(sudo.args(&arguments[1..]).exec()).context("run sudo");
    }
    if has_socket {
        let mut again = Command::new(program);
        again.arg0(&arguments[0]).args(&arguments[1..]);
        again.env("ISOPOD_HOST", format!("unix://{SYSTEM_SOCKET}"));
        return Err(again.exec()).context("run the command");
    }
    Ok(())
}

fn classify(arguments: &[OsString], is_unattended_ssh: bool) -> Option<Entry> {
    let words = Vec::from_iter(arguments.iter().skip(1).map(|word| word.to_str().unwrap_or("")));
    let names_host = |word: &&str| word.starts_with("-H") || word.starts_with("--host");

    match words[..] {
        ["system", "dial-stdio"] => Some(Entry::EngineRelay),
        ["kube-project", "dial"] => Some(Entry::ClusterRelay),
        _ if !is_unattended_ssh => None,
        ["deploy", "receive", ..] => Some(Entry::Command),
        // The words after a service's name in `compose exec` and `run` are the container's.
        ["compose", ..] if words.iter().any(|word| matches!(*word, "exec" | "run")) => {
            let own = words.iter().take_while(|word| !matches!(**word, "exec" | "run"));
            if own.copied().any(|word| names_host(&word)) { None } else { Some(Entry::Command) }
        }
        [first, ..] if APPLICATION_COMMANDS.contains(&first) && !words.iter().any(names_host) => {
            Some(Entry::Command)
        }
        _ => None,
    }
}

/// Reports whether the account's rootless engine has a container or a volume, each of which is a
/// directory.
fn has_own_engine() -> bool {
    let Some(data_root) = user_places::data_directory().map(|it| it.join("isopod")) else {
        return false;
    };
    ["containers", "volumes"].iter().any(|name| match has_subdirectory(&data_root.join(name)) {
        Ok(has_any) => has_any,
        // A directory that is missing or closed to the account is not its engine's. After any other
        // error the account keeps its engine, or an application would start again without its data.
        Err(error) => !matches!(
            error.kind(),
            ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::PermissionDenied
        ),
    })
}

/// Reports whether a directory has a subdirectory that is not hidden.
fn has_subdirectory(directory: &Path) -> io::Result<bool> {
    for entry in directory.read_dir()? {
        let entry = entry?;
        if entry.file_name().as_encoded_bytes().starts_with(b".") {
            continue;
        }
        match entry.path().metadata() {
            Ok(metadata) if metadata.is_dir() => return Ok(true),
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            // It is a file, or has been removed since the listing.
            _ => {}
        }
    }
    Ok(false)
}

/// Returns the command that runs this program as root, unless that would need a password.
fn sudo(program: &Path, entry: Entry, has_socket: bool) -> Result<Option<Command>> {
    let command = |flags: &[&str]| sudo_command(program, flags);
    let works = |flags: &[&str]| {
        let mut trial = command(flags);
        trial.arg("--version").stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        // A sudo that cannot be started is as useless as one that refuses.
        trial.status().is_ok_and(|status| status.success())
    };
    if entry != Entry::Command {
        return Ok(works(&[]).then(|| command(&[])));
    }

    // A command needs its environment: a project's variables, Git's, and the mark of a limited key.
    // `-H` sets root's home, so that the command finds the same files as after a login as root.
    let with_environment = ["-E", "-H"];
    if works(&with_environment) {
        return Ok(Some(command(&with_environment)));
    }
    if !has_socket && works(&[]) {
        bail!(
            "this account reaches the system's engine through sudo, which would drop the command's \
             environment: add SETENV: to its line in sudoers, or add the account to the group of \
             {SYSTEM_SOCKET}"
        );
    }
    Ok(None)
}

fn sudo_command(program: &Path, flags: &[&str]) -> Command {
    let mut command = Command::new("sudo");
    command.arg("-n").args(flags).arg(program);
    for name in USER_DIRECTORIES {
        command.env_remove(name);
    }
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_remote_entries_change_their_engine() {
        for (line, is_unattended_ssh, expected) in [
            ("system dial-stdio", false, Some(Entry::EngineRelay)),
            ("kube-project dial", false, Some(Entry::ClusterRelay)),
            ("--host unix:///a system dial-stdio", true, None),
            ("up -p shop -", true, Some(Entry::Command)),
            ("up -p shop -", false, None),
            ("up --host=ssh://b", true, None),
            ("env set -p shop KEY", true, Some(Entry::Command)),
            ("compose -p shop exec web curl -H a:b", true, Some(Entry::Command)),
            ("deploy receive shop", true, Some(Entry::Command)),
            ("deploy allow shop", true, None),
            ("deploy shell shop", true, None),
            ("run --privileged demo", true, None),
        ] {
            let arguments =
                Vec::from_iter(["isopod"].into_iter().chain(line.split(' ')).map(OsString::from));
            assert_eq!(classify(&arguments, is_unattended_ssh), expected, "{line}");
        }
    }
}
