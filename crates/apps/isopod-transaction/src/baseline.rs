//! Compares a release with what ran before it: which services count in its verdict, how long each
//! may take, and which ones a return must leave alone.
//!
//! A *return* takes a failed release back to its *fallback*, an earlier release. A *bystander* is an
//! unchanged service of a release that changes others.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use isopod_app::{
    Application, Baseline, OnFailure, Origin, Outcome, Patience, Release, Scrutiny,
    ServiceBaseline, ServiceKind, ServiceSummary,
};

use isopod_app::verdict::{CRASH_LOOP_RESTARTS, Health, Instance, Observation, State, healths};

/// The time for a service that shows neither success nor failure.
const DEFAULT_PATIENCE: Duration = Duration::from_secs(60);
/// The time to answer its routes for a service whose health check has passed.
const PATIENCE_WHEN_HEALTHY: Duration = Duration::from_secs(10);
/// The time to recover for a crashing service that may be waiting for another new service.
const CRASH_PATIENCE_IN_COMPANY: Duration = Duration::from_secs(20);
/// The time to recover for a crashing service that has nothing to wait for.
const CRASH_PATIENCE_ALONE: Duration = Duration::from_secs(5);

/// The application as a command finds it.
#[derive(Clone, Debug, Default)]
pub struct Findings {
    /// Its instances.
    pub observation: Observation,
    /// The number of replicas of each service, where the runtime has one. Scaling is no release.
    pub replicas: BTreeMap<String, u32>,
    /// The services that run, and do not answer their routes.
    pub unreachable: BTreeSet<String>,
    /// The services whose routes had not answered when the wait ended. They may hang, or only be slow.
    pub slow: BTreeSet<String>,
}

/// The limits that depend on how a runtime reports health.
#[derive(Clone, Copy, Debug)]
pub struct RuntimeLimits {
    /// See [`Patience::starting`].
    pub starting: Duration,
    /// See [`Patience::unhealthy`]. It is zero if the health check has its own retries.
    pub unhealthy: Duration,
    /// The least time for which a service may be unhealthy while a release is applied. It matters
    /// if the runtime cannot tell "starting" from "unhealthy".
    pub first_check: Duration,
    /// The time for which a new service may keep restarting while a first release is applied.
    pub first_start: Duration,
    /// The times of a crashing instance's first restarts, if they are seconds apart.
    pub restart_times: &'static [Duration],
}

/// The evidence that a service was broken before a release.
enum Trouble {
    Absent,
    /// Its routes were slow, or it is a worker that has a fault but is not crashing now.
    Suspected,
    /// It is crashing, or does not answer its routes.
    Certain,
}

impl RuntimeLimits {
    /// Returns the number of restarts that a crashing service gets within the time `crashing`.
    fn restarts(&self, crashing: Duration) -> u32 {
        if self.restart_times.is_empty() {
            return CRASH_LOOP_RESTARTS;
        }

        // A dependency may have come up since the last restart, so a waiting service gets one more.
        let may_be_waiting = crashing > CRASH_PATIENCE_ALONE;
        let in_time: u32 = self.restart_times.iter().map(|it| u32::from(*it <= crashing)).sum();
        in_time + u32::from(may_be_waiting)
    }
}

impl Findings {
    /// Returns the state of each service. One that does not answer its routes may be slow, so it
    /// counts as starting.
    #[must_use]
    pub fn healths(&self) -> BTreeMap<String, Health> {
        let mut all = healths(&self.observation);
        for (name, health) in &mut all {
            if self.unreachable.contains(name) || self.slow.contains(name) {
                *health = Health::Starting.max(*health);
            }
        }
        all
    }

    fn instances(&self, service: &str) -> &[Instance] {
        self.observation.get(service).map_or(&[][..], Vec::as_slice)
    }
}

/// Returns the baseline of a release that has these `services`, and starts the `applied` ones.
#[must_use]
pub fn take(
    application: &Application,
    findings: &Findings,
    services: &BTreeMap<String, ServiceSummary>,
    applied: &BTreeSet<String>,
    fallback: Option<u64>,
) -> Baseline {
    let healths = healths(&findings.observation);
    let has_same_definition = |release: &Release, name: &String| {
        release.services.get(name).is_some_and(|known| known.is_same(&services[name]))
    };
    let is_changed = |name: &String| {
        application.current_release().is_none_or(|it| !has_same_definition(it, name))
    };
    // An `up` that changes nothing only asks whether the application works, so it has no bystanders.
    let changes_something = services.keys().any(is_changed);
    // A return to any other release than the present one may well repair a broken service.
    let returns_to_present = fallback.is_some() && fallback == application.current;

    let mut baseline = Baseline::default();
    for (name, service) in services {
        let is_bystander = !is_changed(name) && changes_something;
        let is_broken = match trouble(application, findings, name, service) {
            Trouble::Certain => true,
            // A suspicion is enough to excuse a bystander. A changed service still counts as
            // working, so that its failure causes a return.
            Trouble::Suspected => is_bystander,
            Trouble::Absent => false,
        };
        let is_applied = applied.contains(name);
        let has_worked = || {
            application
                .releases
                .iter()
                .any(|it| it.outcome == Outcome::Good && has_same_definition(it, name))
        };

        // A running job does not count: a canceled release may have left it, and it may never end.
        let is_serving = healths.get(name) == Some(&Health::Ready) && !service.is_job;

        let scrutiny = match is_broken {
            false if is_applied || is_serving => Scrutiny::Required,
            false => Scrutiny::Ignored,
            true if !is_applied => Scrutiny::Excused,
            // A job that has failed before is run again, and its dependents need it.
            true if service.is_job => Scrutiny::Required,
            true if is_bystander && has_worked() => Scrutiny::Excused,
            true if returns_to_present => Scrutiny::Attempted,
            true => Scrutiny::Required,
        };

        let instances = findings.instances(name);
        let before = ServiceBaseline {
            scrutiny,
            is_changed: is_changed(name),
            writes_data: instances.iter().any(|it| it.writes_data),
            has_completed: healths.get(name) == Some(&Health::Completed),
            runs: instances.iter().map(|it| (it.id.clone(), it.run.clone())).collect(),
        };
        baseline.services.insert(name.clone(), before);
    }
    baseline
}

/// Judges a service by what was found before the release.
fn trouble(
    application: &Application,
    findings: &Findings,
    name: &str,
    new: &ServiceSummary,
) -> Trouble {
    // The instances were made from the current definition, if there is one.
    let current = application.current_release().and_then(|it| it.services.get(name));
    let kind = current.unwrap_or(new).policy.kind;

    let instances = findings.instances(name);
    let has_fault = |it: &Instance| it.fault(kind, &application.recovered_runs).is_some();
    let is_crashing =
        |it: &Instance| it.health() == Health::Crashing && (has_fault(it) || it.is_young());
    let is_faulty_worker = kind == ServiceKind::Worker && instances.iter().any(has_fault);

    if instances.iter().any(is_crashing) || findings.unreachable.contains(name) {
        Trouble::Certain
    } else if findings.slow.contains(name) || is_faulty_worker {
        Trouble::Suspected
    } else {
        Trouble::Absent
    }
}

/// Returns the time that each service of a release gets.
///
/// `--wait-timeout` replaces the defaults, and a service's `monitor` extends either.
#[must_use]
pub fn patience(
    release: &Release,
    baseline: &Baseline,
    has_fallback: bool,
    limits: RuntimeLimits,
) -> BTreeMap<String, Patience> {
    let timeout = baseline.timeout_s.map(Duration::from_secs);
    let of = |name: &String, service: &ServiceSummary| {
        let own = Duration::from_secs(service.policy.patience_s);
        let limit = |default: Duration| timeout.unwrap_or(default).max(own);
        // `monitor` is time for a migration, and a program that keeps exiting migrates nothing.
        let crashing = timeout.unwrap_or(crash_patience(release, baseline, name, has_fallback));

        // Many images report "unhealthy", or an error page, while they migrate their data.
        let is_migrating = may_migrate(release, baseline, name)
            || service.policy.dependencies.iter().any(|it| may_migrate(release, baseline, it));
        // Giving up on a fix early would only bring back the broken service.
        let is_repair = baseline
            .services
            .get(name)
            .is_some_and(|it| it.is_changed && it.scrutiny == Scrutiny::Attempted);
        let may_be_slow = is_migrating || is_repair;

        Patience {
            starting: limit(limits.starting),
            unhealthy: limit(if may_be_slow { DEFAULT_PATIENCE } else { limits.unhealthy }),
            crashing,
            restarts: limits.restarts(crashing),
            silent: limit(DEFAULT_PATIENCE),
            unreachable: limit(if may_be_slow { DEFAULT_PATIENCE } else { PATIENCE_WHEN_HEALTHY }),
        }
    };
    release.services.iter().map(|(name, service)| (name.clone(), of(name, service))).collect()
}

/// Returns the default time to recover for a service of `release` that crashes. It may be waiting
/// for another service by restarting.
fn crash_patience(
    release: &Release,
    baseline: &Baseline,
    name: &str,
    has_fallback: bool,
) -> Duration {
    let is_new = |other: &String| baseline.services.get(other).is_some_and(|it| it.is_changed);
    let may_wait_for = |other: &String| {
        other.as_str() != name
            && is_new(other)
            && release.services[other].policy.kind != ServiceKind::Job
    };

    if release.services[name].policy.dependencies.iter().any(is_new) {
        DEFAULT_PATIENCE
    } else if !has_fallback || release.services.keys().any(may_wait_for) {
        CRASH_PATIENCE_IN_COMPANY
    } else {
        // No service that it could wait for has changed, and the site is down while it crashes.
        CRASH_PATIENCE_ALONE
    }
}

/// Reports whether a service may migrate its own data, or that of a dependency, when it starts.
fn may_migrate(release: &Release, baseline: &Baseline, name: &str) -> bool {
    let Some(before) = baseline.services.get(name) else { return false };
    // A job has ended before its dependents start.
    let is_job = |other: &str| release.services.get(other).is_some_and(|it| it.is_job);
    let is_database = |other: &String| {
        baseline.services.get(other).is_some_and(|it| it.writes_data) && !is_job(other.as_str())
    };
    let uses_database =
        release.services.get(name).is_some_and(|it| it.policy.dependencies.iter().any(is_database));

    // A service that was broken before may still be in a migration that an earlier release began.
    let is_first_start = before.is_changed || before.scrutiny == Scrutiny::Attempted;
    is_first_start && (before.writes_data || uses_database) && !is_job(name)
}

/// Returns the time that each service gets before its release is verified.
#[must_use]
pub fn patience_while_applying(
    release: &Release,
    baseline: &Baseline,
    has_fallback: bool,
    limits: RuntimeLimits,
) -> BTreeMap<String, Patience> {
    let mut all = patience(release, baseline, has_fallback, limits);
    for (name, patience) in &mut all {
        patience.unhealthy = patience.unhealthy.max(limits.first_check);

        // With nothing to return to, giving up early gains nothing, and a new service may wait long
        // for its database by restarting.
        let has_predecessor = release.origin == Origin::Up
            && baseline.services.get(name).is_some_and(|it| it.is_changed && !it.runs.is_empty());
        if !has_predecessor && !has_fallback {
            patience.crashing = patience.crashing.max(limits.first_start);
            patience.restarts = limits.restarts(patience.crashing);
        }
    }
    all
}

/// Returns the services of a failed release that its return must leave alone.
///
/// A new instance that runs on its predecessor's data may be migrating that data. Killing it could
/// damage the data, and the old image may refuse what the new one has written.
#[must_use]
pub fn spared(
    release: &Release,
    baseline: &Baseline,
    observation: &Observation,
) -> BTreeSet<String> {
    let is_spared = |name: &String, service: &ServiceSummary| {
        let (Some(before), Some(instances)) = (baseline.services.get(name), observation.get(name))
        else {
            return false;
        };
        if !before.is_changed || before.runs.is_empty() || service.is_job {
            return false;
        }

        let is_new = |instance: &Instance| !before.runs.contains_key(&instance.id);
        match service.policy.on_failure {
            OnFailure::Return => false,
            OnFailure::Stay => is_replaced(before, instances),
            OnFailure::SpareData => {
                let has_data = |it: &Instance| it.writes_data && it.runs_steadily();
                // While a predecessor is there, the data has not been given up.
                before.writes_data && instances.iter().all(is_new) && instances.iter().any(has_data)
            }
        }
    };
    let services = release.services.iter();
    services.filter(|(name, it)| is_spared(name, it)).map(|(name, _)| name.clone()).collect()
}

/// Returns the services that were broken before a release has replaced them. Their return would
/// repair nothing, and might undo a fix because another service has failed.
#[must_use]
pub fn attempted_repairs(
    release: &Release,
    baseline: &Baseline,
    observation: &Observation,
) -> BTreeSet<String> {
    let is_repair = |name: &String, before: &ServiceBaseline| {
        let policy = release.services.get(name).map(|it| it.policy.on_failure);
        before.scrutiny == Scrutiny::Attempted
            && before.is_changed
            && policy != Some(OnFailure::Return)
            && observation.get(name).is_some_and(|instances| is_replaced(before, instances))
    };
    let services = baseline.services.iter();
    services.filter(|(name, it)| is_repair(name, it)).map(|(name, _)| name.clone()).collect()
}

/// Reports whether a service has only new instances, and none of them was left unstarted.
fn is_replaced(before: &ServiceBaseline, instances: &[Instance]) -> bool {
    let is_successor =
        |it: &Instance| !before.runs.contains_key(&it.id) && it.state != State::Stopped(None);
    !instances.is_empty() && instances.iter().all(is_successor)
}

/// Reports whether a release drops a service or a dependency of its `fallback`. An added service may
/// then be the dropped one under another name, and the two must never run on one volume.
#[must_use]
pub fn may_rename(release: &Release, fallback: &Release) -> bool {
    let is_serving = |name: &&String| fallback.services.get(*name).is_some_and(|it| !it.is_job);
    fallback.services.iter().any(|(name, old)| {
        let Some(new) = release.services.get(name) else { return true };
        old.policy
            .dependencies
            .iter()
            .filter(is_serving)
            .any(|it| !new.policy.dependencies.contains(it))
    })
}

/// Returns the added services that have taken over the data of one that the release has removed.
#[must_use]
pub fn renamed_holders(release: &Release, fallback: &Release) -> BTreeSet<String> {
    let removed =
        fallback.services.iter().filter(|(name, _)| !release.services.contains_key(*name));
    let given_up = BTreeSet::from_iter(removed.flat_map(|(_, it)| &it.policy.storage));

    let is_successor = |name: &String, service: &ServiceSummary| {
        !fallback.services.contains_key(name)
            && !service.is_job
            && service.policy.on_failure != OnFailure::Return
            && service.policy.storage.iter().any(|it| given_up.contains(it))
    };
    let services = release.services.iter();
    services.filter(|(name, it)| is_successor(name, it)).map(|(name, _)| name.clone()).collect()
}

/// Returns the services `staying` on a failed release, together with the newly added services that
/// they may need, which the return would otherwise remove. The caller has ruled out [`may_rename`].
#[must_use]
pub fn with_added_dependencies(
    release: &Release,
    baseline: &Baseline,
    observation: &Observation,
    mut staying: BTreeSet<String>,
) -> BTreeSet<String> {
    let is_added = |name: &&String| {
        baseline.services.get(*name).is_some_and(|it| it.is_changed && it.runs.is_empty())
            && release.services.get(*name).is_some_and(|it| !it.is_job)
    };

    let mut unvisited = Vec::from_iter(staying.iter().cloned());
    while let Some(name) = unvisited.pop() {
        let Some(service) = release.services.get(&name) else { continue };
        for dependency in service.policy.dependencies.iter().filter(is_added) {
            if staying.insert(dependency.clone()) {
                unvisited.push(dependency.clone());
            }
        }
    }

    // Many Compose files lack `depends_on`, so any added service that runs may be needed.
    if !staying.is_empty() {
        let mut returning = baseline.services.iter().filter(|(name, _)| !staying.contains(*name));
        let returns_data = returning.any(|(_, it)| it.is_changed && it.writes_data);
        let may_stay = |name: &&String| runs_harmlessly(release, observation, name, returns_data);
        staying.extend(release.services.keys().filter(is_added).filter(may_stay).cloned());
    }
    staying
}

/// Reports whether a service runs, and cannot have taken over a port, a domain or a volume that a
/// returning service must get back. `returns_data` says whether any returning service writes data.
fn runs_harmlessly(
    release: &Release,
    observation: &Observation,
    name: &str,
    returns_data: bool,
) -> bool {
    let is_harmless =
        |it: &Instance| matches!(it.state, State::Running(_)) && !(it.writes_data && returns_data);
    let policy = &release.services[name].policy;
    policy.kind == ServiceKind::Worker
        && !policy.uses_host_network
        && observation.get(name).is_some_and(|all| all.iter().all(is_harmless))
}

/// Returns the jobs that an interrupted attempt at a release has run to their end.
#[must_use]
pub fn finished_jobs(
    application: &Application,
    baseline: &Baseline,
    observation: &Observation,
) -> BTreeSet<String> {
    // Exit code 0 alone proves nothing, since a server that a shutdown has stopped may have it too.
    // So the service must be a job in this release or the one before.
    let is_job = |name: &String| {
        let mut latest_first = application.releases.iter().rev().take(2);
        latest_first.any(|release| release.services.get(name).is_some_and(|it| it.is_job))
    };
    // An init service that nobody awaits is recorded as a job only after its first release.
    let is_init = |name: &String| {
        let Some(release) = application.releases.last() else { return false };
        let Some(before) = baseline.services.get(name) else { return false };
        (before.has_completed || before.runs.is_empty())
            && release.services.get(name).is_some_and(|it| it.policy.kind == ServiceKind::Worker)
            && release.services.values().all(|it| !it.policy.dependencies.contains(name))
    };
    let has_finished = |name: &String, instances: &[Instance]| {
        let Some(before) = baseline.services.get(name) else { return false };
        let is_done = |it: &Instance| {
            it.state == State::Exited(0) && before.runs.get(&it.id) != Some(&it.run)
        };
        !instances.is_empty() && instances.iter().all(is_done)
    };

    let finished = observation
        .iter()
        .filter(|(name, all)| (is_job(name) || is_init(name)) && has_finished(name, all));
    finished.map(|(name, _)| name.clone()).collect()
}
