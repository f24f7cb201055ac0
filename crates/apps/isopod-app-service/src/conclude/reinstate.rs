//! Gives a service its new definition again if it ran with that, and does not work after the return.
//!
//! This is the fate of a program that migrates another service's database at its start: it has no
//! volume by which to spare it, and its earlier version refuses the new tables. Without any return,
//! as under Docker Compose, it would serve.

use std::collections::BTreeSet;

use isopod_app::{Application, Baseline, OnFailure};
use isopod_transaction::baseline;
use isopod_transaction::verdict::{Health, Instance, Observation, State};

use super::{baseline_of, guidance, parts};
use crate::site::{Event, Guidance, Probe, Runtime};
use crate::verify::{Outcome, Watch};

/// Starts those services again, and returns the ones that the return must now leave alone.
/// `attempt` is the state before the return. Returns `None` if nothing was touched.
pub(super) async fn reinstate<R: Runtime>(
    site: &mut R,
    application: &Application,
    attempt: &Observation,
) -> Result<Option<BTreeSet<String>>, R::Error> {
    let (failed, open) = parts(application);
    // The user's --wait-timeout may have cut the migration short.
    let baseline = Baseline { timeout_s: None, ..baseline_of(failed, open) };
    let returned = site.observe().await?;

    let mut victims = BTreeSet::new();
    for (name, service) in &failed.services {
        let may_stay = !service.is_job && service.policy.on_failure != OnFailure::Return;
        let has_run = only_in(attempt, &returned, name).any(is_running);
        if may_stay && has_run && is_broken(site, name, &returned).await? {
            victims.insert(name.clone());
        }
    }
    if victims.is_empty() || site.is_canceled(&failed.request_id).await {
        return Ok(None);
    }

    for name in &victims {
        let number = failed.number;
        let text =
            format!("service {name} fails after its return, and gets release {number} again");
        site.report(Event::Warning(&text));
    }
    let needed = baseline::with_added_dependencies(failed, &baseline, attempt, victims.clone());
    let others = failed.services.keys().filter(|name| !needed.contains(*name));
    let guidance =
        Guidance { finished: others.cloned().collect(), ..guidance::<R>(failed, open, &baseline) };
    // Some of them may come up although another fails, and each is judged below.
    if let Err(cause) = site.apply(application, &guidance).await? {
        site.report(Event::Warning(&cause));
    }

    let mut staying = BTreeSet::new();
    for name in victims {
        let services = BTreeSet::from([name.clone()]);
        let patience = baseline::patience(failed, &baseline, true, R::LIMITS);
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
