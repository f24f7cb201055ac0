//! Keeps a change of one variable from undoing the rollback of another.
//!
//! A rollback changes what runs, and leaves the stored variables for the next deployment. So they
//! differ from the running ones, as they also do after `--no-release`. The next `env set` releases
//! only the changes that were stored after the rollback.

use isopod_app::{Application, Outcome, Reverted, StoredVariables, VariableChanges};

use crate::site::{Event, Runtime, Store};
use crate::variables::{effective_variables, variables_of};

/// Records the state of the stored variables at a rollback to the release `target`.
pub(crate) async fn record<R: Runtime>(
    site: &R,
    application: &mut Application,
    target: u64,
) -> Result<(), R::Error> {
    let stored = effective_variables(site).await?;
    application.reverted.values = stored.values().map(|it| it.revision.clone()).collect();

    // The running release counts too, because the rollback may fail or cover only some services.
    let releases = application.release(target).into_iter().chain(application.current_release());
    let Ok(released) = variables_of(site, Vec::from_iter(releases)).await else {
        // A rollback needs no source, and must work when little else does.
        let text = "the release's files cannot be read, so the next `env set` may remove variables";
        site.report(Event::Warning(text));
        return Ok(());
    };
    let removed = released.iter().flatten().filter(|(name, _)| !stored.contains_key(*name));
    application.reverted.removals = removed.map(|(_, it)| it.revision.clone()).collect();
    Ok(())
}

/// Returns what [`record`] has noted. An earlier isopod noted nothing, so the values of the kept
/// releases are added: if one is stored and does not run, a rollback has taken it back.
pub(crate) async fn read<S: Store>(
    store: &S,
    application: &Application,
) -> Result<Reverted, S::Error> {
    let good = application.releases.iter().filter(|it| it.is_kept && it.outcome == Outcome::Good);
    let released = variables_of(store, Vec::from_iter(good)).await?;
    let revisions = released.iter().flat_map(|it| it.values()).map(|it| it.revision.clone());

    let mut reverted = application.reverted.clone();
    reverted.values.extend(revisions);
    Ok(reverted)
}

/// Returns the `wanted` variables, but keeps the `running` value of each that a rollback has taken
/// back and that is not among the `changes`. A password belongs to the data, and is never taken back.
pub(crate) fn keep_rollbacks(
    reverted: &Reverted,
    wanted: &StoredVariables,
    changes: &VariableChanges,
    running: &StoredVariables,
) -> StoredVariables {
    let mut values = wanted.clone();
    for name in wanted.keys().chain(running.keys()) {
        let is_reverted = match (wanted.get(name), running.get(name)) {
            (Some(stored), _) => !stored.is_password && reverted.values.contains(&stored.revision),
            (None, removed) => removed.is_some_and(|it| reverted.removals.contains(&it.revision)),
        };
        if !is_reverted || changes.values.contains_key(name) {
            continue;
        }

        match running.get(name) {
            Some(value) => values.insert(name.clone(), value.clone()),
            None => values.remove(name),
        };
    }
    values
}

/// Returns the `running` variables whose removal a rollback has taken back.
pub(crate) fn restored(application: &Application, running: &StoredVariables) -> StoredVariables {
    let mut variables = running.clone();
    variables.retain(|_, it| application.reverted.removals.contains(&it.revision));
    variables
}
