//! Admission webhooks: the AdmissionReview that is sent, and the effect of the answer.

mod matching;

use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use futures_util::future::join_all;
use isopod_kube_storage::Object;
use serde_json::{Value, json};

use crate::access::{User, string};
use crate::admission::Operation;
use crate::call::Call;
use crate::registry::Served;
use crate::{ApiError, Result, Server};

/// The reasons that are passed on from a webhook's refusal.
const REASONS: [&str; 8] = [
    "AlreadyExists",
    "BadRequest",
    "Conflict",
    "Forbidden",
    "InternalError",
    "Invalid",
    "NotFound",
    "TooManyRequests",
];

/// A write, apart from the object that is written.
#[derive(Clone, Copy)]
pub(crate) struct Write<'a> {
    pub(crate) call: &'a Call,
    pub(crate) operation: Operation,
    pub(crate) old: Option<&'a Value>,
}

impl Server {
    /// Calls the mutating webhooks in turn. If one changed the object, `builtin` runs again, and so
    /// do the webhooks that ask for it and have not seen the result.
    pub(crate) async fn call_mutating_webhooks(
        &self,
        write: Write<'_>,
        object: &mut Value,
        builtin: impl Fn(&mut Value) -> Result<()>,
    ) -> Result<()> {
        let configurations = self.configurations(write.call, "Mutating");
        let (mut repeats, mut is_changed) = (Vec::new(), false);
        for hook in hooks(&configurations) {
            let Some(changed) = self.call_mutating(hook, write, object).await? else { continue };
            is_changed |= changed;
            if hook["reinvocationPolicy"] == "IfNeeded" {
                repeats.push((hook, object.clone()));
            }
        }
        if is_changed {
            builtin(object)?;
        }
        for (hook, seen) in repeats {
            if seen != *object {
                self.call_mutating(hook, write, object).await?;
            }
        }
        Ok(())
    }

    /// Calls the validating webhooks at once, and returns the first refusal.
    pub(crate) async fn call_validating_webhooks(
        &self,
        write: Write<'_>,
        object: &Value,
    ) -> Result<()> {
        let configurations = self.configurations(write.call, "Validating");
        let mut calls = Vec::new();
        for hook in hooks(&configurations) {
            if let Some(target) = self.match_webhook(hook, write, object) {
                calls.push(
                    async move { self.consult(hook, &target, write, object).await.map(drop) },
                );
            }
        }
        join_all(calls).await.into_iter().collect()
    }

    /// Returns the configurations of a phase. A broken webhook must keep nobody from repairing its
    /// configuration, nor the server from starting, so those writes are exempt.
    fn configurations(&self, call: &Call, phase: &str) -> Vec<Arc<Object>> {
        let is_exempt =
            call.served.group == "admissionregistration.k8s.io" || call.user == User::apiserver();
        if is_exempt || !self.access.admission.runs(&format!("{phase}AdmissionWebhook")) {
            return Vec::new();
        }
        self.storage
            .all(&self.registry.builtin(&format!("{phase}WebhookConfiguration")).collection, "")
    }

    /// Returns whether the webhook changed the object; `None` if it does not apply.
    async fn call_mutating(
        &self,
        hook: &Value,
        write: Write<'_>,
        object: &mut Value,
    ) -> Result<Option<bool>> {
        let Some(target) = self.match_webhook(hook, write, object) else { return Ok(None) };
        let (call, patch) = (write.call, self.consult(hook, &target, write, object).await?);
        if patch.as_array().is_none_or(Vec::is_empty) {
            return Ok(Some(false));
        }
        let fail = |cause: &dyn std::fmt::Display| {
            ApiError::internal(format!("admission webhook {} {cause}", hook["name"]))
        };
        if object.is_null() {
            return Err(fail(
                &"attempted to modify the object, which is not supported for this operation",
            ));
        }
        let mut patched = convert(call, object, &call.served, &target);
        isopod_kube_patch::json_patch(&mut patched, patch).map_err(ApiError::internal)?;
        let patched_call = Call { served: Arc::clone(&target), ..call.clone() };
        patched_call
            .check_kind(&mut patched)
            .map_err(|error| fail(&format!("broke the object: {error}")))?;
        patched_call
            .canonicalize(&mut patched)
            .map_err(|error| fail(&format!("broke the object: {error}")))?;
        let patched = convert(call, &patched, &target, &call.served);
        Ok(Some(std::mem::replace(object, patched) != *object))
    }

    /// Asks a webhook about a write. Returns its patch, or null.
    async fn consult(
        &self,
        hook: &Value,
        target: &Served,
        write: Write<'_>,
        object: &Value,
    ) -> Result<Value> {
        let (name, review) = (&hook["name"], review(hook, target, write, object));
        match self.meets_conditions(hook, &write.call.user, &review["request"]) {
            Ok(true) => {}
            Err(cause) if hook["failurePolicy"] != "Ignore" => {
                return Err(ApiError::forbidden(
                    &target.group,
                    &target.plural,
                    string(&review["request"]["name"]),
                    &cause,
                ));
            }
            _ => return Ok(Value::Null),
        }
        let limit = Duration::from_secs(hook["timeoutSeconds"].as_u64().unwrap_or(10));
        let started = std::time::Instant::now();
        let answer =
            match tokio::time::timeout(limit, self.post_to_webhook(&hook["clientConfig"], &review))
                .await
            {
                Ok(Ok(answer)) => read_answer(answer, &review)
                    .map_err(|cause| format!("received invalid webhook response: {cause}")),
                Ok(Err(cause)) => Err(format!("failed to call webhook: {cause}")),
                Err(_) => Err("failed to call webhook: context deadline exceeded".into()),
            };
        let is_rejected = !answer.as_ref().is_ok_and(|(response, _)| response["allowed"] == true);
        let labels =
            [string(name), string(&review["request"]["operation"]), &is_rejected.to_string()];
        self.metrics.observe(&crate::metrics::WEBHOOK_DURATION, &labels, started.elapsed());
        let (response, patch) = match answer {
            Ok(answer) => answer,
            Err(cause) if hook["failurePolicy"] == "Ignore" => {
                tracing::warn!(%name, cause, "ignoring a failed webhook");
                return Ok(Value::Null);
            }
            Err(cause) => {
                return Err(ApiError::internal(format!("failed calling webhook {name}: {cause}")));
            }
        };
        for warning in
            response["warnings"].as_array().into_iter().flatten().filter_map(Value::as_str)
        {
            write.call.warnings.add(warning);
        }
        if response["allowed"] == true {
            Ok(patch)
        } else {
            Err(refusal(name, &response["status"]))
        }
    }
}

fn hooks(configurations: &[Arc<Object>]) -> Vec<&Value> {
    configurations
        .iter()
        .filter_map(|configuration| configuration.value()["webhooks"].as_array())
        .flatten()
        .collect()
}

/// Converts between two versions of a resource. A subresource's own kind has only one version.
fn convert(call: &Call, object: &Value, from: &Served, to: &Served) -> Value {
    let mut object = object.clone();
    if object.is_object() && from.body_kind(&call.subresource) != to.body_kind(&call.subresource) {
        from.strategy.write_stored(&mut object);
        to.strategy.read_stored(&mut object);
    }
    object
}

pub(crate) fn review(hook: &Value, target: &Served, write: Write<'_>, object: &Value) -> Value {
    let (call, operation) = (write.call, format!("{:?}", write.operation));
    let kind = |served: &Served| {
        let (api_version, kind) = served.body_kind(&call.subresource);
        let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
        json!({"group": group, "version": version, "kind": kind})
    };
    let resource = |served: &Served| json!({"group": served.group, "version": served.version, "resource": served.plural});
    let versions = hook["admissionReviewVersions"].as_array().into_iter().flatten();
    let version = versions
        .filter_map(Value::as_str)
        .find(|version| matches!(*version, "v1" | "v1beta1"))
        .unwrap_or("v1");
    let name = if call.name.is_empty() { crate::decode::text(object, "name") } else { &call.name };
    json!({"apiVersion": format!("admission.k8s.io/{version}"), "kind": "AdmissionReview", "request": {
        "uid": crate::verbs::new_uid(), "operation": operation.to_uppercase(), "dryRun": call.dry_run,
        "kind": kind(target), "resource": resource(target), "subResource": call.subresource,
        "requestKind": kind(&call.served), "requestResource": resource(&call.served), "requestSubResource": call.subresource,
        "name": name, "namespace": if call.served.is("Namespace") { name } else { &call.namespace },
        "userInfo": call.user.info(), "options": {"apiVersion": "meta.k8s.io/v1", "kind": format!("{operation}Options")},
        "object": convert(call, object, &call.served, target),
        "oldObject": write.old.map(|old| convert(call, old, &call.served, target)),
    }})
}

/// Returns an AdmissionReview's `response`, and its decoded patch or null.
fn read_answer(mut answer: Value, review: &Value) -> std::result::Result<(Value, Value), String> {
    let response = answer
        .get_mut("response")
        .filter(|response| response.is_object())
        .ok_or("webhook response was absent")?
        .take();
    if review["apiVersion"] == "admission.k8s.io/v1" && response["uid"] != review["request"]["uid"]
    {
        return Err(format!(
            "expected response.uid={}, got {}",
            review["request"]["uid"], response["uid"]
        ));
    }
    let patch = match response["patch"].as_str().unwrap_or_default() {
        "" => Some(Value::Null),
        text => {
            BASE64_STANDARD.decode(text).ok().and_then(|json| serde_json::from_slice(&json).ok())
        }
    };
    let patch = patch
        .filter(|patch| patch.is_array() || patch.is_null())
        .ok_or("response.patch is not a JSON patch in Base64")?;
    Ok((response, patch))
}

fn refusal(name: &Value, status: &Value) -> ApiError {
    let explanation = ["message", "reason"]
        .iter()
        .find_map(|field| status[field].as_str().filter(|text| !text.is_empty()));
    let explanation = explanation.map_or(" without explanation".into(), |text| format!(": {text}"));
    let code = status["code"].as_u64().filter(|code| (400..600).contains(code)).unwrap_or(400);
    let reason = REASONS.into_iter().find(|reason| status["reason"] == *reason).unwrap_or_default();
    ApiError::new(
        code as u16,
        reason,
        format!("admission webhook {name} denied the request{explanation}"),
    )
    .with_details(status["details"].as_object().cloned().map_or(Value::Null, Value::Object))
}
