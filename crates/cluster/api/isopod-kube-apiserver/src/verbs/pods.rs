//! The binding and eviction subresources of pods.

use isopod_kube_kinds::LabelSelector;
use isopod_kube_schema::FieldPath;
use isopod_kube_storage::Object;
use serde_json::{Value, json};

use super::Writer;
use super::delete::DeleteOptions;
use crate::admission::Operation;
use crate::call::Call;
use crate::decode::metadata_text;
use crate::status::success;
use crate::{ApiError, Result};

/// The most evictions that a budget records before its controller has confirmed them.
const DISRUPTED_PODS_MAX: usize = 2000;

impl Writer {
    /// Assigns a pod to a node.
    pub(super) async fn bind(&self, call: &Call, mut binding: Value) -> Result<Value> {
        self.admission.mutate(call, Operation::Create, &mut binding, None).await?;
        let name = metadata_text(&binding, "name");
        let target = &binding["target"];
        let error = match target["kind"].as_str() {
            None | Some("Node") => {
                target["name"].is_null().then(|| FieldPath::new("target.name").required(""))
            }
            Some(kind) => {
                Some(FieldPath::new("target.kind").not_supported(kind, &["Node", "<empty>"]))
            }
        };

        if let Some(error) = error {
            return Err(ApiError::invalid("", "Binding", name, &[error]));
        }
        self.admission.admit(call, Operation::Create, &binding, None).await?;
        let call = Call {
            served: self.objects.registry.builtin("Pod"),
            name: name.into(),
            ..call.clone()
        };

        self.store
            .edit(&call, |pod| {
                super::update::check_preconditions(&call, &binding, pod, false)?;
                let refusal = match pod["spec"].get("nodeName") {
                    _ if !metadata_text(pod, "deletionTimestamp").is_empty() => {
                        "is being deleted, cannot be assigned to a host".into()
                    }
                    Some(node) => format!("is already assigned to node {node}"),
                    None if pod["spec"].get("schedulingGates").is_some() => {
                        "has non-empty .spec.schedulingGates".into()
                    }
                    None => String::new(),
                };
                if !refusal.is_empty() {
                    return Err(ApiError::conflict(
                        "",
                        "pods/binding",
                        name,
                        &format!("pod {name} {refusal}"),
                    ));
                }
                pod["spec"]["nodeName"] = target["name"].clone();
                for (key, value) in
                    binding["metadata"]["annotations"].as_object().into_iter().flatten()
                {
                    pod["metadata"]["annotations"][key] = value.clone();
                }
                set_condition(pod, json!({"type": "PodScheduled", "status": "True"}), &call.now);
                Ok(())
            })
            .await?;
        Ok(created())
    }

    /// Deletes a pod if its disruption budget allows that.
    pub(super) async fn evict(&self, call: &Call, mut eviction: Value) -> Result<Value> {
        self.admission.mutate(call, Operation::Create, &mut eviction, None).await?;
        // As upstream, validating admission sees a dry run in the options of the deletion too.
        if let Some(options) = eviction.get_mut("deleteOptions").and_then(Value::as_object_mut)
            && call.dry_run
        {
            options.entry("dryRun").or_insert(json!(["All"]));
        }
        self.admission.admit(call, Operation::Create, &eviction, None).await?;
        let call = Call { subresource: String::new(), ..call.clone() };
        let (call, mut options) = DeleteOptions::from_json(call, &eviction["deleteOptions"])?;
        let pod = self.store.load(&call).await?.ok_or_else(|| call.not_found())?.parse();
        options.check_preconditions(&call, &pod)?;
        let is_running =
            !matches!(pod["status"]["phase"].as_str(), Some("Pending" | "Succeeded" | "Failed"));
        if is_running && metadata_text(&pod, "deletionTimestamp").is_empty() {
            self.charge_budget(&call, &pod).await?;
        }

        let condition = json!({"type": "DisruptionTarget", "status": "True", "reason": "EvictionByEvictionAPI",
            "message": "Eviction API: evicting"});
        self.store
            .edit(&call, |pod| {
                set_condition(pod, condition.clone(), &call.now);
                Ok(())
            })
            .await?;
        options.uid = Some(metadata_text(&pod, "uid").into());
        options.resource_version = None;
        self.delete_admitted(&call, &options).await?;
        Ok(created())
    }

    async fn charge_budget(&self, call: &Call, pod: &Value) -> Result<()> {
        let served = self.objects.registry.builtin("PodDisruptionBudget");
        let selects = |budget: &Object| {
            let selector = &budget.value()["spec"]["selector"];
            !selector.is_null()
                && LabelSelector::from_json(selector)
                    .is_ok_and(|s| s.matches_json(&pod["metadata"]["labels"]))
        };

        let mut budgets = self.objects.storage.all(&served.collection, &call.namespace);
        budgets.retain(|budget| selects(budget));
        let budget = match &budgets[..] {
            [] => return Ok(()),
            [budget] => budget,
            _ => {
                let message = "This pod has more than one PodDisruptionBudget, which the eviction subresource does not support.";
                return Err(ApiError::new(500, "", message));
            }
        };

        let mut conditions = pod["status"]["conditions"].as_array().into_iter().flatten();
        let is_ready = conditions
            .any(|condition| condition["type"] == "Ready" && condition["status"] == "True");
        let budget_call = Call { served, name: budget.name().into(), ..call.clone() };
        self.store.edit(&budget_call, |budget| take_disruption(budget, call, is_ready)).await
    }
}

fn take_disruption(budget: &mut Value, pod: &Call, is_ready: bool) -> Result<()> {
    let name = metadata_text(budget, "name");
    let status = &budget["status"];
    let number = |name: &str| status[name].as_i64().unwrap_or(0);
    let healthy = number("currentHealthy");
    let desired = number("desiredHealthy");
    let allowed = number("disruptionsAllowed");
    if !is_ready
        && (budget["spec"]["unhealthyPodEvictionPolicy"] == "AlwaysAllow"
            || (healthy >= desired && desired > 0))
    {
        return Ok(());
    }

    let refuse = |cause: String, retry_s: i64| {
        let message = "Cannot evict pod as it would violate the pod's disruption budget.";
        let details = json!({"causes": [{"reason": "DisruptionBudget", "message": cause}], "retryAfterSeconds": retry_s});
        Err(ApiError::new(429, "TooManyRequests", message).with_details(details))
    };

    let pending = status["disruptedPods"].as_object().map_or(0, |pods| pods.len());
    if Some(number("observedGeneration")) < budget["metadata"]["generation"].as_i64()
        || pending > DISRUPTED_PODS_MAX
    {
        return refuse(
            format!("The disruption budget {name} is still being processed by the server."),
            10,
        );
    }

    if allowed <= 0 {
        return refuse(
            format!(
                "The disruption budget {name} needs {desired} healthy pods and has {healthy} currently"
            ),
            0,
        );
    }

    budget["status"]["disruptionsAllowed"] = (allowed - 1).into();
    budget["status"]["disruptedPods"][&pod.name] = pod.now.as_str().into();
    Ok(())
}

fn set_condition(pod: &mut Value, mut condition: Value, now: &str) {
    let mut conditions = pod["status"]["conditions"].as_array().cloned().unwrap_or_default();
    condition["lastTransitionTime"] = now.into();
    match conditions.iter_mut().find(|other| other["type"] == condition["type"]) {
        Some(other) => {
            if other["status"] == condition["status"] {
                condition["lastTransitionTime"] = other["lastTransitionTime"].take();
            }
            *other = condition;
        }
        None => conditions.push(condition),
    }
    pod["status"]["conditions"] = conditions.into();
}

fn created() -> Value {
    let mut status = success();
    status["code"] = 201.into();
    status
}
