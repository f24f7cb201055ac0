//! Looks at a release again after its commit, since a program may take a while to crash.
//!
//! A fault only marks the release. By then it has served visitors and written data, and the cause
//! may lie outside it, so the return is a person's decision.

use std::collections::BTreeSet;
use std::time::Duration;

use isopod_app::verdict::{Check, Health, Instance, State};
use isopod_app::{Application, Outcome, Release, ServiceKind};

use crate::conclude::without_checks;
use crate::faults::{ANSWER_TIMEOUT, probe_within};
use crate::site::{Probe, Runtime};

/// Sets `late_failure` on the release of a request if a service that the release has changed has
/// failed in the time `elapsed` since the commit.
///
/// Returns whether the release was marked, in which case the caller must save `application`.
/// Nothing changes on the site, so the caller needs the lock only to save a mark.
///
/// # Errors
/// The site was lost.
pub async fn review<R: Runtime>(
    site: &R,
    application: &mut Application,
    request_id: &str,
    elapsed: Duration,
) -> Result<bool, R::Error> {
    let Some(release) = application.release_to_review(request_id) else { return Ok(false) };
    let ran_before = |it: &&Release| it.number < release.number && it.outcome != Outcome::Failed;
    let previous = application.releases.iter().rfind(ran_before);
    let observation = site.observe().await?;

    let mut late_failure = None;
    for (name, service) in &release.services {
        let earlier = previous.and_then(|previous| previous.services.get(name));
        let is_unchanged = earlier.is_some_and(|earlier| earlier.is_same(service));
        if service.is_job || is_unchanged {
            continue;
        }
        let Some(instances) = observation.get(name) else { continue };

        let kind = service.policy.kind;
        let mut current = instances.iter().filter(|it| !it.is_outdated);
        let mut problem =
            current.find_map(|it| fault(it, kind, &application.recovered_runs, elapsed));
        if problem.is_none() {
            problem = route_fault(site, name, instances, elapsed).await?;
        }

        if let Some(problem) = problem {
            let seconds = elapsed.as_secs();
            late_failure = Some(format!("within {seconds} s, {name} {}", without_checks(&problem)));
            break;
        }
    }

    // Only the last release is ever reviewed.
    let (Some(late_failure), Some(release)) = (late_failure, application.releases.last_mut())
    else {
        return Ok(false);
    };
    release.late_failure = late_failure;
    Ok(true)
}

/// Probes the routes of a service whose instances have all been running for `elapsed`.
async fn route_fault<R: Runtime>(
    site: &R,
    service: &str,
    instances: &[Instance],
    elapsed: Duration,
) -> Result<Option<String>, R::Error> {
    // An instance that a user has restarted since may not listen yet.
    let has_lasted = |it: &Instance| {
        it.health() == Health::Ready && matches!(it.state, State::Running(age) if age >= elapsed)
    };
    if !instances.iter().all(has_lasted) {
        return Ok(None);
    }

    Ok(match probe_within(site, service, instances, ANSWER_TIMEOUT).await? {
        Some(Probe::Fault(_, problem)) => Some(problem),
        // A page that is only slow fails no release.
        Some(Probe::Answers | Probe::Unknown(_)) | None => None,
    })
}

/// Returns the problem of an instance. A restart within the time `elapsed` may count as one.
fn fault(
    instance: &Instance,
    kind: ServiceKind,
    recovered_runs: &BTreeSet<String>,
    elapsed: Duration,
) -> Option<String> {
    let is_new_run = matches!(instance.state, State::Running(age) if age < elapsed);
    if is_new_run && instance.restarts > 0 {
        // A worker without a health check may exit on purpose, for its restart policy to repeat it.
        let runs_for_good = kind == ServiceKind::Server || instance.check != Check::Absent;
        return runs_for_good.then(|| "exited and was restarted".to_owned());
    }

    instance.fault(kind, recovered_runs)
}
