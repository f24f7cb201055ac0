//! One mutation of a MutatingAdmissionPolicy: from its expression to the patched object.

use isopod_kube_cel::{PatchType, PatchValueError};
use isopod_kube_patch::{MergeError, PatchError, json_patch, merge_configuration};
use serde_json::Value;

use super::expressions::{Environment, ExpressionError};
use super::spec::{Mutation, Patch};
use crate::call::Call;

/// A mutation that was not applied.
#[derive(Debug, thiserror::Error)]
pub(super) enum MutationError {
    #[error("a mutation has an unknown patchType, or no expression for it")]
    Malformed,
    #[error(transparent)]
    Expression(#[from] ExpressionError),
    #[error(transparent)]
    Value(#[from] PatchValueError),
    #[error("error applying patch: {0}")]
    Merge(#[from] MergeError),
    #[error("JSON Patch: {0}")]
    JsonPatch(#[from] PatchError),
    /// The result of a merge is not of the object's type.
    #[error("{0}")]
    Unconvertible(String),
    /// The result of a JSON patch is not of the object's type. Kubernetes then refuses the write
    /// under any `failurePolicy`.
    #[error("{0}")]
    Undecodable(String),
}

impl Mutation {
    /// Returns the object of an AdmissionRequest in the call's version, patched and defaulted.
    pub(super) fn apply(
        &self,
        environment: &Environment<'_>,
        call: &Call,
        request: &Value,
    ) -> Result<Value, MutationError> {
        let source = self.patch().ok_or(MutationError::Malformed)?;
        let mut patch = evaluate(&source, environment, request)?;
        let original = &request["object"];
        let mut object = original.clone();

        if source.form == PatchType::JsonPatch {
            return match json_patch(&mut object, patch) {
                Ok(()) => decode(call, object, MutationError::Undecodable),
                // A `test` is the patch's condition.
                Err(isopod_kube_patch::PatchError::TestFailed { .. }) => Ok(original.clone()),
                Err(error) => Err(error.into()),
            };
        }

        let (api_version, kind) = call.served.body_kind(&call.subresource);
        patch["apiVersion"] = api_version.into();
        patch["kind"] = kind.into();
        merge_configuration(call.field_manager().schema, &mut object, &patch)?;
        decode(call, object, MutationError::Unconvertible)
    }
}

fn evaluate(
    patch: &Patch<'_>,
    environment: &Environment<'_>,
    request: &Value,
) -> Result<Value, MutationError> {
    let failed = |cause| patch.expression.error(cause);
    let program = patch.program().map_err(failed)?;

    let mut evaluator = environment.evaluator(request);
    let value = evaluator.run(program).map_err(failed)?;
    Ok(evaluator.patch(&value, patch.form)?)
}

/// Checks a patched object, and sets the defaults that the next mutation may rely on.
fn decode(
    call: &Call,
    mut object: Value,
    refuse: fn(String) -> MutationError,
) -> Result<Value, MutationError> {
    call.check_kind(&mut object).map_err(|cause| refuse(cause.to_string()))?;
    // A custom object's unknown fields are pruned once it is in the request's version again.
    if call.served.builtin.is_none() && call.has_resource_kind() {
        call.served.strategy.set_defaults(&mut object);
        return Ok(object);
    }

    let unknown = call.canonicalize(&mut object).map_err(|cause| refuse(cause.to_string()))?;
    if unknown.is_empty() {
        return Ok(object);
    }
    let faults = Vec::from_iter(unknown.iter().map(|path| format!("unknown field {path:?}")));
    Err(refuse(format!("strict decoding error: {}", faults.join(", "))))
}
