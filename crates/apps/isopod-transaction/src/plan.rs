//! Decides what a change of variables, and the return from a failed release, do to each service.
//!
//! Neither undoes what people have done since the last release: scaled services keep their
//! replicas, stopped ones stay stopped, and removed ones stay away.

use std::collections::{BTreeMap, BTreeSet};

use isopod_app::{Action, Application, Baseline, Plan, Release, Scrutiny, ServicePlan};

use crate::baseline::{Findings, may_rename};
use crate::history;
use isopod_app::verdict::{Health, healths};

/// The services whose definitions a change of variables alters, each with the replicas that it sets.
pub type Changes = BTreeMap<String, Option<u32>>;

/// A service that a command finds on the runtime.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Presence {
    /// It runs, or tries to.
    Up,
    Stopped,
    /// It has ended by itself, so it may be a job that nobody waits for.
    Completed,
    /// It is scaled to zero.
    Empty,
}

/// The application before a release, as far as the return needs it.
pub struct Before {
    services: BTreeMap<String, Presence>,
    replicas: BTreeMap<String, u32>,
    /// The services that the release starts.
    applied: BTreeSet<String>,
}

/// The facts from the journal of an older isopod, which stored no plan for the return.
#[derive(Default)]
pub struct EarlierJournal {
    /// The services that had instances, if the journal lists them.
    pub present: Option<BTreeSet<String>>,
    /// The services that had ended by themselves.
    pub completed: BTreeSet<String>,
    /// The numbers of replicas, where the record does not have them.
    pub replicas: BTreeMap<String, u32>,
}

impl Before {
    /// Captures the state before a release that is about to start the `applied` services.
    #[must_use]
    pub fn new(findings: &Findings, applied: BTreeSet<String>) -> Self {
        Self { services: presences(findings), replicas: findings.replicas.clone(), applied }
    }

    /// Reconstructs the state from the journal of an older isopod.
    #[must_use]
    pub fn recall(
        fallback: &Release,
        baseline: Option<&Baseline>,
        journal: EarlierJournal,
    ) -> Self {
        let EarlierJournal { present, completed, replicas } = journal;
        let presence = |name: &String| match baseline.and_then(|it| it.services.get(name)) {
            _ if completed.contains(name) => Presence::Completed,
            Some(before) if before.has_completed => Presence::Completed,
            Some(before) if before.scrutiny == Scrutiny::Ignored => Presence::Stopped,
            _ => Presence::Up,
        };
        let present = present.unwrap_or_else(|| fallback.services.keys().cloned().collect());
        let services = present.iter().map(|name| (name.clone(), presence(name))).collect();
        Self { services, replicas, applied: BTreeSet::new() }
    }
}

/// Plans a change of variables to the `current` release.
#[must_use]
pub fn revision(current: &Release, findings: &Findings, changes: &Changes) -> Plan {
    let found = presences(findings);
    let present_count = |name: &String| {
        findings.replicas.get(name).copied().unwrap_or(current.services[name].replicas)
    };
    let new_count =
        |name: &String| changes.get(name).copied().flatten().unwrap_or_else(|| present_count(name));
    let is_up = |name: &String| match found.get(name) {
        Some(Presence::Up) => true,
        Some(Presence::Stopped | Presence::Completed) => false,
        // The variable itself may scale it up from zero.
        Some(Presence::Empty) | None => present_count(name) == 0 && new_count(name) > 0,
    };
    let is_down =
        |name: &String| current.services.get(name).is_some_and(|it| !it.is_job) && !is_up(name);

    let mut plan = Plan::default();
    for (name, service) in &current.services {
        let is_changed = changes.contains_key(name);
        // A job may write a variable into a file, so it runs again if it can reach its dependencies.
        let runs = match service.is_job {
            true => is_changed && !service.policy.dependencies.iter().any(is_down),
            false => is_up(name),
        };
        let action = match (runs, is_changed) {
            (true, true) => Action::Run,
            (true, false) => Action::Keep,
            (false, true) if found.contains_key(name) => Action::Redefine,
            (false, _) => Action::Record,
        };
        plan.services.insert(name.clone(), ServicePlan { action, replicas: new_count(name) });
    }
    plan
}

/// Plans the return from the last release to its `fallback`.
///
/// No job is run again. A failed job is not removed either, so that its log can be read.
#[must_use]
pub fn way_back(application: &Application, fallback: &Release, before: &Before) -> Plan {
    let mut plan = Plan::default();
    let Some(attempt) = application.releases.last() else { return plan };

    let added = serving(attempt).filter(|name| !before.services.contains_key(*name));
    plan.removed.extend(added.cloned());
    // An incomplete earlier return may have left a renamed service behind. A database must not run
    // under both its names, so such a service is removed too.
    if let Some(current) = application.current_release().filter(|it| may_rename(it, fallback)) {
        let strays = history::added_since(current, fallback);
        plan.removed.extend(serving(current).filter(|name| strays.contains(*name)).cloned());
    }

    for name in serving(fallback) {
        if let Some(service) = service_return(application, attempt, fallback, before, name) {
            plan.removed.remove(name);
            plan.services.insert(name.clone(), service);
        }
    }
    plan
}

/// Plans the return of one service of `fallback` from the failed release `attempt`.
/// Returns `None` if the service is left untouched.
fn service_return(
    application: &Application,
    attempt: &Release,
    fallback: &Release,
    before: &Before,
    name: &str,
) -> Option<ServicePlan> {
    let wanted = &fallback.services[name];
    let replicas = before.replicas.get(name).copied().unwrap_or(wanted.replicas);
    let differs =
        |release: &Release| release.services.get(name).is_none_or(|it| !it.is_same(wanted));
    let may_differ = history::possibly_applied(application).iter().any(differs);
    let is_rescaled = attempt.services.get(name).is_some_and(|it| it.replicas != replicas);

    let lacks = |release: &Release| !release.services.contains_key(name);
    // An attempt that lacks the service may have started it under another name.
    let was_wanted = before.applied.contains(name) || lacks(attempt);

    let action = match before.services.get(name) {
        // The service was removed by a failed release, and not by a user.
        None if application.current_release().is_some_and(lacks) => Action::Run,
        None | Some(Presence::Completed) => return None,
        Some(Presence::Stopped) if was_wanted => Action::Run,
        Some(Presence::Stopped) if may_differ => Action::Redefine,
        Some(Presence::Stopped) => return None,
        Some(Presence::Up | Presence::Empty) if may_differ || is_rescaled => Action::Run,
        Some(Presence::Up | Presence::Empty) => Action::Keep,
    };
    Some(ServicePlan { action, replicas })
}

/// Returns the services that must not return until the removed services are gone. A removed
/// service may be the same database under another name.
#[must_use]
pub fn rivals_of_removed(plan: &Plan, attempt: &Release, fallback: &Release) -> BTreeSet<String> {
    let removed = plan.removed.iter().filter_map(|name| attempt.services.get(name));
    let taken = BTreeSet::from_iter(removed.flat_map(|it| &it.policy.storage));
    let is_rival = |name: &&String| {
        let storage = &fallback.services[*name].policy.storage;
        !attempt.services.contains_key(*name) || storage.iter().any(|it| taken.contains(it))
    };
    serving(fallback).filter(is_rival).cloned().collect()
}

/// Returns the names of the services that are no jobs.
fn serving(release: &Release) -> impl Iterator<Item = &String> {
    release.services.iter().filter(|(_, it)| !it.is_job).map(|(name, _)| name)
}

fn presences(findings: &Findings) -> BTreeMap<String, Presence> {
    let healths = healths(&findings.observation);
    let has_live_replica = |name: &String| {
        let mut instances = findings.observation[name].iter();
        instances.any(|it| matches!(it.health(), Health::Ready | Health::Starting))
    };
    let presence = |name: &String| match healths.get(name) {
        Some(Health::Ready | Health::Starting | Health::Crashing) => Presence::Up,
        // A service has the health of its worst replica, and a stopped one must not stop the others.
        Some(Health::Stopped) if has_live_replica(name) => Presence::Up,
        Some(Health::Stopped) => Presence::Stopped,
        Some(Health::Completed) => Presence::Completed,
        None => Presence::Empty,
    };
    findings.observation.keys().map(|name| (name.clone(), presence(name))).collect()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use isopod_app::{Outcome, ServiceSummary};

    use super::*;
    use isopod_app::verdict::{Instance, State};

    const RUNNING: Option<State> = Some(State::Running(Duration::MAX));
    const STOPPED: Option<State> = Some(State::Stopped(Some(0)));

    fn release(hash: &str, replicas: u32, outcome: Outcome) -> Release {
        let web =
            ServiceSummary { config_hash: hash.to_owned(), replicas, ..ServiceSummary::default() };
        Release { services: [("web".to_owned(), web)].into(), outcome, ..Release::default() }
    }

    /// Returns an application whose `web` is absent, or was scaled to three.
    fn findings(state: Option<State>) -> Findings {
        let mut findings = Findings::default();
        if let Some(state) = state {
            findings
                .observation
                .insert("web".to_owned(), vec![Instance { state, ..Instance::default() }; 3]);
            findings.replicas.insert("web".to_owned(), 3);
        }
        findings
    }

    fn describe(plan: &Plan) -> String {
        match plan.services.get("web") {
            Some(web) => format!("{:?} {}", web.action, web.replicas),
            None if plan.removed.contains("web") => "removed".to_owned(),
            None => "untouched".to_owned(),
        }
    }

    #[test]
    fn a_variable_undoes_no_scale_stop_or_removal() {
        for (state, recorded, change, expected) in [
            (RUNNING, 1, None, "Keep 3"),
            (RUNNING, 1, Some(None), "Run 3"),
            (RUNNING, 1, Some(Some(2)), "Run 2"),
            (STOPPED, 1, None, "Record 3"),
            (STOPPED, 1, Some(None), "Redefine 3"),
            (None, 1, Some(None), "Record 1"),
            (None, 0, Some(Some(2)), "Run 2"),
        ] {
            let changes = Changes::from_iter(change.map(|it| ("web".to_owned(), it)));
            let plan =
                revision(&release("old", recorded, Outcome::Good), &findings(state), &changes);
            assert_eq!(describe(&plan), expected);
        }
    }

    #[test]
    fn a_service_that_an_incomplete_return_has_left_renamed_gets_its_name_back() {
        let mut renamed = release("old", 1, Outcome::Failed);
        renamed.services = [("site".to_owned(), renamed.services["web"].clone())].into();
        let mut application = Application::new("shop");
        history::push(&mut application, release("old", 1, Outcome::Good));
        application.current = Some(history::push(&mut application, renamed.clone()));
        history::push(&mut application, renamed);

        let mut found = Findings::default();
        found.observation.insert("site".to_owned(), vec![Instance::default()]);
        let plan =
            way_back(&application, &application.releases[0], &Before::new(&found, BTreeSet::new()));
        assert_eq!(describe(&plan), "Run 1");
        assert_eq!(Vec::from_iter(plan.removed), ["site"]);
    }

    #[test]
    fn a_return_brings_back_what_the_release_found() {
        for (state, hash, replicas, is_applied, expected) in [
            (RUNNING, "new", 1, true, "Run 3"),
            (RUNNING, "old", 1, true, "Run 3"),
            (RUNNING, "old", 3, true, "Keep 3"),
            (STOPPED, "old", 3, true, "Run 3"),
            (STOPPED, "new", 3, false, "Redefine 3"),
            (STOPPED, "old", 3, false, "untouched"),
            (Some(State::Exited(0)), "new", 1, true, "untouched"),
            (None, "new", 1, true, "removed"),
        ] {
            let mut application = Application::new("shop");
            application.current =
                Some(history::push(&mut application, release("old", 1, Outcome::Good)));
            history::push(&mut application, release(hash, replicas, Outcome::Pending));

            let applied = BTreeSet::from_iter(is_applied.then(|| "web".to_owned()));
            let before = Before::new(&findings(state), applied);
            assert_eq!(
                describe(&way_back(&application, &application.releases[0], &before)),
                expected
            );
        }
    }

    #[test]
    fn one_stopped_replica_stops_no_other() {
        let mut found = findings(RUNNING);
        found.observation.get_mut("web").unwrap()[0].state = State::Stopped(Some(0));
        let changes = Changes::from([("web".to_owned(), None)]);
        let plan = revision(&release("old", 1, Outcome::Good), &found, &changes);
        assert_eq!(describe(&plan), "Run 3");
    }
}
