//! A model of the record, which predicts the result of each command of a seeded history.

use crate::{Command, Sender, Step};

const STEPS: u32 = 9;
/// The number of different releases that a rollback can reach.
const KEPT_RELEASES: usize = 5;

#[derive(Clone, Default, PartialEq, Eq)]
struct Site {
    version: u32,
    greeting: String,
    password: String,
}

#[derive(Default)]
struct Record {
    /// The different good releases. The last one runs.
    good: Vec<Site>,
    /// The stored variables, with the version that runs.
    next: Site,
    has_last_failed: bool,
}

/// Returns the history with this seed.
#[must_use]
pub fn generate(seed: u64) -> Vec<Step> {
    let mut state = seed;
    let mut below = |limit: u64| {
        state =
            state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 33) % limit
    };

    let mut record = Record::default();
    let draw = |index: u32| {
        let sender = match below(3) {
            0 => Sender::Laptop,
            1 => Sender::Colleague,
            _ => Sender::Archive,
        };
        let command = match if index == 1 { 0 } else { below(12) } {
            0..=2 => Command::Up(index, sender),
            3 => Command::BrokenUp(index, sender),
            4 => Command::Set("WEB_MODE", "exit".to_owned()),
            5..=6 => Command::Set("GREETING", format!("hello{index}")),
            7..=8 => Command::SetPassword(format!("secret{index}")),
            _ => Command::Rollback,
        };
        let passes = record.apply(&command);
        let Site { version, greeting, password } = record.running();
        Step { command, passes, page: format!("{version} {greeting} {password}") }
    };
    (1..=STEPS).map(draw).collect()
}

impl Record {
    fn running(&self) -> Site {
        self.good.last().cloned().unwrap_or_default()
    }

    /// Returns whether the command succeeds.
    fn apply(&mut self, command: &Command) -> bool {
        match command {
            Command::Up(version, _) => self.next.version = *version,
            Command::Set("GREETING", value) => self.next.greeting.clone_from(value),
            Command::SetPassword(value) => self.next.password.clone_from(value),
            Command::BrokenUp(..) | Command::Set(..) => {
                self.has_last_failed = true;
                return false;
            }
            Command::Rollback => return self.roll_back(),
        }
        self.commit(self.next.clone());
        true
    }

    fn roll_back(&mut self) -> bool {
        let running = self.running();
        let with_password =
            |site: &Site| Site { password: running.password.clone(), ..site.clone() };
        let mut reachable = self.good.iter().rev().take(KEPT_RELEASES).map(with_password);
        let Some(target) = reachable.find(|site| self.has_last_failed || *site != running) else {
            return false;
        };
        self.commit(target);
        true
    }

    fn commit(&mut self, site: Site) {
        self.has_last_failed = false;
        self.next.version = site.version;
        self.good.retain(|earlier| *earlier != site);
        self.good.push(site);
    }
}
