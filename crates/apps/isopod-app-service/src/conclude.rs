//! Runs an open transaction to its end: saves the record, performs a phase, and repeats.

mod reinstate;

use std::collections::BTreeSet;

use isopod_app::verdict::{Health, Instance, Observation, RECOVERY_TIME, healths};
use isopod_app::{
    Application, Baseline, Phase, Plan, Release, Scrutiny, ServiceBaseline, Transaction,
};
use isopod_transaction::machine::{self, Next, Remains, Return, Verdict};
use isopod_transaction::plan::{self, Before};
use isopod_transaction::{baseline, history, summary};

use crate::conclusion::Conclusion;
use crate::secrets::conceal;
use crate::site::{Event, Guidance, Runtime};
use crate::variables::settle_variables;
use crate::verify::{Outcome, POLL_INTERVAL, Watch};

const GIVEN_UP: &str = "it was interrupted three times";
/// The cause of a failure after `rollback --cancel`.
pub const CANCELED: &str = "the release was canceled";

/// The failure of a release.
struct Failure {
    cause: String,
    /// Whether a return would repair none of the services that have failed.
    is_return_futile: bool,
}

/// Runs the record's transaction to its end. Returns `None` if none is open.
///
/// Unless `is_verified` is set, the release succeeds once it is applied, without a wait for its
/// services to work.
///
/// # Errors
/// The site was lost. The transaction then stays open.
pub async fn conclude<R: Runtime>(
    site: &mut R,
    application: &mut Application,
    is_verified: bool,
) -> Result<Option<Conclusion>, R::Error> {
    let Some(release) = application.releases.last() else { return Ok(None) };
    // After an interruption, only the record has the cause.
    let mut conclusion = Conclusion::new(release);
    conclusion.changes_variables =
        site.pending().await?.is_some_and(|it| it.request_id == release.request_id);

    conclusion.verdict = loop {
        let Some(next) = machine::start(application) else { return Ok(None) };
        site.save(application).await?;
        tracing::info!(?next, "beginning a phase");

        let result = match next {
            Next::Perform(Phase::Apply) => apply(site, application, is_verified).await?,
            Next::Perform(Phase::Verify) => verify(site, application).await?,
            Next::GiveUp(Phase::Apply | Phase::Verify) => Err(Failure::from(GIVEN_UP.to_owned())),
            Next::Perform(Phase::Revert) | Next::GiveUp(Phase::Revert) => {
                let (result, cause) = match next {
                    Next::Perform(_) => undo(site, application).await?,
                    Next::GiveUp(_) => (Return::Incomplete, GIVEN_UP.to_owned()),
                };
                conclusion.return_cause = conceal(&*site, application, cause).await;
                keep_spared_definitions(site, application)?;
                break machine::end_return(application, result).unwrap_or(Verdict::Failed);
            }
        };

        let verdict = match result {
            Ok(()) => machine::succeed(application, is_verified),
            Err(failure) => {
                tracing::warn!(?next, "the phase has failed: {}", without_checks(&failure.cause));
                let remains = remains(site, application, &failure, &mut conclusion).await?;
                conclusion.cause = conceal(&*site, application, failure.cause).await;
                machine::fail(application, &conclusion.cause, remains)
            }
        };
        if let Some(verdict) = verdict {
            break verdict;
        }
    };

    record_end(site, application, &mut conclusion).await?;
    Ok(Some(conclusion))
}

/// Stores the verdict of a transaction, and stores or drops the variables that have waited for it.
async fn record_end<R: Runtime>(
    site: &mut R,
    application: &mut Application,
    conclusion: &mut Conclusion,
) -> Result<(), R::Error> {
    if let Verdict::Committed(committed) = conclusion.verdict {
        // A release that has merged with its predecessor may still have new values of secrets.
        if committed != conclusion.number {
            site.set_model(committed, site.model(conclusion.number)?)?;
        }
        site.commit(application);
    }

    // After a partial return all services may work, which says nothing of the new values.
    if let Verdict::Returned { spared, .. } = &conclusion.verdict
        && site.pending().await?.is_some()
    {
        for name in spared {
            let text = format!(
                "service {name} runs with variables that are not stored: repeat `isopod env` before the next `up`"
            );
            site.report(Event::Warning(&text));
        }
        site.set_pending(None).await?;
    }

    conclusion.unused_copies = history::expire(application);
    site.save(application).await?;
    settle_variables(site, application).await
}

async fn apply<R: Runtime>(
    site: &mut R,
    application: &Application,
    is_verified: bool,
) -> Result<Result<(), Failure>, R::Error> {
    let (release, open) = open_transaction(application);
    let baseline = baseline_of(release, open);
    let mut guidance = guidance::<R>(release, open, &baseline);
    if guidance.is_resumed && open.baseline.is_some() {
        guidance.finished = baseline::finished_jobs(application, &baseline, &site.observe().await?);
    }

    let mut result = site.apply(application, &guidance).await?;
    if result.is_ok() && !is_verified {
        result = site.complete(application).await?;
    }
    Ok(result.map_err(Failure::from))
}

async fn verify<R: Runtime>(
    site: &mut R,
    application: &mut Application,
) -> Result<Result<(), Failure>, R::Error> {
    let (release, open) = open_transaction(application);
    let baseline = baseline_of(release, open);
    let mut services = with_scrutiny(&baseline, &[Scrutiny::Required, Scrutiny::Attempted]);
    if open.baseline.is_none() {
        // An earlier isopod did not record which services it meant to start, so only the services
        // that have been started are verified.
        let healths = healths(&site.observe().await?);
        services.retain(|name| healths.get(name).is_some_and(|it| *it != Health::Stopped));
    }

    let patience = baseline::patience(release, &baseline, open.fallback.is_some(), R::LIMITS);
    let watched = services.clone();
    let watch = Watch { release, baseline: &baseline, patience, services, is_new: true };
    let observation = match watch.run(site).await? {
        Outcome::Works(observation) => observation,
        Outcome::Failed(cause) => return Ok(Err(cause.into())),
        Outcome::FailedBeyondReturn(cause) => {
            return Ok(Err(Failure { cause, is_return_futile: true }));
        }
        Outcome::Canceled => return Ok(Err(CANCELED.to_owned().into())),
    };

    for name in with_scrutiny(&baseline, &[Scrutiny::Excused]) {
        let text =
            format!("service {name} was failing before this release, and does not count in it");
        site.report(Event::Warning(&text));
    }

    // These runs have passed despite earlier restarts, so later checks must not call them a crash loop.
    let verified = watched.iter().filter_map(|name| observation.get(name)).flatten();
    let recovered = verified.filter(|instance| instance.may_be_looping());
    application.recovered_runs = recovered.map(|instance| instance.run.clone()).collect();

    if let Some(release) = application.releases.last_mut() {
        // A service that the release has not started may have been stopped from outside.
        let mut healths = healths(&observation);
        healths.retain(|name, _| watched.contains(name));
        history::note_jobs(release, &healths);
    }
    Ok(site.complete(application).await?.map_err(Failure::from))
}

/// Decides which part of a failed release is left running.
async fn remains<R: Runtime>(
    site: &R,
    application: &Application,
    failure: &Failure,
    conclusion: &mut Conclusion,
) -> Result<Remains, R::Error> {
    let (release, open) = open_transaction(application);
    // A user who cancels a release wants all of it to return.
    let may_stay = open.fallback.is_some() && !site.is_canceled(&release.request_id).await;
    let baseline = match &open.baseline {
        Some(baseline) if may_stay => baseline,
        _ => return Ok(Remains::Services(BTreeSet::new())),
    };

    // Instances that write data are judged only once they have settled. An instance that is about
    // to crash is not worth sparing, but one that has just restarted may have begun to migrate.
    let holders = changed_data_holders(baseline);
    let fallback = open.fallback.and_then(|number| application.release(number));
    let mut renamed = fallback.map(|it| baseline::renamed_holders(release, it)).unwrap_or_default();
    let observation = observe_settled(site, &(&renamed | &holders)).await?;
    conclusion.spared = baseline::spared(release, baseline, &observation);

    // The fallback knows a renamed service only by its former name. While that service stays, no
    // part of the fallback would work, so the whole release is left running.
    renamed.retain(|name| observation.get(name).into_iter().flatten().any(Instance::runs_steadily));
    conclusion.spared.extend(renamed.iter().cloned());
    if failure.is_return_futile || !renamed.is_empty() {
        return Ok(Remains::Whole);
    }

    let staying =
        &conclusion.spared | &baseline::attempted_repairs(release, baseline, &observation);
    // An added service may be a returning one under a new name, and both must not run on one volume.
    if may_rename(application) {
        return Ok(Remains::Services(staying));
    }
    let needed = baseline::with_added_dependencies(release, baseline, &observation, staying);
    Ok(Remains::Services(needed))
}

/// Returns the services that the release changes and that write data.
fn changed_data_holders(baseline: &Baseline) -> BTreeSet<String> {
    let holders = baseline.services.iter().filter(|(_, it)| it.is_changed && it.writes_data);
    holders.map(|(name, _)| name.clone()).collect()
}

/// Reports whether the open release may have renamed a service. Without a fallback to compare it
/// with, that cannot be ruled out.
fn may_rename(application: &Application) -> bool {
    let (release, open) = open_transaction(application);
    let fallback = open.fallback.and_then(|number| application.release(number));
    fallback.is_none_or(|fallback| baseline::may_rename(release, fallback))
}

/// Observes the application once each instance of `services` runs steadily, or does not run.
async fn observe_settled<R: Runtime>(
    site: &R,
    services: &BTreeSet<String>,
) -> Result<Observation, R::Error> {
    let deadline = site.now() + RECOVERY_TIME;
    loop {
        let is_late = site.now() >= deadline;
        let observation = site.observe().await?;
        let mut instances = services.iter().filter_map(|name| observation.get(name)).flatten();
        if !instances.any(Instance::is_young) || is_late {
            return Ok(observation);
        }
        site.sleep(POLL_INTERVAL).await;
    }
}

/// Returns to the fallback, apart from the services that turn out to need the failed release.
/// The text is the cause of a failure, and empty after a success.
async fn undo<R: Runtime>(
    site: &mut R,
    application: &mut Application,
) -> Result<(Return, String), R::Error> {
    let (failed, open) = open_transaction(application);
    if let Some(to) = open.fallback {
        site.report(Event::Returning { from: failed.number, to });
    }

    let attempt = site.observe().await?;
    let (result, cause) = revert(site, application).await?;
    if result != Return::Broken || may_rename(application) {
        return Ok((result, cause));
    }
    let Some(reinstated) = reinstate::reinstate(site, application, &attempt).await? else {
        return Ok((result, cause));
    };

    if let Some(open) = &mut application.transaction {
        open.spared.extend(reinstated);
    }
    site.save(application).await?;
    // The second pass reverts the reinstated services that did not come up, and verifies all
    // services that are not spared.
    revert(site, application).await
}

/// Returns to the fallback, and verifies that. The text is the cause of a failure.
async fn revert<R: Runtime>(
    site: &mut R,
    application: &Application,
) -> Result<(Return, String), R::Error> {
    let (failed, open) = open_transaction(application);
    let Some(fallback) = open.fallback.and_then(|number| application.release(number)) else {
        return Ok((Return::Incomplete, "its record is gone".to_owned()));
    };

    // The user's --wait-timeout may be the very cause of the failure.
    let baseline = Baseline { timeout_s: None, ..baseline_of(failed, open) };
    let mut guidance = Guidance {
        is_resumed: true,
        is_undone_on_failure: false,
        outlasts_failures: true,
        ..guidance::<R>(fallback, open, &baseline)
    };
    let plan = return_plan(&*site, application, fallback, open);

    // Added services are removed first: a renamed service has the ports and volumes of its former self.
    let removal = site.remove(&plan.removed).await?;
    if removal.is_err() {
        guidance.finished = plan::rivals_of_removed(&plan, failed, fallback);
    }
    if let Err(cause) = site.revert(fallback.number, &plan, &guidance).await?.and(removal) {
        return Ok((Return::Incomplete, cause));
    }

    let services = services_to_verify(fallback, open, &site.observe().await?);
    for name in guidance.broken.iter().filter(|name| fallback.services.contains_key(*name)) {
        let text =
            format!("service {name} was failing before this release, and is not checked again");
        site.report(Event::Warning(&text));
    }
    let has_fallback = true;
    let patience = baseline::patience(fallback, &baseline, has_fallback, R::LIMITS);
    let watch = Watch { release: fallback, baseline: &baseline, patience, services, is_new: false };
    Ok(match watch.run(site).await? {
        Outcome::Works(_) => (Return::Works, String::new()),
        Outcome::Failed(cause) | Outcome::FailedBeyondReturn(cause) => (Return::Broken, cause),
        Outcome::Canceled => (Return::Broken, CANCELED.to_owned()),
    })
}

/// Returns the plan for the return to `fallback`, without the services that are spared.
fn return_plan<R: Runtime>(
    site: &R,
    application: &Application,
    fallback: &Release,
    open: &Transaction,
) -> Plan {
    let mut plan = match &open.return_plan {
        Some(plan) => plan.clone(),
        None => {
            let before = Before::recall(fallback, open.baseline.as_ref(), site.earlier_journal());
            plan::way_back(application, fallback, &before)
        }
    };
    plan.removed.retain(|name| !open.spared.contains(name));
    plan.services.retain(|name, _| !open.spared.contains(name));
    plan
}

/// Returns the services that must work after a return: those that had containers before the
/// release, and had neither failed nor ended.
fn services_to_verify(
    fallback: &Release,
    open: &Transaction,
    observation: &Observation,
) -> BTreeSet<String> {
    let healths = healths(observation);
    let must_work =
        |name: &String| match open.baseline.as_ref().and_then(|it| it.services.get(name)) {
            Some(before) => {
                before.scrutiny == Scrutiny::Required
                    && !before.runs.is_empty()
                    && !before.has_completed
            }
            None => healths.get(name).is_some_and(|health| *health != Health::Stopped),
        };
    let is_serving = |name: &String| !fallback.services[name].is_job && !open.spared.contains(name);

    fallback.services.keys().filter(|name| is_serving(name) && must_work(name)).cloned().collect()
}

/// Makes the failed release's model describe what runs after a return that has spared services.
fn keep_spared_definitions<R: Runtime>(
    site: &mut R,
    application: &Application,
) -> Result<(), R::Error> {
    let (failed, open) = open_transaction(application);
    let Some(fallback) = open.fallback else { return Ok(()) };
    if open.spared.is_empty() {
        return Ok(());
    }

    let mixed = R::mix(site.model(fallback)?, &site.model(failed.number)?, &open.spared);
    site.set_model(failed.number, mixed)
}

/// Returns the runtime's guidance for applying `release` in the open transaction.
fn guidance<R: Runtime>(release: &Release, open: &Transaction, baseline: &Baseline) -> Guidance {
    let has_fallback = open.fallback.is_some();
    let patience = baseline::patience_while_applying(release, baseline, has_fallback, R::LIMITS);
    Guidance {
        is_resumed: open.attempts > 1,
        is_undone_on_failure: has_fallback,
        outlasts_failures: false,
        timeout: patience.values().map(|it| it.starting).max(),
        policies: release
            .services
            .iter()
            .map(|(name, it)| (name.clone(), it.policy.clone()))
            .collect(),
        patience,
        finished: BTreeSet::new(),
        broken: with_scrutiny(baseline, &[Scrutiny::Attempted, Scrutiny::Excused]),
    }
}

/// Returns the transaction's baseline. An earlier isopod stored none, and then every service counts
/// as changed.
fn baseline_of(release: &Release, open: &Transaction) -> Baseline {
    open.baseline.clone().unwrap_or_else(|| {
        let new = ServiceBaseline { is_changed: true, ..ServiceBaseline::default() };
        let services = release.services.keys().map(|name| (name.clone(), new.clone()));
        Baseline { services: services.collect(), timeout_s: None }
    })
}

fn with_scrutiny(baseline: &Baseline, kinds: &[Scrutiny]) -> BTreeSet<String> {
    let services = baseline.services.iter().filter(|(_, it)| kinds.contains(&it.scrutiny));
    services.map(|(name, _)| name.clone()).collect()
}

/// Returns the release that is under way, and its journal.
fn open_transaction(application: &Application) -> (&Release, &Transaction) {
    let both = application.releases.last().zip(application.transaction.as_ref());
    both.expect("a phase is performed only while its transaction is open")
}

/// Returns a failure's cause for a log: without the output of containers and their health checks.
#[must_use]
pub fn without_checks(cause: &str) -> &str {
    let summary = summary(cause);
    summary.split_once(" (last health check").map_or(summary, |(before, _)| before)
}

impl From<String> for Failure {
    fn from(cause: String) -> Self {
        Self { cause, is_return_futile: false }
    }
}

#[cfg(test)]
mod tests {
    use super::without_checks;

    #[test]
    fn no_output_of_a_container_is_logged() {
        let checked = "web is unhealthy (last health check exited with 1: password=x)";
        assert_eq!(without_checks(checked), "web is unhealthy");
        assert_eq!(
            without_checks("web has exited. Its last output:\npassword=x"),
            "web has exited"
        );
    }
}
