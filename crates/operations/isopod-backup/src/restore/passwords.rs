//! Sets an application's passwords back to the values that its restored data expects.
//!
//! This is needed when a restore replaces the data but keeps the present release. The change is made
//! like an `env set`, which takes the application's lock, so the caller must not hold that lock.

use anyhow::{Context, Result};
use isopod_app_api::{Change, Request, Scope, SetVariables};
use isopod_app_cluster::backups::SavedRecord;
use isopod_app_cluster::{Address, Deployed, Reach};
use isopod_client::api::apps::{self, VariableChanges, VariableUpdate};

use super::Session;
use super::selection::Selection;
use crate::cluster::{ADMIN_KUBECONFIG, Cluster};
use crate::engine::Engine;
use crate::manifest::{Outcome, Owner};
use crate::output::{note, warn};

impl Session<'_> {
    /// Reads the record that the saved engine had of a project.
    pub(super) fn engine_record(&self, project: &str) -> Result<SavedRecord> {
        self.manifest.engine_record(self.reader, project)
    }

    /// Returns whether none of the data of an engine's project was left out.
    pub(super) fn has_all_data(&self, project: &str) -> bool {
        let volumes = self.manifest.projects.get(project).into_iter().flat_map(|it| &it.volumes);
        let volumes = Vec::from_iter(volumes.map(|name| format!("volume/{name}")));
        let all = self.manifest.data.iter().chain(&self.manifest.unsaved);
        let mut own = all.filter(|data| match &data.owner {
            Owner::Host { projects } => projects.iter().any(|it| it == project),
            _ => volumes.contains(&data.name()),
        });
        own.all(|data| data.outcome == Outcome::Saved)
    }
}

/// Restores the passwords of the engine's applications whose data was restored without their
/// records, as with `--volume` or `--keep-containers`.
///
/// `whole` has the manifest before the selection narrowed it. `has_failed` tells whether a part of
/// the restore has failed, in which case the passwords stay.
pub(super) fn follow_data(
    whole: &Session<'_>,
    selection: &Selection,
    has_failed: bool,
) -> Result<()> {
    let engine = whole.engine;
    for (name, project) in &whole.manifest.projects {
        let is_selected = selection.is_everything() || selection.projects.contains(name);
        let is_restored = |volume| selection.volumes.contains(volume);
        // Without `--keep-containers`, a selected project has got its saved record and passwords.
        let is_concerned = if is_selected {
            whole.options.keeps_containers
        } else {
            project.volumes.iter().any(is_restored)
        };
        if !is_concerned {
            continue;
        }

        let saved = whole.engine_record(name)?;
        let present = engine.run(engine.client.apps().find(name))?;
        if !matches!(present, apps::Lookup::Known(record) if record.place == apps::Place::Engine) {
            continue;
        }
        let has_binds = saved.application.inventory.binds.iter().any(|bind| bind.is_writable);
        let covers_all_data = project.volumes.iter().all(is_restored) && !has_binds;
        if is_selected || covers_all_data {
            restore_on_engine(whole, name, &saved, !has_failed && whole.has_all_data(name))?;
            continue;
        }

        // Only some of the data was restored, and nothing says which part holds a password.
        for variable in changes_on_engine(engine, name, &saved)?.values.keys() {
            warn(format!(
                "the password {variable} has changed since this backup; if the restored volume has it, \
                 `isopod restore --project {name}` returns both"
            ));
        }
    }
    Ok(())
}

pub(super) fn restore_on_engine(
    session: &Session<'_>,
    project: &str,
    saved: &SavedRecord,
    has_all_data: bool,
) -> Result<()> {
    let engine = session.engine;
    apply(changes_on_engine(engine, project, saved)?, has_all_data, |update| {
        let values = update.changes.values.into_iter();
        let terms = SetVariables {
            values: values.map(|(name, variable)| (name, variable.map(|it| it.value))).collect(),
            password: true,
            no_release: update.is_deferred,
            ..SetVariables::default()
        };
        if let Some(operation) = &session.settings.operation {
            return operation.set_variables(terms);
        }
        let request = Request {
            scope: Scope { cluster: Some(false), ..Scope::default() },
            author: apps::author("restore").name,
            ..Request::new(project, Change::SetVariables(terms.into()))
        };
        let verdict = engine.run(engine.site().change(&request, |_| {}))?;
        verdict.problem.map_or(Ok(()), |problem| Err(problem.into()))
    })
}

pub(super) fn restore_on_cluster(
    cluster: &Cluster,
    project: &str,
    namespace: &str,
    saved: &SavedRecord,
    has_all_data: bool,
) -> Result<()> {
    let kubeconfig = cluster.data_dir.join(ADMIN_KUBECONFIG).display().to_string();
    let address = Address {
        kubeconfig: Some(kubeconfig),
        namespace: Some(namespace.to_owned()),
        ..Address::default()
    };
    let deployed = cluster.run(Deployed::find(address, Reach::Named, project, &[]))?;
    let deployed = deployed.context("the cluster does not answer")?;

    let changes = saved.password_changes(&cluster.run(deployed.variables())?);
    apply(changes, has_all_data, |update| cluster.run(deployed.change_variables(&update)))
}

fn changes_on_engine(
    engine: &Engine,
    project: &str,
    saved: &SavedRecord,
) -> Result<VariableChanges> {
    let present = engine.run(engine.client.apps().variables(project))?;
    Ok(saved.password_changes(&present.unwrap_or_default()))
}

/// Submits the changed passwords, or only warns if some of the data was not restored.
fn apply(
    changes: VariableChanges,
    has_all_data: bool,
    submit: impl Fn(VariableUpdate) -> Result<()>,
) -> Result<()> {
    if changes.values.is_empty() {
        return Ok(());
    }
    let names = Vec::from_iter(changes.values.keys().cloned()).join(", ");
    if !has_all_data {
        warn(format!(
            "not all data was restored, so these passwords keep their newer values: {names}"
        ));
        return Ok(());
    }
    note(format!("Returning to the passwords of the restored data: {names}"));

    let update = VariableUpdate { changes, ..VariableUpdate::default() };
    let Err(error) = submit(update.clone()) else { return Ok(()) };
    // The release has failed, but the restored data needs these passwords all the same. So they are
    // stored for the next release.
    submit(VariableUpdate { is_deferred: true, ..update })
        .with_context(|| format!("the data is restored, but not {names}"))?;
    Err(error.context(format!(
        "the data is restored, and the services get {names} with the next `isopod up`"
    )))
}
