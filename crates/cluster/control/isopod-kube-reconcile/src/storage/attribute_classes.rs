//! Keeps a deleted VolumeAttributesClass while a volume or a claim names it.

use isopod_kube_types::core::{PersistentVolume, PersistentVolumeClaim as Claim};
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Meta, message};

use crate::change::keys;
use crate::controller::Controller;
use crate::plan::Plan;

pub(crate) const PROTECTION: Controller<VolumeAttributesClass> =
    Controller::<VolumeAttributesClass>::new(
        "volumeattributesclass-protection-controller",
        release,
    )
    .only(|_, class| class.is_terminating() && class.has_finalizer(FINALIZER))
    .triggered_by(|cache, change| {
        if !change.is::<Claim>() && !change.is::<PersistentVolume>() {
            return Vec::new();
        }
        keys(cache.every::<VolumeAttributesClass>().filter(|class| class.is_terminating()))
    });

/// Admission adds it to every new class.
const FINALIZER: &str = "kubernetes.io/vac-protection";

message! {
    pub(crate) struct VolumeAttributesClass is "storage.k8s.io/v1" "VolumeAttributesClass" {
        metadata: ObjectMeta = always("metadata"),
    }
}

fn release<'a>(plan: &mut Plan<'a>, class: &'a VolumeAttributesClass) {
    let cache = plan.cache;
    let of_volumes =
        cache.every::<PersistentVolume>().map(|it| &it.spec.volume_attributes_class_name);
    let of_claims = cache.every::<Claim>().flat_map(|it| {
        [&it.spec.volume_attributes_class_name, &it.status.current_volume_attributes_class_name]
    });

    if of_volumes.chain(of_claims).flatten().all(|name| name != class.name()) {
        plan.remove_finalizer(class, FINALIZER);
    }
}
