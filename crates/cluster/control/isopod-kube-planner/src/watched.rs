//! A pod as a watch delivers it: the lean view, and the fields that only the scheduler adds to that.

use std::sync::Arc;

use isopod_kube_types::core::{ContainerRestartRule, ImageVolumeSource, ResourceRequirements};
use isopod_kube_types::{DecodeError, Json, Map, Quantity, lean, message};
use serde_json::Value;

/// The only declared feature of a node that placement depends on. The others concern updates of a
/// running pod, or fields that are disabled.
pub(crate) const RESTART_ALL_FEATURE: &str = "RestartAllContainersOnContainerExits";

/// A pod that the scheduler and the controllers decode once for both.
#[derive(Debug)]
pub struct WatchedPod {
    pub(crate) pod: Arc<lean::Pod>,
    /// Whether its node must declare [`RESTART_ALL_FEATURE`].
    pub(crate) restarts_all: bool,
    pub(crate) volume_images: Vec<String>,
    pub(crate) granted: Granted,
}

message! {
    /// The resources that a node has given to a pod as a whole.
    pub(crate) struct Granted {
        allocated: Map<Quantity> = omit_empty("allocatedResources"),
        applied: Option<Box<ResourceRequirements>> = omit_empty("resources"),
    }
}

message! {
    struct Additions {
        spec: Spec = always("spec"),
        status: Granted = always("status"),
    }
}

message! {
    struct Spec {
        init_containers: Vec<Container> = omit_empty("initContainers"),
        containers: Vec<Container> = always("containers"),
        volumes: Vec<Volume> = omit_empty("volumes"),
    }
}

message! {
    struct Volume {
        image: Option<Box<ImageVolumeSource>> = omit_empty("image"),
    }
}

message! {
    struct Container {
        rules: Vec<ContainerRestartRule> = omit_empty("restartPolicyRules"),
    }
}

impl WatchedPod {
    /// Returns the part that the controllers keep.
    pub fn pod(&self) -> Arc<lean::Pod> {
        Arc::clone(&self.pod)
    }
}

impl Json for WatchedPod {
    fn from_json(value: &Value) -> Result<Self, DecodeError> {
        let pod = Arc::new(lean::Pod::from_json(value)?);
        let Additions { spec, status } = Additions::from_json(value)?;

        let containers = spec.init_containers.iter().chain(&spec.containers);
        let mut rules = containers.flat_map(|container| &container.rules);
        let restarts_all = rules.any(|rule| rule.action == "RestartAllContainers");

        let images = spec.volumes.into_iter().filter_map(|volume| volume.image);
        let volume_images = images.map(|image| image.reference).collect();
        Ok(Self { pod, restarts_all, volume_images, granted: status })
    }

    /// Returns only the lean view. Nothing writes a pod from this type.
    fn to_json(&self) -> Value {
        self.pod.to_json()
    }
}
