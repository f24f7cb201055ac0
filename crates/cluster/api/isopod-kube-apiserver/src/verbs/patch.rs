//! The ways in which a request describes a new version of an object.

use isopod_kube_patch::{PatchError, json_patch, merge_patch, strategic_patch};
use isopod_kube_schema::{DecodeError, FieldPath, Message};
use serde_json::{Value, json};

use super::Writer;
use crate::call::{Call, FieldValidation};
use crate::decode::{Input, metadata_text, unsupported_media_type};
use crate::registry::Served;
use crate::request::Query;
use crate::versions::ApplyError;
use crate::{ApiError, Result};

const JSON_PATCH: &str = "application/json-patch+json";
const MERGE_PATCH: &str = "application/merge-patch+json";
const STRATEGIC_PATCH: &str = "application/strategic-merge-patch+json";
const APPLY_PATCH: &str = "application/apply-patch+yaml";

/// A change to an object.
pub(crate) enum Change {
    /// A decoded and defaulted replacement.
    Replace(Value),
    /// A JSON, merge or strategic patch, by the input's media type.
    Patch { input: Input, patch: Value },
    /// A server-side apply.
    Apply { config: Value, force: bool },
}

impl Served {
    /// Returns the media types of the patches that the resource accepts.
    pub(crate) fn patch_types(&self) -> &'static [&'static str] {
        match self.builtin {
            Some(_) => &[JSON_PATCH, MERGE_PATCH, STRATEGIC_PATCH, APPLY_PATCH],
            None => &[JSON_PATCH, MERGE_PATCH, APPLY_PATCH],
        }
    }
}

impl Change {
    pub(super) fn from_patch(call: &Call, query: &Query, input: &Input) -> Result<Self> {
        if !call.served.patch_types().contains(&input.media_type.as_str()) {
            return Err(unsupported_media_type(call.served.patch_types()));
        }
        let refuse = |error| Err(ApiError::invalid_option("PatchOptions", error));
        if input.media_type != APPLY_PATCH {
            if query.boolean("force").is_some() {
                return refuse(
                    FieldPath::new("force").forbidden("may not be specified for non-apply patch"),
                );
            }
            let patch = serde_json::from_slice(&input.bytes);
            let patch = patch
                .map_err(|error| ApiError::bad_request(format!("invalid JSON patch: {error}")))?;
            return Ok(Self::Patch { input: input.clone(), patch });
        }

        if query.get("fieldManager").is_empty() {
            return refuse(FieldPath::new("fieldManager").required("is required for apply patch"));
        }
        let config = input.parse_yaml()?;
        let (api_version, kind) = call.served.body_kind(&call.subresource);
        if config["apiVersion"] != api_version || config["kind"] != kind {
            let found = |name: &str| config[name].as_str().unwrap_or_default();
            return Err(ApiError::bad_request(format!(
                "invalid object type: {}, Kind={}; expected {api_version}, Kind={kind}",
                found("apiVersion"),
                found("kind")
            )));
        }

        if call.validation == FieldValidation::Strict
            && let Some(cause) = input.duplicate_yaml_key()
        {
            return Err(ApiError::bad_request(format!(
                "error strict decoding patch: error converting YAML to JSON: {cause}"
            )));
        }
        call.check_fields(&[], input).map_err(ApiError::bad_request)?;
        Ok(Self::Apply { config, force: query.boolean("force") == Some(true) })
    }
}

impl Writer {
    /// Returns the changed object, normalized and defaulted.
    pub(super) async fn changed(&self, call: &Call, change: &Change, old: &Value) -> Result<Value> {
        let mut new = match change {
            Change::Replace(object) => return Ok(object.clone()),
            Change::Patch { input, patch } => patched(call, old, input, patch)?,
            Change::Apply { config, force } => self.applied(call, old, config, *force).await?,
        };
        call.check_identity(&mut new)?;
        Ok(new)
    }

    /// Merges an applied configuration into `old`, and then adds the defaults.
    async fn applied(
        &self,
        call: &Call,
        old: &Value,
        config: &Value,
        force: bool,
    ) -> Result<Value> {
        if !config["metadata"].is_object() && !config["metadata"].is_null() {
            return Err(ApiError::bad_request("metadata must be an object"));
        }

        let manager = call.field_manager();
        let result = match call.subresource.as_str() {
            "scale" => manager.apply(old, config, force, |_| {}).map_err(ApplyError::Patch),
            _ => manager.apply_across(&self.converter.for_call(call), old, config, force).await,
        };

        // Upstream gives these client errors no code of their own, and clients match their text.
        let (api_version, kind) = call.served.body_kind(&call.subresource);
        let core = if api_version.contains('/') { "" } else { "/" };
        let kind = format!("{core}{api_version}, Kind={kind}");
        let subject = format!(
            "{}/{}; {kind}",
            metadata_text(config, "namespace"),
            metadata_text(config, "name")
        );
        let mut merged = result.map_err(|error| match error {
            ApplyError::Patch(PatchError::Schema(cause)) => ApiError::new(
                500,
                "",
                format!("failed to create typed patch object ({subject}): {cause}"),
            ),
            ApplyError::Patch(error) => error.into(),
            ApplyError::Conversion(error) => error,
        })?;

        call.canonicalize_result(&mut merged).map_err(|cause| {
            let is_base64 = matches!(cause, DecodeError::Base64(_));
            let decoding = if is_base64 { "error decoding from json: " } else { "" };
            let message = format!(
                "failed to convert new object ({subject}) to proper version: \
                 unable to convert unstructured object to {kind}: {decoding}{cause}"
            );
            ApiError::new(500, "", message)
        })?;
        if call.subresource.is_empty()
            && let Some(resource) = call.served.builtin
        {
            resource.prepare_ownership(&mut merged);
        }
        Ok(merged)
    }
}

fn patched(call: &Call, old: &Value, input: &Input, patch: &Value) -> Result<Value> {
    let mut new = old.clone();
    match input.media_type.as_str() {
        JSON_PATCH => json_patch(&mut new, patch.clone()).map_err(|error| match error {
            PatchError::Failed(_) | PatchError::TestFailed { .. } => ApiError::new(
                422,
                "Invalid",
                "the server rejected our request due to an error in our request",
            )
            .with_details(json!({"causes": [{"message": error.to_string()}]})),
            other => other.into(),
        })?,
        MERGE_PATCH => merge_patch(&mut new, patch)?,
        _ => {
            let (api_version, kind) = call.served.body_kind(&call.subresource);
            let message =
                Message::of_kind(api_version, kind).ok_or_else(|| unsupported_media_type(&[]))?;
            strategic_patch(message, &mut new, patch.clone())?;
        }
    }

    call.check_kind(&mut new)?;
    let refuse = |cause: String| {
        ApiError::invalid("", "", "", &[FieldPath::new("patch").invalid(patch.to_string(), cause)])
    };
    let unknown = call.canonicalize(&mut new).map_err(|error| refuse(error.to_string()))?;
    call.check_fields(&unknown, input).map_err(|error| refuse(error.to_string()))?;
    Ok(new)
}
