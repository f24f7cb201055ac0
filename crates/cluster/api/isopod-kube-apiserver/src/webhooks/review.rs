//! The AdmissionReview: the request that webhooks and policies see, and a webhook's answer.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use isopod_base::uuid;
use isopod_yaml::lenient::items;
use serde_json::{Value, json};

use super::{Phase, Write};
use crate::Result;
use crate::admission::Operation;
use crate::call::Call;
use crate::decode::metadata_text;
use crate::registry::Served;
use crate::versions::Converter;

const CURRENT_VERSION: &str = "admission.k8s.io/v1";

/// Returns the AdmissionRequest for a write, with its objects in the version `target`.
pub(crate) async fn admission_request(
    converter: &Converter,
    target: &Served,
    write: Write<'_>,
    object: &Value,
) -> Result<Value> {
    let Write { call, operation, old } = write;
    let name = if call.name.is_empty() { metadata_text(object, "name") } else { &call.name };
    let namespace = if call.served.is("Namespace") { name } else { &call.namespace };
    let mut request = without_empty(json!({
        "uid": uuid::random(),
        "operation": format!("{operation:?}").to_uppercase(),
        "dryRun": call.dry_run,
        "kind": kind(target, &call.subresource),
        "resource": resource(target),
        "subResource": call.subresource,
        "requestKind": kind(&call.served, &call.subresource),
        "requestResource": resource(&call.served),
        "requestSubResource": call.subresource,
        // Kubernetes admits the deletions of a collection under the request's own, empty name.
    "name": if call.is_batch { "" } else { name },
        "namespace": namespace,
        "userInfo": without_empty(call.user.info()),
    }));

    // These three are null where they do not apply.
    request["options"] = options(call, operation);
    for (field, object) in [("object", Some(object)), ("oldObject", old)] {
        let object = object.cloned().unwrap_or_default();
        request[field] = converter.convert_body(call, object, &call.served, target).await?;
    }
    Ok(request)
}

fn kind(served: &Served, subresource: &str) -> Value {
    let (api_version, kind) = served.body_kind(subresource);
    let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
    json!({"group": group, "version": version, "kind": kind})
}

fn resource(served: &Served) -> Value {
    json!({"group": served.group, "version": served.version, "resource": served.plural})
}

fn options(call: &Call, operation: Operation) -> Value {
    if operation == Operation::Connect {
        return Value::Null;
    }
    let mut options = Value::Object(call.options.clone());
    options["apiVersion"] = "meta.k8s.io/v1".into();
    options["kind"] = format!("{operation:?}Options").into();
    options["dryRun"] = json!(call.dry_run.then_some(["All"]));
    without_empty(options)
}

/// Leaves out empty members, as Go's `omitempty` does. Webhooks and policies test for their absence.
fn without_empty(mut object: Value) -> Value {
    if let Some(members) = object.as_object_mut() {
        members.retain(|_, member| match member {
            Value::Null => false,
            Value::String(text) => !text.is_empty(),
            Value::Array(items) => !items.is_empty(),
            Value::Object(members) => !members.is_empty(),
            Value::Bool(_) | Value::Number(_) => true,
        });
    }
    object
}

/// Wraps a request in the first version of AdmissionReview that a webhook and this server share.
pub(super) fn envelope(hook: &Value, request: &Value) -> Value {
    let mut versions = items(&hook["admissionReviewVersions"]).iter().filter_map(Value::as_str);
    let version = versions.find(|version| matches!(*version, "v1" | "v1beta1")).unwrap_or("v1");
    let api_version = format!("admission.k8s.io/{version}");
    json!({"apiVersion": api_version, "kind": "AdmissionReview", "request": request})
}

/// A webhook's answer that breaks the rules of AdmissionReview.
#[derive(Debug, thiserror::Error)]
pub(super) enum InvalidAnswer {
    #[error("webhook response was absent")]
    Absent,
    #[error("expected response.uid={expected}, got {found}")]
    Uid { expected: Value, found: Value },
    #[error(
        "expected webhook response of {CURRENT_VERSION}, Kind=AdmissionReview, got {api_version}, Kind={kind}"
    )]
    Kind { api_version: String, kind: String },
    #[error("validating webhook may not return response.{0}")]
    ValidatingPatch(&'static str),
    #[error("webhook returned response.{present} but not response.{absent}")]
    HalfPatch { present: &'static str, absent: &'static str },
    #[error("webhook returned a response.patchType other than JSONPatch")]
    PatchType,
    #[error("response.patch is not a JSON patch in Base64")]
    PatchEncoding,
}

/// A webhook's valid answer.
pub(super) struct Answer {
    /// The AdmissionResponse.
    pub(super) response: Value,
    /// The operations of its JSON patch.
    pub(super) patch: Vec<Value>,
}

impl Answer {
    /// Checks the answer to `review`.
    pub(super) fn read(
        mut answer: Value,
        review: &Value,
        phase: Phase,
    ) -> std::result::Result<Self, InvalidAnswer> {
        let response = answer.get_mut("response").filter(|response| response.is_object());
        let response = response.ok_or(InvalidAnswer::Absent)?.take();
        let encoded = response["patch"].as_str().unwrap_or_default();

        // Version v1beta1 had none of these rules.
        if review["apiVersion"] == CURRENT_VERSION {
            let uid = &review["request"]["uid"];
            if response["uid"] != *uid {
                return Err(InvalidAnswer::Uid {
                    expected: uid.clone(),
                    found: response["uid"].clone(),
                });
            }
            if answer["apiVersion"] != CURRENT_VERSION || answer["kind"] != "AdmissionReview" {
                return Err(InvalidAnswer::Kind {
                    api_version: answer["apiVersion"].as_str().unwrap_or("/").into(),
                    kind: answer["kind"].as_str().unwrap_or_default().into(),
                });
            }
            check_patch_type(phase, !encoded.is_empty(), response["patchType"].as_str())?;
        }

        let patch = match encoded {
            "" => Vec::new(),
            _ => decode_patch(encoded).ok_or(InvalidAnswer::PatchEncoding)?,
        };
        Ok(Self { response, patch })
    }
}

fn check_patch_type(
    phase: Phase,
    has_patch: bool,
    patch_type: Option<&str>,
) -> std::result::Result<(), InvalidAnswer> {
    Err(match (phase, has_patch, patch_type) {
        (_, false, None) | (Phase::Mutating, true, Some("JSONPatch")) => return Ok(()),
        (Phase::Validating, true, _) => InvalidAnswer::ValidatingPatch("patch"),
        (Phase::Validating, false, _) => InvalidAnswer::ValidatingPatch("patchType"),
        (Phase::Mutating, true, None) => {
            InvalidAnswer::HalfPatch { present: "patch", absent: "patchType" }
        }
        (Phase::Mutating, false, _) => {
            InvalidAnswer::HalfPatch { present: "patchType", absent: "patch" }
        }
        (Phase::Mutating, true, _) => InvalidAnswer::PatchType,
    })
}

/// Decodes a patch. Go encodes one without operations as null.
fn decode_patch(encoded: &str) -> Option<Vec<Value>> {
    let json = BASE64_STANDARD.decode(encoded).ok()?;
    serde_json::from_slice::<Option<Vec<Value>>>(&json).ok().map(Option::unwrap_or_default)
}
