//! The loop that takes the planner's steps while a pod is meant to run.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use isopod_base::times::Timestamp;
use isopod_base::units::go_duration;
use isopod_cri::v1;
use isopod_kube_client::Object;
use isopod_kube_pods::resources::{self, CgroupLimits};
use isopod_kube_pods::{Fields, Observation, Pod, Reason, State, Step, plan};
use serde_json::json;
use tokio::time::{Instant, timeout_at};

use super::{Worker, retry_pause};
use crate::images::PullFailures;
use crate::runtime::call;
use crate::volumes::Volumes;

/// The longest sleep between two syncs.
const IDLE: Duration = Duration::from_secs(300);

const IMAGE_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The state that only the sync loop needs.
#[derive(Default)]
pub(super) struct SyncState {
    pub(super) volumes: Volumes,
    pub(super) pulls: PullFailures,
    /// The configuration of the current sandbox.
    pub(super) sandbox: Option<v1::PodSandboxConfig>,
    /// The number of failures and the time of the next try, by the subject of a step.
    failures: HashMap<String, (u32, Instant)>,
    cgroup: Option<CgroupLimits>,
}

/// The time of the next sync.
struct Alarm(Instant);

impl Alarm {
    fn by(&mut self, time: Instant) {
        self.0 = self.0.min(time);
    }
}

impl Worker {
    /// Keeps the pod running until it ends by itself or must stop.
    pub(super) async fn sync_until_done(self: &Arc<Self>) {
        let (mut sync, mut failures) = (SyncState::default(), 0);
        while self.termination.borrow().is_none() {
            let mut alarm = Alarm(Instant::now() + IDLE);
            if let Err(error) = self.observe().await {
                tracing::debug!("cannot observe the pod: {error}");
                alarm.by(Instant::now() + retry_pause(failures));
                failures += 1;
            } else {
                failures = 0;
                Box::pin(self.sync(&mut sync, &mut alarm)).await;
                self.publish();
            }
            timeout_at(alarm.0, self.wake_life_cycle.notified()).await.ok();
        }
    }

    async fn sync(self: &Arc<Self>, sync: &mut SyncState, alarm: &mut Alarm) {
        let inputs_changed = self.inputs_changed.swap(false, Ordering::AcqRel);
        let (pod, observed) = (self.pod(), self.observation());
        let mut steps = plan(&pod, &observed, Timestamp::now());
        steps.retain(|step| !self.reruns_ended_container(step, &pod, &observed));
        if steps == [Step::Finish] {
            return self.terminate(pod.grace_period_s());
        }
        if !self.check_deadline(&pod, alarm) {
            return;
        }
        if inputs_changed {
            sync.failures.clear();
        }
        if inputs_changed || sync.volumes.refresh_at.is_some_and(|due| due <= Instant::now()) {
            self.unless_terminating(sync.volumes.set_up(self, &pod)).await;
        }
        sync.volumes.refresh_at.into_iter().for_each(|due| alarm.by(due));
        let cgroup = self.apply_cgroup(sync, &pod, &observed).await;
        if let Err(error) = &cgroup {
            self.event(
                "",
                "Warning",
                "FailedCreatePodContainer",
                &format!("unable to ensure pod container exists: {error}"),
            );
            alarm.by(Instant::now() + super::RETRY_MAX);
        }
        for step in steps {
            let subject = match &step {
                _ if self.termination.borrow().is_some() => return,
                Step::RunSandbox { .. } | Step::Start { .. }
                    if !sync.volumes.are_ready || cgroup.is_err() =>
                {
                    continue;
                }
                Step::BackOff { name, delay, remaining } => {
                    self.back_off(&pod, name, *delay);
                    alarm.by(Instant::now() + *remaining);
                    continue;
                }
                Step::Finish | Step::RunSandbox { .. } => "sandbox".to_owned(),
                Step::Start { name, .. } => format!("start {name}"),
                Step::Resize { id } => format!("resize {id}"),
                Step::Stop { id, .. } | Step::Remove { id } | Step::RemoveSandbox { id } => {
                    id.clone()
                }
            };
            let (failures, due) =
                sync.failures.get(&subject).copied().unwrap_or((0, Instant::now()));
            if due > Instant::now() {
                alarm.by(due);
                continue;
            }
            let result = self.take(&step, sync, &pod, &observed).await;
            self.invalidate();
            if let Err(error) = result {
                tracing::debug!(?step, "failed: {error}");
                // Pulls have a back-off of their own, and the image may be built meanwhile.
                let limit = if self.awaits_image(&step) { IMAGE_CHECK_INTERVAL } else { IDLE };
                let due = Instant::now() + retry_pause(failures + 2).min(limit);
                sync.failures.insert(subject, (failures + 1, due));
                alarm.by(due);
            } else {
                sync.failures.remove(&subject);
            }
        }
    }

    async fn take(
        &self,
        step: &Step,
        sync: &mut SyncState,
        pod: &Pod,
        observed: &Observation,
    ) -> Result<(), String> {
        let container =
            |id: &str| observed.containers.iter().find(|it| it.id == id).ok_or("no such container");
        match step {
            Step::Finish | Step::BackOff { .. } => Ok(()),
            Step::RunSandbox { attempt } => {
                Box::pin(self.run_sandbox(sync, pod, observed, *attempt)).await
            }
            Step::Start { name, attempt, crashes } => {
                Box::pin(self.start_container(sync, pod, observed, name, (*attempt, *crashes)))
                    .await
            }
            Step::Stop { id, cause } => Box::pin(self.stop_for(pod, container(id)?, *cause)).await,
            Step::Resize { id } => {
                let result = self.resize(pod, id, &container(id)?.name).await;
                self.state().progress.resize_error = result.clone().err();
                result
            }
            Step::Remove { id } => self.remove_container(container(id)?).await,
            Step::RemoveSandbox { id } => self.remove_sandbox(id).await,
        }
    }

    fn awaits_image(&self, step: &Step) -> bool {
        let Step::Start { name, .. } = step else { return false };
        let state = self.state();
        state
            .progress
            .waiting
            .get(name)
            .is_some_and(|why| matches!(&*why.reason, "ErrImagePull" | "ImagePullBackOff"))
    }

    /// Fails the pod if `activeDeadlineSeconds` have passed, and returns whether it may go on.
    fn check_deadline(&self, pod: &Pod, alarm: &mut Alarm) -> bool {
        let Some(limit_s) = pod.spec().number("activeDeadlineSeconds") else { return true };
        let started = self.status().time("startTime").unwrap_or_else(Timestamp::now);
        let left = Duration::from_secs(limit_s.unsigned_abs())
            .saturating_sub(started.elapsed_at(Timestamp::now()));
        if left.is_zero() {
            let why = Reason::new(
                "DeadlineExceeded",
                "Pod was active on the node longer than the specified deadline",
            );
            self.event("", "Normal", &why.reason, &why.message);
            self.fail(why, pod.grace_period_s(), false);
        }
        alarm.by(Instant::now() + left.min(IDLE));
        !left.is_zero()
    }

    /// Sets the pod's cgroup. While a resize is under way it has no limits of its own, so that
    /// containers can grow and shrink in any order.
    async fn apply_cgroup(
        &self,
        sync: &mut SyncState,
        pod: &Pod,
        observed: &Observation,
    ) -> Result<(), String> {
        let is_resizing =
            observed.containers.iter().filter(|run| run.state == State::Running).any(|run| {
                pod.container(&run.name).is_some_and(|(_, spec)| {
                    !resources::resized(&run.resources, &spec["resources"]).is_empty()
                })
            });
        let mut limits = CgroupLimits::of_pod(pod);
        if is_resizing && pod.spec()["resources"]["limits"].is_null() {
            (limits.cpu_quota_us, limits.memory_bytes) = (None, None);
        }
        // A runtime may delete the cgroup together with a sandbox.
        if sync.cgroup != Some(limits) || observed.ready_sandbox().is_none() {
            self.agent.cgroups.apply_pod(pod, limits).await?;
            sync.cgroup = Some(limits);
        }
        Ok(())
    }

    fn back_off(&self, pod: &Pod, name: &str, delay: Duration) {
        let (pod, delay) = (pod.describe(), go_duration(delay));
        let message = format!("back-off {delay} restarting failed container={name} pod={pod}");
        if self.set_waiting(name, Reason::new("CrashLoopBackOff", message)) {
            self.event(
                name,
                "Warning",
                "BackOff",
                &format!("Back-off restarting failed container {name} in pod {pod}"),
            );
        }
    }

    /// Notes why a container waits, and returns whether that is news.
    pub(super) fn set_waiting(&self, name: &str, why: Reason) -> bool {
        self.state().progress.waiting.insert(name.to_owned(), why.clone()) != Some(why)
    }

    async fn resize(&self, pod: &Pod, id: &str, name: &str) -> Result<(), String> {
        let (_, spec) = pod.container(name).ok_or("no such container")?;
        let (linux, mut runtime) =
            (crate::config::container_resources(&self.agent, pod, spec), self.agent.runtime.pods());
        // With cgroup v2, a limit below the usage would kill the container.
        if let Ok(response) =
            call(runtime.container_stats(v1::ContainerStatsRequest { container_id: id.into() }))
                .await
            && let Some(usage) = response.stats.and_then(|stats| stats.memory?.working_set_bytes)
            && (1..=usage.value).contains(&linux.memory_limit_in_bytes.unsigned_abs())
        {
            return Err(format!(
                "cannot decrease memory limits: attempting to set container {name:?} memory limit ({}) below current usage ({})",
                linux.memory_limit_in_bytes, usage.value
            ));
        }
        let request = v1::UpdateContainerResourcesRequest {
            container_id: id.into(),
            linux: Some(linux),
            ..Default::default()
        };
        call(runtime.update_container_resources(request)).await?;
        if let Some(tracked) = self.state().tracked.get_mut(id) {
            tracked.resized = Some(spec["resources"].clone());
        }
        let summary =
            json!({"containers": [{"name": spec["name"].text(), "resources": spec["resources"]}]});
        self.event("", "Normal", "ResizeCompleted", &format!("Pod resize completed: {summary}"));
        Ok(())
    }
}
