//! `env set` and `env unset`: a change of variables as a transaction on the release that runs.
//!
//! The change is journaled with its release, and stored only after that has succeeded. A value
//! that breaks the application is thus never kept, even if the client or the server dies meanwhile.

use std::collections::{BTreeMap, BTreeSet};

use isopod_app::{
    Application, Outcome, PREVIEW_INFIX, Release, Source, StoredVariables, Variable,
    VariableChanges, VariableUpdate, Variables,
};
use isopod_transaction::baseline::Findings;
use isopod_transaction::{history, plan};

use crate::begin::Proposal;
use crate::error::Error;
use crate::reverted::{self, keep_rollbacks};
use crate::revision::Revision;
use crate::site::{Event, Runtime, Store};

/// A client's project, which stands in for a source that the server lacks. An earlier isopod did
/// not store sources.
#[derive(Default)]
pub struct StandIn {
    /// Its files.
    pub source: Source,
    /// The hash of the definition that the runtime makes of each of its services.
    pub hashes: BTreeMap<String, String>,
}

/// Stores a change of variables, or plans the release that must succeed first.
///
/// # Errors
/// The change cannot be released without the project's other files, or the site was lost.
pub async fn plan_variables<R: Runtime>(
    site: &mut R,
    application: &Application,
    findings: &Findings,
    update: &VariableUpdate,
    stand_in: Option<StandIn>,
) -> Result<Option<Proposal<R::Model, R::Work>>, R::Error> {
    let mut variables = site.variables().await?;
    let changes = changes_to_make(&*site, application, update, &variables).await?;
    if changes.values.is_empty() {
        site.report(Event::Note("Nothing has changed."));
        return Ok(None);
    }
    check_size::<R>(&variables, &changes)?;
    let names = Vec::from_iter(changes.values.keys().map(String::as_str)).join(", ");

    let current = match application.current_release() {
        Some(current) if update.is_released() && current.is_kept => current,
        _ => {
            store_now(site, &changes).await?;
            site.report(Event::Note(&format!("Changed {names}, for the next deployment.")));
            return Ok(None);
        }
    };

    // A release that was left running may be migrating data, so its values must stay.
    let mut to_release = site.pending().await?.map(|pending| pending.changes).unwrap_or_default();
    to_release.values.extend(changes.values.clone());
    variables.change(to_release.clone());
    let wanted = variables.effective(site.inherited_variables().await?);
    // A preview is confined as a limited key is, even if the user has full access.
    let is_confined = update.is_limited || application.name.contains(PREVIEW_INFIX);

    let reverted = reverted::read(&*site, application).await?;
    let mut revisions = Vec::new();
    for (source, services) in sources_of(site, current, stand_in).await? {
        let values = keep_rollbacks(&reverted, &wanted, &to_release, &source.stored);
        let revision = Revision::new(source, services, &values, is_confined)?;
        for service in revision.with_other_builds() {
            let text = format!("the image of {service} gets the change with the next deployment");
            site.report(Event::Warning(&text));
        }
        revisions.push(revision);
    }
    if revisions.iter().all(|revision| revision.changed.is_empty()) {
        store_now(site, &changes).await?;
        site.report(Event::Note(&format!("Changed {names}, which changes no service.")));
        return Ok(None);
    }

    // Such a value would be stored or dropped by the verdict on other services.
    if let Some(name) = to_release.values.keys().find(|name| !changes.values.contains_key(*name)) {
        return Err(Error::StillPending(name.clone()).into());
    }

    let plan =
        plan::revision(current, findings, &revisions.iter().flat_map(Revision::changes).collect());
    let mut proposal = site.translate(application, current.number, &revisions, &plan).await?;
    for (name, summary) in &mut proposal.release.services {
        // A job that nothing waits for is known as one only from its exit in an earlier release.
        summary.is_job |= current.services.get(name).is_some_and(|it| it.is_job);
    }
    proposal.variables = Some(changes);
    proposal.deployments.extend(revisions.into_iter().map(Revision::into_deployment));
    Ok(Some(proposal))
}

/// Returns the images that a change of variables brings into an application.
#[must_use]
pub fn new_images(application: &Application, proposed: &Release) -> BTreeSet<String> {
    let images = |release: &Release| {
        BTreeSet::from_iter(release.services.values().map(|it| it.image.clone()))
    };
    &images(proposed) - &application.current_release().map(images).unwrap_or_default()
}

/// Returns the variables of each stored source of some releases.
pub(crate) async fn variables_of<S: Store>(
    store: &S,
    releases: Vec<&Release>,
) -> Result<Vec<StoredVariables>, S::Error> {
    let mut ids = BTreeSet::new();
    for release in releases {
        ids.extend(release.services.values().map(|service| &service.source_id));
    }

    let mut all = Vec::new();
    for id in ids {
        all.extend(find_source(store, id).await?.map(|source| source.stored));
    }
    Ok(all)
}

/// Checks an update against the stored and the pending variables, and returns its changes.
async fn changes_to_make<S: Store>(
    store: &S,
    application: &Application,
    update: &VariableUpdate,
    variables: &Variables,
) -> Result<VariableChanges, S::Error> {
    let stored = if update.changes.is_for_previews { &variables.previews } else { &variables.own };
    if update.keeps_values && !update.changes.is_for_previews {
        for name in update.changes.values.keys().filter(|name| !stored.contains_key(*name)) {
            check_unused(store, application, name).await?;
        }
    }

    let replaces_password = |(name, new): &(&String, &Option<Variable>)| {
        let old = stored.get(*name).filter(|old| old.is_password);
        old.zip(new.as_ref()).is_some_and(|(old, new)| old.value != new.value)
    };
    if update.keeps_passwords
        && let Some((name, _)) = update.changes.values.iter().find(replaces_password)
    {
        return Err(Error::IsPassword(name.clone()).into());
    }
    let requested = with_stored(update, stored);
    let Some(pending) = store.pending().await? else {
        // After a rollback or `--no-release`, the stored value is not the one that runs.
        let must_run = update.is_released() && !update.keeps_values;
        let current = application.current_release().filter(|_| must_run);
        let running = variables_of(store, Vec::from_iter(current)).await?;

        // A rollback may have brought back a variable that is no longer stored.
        let mut known = stored.clone();
        known.extend(running.iter().flat_map(|it| reverted::restored(application, it)));
        check_removals(&application.name, &requested, &known)?;
        return Ok(real_changes(requested, stored, &running));
    };

    // A release that was left running has values that are not stored, so even a request that equals
    // the stored state is a change. Only the removal of a name that is neither stored nor pending
    // is refused.
    let mut not_pending = requested.clone();
    not_pending.values.retain(|name, _| !pending.changes.values.contains_key(name));
    check_removals(&application.name, &not_pending, stored)?;
    Ok(requested)
}

/// Fails if the release that runs may have a value for a variable from its files or its shell. A
/// generated value in its place would lock the application out of its database.
async fn check_unused<S: Store>(
    store: &S,
    application: &Application,
    name: &str,
) -> Result<(), S::Error> {
    let mentions = |text: &String| {
        text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').any(|word| word == name)
    };
    // After `down` no release runs, and the data still has the password of the last one.
    let latest = application.current_release().or(application.releases.last());
    let services = latest.into_iter().flat_map(|it| it.services.values());

    for id in BTreeSet::from_iter(services.map(|service| &service.source_id)) {
        if find_source(store, id).await?.is_none_or(|source| source.texts.values().any(mentions)) {
            return Err(Error::MayHaveValue(name.to_owned()).into());
        }
    }
    Ok(())
}

/// Fails if the changes would make the variables larger than the store keeps. Shrinking always works.
fn check_size<S: Store>(variables: &Variables, changes: &VariableChanges) -> Result<(), Error> {
    let size = |variables: &Variables| {
        serde_json::to_vec(variables).expect("variables are plain data").len()
    };
    let mut changed = variables.clone();
    changed.change(changes.clone());

    let new_size = size(&changed);
    if new_size > S::VARIABLES_BYTES_MAX && new_size > size(variables) {
        return Err(Error::VariablesTooLarge(
            new_size.div_ceil(1024),
            S::VARIABLES_BYTES_MAX / 1024,
        ));
    }
    Ok(())
}

/// Stores changes at once. Pending changes to the same names are dropped, so that they cannot
/// overwrite the new values when their release succeeds.
async fn store_now<S: Store>(store: &mut S, changes: &VariableChanges) -> Result<(), S::Error> {
    if let Some(mut pending) = store.pending().await?
        && !changes.is_for_previews
    {
        pending.changes.values.retain(|name, _| !changes.values.contains_key(name));
        store.set_pending(Some(pending)).await?;
    }
    store.change_variables(changes).await
}

/// Returns the requested changes with what they keep of the stored variables: the mark of a password,
/// and the revision of a value that stays, since a new one would restart its services.
fn with_stored(update: &VariableUpdate, stored: &StoredVariables) -> VariableChanges {
    let mut changes = update.changes.clone();
    for (name, new) in &mut changes.values {
        let (Some(new), Some(old)) = (new, stored.get(name)) else { continue };
        let is_password = new.is_password || old.is_password;
        if update.keeps_values || new.value == old.value {
            new.clone_from(old);
        }
        new.is_password = is_password;
    }
    changes
}

/// Fails if the changes remove a variable that is not stored.
fn check_removals(
    application: &str,
    changes: &VariableChanges,
    stored: &StoredVariables,
) -> Result<(), Error> {
    for (name, value) in &changes.values {
        if value.is_none() && !stored.contains_key(name) {
            let (application, name) = (application.to_owned(), name.clone());
            return Err(Error::UnknownVariable { application, name });
        }
    }
    Ok(())
}

/// Leaves out the changes that would set a variable to what is stored and runs already.
fn real_changes(
    mut changes: VariableChanges,
    stored: &StoredVariables,
    running: &[StoredVariables],
) -> VariableChanges {
    changes.values.retain(|name, value| {
        running.iter().chain([stored]).any(|present| value.as_ref() != present.get(name))
    });
    changes
}

/// Returns the sources of a release, each with the services that it defines. There are several
/// after `up SERVICE` or `rollback SERVICE`.
async fn sources_of<S: Store>(
    store: &S,
    release: &Release,
    stand_in: Option<StandIn>,
) -> Result<Vec<(Source, BTreeSet<String>)>, S::Error> {
    let mut by_id = BTreeMap::<&str, BTreeSet<String>>::new();
    for (name, summary) in &release.services {
        by_id.entry(&summary.source_id).or_default().insert(name.clone());
    }

    let mut sources = Vec::new();
    let mut lacking = BTreeSet::new();
    for (id, services) in by_id {
        match find_source(store, id).await? {
            Some(source) => sources.push((source, services)),
            None => lacking.extend(services),
        }
    }

    // The client's project may stand in only if it defines those services exactly as they run.
    let StandIn { source, hashes } = stand_in.unwrap_or_default();
    let differs = |name: &&String| hashes.get(*name) != Some(&release.services[*name].config_hash);
    if let Some(service) = lacking.iter().find(differs) {
        return Err(Error::NoSource { service: service.clone() }.into());
    }
    if !lacking.is_empty() {
        sources.push((source, lacking));
    }
    Ok(sources)
}

/// Stores the pending changes if their release has succeeded, and drops them if it no longer can.
///
/// # Errors
/// The site was lost.
pub async fn settle_variables<S: Store>(
    store: &mut S,
    application: &Application,
) -> Result<(), S::Error> {
    let Some(pending) = store.pending().await? else { return Ok(()) };
    let release = application.releases.iter().find(|it| it.request_id == pending.request_id);
    let is_last = |release: &Release| release.number + 1 == history::next_number(application);

    match release {
        Some(release) if matches!(release.outcome, Outcome::Good | Outcome::Unchecked) => {
            // A change that can never be stored would otherwise fail every later command.
            if let Err(error) = store.change_variables(&pending.changes).await {
                let Err(limit) = check_size::<S>(&store.variables().await?, &pending.changes)
                else {
                    return Err(error);
                };
                tracing::warn!("dropping the variables of a release: {limit}");
            }
        }
        // The release is still under way.
        Some(release) if is_last(release) && application.transaction.is_some() => return Ok(()),
        // The release has failed but was left running with the new values, and may only be slow.
        Some(release) if is_last(release) && release.has_stayed => return Ok(()),
        _ => tracing::info!("dropping the variables of a release that has not succeeded"),
    }
    store.set_pending(None).await
}

/// Returns the variables that the application's next deployment gets.
pub(crate) async fn effective_variables<S: Store>(store: &S) -> Result<StoredVariables, S::Error> {
    Ok(store.variables().await?.effective(store.inherited_variables().await?))
}

/// Returns a source, if it is stored. In a release of an earlier isopod, the source ID is empty.
pub(crate) async fn find_source<S: Store>(store: &S, id: &str) -> Result<Option<Source>, S::Error> {
    if id.is_empty() { Ok(None) } else { store.source(id).await }
}
