//! `.isopod-servers`: the servers of the project in or above the working directory, in place of `--host`.

use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Stdio;

use anyhow::{Context, Result, bail};
use isopod_app_commands::environments::{self, Environment};
use isopod_app_commands::servers::{self, FILE_NAME, project_directory};
use isopod_base::ssh::REMOTE_NAME;
use isopod_site::note;

use crate::route::{flags_end, has_flag, take_values};
use crate::server::{SSH_FAILURE, Server};

/// The servers of the file to which a command may be sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scope {
    /// Any server of a cluster. Except on the first server, the command gets this flag, which keeps
    /// it from acting on an engine that has never had the application.
    Site(Option<&'static str>),
    /// Only the first server, since the command acts on a machine's own files.
    Machine,
    /// No server. The command may replace a machine's data, and is often meant for the local machine.
    Unclear,
}

/// Adds `--host` to the words after `isopod`, if the working directory names servers for them.
pub(crate) fn add_host(words: &mut Vec<String>) -> Result<()> {
    if let Some(environment) = environments::select(words)? {
        return enter(&environment, words);
    }
    let Some(scope) = scope(words) else { return Ok(()) };
    let directory = project_directory();
    let file = directory.join(FILE_NAME);
    let text = match isopod_base::text::read(&file) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        // The directory itself may be closed to this account, as after `sudo -u`.
        Err(_) if std::fs::symlink_metadata(&file).is_err() => return Ok(()),
        _ if !is_users_command(&directory) => return Ok(()),
        read => read.with_context(|| format!("cannot read {FILE_NAME}"))?,
    };

    let servers: Result<Vec<Server>> =
        servers::parse(&text)?.into_iter().map(Server::parse).collect();
    let servers = servers?;
    if let Some(doubt) = find_doubt(words, scope, &directory) {
        bail!("this directory has {FILE_NAME}, but {doubt}: add --host, or run this elsewhere");
    }
    let (server, guard) = choose(&servers, scope)?;
    note(format!("Using {}, from {FILE_NAME}", server.0));

    let added = [format!("--host={}", server.0)].into_iter().chain(guard.map(str::to_owned));
    let end = flags_end(words);
    words.splice(end..end, added);
    Ok(())
}

/// Adds the flags of an environment, with the first of its servers that can take the command.
fn enter(environment: &Environment, words: &mut Vec<String>) -> Result<()> {
    let servers = environment.servers.iter().map(|address| Server::parse(address));
    let servers = servers.collect::<Result<Vec<_>>>()?;
    let scope = scope(words).filter(|scope| matches!(scope, Scope::Site(_)));
    let (server, guard) = choose(&servers, scope.unwrap_or(Scope::Machine))?;

    let end = flags_end(words);
    words.splice(end..end, guard.map(str::to_owned));
    environment.enter(words, &server.0.to_string())
}

/// Returns the scope of a command that follows the file. `compose` never does: it is Docker's, and
/// developers run `compose down --volumes` on their own copy.
fn scope(words: &[String]) -> Option<Scope> {
    let scope = match words.iter().find(|word| !matches!(word.as_str(), "-D" | "--debug"))?.as_str()
    {
        "up" | "env" | "promote" => Scope::Site(Some("--existing")),
        "apps" | "checkpoints" | "dashboard" | "explain" | "fork" | "jobs" | "releases"
        | "rollback" | "search-logs" | "site" | "status" | "timeline" => Scope::Site(None),
        "backup" | "deploy" | "down" | "move" | "proxy" | "trash" => Scope::Machine,
        "cluster" | "restore" => Scope::Unclear,
        _ => return None,
    };

    let names_host = !take_values(&mut words.to_vec(), "--host", "-H").is_empty();
    let stays_here = has_flag(words, &["--context", "--kubeconfig", "--help", "-h"]);
    (!names_host && !stays_here).then_some(scope)
}

/// Reports whether a person or a script has run this command in a project, and named no engine.
fn is_users_command(directory: &Path) -> bool {
    // A path that cannot be examined equals no other. The parent's program is such a path if it runs
    // under another account, as `sudo` does.
    let identity = |path: &Path| path.metadata().ok().map(|it| (it.dev(), it.ino()));
    let is_same =
        |one: &Path, other: &Path| identity(one).is_some_and(|one| Some(one) == identity(other));

    // The dashboard runs `up` in checkouts, whose files must not send it elsewhere.
    let parent = format!("/proc/{}/exe", std::os::unix::process::parent_id());
    let is_internal = is_same("/proc/self/exe".as_ref(), parent.as_ref());
    // A command that arrives over SSH starts in the home directory, and must not be sent on. `sudo`
    // changes $HOME, so `.ssh` also marks a home directory. The caller has just examined a file in
    // this directory, so `is_dir` does not fail for lack of permission to search it.
    let is_home = std::env::home_dir().is_some_and(|home| is_same(directory, &home))
        || directory.join(".ssh").is_dir();
    let names_engine = ["ISOPOD_HOST", "ISOPOD_ENGINE_FLAGS", REMOTE_NAME].into_iter().any(is_set);
    !is_internal && !is_home && !names_engine
}

/// Returns a reason why the command may be meant for another machine than the file's.
fn find_doubt(words: &[String], scope: Scope, directory: &Path) -> Option<String> {
    if scope == Scope::Unclear {
        return Some("this command must name its machine".to_owned());
    }
    // These tie the services to the command, which then stops them. Tests are run that way.
    let attaching = [
        "--abort-on-container-exit",
        "--abort-on-container-failure",
        "--exit-code-from",
        "--watch",
        "-w",
    ];
    if words.iter().any(|word| word == "up") && has_flag(words, &attaching) {
        return Some(
            "this `up` stops the services when it ends, as `compose up` does here".to_owned(),
        );
    }

    let mut variables = vec!["DOCKER_HOST", "DOCKER_CONTEXT"];
    if has_flag(words, &["--cluster"]) {
        variables.push("KUBECONFIG");
    }
    if let Some(name) = variables.into_iter().find(|name| is_set(name)) {
        return Some(format!("${name} is set too"));
    }

    // Anybody can leave a file in a shared directory, so the file must belong to the directory's
    // owner or to this process's account. An owner that cannot be read matches nobody.
    let owner = |path: &Path| std::fs::symlink_metadata(path).map(|it| it.uid()).ok();
    let is_trusted = owner(&directory.join(FILE_NAME)).is_some_and(|uid| {
        Some(uid) == owner(directory) || Some(uid) == owner("/proc/self/".as_ref())
    });
    if !is_trusted {
        return Some("another account owns that file".to_owned());
    }

    find_outside_path(words, directory).map(|path| format!("{path} lies outside it"))
}

/// Returns a compose file or project directory of the command that is outside the project's.
fn find_outside_path(words: &[String], directory: &Path) -> Option<String> {
    let mut operands = words.to_vec();
    let files = take_values(&mut operands, "--file", "-f");
    let directories = take_values(&mut operands, "--project-directory", "--project-directory");
    servers::find_outside(directory, &[files, directories].concat(), &operands).cloned()
}

fn is_set(variable: &str) -> bool {
    std::env::var_os(variable).is_some_and(|value| !value.is_empty())
}

/// Returns the first server, or if that is down the next one of a cluster, with the scope's flag.
fn choose(servers: &[Server], scope: Scope) -> Result<(&Server, Option<&'static str>)> {
    let (first, others) = servers.split_first().context("no server is named")?;
    let Scope::Site(guard) = scope else { return Ok((first, None)) };
    if others.is_empty() || answers(first)? {
        return Ok((first, None));
    }

    for server in others {
        if answers(server)? && server.uses_ingress()? {
            return Ok((server, guard));
        }
    }
    bail!(
        "{} does not answer, and no other machine in {FILE_NAME} is a running server of a cluster",
        first.0
    )
}

/// Reports whether an SSH login to a server succeeds.
fn answers(server: &Server) -> Result<bool> {
    let mut ssh = server.0.ssh_command(&["-T"], "true")?;
    let status =
        ssh.stdin(Stdio::null()).stdout(Stdio::null()).status().context("cannot run ssh")?;
    Ok(status.code() != Some(SSH_FAILURE))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_commands_of_the_site_without_a_host_follow_the_file() {
        for (line, expected) in [
            ("up -d", Some(Scope::Site(Some("--existing")))),
            ("--debug down", Some(Scope::Machine)),
            ("restore --yes", Some(Scope::Unclear)),
            ("compose down --volumes", None),
            ("up -Hssh://b", None),
            ("--host ssh://b up", None),
            ("up --cluster --kubeconfig=k", None),
            ("rm -f web", None),
        ] {
            assert_eq!(
                scope(&Vec::from_iter(line.split(' ').map(str::to_owned))),
                expected,
                "{line}"
            );
        }
    }
}
