//! Frameworks: who owns each, its subscription, its failover timeout and its removal.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;

use serde::{Deserialize, Serialize};

use crate::context::Context;
use crate::error::{Checked, FieldError, require};
use crate::messages::{Capability, FrameworkInfo, SchedulerEvent, Verbatim};
use crate::names::{check_id, slug};
use crate::outbox::{Outbox, Subscriber};
use crate::records::{RecordId, Table};
use crate::workloads::Workloads;
use crate::{Batch, Refusal, User};

/// The least time that a framework has to find a new master, whatever its failover timeout.
const RECOVERY_MS: i64 = 600_000;
const REMOVED_MAX: usize = 100;
/// The label of FrameworkInfo that selects the namespace of its pods.
const NAMESPACE_LABEL: &str = "namespace";
/// Clients compare the message with that of Mesos, and then subscribe under a new ID.
pub(crate) const REMOVED: SchedulerEvent<'_> =
    SchedulerEvent::Error { message: "Framework has been removed" };

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Framework {
    /// The FrameworkInfo, with its ID.
    pub(crate) info: Verbatim<FrameworkInfo>,
    pub(crate) user: User,
    pub(crate) namespace: String,
    pub(crate) registered_at: i64,
    /// The time of its teardown. The record stays, so that its ID cannot subscribe again.
    pub(crate) removed_at: Option<i64>,
    /// The time at which it is removed unless it subscribes.
    #[serde(skip)]
    deadline: Option<i64>,
    /// Whether it has yet to subscribe to this master.
    #[serde(skip)]
    pub(crate) is_recovered: bool,
}

impl Framework {
    /// Returns whether it reads reservations in the `reservations` format.
    pub(crate) fn is_refined(&self) -> bool {
        self.info.has(Capability::ReservationRefinement)
    }

    pub(crate) fn is_removed(&self) -> bool {
        self.removed_at.is_some()
    }

    /// Returns whether it has a scheduler. Any other framework has a deadline, or is removed.
    pub(crate) fn is_connected(&self) -> bool {
        self.deadline.is_none() && !self.is_removed()
    }

    fn failover_ms(&self) -> i64 {
        (self.info.failover_timeout.0 * 1e3) as i64
    }
}

/// The result of SUBSCRIBE.
pub(crate) enum Admission {
    Subscribed {
        id: String,
        stream: String,
        is_new: bool,
    },
    /// The stream says that the framework has been removed, and ends.
    TurnedAway {
        stream: String,
    },
}

/// All frameworks, by their IDs. One outlives its tasks and offers.
#[derive(Debug, Default)]
pub(crate) struct Frameworks(Table<String, Framework>);

impl Deref for Frameworks {
    type Target = BTreeMap<String, Framework>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl Frameworks {
    pub(crate) fn restore(&mut self, id: String, mut framework: Framework, now: i64) {
        if !framework.is_removed() {
            framework.deadline = Some(now.saturating_add(framework.failover_ms().max(RECOVERY_MS)));
            framework.is_recovered = true;
        }
        self.0.unstored().insert(id, framework);
    }

    pub(crate) fn save(&mut self, batch: &mut Batch) {
        for (id, framework) in self.0.take_changes() {
            RecordId::Framework(id).write(framework, batch);
        }
    }

    /// Returns whether a framework exists, and has not been torn down.
    pub(crate) fn is_registered(&self, id: &str) -> bool {
        self.get(id).is_some_and(|framework| !framework.is_removed())
    }

    /// Registers a framework, or lets a new scheduler take over from the one that it has.
    pub(crate) fn subscribe(
        &mut self,
        user: &User,
        info: Verbatim<FrameworkInfo>,
        context: &mut Context,
    ) -> Result<Admission, Refusal> {
        let namespace = namespace(&info, user)?;
        let given = Some(info.id.value.clone()).filter(|id| !id.is_empty());
        let id = given.unwrap_or_else(|| context.ids.uuid());
        check_id("subscribe.framework_info.id", &id)?;

        let stream = context.ids.uuid();
        let known = self.get(&id);
        if known.is_some_and(|known| !known.user.is_owner(user)) {
            return Err(Refusal::Forbidden(format!("the framework {id} belongs to another user")));
        }
        if known.is_some_and(Framework::is_removed) {
            context.outbox.turn_away(&stream, &REMOVED);
            return Ok(Admission::TurnedAway { stream });
        }

        let is_new = known.is_none();
        let framework = Framework {
            info: info.with_id(&id),
            user: user.clone(),
            namespace,
            registered_at: known.map_or(context.now, |known| known.registered_at),
            ..Framework::default()
        };
        self.0.insert(id.clone(), framework);

        let failed_over = SchedulerEvent::Error { message: "Framework failed over" };
        context.outbox.tell_scheduler(&id, &failed_over);
        context.outbox.open(&stream, Subscriber::Scheduler(id.clone()));
        Ok(Admission::Subscribed { id, stream, is_new })
    }

    /// Refuses a call that does not belong to the framework's current subscription.
    pub(crate) fn check_subscription(
        &self,
        id: &str,
        user: &User,
        stream: Option<&str>,
        outbox: &Outbox,
    ) -> Result<(), Refusal> {
        if id.is_empty() {
            return Err(Refusal::Invalid("framework_id: this field is required".into()));
        }
        let is_owner = self.get(id).is_some_and(|framework| framework.user.is_owner(user));
        match (outbox.scheduler_stream(id).filter(|_| is_owner), stream) {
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

    /// Refuses an UPDATE_FRAMEWORK that changes who the framework is.
    pub(crate) fn check_identity(&self, id: &str, info: &FrameworkInfo) -> Checked<()> {
        let old = &self[id].info;
        for (field, is_same) in [
            ("id", info.id == old.id),
            ("user", info.user == old.user),
            ("principal", info.principal == old.principal),
        ] {
            let field = format!("update_framework.framework_info.{field}");
            require(is_same, &field, "it cannot be changed")?;
        }
        Ok(())
    }

    pub(crate) fn update(&mut self, id: &str, info: Verbatim<FrameworkInfo>) -> Checked<()> {
        let namespace = namespace(&info, &self[id].user)?;
        let framework = self.0.edit(id);
        framework.namespace = namespace;
        framework.info = info;
        Ok(())
    }

    /// Starts the failover timeout of a framework that has lost its scheduler.
    pub(crate) fn disconnect(&mut self, id: &str, now: i64) {
        if let Some(framework) = self.0.unstored().get_mut(id) {
            framework.deadline = Some(now.saturating_add(framework.failover_ms()));
        }
    }

    /// Returns the frameworks whose failover timeout has passed.
    pub(crate) fn expired(&self, now: i64) -> Vec<String> {
        let expired = self.iter().filter(|(_, it)| it.deadline.is_some_and(|time| time <= now));
        expired.map(|(id, _)| id.clone()).collect()
    }

    /// Marks a framework as removed, and ends its stream.
    pub(crate) fn remove(&mut self, id: &str, context: &mut Context) {
        let framework = self.0.edit(id);
        framework.removed_at = Some(context.now);
        framework.deadline = None;
        context.outbox.close_scheduler(id);
    }

    /// Forgets the oldest of the removed frameworks whose pods are gone.
    pub(crate) fn forget_old(&mut self, workloads: &Workloads) {
        let busy: BTreeSet<_> = workloads.values().map(|workload| &workload.framework).collect();
        let idle = self.iter().filter(|(id, _)| !busy.contains(id));
        let mut removed: Vec<_> =
            idle.filter_map(|(id, it)| Some((it.removed_at?, id.clone()))).collect();
        removed.sort();

        for (_, id) in removed.into_iter().rev().skip(REMOVED_MAX) {
            self.0.remove(&id);
        }
    }
}

/// Returns the namespace of a framework's pods. The API server decides whether it may use it.
fn namespace(info: &FrameworkInfo, user: &User) -> Checked<String> {
    let label = info.labels.labels.iter().find(|label| label.key == NAMESPACE_LABEL);
    let labelled = label.map(|label| label.value.as_deref().unwrap_or_default());
    let account =
        user.name.strip_prefix("system:serviceaccount:").and_then(|it| it.split(':').next());
    let name = labelled.or(account).unwrap_or("default");
    if slug(name, 63).replace('-', "") != name.replace('-', "") {
        return Err(FieldError::new(
            "framework_info.labels",
            format!("{name:?} is not a namespace"),
        ));
    }
    Ok(name.to_owned())
}
