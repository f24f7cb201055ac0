//! `logs web` and `exec web` in a project's directory, where `web` is a service and no container.

use std::path::Path;
use std::rc::Rc;

use anyhow::{Context, Result, ensure};
use isopod_client::api::optional;
use isopod_compose::FILE_NAMES;
use isopod_compose_executor::{ProjectLookup, find_project};
use isopod_docker_cli::args::{self, Parsed};
use isopod_docker_cli::commands::Command;
use isopod_docker_cli::session::Session;

use crate::init::SERVERS_FILE;
use crate::{logs, one};

/// The flags that the commands of `compose` lack, or read differently.
const CONTAINER_FLAGS: [&str; 3] = ["details", "detach-keys", "env-file"];

/// Runs a command, or its counterpart of `compose` if its first operand names a service.
///
/// # Errors
/// The command has failed.
pub async fn run_or_find_service(
    command: &Command,
    session: Rc<Session>,
    flags: Parsed,
) -> Result<i32> {
    let is_exec = command.names.contains(&"exec");
    let has_counterpart = is_exec || command.names.contains(&"logs");
    let name = flags.operands.first().map_or("", String::as_str);
    if !has_counterpart || !is_only_a_service(&session, name).await {
        return (command.run)(session, flags).await;
    }

    for flag in CONTAINER_FLAGS {
        ensure!(
            !flags.given(flag),
            "--{flag} needs a container, and {name} is a service: see `isopod compose ps`"
        );
    }
    ensure!(
        session.is_host_named || !has_servers_file()?,
        "this directory has {SERVERS_FILE}: put --host before the command, or use `isopod compose` for this machine's copy"
    );
    if session.client.endpoint.is_ssh() {
        isopod_app_commands::environments::refuse_guess()?;
    }

    let mut words = args::spell(&flags, command.flags);
    if is_exec {
        // Compose's defaults are the opposite ones.
        if !flags.given("interactive") {
            words.push("--interactive=false".to_owned());
        }
        if !flags.on("tty") {
            words.push("--no-tty".to_owned());
        }
    }
    let counterpart = if is_exec { &one::EXEC } else { &logs::LOGS };
    (counterpart.run)(session, args::reparse(counterpart.flags, &words, flags.operands.clone())?)
        .await
}

fn has_servers_file() -> Result<bool> {
    Path::new(SERVERS_FILE).try_exists().with_context(|| format!("cannot examine {SERVERS_FILE}"))
}

/// Reports whether `name` is a service of the working directory's project, and no container's name.
///
/// A compose file that cannot be examined counts as missing, so the container's command runs.
async fn is_only_a_service(session: &Session, name: &str) -> bool {
    if session.program == "docker" || !FILE_NAMES.iter().any(|file| Path::new(file).is_file()) {
        return false;
    }
    match optional(session.client.containers().inspect(name).await) {
        // The engine also matches prefixes of IDs, and a service's name such as `db` may be one.
        Ok(Some(container)) if container.name.trim_start_matches('/') == name => return false,
        // The container's command reports an engine that does not answer.
        Err(error) if error.status().is_none() => return false,
        // No container has the name, or the engine has refused it, as for an ambiguous prefix.
        _ => {}
    }

    let mut lookup = ProjectLookup { no_interpolate: true, ..ProjectLookup::default() };
    lookup.skip.env_files = true;
    // A compose file that does not load must not break a command that never needed one.
    find_project(&lookup).is_ok_and(|found| found.project.service(name).is_some())
}
