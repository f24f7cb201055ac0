//! SBOM attestations: the options, and the statements that a scanner writes.

use super::provenance::{STATEMENT_TYPE, Subject};
use super::{OptionError, boolean_option};
use isopod_base::Digest;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The scanner that BuildKit uses by default.
const DEFAULT_GENERATOR: &str = "docker/buildkit-syft-scanner:stable-1";

/// Options of `--sbom`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sbom {
    /// The scanner's image.
    pub generator: String,
    /// The other options, which the scanner gets as `BUILDKIT_SCAN_<KEY>`.
    pub(crate) parameters: BTreeMap<String, String>,
}

impl Sbom {
    pub(crate) const PREDICATE_TYPE: &str = "https://spdx.dev/Document";
    /// The scanner's name for the resulting image. Other targets are `sbom-NAME`.
    pub(crate) const CORE: &str = "sbom";
    /// The directory that the scanner writes to.
    pub(crate) const DESTINATION: &str = "/run/out/";

    /// Parses `generator=IMAGE,KEY=VALUE…`. Returns `None` if the options disable it.
    pub fn parse(options: &str) -> Result<Option<Self>, OptionError> {
        let mut sbom = Self { generator: DEFAULT_GENERATOR.into(), parameters: BTreeMap::new() };
        for option in fields(options)?.iter().filter(|option| !option.is_empty()) {
            let (key, value) = option.split_once('=').unwrap_or((option, "true"));
            match key {
                "true" | "1" => {}
                "false" | "0" => return Ok(None),
                "disabled" if boolean_option(key, value)? => return Ok(None),
                "disabled" => {}
                _ if !option.contains('=') => {
                    return Err(OptionError::new("sbom", option, "true, false or KEY=VALUE"));
                }
                "generator" if value.is_empty() => {
                    return Err(OptionError::new(key, value, "the name of a scanner image"));
                }
                "generator" => value.clone_into(&mut sbom.generator),
                _ => _ = sbom.parameters.insert(key.to_owned(), value.to_owned()),
            }
        }
        Ok(Some(sbom))
    }
}

/// Splits at the commas outside double quotes. A scanner's parameter may be a list.
fn fields(options: &str) -> Result<Vec<String>, OptionError> {
    let mut fields = Vec::new();
    let mut field = String::new();
    let mut is_quoted = false;
    let mut characters = options.chars().peekable();
    while let Some(character) = characters.next() {
        match character {
            '"' if is_quoted && characters.next_if_eq(&'"').is_some() => field.push('"'),
            '"' => is_quoted = !is_quoted,
            ',' if !is_quoted => fields.push(std::mem::take(&mut field)),
            other => field.push(other),
        }
    }
    if is_quoted {
        return Err(OptionError::new("sbom", options, "a closing quote"));
    }
    fields.push(field);
    Ok(fields)
}

/// An in-toto statement from a scanner.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Scan {
    predicate_type: String,
    subject: Option<Vec<Value>>,
    predicate: serde_json::Map<String, Value>,
    /// Whether it describes the resulting image, and not a stage or the context.
    #[serde(skip)]
    pub(crate) is_core: bool,
}

impl Scan {
    /// Parses one of the scanner's files. The error is for the user.
    pub(crate) fn parse(name: &str, bytes: &[u8]) -> Result<Self, String> {
        let mut scan: Self = serde_json::from_slice(bytes)
            .map_err(|error| format!("it is not an in-toto statement: {error}"))?;
        if scan.predicate_type != Sbom::PREDICATE_TYPE {
            let (actual, expected) = (&scan.predicate_type, Sbom::PREDICATE_TYPE);
            return Err(format!("its predicate type is {actual:?}: expected {expected}"));
        }
        scan.is_core = name.split('.').next() == Some(Sbom::CORE);
        Ok(scan)
    }

    /// Notes the layer of each file in its comment, where tools such as Docker Scout look for it,
    /// and adds the builder to the document's creators.
    pub(crate) fn add_layers<'a>(&mut self, layer_of: impl Fn(&str) -> Option<&'a Digest>) {
        let files = self.predicate.get_mut("files").and_then(Value::as_array_mut);
        for file in files.into_iter().flatten() {
            let has_comment = file["comment"].as_str().is_some_and(|text| !text.is_empty());
            if !has_comment && let Some(layer) = file["fileName"].as_str().and_then(&layer_of) {
                file["comment"] = json!(format!("layerID: {layer}"));
            }
        }

        let information = self.predicate.get_mut("creationInfo");
        if let Some(Value::Array(creators)) = information.and_then(|it| it.get_mut("creators")) {
            creators.push(json!(concat!("Tool: isopod-", env!("CARGO_PKG_VERSION"))));
        }
    }

    /// Returns the statement to attach. It is about the image unless the scanner named a subject.
    pub(crate) fn into_statement(self, image: &Subject<'_>) -> Value {
        let named = self.subject.filter(|subjects| !subjects.is_empty());
        json!({
            "_type": STATEMENT_TYPE,
            "predicateType": self.predicate_type,
            "subject": named.unwrap_or_else(|| image.descriptors()),
            "predicate": self.predicate,
        })
    }
}
