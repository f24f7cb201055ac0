//! Decides which units start, stop and restart. It does no IO and reads no clock.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use isopod_base::Backoff;
use isopod_init_config::extended::UnitFile;
use isopod_init_config::{Kind, NETWORK_UNIT, Restart, State, UnitStatus};

const MAX_RESTART_DELAY_MS: u64 = 30_000;
/// A unit that ran this long restarts with its initial delay again.
const STABLE_MS: u64 = 10_000;

/// A step for the supervisor to carry out.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Spawn(String),
    Terminate(String),
    /// The unit cannot start, for this reason.
    Refuse(String, String),
}

/// The end of one run of a unit.
#[derive(Debug, Clone, serde::Serialize, serde::Deserialize)]
pub(crate) enum Outcome {
    Success,
    Skipped(String),
    Failure(String),
}

/// A unit and its state.
pub(crate) struct Entry {
    pub(crate) unit: UnitFile,
    pub(crate) status: UnitStatus,
    /// Whether any run since the boot has finished starting.
    pub(crate) has_started: bool,
    stop_requested: bool,
    start_after_stop: bool,
    quick_failures: u32,
    /// The time of the last start, or of the next one while restarting.
    time_ms: u64,
}

#[derive(Default)]
pub(crate) struct Scheduler {
    pub(crate) entries: BTreeMap<String, Entry>,
}

impl Entry {
    pub(crate) fn is_running(&self) -> bool {
        matches!(self.status.state, State::Starting | State::Active | State::Stopping)
    }

    /// Tests whether a start or stop is under way.
    pub(crate) fn is_busy(&self) -> bool {
        self.stop_requested || matches!(self.status.state, State::Waiting | State::Starting)
    }

    fn is_after(&self, other: &Self) -> bool {
        let this = &self.unit;
        let other = &other.unit;
        this.name != other.name
            && (this.after.contains(&other.name) || other.before.contains(&this.name))
    }
}

impl Scheduler {
    /// Replaces the definitions: starts newly enabled units and stops removed ones.
    pub(crate) fn load(&mut self, units: BTreeMap<String, UnitFile>) {
        for name in self.names(|entry| !units.contains_key(&entry.unit.name)) {
            self.stop(&name);
            self.entry(&name).unit.enabled = false;
        }
        self.entries.retain(|name, entry| units.contains_key(name) || entry.is_running());

        // A unit that exists keeps its state, and gets the new definition for its next run.
        let mut enabled = Vec::new();
        for (name, unit) in units {
            if unit.enabled && self.entries.get(&name).is_none_or(|entry| !entry.unit.enabled) {
                enabled.push(name.clone());
            }
            let description = unit.description.clone();
            let kind = unit.kind;
            let status = UnitStatus {
                name: name.clone(),
                description,
                kind,
                state: State::Inactive,
                pid: None,
                restarts: 0,
                message: None,
            };
            let new = Entry {
                unit: unit.clone(),
                status,
                has_started: false,
                stop_requested: false,
                start_after_stop: false,
                quick_failures: 0,
                time_ms: 0,
            };
            self.entries.entry(name).or_insert(new).unit = unit;
        }

        // Starting comes last, because it looks up the dependencies.
        enabled.iter().for_each(|name| self.start(name));
    }

    /// Queues a unit and its dependencies. Dependencies that have finished do not run again.
    pub(crate) fn start(&mut self, name: &str) {
        let Some(entry) = self.entries.get_mut(name) else { return };
        if entry.is_running() {
            entry.start_after_stop = entry.stop_requested;
            return;
        }
        entry.status.state = State::Waiting;
        for dependency in [&entry.unit.requires[..], &entry.unit.wants].concat() {
            let state = self.entries.get(&dependency).map(|entry| entry.status.state);
            if matches!(state, Some(State::Inactive | State::Failed)) {
                self.start(&dependency);
            }
        }
    }

    /// Requests that a unit stop, along with the units that require it.
    pub(crate) fn stop(&mut self, name: &str) {
        self.stop_alone(name);
        let is_dependent =
            |entry: &Entry| entry.unit.requires.iter().any(|required| required == name);
        // One that waits for its restart would otherwise come back without its requirement.
        let is_alive =
            |entry: &Entry| entry.is_running() || entry.status.state == State::Restarting;
        for dependent in
            self.names(|entry| is_dependent(entry) && is_alive(entry) && !entry.stop_requested)
        {
            self.stop(&dependent);
        }
    }

    /// Requests that one unit stop.
    pub(crate) fn stop_alone(&mut self, name: &str) {
        let Some(entry) = self.entries.get_mut(name) else { return };
        entry.start_after_stop = false;
        entry.stop_requested = entry.is_running();
        if matches!(entry.status.state, State::Waiting | State::Restarting) {
            entry.status.state = State::Inactive;
        }
    }

    /// Records that a unit has finished starting.
    pub(crate) fn started(&mut self, name: &str, pid: Option<i32>) {
        let Entry { status, has_started, .. } = self.entry(name);
        *has_started = true;
        status.pid = pid;
        if status.state == State::Starting {
            status.state = State::Active;
        }
    }

    /// Records the end of a run and applies the restart policy.
    pub(crate) fn exited(&mut self, name: &str, outcome: Outcome, now_ms: u64) {
        let entry = self.entry(name);
        let (state, message) = match outcome {
            Outcome::Success => (State::Finished, None),
            Outcome::Skipped(reason) => (State::Skipped, Some(reason)),
            Outcome::Failure(reason) => (State::Failed, Some(reason)),
        };
        (entry.status.state, entry.status.message, entry.status.pid) = (state, message, None);

        // A requested stop overrides the restart policy.
        let restarts = matches!(
            (entry.unit.restart, state),
            (Restart::Always | Restart::OnFailure, State::Failed)
                | (Restart::Always | Restart::OnSuccess, State::Finished)
        );
        if std::mem::take(&mut entry.stop_requested) {
            entry.status.state = State::Inactive;
            if std::mem::take(&mut entry.start_after_stop) {
                self.start(name);
            }
        } else if restarts {
            // The delay doubles with each run that ends soon after its start.
            if now_ms - entry.time_ms >= STABLE_MS {
                entry.quick_failures = 0;
            }
            let first = Duration::from_millis(entry.unit.restart_delay_ms.max(1));
            let ceiling = Duration::from_millis(MAX_RESTART_DELAY_MS).max(first);
            let delay = Backoff::doubled(first, ceiling, entry.quick_failures);
            entry.time_ms = now_ms.saturating_add(delay.as_millis() as u64);
            entry.quick_failures += 1;
            entry.status.state = State::Restarting;
        }
    }

    /// Returns the time of the next restart.
    pub(crate) fn next_deadline_ms(&self) -> Option<u64> {
        self.entries
            .values()
            .filter(|entry| entry.status.state == State::Restarting)
            .map(|entry| entry.time_ms)
            .min()
    }

    /// Returns the steps that are due now.
    pub(crate) fn step(&mut self, now_ms: u64) -> Vec<Action> {
        let mut actions = self.due_stops();
        for entry in self.entries.values_mut() {
            if entry.status.state == State::Restarting && entry.time_ms <= now_ms {
                entry.status.state = State::Waiting;
                entry.status.restarts += 1;
            }
        }

        while let Some((name, problem)) = self.next_ready() {
            let entry = self.entry(&name);
            entry.time_ms = now_ms;
            if let Some(problem) = problem {
                actions.push(Action::Refuse(name, problem.clone()));
                (entry.status.state, entry.status.message) = (State::Failed, Some(problem));
            } else if is_synchronization_point(&entry.unit) {
                entry.status.state = State::Finished;
            } else {
                entry.status.state = State::Starting;
                actions.push(Action::Spawn(name));
            }
        }
        actions
    }

    /// Stops units in the reverse of their start order.
    fn due_stops(&mut self) -> Vec<Action> {
        let has_successor = |entry: &Entry| {
            self.entries.values().any(|other| other.stop_requested && other.is_after(entry))
        };
        let mut due = self.names(|entry| entry.stop_requested && !has_successor(entry));
        if due.is_empty() {
            // The order has a cycle, or there is nothing to stop.
            due = self.names(|entry| entry.stop_requested);
        }
        due.retain(|name| {
            std::mem::replace(&mut self.entry(name).status.state, State::Stopping)
                != State::Stopping
        });
        due.into_iter().map(Action::Terminate).collect()
    }

    /// Returns a waiting unit that can start, or that never can, with the reason.
    fn next_ready(&self) -> Option<(String, Option<String>)> {
        let waiting = || self.entries.values().filter(|entry| entry.status.state == State::Waiting);
        if let Some(entry) = waiting().find(|entry| self.blockers(entry).next().is_none()) {
            return Some((entry.unit.name.clone(), self.unmet_requirement(entry)));
        }
        // Following waiting blockers for as many steps as there are units ends inside a cycle.
        let in_cycle = waiting().find_map(|start| {
            (0..self.entries.len()).try_fold(start, |entry, _| {
                self.blockers(entry).find(|blocker| blocker.status.state == State::Waiting)
            })
        })?;
        Some((in_cycle.unit.name.clone(), Some("it is part of an ordering cycle".into())))
    }

    /// Returns the units that `entry` is ordered after, and that have not settled.
    fn blockers<'a>(&'a self, entry: &'a Entry) -> impl Iterator<Item = &'a Entry> {
        self.entries.values().filter(move |other| {
            let is_retrying = other.status.state == State::Restarting
                && entry.unit.requires.contains(&other.unit.name);
            (other.is_busy() || is_retrying) && entry.is_after(other)
        })
    }

    fn unmet_requirement(&self, entry: &Entry) -> Option<String> {
        entry.unit.requires.iter().find_map(|name| match self.entries.get(name) {
            None => Some(format!("it requires {name}, which does not exist")),
            Some(other) if other.status.state == State::Failed && entry.is_after(other) => {
                Some(format!("it requires {name}, which failed"))
            }
            Some(_) => None,
        })
    }

    /// Returns the network, the mounts, swap, and all that these wait for. Services use them
    /// without saying so, and so stop before them.
    pub(crate) fn infrastructure(&self) -> BTreeSet<String> {
        let mut pending = self.names(|Entry { unit, .. }| {
            unit.kind == Kind::Mount || unit.name == NETWORK_UNIT || unit.name.ends_with(".swap")
        });
        let mut found = BTreeSet::new();
        while let Some(name) = pending.pop() {
            let entry = &self.entries[&name];
            if found.insert(name) {
                pending.extend(self.names(|other| entry.is_after(other)));
            }
        }
        found
    }

    pub(crate) fn names(&self, test: impl Fn(&Entry) -> bool) -> Vec<String> {
        self.entries.iter().filter(|(_, entry)| test(entry)).map(|(name, _)| name.clone()).collect()
    }

    fn entry(&mut self, name: &str) -> &mut Entry {
        self.entries.get_mut(name).expect("running and listed units stay in the table")
    }
}

/// Tests whether a unit only orders others, as a target does, and so needs no runner.
fn is_synchronization_point(unit: &UnitFile) -> bool {
    let lists = [&unit.start_pre, &unit.start, &unit.start_post, &unit.stop, &unit.stop_post];
    unit.kind == Kind::Oneshot
        && unit.conditions.is_empty()
        && !unit.extensions.has_guards()
        && lists.iter().all(|list| list.is_empty())
}

#[cfg(test)]
mod tests {
    use isopod_init_config::Unit;

    use super::*;

    /// Loads services given as a name and the one that each requires and waits for.
    fn scheduler(services: &[(&str, &[&str])], restart: Restart) -> Scheduler {
        let units = services.iter().map(|(name, needs)| {
            let needs: Vec<String> = needs.iter().map(|need| (*need).into()).collect();
            (
                (*name).into(),
                Unit {
                    after: needs.clone(),
                    requires: needs,
                    restart,
                    ..Unit::new(*name, Kind::Simple)
                }
                .into(),
            )
        });
        let mut scheduler = Scheduler::default();
        scheduler.load(units.collect());
        scheduler
    }

    #[test]
    fn a_dependent_waits_through_restarts_and_stops_first() {
        let mut scheduler = scheduler(&[("app", &["db"]), ("db", &[])], Restart::OnFailure);
        for (now, next) in [(0, 100), (100, 300), (300, 700)] {
            assert_eq!(scheduler.step(now), [Action::Spawn("db".into())]);
            scheduler.exited("db", Outcome::Failure("crash".into()), now);
            assert_eq!((scheduler.step(now), scheduler.next_deadline_ms()), (vec![], Some(next)));
        }
        scheduler.step(700);
        scheduler.started("db", None);
        assert_eq!(scheduler.step(700), [Action::Spawn("app".into())]);
        scheduler.stop("db");
        assert_eq!(scheduler.step(700), [Action::Terminate("app".into())]);
        scheduler.exited("app", Outcome::Success, 700);
        assert_eq!(scheduler.step(700), [Action::Terminate("db".into())]);
    }

    #[test]
    fn cycles_and_missing_requirements_fail_with_the_reason() {
        let actions =
            scheduler(&[("a", &["b"]), ("b", &["a"]), ("c", &["x"])], Restart::No).step(0);
        let expected = [
            ("c", "it requires x, which does not exist"),
            ("b", "it is part of an ordering cycle"),
            ("a", "it requires b, which failed"),
        ];
        assert_eq!(actions, expected.map(|(name, why)| Action::Refuse(name.into(), why.into())));
    }

    #[test]
    fn a_dependent_does_not_restart_after_its_requirement_is_stopped() {
        let mut scheduler = scheduler(&[("app", &["disk"]), ("disk", &[])], Restart::OnFailure);
        scheduler.step(0);
        scheduler.started("disk", None);
        scheduler.step(0);
        scheduler.exited("app", Outcome::Failure("crash".into()), 0);

        scheduler.stop("disk");
        scheduler.step(0);
        scheduler.exited("disk", Outcome::Success, 0);
        assert_eq!(scheduler.step(1000), []);
    }

    #[test]
    fn infrastructure_includes_what_a_mount_waits_for() {
        let units: [(&str, &[&str]); 5] =
            [("app", &[]), ("a.swap", &[]), ("nfs", &["vpn"]), ("network", &[]), ("vpn", &[])];
        let mut scheduler = scheduler(&units, Restart::No);
        scheduler.entry("nfs").unit.kind = Kind::Mount;

        assert_eq!(Vec::from_iter(scheduler.infrastructure()), ["a.swap", "network", "nfs", "vpn"]);
    }
}
