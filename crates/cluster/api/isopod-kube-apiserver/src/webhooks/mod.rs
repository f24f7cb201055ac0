//! Admission webhooks: the order of the calls, and the effect of each answer.

mod matching;
mod resources;
mod review;

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use isopod_kube_storage::Object;
use isopod_yaml::lenient::{items, text};
use serde::Deserialize;
use serde_json::Value;

pub(crate) use self::matching::Matcher;
pub(crate) use self::resources::{MatchResources, Selector};
pub(crate) use self::review::admission_request;
use self::review::{Answer, InvalidAnswer};
use crate::access::{Authorizer, User};
use crate::admission::Operation;
use crate::call::Call;
use crate::metrics::{Metrics, WEBHOOK_DURATION};
use crate::objects::Objects;
use crate::outbound::{OutboundError, ServiceResolver};
use crate::parsed::{Malformed, Parse, Parsed, decode};
use crate::policies::{MatchCondition, meets_conditions};
use crate::registry::Served;
use crate::versions::Converter;
use crate::{ApiError, Result};

/// Kubernetes' default for a webhook's `timeoutSeconds`.
const DEFAULT_TIMEOUT_S: u64 = 10;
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

#[derive(Debug, Clone, Copy)]
enum Phase {
    Mutating,
    Validating,
}

/// A write, apart from the object that is written.
#[derive(Clone, Copy)]
pub(crate) struct Write<'a> {
    pub(crate) call: &'a Call,
    pub(crate) operation: Operation,
    pub(crate) old: Option<&'a Value>,
}

/// The outcome of the first round of the mutating webhooks.
#[derive(Default)]
pub(crate) struct Round {
    pub(crate) is_changed: bool,
    repeats: Vec<Repeat>,
}

/// A webhook whose `reinvocationPolicy` is `IfNeeded`, and the object as it left it.
struct Repeat {
    hook: Arc<Hook>,
    seen: Value,
}

/// The webhooks of a configuration.
pub(crate) struct Configuration(Vec<Arc<Hook>>);

struct Hook {
    json: Value,
    filter: std::result::Result<Filter, Malformed>,
}

/// The fields that decide whether a webhook is called.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Filter {
    #[serde(flatten)]
    resources: MatchResources,
    #[serde(default)]
    match_conditions: Vec<MatchCondition>,
}

/// A webhook whose rules and selectors match a write.
struct Match<'a> {
    hook: &'a Value,
    conditions: &'a [MatchCondition],
    /// The version in which the webhook sees the object.
    target: Arc<Served>,
}

/// The effect of a mutating webhook on a write.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Outcome {
    /// Its rules, selectors or match conditions exclude the write, so it was not called.
    Skipped,
    Unchanged,
    Changed,
}

/// A call of a webhook that gave no valid answer.
#[derive(Debug, thiserror::Error)]
enum WebhookError {
    #[error("failed to call webhook: {0}")]
    Call(#[from] OutboundError),
    #[error("received invalid webhook response: {0}")]
    Answer(#[from] InvalidAnswer),
}

/// Calls the admission webhooks.
pub(crate) struct Webhooks {
    pub(crate) objects: Objects,
    pub(crate) matcher: Matcher,
    pub(crate) converter: Arc<Converter>,
    pub(crate) resolver: ServiceResolver,
    pub(crate) parsed: Parsed<Configuration>,
    /// The authorizer that `matchConditions` may ask.
    pub(crate) authorizer: Arc<Authorizer>,
    pub(crate) metrics: Arc<Metrics>,
}

impl Webhooks {
    /// Calls the mutating webhooks in turn.
    pub(crate) async fn mutate(&self, write: Write<'_>, object: &mut Value) -> Result<Round> {
        let mut round = Round::default();
        for hook in self.hooks(write.call, Phase::Mutating) {
            let outcome = self.call_mutating(&hook, write, object).await?;
            // As in Kubernetes, only a webhook that was called can be called again.
            if outcome == Outcome::Skipped {
                continue;
            }
            round.is_changed |= outcome == Outcome::Changed;
            if hook.json["reinvocationPolicy"] == "IfNeeded" {
                round.repeats.push(Repeat { hook, seen: object.clone() });
            }
        }
        Ok(round)
    }

    /// Calls each `IfNeeded` webhook again if the object has changed since its first call.
    pub(crate) async fn reinvoke(
        &self,
        write: Write<'_>,
        object: &mut Value,
        first: Round,
    ) -> Result<()> {
        for Repeat { hook, seen } in first.repeats {
            if seen != *object {
                self.call_mutating(&hook, write, object).await?;
            }
        }
        Ok(())
    }

    /// Calls the validating webhooks concurrently, and returns the first refusal.
    pub(crate) async fn validate(&self, write: Write<'_>, object: &Value) -> Result<()> {
        let hooks = self.hooks(write.call, Phase::Validating);
        let mut calls = Vec::new();
        for hook in &hooks {
            if let Some(matched) = self.match_hook(hook, write, object)? {
                calls.push(async move {
                    let request =
                        admission_request(&self.converter, &matched.target, write, object).await?;
                    if !self.conditions_hold(&matched, write.call, &request)? {
                        return Ok(());
                    }
                    self.consult(&matched, Phase::Validating, write.call, &request).await.map(drop)
                });
            }
        }
        join_all(calls).await.into_iter().collect()
    }

    /// Returns the webhooks of a phase. A broken webhook must keep nobody from repairing its
    /// configuration, nor the server from starting, so those writes are exempt.
    fn hooks(&self, call: &Call, phase: Phase) -> Vec<Arc<Hook>> {
        let is_exempt =
            call.served.group == "admissionregistration.k8s.io" || call.user == User::apiserver();
        if is_exempt {
            return Vec::new();
        }

        let kind = match phase {
            Phase::Mutating => "MutatingWebhookConfiguration",
            Phase::Validating => "ValidatingWebhookConfiguration",
        };
        let configurations = self.objects.all(kind, "");
        configurations.iter().flat_map(|stored| self.parsed.get(stored).0.clone()).collect()
    }

    /// Matches a write against a webhook's rules and selectors. If those cannot be read, the
    /// webhook's `failurePolicy` decides.
    fn match_hook<'a>(
        &self,
        Hook { json: hook, filter }: &'a Hook,
        write: Write<'_>,
        object: &Value,
    ) -> Result<Option<Match<'a>>> {
        let Filter { resources, match_conditions: conditions } = match filter {
            Ok(filter) => filter,
            Err(fault) if fails_open(hook) => {
                tracing::debug!(%fault, "skipping a malformed webhook");
                return Ok(None);
            }
            Err(fault) => return Err(ApiError::internal(fault)),
        };
        // Unlike a binding, a webhook without rules matches nothing.
        if resources.resource_rules.is_empty() {
            return Ok(None);
        }

        let target = self.matcher.match_request(resources, write, object);
        Ok(target.map(|target| Match { hook, conditions, target }))
    }

    /// Evaluates a webhook's `matchConditions`. An error skips a webhook that fails open.
    fn conditions_hold(&self, matched: &Match<'_>, call: &Call, request: &Value) -> Result<bool> {
        match meets_conditions(&self.authorizer, matched.conditions, &call.user, request) {
            Ok(holds) => Ok(holds),
            Err(_) if fails_open(matched.hook) => {
                // The cause is not logged: it may quote the object, which may be a Secret.
                let name = &matched.hook["name"];
                tracing::warn!(%name, "skipping a webhook whose match conditions failed");
                Ok(false)
            }
            Err(cause) => {
                let Served { group, plural, .. } = &*call.served;
                Err(ApiError::forbidden(group, plural, text(&request["name"]), &cause.to_string()))
            }
        }
    }

    /// Calls a mutating webhook if it matches, and applies its patch.
    async fn call_mutating(
        &self,
        hook: &Hook,
        write: Write<'_>,
        object: &mut Value,
    ) -> Result<Outcome> {
        let Some(matched) = self.match_hook(hook, write, object)? else {
            return Ok(Outcome::Skipped);
        };
        let mut request =
            admission_request(&self.converter, &matched.target, write, object).await?;
        if !self.conditions_hold(&matched, write.call, &request)? {
            return Ok(Outcome::Skipped);
        }

        let patch = self.consult(&matched, Phase::Mutating, write.call, &request).await?;
        if patch.is_empty() {
            return Ok(Outcome::Unchanged);
        }

        let seen = request["object"].take();
        let patched =
            self.apply_patch(matched.hook, write.call, matched.target, seen, patch).await?;
        let outcome = if patched == *object { Outcome::Unchanged } else { Outcome::Changed };
        *object = patched;
        Ok(outcome)
    }

    /// Patches the object that a webhook saw in the version `target`. Returns the result in the
    /// call's version, normalized and defaulted.
    async fn apply_patch(
        &self,
        hook: &Value,
        call: &Call,
        target: Arc<Served>,
        mut object: Value,
        patch: Vec<Value>,
    ) -> Result<Value> {
        let name = &hook["name"];
        let broken = |cause: String| {
            ApiError::internal(format!("admission webhook {name} broke the object: {cause}"))
        };

        if object.is_null() {
            return Err(ApiError::internal(format!(
                "admission webhook {name} attempted to modify the object, which is not supported \
                 for this operation"
            )));
        }
        isopod_kube_patch::json_patch(&mut object, patch.into()).map_err(ApiError::internal)?;

        let seen = Call { served: target, ..call.clone() };
        restore_version(&self.converter, call, &seen, object, &broken).await
    }

    /// Asks a webhook about an AdmissionRequest. Returns the operations of its patch.
    async fn consult(
        &self,
        matched: &Match<'_>,
        phase: Phase,
        call: &Call,
        request: &Value,
    ) -> Result<Vec<Value>> {
        let hook = matched.hook;
        let name = &hook["name"];
        let Answer { response, patch } = match self.send_review(hook, phase, request).await {
            Ok(answer) => answer,
            Err(cause) if fails_open(hook) => {
                tracing::warn!(%name, %cause, "ignoring a failed webhook");
                return Ok(Vec::new());
            }
            Err(cause) => {
                return Err(ApiError::internal(format!("failed calling webhook {name}: {cause}")));
            }
        };

        for warning in items(&response["warnings"]).iter().filter_map(Value::as_str) {
            call.warnings.add(warning);
        }
        for (key, value) in response["auditAnnotations"].as_object().into_iter().flatten() {
            call.warnings.annotate(format!("{}/{key}", text(name)), text(value));
        }

        if response["allowed"] == true {
            Ok(patch)
        } else {
            tracing::debug!(webhook = %name, "an admission webhook refused the request");
            Err(refusal(name, &response["status"]))
        }
    }

    /// Calls a webhook.
    async fn send_review(
        &self,
        hook: &Value,
        phase: Phase,
        request: &Value,
    ) -> std::result::Result<Answer, WebhookError> {
        let review = review::envelope(hook, request);
        let limit =
            Duration::from_secs(hook["timeoutSeconds"].as_u64().unwrap_or(DEFAULT_TIMEOUT_S));
        let started = Instant::now();
        let answer =
            match self.resolver.post_to_webhook(&hook["clientConfig"], &review, limit).await {
                Ok(answer) => Answer::read(answer, &review, phase).map_err(WebhookError::from),
                Err(cause) => Err(cause.into()),
            };

        let is_rejected = !answer.as_ref().is_ok_and(|answer| answer.response["allowed"] == true);
        let labels = [text(&hook["name"]), text(&request["operation"]), &is_rejected.to_string()];
        self.metrics.observe(&WEBHOOK_DURATION, &labels, started.elapsed());
        answer
    }
}

/// Converts an object that was patched in the version of `seen` to that of `call`, and leaves it
/// normalized and defaulted. `broken` reports an object that does not fit its type.
pub(crate) async fn restore_version(
    converter: &Converter,
    call: &Call,
    seen: &Call,
    mut object: Value,
    broken: &(dyn Fn(String) -> ApiError + Sync),
) -> Result<Value> {
    seen.check_kind(&mut object).map_err(|error| broken(error.to_string()))?;
    if !Arc::ptr_eq(&seen.served, &call.served) {
        let mut canonical = object.clone();
        seen.canonicalize_result(&mut canonical).map_err(|error| broken(error.to_string()))?;
        // Without a conversion webhook, pruning would drop the fields of the call's version.
        if call.served.builtin.is_some() || call.served.conversion.is_some() {
            object = canonical;
        }
        object = converter.convert_body(call, object, &seen.served, &call.served).await?;
    }
    call.canonicalize_result(&mut object).map_err(|error| broken(error.to_string()))?;
    Ok(object)
}

impl Parse for Configuration {
    fn parse(object: &Object) -> Self {
        let read = |hook: &Value| {
            let filter = decode(hook, &format!("webhook {}", hook["name"]));
            Arc::new(Hook { json: hook.clone(), filter })
        };
        Self(items(&object.parse()["webhooks"]).iter().map(read).collect())
    }
}

fn fails_open(hook: &Value) -> bool {
    hook["failurePolicy"] == "Ignore"
}

/// Converts the Status of a webhook's refusal to the error that the client gets.
fn refusal(name: &Value, status: &Value) -> ApiError {
    let explanation = ["message", "reason"]
        .iter()
        .find_map(|field| status[field].as_str().filter(|text| !text.is_empty()));
    let explanation: String =
        explanation.map_or(" without explanation".into(), |text| format!(": {text}"));
    let message = format!("admission webhook {name} denied the request{explanation}");

    // A refusal must not reach the client with a code that means success.
    let code = status["code"].as_u64().filter(|code| (400..600).contains(code)).unwrap_or(400);
    let reason = REASONS.into_iter().find(|reason| status["reason"] == *reason).unwrap_or_default();
    let details = status["details"].as_object().cloned().map_or(Value::Null, Value::Object);
    ApiError::new(code as u16, reason, message).with_details(details)
}
