//! The fields of TaskInfo and ExecutorInfo, and the resources of their container.

use isopod_kube_types::core::ResourceRequirements;
use isopod_offers_allocator::Quantities;

use super::{EXECUTOR_CONTAINER, Translation};
use crate::error::{Checked, FieldError, refuse};
use crate::messages::{
    CommandInfo, ContainerInfo, ExecutorInfo, HealthCheckInfo, KillPolicy, Nanos, Opaque, Scalars,
    TaskInfo,
};
use crate::resources::{Resources, entry, resource_list, thousandths};

/// The memory above its allocation that Mesos gives a task for its executor.
const MEMORY_ALLOWANCE: u64 = 32_000;
const KILL_GRACE_MS: i64 = 3000;
const SHUTDOWN_GRACE_MS: i64 = 5000;

/// A task or a custom executor, which becomes one container.
pub(crate) struct Process<'a> {
    /// The container's name.
    pub(crate) name: String,
    /// The ID of the task or the executor.
    pub(crate) id: &'a str,
    pub(super) is_executor: bool,
    pub(super) command: Option<&'a CommandInfo>,
    pub(super) container: Option<&'a ContainerInfo>,
    pub(super) health_check: Option<&'a HealthCheckInfo>,
    pub(super) resources: &'a Resources,
    pub(super) kill_grace_ms: i64,
    limits: Option<&'a Scalars>,
    check: Opaque,
}

impl<'a> Process<'a> {
    pub(crate) fn task(name: String, info: &'a TaskInfo, resources: &'a Resources) -> Self {
        let TaskInfo {
            task_id,
            command,
            container,
            health_check,
            kill_policy: KillPolicy { grace_period },
            check,
            limits,
            // The launch has checked these and chosen the pod by them.
            name: _,
            agent_id: _,
            resources: _,
            executor: _,
            // The master enforces this one while the task runs.
            max_completion_time: _,
            // These are for custom executors and for readers of the operator API.
            data: _,
            labels: _,
            discovery: _,
        } = info;
        Self {
            name,
            id: &task_id.value,
            is_executor: false,
            command: command.as_ref(),
            container: container.as_ref(),
            health_check: health_check.as_ref(),
            resources,
            kill_grace_ms: grace_period.map_or(KILL_GRACE_MS, Nanos::milliseconds),
            limits: Some(limits),
            check: *check,
        }
    }

    pub(crate) fn executor(info: &'a ExecutorInfo, resources: &'a Resources) -> Self {
        let ExecutorInfo {
            executor_id,
            command,
            container,
            // The launch has checked these.
            r#type: _,
            framework_id: _,
            resources: _,
            // The master waits for this time after SHUTDOWN.
            shutdown_grace_period: _,
            // The executor gets these when it subscribes.
            name: _,
            source: _,
            data: _,
            labels: _,
            discovery: _,
        } = info;
        Self {
            name: EXECUTOR_CONTAINER.into(),
            id: &executor_id.value,
            is_executor: true,
            command: command.as_ref(),
            container: container.as_ref(),
            health_check: None,
            resources,
            kill_grace_ms: KILL_GRACE_MS,
            limits: None,
            check: None,
        }
    }

    pub(super) fn check_support(&self) -> Checked<()> {
        refuse(&self.check, "check")
    }

    /// Returns the container's `resources`. As in Mesos, CPUs are a share and memory is a hard
    /// limit, unless the task has `limits`.
    pub(super) fn requirements(&self) -> Checked<ResourceRequirements> {
        let requests = self.resources.requests();
        let mut limits = Quantities([0, memory_limit(requests), 0, requests.0[Quantities::GPUS]]);
        for (name, scalar) in self.limits.into_iter().flatten() {
            let invalid = |problem| FieldError::new(format!("limits.{name}"), problem);
            let index = Quantities::NAMES[..2].iter().position(|own| own == name);
            let index = index.ok_or_else(|| invalid("only cpus and mem can have a limit"))?;
            limits.0[index] = match thousandths(*scalar) {
                _ if scalar.value.0 == f64::INFINITY => 0,
                Some(limit) if limit >= requests.0[index] => limit,
                _ => return Err(invalid("it must be at least the task's resources")),
            };
        }

        // A missing request would default to the limit.
        let mut requested = resource_list(requests);
        requested.extend([Quantities::CPUS, Quantities::MEM].map(|it| entry(it, requests.0[it])));
        Ok(ResourceRequirements {
            requests: requested,
            limits: resource_list(limits),
            ..Default::default()
        })
    }
}

impl<'a> Translation<'a> {
    /// Takes the settings of a group's executor. It has no process, so only its network counts.
    pub(super) fn add_default_executor(&mut self, info: &'a ExecutorInfo) -> Checked<()> {
        const NO_PROCESS: &str = "the default executor has no container of its own";
        let ExecutorInfo {
            command,
            container,
            // The launch has checked these.
            executor_id: _,
            r#type: _,
            framework_id: _,
            resources: _,
            // Each task has its own kill policy.
            shutdown_grace_period: _,
            // These are for readers of the operator API.
            name: _,
            source: _,
            data: _,
            labels: _,
            discovery: _,
        } = info;
        if command.is_some() {
            self.ignore("command", NO_PROCESS);
        }
        if let Some(name) = self.site.pod_group {
            self.annotate(super::POD_GROUP_ANNOTATION, name);
        } else if self.site.is_executor_running {
            self.ignore("executor_id", "on this node, each group has its own sandbox and network");
        }

        let Some(container) = container else {
            return Ok(());
        };
        let ContainerInfo {
            r#type: _,
            hostname,
            network_infos,
            volumes,
            docker,
            mesos,
            linux_info,
            rlimit_info,
            tty_info,
        } = container;
        self.spec.hostname = hostname.clone().unwrap_or_default();
        self.shared_mappings =
            self.add_networks(network_infos).map_err(|error| error.within("container"))?;
        self.shared_mappings.extend(docker.iter().flat_map(|docker| &docker.port_mappings));
        if self.site.is_executor_running && !self.shared_mappings.is_empty() {
            // The first group holds these ports, and a later one must repeat the ExecutorInfo.
            self.shared_mappings.clear();
            self.ignore("container.network_infos.port_mappings", "they end with the first group");
        }
        for (field, is_given) in [
            ("container.volumes", !volumes.is_empty()),
            ("container.docker", docker.is_some()),
            ("container.mesos.image", mesos.image.is_some()),
            ("container.linux_info", *linux_info != Default::default()),
            ("container.rlimit_info", rlimit_info.is_some()),
            ("container.tty_info", tty_info.is_some()),
        ] {
            if is_given {
                self.ignore(field, NO_PROCESS);
            }
        }
        Ok(())
    }
}

pub(crate) fn memory_limit(requests: Quantities) -> u64 {
    requests.0[Quantities::MEM] + MEMORY_ALLOWANCE
}

/// Returns the time that an executor has to exit after SHUTDOWN.
pub(crate) fn shutdown_ms(executor: Option<&ExecutorInfo>) -> i64 {
    executor.and_then(|it| it.shutdown_grace_period).map_or(SHUTDOWN_GRACE_MS, Nanos::milliseconds)
}
