//! The loop that takes the planner's steps while a pod is meant to run.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use isopod_base::times::Timestamp;
use isopod_base::units::go_duration;
use isopod_kube_pods::{Observation, Pod, Reason, Step, plan, to_timestamp};
use isopod_kube_types::core::PodPhase;
use tokio::time::{Instant, timeout_at};

use super::error::StepError;
use super::resize::{self, PodCgroup, resize};
use super::run_once::reruns_ended_container;
use super::start::Starter;
use super::{RETRY_MAX, Worker, retry_pause, stop, teardown};
use crate::describe;
use crate::stats::operations;

/// The longest sleep between two syncs.
const IDLE: Duration = Duration::from_secs(300);
/// The longest pause between two attempts to start a container that lacks its image.
const IMAGE_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Keeps a pod running until it ends by itself or must stop.
pub(super) struct Syncer<'a> {
    worker: &'a Arc<Worker>,
    starter: Starter<'a>,
    cgroup: PodCgroup,
    /// The steps that have failed, by their [`retry_key`].
    retries: HashMap<String, Retry>,
    /// The time of the next sync, unless something wakes the loop sooner.
    alarm: Instant,
    /// The time at which the pod came to the node, until it runs. An adopted pod has none.
    arrival: Option<Instant>,
}

#[derive(Clone, Copy)]
struct Retry {
    failures: u32,
    due: Instant,
}

impl<'a> Syncer<'a> {
    pub(super) fn new(worker: &'a Arc<Worker>) -> Self {
        Self {
            worker,
            starter: Starter::new(worker),
            cgroup: PodCgroup::default(),
            retries: HashMap::new(),
            alarm: Instant::now(),
            arrival: worker.pod().status().start_time.is_none().then(Instant::now),
        }
    }

    pub(super) async fn run(mut self) {
        let worker = self.worker;
        let mut failures = 0;
        while !worker.termination.is_requested() {
            self.alarm = Instant::now() + IDLE;
            if let Err(error) = worker.observer.observe(worker).await {
                tracing::debug!("cannot observe the pod: {error}");
                self.wake_by(Instant::now() + retry_pause(failures));
                failures += 1;
            } else {
                failures = 0;
                let started = Instant::now();
                Box::pin(self.sync()).await;
                worker.publish();
                self.record_sync(started);
            }
            // The alarm and a wake-up both start the next sync.
            timeout_at(self.alarm, worker.life_cycle.woken()).await.ok();
        }
    }

    fn record_sync(&mut self, started: Instant) {
        let operation = if self.arrival.is_some() { "create" } else { "sync" };
        operations::observe(&operations::POD_SYNC, &[operation], started.elapsed());

        let is_running = self.worker.state().status().phase == Some(PodPhase::Running);
        if let Some(arrival) = self.arrival.take_if(|_| is_running) {
            operations::observe(&operations::POD_START, &[], arrival.elapsed());
        }
    }

    fn wake_by(&mut self, time: Instant) {
        self.alarm = self.alarm.min(time);
    }

    async fn sync(&mut self) {
        let worker = self.worker;
        let inputs_changed = worker.life_cycle.take();
        let pod = worker.pod();
        let observed = worker.observation();

        let mut steps = plan(&pod, &observed, Timestamp::now());
        steps.retain(|step| !reruns_ended_container(step, &pod, &observed, &worker.directory));
        if steps == [Step::Finish] {
            tracing::debug!("the pod has run to its end, and no container restarts");
            return worker.terminate(pod.grace_period_s());
        }
        if self.fail_if_past_deadline(&pod) {
            return;
        }

        // A changed spec, ConfigMap or Secret may fix a failed step, so all are due again.
        if inputs_changed {
            self.retries.clear();
        }
        let can_start = self.prepare(&pod, &observed, inputs_changed).await;

        for step in steps {
            if worker.termination.is_requested() {
                return;
            }
            match &step {
                Step::RunSandbox { .. } | Step::Start { .. } if !can_start => {
                    tracing::debug!(?step, "a step waits for the pod's volumes or its cgroup");
                }
                Step::BackOff { name, delay, remaining } => {
                    self.back_off(&pod, name, *delay);
                    self.wake_by(Instant::now() + *remaining);
                }
                _ => self.take_when_due(&step, &pod, &observed).await,
            }
        }
    }

    /// Sets up the volumes and the cgroup, and returns whether containers can start.
    async fn prepare(&mut self, pod: &Pod, observed: &Observation, inputs_changed: bool) -> bool {
        let worker = self.worker;
        let volumes = &mut self.starter.volumes;
        if inputs_changed || volumes.refresh_at.is_some_and(|due| due <= Instant::now()) {
            worker.termination.interrupts(volumes.set_up(worker, pod)).await;
        }
        if let Some(due) = volumes.refresh_at {
            self.wake_by(due);
        }

        if let Err(error) = self.cgroup.check_memory(&worker.agent.cgroups, pod, observed) {
            // The old limits stay, and containers can still restart within them.
            resize::report_error(worker, pod, &error);
            self.wake_by(Instant::now() + RETRY_MAX);
        } else if let Err(error) = self.cgroup.apply(worker, pod, observed).await {
            let message = format!("unable to ensure pod container exists: {}", describe(&error));
            worker.warning("", "FailedCreatePodContainer", &message);
            self.wake_by(Instant::now() + RETRY_MAX);
            return false;
        }
        self.starter.volumes.are_ready
    }

    /// Takes a step, unless a step with the same [`retry_key`] has failed too recently.
    async fn take_when_due(&mut self, step: &Step, pod: &Pod, observed: &Observation) {
        let key = retry_key(step);
        let earlier = self.retries.get(&key).copied();
        if let Some(Retry { due, .. }) = earlier.filter(|retry| retry.due > Instant::now()) {
            return self.wake_by(due);
        }

        tracing::debug!(?step, failures = earlier.map(|retry| retry.failures), "taking a step");
        let result = self.take(step, pod, observed).await;
        self.worker.invalidate();
        let Err(error) = result else {
            self.retries.remove(&key);
            return;
        };
        tracing::debug!(?step, "the step has failed: {}", error.for_log());

        // Pulls have a back-off of their own, and the image may be built meanwhile.
        let awaits_image = matches!(&error, StepError::Image(why)
            if matches!(why.reason.as_str(), "ErrImagePull" | "ImagePullBackOff"));
        let limit = if awaits_image { IMAGE_CHECK_INTERVAL } else { IDLE };
        let failures = earlier.map_or(0, |retry| retry.failures) + 1;
        // The pause is 400 ms after the first failure, and doubles with each further failure.
        let due = Instant::now() + retry_pause(failures + 1).min(limit);
        self.retries.insert(key, Retry { failures, due });
        self.wake_by(due);
    }

    async fn take(
        &mut self,
        step: &Step,
        pod: &Pod,
        observed: &Observation,
    ) -> Result<(), StepError> {
        let worker = self.worker;
        let container = |id: &str| {
            observed.containers.iter().find(|run| run.id == id).ok_or(StepError::NoContainer)
        };

        match step {
            Step::Finish | Step::BackOff { .. } => Ok(()),
            Step::RunSandbox { attempt } => {
                Box::pin(self.starter.run_sandbox(pod, observed, *attempt)).await
            }
            Step::Start { name, attempt, crashes } => {
                Box::pin(self.starter.start_container(pod, observed, name, *attempt, *crashes))
                    .await
            }
            Step::Stop { id, .. } if observed.is_superseded(pod, container(id)?) => {
                Box::pin(stop::kill_superseded(worker, pod, container(id)?)).await
            }
            Step::Stop { id, cause } => {
                Box::pin(stop::stop_for(worker, pod, container(id)?, *cause)).await
            }
            Step::Resize { id } => {
                let result = resize(worker, pod, container(id)?).await;
                result.inspect_err(|error| resize::report_error(worker, pod, error))
            }
            Step::Remove { id } => Ok(teardown::remove_container(worker, container(id)?).await?),
            Step::RemoveSandbox { id } => Ok(worker.agent.runtime.remove_sandbox(id).await?),
        }
    }

    /// Fails the pod and returns true if its `activeDeadlineSeconds` have passed. Otherwise sets
    /// the alarm for the deadline.
    fn fail_if_past_deadline(&mut self, pod: &Pod) -> bool {
        let Some(limit_s) = pod.spec().active_deadline_seconds else { return false };
        let now = Timestamp::now();
        let started = self.worker.state().status().start_time.map_or(now, to_timestamp);
        let limit = Duration::from_secs(limit_s.unsigned_abs());
        let left = limit.saturating_sub(started.elapsed_at(now));

        if left.is_zero() {
            let message = "Pod was active on the node longer than the specified deadline";
            let why = Reason::new("DeadlineExceeded", message);
            self.worker.normal("", &why.reason, message);
            self.worker.fail(why, pod.grace_period_s(), false);
        }
        self.wake_by(Instant::now() + left.min(IDLE));
        left.is_zero()
    }

    fn back_off(&self, pod: &Pod, name: &str, delay: Duration) {
        let pod = pod.describe();
        let delay = go_duration(delay);
        let message = format!("back-off {delay} restarting failed container={name} pod={pod}");

        let is_news =
            self.worker.state().set_waiting(name, Reason::new("CrashLoopBackOff", message));
        if is_news {
            tracing::debug!(container = name, delay, "the restart waits for the back-off");
            let message = format!("Back-off restarting failed container {name} in pod {pod}");
            self.worker.warning(name, "BackOff", &message);
        }
    }
}

/// Returns the key under which a step's failures are counted. Steps with one key share a pause.
fn retry_key(step: &Step) -> String {
    match step {
        Step::Finish | Step::RunSandbox { .. } => "sandbox".to_owned(),
        Step::Start { name, .. } | Step::BackOff { name, .. } => format!("start {name}"),
        Step::Resize { id } => format!("resize {id}"),
        Step::Stop { id, .. } | Step::Remove { id } | Step::RemoveSandbox { id } => id.clone(),
    }
}
