//! Questions about a pod that the controllers and the scheduler share.

use crate::core::{PodPhase, RestartPolicy};
use crate::lean::{Container, Pod};
use crate::{ConditionType, Meta};

/// A claim that a pod mounts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClaimUse {
    /// The claim's name, in the pod's namespace.
    pub name: String,
    /// Whether the claim is created for the pod, and deleted with it.
    pub is_ephemeral: bool,
}

impl Pod {
    /// Returns whether the pod is in a phase.
    pub fn is_in(&self, phase: PodPhase) -> bool {
        self.status.phase == Some(phase)
    }

    /// Returns whether the pod has succeeded or failed.
    pub fn is_terminal(&self) -> bool {
        matches!(self.status.phase, Some(PodPhase::Succeeded | PodPhase::Failed))
    }

    /// Returns whether the pod has neither ended nor been deleted.
    pub fn is_active(&self) -> bool {
        !self.is_terminal() && !self.is_terminating()
    }

    /// Returns whether the condition `Ready` holds.
    pub fn is_ready(&self) -> bool {
        self.status.conditions.is_true(ConditionType::Ready)
    }

    /// Returns the name of the node that the pod is bound to.
    pub fn node_name(&self) -> Option<&str> {
        Some(self.spec.node_name.as_str()).filter(|name| !name.is_empty())
    }

    /// Returns the containers that run for the pod's whole life: the regular ones and the sidecars.
    pub fn lasting_containers(&self) -> impl Iterator<Item = &Container> {
        let sidecars = self.spec.init_containers.iter().filter(|own| own.is_sidecar());
        self.spec.containers.iter().chain(sidecars)
    }

    /// Returns the claims that the pod mounts.
    pub fn claims(&self) -> impl Iterator<Item = ClaimUse> {
        self.spec.volumes.iter().filter_map(|volume| {
            if let Some(source) = &volume.persistent_volume_claim {
                return Some(ClaimUse { name: source.claim_name.clone(), is_ephemeral: false });
            }
            volume.ephemeral.as_ref()?;
            Some(ClaimUse { name: format!("{}-{}", self.name(), volume.name), is_ephemeral: true })
        })
    }
}

impl Container {
    /// Returns whether this init container keeps running beside the regular ones.
    pub fn is_sidecar(&self) -> bool {
        self.restart_policy == Some(RestartPolicy::Always)
    }
}
