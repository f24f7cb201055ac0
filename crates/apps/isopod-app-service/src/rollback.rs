//! Chooses the release that a rollback goes to, and keeps passwords with their data.
//!
//! A rollback brings back a release's variables. A database has its password in its data, though.
//! So a variable that is marked as one keeps its present value, unless the data returns too.
//! A key or token that was replaced is probably revoked, so it returns only if that is the whole rollback.

pub(crate) mod target;

use std::collections::{BTreeMap, BTreeSet};

use isopod_app::{
    Application, Outcome, Release, Source, StoredVariables, Variable, VariableChanges,
};
use isopod_compose::is_secret_variable;
use isopod_transaction::history;

use crate::begin::Proposal;
use crate::error::Error;
use crate::revision::Revision;
use crate::site::{Event, Runtime, Store};
use crate::variables::{effective_variables, find_source};

/// The request of `rollback`.
#[derive(Clone, Copy, Debug, Default)]
pub struct RollbackRequest<'a> {
    /// The release to return to. The default is the last good one that makes a difference.
    pub to: Option<u64>,
    /// The services that return, or none for all.
    pub services: &'a [String],
    /// Whether the data of that release is restored first.
    pub restores_data: bool,
}

/// A rollback, as far as it is the same on every runtime.
pub struct RollbackPlan<'a> {
    /// The release to return to.
    pub target: &'a Release,
    /// The changes that the runtime must make to its model, which give it the present passwords.
    pub revisions: Vec<Revision>,
    /// The changes that bring back the passwords of restored data.
    restored: Option<VariableChanges>,
}

impl RollbackPlan<'_> {
    /// Adds its sources and variables to the runtime's proposal.
    pub fn complete<Model, Work>(self, proposal: &mut Proposal<Model, Work>) {
        proposal.deployments.extend(self.revisions.into_iter().map(Revision::into_deployment));
        proposal.variables = self.restored;
    }
}

/// Plans a rollback.
///
/// # Errors
/// There is no release to return to, or the site was lost.
pub async fn plan_rollback<'a, R: Runtime>(
    site: &R,
    application: &'a Application,
    request: RollbackRequest<'_>,
) -> Result<RollbackPlan<'a>, R::Error> {
    let mut secrets = effective_variables(site).await?;
    secrets
        .retain(|name, variable| variable.is_password || is_secret_variable(name, &variable.value));
    let mut passwords = secrets.clone();
    passwords.retain(|_, variable| variable.is_password);

    let target = choose_target(site, application, request, &passwords).await?;
    if !target.late_failure.is_empty() {
        let Release { number, late_failure, .. } = target;
        site.report(Event::Warning(&format!("release {number} failed later: {late_failure}")));
    }
    let mut plan = RollbackPlan { target, revisions: Vec::new(), restored: None };
    let changes_more = match application.current_release() {
        Some(current) if secrets.len() > passwords.len() && !request.restores_data => {
            differs_beyond(site, [current, target], request.services, &secrets).await?
        }
        _ => false,
    };
    if !changes_more {
        secrets.clone_from(&passwords);
    }
    if secrets.is_empty() {
        return Ok(plan);
    }

    let mut sources = Vec::new();
    for (id, services) in returning(target, request.services) {
        match find_source(site, id).await? {
            Some(source) => sources.push((source, services)),
            None if passwords.is_empty() => {}
            None => warn_of_earlier(site, &services, "its files were not stored"),
        }
    }
    if request.restores_data {
        plan.restored = Some(earlier_passwords(&sources, &passwords));
        return Ok(plan);
    }

    for (source, services) in sources {
        let mut variables = source.stored.clone();
        variables.extend(passwords.clone());
        for (name, variable) in &mut variables {
            let Some(present) = secrets.get(name).filter(|it| it.value != variable.value) else {
                continue;
            };
            site.report(Event::Note(&format!("{name} is a secret, and keeps its present value.")));
            variable.clone_from(present);
        }
        if variables == source.stored {
            continue;
        }
        // A limited key may have stored a password, so none may grant a privilege.
        let is_confined = true;
        match Revision::new(source, services.clone(), &variables, is_confined) {
            Ok(revision) if revision.changed.is_empty() => {}
            // Nor may one choose an image, which could be another application's.
            Ok(revision) if revision.changed.iter().any(|it| revision.new_image(it).is_some()) => {
                warn_of_earlier(site, &services, "the present ones name another image");
            }
            Ok(revision) => plan.revisions.push(revision),
            Err(error) => {
                // The error's source is left out, because it may quote a password.
                tracing::info!(?services, "cannot keep the present passwords: {error}");
                warn_of_earlier(site, &services, "the present ones need a deployment");
            }
        }
    }
    Ok(plan)
}

/// Returns the number of the kept release that a rollback to release `number` applies: that release
/// itself, or a later one with the same services.
#[must_use]
pub fn kept_equivalent(application: &Application, number: u64) -> Option<u64> {
    history::rollback_target(application, Some(number), &[]).ok().map(|release| release.number)
}

/// Warns that services get the passwords of their release, and not the present ones.
fn warn_of_earlier<R: Runtime>(site: &R, services: &BTreeSet<String>, reason: &str) {
    let names = Vec::from_iter(services.iter().map(String::as_str)).join(", ");
    site.report(Event::Warning(&format!("the release gives {names} its own passwords: {reason}")));
}

/// Returns the changes that give the passwords their values in `sources`. A password that none of
/// the sources has keeps its present value.
fn earlier_passwords(
    sources: &[(Source, BTreeSet<String>)],
    passwords: &StoredVariables,
) -> VariableChanges {
    let mut changes = VariableChanges::default();
    for name in passwords.keys() {
        // After `up SERVICE` the sources may differ, and the newest value was the stored one.
        let values = sources.iter().filter_map(|(source, _)| source.stored.get(name));
        if let Some(earlier) = values.max_by_key(|variable| &variable.time) {
            let marked = Variable { is_password: true, ..earlier.clone() };
            changes.values.insert(name.clone(), Some(marked));
        }
    }
    changes
}

/// Returns the release to go back to. Unless the request names one, releases that differ from the
/// current release only in passwords are skipped, because a return to them would change nothing.
async fn choose_target<'a, S: Store>(
    store: &S,
    application: &'a Application,
    request: RollbackRequest<'_>,
    passwords: &StoredVariables,
) -> Result<&'a Release, S::Error> {
    // After a failure, the last good release is the target even if it runs already.
    let has_failed = application.releases.last().is_some_and(|it| it.outcome == Outcome::Failed);
    let must_differ = request.to.is_none() && !has_failed && !passwords.is_empty();

    let mut candidates = application.clone();
    loop {
        let target = history::rollback_target(&candidates, request.to, request.services);
        let number = target.map_err(Error::from)?.number;
        let target = application.release(number).expect("each candidate is one of the releases");

        let current = match application.current_release() {
            Some(current) if must_differ => current,
            _ => return Ok(target),
        };
        if differs_beyond(store, [current, target], request.services, passwords).await? {
            return Ok(target);
        }

        // With the present passwords it equals the current release, so the search goes on without it.
        for skipped in candidates.releases.iter_mut().filter(|it| it.number == number) {
            skipped.is_kept = false;
        }
    }
}

/// Reports whether two releases differ by more than the values of passwords.
async fn differs_beyond<S: Store>(
    store: &S,
    [one, other]: [&Release; 2],
    named: &[String],
    passwords: &StoredVariables,
) -> Result<bool, S::Error> {
    let without_passwords = async |id: &str| {
        let mut source = find_source(store, id).await?;
        if let Some(source) = &mut source {
            source.stored.retain(|name, _| !passwords.contains_key(name));
        }
        Ok::<_, S::Error>(source)
    };
    if one.copies != other.copies || !one.services.keys().eq(other.services.keys()) {
        return Ok(true);
    }

    // Both maps have the same keys, so their entries pair up.
    for ((name, service), counterpart) in one.services.iter().zip(other.services.values()) {
        if service.is_same(counterpart) || !is_selected(name, named) {
            continue;
        }
        let source = without_passwords(&service.source_id).await?;
        let has_same_source =
            source.is_some() && source == without_passwords(&counterpart.source_id).await?;
        let has_same_images = service.image_id == counterpart.image_id
            && service.mounted_image_ids == counterpart.mounted_image_ids;
        if !has_same_source || !has_same_images {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the services that a rollback starts, by the IDs of their sources. It runs no job.
fn returning<'a>(target: &'a Release, named: &[String]) -> BTreeMap<&'a str, BTreeSet<String>> {
    let mut by_id = BTreeMap::<&str, BTreeSet<String>>::new();
    for (name, service) in &target.services {
        if !service.is_job && is_selected(name, named) {
            by_id.entry(&service.source_id).or_default().insert(name.clone());
        }
    }
    by_id
}

fn is_selected(service: &String, named: &[String]) -> bool {
    named.is_empty() || named.contains(service)
}
