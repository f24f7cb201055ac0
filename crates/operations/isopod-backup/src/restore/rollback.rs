//! The restore of `rollback --data`: a project's volumes, writable bind mounts and containers.
//!
//! The release worker holds the application's lock, and starts the containers afterwards. The
//! history, the compose files and the names of images stay, as in any rollback.

use anyhow::{Context, Result, ensure};
use isopod_base::times::Timestamp;
use isopod_base::units::go_duration;

use super::kept::has_changed_since;
use super::plan::Plan;
use super::selection::Selection;
use super::transfer::Staged;
use super::{Options, Session, application, dumps};
use crate::catalog::{self, Backup};
use crate::engine::Engine;
use crate::manifest::{Data, Manifest, Owner, Scope};
use crate::output::{say, warn};
use crate::settings::Settings;
use crate::state::State;

/// A failure, by the state in which it leaves the application.
pub(crate) enum Failure {
    /// No container was stopped, and no data was replaced.
    Unchanged(anyhow::Error),
    /// Some of that may have happened.
    Unfinished(anyhow::Error),
}

/// Restores a project from the backup before one of its releases. Without the machine's state, it
/// only prints the plan.
pub(crate) fn run(
    settings: &Settings,
    state: Option<&State>,
    engine: &Engine,
    scope: &Scope,
    id: &str,
) -> Result<(), Failure> {
    let mut has_begun = false;
    let result = restore(settings, state, engine, scope, id, &mut has_begun);
    result.map_err(if has_begun { Failure::Unfinished } else { Failure::Unchanged })
}

/// Does the work of [`run`]. Sets `has_begun` before it stops a container or replaces any data.
fn restore(
    settings: &Settings,
    state: Option<&State>,
    engine: &Engine,
    scope: &Scope,
    id: &str,
    has_begun: &mut bool,
) -> Result<()> {
    let project = &scope.project;
    let repository = settings.open()?;
    let _lock = settings.lock_to_read(&repository)?;
    let backups = catalog::list(&repository)?;
    let backup = find(&backups, project, id)?;

    let reader = repository.reader(&backup.snapshot)?;
    let engine_root = engine.data_root()?;
    let manifest = Manifest::read(&reader)?;
    ensure!(
        manifest.only_namespace() == scope.namespace.as_deref(),
        "{project} has moved since that backup; `isopod restore {}` on the server returns to it",
        backup.short_id()
    );
    if state.is_none() {
        print_heading(backup);
    }

    let whole = Session {
        settings,
        repository: &repository,
        reader: &reader,
        engine,
        manifest: &manifest,
        engine_root,
        options: Options { is_dry_run: state.is_none(), is_rollback: true, ..Options::default() },
    };
    let Some(namespace) = &scope.namespace else {
        return restore_on_engine(&whole, backup, project, state, has_begun);
    };
    let request = application::Request {
        session: &whole,
        backup,
        backups: &backups,
        state,
        is_confirmed: true,
    };
    request.roll_back(project, namespace, has_begun)
}

/// Restores the data that differs from the backup, and then the data that has changed meanwhile.
fn restore_on_engine(
    whole: &Session<'_>,
    backup: &Backup,
    project: &str,
    state: Option<&State>,
    has_begun: &mut bool,
) -> Result<()> {
    let selection = Selection::of_project(project);
    let read_manifest = || anyhow::Ok(data_only(selection.apply(Manifest::read(whole.reader)?)?));

    let manifest = read_manifest()?;
    let session = whole.with_manifest(&manifest);
    let plan = Plan::new(&session, &selection, None)?;
    plan.refuse_obstacles()?;
    let Some(state) = state else {
        print_plan(&plan, &manifest);
        return Ok(());
    };

    let staged = stage_whole(&plan, &session, backup)?;
    let compared_at = plan.compared_at;
    let mut kept = plan.outline.kept.clone();
    *has_begun = true;
    state.begin_restore(&selection.parts());
    let mut has_all_data = true;
    let mut failures = plan.install(&session, staged, |is_whole| has_all_data &= is_whole)?;

    // The newer release kept running until just now, so data that equalled the backup at the
    // comparison may have changed since. A second pass restores that data.
    kept.retain(|_, path| has_changed_since(path, compared_at));
    let mut late = read_manifest()?;
    late.data.retain(|data| kept.contains_key(&data.name()));
    late.dumps.clear();
    if !late.data.is_empty() {
        let session = whole.with_manifest(&late);
        let plan = Plan::new(&session, &selection, None)?;
        plan.refuse_obstacles()?;
        let staged = stage_whole(&plan, &session, backup)?;
        failures.extend(plan.install(&session, staged, |is_whole| has_all_data &= is_whole)?);
    }

    // After a failed load the mark stays, so that no backup of half a database counts as complete.
    if has_all_data {
        state.end_restore(&selection.parts());
    }
    ensure!(failures.is_empty(), "{}", failures.join("; "));

    for dump in dumps::not_loaded(&manifest).filter(|it| !dumps::is_redundant(&manifest, it)) {
        let command = format!("isopod backup dump {} {}", dump.name, backup.short_id());
        warn(format!("{} was not loaded; if it is needed, `{command}` prints it", dump.label()));
    }
    Ok(())
}

/// Stages the data, and fails if any file of it is damaged.
fn stage_whole<'a>(plan: &Plan<'a>, session: &Session<'a>, backup: &Backup) -> Result<Staged<'a>> {
    let staged = plan.stage(session)?;
    ensure!(
        staged.flawed.is_empty(),
        "the backup is damaged; `isopod restore {}` on the server brings back the rest",
        backup.short_id()
    );
    Ok(staged)
}

fn find<'a>(backups: &'a [Backup], project: &str, id: &str) -> Result<&'a Backup> {
    let mut own = backups.iter().filter(|backup| backup.project.as_deref() == Some(project));
    let backup = own.find(|backup| backup.snapshot.original_id() == id);
    let backup = backup.with_context(|| {
        format!("the repository has no backup {id:.8} of {project}; retention may have deleted it")
    })?;

    ensure!(
        backup.is_complete,
        "the backup has lost files; `isopod restore {}` brings back the rest",
        backup.short_id()
    );
    Ok(backup)
}

/// Keeps only those of the host's files to which the project can write. The others were already the
/// new release's when the backup was taken.
fn data_only(mut manifest: Manifest) -> Manifest {
    let is_host = |data: &Data| matches!(data.owner, Owner::Host { .. });
    let (files, mut data): (Vec<_>, Vec<_>) =
        std::mem::take(&mut manifest.data).into_iter().partition(is_host);

    // A directory comes before those inside it.
    for path in manifest.scope.iter().flat_map(|scope| &scope.writable_binds) {
        let contains = |outer: &&Data| is_host(outer) && path.starts_with(&outer.path);
        if let (Some(outer), None) = (files.iter().find(contains), data.iter().find(contains)) {
            data.push(Data { path: path.clone(), ..outer.clone() });
        }
    }

    manifest.links.retain(|link| data.iter().any(|it| is_host(it) && link.leads_to(&it.path)));
    Manifest { data, ..manifest }
}

fn print_heading(backup: &Backup) {
    let time = backup.snapshot.time();
    let age = std::time::Duration::from_secs(time.elapsed_at(Timestamp::now()).as_secs());
    let time = isopod_command::output::local_time(time.seconds());
    say(format!("Backup {}, taken {time}, {} ago", backup.short_id(), go_duration(age)));
}

fn print_plan(plan: &Plan<'_>, manifest: &Manifest) {
    plan.outline.steps.iter().for_each(say);
    for dump in dumps::not_loaded(manifest) {
        let reason = if dumps::is_redundant(manifest, dump) {
            "the restored files make it unnecessary"
        } else {
            "you must load it yourself, if it is needed"
        };
        say(format!("skip     {}: {reason}", dump.label()));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_volumes_and_writable_binds_return() -> Result<()> {
        let host = |path| json!({"owner": {"kind": "host", "projects": ["shop"]}, "path": path, "outcome": "saved"});
        let manifest = serde_json::from_value(json!({
            "scope": {"project": "shop", "writableBinds": ["/a/site/uploads", "/a/db", "/a/db/wal", "/excluded"]},
            "data": [host("/a/compose.yaml"), host("/a/db"), host("/a/site"), host("/root/apps/shop"),
                     {"owner": {"kind": "volume", "name": "v"}, "path": "/v", "outcome": "saved"}],
        }))?;

        let names = Vec::from_iter(data_only(manifest).data.iter().map(Data::name));
        assert_eq!(names, ["volume/v", "/a/db", "/a/site/uploads"]);
        Ok(())
    }
}
