//! Starts this machine's scheduled backups, and tests its way to the repository.

use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use isopod_client::ServiceManager;
use isopod_status::monitor;

use crate::record::Backups;
use crate::report::RepositoryTest;
use crate::repository::{self, Need};
use crate::schedule::{Progress, Start};

const RETEST_PAUSE: Duration = Duration::from_secs(5 * 60);

#[derive(Default)]
pub(super) struct Runner {
    pub(super) start: Start,
    /// The backup, which records its own outcome and goes on if the agent ends.
    backup: Option<Child>,
    test: Option<(RepositoryTest, Instant)>,
}

impl Runner {
    pub(super) fn tick(&mut self, backups: &Backups, progress: &mut Progress) -> Result<()> {
        self.test_repository(backups);
        let has_ended = self.backup.as_mut().is_some_and(|it| !matches!(it.try_wait(), Ok(None)));
        if has_ended {
            self.backup = None;
        }

        let Some(timetable) = backups.timetable()? else {
            *progress = Progress::default();
            return Ok(());
        };
        // A backup that cannot even start uses up no attempt, so its failure stays in sight.
        let mut next = progress.clone();
        let is_due = !self.is_running()
            && next.take_turn(&timetable, self.start, crate::now_s(), monitor::last_backup_s());
        if is_due && rival_note().is_none() {
            self.backup = Some(start(backups).context("cannot start the scheduled backup")?);
        }
        *progress = next;
        Ok(())
    }

    pub(super) fn is_running(&self) -> bool {
        self.backup.is_some()
    }

    pub(super) fn test(&self) -> Option<&RepositoryTest> {
        self.test.as_ref().map(|(test, _)| test)
    }

    /// Tests each revision until it passes, so that a machine that joins need not wait for the night.
    fn test_repository(&mut self, backups: &Backups) {
        let is_settled = self.test.as_ref().is_some_and(|(test, time)| {
            test.revision == backups.revision
                && (test.failure.is_none() || time.elapsed() < RETEST_PAUSE)
        });
        if !is_settled {
            let result = check_agreement(backups)
                .and_then(|()| repository::test(&backups.access, Need::Write));
            let failure = result.err().map(|error| format!("{error:#}"));
            let test = RepositoryTest { revision: backups.revision.clone(), failure };
            self.test = Some((test, Instant::now()));
        }
    }
}

fn check_agreement(backups: &Backups) -> Result<()> {
    crate::backup_files::check_agreement(crate::CONFIG_DIRECTORY.as_ref(), backups)
}

fn start(backups: &Backups) -> Result<Child> {
    check_agreement(backups)?;
    let mut command = repository::command("backup", &backups.access)?;
    command.arg("create").stdin(Stdio::null());
    if backups.verifies {
        command.arg("--verify-own");
    }

    tracing::info!("starting the scheduled backup");
    Ok(command.spawn()?)
}

/// Says what starts this machine's backups in place of the agent, if anything does.
pub(crate) fn rival_note() -> Option<String> {
    let is_timer_active = || {
        let mut systemctl = Command::new("systemctl");
        systemctl.args(["is-active", "--quiet", "isopod-backup.timer"]).stderr(Stdio::null());
        // In doubt, two backups are better than none.
        systemctl.status().is_ok_and(|status| status.success())
    };

    let rival = if ServiceManager::detect().is_some() && is_timer_active() {
        "isopod-backup.timer"
    } else if monitor::has_backup_loop() {
        "`isopod backup --every`"
    } else {
        return None;
    };
    Some(format!(
        "{rival} starts this machine's backups; the site's schedule and --verify apply once it is stopped"
    ))
}
