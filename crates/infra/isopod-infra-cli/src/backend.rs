//! Chooses the backend: the one that `init` recorded, as long as the configuration still agrees.

use isopod_infra_backend::{DEFAULT_WORKSPACE, Encryption, Storage, Store};
use isopod_infra_config::Module;
use isopod_infra_language::{Diagnostic, Result};

use crate::backend_record::Choice;
use crate::{Outcome, Session, fail};

fn declared(session: &Session, root: &Module) -> Result<Option<Choice>> {
    let evaluate = |block| session.statically(root, |scope| Choice::declared(block, scope));
    root.backend.as_ref().map(evaluate).transpose()
}

/// Returns the choice that `init` recorded, or else that of the saved plan.
fn recorded(session: &Session) -> Result<Option<Choice>> {
    Ok(Choice::recorded(&session.data_directory)?.or_else(|| session.planned_backend.clone()))
}

pub(crate) fn current(session: &Session, root: &Module) -> Outcome<Box<dyn Storage>> {
    match (declared(session, root)?, recorded(session)?) {
        (None, None) => Ok(Choice::local().open()?),
        (Some(declared), Some(recorded)) if recorded.was_made_from(&declared) => {
            Ok(recorded.open()?)
        }
        _ => fail(
            format!("Backend initialization required, please run \"{} init\"", session.program),
            "The backend block is new or has changed. Run init with -migrate-state to copy the \
             state to the new backend, or with -reconfigure to leave it where it is.",
        ),
    }
}

/// Like [`current`], for using a workspace, whose state must not pass for empty by mistake.
pub(crate) fn for_workspace(
    session: &Session,
    root: &Module,
    workspace: &str,
) -> Outcome<Box<dyn Storage>> {
    let backend = current(session, root)?;
    match backend.check_not_misplaced(workspace) {
        Ok(()) => Ok(backend),
        Err(why) => fail("Failed to load state", format!("{why}.")),
    }
}

/// Sets up the backend for `init`, copying the state if the backend has changed.
pub(crate) fn initialize(session: &Session, root: &Module) -> Outcome<()> {
    let flags = &session.flags;
    if flags.on("reconfigure") && flags.on("migrate-state") {
        return fail(
            "Incompatible options",
            "-migrate-state and -reconfigure cannot be used together.",
        );
    }
    let (previous, recorded) = match Choice::recorded(&session.data_directory) {
        previous if flags.on("reconfigure") => (previous.unwrap_or_default(), None),
        previous => previous.map(|choice| (choice.clone(), choice))?,
    };
    let chosen = choose(session, root, recorded.as_ref())?;

    let old = recorded.clone().unwrap_or_else(Choice::local);
    let new = chosen.clone().unwrap_or_else(Choice::local);
    let changed = !old.has_same_config(&new);
    new.open()?;
    if changed && recorded.is_some() && !flags.on("migrate-state") && !flags.on("force-copy") {
        return fail(
            "Backend configuration changed",
            "A change in the backend configuration has been detected, which may require migrating \
             existing state.\n\nTo copy the state, run init -migrate-state. To store the new \
             configuration with no changes to the state, run init -reconfigure.",
        );
    }

    if let Some(previous) = previous.filter(|previous| !previous.has_same_config(&new)) {
        bind_journals(session, &previous)?;
    }
    if changed {
        migrate(session, root, &old, &new, recorded.is_none())?;
    }
    Choice::record(chosen.as_ref(), &session.data_directory)?;
    if chosen.is_some() && (changed || recorded.is_none()) {
        session.ui.line(&format!("\nSuccessfully configured the backend \"{}\"!", new.kind));
    }
    // As in OpenTofu, the backend is recorded by now, so that `workspace new` can follow.
    chosen.map_or(Ok(()), |chosen| check_workspace_exists(session, &*chosen.open()?))
}

/// Refuses a workspace without a state. A mistyped name would build everything a second time.
fn check_workspace_exists(session: &Session, backend: &dyn Storage) -> Outcome<()> {
    let name = &session.workspace;
    // A policy may allow reading a state, but not listing it. Loading reports any failure.
    let exists = name == DEFAULT_WORKSPACE
        || !matches!(backend.get(name), Ok(None))
        || backend.check_not_misplaced(name).is_err()
        || backend.workspaces().is_ok_and(|names| names.contains(name));
    if exists {
        return Ok(());
    }
    fail(
        format!("Currently selected workspace \"{name}\" does not exist"),
        format!(
            "Check the name, which TF_WORKSPACE or \"workspace select\" has chosen. To create the \
             workspace, run \"{} workspace new {name}\".",
            session.program
        ),
    )
}

/// Completes the backend block with `-backend-config`, or else with what an earlier `init` was given.
fn choose(session: &Session, root: &Module, recorded: Option<&Choice>) -> Result<Option<Choice>> {
    let overrides = session.flags.list("backend-config");
    let Some(declared) = declared(session, root)? else {
        if !overrides.is_empty() {
            session.ui.diagnostic(&Diagnostic::warning(
                "Missing backend configuration",
                "-backend-config has no effect without a backend block. The state stays local.",
            ));
        }
        return Ok(None);
    };
    match recorded.filter(|recorded| overrides.is_empty() && recorded.was_made_from(&declared)) {
        Some(recorded) => Ok(Some(declared.with_arguments_of(recorded))),
        None => declared.with_overrides(overrides).map(Some),
    }
}

/// Binds the journals of earlier releases, which name only a workspace, to the backend that is left.
fn bind_journals(session: &Session, previous: &Choice) -> Result<()> {
    for entry in std::fs::read_dir(&session.data_directory).into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        let workspace = name.strip_prefix('.').and_then(|name| name.strip_suffix(".journal"));
        // A backend that no longer opens must not stop the move; then the lineage has to decide.
        if let Some(workspace) = workspace.filter(|name| !name.contains('%'))
            && let Ok(backend) = previous.open()
        {
            Store::new(backend, workspace, &session.data_directory, Encryption::default())
                .bind_journal()?;
        }
    }
    Ok(())
}

fn migrate(
    session: &Session,
    root: &Module,
    old: &Choice,
    new: &Choice,
    implied: bool,
) -> Outcome<()> {
    let mut workspaces = old
        .open()?
        .workspaces()
        .map_err(|why| Diagnostic::error("Failed to list workspaces", why.to_string()))?;
    workspaces.retain(|name| name != DEFAULT_WORKSPACE);
    for workspace in workspaces.iter().map(String::as_str).chain([DEFAULT_WORKSPACE]) {
        let mut from = session.store_in(old.open()?, workspace, root)?;
        let mut to = session.store_in(new.open()?, workspace, root)?;
        let mut state = session.lock_and_load(&mut from, "migration")?;
        let source_file = from.backend.local_path(workspace);
        from.unlock()?;
        if state.objects.is_empty() && state.outputs.is_empty() {
            continue;
        }
        let existing = session.lock_and_load(&mut to, "migration")?;
        if existing.same_contents(&state) {
            continue;
        }
        let warning = if existing.objects.is_empty() {
            ""
        } else {
            "\n  The new backend already has a state, which would be overwritten."
        };
        let question = format!(
            "Do you want to copy the state of workspace \"{workspace}\" from the \"{}\" backend \
             to the \"{}\" backend?{warning}",
            old.kind, new.kind
        );
        if !session.flags.on("force-copy") && !session.ui.confirm(&question)? {
            continue;
        }
        state.serial = state.serial.max(existing.serial + 1);
        to.overwrite(&state)?;
        // A state left in place would be offered for migration again, over newer data.
        if let Some(file) = source_file.filter(|_| implied) {
            std::fs::rename(&file, file.with_extension("tfstate.backup")).ok();
        }
    }
    Ok(())
}
