//! The client's side of `up --backup` and `rollback --data`. The server does the work.

use std::collections::BTreeMap;
use std::io::Write;

use anyhow::{Context, Result, bail, ensure};
use isopod_client::api::apps::{Application, Lookup, Operation, Options, Origin, ReleaseBackup};
use isopod_docker_cli::args::{Flag, Parsed, boolean};
use isopod_docker_cli::output::stdout;
use isopod_docker_cli::prompt::confirm;
use isopod_docker_cli::session::Session;
use isopod_docker_cli::terminal::stdin_is_terminal;

use super::application;
use super::cluster::ClusterProject;
use super::console::Console;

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
    session: &Session,
    flags: &Parsed,
    name: &str,
    to: Option<u64>,
    options: Options,
    variables: BTreeMap<String, String>,
) -> Result<()> {
    let Lookup::Known(application) = session.client.apps().find(name).await? else {
        bail!("{}", super::releases::no_release(name));
    };
    let (id, release) = target(&application, to)?;

    let console = Console::new(flags);
    let options = Options { restore_from: Some(id.clone()), ..options };
    let operate = async |is_dry_run| {
        let (options, variables) = (options.clone(), variables.clone());
        let operation = Operation::Rollback { to: Some(release), options, variables, is_dry_run };
        application::operate(session, &console, name, "rollback --data", operation).await
    };

    operate(true)
        .await
        .with_context(|| format!("return to release {release} and backup {id:.8}"))?;
    if is_agreed(flags, name, release)? {
        operate(false).await?;
    }
    Ok(())
}

/// Does the same for a project on the cluster.
pub(super) async fn roll_back_on_cluster(
    found: &ClusterProject,
    flags: &Parsed,
    to: Option<u64>,
) -> Result<()> {
    let application = found.record()?;
    let (id, release) = target(&application, to)?;

    let planned = found.deployed.plan_data_rollback(release, id).await;
    planned.with_context(|| format!("return to release {release} and backup {id:.8}"))?;
    if is_agreed(flags, &application.name, release)? {
        found.deployed.roll_back_data(release, id, found.selection(flags).timeout).await?;
    }
    Ok(())
}

/// Returns the backup's ID, and the number of the release that wrote it.
fn target(application: &Application, to: Option<u64>) -> Result<(&String, u64)> {
    let ReleaseBackup { id, release } = choose(application, to)?;
    let release = release.with_context(|| {
        format!(
            "no release of {} was running when backup {id:.8} was taken; `isopod restore {id:.8}` \
             on the server brings back its data",
            application.name
        )
    })?;
    Ok((id, release))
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

/// Returns the last backup that was taken while a release ran, or else that of the last `up`. An
/// older one would lose more than the user expects.
fn choose(application: &Application, to: Option<u64>) -> Result<&ReleaseBackup> {
    let mut newest_first = application.releases.iter().rev();
    let chosen = match to {
        Some(_) => newest_first.find_map(|it| it.backup.as_ref().filter(|it| it.release == to)),
        None => newest_first
            .find(|release| !matches!(release.origin, Origin::Rollback(_)))
            .and_then(|release| release.backup.as_ref()),
    };

    chosen.with_context(|| {
        let cause = to.map_or("the last `up` took no backup".to_owned(), |number| {
            format!("no backup was taken while release {number} ran")
        });
        let mut earlier = application.releases.iter().rev();
        match earlier.find_map(|release| release.backup.as_ref()?.release) {
            Some(number) => {
                format!("{cause}; `rollback --data {number}` returns to the newest one")
            }
            None => format!("{cause}; `up --backup` takes one"),
        }
    })
}

#[cfg(test)]
mod tests {
    use isopod_client::api::apps::Release;

    use super::*;

    #[test]
    fn the_choice_of_a_backup() {
        let release = |origin, backup: Option<(&str, u64)>| Release {
            origin,
            backup: backup.map(|(id, of)| ReleaseBackup { id: id.into(), release: Some(of) }),
            ..Release::default()
        };
        let history = [
            release(Origin::Up, None),
            release(Origin::Up, Some(("a", 1))),
            release(Origin::Up, Some(("b", 1))),
            release(Origin::Up, Some(("c", 3))),
            release(Origin::Rollback(3), None),
            release(Origin::Adopted, None),
        ];

        for (count, to, expected) in [
            (1, None, "the last `up` took no backup; `up --backup` takes one"),
            (2, None, "a"),
            (5, None, "c"),
            (
                6,
                None,
                "the last `up` took no backup; `rollback --data 3` returns to the newest one",
            ),
            (6, Some(1), "b"),
            (
                2,
                Some(2),
                "no backup was taken while release 2 ran; `rollback --data 1` returns to the newest one",
            ),
        ] {
            let application =
                Application { releases: history[..count].to_vec(), ..Application::default() };
            let chosen =
                choose(&application, to).map_or_else(|it| it.to_string(), |it| it.id.clone());
            assert_eq!(chosen, expected);
        }
    }
}
