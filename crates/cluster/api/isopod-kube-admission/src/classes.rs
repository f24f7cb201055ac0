//! The plugins for storage objects, and for the default storage and ingress classes.

use std::cmp::Reverse;

use isopod_kube_types::core::{ClaimPhase, PersistentVolumeClaim};
use isopod_kube_types::networking::{Ingress, IngressClass};
use isopod_kube_types::storage::StorageClass;
use isopod_kube_types::{Kind, Meta, PartialObject, Quantity};

use crate::object::{Candidate, Draft, decode, edit};
use crate::{Refusal, Request, Verdict, forbid, require};

const CLAIM: &str = PersistentVolumeClaim::KIND;
const DEFAULT_STORAGE_CLASS_ANNOTATIONS: [&str; 2] = [
    "storageclass.kubernetes.io/is-default-class",
    "storageclass.beta.kubernetes.io/is-default-class",
];
const DEFAULT_INGRESS_CLASS_ANNOTATION: &str = "ingressclass.kubernetes.io/is-default-class";

/// DefaultStorageClass: gives a claim that names no class the default one.
pub(crate) fn set_storage_class(request: &Request<'_>, draft: &mut Draft<'_>) -> Verdict {
    if !request.creates(CLAIM) {
        return Ok(());
    }

    edit(draft.json(), |claim: &mut PersistentVolumeClaim| {
        // An empty name is a choice too: it asks for a volume without a class.
        if storage_class(claim).is_none() {
            claim.spec.storage_class_name =
                default_class::<StorageClass>(request, &DEFAULT_STORAGE_CLASS_ANNOTATIONS)?;
        }
        Ok(())
    })
}

/// DefaultIngressClass: gives an Ingress that names no class the default one.
pub(crate) fn set_ingress_class(request: &Request<'_>, draft: &mut Draft<'_>) -> Verdict {
    if !request.creates(Ingress::KIND) {
        return Ok(());
    }

    edit(draft.json(), |ingress: &mut Ingress| {
        let has_class = ingress.spec.ingress_class_name.is_some()
            || ingress.annotation("kubernetes.io/ingress.class").is_some();
        if !has_class {
            ingress.spec.ingress_class_name =
                default_class::<IngressClass>(request, &[DEFAULT_INGRESS_CLASS_ANNOTATION])?;
        }
        Ok(())
    })
}

/// StorageObjectInUseProtection: adds the finalizer that a controller removes after the last use.
pub(crate) fn protect_storage(request: &Request<'_>, draft: &mut Draft<'_>) -> Verdict {
    let finalizer = match request.kind {
        "PersistentVolume" => "kubernetes.io/pv-protection",
        CLAIM => "kubernetes.io/pvc-protection",
        "VolumeAttributesClass" => "kubernetes.io/vac-protection",
        _ => return Ok(()),
    };
    if !request.creates(request.kind) {
        return Ok(());
    }

    edit(draft.json(), |object: &mut PartialObject| {
        if !object.has_finalizer(finalizer) {
            object.metadata.finalizers.push(finalizer.into());
        }
        Ok(())
    })
}

/// PersistentVolumeClaimResize: a claim grows only if it is bound and its class allows that.
pub(crate) fn check_resize(request: &Request<'_>, object: &Candidate<'_>) -> Verdict {
    if !request.updates(CLAIM, "") {
        return Ok(());
    }
    let old: PersistentVolumeClaim = decode(request.old)?;
    let new: PersistentVolumeClaim = decode(object.json)?;
    if requested_size(&new) <= requested_size(&old) {
        return Ok(());
    }

    if new.status.phase != Some(ClaimPhase::Bound) {
        return forbid("Only bound persistent volume claims can be expanded");
    }

    let class: Option<StorageClass> = match storage_class(&new) {
        Some(name) if storage_class(&old) == Some(name) => request.get("", name)?,
        _ => None,
    };
    require(
        class.is_some_and(|class| class.allow_volume_expansion == Some(true)),
        || "only dynamically provisioned pvc can be resized and the storageclass that provisions the pvc must support resize",
    )
}

pub(crate) fn requested_size(claim: &PersistentVolumeClaim) -> Option<Quantity> {
    claim.spec.resources.requests.get("storage").copied()
}

/// Returns the name of a claim's class. The beta annotation takes precedence over the field.
pub(crate) fn storage_class(claim: &PersistentVolumeClaim) -> Option<&str> {
    let annotation = claim.annotation("volume.beta.kubernetes.io/storage-class");
    annotation.or(claim.spec.storage_class_name.as_deref())
}

/// Returns the newest class with one of the annotations; of equally new ones, the first by name.
fn default_class<T: Kind>(
    request: &Request<'_>,
    annotations: &[&str],
) -> Result<Option<String>, Refusal> {
    let classes = request.list::<T>("")?;
    let is_default =
        |class: &&T| annotations.iter().any(|key| class.annotation(key) == Some("true"));
    let newest = (classes.iter().filter(is_default))
        .max_by_key(|class| (class.created(), Reverse(class.name())));
    Ok(newest.map(|class| class.name().to_owned()))
}
