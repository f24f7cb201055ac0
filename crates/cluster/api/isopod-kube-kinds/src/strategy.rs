//! The changes that the server makes to an object on create, update and delete.

use isopod_kube_schema::{Object, parse_time};
use serde_json::{Value, json};

use crate::Resource;
use crate::defaults::{fill, items};
use crate::equality::respelled;
use crate::validation::{allocated_devices, device_id};

/// Kinds whose `metadata.generation` counts the changes outside `metadata` and `status`.
const GENERATIONS: &str = "Pod PodTemplate ReplicationController Deployment ReplicaSet StatefulSet \
    DaemonSet Job CronJob Ingress IngressClass NetworkPolicy PodDisruptionBudget EndpointSlice \
    CustomResourceDefinition MutatingWebhookConfiguration ValidatingWebhookConfiguration \
    ValidatingAdmissionPolicy ValidatingAdmissionPolicyBinding FlowSchema \
    PriorityLevelConfiguration PriorityClass DeviceClass ResourceSlice DeviceTaintRule \
    HorizontalPodAutoscaler MutatingAdmissionPolicy MutatingAdmissionPolicyBinding";

/// Metadata that a write to a subresource leaves as it is.
const KEPT_METADATA: [&str; 2] = ["ownerReferences", "deletionTimestamp"];

/// Kinds whose status cannot be used to change their labels, annotations or finalizers either.
const STATUS_ONLY: &str = "APIService FlowSchema PriorityLevelConfiguration ResourceClaim ServiceCIDR \
    ValidatingAdmissionPolicy VolumeAttachment CSINode DeviceTaintRule PodCertificateRequest \
    StorageVersionMigration";

/// The annotation in which a DaemonSet counts the changes to its template.
const TEMPLATE_GENERATION: &str = "deprecated.daemonset.template.generation";

impl Resource {
    fn has_status(&self) -> bool {
        self.subresource("status").is_some()
    }

    fn has_generation(&self) -> bool {
        GENERATIONS.split_whitespace().any(|kind| kind == self.kind)
    }

    /// A CSIDriver starts without a generation, and a PriorityClass keeps its first.
    fn advances_generation(&self) -> bool {
        self.kind == "CSIDriver" || (self.has_generation() && self.kind != "PriorityClass")
    }

    fn status_keeps_metadata(&self) -> bool {
        STATUS_ONLY.split_whitespace().any(|kind| kind == self.kind)
    }

    /// Prepares a new, defaulted object: resets its status and sets its generation. `now` is the
    /// request's time in RFC 3339. The server has set `name`, `uid` and `creationTimestamp`.
    pub fn prepare_create(&self, object: &mut Value, now: &str) {
        // A kubelet registers its node together with the status.
        if self.has_status() && self.kind != "Node" {
            object["status"] = match self.kind {
                "Pod" => initial_pod_status(&object["spec"], now),
                "Namespace" => json!({"phase": "Active"}),
                "CustomResourceDefinition" => initial_definition_status(&object["spec"]),
                "APIService" if object["spec"]["service"].is_null() => json!({"conditions": [{
                    "type": "Available", "status": "True", "reason": "Local", "lastTransitionTime": now,
                    "message": "Local APIServices are always available",
                }]}),
                "PersistentVolumeClaim" => json!({"phase": "Pending"}),
                "PersistentVolume" => json!({"phase": "Pending", "lastPhaseTransitionTime": now}),
                _ => json!({}),
            };
        }
        if self.has_generation() {
            object["metadata"]["generation"] = 1.into();
        }
        match self.kind {
            "Namespace" => add_kubernetes_finalizer(&mut object["spec"]["finalizers"]),
            "Job" => generate_job_selector(object),
            "Pod" => crate::pod_strategy::prepare_create(object),
            "PersistentVolumeClaim" => mirror_data_source(&mut object["spec"]),
            "PodDisruptionBudget" => drop_beta_expressions(&mut object["spec"]["selector"]),
            "DaemonSet" if template_generation(object) < 1 => {
                object["metadata"]["annotations"][TEMPLATE_GENERATION] = "1".into();
            }
            _ => {}
        }
        if let Some((now_s, _)) = parse_time(now) {
            self.stamp_taints(object, None, now_s);
        }
        crate::disabled_fields::drop_disabled(self.kind, object);
        self.prepare_write(object);
        self.renormalize(object);
    }

    /// Adds what Kubernetes adds to a sent object before it records the sender's fields. A
    /// DaemonSet always has its template's generation, so the creator owns that annotation.
    pub fn prepare_ownership(&self, object: &mut Value) {
        if self.kind == "DaemonSet" {
            fill(&mut object["metadata"]["annotations"], TEMPLATE_GENERATION, "0");
        } else if self.kind == "HorizontalPodAutoscaler" && self.api_version == "autoscaling/v1" {
            crate::convert::default_cpu_target(object);
        } else if self.kind == "Job" && !object["spec"]["selector"].is_null() {
            // Without a selector the Job is new, and its template has yet to get its labels.
            inherit_template_labels(object);
        }
    }

    /// Makes the changes that creates and updates share.
    fn prepare_write(&self, object: &mut Value) {
        match self.kind {
            "ServiceAccount" => items(object, "secrets")
                .for_each(|secret| *secret = json!({"name": secret["name"]})),
            // `generate_job_selector` has run by now, so the generated labels are inherited too.
            "Job" => inherit_template_labels(object),
            _ => {}
        }
    }

    /// Prepares a defaulted update of `old` through a subresource, or through the object itself if
    /// that is empty: restores what this request may not change, and advances the generation.
    pub fn prepare_update(&self, subresource: &str, new: &mut Value, old: &Value) {
        crate::disabled_fields::drop_disabled(self.kind, new);
        match subresource {
            "" | "scale" => self.prepare_object_update(new, old),
            "finalize" => new["status"] = old["status"].clone(),
            "ephemeralcontainers" => {
                let containers = new["spec"]["ephemeralContainers"].take();
                restore_all_but_managed_fields(new, old);
                new["spec"]["ephemeralContainers"] = containers;
            }
            "resize" => resize(new, old),
            _ => self.prepare_status(subresource, new, old),
        }
        if self.kind == "Pod" {
            crate::pod_strategy::prepare_update(subresource, new, old);
        }

        new["metadata"]["generation"] = old["metadata"]["generation"].clone();
        self.renormalize(new);
        if self.advances_generation()
            && subresource != "status"
            && self.changes_generation(new, old)
        {
            let generation = old["metadata"]["generation"].as_i64().unwrap_or(0);
            new["metadata"]["generation"] = generation.saturating_add(1).into();
        }
    }

    /// Prepares a write to the object itself or to `scale`.
    fn prepare_object_update(&self, new: &mut Value, old: &Value) {
        if self.has_status() {
            new["status"] = old["status"].clone();
        }
        match self.kind {
            "Namespace" | "CertificateSigningRequest" => new["spec"] = old["spec"].clone(),
            "PersistentVolumeClaim" => mirror_data_source(&mut new["spec"]),
            "PodDisruptionBudget" if new["spec"]["selector"] != old["spec"]["selector"] => {
                drop_beta_expressions(&mut new["spec"]["selector"]);
            }
            "DaemonSet" => {
                let before = respelled(self.message(), old, new);
                let step = i64::from(new["spec"]["template"] != before["spec"]["template"]);
                let generation = template_generation(old).saturating_add(step);
                new["metadata"]["annotations"][TEMPLATE_GENERATION] = generation.to_string().into();
            }
            _ => {}
        }
        self.prepare_write(new);
    }

    /// Prepares a write to `status` or `approval`.
    fn prepare_status(&self, subresource: &str, new: &mut Value, old: &Value) {
        new["spec"] = old["spec"].clone();
        let kept: &[&str] = match self.kind {
            "Deployment" => &["labels"],
            _ if self.status_keeps_metadata() => &["labels", "annotations", "finalizers"],
            _ => &[],
        };
        for name in KEPT_METADATA.iter().chain(kept) {
            new["metadata"][name] = old["metadata"][name].clone();
        }

        let (status, old) = (&mut new["status"], &old["status"]);
        match self.kind {
            "CertificateSigningRequest" if subresource == "approval" => {
                status["certificate"] = old["certificate"].clone();
            }
            "Pod" => crate::pod_strategy::prepare_status(status, old),
            "ResourceClaim" => drop_deallocated_devices(status, old),
            _ => {}
        }
    }

    fn changes_generation(&self, new: &Value, old: &Value) -> bool {
        // This version keeps a part of its spec in annotations, so the stored forms are compared.
        if self.api_version == "autoscaling/v1" {
            let mut both = [new.clone(), old.clone()];
            both.iter_mut().for_each(|object| self.to_storage(object));
            return self.storage().changes_generation(&both[0], &both[1]);
        }

        let mut old = respelled(self.message(), old, new);
        // A stored object of these kinds may predate some defaults. Gaining them is not a change.
        if matches!(self.kind, "StatefulSet" | "CSIDriver") {
            self.set_defaults(&mut old);
        }

        let differs = |name: &str| new[name] != old[name];
        let metadata_differs = |name: &str| new["metadata"][name] != old["metadata"][name];
        let fields = self.message().fields.iter().map(|field| field.name);
        fields.filter(|name| !["metadata", "status"].contains(name)).any(differs)
            // A Deployment's annotations are copied to its ReplicaSets.
            || (self.kind == "Deployment" && metadata_differs("annotations"))
            || (self.kind == "EndpointSlice" && metadata_differs("labels"))
    }

    /// Returns the paths whose changes [`Self::prepare_update`] discards, for field ownership.
    pub fn reset_fields(&self, subresource: &str) -> &'static [&'static str] {
        match subresource {
            "status" | "approval" if self.kind == "Deployment" => &["spec", "metadata.labels"],
            "status" if self.status_keeps_metadata() => &["metadata", "spec"],
            "status" | "approval" => &["spec"],
            _ if self.has_status() => &["status"],
            _ => &[],
        }
    }

    /// Returns the seconds for which a deleted object stays, or `None` if it has no graceful
    /// deletion. `requested` is the request's `gracePeriodSeconds`.
    pub fn grace_period(&self, object: &Value, requested: Option<i64>) -> Option<i64> {
        if self.kind != "Pod" {
            return None;
        }
        let has_ended = matches!(object["status"]["phase"].as_str(), Some("Succeeded" | "Failed"));
        if has_ended || object["spec"]["nodeName"].is_null() {
            return Some(0);
        }

        let own = object["spec"]["terminationGracePeriodSeconds"].as_i64();
        let seconds = requested.or(own).unwrap_or(0);
        Some(if seconds < 0 { 1 } else { seconds })
    }

    /// Restores the normal form after an edit of a normalized object.
    pub(crate) fn renormalize(&self, object: &mut Value) {
        let result = isopod_kube_schema::normalize(self.message(), object);
        debug_assert_eq!(result, Ok(Vec::new()), "an edit of a {} broke its schema", self.kind);
    }
}

/// Removes the drivers' reports about the devices that a claim has just lost, so that the client
/// that removes an allocation need not know of them.
fn drop_deallocated_devices(status: &mut Value, old: &Value) {
    let mut reports = status["devices"].items().to_vec();
    let (before, after) = (allocated_devices(old), allocated_devices(status));
    reports.retain(|report| {
        let id = device_id(report);
        after.contains(&id) || !before.contains(&id)
    });
    status["devices"] = reports.into();
}

/// Removes the expression that stands for the empty selector of `policy/v1beta1`, unless it is the
/// whole selector. Beside other terms it would make the budget select nothing.
fn drop_beta_expressions(selector: &mut Value) {
    const KEY: &str = "pdb.kubernetes.io/deprecated-v1beta1-empty-selector-match";
    if *selector != json!({"matchExpressions": [{"key": KEY, "operator": "Exists"}]})
        && let Some(Value::Array(expressions)) = selector.get_mut("matchExpressions")
    {
        expressions.retain(|expression| expression["key"] != KEY);
    }
}

fn inherit_template_labels(job: &mut Value) {
    if let Some(labels) = job.pointer("/spec/template/metadata/labels").cloned() {
        fill(&mut job["metadata"], "labels", labels);
    }
}

/// Returns whether a new job's labels are just a copy of those that were generated for its pods.
pub(crate) fn has_only_generated_labels(job: &Value) -> bool {
    let labels = &job["metadata"]["labels"];
    let is_generated = |key: &String| {
        let name = key.strip_prefix("batch.kubernetes.io/").unwrap_or(key);
        matches!(name, "job-name" | "controller-uid")
    };
    *labels == job["spec"]["template"]["metadata"]["labels"]
        && labels.as_object().is_some_and(|labels| labels.keys().all(is_generated))
}

/// Replaces `new` with `old`, except for its `managedFields` and its `resourceVersion`.
fn restore_all_but_managed_fields(new: &mut Value, old: &Value) {
    let mut metadata = std::mem::replace(new, old.clone())["metadata"].take();
    for name in ["managedFields", "resourceVersion"] {
        new["metadata"][name] = metadata[name].take();
    }
}

/// Keeps only the changes to resources. A changed list of containers stays as it is,
/// so that validation refuses it.
fn resize(new: &mut Value, old: &Value) {
    const LISTS: [&str; 2] = ["containers", "initContainers"];
    let names = |pod: &Value, list: &str| -> Vec<Value> {
        pod["spec"][list].as_array().into_iter().flatten().map(|c| c["name"].clone()).collect()
    };
    if LISTS.iter().any(|list| names(new, list) != names(old, list)) {
        return;
    }
    let requested = new["spec"].take();
    restore_all_but_managed_fields(new, old);
    new["spec"]["resources"] = requested["resources"].clone();
    for list in LISTS {
        for (index, container) in new["spec"][list].as_array_mut().into_iter().flatten().enumerate()
        {
            for name in ["resources", "resizePolicy"] {
                container[name] = requested[list][index][name].clone();
            }
        }
    }
}

/// Returns the number in a DaemonSet's annotation. An absent or malformed number counts as 0.
pub(crate) fn template_generation(daemon_set: &Value) -> i64 {
    let text = daemon_set["metadata"]["annotations"][TEMPLATE_GENERATION].as_str();
    text.and_then(|text| text.parse().ok()).unwrap_or(0)
}

/// Fills in `dataSource` from `dataSourceRef`, or the reverse.
fn mirror_data_source(spec: &mut Value) {
    let source = &spec["dataSource"];
    let is_known = match source["apiGroup"].as_str().unwrap_or_default() {
        "" => source["kind"] == "PersistentVolumeClaim",
        group => group == "snapshot.storage.k8s.io" && source["kind"] == "VolumeSnapshot",
    };
    // The older field ignores other kinds of sources.
    if !is_known && spec["dataSourceRef"].is_null() {
        spec["dataSource"] = Value::Null;
    }
    fill(spec, "dataSourceRef", spec["dataSource"].clone());
    if spec["dataSourceRef"]["namespace"].is_null() {
        fill(spec, "dataSource", spec["dataSourceRef"].clone());
    }
}

fn initial_definition_status(spec: &Value) -> Value {
    let stored =
        spec["versions"].as_array().into_iter().flatten().find(|own| own["storage"] == true);
    json!({"storedVersions": stored.map(|version| [&version["name"]])})
}

fn initial_pod_status(spec: &Value, now: &str) -> Value {
    let mut status = json!({"phase": "Pending"});
    if !spec["schedulingGates"].is_null() {
        status["conditions"] = json!([{
            "type": "PodScheduled", "status": "False", "reason": "SchedulingGated",
            "message": "Scheduling is blocked due to non-empty scheduling gates",
            "lastTransitionTime": now,
        }]);
    }
    status
}

/// Returns the QoS class of a defaulted pod spec.
pub fn qos_class(spec: &Value) -> &'static str {
    // Pod-level resources take the place of the containers'.
    let containers = spec["containers"].items().iter().chain(spec["initContainers"].items());
    let resources: Vec<&Value> = match spec.get("resources") {
        Some(own) if *own != json!({}) => vec![own],
        _ => containers.map(|container| &container["resources"]).collect(),
    };

    // An amount of zero counts as absent.
    let amount = |value: &Value| {
        let quantity: isopod_kube_schema::Quantity = value.as_str()?.parse().ok()?;
        Some(quantity).filter(|quantity| quantity.nanos() > 0)
    };
    let mut pairs = Vec::new();
    for own in resources {
        for name in ["cpu", "memory"] {
            pairs.push((amount(&own["requests"][name]), amount(&own["limits"][name])));
        }
    }

    if pairs.iter().all(|pair| *pair == (None, None)) {
        "BestEffort"
    } else if pairs.iter().all(|(request, limit)| limit.is_some() && request == limit) {
        "Guaranteed"
    } else {
        "Burstable"
    }
}

fn add_kubernetes_finalizer(finalizers: &mut Value) {
    let mut all = finalizers.as_array().cloned().unwrap_or_default();
    if !all.contains(&json!("kubernetes")) {
        all.push(json!("kubernetes"));
    }
    *finalizers = all.into();
}

/// Labels a job's pods with its name and uid, and selects them by the uid.
fn generate_job_selector(job: &mut Value) {
    const UID_LABEL: &str = "batch.kubernetes.io/controller-uid";
    if job["spec"]["manualSelector"] == true {
        return;
    }
    let name = job["metadata"]["name"].clone();
    let uid = job["metadata"]["uid"].clone();
    let labels = &mut job["spec"]["template"]["metadata"]["labels"];
    let generated = [
        ("job-name", &name),
        ("batch.kubernetes.io/job-name", &name),
        ("controller-uid", &uid),
        (UID_LABEL, &uid),
    ];
    for (key, value) in generated {
        fill(labels, key, value.clone());
    }

    fill(&mut job["spec"]["selector"]["matchLabels"], UID_LABEL, uid);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pods_status_keeps_the_generations_that_its_writer_does_not_know() {
        let resource = Resource::of_kind("v1", "Pod").expect("built in");
        let conditions =
            json!([{"type": "A", "observedGeneration": 1}, {"type": "B", "observedGeneration": 2}]);
        let old =
            json!({"metadata": {}, "status": {"observedGeneration": 2, "conditions": conditions}});
        let conditions =
            json!([{"type": "B"}, {"type": "B"}, {"type": "A", "observedGeneration": 3}]);
        let mut new = json!({"metadata": {}, "status": {"conditions": conditions}});

        resource.prepare_update("status", &mut new, &old);
        let conditions = new["status"]["conditions"].items().iter();
        let observed = Vec::from_iter(conditions.map(|own| own["observedGeneration"].as_i64()));
        assert_eq!(observed, [Some(2), None, Some(3)]);
        assert_eq!(new["status"]["observedGeneration"], 2);
    }
}
