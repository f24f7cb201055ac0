//! The binding subresource of pods.

use isopod_kube_kinds::{names, validate_annotations, validate_labels};
use isopod_kube_schema::{FieldError, FieldPath};
use isopod_yaml::lenient::{members, text};
use serde_json::{Value, json};

use super::Writer;
use super::pods::{created, set_condition};
use crate::admission::Operation;
use crate::call::Call;
use crate::decode::metadata_text;
use crate::{ApiError, Result};

impl Writer {
    /// Assigns a pod to a node.
    pub(super) async fn bind(&self, call: &Call, mut binding: Value) -> Result<Value> {
        self.admission.mutate(call, Operation::Create, &mut binding, None).await?;
        let name = metadata_text(&binding, "name");
        let errors = validate(&binding);
        if !errors.is_empty() {
            return Err(ApiError::invalid("", "Binding", name, &errors));
        }
        self.admission.admit(call, Operation::Create, &binding, None).await?;

        let served = self.objects.registry.builtin("Pod");
        let call = Call { served, name: name.into(), ..call.clone() };
        self.store.edit(&call, |pod| assign(&call, &binding, pod)).await?;
        Ok(created())
    }
}

fn validate(binding: &Value) -> Vec<FieldError> {
    let mut errors = Vec::new();
    let kind = text(&binding["target"]["kind"]);
    let is_node = matches!(kind, "" | "Node");
    if !is_node {
        errors.push(FieldPath::new("target.kind").not_supported(kind, &["Node", "<empty>"]));
    }

    let path = FieldPath::new("target.name");
    let node = text(&binding["target"]["name"]);
    if node.is_empty() {
        errors.push(path.required(""));
    } else if is_node {
        errors.extend(names::dns_subdomain(node).iter().map(|fault| path.invalid(node, fault)));
    }

    let path = FieldPath::new("metadata");
    let metadata = &binding["metadata"];
    errors.extend(validate_annotations(&metadata["annotations"], &path.child("annotations")));
    errors.extend(validate_labels(&metadata["labels"], &path.child("labels")));
    errors
}

fn assign(call: &Call, binding: &Value, pod: &mut Value) -> Result<()> {
    super::update::check_preconditions(call, binding, pod, false)?;
    if let Some(obstacle) = obstacle(pod) {
        let cause = format!("pod {} {obstacle}", call.name);
        return Err(ApiError::conflict("", "pods/binding", &call.name, &cause));
    }

    pod["spec"]["nodeName"] = binding["target"]["name"].clone();
    // An autoscaler would otherwise go on reserving room on the nominated node.
    if let Some(status) = pod["status"].as_object_mut() {
        status.remove("nominatedNodeName");
    }
    set_condition(pod, json!({"type": "PodScheduled", "status": "True"}), &call.now);

    // Admission hands the node's topology to the pod in these labels.
    for (key, value) in members(&binding["metadata"]["labels"]) {
        pod["metadata"]["labels"][key] = value.clone();
    }
    annotate(call, &binding["metadata"]["annotations"], pod)
}

/// Returns the reason for which a pod cannot be bound.
fn obstacle(pod: &Value) -> Option<String> {
    if !metadata_text(pod, "deletionTimestamp").is_empty() {
        return Some("is being deleted, cannot be assigned to a host".into());
    }
    if let Some(node) = pod["spec"].get("nodeName") {
        return Some(format!("is already assigned to node {node}"));
    }
    pod["spec"].get("schedulingGates").map(|_| "has non-empty .spec.schedulingGates".into())
}

/// Adds annotations by the rules of an update, so that a binding cannot lift an AppArmor profile.
fn annotate(call: &Call, annotations: &Value, pod: &mut Value) -> Result<()> {
    if annotations.is_null() {
        return Ok(());
    }

    let old = pod.clone();
    for (key, value) in members(annotations) {
        pod["metadata"]["annotations"][key] = value.clone();
    }

    let mut errors = call.served.strategy.validate("", pod, Some(&old));
    errors.retain(|error| error.field.to_string().starts_with("metadata.annotations"));
    if errors.is_empty() { Ok(()) } else { Err(ApiError::invalid("", "Binding", "", &errors)) }
}
