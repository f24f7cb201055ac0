//! The scheduler API: checks each call, and carries out the simple ones.

use isopod_kube_schema::Object;
use serde_json::{Value, json};

use crate::message::{Fields, body, envelope, refusal_ms};
use crate::offers::Offer;
use crate::task::{Outcome, TaskKey, TaskState};
use crate::{Master, Refusal, Reply, User};

/// The shortest refusal of an unused offer, which gives the other frameworks their turn.
pub(crate) const REFUSAL_MIN_MS: i64 = 250;

impl Master {
    /// Takes a decoded call of a scheduler, with its `Mesos-Stream-Id`.
    ///
    /// The caller has checked [`crate::scheduler_permissions`].
    pub fn scheduler_call(
        &mut self,
        user: &User,
        stream: Option<&str>,
        call: &Value,
    ) -> Result<Reply, Refusal> {
        let kind = call["type"].text();
        if kind == "SUBSCRIBE" {
            return self.subscribe(user, call, body(call)?);
        }
        let framework = call["framework_id"].id();
        let is_optional = matches!(kind, "TEARDOWN" | "REVIVE" | "SUPPRESS");
        let body = if is_optional { &call[kind.to_lowercase()] } else { body(call)? };
        self.check_subscription(user, stream, framework)?;
        match kind {
            "TEARDOWN" => self.teardown(framework),
            "ACCEPT" => self.accept(framework, body)?,
            "DECLINE" => {
                let duration_ms = refusal_ms(&body["filters"]).max(REFUSAL_MIN_MS);
                self.take_offers(framework, &body["offer_ids"])
                    .iter()
                    .for_each(|offer| self.refuse(offer, duration_ms));
            }
            "ACCEPT_INVERSE_OFFERS" => self.answer_inverse_offers(framework, body, "ACCEPT"),
            "DECLINE_INVERSE_OFFERS" => self.answer_inverse_offers(framework, body, "DECLINE"),
            "REVIVE" => self.set_suppressed(framework, body, false)?,
            "SUPPRESS" => self.set_suppressed(framework, body, true)?,
            "KILL" => self.kill(framework, body),
            "SHUTDOWN" => {
                for name in self.executors_named(framework, body) {
                    let outcome = Outcome::new(
                        TaskState::Killed,
                        "REASON_EXECUTOR_TERMINATED",
                        "the executor was shut down",
                    );
                    self.stop_workload(&name, outcome, None);
                }
            }
            "MESSAGE" => {
                for name in self.executors_named(framework, body) {
                    self.tell_executor(&name, envelope("MESSAGE", json!({"data": body["data"]})));
                }
            }
            "ACKNOWLEDGE" => {
                self.acknowledge(&TaskKey::new(framework, body["task_id"].id()), &body["uuid"])
            }
            "ACKNOWLEDGE_OPERATION_STATUS" => self.acknowledge_operation(framework, body),
            "RECONCILE" => self.reconcile(framework, body["tasks"].items()),
            "RECONCILE_OPERATIONS" => {
                self.reconcile_operations(framework, body["operations"].items())
            }
            "UPDATE_FRAMEWORK" => {
                return self
                    .update_framework(framework, body)
                    .map(|()| Reply::Response(Value::Null));
            }
            // Mesos' own allocator ignores REQUEST too.
            _ => {}
        }
        Ok(Reply::Accepted)
    }

    fn check_subscription(
        &self,
        user: &User,
        stream: Option<&str>,
        key: &str,
    ) -> Result<(), Refusal> {
        if key.is_empty() {
            return Err(Refusal::Invalid("framework_id: this field is required".into()));
        }
        let framework =
            self.frameworks.get(key).filter(|framework| framework.user.name == user.name);
        match (framework.and_then(|framework| framework.stream.as_deref()), stream) {
            (None, _) => Err(Refusal::Forbidden("Framework is not subscribed".into())),
            (_, None) => Err(Refusal::Invalid(
                "Mesos-Stream-Id: every call but SUBSCRIBE needs this header".into(),
            )),
            (own, given) if own != given => Err(Refusal::Invalid(
                "Mesos-Stream-Id: it is not that of the framework's subscription".into(),
            )),
            _ => Ok(()),
        }
    }

    /// Removes and returns those of the listed offers that the framework holds.
    pub(crate) fn take_offers(&mut self, framework: &str, ids: &Value) -> Vec<Offer> {
        let take = |id: &Value| {
            self.offers.get(id.id()).filter(|offer| offer.framework == framework)?;
            self.take_offer(id.id())
        };
        ids.items().iter().filter_map(take).collect()
    }

    fn set_suppressed(
        &mut self,
        key: &str,
        body: &Value,
        is_suppressed: bool,
    ) -> Result<(), Refusal> {
        let (named, roles) = (body["roles"].items(), &mut self.framework(key).roles);
        if let Some(role) = named.iter().find(|role| !roles.contains_key(role.text())) {
            return Err(Refusal::Invalid(format!(
                "roles: {role} is not one of the framework's roles"
            )));
        }
        for (_, role) in roles
            .iter_mut()
            .filter(|(name, _)| named.is_empty() || named.iter().any(|it| it == *name))
        {
            role.is_suppressed = is_suppressed;
            role.filters.retain(|_, _| is_suppressed);
        }
        self.needs_allocation |= !is_suppressed;
        Ok(())
    }

    fn executors_named(&self, framework: &str, body: &Value) -> Vec<String> {
        let names =
            self.agents.get(body["agent_id"].id()).into_iter().flat_map(|agent| &agent.workloads);
        let is_named = |name: &&String| {
            let (workload, wanted) = (&self.workloads[*name], body["executor_id"].id());
            // A command task is its own executor.
            let is_command = workload.executor.is_null() && workload.tasks.contains(wanted);
            workload.framework == framework
                && (is_command || workload.executor["executor_id"] == body["executor_id"])
        };
        names.filter(is_named).cloned().collect()
    }

    fn kill(&mut self, framework: &str, body: &Value) {
        let key = TaskKey::new(framework, body["task_id"].id());
        let Some(task) = self.tasks.get(&key).filter(|task| !task.state.is_terminal()) else {
            return self.reconcile(framework, std::slice::from_ref(body));
        };
        if task.container.is_none() {
            return self.kill_executor_task(&key, &body["kill_policy"]);
        }
        let reason =
            if task.running_since.is_some() { "" } else { "REASON_TASK_KILLED_DURING_LAUNCH" };
        let outcome = Outcome::new(TaskState::Killed, reason, "killed by its framework");
        self.stop_workload(
            &task.workload.clone(),
            outcome,
            body["kill_policy"]["grace_period"].duration_ms(),
        );
    }

    fn reconcile(&mut self, framework: &str, queries: &[Value]) {
        const REASON: &str = "REASON_RECONCILIATION";
        if queries.is_empty() {
            self.tasks_of(framework).iter().for_each(|key| self.report_current(key, REASON));
        }
        for query in queries {
            let key = TaskKey::new(framework, query["task_id"].id());
            if self.tasks.contains_key(&key) {
                self.report_current(&key, REASON);
                continue;
            }
            let is_agent_known =
                self.agents.get(query["agent_id"].id()).is_some_and(|agent| agent.exists());
            let state = if is_agent_known { TaskState::Gone } else { TaskState::Unknown };
            self.report_once(
                &key,
                &query["agent_id"],
                &Outcome::new(state, REASON, "the task is unknown"),
            );
        }
    }
}
