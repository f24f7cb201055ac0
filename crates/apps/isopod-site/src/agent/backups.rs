//! Starts this machine's scheduled backups, and tests its access to the repository.

use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use isopod_client::ServiceManager;
use isopod_status::monitor;

use crate::record::Backups;
use crate::report::RepositoryTest;
use crate::repository::{self, Need};
use crate::schedule::{Progress, Start};

pub(super) const RETEST_PAUSE: Duration = Duration::from_secs(5 * 60);
/// The time for which a tick waits for a new test. A longer test goes on beside the alerts.
const TEST_WAIT: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct Runner {
    pub(super) start: Start,
    /// The running backup. It records its own outcome, and goes on if the agent ends.
    backup: Option<Child>,
    /// The last test of the repository, and the time at which it ended.
    test: Option<(RepositoryTest, Instant)>,
    running_test: Option<RunningTest>,
}

struct RunningTest {
    revision: String,
    failure: Receiver<Option<String>>,
}

impl RunningTest {
    fn start(backups: &Backups) -> Self {
        let (sender, failure) = mpsc::channel();
        let tested = backups.clone();
        std::thread::spawn(move || {
            let result = check_agreement(&tested)
                .and_then(|()| repository::test(&tested.access, Need::Write));
            // Nobody waits for the test of settings that have been replaced.
            sender.send(result.err().map(|error| format!("{error:#}"))).ok();
        });
        Self { revision: backups.revision.clone(), failure }
    }
}

impl Runner {
    /// Starts a backup if one is due, and records the attempt in `progress`.
    pub(super) fn tick(&mut self, backups: &Backups, progress: &mut Progress) -> Result<()> {
        self.test_repository(backups);
        self.reap_backup();

        let Some(timetable) = backups.timetable()? else {
            *progress = Progress::default();
            return Ok(());
        };
        // `progress` changes only after the start has succeeded. A failed start thus uses up no
        // attempt, and is reported again at each tick.
        let mut next = progress.clone();
        let is_due = !self.is_running()
            && self.running_test.is_none()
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

    /// Forgets the backup's process once it has ended.
    fn reap_backup(&mut self) {
        let Some(backup) = &mut self.backup else { return };
        match backup.try_wait() {
            Ok(None) => return,
            Ok(Some(_)) => {}
            // Keeping a process that cannot be awaited would block all later backups.
            Err(error) => tracing::warn!(%error, "cannot wait for the scheduled backup"),
        }
        self.backup = None;
    }

    /// Tests each revision of the settings until it passes. A machine that joins thus reports a
    /// lack of access at once, and not at its first scheduled backup.
    fn test_repository(&mut self, backups: &Backups) {
        self.test.take_if(|(test, _)| test.revision != backups.revision);
        self.running_test.take_if(|test| test.revision != backups.revision);
        let is_settled = self
            .test
            .as_ref()
            .is_some_and(|(test, time)| test.failure.is_none() || time.elapsed() < RETEST_PAUSE);
        if is_settled {
            return;
        }

        let wait = if self.running_test.is_some() { Duration::ZERO } else { TEST_WAIT };
        let running = self.running_test.get_or_insert_with(|| RunningTest::start(backups));
        let failure = match running.failure.recv_timeout(wait) {
            Ok(failure) => failure,
            Err(RecvTimeoutError::Timeout) => return,
            Err(RecvTimeoutError::Disconnected) => Some("its test has crashed".to_owned()),
        };
        self.running_test = None;
        let test = RepositoryTest { revision: backups.revision.clone(), failure };
        self.test = Some((test, Instant::now()));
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
        // If systemctl fails, the timer counts as inactive: two backups are better than none.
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::Access;

    #[test]
    fn a_slow_test_neither_blocks_a_tick_nor_fails() {
        let backups = Backups::new(Access::default());
        let (sender, failure) = mpsc::channel();
        let running_test = Some(RunningTest { revision: backups.revision.clone(), failure });
        let mut runner = Runner { running_test, ..Runner::default() };

        runner.test_repository(&backups);
        assert!(runner.test().is_none());

        sender.send(None).expect("the runner is waiting");
        runner.test_repository(&backups);
        assert!(runner.test().is_some_and(|test| test.failure.is_none()));
    }
}
