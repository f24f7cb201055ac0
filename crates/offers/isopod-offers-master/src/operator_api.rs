//! The operator API: dispatches each call.

use isopod_kube_schema::Object;
use isopod_offers_wire::VERSION;
use serde_json::{Value, json};

use crate::message::{Fields, body, envelope};
use crate::{HEARTBEAT_SECONDS, Master, Refusal, Reply};

/// Returns the offer operation that an operator's call stands for.
pub(crate) fn operation_of(call: &str) -> Option<&str> {
    Some(match call {
        "RESERVE_RESOURCES" => "RESERVE",
        "UNRESERVE_RESOURCES" => "UNRESERVE",
        "CREATE_VOLUMES" => "CREATE",
        "DESTROY_VOLUMES" => "DESTROY",
        "GROW_VOLUME" | "SHRINK_VOLUME" => call,
        _ => return None,
    })
}

impl Master {
    /// Takes a decoded call of an operator. The caller has checked [`crate::operator_permissions`].
    pub fn operator_call(&mut self, call: &Value) -> Result<Reply, Refusal> {
        let kind = call["type"].text();
        self.settle();
        if let Some(answer) = self.query(kind) {
            return Ok(Reply::Response(envelope(kind, answer)));
        }
        if let Some(operation) = operation_of(kind) {
            return self.apply_for_operator(operation, body(call)?).map(|()| Reply::Accepted);
        }
        match kind {
            "SUBSCRIBE" => {
                let stream = self.uuid();
                let subscribed = json!({"get_state": self.query("GET_STATE"), "heartbeat_interval_seconds": HEARTBEAT_SECONDS as f64});
                self.send(&stream, envelope("SUBSCRIBED", subscribed));
                self.operator_streams.insert(stream.clone());
                return Ok(Reply::Stream(stream));
            }
            "UPDATE_WEIGHTS" => self.update_weights(body(call)?["weight_infos"].items())?,
            "UPDATE_QUOTA" => self
                .update_quota(body(call)?["quota_configs"].items(), body(call)?["force"] == true)?,
            "SET_QUOTA" => self.set_quota(&body(call)?["quota_request"])?,
            "REMOVE_QUOTA" => self.update_quota(std::slice::from_ref(body(call)?), true)?,
            "UPDATE_MAINTENANCE_SCHEDULE" => self.update_schedule(&body(call)?["schedule"])?,
            "START_MAINTENANCE" => self.set_down(body(call)?["machines"].items(), true)?,
            "STOP_MAINTENANCE" => self.set_down(body(call)?["machines"].items(), false)?,
            "DRAIN_AGENT" | "DEACTIVATE_AGENT" | "REACTIVATE_AGENT" | "MARK_AGENT_GONE" => {
                self.set_agent_mode(kind, body(call)?)?
            }
            "TEARDOWN" => {
                let key = body(call)?["framework_id"].id();
                if self.frameworks.get(key).is_none_or(|framework| framework.removed_at.is_some()) {
                    return Err(Refusal::Invalid(format!(
                        "teardown.framework_id: there is no framework {key:?}"
                    )));
                }
                self.notify(
                    key,
                    envelope("ERROR", json!({"message": "Framework has been removed"})),
                );
                self.teardown(key);
            }
            _ => {
                return Err(Refusal::Unsupported(format!(
                    "{kind} is not supported; kubectl logs shows the output of tasks"
                )));
            }
        }
        Ok(Reply::Response(Value::Null))
    }

    fn query(&self, kind: &str) -> Option<Value> {
        Some(match kind {
            "GET_HEALTH" => json!({"healthy": true}),
            "GET_VERSION" => json!({"version_info": {"version": VERSION}}),
            "GET_LOGGING_LEVEL" => json!({"level": 0}),
            "GET_FLAGS" => self.flags_view(),
            "GET_METRICS" => {
                let metrics = self
                    .metrics()
                    .into_iter()
                    .map(|(name, value)| json!({"name": name, "value": value}));
                json!({"metrics": metrics.collect::<Value>()})
            }
            "GET_MASTER" => {
                let time = self.started_at as f64 / 1e3;
                json!({"master_info": self.master_info(), "start_time": time, "elected_time": time})
            }
            "GET_STATE" => {
                let parts = ["GET_TASKS", "GET_EXECUTORS", "GET_FRAMEWORKS", "GET_AGENTS"];
                parts.into_iter().map(|part| (part.to_lowercase(), self.query(part))).collect()
            }
            "GET_AGENTS" => {
                let names = self.agents.iter().filter(|(_, agent)| agent.exists());
                json!({"agents": names.map(|(name, _)| self.agent_view(name)).collect::<Value>()})
            }
            "GET_FRAMEWORKS" => self.frameworks_view(),
            "GET_EXECUTORS" => self.executors_view(),
            "GET_TASKS" => self.tasks_view(),
            "GET_OPERATIONS" => self.operations_view(),
            "GET_ROLES" => self.roles_view(),
            "GET_WEIGHTS" => {
                let weights = self
                    .policy
                    .weights
                    .iter()
                    .map(|(role, weight)| json!({"role": role, "weight": weight}));
                json!({"weight_infos": weights.collect::<Value>()})
            }
            "GET_QUOTA" => self.quota_view(),
            "GET_MAINTENANCE_STATUS" => json!({"status": self.maintenance_status()}),
            "GET_MAINTENANCE_SCHEDULE" => json!({"schedule": {"windows": self.policy.windows}}),
            _ => return None,
        })
    }
}
