//! The binding subresource of pods.

use isopod_kube_kinds::{validate_annotations, validate_labels};
use isopod_kube_schema::{FieldError, FieldPath, names};
use isopod_kube_types::core::Binding;
use isopod_kube_types::{Json, Map, message};
use serde_json::{Value, json};

use super::Writer;
use super::pods::{created, set_condition};
use crate::ApiError;
use crate::admission::Operation;
use crate::call::Call;

message! {
    /// The fields that can keep a pod from being bound. Decoding all would slow scheduling down.
    struct PodState {
        metadata: PodStateMetadata = always("metadata"),
        spec: PodStateSpec = always("spec"),
    }
}

message! {
    struct PodStateMetadata {
        deletion_timestamp: String = omit_empty("deletionTimestamp"),
    }
}

message! {
    struct PodStateSpec {
        node_name: String = omit_empty("nodeName"),
        scheduling_gates: Vec<Value> = omit_empty("schedulingGates"),
    }
}

impl Writer {
    /// Assigns a pod to a node.
    pub(super) async fn bind(&self, call: &Call, mut body: Value) -> crate::Result<Value> {
        self.admission.mutate(call, Operation::Create, &mut body, None).await?;
        let binding = Binding::from_json(&body).map_err(ApiError::bad_request)?;
        let name = &binding.metadata.name;
        let errors = validate(&binding);
        if !errors.is_empty() {
            return Err(ApiError::invalid("", "Binding", name, &errors));
        }
        self.admission.admit(call, Operation::Create, &body, None).await?;

        let served = self.objects.registry.builtin("Pod");
        let call = Call { served, name: name.clone(), ..call.clone() };
        let edit = |pod: &mut Value| {
            super::update::check_preconditions(&call, &body, pod, false)?;
            assign(&call, &binding, pod)
        };
        self.store.edit(&call, edit).await?;
        Ok(created())
    }
}

fn validate(Binding { metadata, target, .. }: &Binding) -> Vec<FieldError> {
    let mut errors = Vec::new();
    let kind = target.kind.as_str();
    let is_node = matches!(kind, "" | "Node");
    if !is_node {
        errors.push(FieldPath::new("target.kind").not_supported(kind, &["Node", "<empty>"]));
    }

    let path = FieldPath::new("target.name");
    let node = target.name.as_str();
    if node.is_empty() {
        errors.push(path.required(""));
    } else if is_node {
        errors.extend(names::dns_subdomain(node).iter().map(|fault| path.invalid(node, fault)));
    }

    let path = FieldPath::new("metadata");
    errors
        .extend(validate_annotations(&metadata.annotations.to_json(), &path.child("annotations")));
    errors.extend(validate_labels(&metadata.labels.to_json(), &path.child("labels")));
    errors
}

/// Edits the pod as JSON, since a type would drop its `managedFields`.
fn assign(call: &Call, binding: &Binding, pod: &mut Value) -> crate::Result<()> {
    let state = PodState::from_json(pod).map_err(ApiError::internal)?;
    if let Some(obstacle) = obstacle(&state) {
        let cause = format!("pod {} {obstacle}", call.name);
        return Err(ApiError::conflict("", "pods/binding", &call.name, &cause));
    }

    pod["spec"]["nodeName"] = binding.target.name.as_str().into();
    // An autoscaler would otherwise go on reserving room on the nominated node.
    if let Some(status) = pod["status"].as_object_mut() {
        status.remove("nominatedNodeName");
    }
    set_condition(pod, json!({"type": "PodScheduled", "status": "True"}), &call.now);

    // Admission hands the node's topology to the pod in these labels.
    for (key, value) in binding.metadata.labels.iter() {
        pod["metadata"]["labels"][key] = value.as_str().into();
    }
    annotate(call, &binding.metadata.annotations, pod)
}

/// Returns the reason for which a pod cannot be bound.
fn obstacle(PodState { metadata, spec }: &PodState) -> Option<String> {
    if !metadata.deletion_timestamp.is_empty() {
        return Some("is being deleted, cannot be assigned to a host".into());
    }
    if !spec.node_name.is_empty() {
        return Some(format!("is already assigned to node {:?}", spec.node_name));
    }
    (!spec.scheduling_gates.is_empty()).then(|| "has non-empty .spec.schedulingGates".into())
}

/// Adds annotations by the rules of an update, so that a binding cannot lift an AppArmor profile.
fn annotate(call: &Call, annotations: &Map, pod: &mut Value) -> crate::Result<()> {
    if annotations.is_empty() {
        return Ok(());
    }

    let old = pod.clone();
    for (key, value) in annotations.iter() {
        pod["metadata"]["annotations"][key] = value.as_str().into();
    }

    let mut errors = call.served.strategy.validate("", pod, Some(&old));
    errors.retain(|error| error.field.to_string().starts_with("metadata.annotations"));
    if errors.is_empty() { Ok(()) } else { Err(ApiError::invalid("", "Binding", "", &errors)) }
}
