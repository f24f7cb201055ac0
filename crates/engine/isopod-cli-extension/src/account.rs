//! Chooses the engine and the privileges for a command that arrives over SSH.
//!
//! A rootless engine ends at logout and cannot open ports 80 and 443. So a remote client gets the
//! system's engine and cluster, unless the account has chosen another engine, or its rootless engine
//! has containers or volumes. All remote entry points use this module, so that `git push` and
//! `up --host` reach the same engine.

use std::ffi::{OsStr, OsString};
use std::io::{self, ErrorKind};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use isopod_base::user_places;
use isopod_client::SYSTEM_SOCKET;

/// The variables by which a user chooses an engine or its data.
const CHOICES: [&str; 4] = ["DOCKER_CONTEXT", "DOCKER_HOST", "ISOPOD_DATA_ROOT", "ISOPOD_HOST"];
/// The commands that act on an application or report on the site.
const APPLICATION_COMMANDS: &[&str] = &[
    "apps",
    "backup",
    "checkpoints",
    "compose",
    "dashboard",
    "down",
    "env",
    "explain",
    "fork",
    "jobs",
    "move",
    "releases",
    "restore",
    "rollback",
    "search-logs",
    "status",
    "timeline",
    "up",
];
/// The variables that would lead root to the account's own directories.
const USER_DIRECTORIES: [&str; 5] =
    ["XDG_CACHE_HOME", "XDG_CONFIG_HOME", "XDG_DATA_HOME", "XDG_RUNTIME_DIR", "XDG_STATE_HOME"];
/// The first argument on root's side of `sudo`, with the ID of the process that has called it.
const ENVIRONMENT_FLAG: &str = "--environment-of=";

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
/// The program cannot be executed, or root cannot read the caller's environment.
pub fn enter(arguments: &[OsString]) -> Result<()> {
    let caller = arguments.get(1).and_then(|it| it.to_str()?.strip_prefix(ENVIRONMENT_FLAG));
    if let Some(caller) = caller {
        return Err(with_environment_of(caller)?.args(&arguments[2..]).exec())
            .context("run the command");
    }

    match classify(arguments, is_unattended_ssh()) {
        Some(entry) => enter_as(entry, arguments),
        None => Ok(()),
    }
}

/// Like [`enter`], for a forced command or a hook that composes its own arguments. A limit on the
/// caller must be among them: only arguments reach root under every `sudo`.
pub fn enter_with(words: &[String]) -> Result<()> {
    let arguments = ["isopod"].into_iter().chain(words.iter().map(String::as_str));
    match is_unattended_ssh() {
        true => enter_as(Entry::Command, &Vec::from_iter(arguments.map(OsString::from))),
        false => Ok(()),
    }
}

fn is_set(name: &str) -> bool {
    std::env::var_os(name).is_some_and(|value| !value.is_empty())
}

/// A person at a terminal can type sudo, and may mean her own engine.
fn is_unattended_ssh() -> bool {
    is_set("SSH_CONNECTION") && !is_set("SSH_TTY")
}

fn enter_as(entry: Entry, arguments: &[OsString]) -> Result<()> {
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
    if !is_socket_enough && may_sudo(&program, has_socket) {
        return run_as_root(&program, entry, &arguments[1..]);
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

/// Reports whether the account runs this program as root without a password.
fn may_sudo(program: &Path, has_socket: bool) -> bool {
    // An account that has the socket stays itself unless sudoers trusts it with the environment.
    let mut trial = sudo_command(program, if has_socket { &["-E"] } else { &[] });
    trial.arg("--version").stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    // A sudo that cannot be started is as useless as one that refuses.
    trial.status().is_ok_and(|status| status.success())
}

/// Runs the command through `sudo`, and ends this process with it.
fn run_as_root(program: &Path, entry: Entry, arguments: &[OsString]) -> Result<()> {
    if entry != Entry::Command {
        return Err(sudo_command(program, &[]).args(arguments).exec()).context("run sudo");
    }

    // A command needs its environment: a project's variables, and Git's. sudo-rs accepts `-E` and
    // ignores it, and `NAME=VALUE` arguments would show in sudo's log. So this process waits, and
    // root reads its environment. `-H` makes the command find the same files as root's login would.
    let mut sudo = sudo_command(program, &["-H"]);
    sudo.arg(format!("{ENVIRONMENT_FLAG}{}", std::process::id())).args(arguments);
    let status = sudo.status().context("run sudo")?;
    std::process::exit(status.code().unwrap_or(1));
}

/// Returns this program with the variables of the process that has called `sudo`. Those that `sudo`
/// has set, such as `HOME` and `PATH`, stay.
fn with_environment_of(pid: &str) -> Result<Command> {
    let pid: u32 = pid.parse().with_context(|| format!("invalid {ENVIRONMENT_FLAG}{pid}"))?;
    let path = format!("/proc/{pid}/environ");
    let failed = || format!("cannot read the command's environment from {path}");
    let file = std::fs::File::open(&path).with_context(failed)?;
    let owner = file.metadata().with_context(failed)?.uid();
    ensure!(
        std::env::var("SUDO_UID").is_ok_and(|uid| uid == owner.to_string()),
        "process {pid} does not belong to the account that has called sudo"
    );

    let mut command = Command::new("/proc/self/exe");
    command.arg0("isopod");
    for entry in io::BufRead::split(io::BufReader::new(file), 0) {
        let entry = entry.with_context(failed)?;
        let Some(end) = entry.iter().position(|byte| *byte == b'=') else { continue };
        let name = OsStr::from_bytes(&entry[..end]);
        // Like `sudo -E`, this keeps the loader's variables from the programs that root runs.
        let is_withheld =
            entry.starts_with(b"LD_") || USER_DIRECTORIES.iter().any(|it| name == *it);
        if !is_withheld && std::env::var_os(name).is_none() {
            command.env(name, OsStr::from_bytes(&entry[end + 1..]));
        }
    }
    Ok(command)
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
            ("deploy receive shop", true, None),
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
