//! The client's side of `up --backup` and `rollback --data`. The server does the work.

use anyhow::{Result, ensure};
use isopod_app_api::{Change, Request, Rollback};
use isopod_docker_cli::args::{Flag, Parsed, boolean, text};
use isopod_docker_cli::prompt::confirm;
use isopod_docker_cli::terminal::stdin_is_terminal;

use super::site::Site;

pub(super) static UP_FLAGS: &[Flag] =
    &[boolean("backup", ' ', "Save the application on the server before its jobs run")];

pub(super) static ROLLBACK_FLAGS: &[Flag] = &[
    text("checkpoint", ' ', "With --data: return to this checkpoint, from `isopod checkpoints`"),
    boolean("data", ' ', "Also return the data to its state before the last `up`"),
    boolean("yes", 'y', "With --data: undo the later changes without asking"),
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
    ensure!(flags.on("data") || !flags.given("checkpoint"), "--checkpoint requires --data");
    if flags.on("data") {
        ensure!(!flags.on("cancel"), "--data and --cancel are incompatible");
        ensure!(services.is_empty(), "--data returns the whole project, and takes no service");
    }
    Ok(())
}

/// Prints the server's plan, asks, and lets the server return to earlier data and the release that wrote it.
pub(super) async fn roll_back(site: &Site<'_>, flags: &Parsed, terms: Rollback) -> Result<()> {
    let request = site.request(Change::Rollback(terms));
    site.change(Request { is_dry_run: true, ..request.clone() }).await?;
    if flags.on("dry-run") {
        return Ok(());
    }

    if !flags.on("yes") {
        let writes = format!("everything that {} has written since then", request.application);
        ensure!(stdin_is_terminal(), "nothing was changed; pass --yes to undo {writes}");
        confirm(&format!("This undoes {writes}."))?;
    }
    site.change(request).await.map(drop)
}
