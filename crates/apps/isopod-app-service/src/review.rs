//! Looks at a release again after its commit, since a program may take a while to crash.
//!
//! A fault only marks the release. By then it has served visitors and written data, and the cause
//! may lie outside it, so the return is a person's decision.

use std::collections::BTreeSet;
use std::time::Duration;

use isopod_app::{Application, Outcome, Release, ServiceKind};
use isopod_transaction::verdict::{Check, Instance, State};

use crate::conclude::without_checks;
use crate::site::Runtime;

/// Marks the release of a request in `application` if a service that it has changed has failed in
/// the time `elapsed` since its commit. Returns whether it has, and the record is then to be saved.
///
/// It changes nothing on the site, so a first look needs no lock.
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

    let late_failure = release.services.iter().find_map(|(name, service)| {
        let earlier = previous.and_then(|previous| previous.services.get(name));
        if service.is_job || earlier.is_some_and(|earlier| earlier.is_same(service)) {
            return None;
        }
        let mut instances = observation.get(name)?.iter().filter(|it| !it.is_outdated);
        let kind = service.policy.kind;
        let problem =
            instances.find_map(|it| fault(it, kind, &application.recovered_runs, elapsed))?;
        Some(format!("within {} s, {name} {}", elapsed.as_secs(), without_checks(&problem)))
    });

    let (Some(late_failure), Some(release)) = (late_failure, application.releases.last_mut())
    else {
        return Ok(false);
    };
    release.late_failure = late_failure;
    Ok(true)
}

fn fault(
    instance: &Instance,
    kind: ServiceKind,
    recovered_runs: &BTreeSet<String>,
    elapsed: Duration,
) -> Option<String> {
    let is_new_run = matches!(instance.state, State::Running(age) if age < elapsed);
    if is_new_run && instance.restarts > 0 {
        // For any other, the restart policy may only repeat a command that succeeds.
        let runs_for_good = kind == ServiceKind::Server || instance.check != Check::Absent;
        return runs_for_good.then(|| "exited and was restarted".to_owned());
    }

    instance.fault(kind, recovered_runs)
}
