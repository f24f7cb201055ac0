//! Whether a persistent volume can serve a claim. The scheduler and the binder must agree on it.

use isopod_kube_types::core::{PersistentVolume, PersistentVolumeClaim, VolumeMode, VolumePhase};
use isopod_kube_types::{Meta, Quantity};

/// The predecessor of `storageClassName`, which still takes precedence.
pub(crate) const CLASS_ANNOTATION: &str = "volume.beta.kubernetes.io/storage-class";
const STORAGE: &str = "storage";

/// Returns the name of a claim's storage class, which is empty if it has none.
pub fn class_of_claim(claim: &PersistentVolumeClaim) -> &str {
    let named = claim.spec.storage_class_name.as_deref();
    claim.annotation(CLASS_ANNOTATION).or(named).unwrap_or_default()
}

fn class_of_volume(volume: &PersistentVolume) -> &str {
    volume.annotation(CLASS_ANNOTATION).unwrap_or(&volume.spec.storage_class_name)
}

/// Returns the size of a volume.
pub fn capacity(volume: &PersistentVolume) -> Quantity {
    volume.spec.capacity.get(STORAGE).copied().unwrap_or_default()
}

/// Returns whether a volume's `claimRef` names a claim. A user's reservation has no UID yet.
pub fn is_reserved_for(volume: &PersistentVolume, claim: &PersistentVolumeClaim) -> bool {
    volume.spec.claim_ref.as_ref().is_some_and(|reference| {
        reference.name == claim.name()
            && reference.namespace == claim.namespace()
            && (reference.uid.is_empty() || reference.uid == claim.uid())
    })
}

/// Returns why a volume cannot serve a claim, apart from its selector and other claims.
pub fn mismatch(volume: &PersistentVolume, claim: &PersistentVolumeClaim) -> Option<&'static str> {
    let offered = &volume.spec;
    let wanted = &claim.spec;
    let size = wanted.resources.requests.get(STORAGE).copied().unwrap_or_default();
    let is_block = |mode: &Option<VolumeMode>| *mode == Some(VolumeMode::Block);

    if volume.is_terminating() {
        Some("the volume is marked for deletion")
    } else if capacity(volume) < size {
        Some("requested PV is too small")
    } else if class_of_volume(volume) != class_of_claim(claim) && !is_reserved_for(volume, claim) {
        Some("storageClassName does not match")
    } else if offered.volume_attributes_class_name.as_deref().unwrap_or_default()
        != wanted.volume_attributes_class_name.as_deref().unwrap_or_default()
    {
        Some("volumeAttributesClassName does not match")
    } else if is_block(&offered.volume_mode) != is_block(&wanted.volume_mode) {
        Some("incompatible volumeMode")
    } else if !wanted.access_modes.iter().all(|mode| offered.access_modes.contains(mode)) {
        Some("incompatible accessMode")
    } else {
        None
    }
}

/// Returns whether a volume is free and suits a claim.
pub fn is_available_for(volume: &PersistentVolume, claim: &PersistentVolumeClaim) -> bool {
    volume.spec.claim_ref.is_none()
        && volume.status.phase == Some(VolumePhase::Available)
        && mismatch(volume, claim).is_none()
        && claim.spec.selector.as_ref().is_none_or(|own| own.matches(&volume.metadata.labels))
}
