//! `workspace`.

use isopod_infra_backend::DEFAULT_WORKSPACE;
use isopod_infra_config::Module;
use isopod_infra_language::Diagnostic;
use isopod_infra_model::State;

use crate::variables::read_source;
use crate::{Outcome, Session, backend, fail};

pub(crate) fn check_name(name: &str) -> Outcome<()> {
    let valid = !matches!(name, "" | "." | "..")
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.~+:=@".contains(c));
    if valid {
        Ok(())
    } else {
        fail(
            "Invalid workspace name",
            format!(
                "The name \"{name}\" is not allowed. It must contain only URL safe characters, \
                 and no path separators."
            ),
        )
    }
}

fn names(session: &Session, root: &Module) -> Outcome<Vec<String>> {
    let mut names = backend::current(session, root)?
        .workspaces()
        .map_err(|why| Diagnostic::error("Failed to list workspaces", why.to_string()))?;
    names.retain(|name| name != DEFAULT_WORKSPACE);
    names.sort();
    names.insert(0, DEFAULT_WORKSPACE.into());
    Ok(names)
}

pub(crate) fn list(mut session: Session) -> Outcome {
    let names = session.root().and_then(|root| names(&session, &root))?;
    session.ui.line(
        &names
            .iter()
            .map(|name| format!("{} {name}\n", if *name == session.workspace { '*' } else { ' ' }))
            .collect::<String>(),
    );
    Ok(0)
}

pub(crate) fn select(mut session: Session, create: bool) -> Outcome {
    let root = session.root()?;
    let name = &session.flags.operands[0];
    check_name(name)?;
    if std::env::var("TF_WORKSPACE").is_ok_and(|fixed| !fixed.is_empty() && fixed != *name) {
        return fail(
            "The workspace is overridden",
            "TF_WORKSPACE selects the workspace. Unset it to select another.",
        );
    }
    let exists = names(&session, &root)?.contains(name);
    let already_exists = || fail(format!("Workspace \"{name}\" already exists"), "");
    if exists && create {
        return already_exists();
    }
    if !exists && !create && !session.flags.on("or-create") {
        return fail(
            format!("Workspace \"{name}\" doesn't exist."),
            "You can create this workspace with the \"new\" subcommand or the \"-or-create\" flag.",
        );
    }
    if !exists {
        let mut store =
            session.store_in(backend::for_workspace(&session, &root, name)?, name, &root)?;
        let seed = session
            .option("state")
            .map(|path| State::parse(&read_source(path)?.text))
            .transpose()?;
        let stored = session.lock_and_load(&mut store, "workspace")?;
        // The listing may have missed it, or another run has created it since.
        let has_state = !stored.lineage.is_empty() || !stored.same_contents(&State::default());
        if has_state && (create || seed.is_some()) {
            return already_exists();
        }
        let mut state = seed.unwrap_or(stored);
        store.save(&mut state)?;
    }
    let written = std::fs::create_dir_all(&session.data_directory)
        .and_then(|()| std::fs::write(session.data_directory.join("environment"), name));
    written
        .map_err(|error| Diagnostic::error("Failed to select the workspace", error.to_string()))?;
    session.ui.line(&if exists {
        format!("Switched to workspace \"{name}\".")
    } else {
        format!("Created and switched to workspace \"{name}\"!")
    });
    Ok(0)
}

pub(crate) fn delete(mut session: Session) -> Outcome {
    let root = session.root()?;
    let name = &session.flags.operands[0];
    if !names(&session, &root)?.contains(name) {
        return fail(format!("Workspace \"{name}\" doesn't exist."), "");
    }
    if name == DEFAULT_WORKSPACE || *name == session.workspace {
        return fail(
            format!("Workspace \"{name}\" cannot be deleted"),
            "Neither the default nor the active workspace can be deleted.",
        );
    }
    let mut store = session.store_in(backend::current(&session, &root)?, name, &root)?;
    let state = session.lock_and_load(&mut store, "workspace")?;
    if state.objects.keys().any(|id| id.address.resource.mode == isopod_infra_model::Mode::Managed)
        && !session.flags.on("force")
    {
        return fail(
            "Workspace is not empty",
            format!(
                "Workspace \"{name}\" is still tracking resource instances. Destroy them first, \
                 or use -force to lose track of them."
            ),
        );
    }
    store.unlock()?;
    store
        .backend
        .delete(name)
        .map_err(|why| Diagnostic::error("Failed to delete the workspace", why.to_string()))?;
    session.ui.line(&format!("Deleted workspace \"{name}\"!"));
    Ok(0)
}
