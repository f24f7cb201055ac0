//! Request bodies: JSON, YAML and protobuf, and the checks that every decoded object passes.

use bytes::Bytes;
use isopod_kube_schema::{DecodeError, Message, normalize, protobuf};
use serde_json::{Value, json};

use crate::call::{Call, FieldValidation};
use crate::duplicates::duplicate_fields;
use crate::{ApiError, Result};

/// A request's body with its media type.
#[derive(Debug, Clone, Default)]
pub(crate) struct Input {
    /// The `Content-Type` without parameters.
    pub(crate) media_type: String,
    pub(crate) bytes: Bytes,
}

/// The unknown and duplicate fields of a body, under `fieldValidation=Strict`.
#[derive(Debug, thiserror::Error)]
#[error("strict decoding error: {}", .0.join(", "))]
pub(crate) struct StrictError(Vec<String>);

impl Input {
    /// Parses the body by its media type.
    pub(crate) fn parse(&self) -> Result<Value> {
        match self.media_type.as_str() {
            "" | "application/json" => serde_json::from_slice(&self.bytes).map_err(|error| {
                ApiError::bad_request(format!(
                    "couldn't get version/kind; json parse error: {error}"
                ))
            }),
            "application/yaml" => self.parse_yaml(),
            protobuf::MEDIA_TYPE => protobuf::decode(&self.bytes).map_err(ApiError::bad_request),
            _ => Err(unsupported_media_type(&[
                "application/json",
                "application/yaml",
                protobuf::MEDIA_TYPE,
            ])),
        }
    }

    /// Describes the first repeated key of a YAML body, in the words of Go's parser.
    pub(crate) fn duplicate_yaml_key(&self) -> Option<String> {
        if !self.media_type.ends_with("yaml") {
            return None;
        }
        // `parse_yaml` refuses a body that is not UTF-8.
        let text = std::str::from_utf8(&self.bytes).ok()?;
        // `duplicate_fields` reports the repeated keys of JSON, under any media type.
        if serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok() {
            return None;
        }

        let strict = isopod_yaml::Options { allow_duplicate_keys: false, ..yaml_options() };
        let error = isopod_yaml::parse_with(text, &strict).err()?;

        // The parser names the repeated key only in its message.
        let key = error.message().strip_prefix("duplicate key ");
        let key = key.and_then(|rest| rest.rsplit_once(", first defined"));
        Some(match (key, error.position()) {
            (Some((key, _)), Some(position)) => format!(
                "yaml: unmarshal errors:\n  line {}: key {key} already set in map",
                position.line
            ),
            _ => format!("yaml: {error}"),
        })
    }

    /// Parses the first YAML document. Most clients send JSON under this type.
    pub(crate) fn parse_yaml(&self) -> Result<Value> {
        if let Ok(value) = serde_json::from_slice(&self.bytes) {
            return Ok(value);
        }
        let fail = |error: &dyn std::fmt::Display| {
            ApiError::bad_request(format!("error decoding YAML: {error}"))
        };
        let text = std::str::from_utf8(&self.bytes).map_err(|error| fail(&error))?;
        let documents = isopod_yaml::parse_with(text, &yaml_options());
        let first = documents.map_err(|error| fail(&error))?.into_iter().next().unwrap_or_default();
        first.to_json().map_err(|error| fail(&error))
    }
}

/// Returns the limits that keep a YAML body about as costly as the largest JSON one.
fn yaml_options() -> isopod_yaml::Options {
    isopod_yaml::Options {
        max_depth: isopod_kube_schema::DEPTH_MAX,
        max_alias_bytes: 16 << 20,
        ..isopod_yaml::Options::kubernetes()
    }
}

pub(crate) fn unsupported_media_type(accepted: &[&str]) -> ApiError {
    let message = "the body of the request was in an unknown format - accepted media types include";
    ApiError::new(415, "UnsupportedMediaType", format!("{message}: {}", accepted.join(", ")))
}

impl Call {
    /// Decodes the body of a create or an update: checks, normalizes and defaults it.
    pub(crate) fn decode(&self, input: &Input) -> Result<Value> {
        let mut object = input.parse()?;
        self.check_kind(&mut object)?;
        let (api_version, kind) = self.served.body_kind(&self.subresource);
        let version = api_version.rsplit('/').next().unwrap_or_default();
        let refuse = |cause: String| {
            ApiError::bad_request(format!(
                "{kind} in version {version:?} cannot be handled as a {kind}: {cause}"
            ))
        };
        let unknown = self.canonicalize(&mut object).map_err(|error| refuse(error.to_string()))?;
        self.check_fields(&unknown, input).map_err(|error| refuse(error.to_string()))?;
        self.check_identity(&mut object)?;
        Ok(object)
    }

    /// Decodes a body that is not stored, such as an Eviction, and fills in its `managedFields` for
    /// admission to see.
    pub(crate) fn decode_request(&self, input: &Input) -> Result<Value> {
        let mut object = self.decode(input)?;
        if let Some(message) = self.message() {
            let mut empty = json!({});
            normalize(message, &mut empty).map_err(ApiError::internal)?;
            self.field_manager().update(&empty, &mut object);
        }
        Ok(object)
    }

    /// Checks `apiVersion` and `kind`, which a built-in object may leave out.
    pub(crate) fn check_kind(&self, object: &mut Value) -> Result<()> {
        let (api_version, kind) = self.served.body_kind(&self.subresource);
        if !object.is_object() {
            return Err(ApiError::bad_request(format!("the request body is not a {kind} object")));
        }
        for (name, words, expected) in
            [("apiVersion", "API version", api_version), ("kind", "kind", kind)]
        {
            match &object[name] {
                found if found == expected => {}
                found if (found.is_null() || found == "") && self.message().is_some() => {
                    object[name] = expected.into()
                }
                _ if self.served.builtin.is_some() => {
                    return Err(wrong_kind(object, api_version, kind));
                }
                found => {
                    let found = found.as_str().unwrap_or_default();
                    return Err(ApiError::bad_request(format!(
                        "the {words} in the data ({found}) does not match the expected {words} ({expected})"
                    )));
                }
            }
        }
        Ok(())
    }

    /// Returns the built-in type of this call's bodies; `None` for a custom resource.
    fn message(&self) -> Option<&'static Message> {
        let (api_version, kind) = self.served.body_kind(&self.subresource);
        let is_custom_object = self.served.builtin.is_none() && self.has_resource_kind();
        if is_custom_object { None } else { Message::of_kind(api_version, kind) }
    }

    /// Returns whether the bodies are of the resource's kind, and not of another, such as Scale.
    pub(crate) fn has_resource_kind(&self) -> bool {
        self.served.body_kind(&self.subresource) == self.served.body_kind("")
    }

    /// Returns the type of this call's bodies, if its subresource has a kind of its own.
    pub(crate) fn subresource_message(&self) -> Option<&'static Message> {
        if self.has_resource_kind() { None } else { self.message() }
    }

    /// Normalizes and defaults a JSON object of this call's kind. Returns its unknown fields.
    pub(crate) fn canonicalize(
        &self,
        object: &mut Value,
    ) -> std::result::Result<Vec<String>, DecodeError> {
        match self.subresource_message() {
            Some(message) => {
                let unknown = normalize(message, object)?;
                isopod_kube_kinds::set_defaults(message, object);
                Ok(unknown)
            }
            None => {
                let unknown = self.normalize(object)?;
                self.served.strategy.set_defaults(object);
                Ok(unknown)
            }
        }
    }

    /// Normalizes a JSON object of the resource's own kind, without defaults.
    pub(crate) fn normalize(
        &self,
        object: &mut Value,
    ) -> std::result::Result<Vec<String>, DecodeError> {
        let mut unknown = self.normalize_metadata(object)?;
        unknown.extend(self.served.strategy.normalize(object)?);
        Ok(unknown)
    }

    /// Like [`Self::canonicalize`], for the result of an apply or of a webhook's patch.
    pub(crate) fn canonicalize_result(
        &self,
        object: &mut Value,
    ) -> std::result::Result<(), DecodeError> {
        if self.message().is_some() {
            return self.canonicalize(object).map(drop);
        }

        self.normalize_metadata(object)?;
        self.served.strategy.prune_unknown(object)?;
        self.served.strategy.set_defaults(object);
        Ok(())
    }

    /// Normalizes the metadata of a custom object, which its schema does not describe.
    fn normalize_metadata(
        &self,
        object: &mut Value,
    ) -> std::result::Result<Vec<String>, DecodeError> {
        if self.served.builtin.is_some() {
            return Ok(Vec::new());
        }

        let message = Message::named("meta.v1.ObjectMeta").expect("built in");
        let unknown = normalize(message, &mut object["metadata"])?;
        Ok(unknown.iter().map(|path| format!("metadata.{path}")).collect())
    }

    /// Returns the object that field ownership of a new one starts from.
    pub(crate) fn empty_object(&self) -> Value {
        let mut object = json!({"apiVersion": self.served.api_version, "kind": self.served.kind});
        // Only a field of the wrong type makes this fail, and the object has no such field.
        self.normalize(&mut object).ok();
        object
    }

    /// Applies `fieldValidation` to unknown fields and to duplicates in a JSON body.
    pub(crate) fn check_fields(
        &self,
        unknown: &[String],
        input: &Input,
    ) -> std::result::Result<(), StrictError> {
        if self.validation == FieldValidation::Ignore {
            return Ok(());
        }

        let duplicates = duplicate_fields(&input.bytes)
            .into_iter()
            .map(|path| format!("duplicate field {path:?}"));
        let duplicates = duplicates.chain(input.duplicate_yaml_key());
        let problems: Vec<_> = unknown
            .iter()
            .map(|path| format!("unknown field {path:?}"))
            .chain(duplicates)
            .collect();
        if self.validation == FieldValidation::Strict && !problems.is_empty() {
            return Err(StrictError(problems));
        }
        problems.into_iter().for_each(|problem| self.warnings.add(problem));
        Ok(())
    }

    /// Checks a normalized object's name and namespace against the URL. Fills in a missing namespace.
    pub(crate) fn check_identity(&self, object: &mut Value) -> Result<()> {
        let name = metadata_text(object, "name");
        let is_unnamed_token_request = name.is_empty() && self.subresource == "token";
        if !self.name.is_empty() && name != self.name && !is_unnamed_token_request {
            return Err(ApiError::bad_request(format!(
                "the name of the object ({name}) does not match the name on the URL ({})",
                self.name
            )));
        }

        match metadata_text(object, "namespace") {
            _ if !self.served.namespaced => set_metadata(object, "namespace", Value::Null),
            "" => set_metadata(object, "namespace", self.namespace.as_str()),
            namespace if namespace == self.namespace => {}
            _ => {
                let message = "the namespace of the provided object does not match the namespace sent on the request";
                return Err(ApiError::bad_request(message));
            }
        }
        Ok(())
    }
}

fn wrong_kind(object: &Value, api_version: &str, kind: &str) -> ApiError {
    let found_version = object["apiVersion"].as_str().unwrap_or(api_version);
    let found_kind = object["kind"].as_str().unwrap_or(kind);
    let cause = match Message::of_kind(found_version, found_kind) {
        Some(_) => "unknown conversion".to_owned(),
        None => format!("no kind {found_kind:?} is registered for version {found_version:?}"),
    };
    let version = found_version.rsplit('/').next().unwrap_or_default();
    ApiError::bad_request(format!(
        "{found_kind} in version {version:?} cannot be handled as a {kind}: {cause}"
    ))
}

/// Returns a string of an object's metadata, or an empty one.
pub(crate) fn metadata_text<'a>(object: &'a Value, name: &str) -> &'a str {
    object["metadata"][name].as_str().unwrap_or_default()
}

/// Sets a member of a normalized object's metadata. Null removes it.
pub(crate) fn set_metadata(object: &mut Value, name: &str, value: impl Into<Value>) {
    let Some(Value::Object(metadata)) = object.get_mut("metadata") else { return };
    match value.into() {
        Value::Null => metadata.remove(name),
        value => metadata.insert(name.to_owned(), value),
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_yaml_key_is_reported_as_go_does() {
        let bytes = Bytes::from("data:\n  a: one\n  a: two\n");
        let input = Input { media_type: "application/yaml".into(), bytes };
        assert_eq!(
            input.duplicate_yaml_key().as_deref(),
            Some("yaml: unmarshal errors:\n  line 3: key \"a\" already set in map")
        );
    }
}
