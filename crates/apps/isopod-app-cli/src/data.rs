//! The client's side of `up --backup` and `rollback --data`. The server does the work.

use std::io::Write;

use anyhow::{Context, Result, ensure};
use isopod_app_api::{Change, Request, Rollback};
use isopod_app_service::{DataTarget, data_target};
use isopod_client::api::apps::Application;
use isopod_docker_cli::args::{Flag, Parsed, boolean};
use isopod_docker_cli::output::stdout;
use isopod_docker_cli::prompt::confirm;
use isopod_docker_cli::terminal::stdin_is_terminal;

use super::site::Site;

pub(super) static UP_FLAGS: &[Flag] =
    &[boolean("backup", ' ', "Save the application on the server before its jobs run")];

pub(super) static ROLLBACK_FLAGS: &[Flag] = &[
    boolean("data", ' ', "Also return the data to the backup that `up --backup` took"),
    boolean("yes", 'y', "With --data: lose the later changes without asking"),
];

/// Fails if `--backup` is given to an `up` that the engine does not run.
pub(super) fn check_up(flags: &Parsed, is_owned: bool, is_transaction: bool) -> Result<()> {
    if flags.on("backup") {
        ensure!(
            is_owned,
            "--backup needs an engine that keeps releases, and this one or its socket does not"
        );
        ensure!(
            is_transaction,
            "--backup needs `isopod up` with -d or --wait, which the engine runs"
        );
    }
    Ok(())
}

/// Fails if `--data` meets something that contradicts it.
pub(super) fn check_rollback(flags: &Parsed, services: &[String]) -> Result<()> {
    ensure!(flags.on("data") || !flags.on("yes"), "--yes requires --data");
    if flags.on("data") {
        ensure!(!flags.on("cancel"), "--data and --cancel are incompatible");
        ensure!(services.is_empty(), "--data returns the whole project, and takes no service");
    }
    Ok(())
}

/// Prints the plan, asks, and lets the server return to a backup and the release that wrote it.
pub(super) async fn roll_back(
    site: &Site<'_>,
    flags: &Parsed,
    application: &Application,
    terms: Rollback,
) -> Result<()> {
    let DataTarget { backup_id, release } = data_target(application, terms.to)?;
    let request = site.request(Change::Rollback(terms));

    let planned = site.attempt(Request { is_dry_run: true, ..request.clone() }).await?;
    if let Some(problem) = planned.problem {
        return Err(problem)
            .with_context(|| format!("return to release {release} and backup {backup_id:.8}"));
    }
    if is_agreed(flags, &application.name, release)? {
        site.change(request).await?;
    }
    Ok(())
}

/// Ends the plan, and asks. Returns `false` for a dry run.
fn is_agreed(flags: &Parsed, name: &str, release: u64) -> Result<bool> {
    writeln!(stdout(), "start    release {release}").context("write to standard output")?;
    if flags.on("dry-run") {
        return Ok(false);
    }
    if !flags.on("yes") {
        let loss = format!("everything that {name} has written since that backup");
        ensure!(stdin_is_terminal(), "nothing was changed; pass --yes to lose {loss}");
        confirm(&format!("You will lose {loss}."))?;
    }
    Ok(true)
}
