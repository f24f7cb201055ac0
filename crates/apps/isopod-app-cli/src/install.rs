//! `up --install`: puts isopod on a server that has none.

use anyhow::{Result, bail, ensure};
use isopod_client::install::{install, probe};
use isopod_compose_executor::{Event, Reporter};
use isopod_docker_cli::args::{Flag, Parsed, boolean};
use isopod_docker_cli::output::stderr;
use isopod_docker_cli::session::Session;
use isopod_docker_cli::terminal::stdin_is_terminal;

use super::console::{Console, warn};

pub(super) static FLAGS: &[Flag] =
    &[boolean("install", ' ', "Install this isopod on an ssh:// server that has none")];

/// Makes sure that a server has an engine. One whose Docker answers keeps that, unless `--install` is given.
pub(super) async fn ensure_engine(session: &Session, flags: &Parsed) -> Result<()> {
    let endpoint = &session.client.endpoint;
    let is_requested = flags.on("install");
    if !endpoint.is_ssh() {
        ensure!(!is_requested, "--install requires --host ssh://USER@HOST");
        return Ok(());
    }
    ensure!(!(is_requested && flags.on("dry-run")), "--install and --dry-run are incompatible");

    // A server that answers needs no second login.
    let failure = match is_requested {
        true => None,
        false => match session.client.version().await {
            Ok(_) => return Ok(()),
            Err(error) => Some(error),
        },
    };
    let machine = match (probe(endpoint).await, failure) {
        (Ok(machine), None) if machine.has_isopod => return Ok(()),
        (Ok(machine), Some(error)) if machine.has_isopod => return Err(error.into()),
        (Err(_), Some(error)) => return Err(error.into()),
        (machine, _) => machine?,
    };

    let lack = match machine.has_docker {
        true => format!("{endpoint} has no isopod, and no Docker answers there"),
        false => format!("{endpoint} has no isopod"),
    };
    if !is_requested && (flags.given("install") || flags.on("dry-run") || !is_confirmed(&lack)) {
        bail!("{lack}: install isopod's package there, or add --install");
    }
    let console = Console::new(flags);
    console.report(Event::Watch(&format!("Server {endpoint}  Installing isopod")));
    install(endpoint, &machine).await?;
    console.report(Event::Watch(&format!("Server {endpoint}  Installed")));
    if !machine.has_systemd {
        warn("the server has no systemd, so nothing starts the engine after a reboot");
    }
    Ok(())
}

/// Replaces the error of a request by its cause, if that is a server without isopod. The request may
/// be the first that a new server gets.
pub(super) async fn explained<T>(session: &Session, result: Result<T>) -> Result<T> {
    let endpoint = &session.client.endpoint;
    let may_lack_isopod = result.is_err() && endpoint.is_ssh();
    if may_lack_isopod && probe(endpoint).await.is_ok_and(|machine| !machine.has_isopod) {
        bail!("{endpoint} has no isopod: install its package there");
    }
    result
}

fn is_confirmed(lack: &str) -> bool {
    let question = format!("{lack}. Install this isopod, with its systemd units?");
    stdin_is_terminal() && stderr().is_terminal() && super::console::ask(&question)
}
