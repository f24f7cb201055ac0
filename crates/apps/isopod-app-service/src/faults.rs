//! The verdict of a release on what runs now, for `isopod status`.

use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;

use futures_util::future::{Either, select, try_join_all};
use isopod_app::verdict::{Health, Instance, State};
use isopod_app::{Application, ServiceKind};

use crate::conclude::without_checks;
use crate::site::{Probe, Runtime};

/// The time for a route to answer. A monitor asks every minute, and cannot wait as a release does.
pub(crate) const ANSWER_TIMEOUT: Duration = Duration::from_secs(8);

/// Returns the problem of each service that is meant to run for good, or `None` if it works. One
/// that is stopped or still starts is left out, and so are all while a release is under way.
///
/// It changes nothing on the site, and needs no lock.
///
/// # Errors
/// The site was lost.
pub async fn faults<R: Runtime>(
    site: &R,
    application: &Application,
) -> Result<BTreeMap<String, Option<String>>, R::Error> {
    if application.transaction.is_some() {
        return Ok(BTreeMap::new());
    }
    let Some(release) = application.current_release() else { return Ok(BTreeMap::new()) };
    let observation = site.observe().await?;

    let mut faults = BTreeMap::new();
    let mut working = Vec::new();
    for (name, instances) in &observation {
        let kind = match release.services.get(name).map(|service| service.policy.kind) {
            Some(kind @ (ServiceKind::Server | ServiceKind::Worker)) => kind,
            Some(ServiceKind::Job | ServiceKind::Schedule) | None => continue,
        };
        let is_undecided =
            |it: &Instance| matches!(it.health(), Health::Starting | Health::Stopped);

        match instances.iter().find_map(|it| it.fault(kind, &application.recovered_runs)) {
            Some(problem) => {
                faults.insert(name.clone(), Some(without_checks(&problem).to_owned()));
            }
            None if instances.iter().any(is_undecided) => {}
            None => working.push((name, instances)),
        }
    }

    let probes = working.iter().map(|(name, all)| probe_within(site, name, all, ANSWER_TIMEOUT));
    let problems = try_join_all(probes).await?.into_iter().map(|probe| match probe {
        None => Some(format!("does not answer within {} s", ANSWER_TIMEOUT.as_secs())),
        Some(Probe::Fault(_, problem)) => Some(problem),
        Some(Probe::Answers | Probe::Unknown(_)) => None,
    });
    faults.extend(working.into_iter().map(|(name, _)| name.clone()).zip(problems));
    Ok(faults)
}

/// Asks a service's routes once. Returns `None` if they take too long.
pub(crate) async fn probe_within<R: Runtime>(
    site: &R,
    service: &str,
    instances: &[Instance],
    timeout: Duration,
) -> Result<Option<Probe>, R::Error> {
    if !instances.iter().any(|instance| matches!(instance.state, State::Running(_))) {
        return Ok(Some(Probe::Answers));
    }

    let probe = pin!(site.probe(service, instances));
    match select(probe, pin!(site.sleep(timeout))).await {
        Either::Left((probed, _)) => probed.map(Some),
        Either::Right(_) => Ok(None),
    }
}
