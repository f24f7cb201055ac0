//! Follows a service whose objects are applied. The release's verdict says whether a pod has failed,
//! and the controller whether the rollout is complete.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::Result;
use isopod_app::verdict::{Instance, Judgement, State};
use isopod_app_service::Guidance;
use isopod_client::api::apps::Patience;
use isopod_compose::Condition;
use isopod_compose_executor::awaited_kind;
use isopod_kube_client::{Client, Object};
use isopod_kube_compose::{Application, Component};
use serde_json::Value;

use super::{
    Options, PATIENCE, Stage, closed_port, controller, goal, is_current, is_scheduled, lost_run,
};
use crate::compose::release::observe::{Observer, UNSCHEDULED};
use crate::compose::resource_of;
use crate::lifecycle::view;
use crate::readiness;

pub(super) struct Watch<'a> {
    application: &'a Application,
    options: &'a Options,
    guidance: &'a Guidance,
    observer: Observer,
    /// The time at which each pod was first seen, by its ID. Each pod has its own timer, since a
    /// rolling update creates the last one long after the first.
    first_seen: BTreeMap<String, Instant>,
}

impl<'a> Watch<'a> {
    pub(super) fn new(
        application: &'a Application,
        options: &'a Options,
        guidance: &'a Guidance,
    ) -> Self {
        Self {
            application,
            options,
            guidance,
            observer: Observer::default(),
            first_seen: BTreeMap::new(),
        }
    }

    /// Returns how far the rollout of a service has come.
    pub(super) async fn stage(
        &mut self,
        client: &Client,
        component: &Component,
        pods: &[Value],
        is_unchanged: bool,
    ) -> Result<Stage> {
        // The runs of a schedule do not decide whether a release is good.
        if is_scheduled(component) {
            return Ok(Stage::Settled);
        }

        let applied = controller(component);
        let object = client.get(&resource_of(applied)?, &applied.key()).await?;
        if lost_run(client, &object, pods).await?.is_some() {
            return Ok(Stage::Failed);
        }
        let instances = self.current_instances(&object, pods)?;
        let worst = instances.iter().map(|instance| self.judge(component, instance)).max();

        // Only a new pod's node can reach its port, and tests that with the startup probe.
        let has_passed_check = false;
        let route_patience = self.patience(component).for_routes(has_passed_check);
        let port_patience = self.options.port_patience.max(route_patience);
        let mut closed = pods.iter().filter(|pod| is_current(pod, &object)).filter_map(closed_port);
        let is_unreachable = closed.any(|(_, time)| time > port_patience);

        let is_running = |instance: &Instance| matches!(instance.state, State::Running(_));
        let is_rolled_out = match object["kind"].text() {
            "Job" => object["status"]["ready"].int() > 0,
            _ => readiness::is_ready(&object),
        };
        // The controller never counts a pod that has ended well, or rests between two runs.
        let has_resting_pods =
            instances.iter().any(|it| matches!(it.state, State::Exited(0) | State::Restarting(0)));
        let is_settled =
            is_unchanged && instances.iter().all(|it| is_running(it) && !it.is_young());

        Ok(match worst {
            Some(Judgement::Completed) => Stage::Completed,
            Some(Judgement::Failed(_)) => Stage::Failed,
            _ if is_unreachable => Stage::Failed,
            _ if is_rolled_out && is_settled => Stage::Settled,
            _ if is_rolled_out => Stage::Ready,
            Some(Judgement::Works) if has_resting_pods => Stage::Ready,
            Some(_) if instances.iter().all(is_running) => Stage::Started,
            _ => Stage::Applied,
        })
    }

    /// Returns the instances by which the rollout of the controller `object` is judged.
    fn current_instances(&self, object: &Value, pods: &[Value]) -> Result<Vec<Instance>> {
        let mut instances = self.observer.instances(&view(object), object, pods)?;
        // A stopped service that is applied with no replicas is still marked as stopped.
        instances.retain(|it| !it.is_outdated && it.state != State::Stopped(None));

        // An unscheduled pod may be waiting for its claim, or for the room that an old pod gives up.
        let unscheduled = State::Blocked(UNSCHEDULED.to_owned());
        for instance in instances.iter_mut().filter(|it| it.state == unscheduled) {
            instance.state = State::Pending;
        }
        Ok(instances)
    }

    fn judge(&mut self, component: &Component, instance: &Instance) -> Judgement {
        let waited =
            self.first_seen.entry(instance.id.clone()).or_insert_with(Instant::now).elapsed();
        let condition = goal(self.application, component);
        // A pod that rests between runs never passes the check that the rollout waits for.
        let has_check = controller(component)
            .pointer("/spec/template/spec/containers/0/readinessProbe")
            .is_some();
        let misses_check = has_check && instance.state == State::Restarting(0);
        let kind = match self.guidance.policies.get(&component.name) {
            Some(policy) if condition != Condition::Completed && !misses_check => policy.kind,
            _ => awaited_kind(condition),
        };
        instance.judge(kind, &self.patience(component), waited)
    }

    /// Returns the time limits that the release gives a service. A service that a restore starts to
    /// load a dump belongs to no release, so its limits come from the options.
    fn patience(&self, component: &Component) -> Patience {
        let Options { timeout, restarts_max, .. } = *self.options;
        self.guidance.patience.get(&component.name).copied().unwrap_or(Patience {
            starting: timeout,
            unhealthy: timeout,
            crashing: Duration::ZERO,
            restarts: restarts_max,
            silent: PATIENCE,
            unreachable: PATIENCE,
        })
    }
}
