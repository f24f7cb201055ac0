//! A model of the server's record of releases and variables, which predicts the result of each command.

use crate::{Command, Expected};

/// The number of different releases that a rollback can reach.
const KEPT_RELEASES: usize = 5;

/// A release, as the site's page shows it.
#[derive(Clone, Default, PartialEq, Eq)]
struct Site {
    version: u32,
    greeting: String,
    password: String,
}

/// The predicted state of one application.
#[derive(Clone, Default)]
pub(crate) struct Record {
    /// The different good releases. The last one runs.
    good: Vec<Site>,
    /// Whether there are releases before `good` that the model cannot predict, because they depend
    /// on which of the two commands of `UpAndGreet` came first.
    has_unknown_past: bool,
    /// The stored variables, with the version that runs.
    next: Site,
    /// Whether a deployment or a change of a variable has failed since the last good release.
    has_last_failed: bool,
    replicas: Option<u32>,
    /// Whether the worker runs, or `None` if the model cannot tell.
    has_worker: Option<bool>,
    rows: u32,
    has_moved: bool,
    backup: Option<Box<Self>>,
}

impl Record {
    /// Reports whether a team could run a command now, and the model knows its result.
    pub(crate) fn admits(&self, command: &Command) -> bool {
        let Some(running) = self.good.last() else { return matches!(command, Command::Up(..)) };
        match command {
            Command::Rollback => !self.has_unknown_past || self.rollback_target().is_some(),
            Command::Restore => self.backup.is_some(),
            Command::Start => self.has_worker != Some(true),
            // A move starts from files that describe what runs.
            Command::Move => !self.has_moved && *running == self.next && !self.has_last_failed,
            // Only the engine counts scaling as a release, which hides the failure from a rollback.
            Command::Scale(_) => !self.has_last_failed,
            _ => true,
        }
    }

    /// Advances the model by a command, and returns what must hold afterwards.
    pub(crate) fn apply(&mut self, command: &Command) -> Expected {
        let may_restart =
            self.good.is_empty() || matches!(command, Command::Move | Command::Restore);
        let passes = self.change(command);
        let page =
            self.good.last().map(|it| format!("{},{},{}", it.version, it.greeting, it.password));

        let Self { replicas, has_worker, rows, .. } = *self;
        // The runner adds a row after each step, unless the application is down.
        self.rows += u32::from(page.is_some());
        Expected { passes, page, replicas, has_worker, rows, may_restart }
    }

    /// Returns whether the command succeeds.
    fn change(&mut self, command: &Command) -> bool {
        match command {
            Command::Up(version, _) => self.deploy(*version),
            Command::UpAndGreet(version, greeting) => {
                self.next.greeting.clone_from(greeting);
                self.good.clear();
                self.has_unknown_past = true;
                self.deploy(*version);
            }
            Command::Set("GREETING", value) => {
                self.next.greeting.clone_from(value);
                self.commit(self.next.clone());
            }
            Command::SetPassword(value) => {
                self.next.password.clone_from(value);
                // A greeting that was rolled back stays away until the next deployment.
                let running = self.good.last().expect("it was admitted").clone();
                self.commit(Site { password: value.clone(), ..running });
            }
            Command::CutOffUp(..) => return false,
            Command::BrokenUp(..) => {
                // The deployment may have started a stopped worker before it failed.
                if self.has_worker == Some(false) {
                    self.has_worker = None;
                }
                self.has_last_failed = true;
                return false;
            }
            // The only other setting is `WEB_MODE=exit`, with which the site does not start.
            Command::Set(..) => {
                self.has_last_failed = true;
                return false;
            }
            Command::Rollback => {
                let Some(target) = self.rollback_target() else { return false };
                self.has_worker = Some(true);
                self.commit(target);
            }
            Command::Scale(count) => self.replicas = Some(*count),
            Command::Stop => self.has_worker = Some(false),
            Command::Start => self.has_worker = Some(true),
            Command::BackUp => self.backup = Some(Box::new(Self { backup: None, ..self.clone() })),
            Command::Restore => *self = *self.backup.take().expect("it was admitted"),
            Command::Move => {
                self.has_moved = true;
                self.backup = None;
            }
            Command::Down => {
                self.good.clear();
                self.has_unknown_past = false;
            }
        }
        true
    }

    fn deploy(&mut self, version: u32) {
        self.next.version = version;
        self.replicas = Some(1);
        self.has_worker = Some(true);
        self.commit(self.next.clone());
    }

    /// Returns the release that a rollback deploys: after a failure the last good release, and
    /// otherwise the newest that differs from the running one. A rollback keeps the current
    /// password, as the database does, so a release that differs only in its password is skipped.
    fn rollback_target(&self) -> Option<Site> {
        let running = self.good.last()?;
        let with_password =
            |site: &Site| Site { password: running.password.clone(), ..site.clone() };
        let mut reachable = self.good.iter().rev().take(KEPT_RELEASES).map(with_password);
        reachable.find(|site| self.has_last_failed || site != running)
    }

    /// Records `site` as the good release that runs.
    fn commit(&mut self, site: Site) {
        self.has_last_failed = false;
        self.next.version = site.version;
        self.good.retain(|earlier| *earlier != site);
        self.good.push(site);
    }
}
