//! The choice of a backend: as the configuration declares it, and as `init` recorded it.

use std::io::ErrorKind;
use std::path::Path;

use isopod_infra_backend::{Storage, schema};
use isopod_infra_language::{
    Block, Body, Constants, Diagnostic, Result, Scope, Source, evaluate, parse_expression,
    parse_file,
};
use isopod_infra_render::value_json;
use isopod_infra_values::{Attributes, Value, json};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::variables::read_source;

/// The record of the backend within the data directory. OpenTofu uses the same name and format.
const RECORD: &str = "terraform.tfstate";

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Choice {
    pub kind: String,
    /// The arguments, including those of `-backend-config`.
    config: Attributes,
    /// The hash of the block alone. Earlier releases recorded zero, and `overrides` instead.
    hash: u32,
    /// The names of the arguments that came from `-backend-config`, in such an earlier record.
    overrides: Vec<String>,
}

impl Choice {
    fn new(kind: &str, config: Attributes) -> Self {
        Self { kind: kind.into(), hash: schema::hash(kind, &config), config, overrides: Vec::new() }
    }

    pub(crate) fn local() -> Self {
        Self::new("local", Attributes::new())
    }

    pub(crate) fn declared(block: &Block, scope: &dyn Scope) -> Result<Self> {
        Ok(Self::new(&block.labels[0], arguments(&block.body, scope)?))
    }

    pub(crate) fn recorded(data_directory: &Path) -> Result<Option<Self>> {
        let path = data_directory.join(RECORD);
        let failed = |why: &dyn std::fmt::Display| {
            Diagnostic::error(
                "Failed to read the record of the backend",
                format!(
                    "{}: {why}. To record the backend again, run init -reconfigure.",
                    path.display()
                ),
            )
        };
        let text = match std::fs::read_to_string(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            other => other.map_err(|error| failed(&error))?,
        };
        if text.is_empty() {
            return Ok(None);
        }

        let record = json::decode_untyped(&text).map_err(|error| failed(&error))?;
        let backend = record.get("backend");
        Ok(backend.get("type").as_str().filter(|kind| !kind.is_empty()).map(|kind| Self {
            kind: kind.into(),
            config: without_nulls(backend.get("config")).attributes().cloned().unwrap_or_default(),
            hash: backend.get("hash").as_i64().and_then(|hash| hash.try_into().ok()).unwrap_or(0),
            overrides: backend
                .get("overrides")
                .children()
                .filter_map(Value::as_str)
                .map(Into::into)
                .collect(),
        }))
    }

    /// Records a choice, or with `None` that there is no backend block.
    pub(crate) fn record(choice: Option<&Self>, data_directory: &Path) -> Result<()> {
        let path = data_directory.join(RECORD);
        let Some(Self { kind, config, hash, overrides: _ }) = choice else {
            // A record that stayed would make the next command ask for `init` again.
            return match std::fs::remove_file(&path) {
                Err(error) if path.exists() => {
                    let detail = format!("cannot delete {}: {error}", path.display());
                    Err(Diagnostic::error("Failed to record the backend", detail))
                }
                _ => Ok(()),
            };
        };

        let config = value_json(&Value::object(schema::complete(kind, config)));
        let record =
            json!({"version": 3, "backend": {"type": kind, "config": config, "hash": hash}});
        // If the directory is missing, the write below reports it.
        std::fs::create_dir_all(data_directory).ok();
        isopod_base::files::replace(&path, format!("{record:#}\n").as_bytes(), 0o600).map_err(
            |error| {
                Diagnostic::error(
                    "Failed to record the backend",
                    isopod_base::chain(&error).to_string(),
                )
            },
        )
    }

    pub(crate) fn open(&self) -> Result<Box<dyn Storage>> {
        isopod_infra_backend::open(&self.kind, &Value::object(self.config.clone()))
    }

    /// Tells whether both have the same type and arguments. `"true"` and `true` count as equal.
    pub(crate) fn has_same_config(&self, other: &Self) -> bool {
        self.config_text(&[]) == other.config_text(&[])
    }

    /// Tells whether this record was made from the block `declared`.
    pub(crate) fn was_made_from(&self, declared: &Self) -> bool {
        self.hash == declared.hash
            || self.config_text(&self.overrides) == declared.config_text(&self.overrides)
    }

    fn config_text(&self, left_out: &[String]) -> String {
        let mut config = self.config.clone();
        config.retain(|name, _| !left_out.iter().any(|other| **other == **name));
        format!(
            "{} {}",
            self.kind,
            json::encode(&Value::object(schema::complete(&self.kind, &config)))
        )
    }

    /// Returns this block with the arguments that a record of it has.
    pub(crate) fn with_arguments_of(self, recorded: &Self) -> Self {
        Self { config: recorded.config.clone(), ..self }
    }

    /// Adds the values of `-backend-config`: each is `NAME=VALUE`, a file, or empty.
    pub(crate) fn with_overrides(mut self, overrides: &[String]) -> Result<Self> {
        for given in overrides.iter().filter(|given| !given.is_empty()) {
            let Some((name, text)) = given.split_once('=') else {
                self.config.extend(arguments(&parse_file(&read_source(given)?)?, &Constants)?);
                continue;
            };
            let name = name.trim();
            let value = if schema::takes_expression(&self.kind, name)
                && text.trim_start().starts_with(['[', '{'])
            {
                evaluate(&parse_expression(&Source::new("-backend-config", text))?, &Constants)?
            } else {
                text.into()
            };
            self.config.insert(name.into(), value);
        }
        Ok(self)
    }
}

fn without_nulls(value: &Value) -> Value {
    let Some(entries) = value.attributes() else { return value.clone() };
    let present = entries.iter().filter(|(_, item)| !item.is_null());
    Value::object(present.map(|(name, item)| (name.clone(), without_nulls(item))))
}

fn arguments(body: &Body, scope: &dyn Scope) -> Result<Attributes> {
    let mut all = Attributes::new();
    for attribute in &body.attributes {
        let value = without_nulls(&evaluate(&attribute.expr, scope)?.deep_unmarked());
        if !value.is_null() {
            all.insert(attribute.name.clone(), value);
        }
    }
    for block in &body.blocks {
        all.insert(block.kind.clone(), Value::object(arguments(&block.body, scope)?));
    }
    Ok(all)
}
