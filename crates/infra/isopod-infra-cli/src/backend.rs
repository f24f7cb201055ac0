//! Chooses the backend: the one that `init` recorded, as long as the configuration still agrees.

use std::path::Path;

use isopod_infra_backend::{Backend, DEFAULT_WORKSPACE};
use isopod_infra_config::Module;
use isopod_infra_language::{Body, Constants, Diagnostic, Result, Scope, evaluate, parse_file};
use isopod_infra_render::value_json;
use isopod_infra_values::{Attributes, Value, json};
use serde_json::json;

use crate::variables::read_source;
use crate::{Outcome, Session, fail};

/// The record of the backend within the data directory. OpenTofu uses the same name and format.
const RECORD: &str = "terraform.tfstate";

#[derive(Clone, PartialEq)]
struct Choice {
    kind: String,
    config: Attributes,
    /// The arguments that came from `-backend-config` and so may differ from the block.
    overrides: Vec<String>,
}

impl Choice {
    fn local() -> Self {
        Self { kind: "local".into(), config: Attributes::new(), overrides: Vec::new() }
    }

    fn open(&self) -> Result<Box<dyn Backend>> {
        isopod_infra_backend::open(&self.kind, &Value::Object(self.config.clone().into()))
    }

    fn recorded(data_directory: &Path) -> Option<Self> {
        let record =
            json::decode_untyped(&std::fs::read_to_string(data_directory.join(RECORD)).ok()?)
                .ok()?;
        let backend = record.get("backend");
        let overrides = backend
            .get("overrides")
            .children()
            .filter_map(|name| name.as_str().map(Into::into))
            .collect();
        Some(Self {
            kind: backend.get("type").as_str()?.into(),
            config: without_nulls(backend.get("config")).attributes()?.clone(),
            overrides,
        })
    }

    fn declared(session: &Session, root: &Module) -> Result<Option<Self>> {
        let choice = |block: &isopod_infra_language::Block| {
            Ok(Self {
                kind: block.labels[0].to_string(),
                config: session.statically(root, |scope| arguments(&block.body, scope))?,
                overrides: Vec::new(),
            })
        };
        root.backend.as_ref().map(choice).transpose()
    }

    /// Tells whether this record has all that the block says. `"true"` and `true` count as equal.
    fn satisfies(&self, declared: &Self) -> bool {
        let text = |value: &Value| json::encode(value).replace('"', "");
        self.kind == declared.kind
            && declared.config.iter().all(|(name, value)| {
                self.overrides.contains(&name.to_string())
                    || self.config.get(name).map(text) == Some(text(value))
            })
    }
}

fn without_nulls(value: &Value) -> Value {
    value.attributes().map_or_else(
        || value.clone(),
        |entries| {
            Value::object(
                entries
                    .iter()
                    .filter(|(_, item)| !item.is_null())
                    .map(|(name, item)| (name.clone(), without_nulls(item))),
            )
        },
    )
}

fn arguments(body: &Body, scope: &dyn Scope) -> Result<Attributes> {
    let attributes = body.attributes.iter().map(|attribute| {
        Ok((attribute.name.clone(), evaluate(&attribute.expr, scope)?.deep_unmarked()))
    });
    let blocks = body
        .blocks
        .iter()
        .map(|block| Ok((block.kind.clone(), Value::object(arguments(&block.body, scope)?))));
    let all = Value::object(attributes.chain(blocks).collect::<Result<Attributes>>()?);
    Ok(without_nulls(&all).attributes().cloned().unwrap_or_default())
}

pub(crate) fn current(session: &Session, root: &Module) -> Outcome<Box<dyn Backend>> {
    match (Choice::declared(session, root)?, Choice::recorded(&session.data_directory)) {
        (None, None) => Ok(Choice::local().open()?),
        (Some(declared), Some(recorded)) if recorded.satisfies(&declared) => Ok(recorded.open()?),
        _ => fail(
            format!("Backend initialization required, please run \"{} init\"", session.program),
            "The backend block is new or has changed. Run init with -migrate-state to copy the \
             state to the new backend, or with -reconfigure to leave it where it is.",
        ),
    }
}

/// Sets up the backend for `init`, copying the state if the backend has changed.
pub(crate) fn initialize(session: &Session, root: &Module) -> Outcome<()> {
    let (flags, path) = (&session.flags, session.data_directory.join(RECORD));
    let recorded = Choice::recorded(&session.data_directory).filter(|_| !flags.on("reconfigure"));
    let declared = match (Choice::declared(session, root)?, &recorded) {
        (Some(declared), Some(recorded))
            if flags.list("backend-config").is_empty()
                && recorded.satisfies(&declared)
                && recorded.config.keys().all(|name| {
                    declared.config.contains_key(name)
                        || recorded.overrides.contains(&name.to_string())
                }) =>
        {
            Some(recorded.clone())
        }
        (declared, _) => declared
            .map(|declared| with_overrides(declared, flags.list("backend-config")))
            .transpose()?,
    };
    let (old, new) = (
        recorded.clone().unwrap_or_else(Choice::local),
        declared.clone().unwrap_or_else(Choice::local),
    );
    let changed = old.kind != new.kind
        || old.config.len() != new.config.len()
        || !Choice { overrides: Vec::new(), ..old.clone() }.satisfies(&new);
    new.open()?;
    if changed && recorded.is_some() && !flags.on("migrate-state") && !flags.on("force-copy") {
        return fail(
            "Backend configuration changed",
            "A change in the backend configuration has been detected, which may require migrating \
             existing state.\n\nTo copy the state, run init -migrate-state. To store the new \
             configuration with no changes to the state, run init -reconfigure.",
        );
    }
    if changed {
        migrate(session, root, &old, &new, recorded.is_none())?;
    }
    let Some(Choice { kind, config, overrides }) = declared else {
        std::fs::remove_file(path).ok();
        return Ok(());
    };
    let record = json!({"version": 3, "backend": {"type": kind, "config": value_json(&Value::Object(config.into())), "hash": 0, "overrides": overrides}});
    std::fs::create_dir_all(&session.data_directory).ok();
    isopod_base::files::replace(&path, format!("{record:#}\n").as_bytes(), 0o600).map_err(
        |error| {
            Diagnostic::error(
                "Failed to record the backend",
                isopod_base::chain(&error).to_string(),
            )
        },
    )?;
    if changed || recorded.is_none() {
        session.ui.line(&format!("\nSuccessfully configured the backend \"{kind}\"!"));
    }
    Ok(())
}

fn with_overrides(mut choice: Choice, overrides: &[String]) -> Result<Choice> {
    for given in overrides {
        let more = match given.split_once('=') {
            Some((name, value)) => [(name.into(), value.into())].into(),
            None => arguments(&parse_file(&read_source(given)?)?, &Constants)?,
        };
        choice.overrides.extend(more.keys().map(ToString::to_string));
        choice.config.extend(more);
    }
    Ok(choice)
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
        let (mut from, mut to) = (
            session.store_in(old.open()?, workspace, root)?,
            session.store_in(new.open()?, workspace, root)?,
        );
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
