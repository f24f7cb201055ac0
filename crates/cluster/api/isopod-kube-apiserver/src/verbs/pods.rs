//! The eviction subresource of pods, and the helpers that it shares with the binding subresource.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use isopod_kube_schema::{FieldPath, LabelSelector};
use isopod_kube_storage::Object;
use isopod_yaml::lenient::{items, text};
use serde_json::{Value, json};

use super::delete::DeleteOptions;
use super::{Writer, unsafe_delete};
use crate::admission::Operation;
use crate::call::Call;
use crate::decode::metadata_text;
use crate::status::success;
use crate::{ApiError, Result};

/// The most evictions that a budget records before its controller has confirmed them.
const DISRUPTED_PODS_MAX: usize = 2000;
/// The wait that is suggested to a client while a budget's status is out of date.
const STALE_BUDGET_RETRY_S: i64 = 10;

impl Writer {
    /// Deletes a pod if its disruption budget allows that.
    pub(super) async fn evict(&self, call: &Call, mut eviction: Value) -> Result<Value> {
        self.admission.mutate(call, Operation::Create, &mut eviction, None).await?;
        if eviction["deleteOptions"][unsafe_delete::OPTION] == true {
            let path = FieldPath::new("deleteOptions").child(unsafe_delete::OPTION);
            let detail = "can not be set for pod eviction, try after removing the option";
            let errors = [path.invalid(true, detail)];
            return Err(ApiError::invalid("policy", "Eviction", &call.name, &errors));
        }

        // As upstream, validating admission sees a dry run in the options of the deletion too.
        if let Some(options) = eviction.get_mut("deleteOptions").and_then(Value::as_object_mut)
            && call.dry_run
        {
            options.entry("dryRun").or_insert(json!(["All"]));
        }
        self.admission.admit(call, Operation::Create, &eviction, None).await?;

        let call = Call { subresource: String::new(), ..call.clone() };
        let (call, options) = DeleteOptions::from_json(call, &eviction["deleteOptions"])?;
        self.delete_within_budget(&call, options).await?;
        Ok(created())
    }

    /// Charges the pod's budget at most once, marks the pod and deletes it. Starts again whenever
    /// another write comes first, because a pod that was free to evict may have become ready.
    async fn delete_within_budget(&self, call: &Call, mut options: DeleteOptions) -> Result<()> {
        let mut is_charged = false;

        loop {
            let stored = self.store.load(call).await?.ok_or_else(|| call.not_found())?;
            let pod = call.served.view(&stored);
            options.check_preconditions(call, &pod)?;
            // A later attempt must not evict a new pod of the same name.
            options.uid = Some(metadata_text(&pod, "uid").into());

            if !is_charged && is_running(&pod) {
                is_charged = self.charge_budget(call, &pod).await?;
            }
            let Some(marked) = self.mark_evicted(call, &stored, &pod).await? else { continue };

            // The mark has outdated any resource version that the client sent.
            options.resource_version = None;
            let resource_version = (!is_charged).then(|| marked.revision.to_string());
            let guarded = DeleteOptions { resource_version, ..options.clone() };
            match self.delete_admitted(call, &guarded).await {
                Err(error) if error.code == 409 && !is_charged => {}
                result => return result.map(drop),
            }
        }
    }

    /// Adds the condition `DisruptionTarget`. Returns `None` if the pod is no longer as `stored`.
    async fn mark_evicted(
        &self,
        call: &Call,
        stored: &Object,
        pod: &Value,
    ) -> Result<Option<Arc<Object>>> {
        let condition = json!({"type": "DisruptionTarget", "status": "True", "reason": "EvictionByEvictionAPI",
            "message": "Eviction API: evicting"});
        let mut marked = pod.clone();
        set_condition(&mut marked, condition, &call.now);
        call.normalize(&mut marked).map_err(ApiError::internal)?;
        self.store.save(call, marked, Some((stored, pod)), None).await
    }

    /// Charges the eviction to the PodDisruptionBudget that selects the pod, if there is one.
    /// Returns whether a disruption was taken from it.
    async fn charge_budget(&self, call: &Call, pod: &Value) -> Result<bool> {
        let served = self.objects.registry.builtin("PodDisruptionBudget");
        // As in Kubernetes, a missing or invalid selector matches no pod.
        let selects = |budget: &Object| {
            let selector = &budget.value()["spec"]["selector"];
            !selector.is_null()
                && LabelSelector::from_json(selector)
                    .is_ok_and(|s| s.matches_json(&pod["metadata"]["labels"]))
        };

        let mut budgets = self.objects.storage.all(&served.collection, &call.namespace);
        budgets.retain(|budget| selects(budget));
        let budget = match &budgets[..] {
            [] => return Ok(false),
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
        let is_charged = AtomicBool::new(false);
        let charge = |budget: &mut Value| -> Result<()> {
            is_charged.store(take_disruption(budget, call, is_ready)?, Ordering::Relaxed);
            Ok(())
        };
        self.store.edit(&budget_call, charge).await?;
        Ok(is_charged.load(Ordering::Relaxed))
    }
}

/// Returns whether a pod has started, and has neither ended nor been deleted.
fn is_running(pod: &Value) -> bool {
    !matches!(pod["status"]["phase"].as_str(), Some("Pending" | "Succeeded" | "Failed"))
        && metadata_text(pod, "deletionTimestamp").is_empty()
}

/// Charges a budget for the eviction of the call's pod, or refuses the eviction. Returns `false` if
/// the eviction is free.
fn take_disruption(budget: &mut Value, call: &Call, is_ready: bool) -> Result<bool> {
    let name = metadata_text(budget, "name");
    let status = &budget["status"];
    let number = |name: &str| status[name].as_i64().unwrap_or(0);
    let healthy = number("currentHealthy");
    let desired = number("desiredHealthy");
    let allowed = number("disruptionsAllowed");

    // Evicting an unready pod disrupts nothing more, so it is free if the budget's policy allows it.
    let allows_unready = budget["spec"]["unhealthyPodEvictionPolicy"] == "AlwaysAllow"
        || (healthy >= desired && desired > 0);
    if !is_ready && allows_unready {
        return Ok(false);
    }

    let generation = budget["metadata"]["generation"].as_i64();
    let is_stale = generation.is_some_and(|current| number("observedGeneration") < current);
    if is_stale {
        let cause = format!("The disruption budget {name} is still being processed by the server.");
        return Err(budget_violation(&cause, STALE_BUDGET_RETRY_S));
    }

    let blocked = format!("The disruption budget {name} does not allow evicting pods currently");
    let pending = status["disruptedPods"].as_object().map_or(0, |pods| pods.len());
    if pending > DISRUPTED_PODS_MAX {
        let cause =
            "DisruptedPods map too big - too many evictions not confirmed by PDB controller";
        let mut error = ApiError::forbidden("policy", "poddisruptionbudget", name, cause);
        let message =
            format!("{blocked}: too many pending evictions not confirmed by PDB controller");
        error.details["causes"] = json!([{"reason": "DisruptionBudget", "message": message}]);
        return Err(error);
    }

    if allowed <= 0 {
        let cause = match blocking_condition(status) {
            Some(("SyncFailed", message)) => format!("{blocked} because it failed sync: {message}"),
            _ if healthy <= desired => format!(
                "The disruption budget {name} needs {desired} healthy pods and has {healthy} currently"
            ),
            Some((reason, message)) => format!("{blocked} ({reason}): {message}"),
            None => blocked,
        };
        return Err(budget_violation(&cause, 0));
    }

    budget["status"]["disruptionsAllowed"] = (allowed - 1).into();
    budget["status"]["disruptedPods"][&call.name] = call.now.as_str().into();
    Ok(true)
}

/// Returns the refusal of an eviction. `retry_s` is the wait that it suggests to the client.
fn budget_violation(cause: &str, retry_s: i64) -> ApiError {
    let message = "Cannot evict pod as it would violate the pod's disruption budget.";
    let details = json!({
        "causes": [{"reason": "DisruptionBudget", "message": cause}],
        "retryAfterSeconds": retry_s,
    });
    ApiError::new(429, "TooManyRequests", message).with_details(details)
}

/// Returns the reason and the message with which a budget's controller forbids disruptions.
fn blocking_condition(status: &Value) -> Option<(&str, &str)> {
    let mut conditions = items(&status["conditions"]).iter();
    let condition =
        conditions.find(|it| it["type"] == "DisruptionAllowed" && it["status"] == "False")?;
    let message = text(&condition["message"]);
    (!message.is_empty()).then(|| (text(&condition["reason"]), message))
}

/// Adds or replaces a pod's condition. Its `lastTransitionTime` changes only with its status.
pub(super) fn set_condition(pod: &mut Value, mut condition: Value, now: &str) {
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

/// Returns the Status that answers a successful eviction or binding.
pub(super) fn created() -> Value {
    let mut status = success();
    status["code"] = 201.into();
    status
}

#[cfg(test)]
mod tests {
    use isopod_kube_storage::{Embedded, Storage, Write};

    use super::*;
    use crate::objects::Objects;
    use crate::wiring::Wiring;
    use crate::{Config, Hardening};

    async fn put(objects: &Objects, object: Value) {
        let key = objects.call_for(&object).key();
        let revision = objects.storage.get(&key).map_or(0, |stored| stored.revision);
        objects.storage.put(Write::new(&key, revision, "test"), &object).await.unwrap();
    }

    async fn open(directory: &tempfile::TempDir) -> Wiring {
        let backend = Embedded::open(&directory.path().join("db")).await.unwrap();
        let storage = Storage::open(Box::new(backend), Vec::new()).await.unwrap();
        Wiring::new(Config::default(), Hardening::default(), storage).unwrap()
    }

    #[tokio::test]
    async fn a_pod_that_becomes_ready_during_its_eviction_needs_its_budget() {
        let directory = tempfile::TempDir::new().unwrap();
        let wiring = open(&directory).await;
        let writer = wiring.writer().unwrap();
        let objects = &writer.objects;

        let pod = |phase: &str, ready: &str| {
            json!({"apiVersion": "v1", "kind": "Pod",
                "metadata": {"namespace": "a", "name": "web-0", "uid": "first"},
                "status": {"phase": phase, "conditions": [{"type": "Ready", "status": ready}]}})
        };
        let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "a"}});
        let budget = json!({"apiVersion": "policy/v1", "kind": "PodDisruptionBudget",
            "metadata": {"namespace": "a", "name": "web"},
            "spec": {"selector": {}}, "status": {"disruptionsAllowed": 0}});
        let pending = pod("Pending", "False");
        let call = Call { subresource: "eviction".into(), ..objects.call_for(&pending) };
        for object in [namespace, budget, pending] {
            put(objects, object).await;
        }

        // The eviction is held after its first write, which marks the pod.
        let mut eviction = Box::pin(writer.evict(&call, json!({"metadata": {"name": "web-0"}})));
        let marked = objects.storage.revision() + 1;
        tokio::select! {
            biased;
            reached = objects.storage.wait_for(marked) => reached.unwrap(),
            result = &mut eviction => panic!("the eviction ended early: {result:?}"),
        }
        put(objects, pod("Running", "True")).await;

        assert_eq!(eviction.await.unwrap_err().code, 429);
    }

    #[tokio::test]
    async fn an_eviction_does_not_mark_the_successor_of_its_pod() {
        let directory = tempfile::TempDir::new().unwrap();
        let wiring = open(&directory).await;
        let writer = wiring.writer().unwrap();
        let objects = &writer.objects;

        let pod = |uid: &str| {
            json!({"apiVersion": "v1", "kind": "Pod", "status": {"phase": "Running"},
                "metadata": {"namespace": "a", "name": "web-0", "uid": uid}})
        };
        let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "a"}});
        let budget = json!({"apiVersion": "policy/v1", "kind": "PodDisruptionBudget",
            "metadata": {"namespace": "a", "name": "web"},
            "spec": {"selector": {}}, "status": {"disruptionsAllowed": 1}});
        for object in [namespace, budget, pod("first")] {
            put(objects, object).await;
        }

        // The eviction is held after its first write, which charges the budget.
        let call = Call { subresource: "eviction".into(), ..objects.call_for(&pod("first")) };
        let mut eviction = Box::pin(writer.evict(&call, json!({"metadata": {"name": "web-0"}})));
        let charged = objects.storage.revision() + 1;
        tokio::select! {
            biased;
            reached = objects.storage.wait_for(charged) => reached.unwrap(),
            result = &mut eviction => panic!("the eviction ended early: {result:?}"),
        }
        put(objects, pod("second")).await;

        assert_eq!(eviction.await.unwrap_err().code, 409);
        let successor = objects.find("Pod", "a", "web-0").unwrap().parse();
        assert_eq!(successor["status"], json!({"phase": "Running"}));
    }
}
