//! `state`, `taint`, `untaint` and `force-unlock`.

use std::sync::Arc;

use isopod_infra_backend::Store;
use isopod_infra_config::Config;
use isopod_infra_engine::relocate;
use isopod_infra_language::Diagnostic;
use isopod_infra_model::{Address, Mode, Object, ObjectId, ProviderSource, State, Target};
use isopod_infra_render as render;
use isopod_infra_values::json;

use crate::sensitive::{Revealing, reveal_state};
use crate::ui::to_stdout;
use crate::{Outcome, Session, fail};

fn read(session: &mut Session) -> Outcome<State> {
    session.root().and_then(|root| session.read_state(&root))
}

/// Like [`edit_in`], for `state` subcommands, whose `-state` names a file whatever the backend is.
fn edit(
    mut session: Session,
    change: impl FnOnce(&Session, &Store, &mut State) -> Outcome<String>,
) -> Outcome {
    let root = session.root()?;
    let store = session.store_or_file(session.option("state"), &root)?;
    edit_in(session, store, change)
}

/// Changes the state under its lock, and prints the returned text once it is saved.
fn edit_in(
    session: Session,
    mut store: Store,
    change: impl FnOnce(&Session, &Store, &mut State) -> Outcome<String>,
) -> Outcome {
    let mut state = session.lock_and_load(&mut store, "state")?;
    let report = change(&session, &store, &mut state)?;
    if !session.flags.on("dry-run") {
        store.save(&mut state)?;
    }
    to_stdout(&report);
    Ok(store.unlock().map(|()| 0)?)
}

/// Finds the objects within any of the addresses, each of which must match one.
fn matching(state: &State, addresses: &[String]) -> Outcome<Vec<ObjectId>> {
    let targets = addresses.iter().map(|text| text.parse()).collect::<Result<Vec<Target>, _>>()?;
    if let Some(target) =
        targets.iter().find(|target| !state.objects.keys().any(|id| target.contains(&id.address)))
    {
        return fail(
            "Invalid target address",
            format!(
                "No object in the state matches {target}. To see the available instances, use \
                 \"state list\"."
            ),
        );
    }
    Ok(state
        .objects
        .keys()
        .filter(|id| {
            targets.is_empty() || targets.iter().any(|target| target.contains(&id.address))
        })
        .cloned()
        .collect())
}

pub(crate) fn list(mut session: Session) -> Outcome {
    let state = read(&mut session)?;
    let wanted = session.flags.text("id");
    if state.serial == 0 && state.objects.is_empty() && state.lineage.is_empty() {
        return fail(
            "No state file was found",
            "State management commands require a state. Run this command in a directory where a \
             configuration has been applied, or use -state.",
        );
    }
    let has_id = |id: &ObjectId| {
        wanted.is_empty()
            || json::decode_untyped(&state.objects[id].attributes)
                .is_ok_and(|value| value.get("id").as_str() == Some(&wanted))
    };
    let mut lines: Vec<String> = matching(&state, &session.flags.operands)?
        .into_iter()
        .filter(has_id)
        .map(|id| format!("{}\n", id.address))
        .collect();
    lines.dedup();
    to_stdout(&lines.concat());
    Ok(0)
}

pub(crate) fn show(mut session: Session) -> Outcome {
    let mut state = read(&mut session)?;
    let id = ObjectId::from(session.flags.operands[0].parse::<Address>()?);
    let show_sensitive = session.flags.on("show-sensitive");
    if show_sensitive {
        reveal_state(&mut state);
    }
    let Some(object) = state.objects.get(&id) else {
        return fail(
            "No instance found for the given address",
            "This command requires the address of one instance. To see the available instances, \
             use \"state list\".",
        );
    };
    let providers = session.providers(&Config::default())?;
    providers.preload([&object.provider.source].into_iter())?;
    to_stdout(&if show_sensitive {
        render::object_text(&id, object, &Revealing(&providers))
    } else {
        render::object_text(&id, object, &providers)
    });
    Ok(0)
}

pub(crate) fn remove(session: Session) -> Outcome {
    edit(session, |session, _, state| {
        let ids = matching(state, &session.flags.operands)?;
        let dry = session.flags.on("dry-run");
        ids.iter().for_each(|id| state.set(id.clone(), None));
        let lines: String = ids
            .iter()
            .map(|id| format!("{} {id}\n", if dry { "Would remove" } else { "Removed" }))
            .collect();
        Ok(if dry {
            lines
        } else {
            format!("{lines}Successfully removed {} resource instance(s).\n", ids.len())
        })
    })
}

pub(crate) fn rename(mut session: Session) -> Outcome {
    let root = session.root()?;
    edit(session, |session, _, state| {
        let (from, mut to): (Target, Target) =
            (session.flags.operands[0].parse()?, session.flags.operands[1].parse()?);
        if to.resource.is_none() {
            to.resource.clone_from(&from.resource);
        }
        if from.resource.as_ref().map(|(r, _)| (r.mode, &r.kind))
            != to.resource.as_ref().map(|(r, _)| (r.mode, &r.kind))
        {
            return fail(
                "Invalid state move request",
                format!(
                    "Cannot move {from} to {to}: both must be modules, or resources of the same \
                     type."
                ),
            );
        }
        let moves: Vec<_> = state
            .objects
            .iter()
            .filter_map(|(id, object)| {
                Some((
                    id.clone(),
                    ObjectId { address: relocate(&id.address, &from, &to)?, ..id.clone() },
                    object.clone(),
                ))
            })
            .collect();
        if moves.is_empty() {
            return fail(
                "Invalid source address",
                format!("Cannot move {from}: does not match anything in the current state."),
            );
        }
        moves.iter().for_each(|(old, ..)| state.set(old.clone(), None));
        let place = |state: &mut State| {
            moves.iter().try_for_each(|(_, new, object)| {
                match state.objects.insert(new.clone(), object.clone()) {
                    Some(_) => fail(
                        "Invalid target address",
                        format!(
                            "Cannot move to {new}: there is already a resource instance at that \
                             address."
                        ),
                    ),
                    None => Ok(()),
                }
            })
        };
        let dry = session.flags.on("dry-run");
        if let Some(path) = session
            .flags
            .get("state-out")
            .filter(|path| !path.is_empty() && Some(*path) != session.flags.get("state"))
        {
            let mut other = session.file_store(path, &root)?;
            session.choose_backup(&mut other, "backup-out");
            let mut destination = session.lock_and_load(&mut other, "state")?;
            place(&mut destination)?;
            if !dry {
                other.save(&mut destination)?;
            }
        } else {
            place(state)?;
            rename_dependencies(
                state,
                &moves
                    .iter()
                    .map(|(old, new, _)| {
                        (
                            old.address.without_keys().to_string(),
                            new.address.without_keys().to_string(),
                        )
                    })
                    .collect(),
            );
        }
        Ok(if dry {
            format!("Would move \"{from}\" to \"{to}\"\n")
        } else {
            format!("Move \"{from}\" to \"{to}\"\nSuccessfully moved 1 object(s).\n")
        })
    })
}

/// Lets dependents of a moved resource keep their order of destruction.
fn rename_dependencies(state: &mut State, names: &std::collections::HashMap<String, String>) {
    for object in state
        .objects
        .values_mut()
        .filter(|object| object.dependencies.iter().any(|name| names.contains_key(name)))
    {
        let dependencies: std::collections::BTreeSet<String> = object
            .dependencies
            .iter()
            .flat_map(|name| [name].into_iter().chain(names.get(name)))
            .cloned()
            .collect();
        Arc::make_mut(object).dependencies = Arc::new(dependencies.into_iter().collect());
    }
}

pub(crate) fn pull(mut session: Session) -> Outcome {
    let state = read(&mut session)?;
    if !state.lineage.is_empty() || !state.objects.is_empty() {
        to_stdout(&state.to_text());
    }
    Ok(0)
}

pub(crate) fn push(mut session: Session) -> Outcome {
    let path = session.flags.operands[0].clone();
    let source = crate::variables::read_source(if path == "-" { "/dev/stdin" } else { &path })?;
    let mut store = session.root().and_then(|root| session.store(&root))?;

    // `state pull` prints plain text, but `errored.tfstate` is encrypted if the state is.
    let is_encrypted = serde_json::from_str::<serde_json::Value>(&source.text)
        .is_ok_and(|document| document.get("encryption_version").is_some());
    let pushed = if is_encrypted {
        store.decode(source.text.clone().into_bytes())?.0
    } else {
        State::parse(&source.text)?
    };
    if pushed.lineage.is_empty() {
        return fail(
            "Failed to write state",
            format!("{path} is not a state file with a lineage."),
        );
    }

    let current = session.lock_and_load(&mut store, "state")?;
    let problem = match () {
        () if session.flags.on("force") || current.lineage.is_empty() => None,
        // Loading has just saved the journal of the apply that wrote this file.
        () if has_same_objects(&pushed, &current) && store.has_recovered() => None,
        () if pushed.lineage != current.lineage => Some("it has an unrelated lineage"),
        () => (pushed.serial < current.serial
            || (pushed.serial == current.serial && !pushed.same_contents(&current)))
        .then_some("its serial is not newer"),
    };
    if let Some(problem) = problem {
        return fail(
            "Failed to write state",
            format!(
                "Cannot replace the state by {path}: {problem}. Use -force to do it all the same."
            ),
        );
    }
    Ok(store
        .overwrite(&State { serial: pushed.serial.max(current.serial + 1), ..pushed })
        .map(|()| 0)?)
}

fn has_same_objects(a: &State, b: &State) -> bool {
    let mut pairs = a.objects.values().zip(b.objects.values());
    a.objects.keys().eq(b.objects.keys()) && pairs.all(|(a, b)| a.attributes == b.attributes)
}

pub(crate) fn replace_provider(session: Session) -> Outcome {
    edit(session, |session, _, state| {
        let source = |index: usize| {
            ProviderSource::parse(&session.flags.operands[index]).ok_or_else(|| {
                Diagnostic::error(
                    "Invalid provider source string",
                    "A provider is written as [hostname/][namespace/]name.",
                )
            })
        };
        let from = source(0)?;
        let to = source(1)?;
        let objects: Vec<_> =
            state.objects.values_mut().filter(|object| object.provider.source == from).collect();
        let count = objects.len();
        if count == 0 {
            return Ok("No matching resources found.\n".into());
        }
        if !session.flags.on("auto-approve")
            && !session.ui.confirm(&format!(
                "Change the provider of {count} resources from {from} to {to}?"
            ))?
        {
            return Ok("Cancelled replacing providers.\n".into());
        }
        objects.into_iter().for_each(|object| Arc::make_mut(object).provider.source = to.clone());
        Ok(format!("Successfully replaced provider for {count} resources.\n"))
    })
}

pub(crate) fn taint(mut session: Session, tainted: bool) -> Outcome {
    let store = session.root().and_then(|root| session.store(&root))?;
    edit_in(session, store, |session, _, state| {
        let id = ObjectId::from(session.flags.operands[0].parse::<Address>()?);
        match state.objects.get_mut(&id).filter(|_| id.address.resource.mode == Mode::Managed) {
            None if session.flags.on("allow-missing") => Ok(format!(
                "Resource instance {id} was not found, but this is not an error because \
                 -allow-missing was set.\n"
            )),
            None => fail(
                "No such resource instance",
                format!(
                    "There is no managed resource instance with the address {id} in the state."
                ),
            ),
            Some(object) if !tainted && !object.tainted => fail(
                "Resource instance is not tainted",
                format!(
                    "Resource instance {id} is not currently tainted, and so it cannot be \
                     untainted."
                ),
            ),
            Some(object) => {
                *object = Arc::new(Object { tainted, ..(**object).clone() });
                Ok(format!(
                    "Resource instance {id} has been {}.\n",
                    if tainted { "marked as tainted" } else { "successfully untainted" }
                ))
            }
        }
    })
}

pub(crate) fn force_unlock(mut session: Session) -> Outcome {
    let store = session.root().and_then(|root| session.store(&root))?;
    if !session.flags.on("force")
        && !session.ui.confirm(
            "Do you really want to force-unlock?\n  A run that still holds the lock could corrupt \
             the state.",
        )?
    {
        return Ok(1);
    }
    store.force_unlock(&session.flags.operands[0])?;
    session.ui.line("The state has been successfully unlocked!");
    Ok(0)
}

fn version(store: &Store, serial: &str) -> Outcome<State> {
    let bytes = store
        .history()
        .into_iter()
        .find(|(kept, _)| kept.to_string() == serial)
        .and_then(|(_, path)| std::fs::read(path).ok());
    Ok(store
        .decode(bytes.ok_or_else(|| {
            Diagnostic::error(
                "No such version of the state",
                format!(
                    "The history has no serial {serial}. To see the kept versions, use \"state \
                     history\"."
                ),
            )
        })?)?
        .0)
}

pub(crate) fn history(mut session: Session) -> Outcome {
    let store = session.root().and_then(|root| session.store(&root))?;
    let mut rows = Vec::new();
    let mut text = format!("{:<8} {:<22} INSTANCES\n", "SERIAL", "SAVED");
    for (serial, path) in store.history() {
        let modified = path.metadata().and_then(|metadata| metadata.modified());
        let saved = modified.map(isopod_infra_model::timestamp).unwrap_or_default();
        let instances = version(&store, &serial.to_string())?.objects.len();
        text += &format!("{serial:<8} {saved:<22} {instances}\n");
        rows.push(serde_json::json!({"serial": serial, "saved": saved, "instances": instances}));
    }
    to_stdout(&if session.ui.json { format!("{}\n", serde_json::json!(rows)) } else { text });
    Ok(0)
}

fn difference(session: &Session, old: &State, new: &State) -> Outcome<String> {
    let providers = session.providers(&Config::default())?;
    providers.preload(
        old.objects.values().chain(new.objects.values()).map(|object| &object.provider.source),
    )?;
    Ok(render::state_difference(old, new, &providers))
}

pub(crate) fn diff(mut session: Session) -> Outcome {
    let mut store = session.root().and_then(|root| session.store(&root))?;
    let old = version(&store, &session.flags.operands[0])?;
    let new = match session.flags.operands.get(1) {
        Some(serial) => version(&store, serial)?,
        None => store.load()?.0,
    };
    session.ui.changes(&difference(&session, &old, &new)?);
    Ok(0)
}

pub(crate) fn restore(session: Session) -> Outcome {
    edit(session, |session, store, state| {
        let old = version(store, &session.flags.operands[0])?;
        if old.lineage != state.lineage && !state.lineage.is_empty() {
            return fail(
                "Unrelated state",
                "That version belongs to a state with another lineage.",
            );
        }
        if !session.flags.on("auto-approve") {
            session.ui.changes(&difference(session, state, &old)?);
            if !session.ui.confirm(
                "Do you want to restore this version?\n  Only the state changes; no object is \
                 created or destroyed.",
            )? {
                return fail("Restore cancelled", "The state is unchanged.");
            }
        }
        *state = old;
        Ok(format!("Restored the state of serial {}.\n", state.serial))
    })
}
