//! The parts of objects that the planner does not read.

use serde_json::Value;

/// The fields of a container or its status that the planner reads.
const CONTAINER_FIELDS: [&str; 5] = ["image", "name", "ports", "resources", "restartPolicy"];

/// Drops the large parts that the planner does not read, for callers that hold many objects.
pub fn trim(object: &mut Value) {
    retain(object.get_mut("metadata"), |field| field != "managedFields");
    if object["kind"] != "Pod" {
        return;
    }
    for list in [
        "/spec/containers",
        "/spec/initContainers",
        "/status/containerStatuses",
        "/status/initContainerStatuses",
    ] {
        for container in
            object.pointer_mut(list).and_then(Value::as_array_mut).into_iter().flatten()
        {
            retain(Some(container), |field| CONTAINER_FIELDS.contains(&field));
        }
    }
}

fn retain(object: Option<&mut Value>, is_kept: fn(&str) -> bool) {
    if let Some(members) = object.and_then(Value::as_object_mut) {
        members.retain(|field, _| is_kept(field));
    }
}
