//! The knowledge of one pod that its worker's loops share. This module does no IO.

use std::collections::HashMap;

use isopod_base::times::Timestamp;
use isopod_kube_pods::{
    Container, Health, Observation, Pod, Progress, Reason, State, StatusInput, is_terminal,
    pod_status, reported_status,
};
use isopod_kube_types::Meta;
use isopod_kube_types::core::{PodStatus, ResourceRequirements, ResourceStatus};

pub(super) struct PodState {
    pub(super) progress: Progress,
    /// The pod is gone from the API, or from the static pod directory.
    pub(super) is_removed: bool,
    /// The pod as it was last seen.
    desired: Pod,
    /// The desired pod, but with the resources that the node has granted.
    allocated: Pod,
    /// The pod's cgroup has yet to get the resources that were granted last.
    is_resizing: bool,
    /// The runtime's state; `None` until it has answered.
    observed: Option<Observation>,
    status: PodStatus,
    /// The facts about each container that only the agent knows, by container ID.
    tracked: HashMap<String, Tracked>,
}

#[derive(Default)]
struct Tracked {
    health: Health,
    /// The resources after an in-place resize.
    resized: Option<Box<ResourceRequirements>>,
}

impl PodState {
    /// Starts from the status that the API has. The resources that the pod's status reports count
    /// as granted.
    pub(super) fn new(pod: Pod, status: PodStatus, rejection: Option<Reason>) -> Self {
        let rejected = rejection.is_some();
        Self {
            progress: Progress { rejected, failure: rejection, ..Progress::default() },
            is_removed: false,
            allocated: pod.as_reported(),
            is_resizing: false,
            desired: pod,
            observed: None,
            status,
            tracked: HashMap::new(),
        }
    }

    pub(super) fn desired(&self) -> &Pod {
        &self.desired
    }

    pub(super) fn allocated(&self) -> &Pod {
        &self.allocated
    }

    pub(super) fn status(&self) -> &PodStatus {
        &self.status
    }

    /// Returns the last observation without the tracked facts, once the runtime has answered.
    pub(super) fn observed(&self) -> Option<&Observation> {
        self.observed.as_ref()
    }

    pub(super) fn holds_resources(&self) -> bool {
        let is_over = self.is_removed || self.progress.stopped || is_terminal(&self.status);
        !is_over && !self.progress.rejected
    }

    /// Returns whether a sandbox or container belongs to the pod.
    pub(super) fn owns(&self, id: &str) -> bool {
        self.tracked.contains_key(id)
            || self.observed.iter().flat_map(|it| &it.sandboxes).any(|it| it.id == id)
    }

    /// Returns whether this version of the pod was accepted, and was granted all its resources.
    pub(super) fn is_current(&self, pod: &Pod) -> bool {
        self.desired.is_clone_of(pod) && self.allocated.is_clone_of(pod)
    }

    /// Takes a version of the pod, and returns whether containers or volumes may have to change.
    pub(super) fn accept(&mut self, desired: Pod, granted: Pod, refusal: Option<Reason>) -> bool {
        let inputs_changed = granted.spec() != self.allocated.spec()
            || desired.meta().labels != self.desired.meta().labels
            || desired.meta().annotations != self.desired.meta().annotations;

        self.is_resizing |= !self.has_resources_of(&granted);
        self.desired = desired;
        self.allocated = granted;
        self.progress.resize_pending = refusal;
        inputs_changed
    }

    /// Returns whether the allocated resources are those of `pod`.
    fn has_resources_of(&self, pod: &Pod) -> bool {
        // `with_resources_of` returns a clone exactly if it has nothing to replace.
        pod.with_resources_of(&self.allocated).is_clone_of(pod)
    }

    /// Notes that a version's resources are in force, and returns whether that ends a resize.
    pub(super) fn complete_resize(&mut self, applied: &Pod) -> bool {
        self.progress.resize_error = None;
        // Another resize may have been granted meanwhile.
        let has_ended = self.is_resizing && self.has_resources_of(applied);
        if has_ended {
            self.is_resizing = false;
        }
        has_ended
    }

    /// Notes why the pod fails, unless it is ending for another reason already.
    pub(super) fn fail(&mut self, why: Reason, disrupted: bool) {
        if self.progress.failure.is_none() && !self.progress.stopping {
            self.progress.failure = Some(why);
            self.progress.disrupted = disrupted;
        }
    }

    /// Notes why a container waits, and returns whether that is news.
    pub(super) fn set_waiting(&mut self, name: &str, why: Reason) -> bool {
        self.progress.waiting.insert(name.to_owned(), why.clone()) != Some(why)
    }

    /// Stores a new observation, and starts or stops tracking the containers that came or went.
    pub(super) fn record(&mut self, mut observed: Observation) {
        observed.recall(&self.allocated, &self.status);
        for container in &observed.containers {
            if !self.tracked.contains_key(&container.id) {
                self.tracked.insert(container.id.clone(), self.adopt(container));
            }
        }

        // Only containers of the previous observation are forgotten. A container that the agent
        // created while the runtime was being listed is missing too, but must stay tracked.
        for old in self.observed.take().unwrap_or_default().containers {
            if observed.containers.iter().all(|container| container.id != old.id) {
                self.tracked.remove(&old.id);
            }
        }
        self.observed = Some(observed);
    }

    /// Returns the facts for a container from before the agent's start: the health and resources
    /// that the pod's status reports.
    fn adopt(&self, container: &Container) -> Tracked {
        let reported = reported_status(&self.status, &container.name);
        let mut tracked = Tracked::default();
        if let Some(reported) = reported.filter(|it| it.container_id.ends_with(&container.id)) {
            tracked.health.started = reported.started == Some(true);
            tracked.health.ready = reported.ready;
            tracked.resized.clone_from(&reported.resources);
        }

        // Earlier releases gave a container the pod's limits too, but did not record them.
        if self.allocated.spec().resources.is_some() {
            let recorded = tracked.resized.as_deref().unwrap_or(&container.resources);
            tracked.resized = Some(Box::new(self.allocated.effective_resources(recorded)));
        }
        tracked
    }

    /// Tracks a container that the agent has just created.
    pub(super) fn track(&mut self, id: &str, health: Health) {
        self.tracked.insert(id.to_owned(), Tracked { health, resized: None });
    }

    pub(super) fn set_health(&mut self, id: &str, change: impl FnOnce(&mut Health)) {
        if let Some(tracked) = self.tracked.get_mut(id) {
            change(&mut tracked.health);
        }
    }

    pub(super) fn set_resized(&mut self, id: &str, resources: &ResourceRequirements) {
        if let Some(tracked) = self.tracked.get_mut(id) {
            tracked.resized = Some(Box::new(resources.clone()));
        }
    }

    /// Notes that no container will be started again.
    pub(super) fn cancel_replacements(&mut self) {
        self.tracked.values_mut().for_each(|tracked| tracked.health.replace = false);
    }

    /// Returns the last observation, with what the agent knows of each container.
    pub(super) fn observation(&self) -> Observation {
        let mut observed = self.observed.clone().unwrap_or_default();
        for container in &mut observed.containers {
            let Some(tracked) = self.tracked.get(&container.id) else { continue };
            container.health = tracked.health;
            if let Some(resources) = tracked.resized.as_deref() {
                container.resources = resources.clone();
            }
            // The agent has stopped this container. It counts as exited, so that it is replaced
            // even if the runtime goes on reporting an unknown state.
            if container.state == State::Unknown && tracked.health.replace {
                container.state = State::Exited;
            }
        }
        observed
    }

    /// Computes the status. Returns false if the runtime has not answered yet.
    pub(super) fn refresh_status(
        &mut self,
        runtime: &str,
        has_recursive_read_only: bool,
        host_ips: &[String],
        now: Timestamp,
    ) -> bool {
        if self.observed.is_none() {
            return false;
        }

        self.status = pod_status(&StatusInput {
            pod: &self.allocated,
            observed: &self.observation(),
            progress: &self.progress,
            previous: &self.status,
            runtime,
            has_recursive_read_only,
            is_cgroup_outdated: self.is_resizing,
            host_ips,
            now,
        });
        true
    }

    /// Adds the health of devices, by the name of their container, to the status just computed.
    pub(super) fn add_devices(&mut self, devices: Vec<(String, ResourceStatus)>) {
        for (name, health) in devices {
            if let Some(status) =
                self.status.container_statuses.iter_mut().find(|it| it.name == name)
            {
                status.allocated_resources_status.push(health);
            }
        }
    }
}
