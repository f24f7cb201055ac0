//! Puts a service back on the failed release if the return to the fallback has broken it.
//!
//! Take a web service that migrates the database of another service when it starts. The web service
//! has no volume, so the return does not spare it, and its old version then refuses the new tables.
//! Under Docker Compose, which never returns, the new version would have kept serving.

use std::collections::BTreeSet;

use isopod_app::verdict::{Health, Instance, Observation, State};
use isopod_app::{Application, Baseline, OnFailure, Release};
use isopod_transaction::baseline;

use super::{baseline_of, guidance, open_transaction};
use crate::site::{Event, Guidance, Probe, Runtime};
use crate::verify::{Outcome, Watch};

/// Applies the failed release again to the services that the return has broken.
///
/// `attempt` is the observation from before the return. Returns the services that must now stay on
/// the failed release, or `None` if nothing was touched.
pub(super) async fn reinstate<R: Runtime>(
    site: &mut R,
    application: &Application,
    attempt: &Observation,
) -> Result<Option<BTreeSet<String>>, R::Error> {
    let (failed, open) = open_transaction(application);
    // The user's --wait-timeout may have cut the migration short.
    let baseline = Baseline { timeout_s: None, ..baseline_of(failed, open) };
    let returned = site.observe().await?;

    let casualties = broken_by_return(&*site, failed, attempt, &returned).await?;
    if casualties.is_empty() || site.is_canceled(&failed.request_id).await {
        return Ok(None);
    }

    for name in &casualties {
        let number = failed.number;
        let text =
            format!("service {name} fails after its return, and gets release {number} again");
        site.report(Event::Warning(&text));
    }
    let needed = baseline::with_added_dependencies(failed, &baseline, attempt, casualties.clone());
    let others = failed.services.keys().filter(|name| !needed.contains(*name));
    let guidance =
        Guidance { finished: others.cloned().collect(), ..guidance::<R>(failed, open, &baseline) };
    // Some of them may come up although another fails, and each is judged below.
    if let Err(cause) = site.apply(application, &guidance).await? {
        site.report(Event::Warning(&cause));
    }

    let mut staying = BTreeSet::new();
    for name in casualties {
        let services = BTreeSet::from([name.clone()]);
        let has_fallback = true;
        let patience = baseline::patience(failed, &baseline, has_fallback, R::LIMITS);
        let watch =
            Watch { release: failed, baseline: &baseline, patience, services, is_new: false };
        let works = matches!(watch.run(site).await?, Outcome::Works(_));

        let stays = |it: &Instance| works || may_be_migrating(it);
        if only_in(&site.observe().await?, &returned, &name).any(stays) {
            staying.insert(name);
        }
    }
    Ok(Some(baseline::with_added_dependencies(failed, &baseline, attempt, staying)))
}

/// Returns the services that ran on the `failed` release and are broken since the return, except
/// for jobs and for services whose policy demands a return.
async fn broken_by_return<R: Runtime>(
    site: &R,
    failed: &Release,
    attempt: &Observation,
    returned: &Observation,
) -> Result<BTreeSet<String>, R::Error> {
    let mut broken = BTreeSet::new();
    for (name, service) in &failed.services {
        let may_stay = !service.is_job && service.policy.on_failure != OnFailure::Return;
        let has_run = only_in(attempt, returned, name).any(is_running);
        if may_stay && has_run && is_broken(site, name, returned).await? {
            broken.insert(name.clone());
        }
    }
    Ok(broken)
}

/// Returns a service's up-to-date instances that are in `observation` but not in `other`.
fn only_in<'a>(
    observation: &'a Observation,
    other: &'a Observation,
    service: &'a str,
) -> impl Iterator<Item = &'a Instance> {
    let current = move |observation: &'a Observation| {
        observation.get(service).into_iter().flatten().filter(|it| !it.is_outdated)
    };
    current(observation).filter(move |instance| current(other).all(|it| it.id != instance.id))
}

/// Reports whether an instance has settled on data that it can write, so that stopping it is unsafe.
fn may_be_migrating(instance: &Instance) -> bool {
    instance.writes_data && instance.runs_steadily() && !instance.is_young()
}

fn is_running(instance: &Instance) -> bool {
    matches!(instance.state, State::Running(_))
}

async fn is_broken<R: Runtime>(
    site: &R,
    service: &str,
    observation: &Observation,
) -> Result<bool, R::Error> {
    let Some(instances) = observation.get(service) else { return Ok(false) };
    if instances.iter().any(|it| !it.is_outdated && it.health() == Health::Crashing) {
        return Ok(true);
    }
    Ok(matches!(site.probe(service, instances).await?, Probe::Fault(..)))
}
