//! The sandboxes of a pod, and the paths under which an agent's `/files` shows them.
//!
//! The list is an annotation of the pod, so the output of a task can be found for as long as its
//! pod is kept, also by another master.

use isopod_kube_types::Meta;
use isopod_kube_types::core::Pod;
use serde::{Deserialize, Serialize};

use crate::manifest::{Process, Site};

pub(crate) const SANDBOXES_ANNOTATION: &str = "offers.isopod.io/sandboxes";
/// Mesos' usual `--work_dir`. No such directory exists here.
pub(crate) const WORK_DIRECTORY: &str = "/var/lib/mesos";

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SandboxList {
    pub(crate) framework: String,
    executor: String,
    /// The name of each container, with the ID of its task if that is part of a group.
    containers: Vec<(String, Option<String>)>,
}

/// The files of one container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sandbox {
    /// The paths under which it is shown. The first is its own, and the others are aliases.
    pub paths: Vec<String>,
    /// The pod's namespace.
    pub namespace: String,
    /// The pod's name.
    pub pod: String,
    /// The pod's UID.
    pub uid: String,
    /// The container, whose log stands for the files `stdout` and `stderr`.
    pub container: String,
    /// The emptyDir volume.
    pub volume: String,
}

/// Returns the volume that is the sandbox of a pod's container.
pub(crate) fn sandbox_volume(index: usize) -> String {
    format!("sandbox-{index}")
}

/// Returns the directory that Mesos would give an executor's run.
pub(crate) fn directory(agent: &str, framework: &str, executor: &str, run: &str) -> String {
    format!(
        "{WORK_DIRECTORY}/slaves/{agent}/frameworks/{framework}/executors/{executor}/runs/{run}"
    )
}

impl SandboxList {
    pub(crate) fn new(site: &Site<'_>, processes: &[Process<'_>]) -> Self {
        let is_group = site.default_executor().is_some();
        let entry = |it: &Process<'_>| (it.name.clone(), is_group.then(|| it.id.to_owned()));
        Self {
            framework: site.framework.info.id.value.clone(),
            executor: site.executor.map_or(processes[0].id, |it| &it.executor_id.value).to_owned(),
            containers: processes.iter().map(entry).collect(),
        }
    }

    pub(crate) fn of(pod: &Pod) -> Option<Self> {
        let list: Self = serde_json::from_str(pod.annotation(SANDBOXES_ANNOTATION)?).ok()?;
        // Anybody who can create a pod can write this annotation, and the names become paths.
        let is_name = |name: &str| name.chars().all(|it| it.is_ascii_alphanumeric() || it == '-');
        list.containers.iter().all(|(name, _)| is_name(name)).then_some(list)
    }

    pub(crate) fn sandboxes(&self, agent: &str, pod: &Pod) -> Vec<Sandbox> {
        let Self { framework, executor, containers } = self;
        let runs = [
            directory(agent, framework, executor, pod.name()),
            directory(agent, framework, executor, "latest"),
            format!("/frameworks/{framework}/executors/{executor}/runs/latest"),
        ];
        let sandbox = |(index, (container, task)): (usize, &(String, Option<String>))| {
            let suffix = task.as_ref().map(|task| format!("/tasks/{task}")).unwrap_or_default();
            Sandbox {
                paths: runs.iter().map(|run| format!("{run}{suffix}")).collect(),
                namespace: pod.namespace().to_owned(),
                pod: pod.name().to_owned(),
                uid: pod.uid().to_owned(),
                container: container.clone(),
                volume: sandbox_volume(index),
            }
        };
        containers.iter().enumerate().map(sandbox).collect()
    }
}
