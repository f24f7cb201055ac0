//! The steps before a transaction: looking at the application, and journaling a release.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use isopod_app::{
    Application, Author, DataReturn, Origin, Outcome, PendingVariables, Release, ServiceSummary,
    Source, StoredVariables, VariableChanges,
};
use isopod_base::times::Timestamp;
use isopod_compose::{Kind, Project};
use isopod_transaction::baseline::{self, Findings};
use isopod_transaction::plan::{self, Before};
use isopod_transaction::{history, machine};

use crate::checkpoint;
use crate::error::Error;
use crate::faults::probe_within;
use crate::policy::policy;
use crate::reverted;
use crate::site::{Probe, Runtime, Store};
use crate::variables::{effective_variables, settle_variables};

/// The time for a route to answer before a release. A hotfix must not wait for a site that hangs.
const BASELINE_PROBE_TIMEOUT: Duration = Duration::from_secs(10);
/// The number of hexadecimal digits in the ID of a stored source.
const SOURCE_ID_LENGTH: usize = 16;

/// A release that is ready to begin.
pub struct Proposal<Model, Work> {
    /// Its entry in the history, with all services that it has.
    pub release: Release,
    /// The definitions of those services.
    pub model: Model,
    /// The runtime's instructions.
    pub work: Work,
    /// The services that it starts, or replaces if they differ.
    pub applied: BTreeSet<String>,
    /// The projects that define or redefine services. Any other service is as in an earlier release.
    pub deployments: Vec<Deployment>,
    /// `--wait-timeout`
    pub timeout_s: Option<u64>,
    /// The changes that are stored if it succeeds.
    pub variables: Option<VariableChanges>,
    /// The checkpoint to which the data returns first.
    pub data_return: Option<DataReturn>,
}

/// The sender of a command.
#[derive(Clone, Debug, Default)]
pub struct Requester {
    /// The ID by which the client finds its release.
    pub id: String,
    /// The person and the command.
    pub author: Author,
}

/// A project, as the origin of some of a release's services.
pub struct Deployment {
    /// The project.
    pub project: Project,
    /// The files and variables from which it was loaded.
    pub source: Option<Source>,
    /// The services of the release that this project defines.
    pub services: BTreeSet<String>,
}

/// Observes and probes the application, and judges a release whose outcome was still open.
///
/// # Errors
/// The site was lost.
pub async fn assess<R: Runtime>(
    site: &mut R,
    application: &mut Application,
) -> Result<Findings, R::Error> {
    let observation = site.observe().await?;
    let probes = observation
        .iter()
        .map(|(name, instances)| probe_within(&*site, name, instances, BASELINE_PROBE_TIMEOUT));
    let answers = join_all(probes).await;

    let mut unreachable = BTreeSet::new();
    let mut slow = BTreeSet::new();
    for (name, answer) in observation.keys().zip(answers) {
        match answer? {
            Some(Probe::Answers | Probe::Unknown(_)) => continue,
            Some(Probe::Fault(..)) => unreachable.insert(name.clone()),
            None => slow.insert(name.clone()),
        };
        tracing::debug!(service = name, "a service does not answer before the release");
    }

    let replicas = site.replicas().await?;
    let findings = Findings { observation, replicas, unreachable, slow };
    history::judge_current(application, &findings.healths());
    // A long migration outlasts the verification, and is recognized as a job only once it has exited.
    if R::TELLS_EXIT_FROM_STOP
        && let Some(last) = application.releases.last_mut().filter(|it| it.outcome == Outcome::Good)
    {
        history::note_jobs(last, &findings.healths());
    }
    settle_variables(site, application).await?;
    Ok(findings)
}

/// Stores all that a release needs, and opens its transaction in `application`. The release has
/// begun once the caller, or [`conclude`](crate::conclude), has saved that.
///
/// # Errors
/// The variables have changed since the proposal's project was loaded, or the site was lost.
pub async fn begin<R: Runtime>(
    site: &mut R,
    application: &mut Application,
    findings: &Findings,
    proposal: Proposal<R::Model, R::Work>,
    requester: Requester,
) -> Result<(), R::Error> {
    let Proposal {
        mut release,
        model,
        work,
        applied,
        deployments,
        timeout_s,
        variables,
        data_return,
    } = proposal;
    deployments.iter().try_for_each(check_environment)?;
    release.request_id = requester.id;
    release.author = Author { time: Timestamp::now().rfc3339(), ..requester.author };
    if variables.is_none() && release.origin == Origin::Up {
        check_variables(site, application, &deployments).await?;
    }
    if let Origin::Rollback(target) = release.origin {
        reverted::record(site, application, target).await?;
    }

    // A change of variables has deployments too, but they only reload the stored sources.
    let has_new_code = !deployments.is_empty() && variables.is_none();
    // Without new code, a release inherits the deployment ID and the commit of an earlier release.
    let base = match release.origin {
        // A checkpoint has brought them.
        Origin::Rollback(_) if data_return.is_some() => None,
        Origin::Rollback(number) => application.release(number),
        _ if has_new_code => None,
        _ => application.current_release(),
    };
    if let Some(base) = base {
        base.deployment().clone_into(&mut release.deployment_id);
        release.commit.clone_from(&base.commit);
    }
    let preferred = base.map(|it| it.number);
    if data_return.is_none() {
        describe(site, application, preferred, &mut release.services, deployments).await?;
    }

    let fallback = choose_fallback(application, findings);
    let mut baseline = baseline::take(application, findings, &release.services, &applied, fallback);
    baseline.timeout_s = timeout_s;
    // A return of the data takes its checkpoint later, once the services have stopped.
    if data_return.is_none() {
        release.checkpoint =
            checkpoint::before_release(site, application, &release, &baseline, &applied).await?;
    }

    let number = history::next_number(application);
    tracing::info!(release = number, origin = ?release.origin, fallback, "beginning a release");
    site.set_model(number, model)?;
    site.set_work(work)?;
    if let Some(changes) = variables {
        let request_id = release.request_id.clone();
        site.set_pending(Some(PendingVariables { request_id, changes })).await?;
    }
    if application.id.is_empty() {
        application.id = isopod_base::id::full();
    }
    machine::begin(application, release, fallback, baseline);

    let fallback = fallback.and_then(|number| application.release(number));
    let return_plan =
        fallback.map(|it| plan::way_back(application, it, &Before::new(findings, applied)));
    if let Some(open) = &mut application.transaction {
        open.return_plan = return_plan;
        open.data_return = data_return;
    }
    Ok(())
}

/// Fails if a service has a variable with which it could never start.
fn check_environment(Deployment { project, services, .. }: &Deployment) -> Result<(), Error> {
    /// `MAX_ARG_STRLEN` of execve(2). It counts the name, the `=` and the final NUL.
    const ENTRY_BYTES_MAX: usize = 128 << 10;

    for service in project.services.values().filter(|it| services.contains(&it.name)) {
        let Some(Kind::Map(entries)) = service.at("environment").map(|it| &it.kind) else {
            continue;
        };
        for (name, value) in entries {
            if name.len() + value.as_str().map_or(0, str::len) + 2 > ENTRY_BYTES_MAX {
                let service = service.name.clone();
                return Err(Error::VariableTooLong { service, name: name.clone() });
            }
        }
    }
    Ok(())
}

/// Returns the release to go back to if the next one fails.
fn choose_fallback(application: &Application, findings: &Findings) -> Option<u64> {
    // A return does not start services that a user has removed, so an application without any
    // instance has nothing to return to.
    if findings.observation.is_empty() {
        return None;
    }
    history::fallback(application, &findings.healths())
}

/// Fails if another command has changed the variables since a project was loaded. Releasing that
/// project would bring the old values back.
async fn check_variables<S: Store>(
    store: &S,
    application: &Application,
    deployments: &[Deployment],
) -> Result<(), S::Error> {
    for source in deployments.iter().filter_map(|deployment| deployment.source.as_ref()) {
        let present = effective_variables(store).await?;
        ensure_same_variables(&application.name, &source.stored, &present)?;
    }
    Ok(())
}

/// Fails unless two readings of an application's variables have the same names, revisions and values.
/// An earlier isopod drops `is_password`, so that is left out.
pub fn ensure_same_variables(
    application: &str,
    one: &StoredVariables,
    other: &StoredVariables,
) -> Result<(), Error> {
    let one = one.iter().map(|(name, it)| (name, &it.revision, &it.value));
    let other = other.iter().map(|(name, it)| (name, &it.revision, &it.value));
    if one.eq(other) { Ok(()) } else { Err(Error::VariablesChanged(application.to_owned())) }
}

/// Fills in the policy and the source ID of each service.
///
/// A service that one of `deployments` defines gets them from there. Any other service inherits
/// them from a kept release that has the same definition. The `preferred` release is searched
/// first, then the current release, then all others from the newest.
///
/// # Errors
/// The site was lost.
pub async fn describe<S: Store>(
    store: &mut S,
    application: &Application,
    preferred: Option<u64>,
    services: &mut BTreeMap<String, ServiceSummary>,
    deployments: Vec<Deployment>,
) -> Result<(), S::Error> {
    let favored_numbers = [preferred, application.current].into_iter().flatten();
    let favored = favored_numbers.filter_map(|number| application.release(number));
    let newest_first = application.releases.iter().rev();
    let earlier = Vec::from_iter(favored.chain(newest_first).filter(|it| it.is_kept));
    for (name, summary) in services.iter_mut() {
        let mut namesakes = earlier.iter().filter_map(|release| release.services.get(name));
        if let Some(known) = namesakes.find(|known| known.is_same(summary)) {
            summary.policy.clone_from(&known.policy);
            summary.source_id.clone_from(&known.source_id);
        }
    }

    for Deployment { project, source, services: names } in deployments {
        let source_id = match &source {
            Some(source) => keep_source(store, application, source).await?,
            None => None,
        };
        for (name, summary) in services.iter_mut().filter(|(name, _)| names.contains(*name)) {
            let Some(service) = project.service(name) else { continue };
            summary.policy = policy(&project, service);
            if let Some(id) = &source_id {
                summary.source_id.clone_from(id);
            }
        }
    }
    Ok(())
}

/// Stores a source unless the current release has it. Returns its ID, or `None` if the store
/// cannot keep it.
///
/// The ID is random. A hash in the record would let its readers test guesses at a password.
async fn keep_source<S: Store>(
    store: &mut S,
    application: &Application,
    source: &Source,
) -> Result<Option<String>, S::Error> {
    let services = application.current_release().into_iter().flat_map(|it| it.services.values());
    let known = BTreeSet::from_iter(services.map(|it| &it.source_id).filter(|id| !id.is_empty()));
    for id in known {
        if store.source(id).await?.as_ref() == Some(source) {
            return Ok(Some(id.clone()));
        }
    }

    let id = isopod_base::id::full()[..SOURCE_ID_LENGTH].to_owned();
    let is_stored = store.add_source(&id, source).await?;
    Ok(is_stored.then_some(id))
}
