//! The claims that a StatefulSet's pods get from its `volumeClaimTemplates`.

use isopod_kube_types::apps::{ClaimRetention, StatefulSet};
use isopod_kube_types::core::{
    PersistentVolumeClaim, PersistentVolumeClaimVolumeSource, Pod, Volume,
};
use isopod_kube_types::meta::{ObjectMeta, OwnerReference};
use isopod_kube_types::{Kind, Meta};

use super::Set;
use crate::plan::Plan;
use crate::pods;

fn claim_name(template: &PersistentVolumeClaim, pod_name: &str) -> String {
    format!("{}-{pod_name}", template.name())
}

/// Adds a volume for each claim to a new pod, in place of any that has its name.
pub(super) fn mount(set: &StatefulSet, pod: &mut Pod) {
    for template in &set.spec.volume_claim_templates {
        let source = PersistentVolumeClaimVolumeSource {
            claim_name: claim_name(template, pod.name()),
            ..PersistentVolumeClaimVolumeSource::default()
        };
        pod.spec.volumes.retain(|volume| volume.name != template.name());
        pod.spec.volumes.push(Volume {
            name: template.name().to_owned(),
            persistent_volume_claim: Some(Box::new(source)),
            ..Volume::default()
        });
    }
}

/// Creates a pod's missing claims. Returns false if one of them is about to go.
pub(super) fn create_missing(plan: &mut Plan<'_>, set: &StatefulSet, pod_name: &str) -> bool {
    for template in &set.spec.volume_claim_templates {
        let name = claim_name(template, pod_name);
        if let Some(claim) = plan.cache.object::<PersistentVolumeClaim>(set.namespace(), &name) {
            // A claim that an earlier pod of this name owns waits for the garbage collector.
            let mut owners = claim.metadata.owner_references.iter();
            if claim.is_terminating()
                || owners.any(|own| own.kind == Pod::KIND && own.name == pod_name)
            {
                return false;
            }
            continue;
        }

        let mut metadata = ObjectMeta {
            finalizers: template.metadata.finalizers.clone(),
            ..pods::inherited(&template.metadata, set.namespace(), &name)
        };
        if let Some(selector) = &set.spec.selector {
            metadata.labels.extend(selector.match_labels.iter());
        }
        let claim =
            PersistentVolumeClaim { metadata, spec: template.spec.clone(), ..Default::default() };

        let action = format!("Create Claim {name} Pod {pod_name} in StatefulSet {}", set.name());
        plan.create(&claim)
            .report("SuccessfulCreate", format!("{action} success"))
            .or_warn("FailedCreate", format!("{action} failed error: {{}}"));
    }
    true
}

/// Applies the retention policy: the garbage collector deletes a claim with its owner. That is the
/// pod if `whenScaled` deletes and the pod is surplus, or else the set if `whenDeleted` deletes.
pub(super) fn update_owners(
    plan: &mut Plan<'_>,
    Set { object: set, ordinals, pods, .. }: &Set<'_>,
) {
    let policy = set.spec.persistent_volume_claim_retention_policy.as_deref();
    let policy = policy.cloned().unwrap_or_default();
    for (ordinal, pod) in pods {
        let is_surplus = !ordinals.contains(ordinal);
        let owner = if is_surplus && policy.when_scaled == Some(ClaimRetention::Delete) {
            Some(pod.as_controller())
        } else {
            (policy.when_deleted == Some(ClaimRetention::Delete)).then(|| set.as_controller())
        };

        let is_ours = |own: &OwnerReference| own.uid == set.uid() || own.uid == pod.uid();
        for template in &set.spec.volume_claim_templates {
            let name = claim_name(template, pod.name());
            let claim = plan.cache.object::<PersistentVolumeClaim>(set.namespace(), &name);
            if let Some(claim) = claim.filter(|claim| claim.controller().is_none_or(is_ours)) {
                plan.update_metadata(claim, |new| {
                    new.owner_references.retain(|own| !is_ours(own));
                    new.owner_references.extend(owner.clone());
                });
            }
        }
    }
}
