//! Frameworks: subscription, failover and teardown.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use isopod_kube_schema::Object;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::constraints::Conditions;
use crate::master::Subscriber;
use crate::message::{Fields, check_id, check_role, envelope, id, slug};
use crate::offers::Filter;
use crate::records::{RecordId, check_size};
use crate::task::{Outcome, TaskState};
use crate::{HEARTBEAT_SECONDS, LOCAL_USER, Master, Refusal, Reply, User};

/// The least time that a framework has to find a new master, whatever its failover timeout.
const RECOVERY_MS: i64 = 600_000;
const REMOVED_MAX: usize = 100;
const ROLES_MAX: usize = 1000;
/// The label of FrameworkInfo that selects the namespace of its pods.
const NAMESPACE_LABEL: &str = "namespace";

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Framework {
    /// The FrameworkInfo, with its ID.
    pub(crate) info: Value,
    pub(crate) user: User,
    pub(crate) namespace: String,
    pub(crate) registered_at: i64,
    /// The time of its teardown. The record stays, so that its ID cannot subscribe again.
    pub(crate) removed_at: Option<i64>,
    #[serde(skip)]
    pub(crate) stream: Option<String>,
    /// The time at which it is removed unless it subscribes.
    #[serde(skip)]
    deadline: Option<i64>,
    #[serde(skip)]
    pub(crate) is_recovered: bool,
    #[serde(skip)]
    pub(crate) roles: BTreeMap<String, Membership>,
    #[serde(skip)]
    pub(crate) offers: BTreeSet<String>,
}

/// A framework's state in one of its roles.
#[derive(Debug, Default)]
pub(crate) struct Membership {
    pub(crate) is_suppressed: bool,
    pub(crate) conditions: Conditions,
    /// The filters for each agent.
    pub(crate) filters: HashMap<String, Vec<Filter>>,
    pub(crate) offer_count: u64,
}

impl Framework {
    pub(crate) fn has_capability(&self, name: &str) -> bool {
        has_capability(&self.info, name)
    }

    /// Returns whether it reads reservations in the `reservations` format.
    pub(crate) fn is_refined(&self) -> bool {
        self.has_capability("RESERVATION_REFINEMENT")
    }

    fn failover_ms(&self) -> i64 {
        (self.info["failover_timeout"].number().unwrap_or_default() * 1e3) as i64
    }
}

fn has_capability(info: &Value, name: &str) -> bool {
    info["capabilities"].items().iter().any(|capability| capability["type"] == name)
}

/// Returns the roles that a FrameworkInfo subscribes to.
pub(crate) fn roles(info: &Value) -> Vec<&str> {
    if has_capability(info, "MULTI_ROLE") {
        return info["roles"].items().iter().map(Object::text).collect();
    }
    vec![info["role"].as_str().unwrap_or("*")]
}

/// Reads the body of SUBSCRIBE or UPDATE_FRAMEWORK.
fn memberships(body: &Value) -> Result<BTreeMap<String, Membership>, String> {
    let info = &body["framework_info"];
    check_size("framework_info", body)?;
    let is_multi_role = has_capability(info, "MULTI_ROLE");
    if !is_multi_role && !info["roles"].is_null() {
        return Err("framework_info.roles: this field needs the capability MULTI_ROLE".into());
    }
    if is_multi_role && info["role"].as_str().is_some_and(|role| role != "*") {
        return Err("framework_info.role: with the capability MULTI_ROLE, use roles".into());
    }
    if info["failover_timeout"].number().is_some_and(|seconds| seconds < 0.0) {
        return Err("framework_info.failover_timeout: it must not be negative".into());
    }
    let mut memberships = BTreeMap::new();
    for role in roles(info) {
        check_role("framework_info.roles", role)?;
        let constraints = &body["offer_constraints"]["role_constraints"][role];
        let conditions = Conditions::parse(constraints, &info["offer_filters"][role])?;
        memberships.insert(role.to_owned(), Membership { conditions, ..Membership::default() });
    }
    if memberships.len() > ROLES_MAX {
        return Err(format!("framework_info.roles: at most {ROLES_MAX} are allowed"));
    }
    for role in body["suppressed_roles"].items() {
        let unknown = || format!("suppressed_roles: {role} is not one of the framework's roles");
        memberships.get_mut(role.text()).ok_or_else(unknown)?.is_suppressed = true;
    }
    Ok(memberships)
}

/// Returns the namespace of a framework's pods. The API server decides whether it may use it.
fn namespace(info: &Value, user: &User) -> Result<String, Refusal> {
    let label =
        info["labels"]["labels"].items().iter().find(|label| label["key"] == NAMESPACE_LABEL);
    let account =
        user.name.strip_prefix("system:serviceaccount:").and_then(|it| it.split(':').next());
    let name = label.map(|label| label["value"].text()).or(account).unwrap_or("default");
    if slug(name, 63).replace('-', "") != name.replace('-', "") {
        return Err(Refusal::Invalid(format!(
            "framework_info.labels: {name:?} is not a namespace"
        )));
    }
    Ok(name.to_owned())
}

impl Master {
    pub(crate) fn framework(&mut self, id: &str) -> &mut Framework {
        self.frameworks.get_mut(id).expect("a framework outlives its tasks and offers")
    }

    /// Sends an event to a framework, if it is subscribed.
    pub(crate) fn notify(&mut self, framework: &str, event: Value) {
        if let Some(stream) = self.frameworks.get(framework).and_then(|it| it.stream.clone()) {
            self.send(&stream, event);
        }
    }

    pub(crate) fn subscribe(
        &mut self,
        user: &User,
        call: &Value,
        body: &Value,
    ) -> Result<Reply, Refusal> {
        let mut info = body["framework_info"].clone();
        if !call["framework_id"].is_null() && call["framework_id"].id() != info["id"].id() {
            return Err(Refusal::Invalid(
                "framework_id: it differs from subscribe.framework_info.id".into(),
            ));
        }
        let roles = memberships(body)
            .map_err(|problem| Refusal::Invalid(format!("subscribe.{problem}")))?;
        let namespace = namespace(&info, user)?;
        let key = Some(info["id"].id().to_owned())
            .filter(|id| !id.is_empty())
            .unwrap_or_else(|| self.uuid());
        check_id("subscribe.framework_info.id", &key).map_err(Refusal::Invalid)?;
        info["id"] = id(&key);
        let (stream, known) = (self.uuid(), self.frameworks.get(&key));
        if known.is_some_and(|known| known.user.name != user.name) {
            return Err(Refusal::Forbidden(format!("the framework {key} belongs to another user")));
        }
        if known.is_some_and(|known| known.removed_at.is_some()) {
            self.send(&stream, envelope("ERROR", json!({"message": "Framework has been removed"})));
            self.close(stream.clone());
            return Ok(Reply::Stream(stream));
        }
        let is_new = known.is_none();
        let registered_at = known.map_or(self.now, |known| known.registered_at);
        if !is_new {
            self.notify(&key, envelope("ERROR", json!({"message": "Framework failed over"})));
            self.unsubscribe(&key);
        }
        let (user, connection) = (user.clone(), Some(stream.clone()));
        let framework = Framework {
            info,
            user,
            namespace,
            registered_at,
            roles,
            stream: connection,
            ..Framework::default()
        };
        self.frameworks.insert(key.clone(), framework);
        self.subscribers.insert(stream.clone(), Subscriber::Framework(key.clone()));
        let subscribed = json!({"framework_id": id(&key), "heartbeat_interval_seconds": HEARTBEAT_SECONDS as f64,
            "master_info": self.master_info()});
        self.send(&stream, envelope("SUBSCRIBED", subscribed));
        self.tasks_of(&key).iter().for_each(|task| self.send_update(task));
        self.save_framework(&key, if is_new { "FRAMEWORK_ADDED" } else { "FRAMEWORK_UPDATED" });
        Ok(Reply::Stream(stream))
    }

    pub(crate) fn update_framework(&mut self, key: &str, body: &Value) -> Result<(), Refusal> {
        let invalid = |problem| Refusal::Invalid(format!("update_framework.{problem}"));
        let (info, framework) = (&body["framework_info"], self.framework(key));
        if let Some(field) =
            ["id", "user", "principal"].iter().find(|it| info[it] != framework.info[it])
        {
            return Err(invalid(format!("framework_info.{field}: it cannot be changed")));
        }
        let mut roles = memberships(body).map_err(invalid)?;
        framework.namespace = namespace(info, &framework.user)?;
        for (name, role) in &mut roles {
            // A role that stays active keeps its filters.
            if let Some(old) = framework.roles.remove(name).filter(|old| !old.is_suppressed) {
                (role.filters, role.offer_count) = (old.filters, old.offer_count);
            }
        }
        (framework.info, framework.roles) = (info.clone(), roles);
        for offer in framework.offers.clone() {
            if !self.frameworks[key].roles.contains_key(&self.offers[&offer].role) {
                self.rescind(&offer);
            }
        }
        self.save_framework(key, "FRAMEWORK_UPDATED");
        Ok(())
    }

    fn save_framework(&mut self, key: &str, event: &str) {
        self.unsaved.insert(RecordId::Framework(key.to_owned()));
        self.needs_allocation = true;
        self.broadcast(|master| envelope(event, json!({"framework": master.framework_view(key)})));
    }

    pub(crate) fn recover_framework(&mut self, key: String, mut framework: Framework) {
        if framework.removed_at.is_none() {
            let roles = roles(&framework.info).into_iter();
            framework.roles = roles.map(|role| (role.to_owned(), Membership::default())).collect();
            framework.deadline =
                Some(self.now.saturating_add(framework.failover_ms().max(RECOVERY_MS)));
            framework.is_recovered = true;
        }
        self.frameworks.insert(key, framework);
    }

    /// Ends a framework's stream, and takes back its offers.
    fn unsubscribe(&mut self, key: &str) {
        if let Some(stream) = self.framework(key).stream.take() {
            self.close(stream);
        }
        self.framework(key).offers.clone().iter().for_each(|offer| drop(self.take_offer(offer)));
        self.agents.values_mut().for_each(|agent| drop(agent.inverse_offers.remove(key)));
    }

    pub(crate) fn disconnect_framework(&mut self, key: &str) {
        self.unsubscribe(key);
        self.framework(key).deadline =
            Some(self.now.saturating_add(self.frameworks[key].failover_ms()));
        self.broadcast(|master| {
            envelope("FRAMEWORK_UPDATED", json!({"framework": master.framework_view(key)}))
        });
    }

    pub(crate) fn expire_frameworks(&mut self) {
        let expired =
            self.frameworks.iter().filter(|(_, it)| it.deadline.is_some_and(|at| at <= self.now));
        expired
            .map(|(key, _)| key.clone())
            .collect::<Vec<_>>()
            .iter()
            .for_each(|key| self.teardown(key));
    }

    /// Removes a framework and kills its tasks. Its reservations and volumes stay.
    pub(crate) fn teardown(&mut self, key: &str) {
        self.unsubscribe(key);
        let now = self.now;
        let framework = self.framework(key);
        (framework.removed_at, framework.deadline) = (Some(now), None);
        framework.roles.clear();
        self.unsaved.insert(RecordId::Framework(key.to_owned()));
        self.kill_workloads_of_removed(key);
        self.broadcast(|master| {
            envelope("FRAMEWORK_REMOVED", json!({"framework_info": master.frameworks[key].info}))
        });
        self.forget_old_frameworks();
    }

    pub(crate) fn kill_workloads_of_removed(&mut self, key: &str) {
        let outcome = Outcome::new(
            TaskState::Killed,
            "REASON_FRAMEWORK_REMOVED",
            "the framework was removed",
        );
        let own = self.workloads.iter().filter(|(_, workload)| workload.framework == key);
        for name in own.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            self.stop_workload(&name, outcome.clone(), None);
        }
        self.tasks_of(key).iter().for_each(|task| self.drop_updates(task));
    }

    fn forget_old_frameworks(&mut self) {
        let busy: BTreeSet<_> =
            self.workloads.values().map(|workload| &workload.framework).collect();
        let idle = self.frameworks.iter().filter(|(key, _)| !busy.contains(key));
        let mut removed: Vec<_> =
            idle.filter_map(|(key, it)| Some((it.removed_at?, key.clone()))).collect();
        removed.sort();
        for (_, key) in removed.into_iter().rev().skip(REMOVED_MAX) {
            self.frameworks.remove(&key);
            self.unsaved.insert(RecordId::Framework(key));
        }
    }
}

impl User {
    /// Returns whether the user has proven who it is.
    pub(crate) fn is_authenticated(&self) -> bool {
        self.name != LOCAL_USER
    }
}
