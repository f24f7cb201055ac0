//! Conversion between the served and the stored version of events and autoscalers.

use isopod_kube_schema::Object;
use serde_json::{Value, json};

use crate::{Resource, autoscaler_annotations};

/// The fields of `events.k8s.io/v1` and their names in the core group.
const EVENT_FIELDS: [(&str, &str); 7] = [
    ("regarding", "involvedObject"),
    ("note", "message"),
    ("reportingController", "reportingComponent"),
    ("deprecatedSource", "source"),
    ("deprecatedFirstTimestamp", "firstTimestamp"),
    ("deprecatedLastTimestamp", "lastTimestamp"),
    ("deprecatedCount", "count"),
];

/// The parts of an `autoscaling/v2` object that `v1` has no field for. They travel in
/// annotations, so that a `v1` client's update loses nothing. Kubernetes uses other annotations,
/// whose content is in older forms of these types. Those are read, but not written.
const V2_ONLY: [(&str, &str); 4] = [
    ("spec", "metrics"),
    ("spec", "behavior"),
    ("status", "currentMetrics"),
    ("status", "conditions"),
];

impl Resource {
    /// Converts a normalized object of this resource to the form of [`Self::storage`].
    pub fn to_storage(&self, object: &mut Value) {
        match self.api_version {
            "events.k8s.io/v1" => {
                EVENT_FIELDS.iter().for_each(|(own, stored)| rename(object, own, stored))
            }
            "autoscaling/v1" => autoscaler_to_v2(object),
            "apps/v1" if self.kind == "StatefulSet" => return remove_claim_kinds(object),
            _ => return,
        }
        object["apiVersion"] = self.storage().api_version.into();
        self.storage().renormalize(object);
    }

    /// Converts a stored object to this resource's version.
    pub fn from_storage(&self, object: &mut Value) {
        match self.api_version {
            "events.k8s.io/v1" => {
                EVENT_FIELDS.iter().for_each(|(own, stored)| rename(object, stored, own))
            }
            "autoscaling/v1" => autoscaler_to_v1(object),
            // Normalizing restores the kinds of the claim templates.
            "apps/v1" if self.kind == "StatefulSet" => {}
            _ => return,
        }
        object["apiVersion"] = self.api_version.into();
        self.renormalize(object);
    }

    /// Returns a warning for each part of an object that [`Self::to_storage`] cannot read, and drops.
    pub fn conversion_warnings(&self, object: &Value) -> Vec<String> {
        if self.api_version != "autoscaling/v1" {
            return Vec::new();
        }

        let all = V2_ONLY.into_iter().flat_map(|(half, field)| annotated(object, half, field));
        let warn = |Malformed { key }| {
            format!(
                "metadata.annotations[{key}]: ignored, because it is not the JSON of that field; \
                 an autoscaler without any metric targets 80% CPU, so use autoscaling/v2 instead"
            )
        };
        all.filter_map(Result::err).map(warn).collect()
    }

    /// Returns whether [`Self::from_storage`] leaves every object as it is.
    pub fn is_stored_as_served(&self) -> bool {
        self.storage().api_version == self.api_version && self.kind != "StatefulSet"
    }
}

/// Claim templates are stored without their kind, which every release can read and update.
fn remove_claim_kinds(stateful_set: &mut Value) {
    for claim in crate::defaults::items(&mut stateful_set["spec"], "volumeClaimTemplates") {
        remove(claim, "apiVersion");
        remove(claim, "kind");
    }
}

fn remove(object: &mut Value, name: &str) -> Value {
    object.as_object_mut().and_then(|object| object.remove(name)).unwrap_or_default()
}

fn rename(object: &mut Value, from: &str, to: &str) {
    object[to] = remove(object, from);
}

fn annotation(field: &str) -> String {
    format!("autoscaling.isopod.io/{field}")
}

/// An annotation that does not hold a value of its field.
struct Malformed {
    key: String,
}

/// Reads each annotation of a `v1` autoscaler that stands for a field of `v2`. Kubernetes' comes
/// first: only the client can have sent it, so it is the newer one.
fn annotated(object: &Value, half: &str, field: &str) -> Vec<Result<Value, Malformed>> {
    let v2 = Resource::of_kind("autoscaling/v2", "HorizontalPodAutoscaler").expect("built in");
    let normalized = |value: Value| {
        let mut part = json!({half: {field: value}});
        isopod_kube_schema::normalize(v2.message(), &mut part).ok()?;
        Some(part[half][field].take())
    };
    let read = |key: String, to_v2: &dyn Fn(Value) -> Option<Value>| {
        let value = serde_json::from_str(object.annotation(&key)?).ok();
        Some(value.and_then(to_v2).and_then(normalized).ok_or(Malformed { key }))
    };

    let exported = read(autoscaler_annotations::key(field), &|value| {
        autoscaler_annotations::to_v2(field, value)
    });
    let own = read(annotation(field), &Some);
    exported.filter(|_| half == "spec").into_iter().chain(own).collect()
}

/// Returns the first value of [`annotated`], or null.
fn annotated_value(object: &Value, half: &str, field: &str) -> Value {
    annotated(object, half, field).into_iter().find_map(Result::ok).unwrap_or_default()
}

/// Gives a `v1` autoscaler without any metric the default CPU target.
pub(crate) fn default_cpu_target(object: &mut Value) {
    if annotated_value(object, "spec", "metrics").items().is_empty() {
        crate::defaults::fill(&mut object["spec"], "targetCPUUtilizationPercentage", 80);
    }
}

fn is_cpu_utilization(metric: &Value, side: &str) -> bool {
    metric["resource"]["name"] == "cpu" && !metric["resource"][side]["averageUtilization"].is_null()
}

/// The CPU metric of each half of an autoscaler: the half, its list, the metric's member, and the
/// field of `v1`.
const CPU_FIELDS: [(&str, &str, &str, &str); 2] = [
    ("spec", "metrics", "target", "targetCPUUtilizationPercentage"),
    ("status", "currentMetrics", "current", "currentCPUUtilizationPercentage"),
];

fn autoscaler_to_v1(object: &mut Value) {
    // A stored copy of Kubernetes' annotations is stale, and would replace the fields on a write.
    autoscaler_annotations::remove(object);

    for (half, list, side, field) in CPU_FIELDS {
        let Value::Array(metrics) = &mut object[half][list] else { continue };
        let Some(first) = metrics.iter().find(|metric| is_cpu_utilization(metric, side)) else {
            continue;
        };

        // As in Kubernetes, `v1` has no place for a second CPU target.
        let percent = first["resource"][side]["averageUtilization"].clone();
        metrics.retain(|metric| !is_cpu_utilization(metric, side));
        object[half][field] = percent;
    }
    for (half, field) in V2_ONLY {
        let value = remove(&mut object[half], field);
        if !value.is_null() && value != json!([]) {
            object["metadata"]["annotations"][annotation(field)] = value.to_string().into();
        }
    }
}

fn autoscaler_to_v2(object: &mut Value) {
    for (half, field) in V2_ONLY {
        object[half][field] = annotated_value(object, half, field);
        remove(&mut object["metadata"]["annotations"], &annotation(field));
    }
    autoscaler_annotations::remove(object);

    for (half, list, side, field) in CPU_FIELDS {
        let percent = remove(&mut object[half], field);
        let mut metrics = object[half][list].as_array().cloned().unwrap_or_default();
        if !percent.is_null() {
            let mut metric = json!({"type": "Resource", "resource": {"name": "cpu", side: {"averageUtilization": percent}}});
            if half == "spec" {
                metric["resource"][side]["type"] = "Utilization".into();
            }
            metrics.push(metric);
        }
        object[half][list] = metrics.into();
    }
    crate::defaults::autoscaler(&mut object["spec"]);
}
