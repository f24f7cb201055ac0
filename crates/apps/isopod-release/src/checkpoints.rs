//! The checkpoints as the site's server sees them: its list, and its work by the clock.

use std::collections::BTreeMap;
use std::io::ErrorKind;

use isopod_app::Checkpoint;
use isopod_base::files::FileError;
use isopod_base::times::Timestamp;
use isopod_checkpoint::Checkpoints;
use isopod_transaction::checkpoints::{is_base_due, is_covered, is_due};

use crate::action::Directories;
use crate::engine::end_abandoned_pause;
use crate::error::Result;
use crate::lock::PAUSE_EXTENSION;

/// Returns an application's checkpoints, the oldest first, and the reasons why some may be missing.
pub fn list(directories: Directories<'_>, name: &str) -> Result<(Vec<Checkpoint>, Vec<String>)> {
    let store = Checkpoints::of(directories.data_root);
    let mut listing = store.list()?;
    listing.checkpoints.retain(|checkpoint| checkpoint.application == name);

    let mut problems =
        Vec::from_iter(listing.problems.iter().map(|it| isopod_base::chain(it).to_string()));
    let missed = directories.store(name)?.missed_path();
    match std::fs::read_to_string(&missed) {
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        text => problems.push(text.map_err(FileError::at("read", &missed))?),
    }
    let prefix = format!("{name}: ");
    problems.extend(
        store.log_problems()?.iter().filter_map(|it| it.strip_prefix(&prefix)).map(str::to_owned),
    );
    Ok((listing.checkpoints, problems))
}

/// Returns the applications whose hourly checkpoints are due, given the last `attempts` at them.
pub fn due(
    directories: Directories<'_>,
    attempts: &BTreeMap<String, Timestamp>,
) -> Result<Vec<String>> {
    let checkpoints = Checkpoints::of(directories.data_root);
    let all = checkpoints.list()?.checkpoints;

    let mut due = Vec::new();
    for name in directories.applications()? {
        // `status` reports a record that cannot be read, which must not cost the others their turn.
        let Ok(Some(application)) = directories.store(&name).and_then(|it| it.find()) else {
            continue;
        };
        if is_covered(&application) {
            checkpoints.enable()?;
        }
        let (attempt, now) = (attempts.get(&name).copied(), Timestamp::now());
        // The copying reports a log that cannot be read.
        let began = last_run_began(&checkpoints, &name).unwrap_or_default();
        let lacks_base = began.is_some_and(|it| is_base_due(&application, &all, it, attempt, now));
        if lacks_base || is_due(&application, &all, attempt, now) {
            due.push(name);
        }
    }
    Ok(due)
}

/// Returns the beginning of the newest run among an application's write-ahead logs.
fn last_run_began(checkpoints: &Checkpoints, name: &str) -> Result<Option<Timestamp>> {
    let mut began = None;
    for log in checkpoints.logs(name)? {
        began = began.max(log.runs()?.last().map(|run| run.began));
    }
    Ok(began)
}

/// Ends the pauses of workers that have died.
pub async fn end_abandoned_pauses(directories: Directories<'_>) -> Result<()> {
    let directory = directories.run_directory;
    for entry in directory.read_dir().map_err(FileError::at("list", directory))? {
        let path = entry.map_err(FileError::at("list", directory))?.path();
        if path.extension().is_some_and(|extension| extension == PAUSE_EXTENSION) {
            end_abandoned_pause(&Directories::engine(), &path).await?;
        }
    }
    Ok(())
}
