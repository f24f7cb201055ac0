//! The one judgement of a container or pod: it works, it is not ready yet, or it has failed.
//!
//! A release, its later reviews and `isopod status` all use this module. They differ only in their patience.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::{Patience, ServiceKind};

/// The time that an instance without a health check must have run to count as working.
pub const SETTLE_TIME: Duration = Duration::from_secs(3);
/// Like [`SETTLE_TIME`], for an instance that has restarted. The engine resets its restart delay
/// after this time.
pub const RECOVERY_TIME: Duration = Duration::from_secs(10);
/// The restarts after which an instance may count as crashing.
pub const CRASH_LOOP_RESTARTS: u32 = 3;
/// The time that an instance with [`CRASH_LOOP_RESTARTS`] must run to count as recovered, unless a
/// release has seen it working.
const LOOP_END_TIME: Duration = Duration::from_secs(60);

/// The instances of an application, by service.
pub type Observation = BTreeMap<String, Vec<Instance>>;

/// A container or a pod of a service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Instance {
    /// Its name, for people.
    pub name: String,
    /// The identity that its successor does not share.
    pub id: String,
    /// A text that changes whenever it is started.
    pub run: String,
    /// Its state.
    pub state: State,
    /// The state of its health check.
    pub check: Check,
    /// The number of times that its restart policy has started it.
    pub restarts: u32,
    /// Whether it can write to data that outlives it.
    pub writes_data: bool,
    /// Whether it only waits for its successor to be ready.
    pub is_outdated: bool,
}

/// The state of an instance's process.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum State {
    /// It is about to start.
    #[default]
    Pending,
    /// It cannot start, for this reason.
    Blocked(String),
    /// It cannot start, for a reason that waiting does not remove.
    Invalid(String),
    /// It has run for this long.
    Running(Duration),
    /// It has exited with this code, and its restart policy will start it again.
    Restarting(i64),
    /// It has exited by itself, with this code.
    Exited(i64),
    /// Somebody has stopped it, with this exit code, or has never started it.
    Stopped(Option<i64>),
    /// It stands for a schedule that is in force, whatever its last run did.
    Scheduled,
}

/// The state of a health check. Each text describes the last result, and may be empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Check {
    /// There is none.
    #[default]
    Absent,
    /// It has no verdict yet.
    Starting(String),
    /// It passes.
    Passing,
    /// It fails.
    Failing(String),
}

/// The state of an instance or a service at one instant.
///
/// The variants are ordered from best to worst, and a service has the worst state of its instances.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Health {
    /// It has exited by itself with code 0.
    Completed,
    /// It runs, and is healthy if it has a check.
    Ready,
    /// It runs, and is not ready yet.
    Starting,
    /// Somebody has stopped it, or never started it.
    Stopped,
    /// It has failed, keeps restarting, or is unhealthy.
    Crashing,
}

/// The judgement of an instance after some time. The variants are ordered from best to worst.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Judgement {
    /// It has ended as a job does.
    Completed,
    /// It works.
    Works,
    /// Nothing is wrong, but it is too young to tell.
    Settling,
    /// It has this problem, and may yet get over it.
    NotReady(String),
    /// It has this problem, and its time is up.
    Failed(String),
}

impl Instance {
    /// Returns its state at this instant.
    #[must_use]
    pub fn health(&self) -> Health {
        let age = match self.state {
            State::Scheduled => return Health::Ready,
            State::Pending => return Health::Starting,
            State::Stopped(_) => return Health::Stopped,
            State::Exited(0) => return Health::Completed,
            State::Exited(_) | State::Restarting(_) | State::Blocked(_) | State::Invalid(_) => {
                return Health::Crashing;
            }
            State::Running(age) => age,
        };
        match self.check {
            Check::Passing => Health::Ready,
            Check::Failing(_) => Health::Crashing,
            _ if !self.runs_steadily() => Health::Crashing,
            Check::Starting(_) => Health::Starting,
            Check::Absent if age < SETTLE_TIME => Health::Starting,
            Check::Absent => Health::Ready,
        }
    }

    /// Reports whether it runs, and not only for a moment between two crashes.
    #[must_use]
    pub fn runs_steadily(&self) -> bool {
        matches!(self.state, State::Running(age) if self.restarts == 0 || age >= RECOVERY_TIME)
    }

    /// Reports whether it runs, and has not yet done so for long enough to rule out a crash.
    #[must_use]
    pub fn is_young(&self) -> bool {
        matches!(self.state, State::Running(age) if age < SETTLE_TIME || !self.runs_steadily())
    }

    /// Reports whether it has restarted so often and so lately that it may be between two crashes.
    #[must_use]
    pub fn may_be_looping(&self) -> bool {
        self.restarts >= CRASH_LOOP_RESTARTS
            && matches!(self.state, State::Running(age) if age < LOOP_END_TIME)
    }

    /// Returns the instance's problem, if it has one. This is the judgement outside a release, so
    /// there is no grace period. `recovered_runs` comes from the [`Application`](crate::Application).
    #[must_use]
    pub fn fault(&self, kind: ServiceKind, recovered_runs: &BTreeSet<String>) -> Option<String> {
        if self.may_be_looping() && !recovered_runs.contains(&self.run) {
            return Some("keeps restarting".to_owned());
        }

        // Without patience, `judge` also fails an instance that is starting, a job that still runs,
        // and an instance that a user has stopped. Outside a release, none of these is a fault.
        let is_in_trouble = match self.state {
            State::Running(_) => {
                matches!(self.check, Check::Failing(_)) && kind != ServiceKind::Job
            }
            _ => self.health() == Health::Crashing,
        };
        match self.judge(kind, &Patience::default(), Duration::ZERO) {
            Judgement::Failed(problem) if is_in_trouble => Some(problem),
            _ => None,
        }
    }

    /// Judges it after the release has `waited` for it.
    #[must_use]
    pub fn judge(&self, kind: ServiceKind, patience: &Patience, waited: Duration) -> Judgement {
        let until = |limit: Duration, problem: String| match waited < limit {
            true => Judgement::NotReady(problem),
            false => Judgement::Failed(problem),
        };

        match (&self.state, kind) {
            (State::Scheduled, _) => Judgement::Works,
            (State::Exited(0), ServiceKind::Job | ServiceKind::Worker) => Judgement::Completed,
            (State::Exited(code) | State::Stopped(Some(code)), _) => {
                Judgement::Failed(format!("exited ({code})"))
            }
            (State::Stopped(None), _) => Judgement::Failed("is not running".to_owned()),
            (State::Pending, _) => until(patience.starting, "has not started".to_owned()),
            (State::Blocked(cause), _) => until(patience.silent, format!("cannot start: {cause}")),
            (State::Invalid(cause), _) => Judgement::Failed(format!("cannot start: {cause}")),
            // A job may retry for as long as its restart policy allows.
            (State::Running(_) | State::Restarting(_), ServiceKind::Job) => {
                until(patience.starting, "has not completed".to_owned())
            }
            // Its restart policy repeats a command that succeeds, as it would under Compose.
            (State::Restarting(0), ServiceKind::Worker) => Judgement::Works,
            (State::Restarting(code), _) => {
                let is_loop = self.restarts >= patience.restarts;
                let limit = if is_loop { patience.crashing } else { patience.starting };
                until(limit, format!("keeps restarting (last exit code {code})"))
            }
            (State::Running(age), _) => match &self.check {
                Check::Passing => Judgement::Works,
                Check::Failing(last) => until(patience.unhealthy, format!("is unhealthy{last}")),
                Check::Starting(last) => {
                    until(patience.starting, format!("is not healthy yet{last}"))
                }
                Check::Absent if *age >= SETTLE_TIME && self.runs_steadily() => Judgement::Works,
                // A restart may be too brief to be seen, and then only the count shows it.
                Check::Absent if self.restarts > 0 && waited > patience.silent + RECOVERY_TIME => {
                    Judgement::Failed("keeps restarting".to_owned())
                }
                Check::Absent => Judgement::Settling,
            },
        }
    }
}

/// Returns the state of each service that has instances.
#[must_use]
pub fn healths(observation: &Observation) -> BTreeMap<String, Health> {
    let worst = |instances: &Vec<Instance>| instances.iter().map(Instance::health).max();
    observation.iter().filter_map(|(name, all)| Some((name.clone(), worst(all)?))).collect()
}

#[cfg(test)]
mod tests {
    use ServiceKind::{Job, Server, Worker};

    use super::*;

    #[test]
    fn trouble_is_a_failure_only_after_its_patience() {
        let seconds = Duration::from_secs;
        let patience = Patience {
            starting: seconds(100),
            unhealthy: seconds(30),
            crashing: seconds(5),
            restarts: 3,
            silent: seconds(60),
            unreachable: seconds(10),
        };
        let running = |age| State::Running(seconds(age));
        let failing = || Check::Failing(String::new());
        let starting = || Check::Starting(String::new());

        for (kind, state, check, restarts, waited, expected) in [
            (Worker, State::Exited(0), starting(), 0, 0, "Completed"),
            (Job, State::Exited(0), Check::Absent, 0, 0, "Completed"),
            (Server, State::Exited(0), Check::Absent, 0, 0, "Failed"),
            (Worker, State::Stopped(Some(0)), Check::Absent, 0, 0, "Failed"),
            (Worker, State::Exited(1), Check::Absent, 0, 0, "Failed"),
            (Job, running(50), Check::Absent, 0, 50, "NotReady"),
            (Job, State::Restarting(1), Check::Absent, 9, 50, "NotReady"),
            (Server, running(1), Check::Absent, 0, 500, "Settling"),
            (Server, running(3), Check::Absent, 0, 3, "Works"),
            (Server, running(5), Check::Absent, 4, 30, "Settling"),
            (Server, running(5), Check::Absent, 9, 71, "Failed"),
            (Server, running(10), Check::Absent, 4, 40, "Works"),
            (Server, running(0), Check::Passing, 0, 0, "Works"),
            (Server, running(99), starting(), 0, 99, "NotReady"),
            (Server, running(100), starting(), 0, 100, "Failed"),
            (Server, running(29), failing(), 0, 29, "NotReady"),
            (Server, running(30), failing(), 0, 30, "Failed"),
            (Server, State::Restarting(1), Check::Absent, 2, 6, "NotReady"),
            (Server, State::Restarting(1), Check::Absent, 2, 99, "NotReady"),
            (Server, State::Invalid(String::new()), Check::Absent, 0, 0, "Failed"),
            (Server, State::Restarting(1), Check::Absent, 3, 4, "NotReady"),
            (Server, State::Restarting(1), Check::Absent, 3, 5, "Failed"),
            (Server, State::Restarting(0), Check::Absent, 3, 5, "Failed"),
            (Worker, State::Restarting(0), Check::Absent, 3, 5, "Works"),
        ] {
            let instance = Instance { state, check, restarts, ..Instance::default() };
            let judgement = format!("{:?}", instance.judge(kind, &patience, seconds(waited)));
            assert!(judgement.starts_with(expected), "{kind:?} {instance:?}: {judgement}");

            // `status` does not contradict a release that has just succeeded.
            if ["Works", "Completed"].contains(&expected) {
                let recovered_runs = BTreeSet::from([instance.run.clone()]);
                assert_eq!(instance.fault(kind, &recovered_runs), None, "{kind:?} {instance:?}");
            }
        }
    }

    #[test]
    fn outside_a_release_only_trouble_is_a_fault() {
        let running = |age| State::Running(Duration::from_secs(age));
        for (kind, state, check, restarts, expected) in [
            (Server, running(1), Check::Starting(String::new()), 1, ""),
            (Server, running(1), Check::Failing(String::new()), 0, "is unhealthy"),
            (Job, running(1), Check::Failing(String::new()), 0, ""),
            (Server, running(59), Check::Passing, 3, "keeps restarting"),
            (Server, running(60), Check::Passing, 3, ""),
            (Server, State::Restarting(0), Check::Absent, 1, "keeps restarting (last exit code 0)"),
            (Server, State::Stopped(Some(143)), Check::Absent, 0, ""),
            (Worker, State::Exited(1), Check::Absent, 0, "exited (1)"),
        ] {
            let instance = Instance { state, check, restarts, ..Instance::default() };
            let fault = instance.fault(kind, &BTreeSet::new());
            assert_eq!(fault.unwrap_or_default(), expected, "{kind:?} {instance:?}");
        }
    }
}
