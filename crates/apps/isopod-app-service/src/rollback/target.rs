//! The checks that choose what a rollback undoes, before it is planned.

use isopod_app::{Application, Origin, Outcome, ReleaseBackup};

use crate::Error;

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

/// Chooses the backup of `rollback --data`.
pub fn data_target(application: &Application, to: Option<u64>) -> Result<DataTarget, Error> {
    let ReleaseBackup { id, release } = choose(application, to).map_err(Error::NoBackup)?;
    let release = release.ok_or_else(|| {
        Error::NoBackup(format!(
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
    use isopod_app::Release;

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
