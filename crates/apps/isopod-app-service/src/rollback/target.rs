//! The checks that choose what a rollback undoes, before it is planned.

use isopod_app::{
    Application, Checkpoint, CheckpointReason, Origin, Outcome, Release, ReleaseBackup,
};

use crate::Error;
use crate::checkpoint::command_for;

/// The warning after a rollback that has left the data alone.
pub const DATA_STAYS: &str =
    "data is not rolled back: volumes and databases are as the later release left them";

/// A backup of `up --backup`, with the release that wrote its data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DataTarget {
    /// The backup's ID.
    pub backup_id: String,
    /// The release's number.
    pub release: u64,
}

/// The earlier data to which `rollback --data` returns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DataSource {
    /// A backup of `up --backup`.
    Backup(DataTarget),
    /// The checkpoint with this ID.
    Checkpoint(String),
}

/// Fails if a release has succeeded after `base`, the last one that the caller knew to have ended.
/// Two people who both roll a bad release back would otherwise bring it back.
pub fn check_base(application: &Application, base: Option<u64>) -> Result<(), Error> {
    let Some(base) = base else { return Ok(()) };
    let later = application.releases.iter().rfind(|release| {
        let has_changed_services = release.outcome != Outcome::Failed || release.has_stayed;
        // An adopted release only describes containers that the caller has seen running.
        release.number > base && has_changed_services && release.origin != Origin::Adopted
    });
    match later {
        Some(it) => Err(Error::Overtaken { number: it.number, author: it.author.name.clone() }),
        None => Ok(()),
    }
}

/// Chooses the data of `rollback --data`, among the backups and the application's `checkpoints`.
///
/// That is what was saved before the last `up`, or before the last release that followed release `to`.
/// An hourly checkpoint is never chosen, since it may be from after a failed release's job. A release
/// that has both gets its backup, which the user has asked for, and which may have more.
pub fn data_source(
    application: &Application,
    checkpoints: &[Checkpoint],
    to: Option<u64>,
) -> Result<DataSource, Error> {
    let checkpoint_of = |release: &Release| {
        let found = checkpoints.iter().find(|it| Some(&it.id) == release.checkpoint.as_ref());
        found.filter(|it| to.is_none() || it.release == to)
    };
    let has_backup = |release: &Release| {
        release.backup.as_ref().is_some_and(|it| to.is_none() || it.release == to)
    };
    let chosen = application.releases.iter().rfind(|release| match to {
        Some(_) => has_backup(release) || checkpoint_of(release).is_some(),
        None => !matches!(release.origin, Origin::Rollback(_)),
    });

    if chosen.is_some_and(has_backup) || !application.is_guarded() {
        return data_target(application, to).map(DataSource::Backup);
    }
    if let Some((release, checkpoint)) = chosen.zip(chosen.and_then(checkpoint_of)) {
        if let Some(other) = rival(application, checkpoints, release, checkpoint) {
            let describe =
                |it: &Checkpoint| format!("{} ({})", command_for(&it.id), it.author.time);
            return Err(Error::NoEarlierData(format!(
                "more than one step may have changed the data: choose {} or {}",
                describe(other),
                describe(checkpoint)
            )));
        }
        return Ok(DataSource::Checkpoint(checkpoint.id.clone()));
    }

    let cause = match (to, chosen.and_then(|release| release.checkpoint.as_ref())) {
        (Some(number), _) => {
            format!("no checkpoint or backup from the end of release {number} is kept")
        }
        (None, Some(id)) => {
            format!("the checkpoint {id} from before the last `up` is no longer kept")
        }
        (None, None) => "the last release took no checkpoint".to_owned(),
    };
    Err(Error::NoEarlierData(match checkpoints.is_empty() {
        true => cause,
        false => {
            format!("{cause}: choose one from `isopod checkpoints`, for {}", command_for("ID"))
        }
    }))
}

/// Returns another checkpoint that may be the one from before the damage. Guessing could restore
/// damaged data, or go back for days.
fn rival<'a>(
    application: &Application,
    checkpoints: &'a [Checkpoint],
    release: &Release,
    chosen: &Checkpoint,
) -> Option<&'a Checkpoint> {
    let is_of = |checkpoint: &Checkpoint, release: &Release| {
        release.checkpoint.as_ref() == Some(&checkpoint.id)
    };
    let before =
        application.releases.iter().rev().skip_while(|it| it.number != release.number).skip(1);
    // The release may be the retry of a failed one, or only change the variables of another.
    let is_same_deployment =
        |it: &Release| !release.deployment_id.is_empty() && it.deployment() == release.deployment();
    let related = before.take_while(|it| {
        !matches!(it.origin, Origin::Rollback(_))
            && (it.outcome == Outcome::Failed || is_same_deployment(it))
    });
    let earlier = related.filter_map(|it| checkpoints.iter().find(|own| is_of(own, it))).last();

    // An `up` that repeats a release merges with it, and may have run its jobs again.
    let mut later = checkpoints.iter().skip_while(|it| it.id != chosen.id).skip(1);
    let is_of_repetition = |it: &&Checkpoint| {
        it.reason == CheckpointReason::Release
            && it.release == Some(release.number)
            && !application.releases.iter().any(|release| is_of(it, release))
    };
    earlier.or_else(|| later.find(is_of_repetition))
}

/// Chooses the backup of `rollback --data`, where there are no checkpoints.
pub fn data_target(application: &Application, to: Option<u64>) -> Result<DataTarget, Error> {
    let ReleaseBackup { id, release } = choose(application, to).map_err(Error::NoEarlierData)?;
    let release = release.ok_or_else(|| {
        Error::NoEarlierData(format!(
            "no release of {} was running when backup {id:.8} was taken; `isopod restore {id:.8}` \
             on the server brings back its data",
            application.name
        ))
    })?;
    Ok(DataTarget { backup_id: id.clone(), release })
}

/// Returns the last backup that was taken while a release ran, or else that of the last `up`. An
/// older one would lose more than the user expects.
fn choose(application: &Application, to: Option<u64>) -> Result<&ReleaseBackup, String> {
    let mut newest_first = application.releases.iter().rev();
    let chosen = match to {
        Some(_) => newest_first.find_map(|it| it.backup.as_ref().filter(|it| it.release == to)),
        None => newest_first
            .find(|release| !matches!(release.origin, Origin::Rollback(_)))
            .and_then(|release| release.backup.as_ref()),
    };

    chosen.ok_or_else(|| {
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
    use super::*;

    #[test]
    fn the_choice_of_a_checkpoint() {
        let release = |origin, id: &str| Release {
            origin,
            checkpoint: Some(id.to_owned()).filter(|id| !id.is_empty()),
            backup: (id == "b").then(|| ReleaseBackup { id: "backup".into(), release: Some(2) }),
            ..Release::default()
        };
        let history = [
            release(Origin::Up, ""),
            release(Origin::Up, "a"),
            release(Origin::Up, "b"),
            release(Origin::Rollback(1), "aside"),
            release(Origin::Up, "gone"),
        ];
        let kept = [("a", 1), ("hourly", 1), ("b", 2), ("aside", 3)].map(|(id, release)| {
            Checkpoint { id: id.into(), release: Some(release), ..Checkpoint::default() }
        });

        for (count, to, expected) in [
            (1, None, "the last release took no checkpoint: choose one"),
            (2, None, "a"),
            (3, None, "backup"),
            (4, None, "backup"),
            (5, None, "the checkpoint gone from before the last `up` is no longer kept"),
            (5, Some(1), "a"),
            (5, Some(2), "backup"),
            (5, Some(3), "aside"),
            (5, Some(4), "no checkpoint or backup from the end of release 4"),
        ] {
            let releases = history[..count].to_vec();
            let application = Application { releases, was_sent: true, ..Application::new("shop") };
            match data_source(&application, &kept, to) {
                Ok(DataSource::Checkpoint(id)) => assert_eq!(id, expected),
                Ok(DataSource::Backup(target)) => assert_eq!(target.backup_id, expected),
                Err(error) => assert!(error.to_string().starts_with(expected), "{error}"),
            }
        }
    }

    #[test]
    fn a_doubt_about_the_harmful_step_is_left_to_the_user() {
        for (first, deployment, is_repeated, expected) in [
            (Outcome::Good, "", false, None),
            (Outcome::Failed, "", false, Some("1")),
            (Outcome::Good, "request 1", false, Some("1")),
            (Outcome::Good, "", true, Some("3")),
        ] {
            let release = |number: u64, outcome, deployment: &str| Release {
                number,
                outcome,
                origin: Origin::Up,
                request_id: format!("request {number}"),
                deployment_id: deployment.into(),
                checkpoint: Some(number.to_string()),
                ..Release::default()
            };
            let releases = vec![release(1, first, ""), release(2, Outcome::Good, deployment)];
            let application = Application { releases, was_sent: true, ..Application::new("shop") };
            let kept = Vec::from_iter((1..=2 + u64::from(is_repeated)).map(|number| Checkpoint {
                id: number.to_string(),
                reason: CheckpointReason::Release,
                release: Some(number - 1),
                ..Checkpoint::default()
            }));

            let other = rival(&application, &kept, &application.releases[1], &kept[1]);
            assert_eq!(other.map(|it| it.id.as_str()), expected);
            assert_eq!(data_source(&application, &kept, None).is_err(), expected.is_some());
        }
    }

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
