//! Grows the file system of a CSI volume after the driver's controller has grown its device.
//!
//! external-resizer raises the PersistentVolume's capacity, and marks the claim `NodeResizePending`.
//! The node then calls `NodeExpandVolume`, and raises the capacity in the claim's status. A node
//! may not watch claims, so it polls them.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use isopod_base::lock;
use isopod_base::times::Timestamp;
use isopod_cri::Code;
use isopod_kube_client::{Key, Resource};
use isopod_kube_types::core::{
    AccessMode, ClaimResourceStatus, PersistentVolume, PersistentVolumeClaim,
};
use isopod_kube_types::{
    Condition, ConditionStatus, ConditionType, DecodeError, Json, Quantity, Time,
};
use isopod_kube_volumes::csi::messages::{CapacityRange, NodeExpandVolume, VolumeCapability};
use isopod_kube_volumes::csi::{Record, Rpc};
use tracing::Instrument;

use super::csi;
use crate::agent::Agent;
use crate::worker::Worker;
use crate::{api, describe};

const POLL_INTERVAL: Duration = Duration::from_secs(10);
const STORAGE: &str = "storage";
/// The conditions that end with an expansion.
const RESIZE_CONDITIONS: [&str; 4] =
    ["Resizing", "FileSystemResizePending", "ControllerResizeError", "NodeResizeError"];

/// A claim whose CSI volume is published for a pod.
pub(crate) struct PublishedClaim {
    key: Key,
    record: Record,
    is_read_only: bool,
    /// The size that the file system is known to have on this node.
    size: Mutex<Option<Quantity>>,
}

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error(transparent)]
    Api(#[from] isopod_kube_client::Error),
    #[error(transparent)]
    Decode(#[from] DecodeError),
    #[error(transparent)]
    Driver(#[from] isopod_kube_volumes::Error),
    #[error("cannot read the nodeExpandSecretRef")]
    Secret(#[source] api::Error),
    #[error("the CSI driver {0} lacks the node capability EXPAND_VOLUME")]
    Unsupported(String),
    #[error("the volume is mounted read-only")]
    ReadOnly,
}

/// The work that a claim needs on this node.
#[derive(Debug, PartialEq, Eq)]
enum Need {
    Nothing,
    /// Expand the volume, and report that in the claim.
    Expansion(Quantity),
    /// Another node has reported the expansion of a shared volume, which each must repeat.
    Repetition(Quantity),
}

/// Follows a claim from now on. One that grew while no pod had it is expanded before it is used.
pub(super) async fn follow_claim(
    worker: &Worker,
    volume: &str,
    key: Key,
    record: Record,
    is_read_only: bool,
) {
    let claim = Arc::new(PublishedClaim { key, record, is_read_only, size: Mutex::default() });
    lock(&worker.published_claims).insert(volume.to_owned(), Arc::clone(&claim));
    claim.expand_and_report(worker).await;
}

/// Expands the volumes of running pods.
pub(crate) async fn expand_volumes(agent: Arc<Agent>) {
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;

        // Pods may share a volume, which then needs one call, on a writable mount.
        let mut volumes = BTreeMap::new();
        for worker in agent.all_workers() {
            for claim in lock(&worker.published_claims).values() {
                let user = || (Arc::clone(&worker), Arc::clone(claim));
                let chosen = volumes.entry(claim.record.unique_name()).or_insert_with(user);
                if !claim.is_read_only {
                    *chosen = user();
                }
            }
        }

        let expansions = volumes
            .values()
            .map(|(worker, claim)| claim.expand_and_report(worker).instrument(worker.span.clone()));
        join_all(expansions).await;
    }
}

impl PublishedClaim {
    async fn expand_and_report(&self, worker: &Worker) {
        let name = &self.key.name;
        match self.expand(worker).await {
            Ok(None) => {}
            Ok(Some(size)) => {
                let message =
                    format!("MountVolume.NodeExpandVolume succeeded for claim {name:?}: {size}");
                worker.normal("", "FileSystemResizeSuccessful", &message);
            }
            // The API server is down, or the claim changed. The next poll tries again.
            Err(Error::Api(error)) => {
                tracing::debug!(claim = name, %error, "cannot check for an expansion")
            }
            Err(error) => {
                let message = format!(
                    "MountVolume.NodeExpandVolume failed for claim {name:?}: {}",
                    describe(&error)
                );
                worker.warning("", "VolumeResizeFailed", &message);
            }
        }
    }

    /// Returns the new size, if the volume grew.
    async fn expand(&self, worker: &Worker) -> Result<Option<Quantity>, Error> {
        let agent = &worker.agent;
        let Ok(plugin) = agent.drivers.get(&self.record.driver_name) else { return Ok(None) };
        let Ok(can_expand) = plugin.has(Rpc::ExpandVolume).await else { return Ok(None) };

        let claim = agent.client.get(&Resource::PERSISTENT_VOLUME_CLAIMS, &self.key).await?;
        let claim = PersistentVolumeClaim::from_json(&claim)?;
        if let Some(obstacle) = self.obstacle(can_expand) {
            return if awaits_node(&claim) { Err(obstacle) } else { Ok(None) };
        }

        let reported = claim.status.capacity.get(STORAGE).copied();
        let known = *lock(&self.size).get_or_insert(reported.unwrap_or_default());
        // Most claims need nothing, and cost one request.
        if claim.spec.resources.requests.get(STORAGE).copied() <= reported
            && reported <= Some(known)
            && !is_pending(&claim)
        {
            return Ok(None);
        }

        let name = Key::new("", &claim.spec.volume_name);
        let volume = agent.client.get(&Resource::PERSISTENT_VOLUMES, &name).await?;
        let volume = PersistentVolume::from_json(&volume)?;
        let need = need(&claim, volume.spec.capacity.get(STORAGE).copied(), known);
        let (Need::Expansion(size) | Need::Repetition(size)) = need else { return Ok(None) };

        let _exclusive = agent.volume_locks.lock(self.record.unique_name()).await;
        // The pod may have been torn down meanwhile.
        if !self.record.directory.exists() {
            return Ok(None);
        }
        let capability = csi::capability(plugin.capabilities().await?, &volume.spec, None);
        let outcome = plugin.expand(self.request(worker, &volume, capability, size).await?).await;

        if need == Need::Expansion(size) {
            let now = Time::from_seconds(Timestamp::now().seconds());
            let updated = after_expansion(&claim, size, outcome.as_ref().err(), now);
            // This fails if the resizer has begun the next expansion, whose state must stay.
            if updated != claim {
                let claims = &Resource::PERSISTENT_VOLUME_CLAIMS;
                api::patch_status(&agent.client, claims, &claim, &updated).await?;
            }
        }
        outcome?;
        *lock(&self.size) = Some(size);
        Ok(Some(size))
    }

    /// Returns the reason for which this mount cannot be expanded, if there is one.
    fn obstacle(&self, can_expand: bool) -> Option<Error> {
        if !can_expand {
            return Some(Error::Unsupported(self.record.driver_name.clone()));
        }
        self.is_read_only.then_some(Error::ReadOnly)
    }

    async fn request(
        &self,
        worker: &Worker,
        volume: &PersistentVolume,
        capability: VolumeCapability,
        size: Quantity,
    ) -> Result<NodeExpandVolume, Error> {
        let secret = volume.spec.csi.as_ref().and_then(|csi| csi.node_expand_secret_ref.as_deref());
        let secret = secret.map(|it| Key::new(&it.namespace, &it.name));
        let staging = Some(self.record.staging(&worker.agent.options.root_directory));
        let required_bytes = i64::try_from(size.units()).unwrap_or(i64::MAX);
        Ok(NodeExpandVolume {
            volume_id: self.record.volume_handle.clone(),
            volume_path: self.record.target().display().to_string(),
            capacity_range: Some(CapacityRange { required_bytes }),
            staging_target_path: staging
                .filter(|it| it.exists())
                .unwrap_or_default()
                .display()
                .to_string(),
            volume_capability: Some(capability),
            secrets: csi::secrets(&worker.agent, secret).await.map_err(Error::Secret)?,
        })
    }
}

fn is_pending(claim: &PersistentVolumeClaim) -> bool {
    use ClaimResourceStatus::{NodeResizeInProgress, NodeResizePending};
    let state = claim.status.allocated_resource_statuses.get(STORAGE);
    matches!(state, Some(NodeResizePending | NodeResizeInProgress))
}

/// Returns whether a resizer of any version has left the rest of an expansion to the node.
fn awaits_node(claim: &PersistentVolumeClaim) -> bool {
    is_pending(claim)
        || claim.status.conditions.is_true(ConditionType::from("FileSystemResizePending"))
}

/// Decides on a claim whose volume has the size `device`, and on this node the size `known`.
fn need(claim: &PersistentVolumeClaim, device: Option<Quantity>, known: Quantity) -> Need {
    let Some(device) = device else { return Need::Nothing };
    let reported = claim.status.capacity.get(STORAGE).copied().unwrap_or_default();
    let has_state = claim.status.allocated_resource_statuses.contains_key(STORAGE);
    let is_shared = claim.spec.access_modes.contains(&AccessMode::ReadWriteMany);

    // A resizer from before Kubernetes 1.32 keeps no state, and only raises the volume's capacity.
    if is_pending(claim) || (!has_state && device > reported) {
        Need::Expansion(device)
    } else if is_shared && !has_state && device > known {
        Need::Repetition(device)
    } else {
        Need::Nothing
    }
}

/// Returns the claim with the outcome of `NodeExpandVolume` in its status.
fn after_expansion(
    claim: &PersistentVolumeClaim,
    size: Quantity,
    failure: Option<&isopod_kube_volumes::Error>,
    now: Time,
) -> PersistentVolumeClaim {
    let mut claim = claim.clone();
    let status = &mut claim.status;
    let Some(error) = failure else {
        status.capacity.insert(STORAGE, size);
        status.allocated_resource_statuses.remove(STORAGE);
        RESIZE_CONDITIONS.into_iter().for_each(|name| status.conditions.remove(name.into()));
        return claim;
    };

    let message = format!("failed to expand pvc with {error}");
    let kind = ConditionType::from("NodeResizeError");
    status.conditions.set(Condition::new(kind, ConditionStatus::True, "", &message), now);
    // CSI says that these must not be retried with the same size.
    if let isopod_kube_volumes::Error::Csi(refusal) = error
        && matches!(refusal.code(), Code::InvalidArgument | Code::OutOfRange | Code::NotFound)
    {
        status
            .allocated_resource_statuses
            .insert(STORAGE, ClaimResourceStatus::NodeResizeInfeasible);
    }
    claim
}

#[cfg(test)]
mod tests {
    use isopod_cri::Status;
    use serde_json::json;

    use super::*;

    fn size(text: &str) -> Quantity {
        text.parse().expect("a quantity")
    }

    fn claim(mode: &str, capacity: &str, state: &str) -> PersistentVolumeClaim {
        let mut claim = json!({"spec": {"accessModes": [mode]}, "status": {"capacity": {"storage": capacity},
            "conditions": [{"type": "FileSystemResizePending", "status": "True"}]}});
        if !state.is_empty() {
            claim["status"]["allocatedResourceStatuses"] = json!({"storage": state});
        }
        PersistentVolumeClaim::from_json(&claim).expect("a claim")
    }

    #[test]
    fn the_node_expands_only_after_the_controller() {
        let two = size("2Gi");
        for (mode, capacity, state, device, expected) in [
            ("ReadWriteOnce", "1Gi", "", "1Gi", Need::Nothing),
            ("ReadWriteOnce", "1Gi", "ControllerResizeInProgress", "2Gi", Need::Nothing),
            ("ReadWriteOnce", "1Gi", "NodeResizePending", "2Gi", Need::Expansion(two)),
            ("ReadWriteOnce", "1Gi", "NodeResizeInProgress", "2Gi", Need::Expansion(two)),
            ("ReadWriteOnce", "1Gi", "NodeResizeInfeasible", "2Gi", Need::Nothing),
            ("ReadWriteOnce", "1Gi", "", "2Gi", Need::Expansion(two)),
            ("ReadWriteOnce", "2Gi", "", "2Gi", Need::Nothing),
            ("ReadWriteMany", "2Gi", "", "2Gi", Need::Repetition(two)),
        ] {
            let found = need(&claim(mode, capacity, state), Some(size(device)), size("1Gi"));
            assert_eq!(found, expected, "{mode} {capacity} {state} {device}");
        }
    }

    #[test]
    fn a_claim_that_waits_in_vain_gets_a_reason() {
        let obstacle = |can_expand: bool, is_read_only: bool| {
            let record = Record {
                driver_name: "mock.test".into(),
                volume_handle: "disk".into(),
                volume_lifecycle_mode: "Persistent".into(),
                directory: "/unused".into(),
            };
            let key = Key::new("n", "data");
            PublishedClaim { key, record, is_read_only, size: Mutex::default() }
                .obstacle(can_expand)
        };
        assert!(matches!(obstacle(false, false), Some(Error::Unsupported(_))));
        assert!(matches!(obstacle(true, true), Some(Error::ReadOnly)));
        assert!(obstacle(true, false).is_none());

        assert!(awaits_node(&claim("ReadWriteOnce", "1Gi", "NodeResizePending")));
        assert!(awaits_node(&claim("ReadWriteOnce", "1Gi", "")));
        assert!(!awaits_node(&PersistentVolumeClaim::default()));
    }

    #[test]
    fn only_a_success_raises_the_capacity() {
        let before = claim("ReadWriteOnce", "1Gi", "NodeResizePending");
        for (failure, capacity, state, conditions) in [
            (None, "2Gi", None, 0),
            (Some(Status::unavailable("busy")), "1Gi", Some("NodeResizePending"), 2),
            (Some(Status::out_of_range("too large")), "1Gi", Some("NodeResizeInfeasible"), 2),
        ] {
            let failure = failure.map(|status| isopod_kube_volumes::Error::Csi(status.into()));
            let status =
                after_expansion(&before, size("2Gi"), failure.as_ref(), Time::from_seconds(1))
                    .status;

            assert_eq!(status.capacity.get(STORAGE), Some(&size(capacity)));
            assert_eq!(
                status.allocated_resource_statuses.get(STORAGE).map(|it| it.as_str()),
                state
            );
            assert_eq!(status.conditions.iter().count(), conditions);
        }
    }
}
