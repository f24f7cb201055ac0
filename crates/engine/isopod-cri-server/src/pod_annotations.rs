//! Pod annotations for the behaviour of Mesos' and Compose's containers that a pod's spec lacks.
//!
//! They bypass admission, so none gives a container more of the node than its spec could ask for.

use isopod_cri::Status;
use isopod_engine::{CreateContainer, Engine, Mount, MountKind, PodMember, Ulimit};
use isopod_pods::SandboxConfig;

use crate::service::{Result, status};

/// The stop signal is SIGTERM, and goes to every process of a container. The engine reads it.
const STOP_ALL: &str = "isopod.io/stop-all-processes";
/// The working directory of a container whose spec and image name none.
const DEFAULT_DIRECTORY: &str = "isopod.io/default-working-directory";
/// The node's task image, whose toolbox is mounted into each container.
const TOOLBOX: &str = "isopod.io/toolbox";
const TOOLBOX_REPOSITORY: &str = "localhost/isopod/task:";
const TOOLBOX_DIRECTORY: &str = ".isopod";
/// A JSON array of resource limits. The memory that they allow counts against the pod's cgroup.
const ULIMITS: &str = "isopod.io/ulimits";
/// These would let a process take precedence over the node's others.
const PRIORITY_LIMITS: [&str; 2] = ["nice", "rtprio"];
/// The most processes of a container. The limit of the pod's cgroup holds too.
const PIDS_LIMIT: &str = "isopod.io/pids-limit";

/// Adds the annotated settings of a pod to one of its containers.
pub(crate) async fn apply(
    engine: &std::sync::Arc<Engine>,
    pod: &SandboxConfig,
    create: &mut CreateContainer,
    member: &mut PodMember,
) -> Result<()> {
    if pod.annotations.get(STOP_ALL).is_some_and(|value| value == "true") {
        member.annotations.insert(STOP_ALL.to_owned(), "true".to_owned());
        create.config.stop_signal = "SIGTERM".to_owned();
    }

    if let Some(directory) = pod.annotations.get(DEFAULT_DIRECTORY)
        && create.config.working_dir.is_empty()
    {
        let image = engine.images.inspect(&create.config.image, None).await.map_err(status)?;
        if image.config.working_dir.is_empty() {
            create.config.working_dir.clone_from(directory);
        }
    }

    if let Some(image) = pod.annotations.get(TOOLBOX) {
        // Any other image would be one that admission has not seen.
        if !image.starts_with(TOOLBOX_REPOSITORY) || image.contains('@') {
            let problem = format!("{TOOLBOX}: {image:?} is not the node's task image");
            return Err(Status::invalid_argument(problem));
        }
        create.host.mounts.push(Mount {
            kind: MountKind::Image,
            source: image.clone(),
            subpath: TOOLBOX_DIRECTORY.to_owned(),
            target: format!("/{TOOLBOX_DIRECTORY}"),
            read_only: true,
            ..Mount::default()
        });
    }
    apply_limits(pod, create, member)
}

fn apply_limits(
    pod: &SandboxConfig,
    create: &mut CreateContainer,
    member: &mut PodMember,
) -> Result<()> {
    let invalid = |key: &str, reason: &dyn std::fmt::Display| {
        Status::invalid_argument(format!("{key}: {reason}"))
    };

    if let Some(text) = pod.annotations.get(ULIMITS) {
        let limits: Vec<Ulimit> = serde_json::from_str(text).map_err(|it| invalid(ULIMITS, &it))?;
        if limits.iter().any(|limit| PRIORITY_LIMITS.contains(&limit.name.as_str())) {
            return Err(invalid(ULIMITS, &"a pod cannot set nice or rtprio"));
        }
        create.host.resources.ulimits = limits;
    }
    if let Some(text) = pod.annotations.get(PIDS_LIMIT) {
        let limit: std::num::NonZeroU32 = text.parse().map_err(|it| invalid(PIDS_LIMIT, &it))?;
        let pids = serde_json::from_value(serde_json::json!({"limit": limit}));
        member.resources.pids = pids.map_err(|it| invalid(PIDS_LIMIT, &it))?;
    }
    Ok(())
}
