//! The AdmissionReview: the request that webhooks and policies see, and a webhook's answer.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};

use super::{Phase, Write};
use crate::access::items;
use crate::admission::Operation;
use crate::call::Call;
use crate::decode::text;
use crate::registry::Served;
use crate::{Result, Server};

const CURRENT_VERSION: &str = "admission.k8s.io/v1";

impl Server {
    /// Returns the AdmissionRequest for a write, with its objects in the version `target`.
    pub(crate) async fn admission_request(
        &self,
        target: &Served,
        write: Write<'_>,
        object: &Value,
    ) -> Result<Value> {
        let Write { call, operation, old } = write;
        let name = if call.name.is_empty() { text(object, "name") } else { &call.name };
        let namespace = if call.served.is("Namespace") { name } else { &call.namespace };
        let mut request = without_empty(json!({
            "uid": crate::verbs::new_uid(),
            "operation": format!("{operation:?}").to_uppercase(),
            "dryRun": call.dry_run,
            "kind": kind(target, &call.subresource),
            "resource": resource(target),
            "subResource": call.subresource,
            "requestKind": kind(&call.served, &call.subresource),
            "requestResource": resource(&call.served),
            "requestSubResource": call.subresource,
            "name": name,
            "namespace": namespace,
            "userInfo": without_empty(call.user.info()),
        }));

        // These three are null where they do not apply.
        request["options"] = options(call, operation);
        for (field, object) in [("object", Some(object)), ("oldObject", old)] {
            let object = object.cloned().unwrap_or_default();
            request[field] = self.convert_body(call, object, &call.served, target).await?;
        }
        Ok(request)
    }

    /// Converts the object of a call. A subresource's own kind, such as Scale, has one version.
    pub(super) async fn convert_body(
        &self,
        call: &Call,
        object: Value,
        from: &Served,
        to: &Served,
    ) -> Result<Value> {
        if object.is_null() || from.body_kind(&call.subresource) == to.body_kind(&call.subresource)
        {
            return Ok(object);
        }
        self.convert(object, from, to).await
    }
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

/// A webhook's valid answer.
pub(super) struct Answer {
    /// The AdmissionResponse.
    pub(super) response: Value,
    /// The operations of its JSON patch.
    pub(super) patch: Vec<Value>,
}

impl Answer {
    /// Checks the answer to `review`. The error is the cause for which it is invalid.
    pub(super) fn read(
        mut answer: Value,
        review: &Value,
        phase: Phase,
    ) -> std::result::Result<Self, String> {
        let response = answer.get_mut("response").filter(|response| response.is_object());
        let response = response.ok_or("webhook response was absent")?.take();
        let encoded = response["patch"].as_str().unwrap_or_default();

        // Version v1beta1 had none of these rules.
        if review["apiVersion"] == CURRENT_VERSION {
            let uid = &review["request"]["uid"];
            if response["uid"] != *uid {
                return Err(format!("expected response.uid={uid}, got {}", response["uid"]));
            }
            if answer["apiVersion"] != CURRENT_VERSION || answer["kind"] != "AdmissionReview" {
                return Err(format!(
                    "expected webhook response of {CURRENT_VERSION}, Kind=AdmissionReview, got {}, Kind={}",
                    answer["apiVersion"].as_str().unwrap_or("/"),
                    answer["kind"].as_str().unwrap_or_default(),
                ));
            }
            check_patch_type(phase, !encoded.is_empty(), response["patchType"].as_str())?;
        }

        let patch = match encoded {
            "" => Vec::new(),
            _ => decode_patch(encoded).ok_or("response.patch is not a JSON patch in Base64")?,
        };
        Ok(Self { response, patch })
    }
}

fn check_patch_type(
    phase: Phase,
    has_patch: bool,
    patch_type: Option<&str>,
) -> std::result::Result<(), &'static str> {
    Err(match (phase, has_patch, patch_type) {
        (_, false, None) | (Phase::Mutating, true, Some("JSONPatch")) => return Ok(()),
        (Phase::Validating, true, _) => "validating webhook may not return response.patch",
        (Phase::Validating, false, _) => "validating webhook may not return response.patchType",
        (Phase::Mutating, true, None) => {
            "webhook returned response.patch but not response.patchType"
        }
        (Phase::Mutating, false, _) => "webhook returned response.patchType but not response.patch",
        (Phase::Mutating, true, _) => "webhook returned a response.patchType other than JSONPatch",
    })
}

/// Decodes a patch. Go encodes one without operations as null.
fn decode_patch(encoded: &str) -> Option<Vec<Value>> {
    let json = BASE64_STANDARD.decode(encoded).ok()?;
    serde_json::from_slice::<Option<Vec<Value>>>(&json).ok().map(Option::unwrap_or_default)
}
