//! Policies and bindings as types. The validating and the mutating kinds share them.
//!
//! Each is read in parts, so that a fault in one does not hide which writes are meant, nor the
//! `failurePolicy`.

use isopod_kube_cel::PatchType;
use isopod_kube_storage::Object;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::programs::Expression;
use crate::parsed::{Malformed, Parse, decode, member};
use crate::webhooks::{MatchResources, Selector};

/// A ValidatingAdmissionPolicy or a MutatingAdmissionPolicy.
pub(super) struct Policy {
    pub(super) name: String,
    pub(super) failure_policy: FailurePolicy,
    pub(super) reinvocation_policy: ReinvocationPolicy,
    pub(super) match_constraints: MatchResources,
    pub(super) logic: Logic,
    /// If it is set, every write that matches is a failure, and `logic` may be empty.
    pub(super) fault: Option<Malformed>,
}

/// A binding of either kind.
pub(super) struct Binding {
    pub(super) name: String,
    pub(super) policy_name: Result<String, Malformed>,
    pub(super) match_resources: Option<MatchResources>,
    pub(super) param_ref: Option<ParamRef>,
    pub(super) validation_actions: Vec<ValidationAction>,
    /// If it is set, every write that matches the binding and its policy is a failure.
    pub(super) fault: Option<Malformed>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Deserialize)]
pub(super) enum FailurePolicy {
    /// Early releases stored an empty text as it came.
    #[default]
    #[serde(alias = "")]
    Fail,
    Ignore,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Deserialize)]
pub(super) enum ReinvocationPolicy {
    #[default]
    Never,
    IfNeeded,
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize, Serialize)]
pub(super) enum ValidationAction {
    Deny,
    Warn,
    Audit,
}

/// The expressions of a policy or a webhook, and the kind of their parameters. Every normalized
/// object fits, even an invalid one, so that validation can report all faults at once.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Logic {
    pub(super) param_kind: Option<ParamKind>,
    pub(super) match_conditions: Vec<MatchCondition>,
    pub(super) variables: Vec<Variable>,
    pub(super) validations: Vec<Validation>,
    pub(super) audit_annotations: Vec<AuditAnnotation>,
    pub(super) mutations: Vec<Mutation>,
}

#[derive(Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct ParamKind {
    pub(super) api_version: String,
    pub(super) kind: String,
}

#[derive(Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct ParamRef {
    pub(super) name: Option<String>,
    pub(super) namespace: Option<String>,
    pub(super) selector: Option<Selector>,
    pub(super) parameter_not_found_action: NotFoundAction,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Deserialize)]
pub(super) enum NotFoundAction {
    /// Validation requires the field. Kubernetes' admission allows a write if it is missing.
    #[default]
    Allow,
    Deny,
}

#[derive(Deserialize)]
pub(crate) struct MatchCondition {
    pub(super) expression: Expression,
}

#[derive(Deserialize)]
pub(super) struct Variable {
    pub(super) name: String,
    pub(super) expression: Expression,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Validation {
    pub(super) expression: Expression,
    pub(super) message: Option<String>,
    pub(super) message_expression: Option<Expression>,
    #[serde(default)]
    pub(super) reason: Reason,
}

/// The status with which a validation denies a write.
#[derive(Clone, Copy, Default, Deserialize)]
pub(super) enum Reason {
    Forbidden,
    Unauthorized,
    RequestEntityTooLarge,
    /// It stands for an unknown reason too, since the write is denied either way.
    #[default]
    #[serde(other)]
    Invalid,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct AuditAnnotation {
    pub(super) key: String,
    pub(super) value_expression: Expression,
}

/// An element of a policy's `mutations`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Mutation {
    patch_type: MutationType,
    apply_configuration: Option<PatchSource>,
    json_patch: Option<PatchSource>,
}

#[derive(Deserialize)]
enum MutationType {
    ApplyConfiguration,
    #[serde(rename = "JSONPatch")]
    JsonPatch,
    #[serde(other)]
    Unknown,
}

#[derive(Deserialize)]
struct PatchSource {
    expression: Option<Expression>,
}

/// The part of a mutation that its `patchType` selects.
pub(super) struct Patch<'a> {
    pub(super) form: PatchType,
    /// The member that holds the expression.
    pub(super) field: &'static str,
    pub(super) expression: &'a Expression,
}

impl Parse for Policy {
    fn parse(object: &Object) -> Self {
        let object_json = object.parse();
        let spec = spec(&object_json);
        let mut faults = Faults::default();

        let logic = faults.note(decode(spec, "spec"));
        let failure_policy = faults.note(member(spec, "failurePolicy"));
        let reinvocation_policy = faults.note(member(spec, "reinvocationPolicy"));
        let match_constraints = faults.resources(spec, "matchConstraints").unwrap_or_else(|| {
            faults.add("policy contained no match constraints, a required field".into());
            MatchResources::default()
        });

        Self {
            name: object.name().into(),
            failure_policy,
            reinvocation_policy,
            match_constraints,
            logic,
            fault: faults.first,
        }
    }
}

impl Parse for Binding {
    fn parse(object: &Object) -> Self {
        let object_json = object.parse();
        let spec = spec(&object_json);
        let mut faults = Faults::default();

        let policy_name = match spec {
            Value::Object(_) => member(spec, "policyName"),
            _ => Err(Malformed("spec: not an object".into())),
        };
        let match_resources = faults.resources(spec, "matchResources");
        let param_ref = faults.note(member(spec, "paramRef"));
        let validation_actions = faults.note(member(spec, "validationActions"));

        Self {
            name: object.name().into(),
            policy_name,
            match_resources,
            param_ref,
            validation_actions,
            fault: faults.first,
        }
    }
}

impl Policy {
    pub(super) fn ignores_failures(&self) -> bool {
        self.failure_policy == FailurePolicy::Ignore
    }
}

impl Reason {
    /// Returns the HTTP status code, and the reason as a Status spells it.
    pub(super) fn status(self) -> (u16, &'static str) {
        match self {
            Self::Forbidden => (403, "Forbidden"),
            Self::Unauthorized => (401, "Unauthorized"),
            Self::RequestEntityTooLarge => (413, "RequestEntityTooLarge"),
            Self::Invalid => (422, "Invalid"),
        }
    }
}

impl Mutation {
    /// Returns `None` for a mutation that validation refuses.
    pub(super) fn patch(&self) -> Option<Patch<'_>> {
        let (form, field, source) = match self.patch_type {
            MutationType::ApplyConfiguration => {
                (PatchType::ApplyConfiguration, "applyConfiguration", &self.apply_configuration)
            }
            MutationType::JsonPatch => (PatchType::JsonPatch, "jsonPatch", &self.json_patch),
            MutationType::Unknown => return None,
        };
        let expression = source.as_ref()?.expression.as_ref()?;
        (!expression.source.trim().is_empty()).then_some(Patch { form, field, expression })
    }
}

/// Returns the spec of a policy or a binding, which is null if there is none.
pub(super) fn spec(object: &Value) -> &Value {
    &object["spec"]
}

/// Keeps the first fault among the parts of an object.
#[derive(Default)]
struct Faults {
    first: Option<Malformed>,
}

impl Faults {
    fn add(&mut self, message: String) {
        self.first.get_or_insert(Malformed(message));
    }

    /// Returns a part, or its default in place of a malformed one.
    fn note<T: Default>(&mut self, part: Result<T, Malformed>) -> T {
        part.unwrap_or_else(|Malformed(message)| {
            self.add(message);
            T::default()
        })
    }

    /// Reads a MatchResources. With a fault, it matches every write that could have been meant.
    fn resources(&mut self, spec: &Value, name: &str) -> Option<MatchResources> {
        let mut resources = self.note(member::<Option<MatchResources>>(spec, name))?;
        if let Some(fault) = resources.widen() {
            self.add(format!("{name}: {fault}"));
        }
        Some(resources)
    }
}
