//! The plugins for storage objects, and for the default storage and ingress classes.

use std::cmp::Reverse;

use serde_json::Value;

use crate::{Request, Verdict, forbid, items, name, push, quantity, text};

const CLAIM: &str = "PersistentVolumeClaim";

/// DefaultStorageClass: gives a claim that names no class the default one.
pub(crate) fn set_storage_class(request: &Request<'_>, claim: &mut Value) -> Verdict {
    let marks = [
        "storageclass.kubernetes.io/is-default-class",
        "storageclass.beta.kubernetes.io/is-default-class",
    ];
    if request.creates(CLAIM)
        && storage_class(claim).is_none()
        && let Some(class) = default_class(request, "StorageClass", &marks)
    {
        claim["spec"]["storageClassName"] = class.into();
    }
    Ok(())
}

/// DefaultIngressClass: gives an Ingress that names no class the default one.
pub(crate) fn set_ingress_class(request: &Request<'_>, ingress: &mut Value) -> Verdict {
    if request.creates("Ingress")
        && ingress["spec"]["ingressClassName"].is_null()
        && ingress["metadata"]["annotations"]["kubernetes.io/ingress.class"].is_null()
        && let Some(class) =
            default_class(request, "IngressClass", &["ingressclass.kubernetes.io/is-default-class"])
    {
        ingress["spec"]["ingressClassName"] = class.into();
    }
    Ok(())
}

/// StorageObjectInUseProtection: adds the finalizer that a controller removes after the last use.
pub(crate) fn protect_storage(request: &Request<'_>, object: &mut Value) -> Verdict {
    let finalizer = match request.kind {
        "PersistentVolume" => "kubernetes.io/pv-protection",
        CLAIM => "kubernetes.io/pvc-protection",
        "VolumeAttributesClass" => "kubernetes.io/vac-protection",
        _ => return Ok(()),
    };
    if request.creates(request.kind)
        && items(&object["metadata"]["finalizers"]).iter().all(|other| other != finalizer)
    {
        push(&mut object["metadata"]["finalizers"], finalizer.into());
    }
    Ok(())
}

/// PersistentVolumeClaimResize: a claim grows only if it is bound and its class allows that.
pub(crate) fn check_resize(request: &Request<'_>, claim: &Value) -> Verdict {
    let size = |claim: &Value| quantity(&claim["spec"]["resources"]["requests"]["storage"]);
    if !request.updates(CLAIM, "") || size(claim) <= size(request.old) {
        return Ok(());
    }
    if claim["status"]["phase"] != "Bound" {
        return forbid("Only bound persistent volume claims can be expanded");
    }
    let class = storage_class(claim).filter(|class| Some(*class) == storage_class(request.old));
    match class.and_then(|class| request.context.get("StorageClass", "", class)) {
        Some(class) if class["allowVolumeExpansion"] == true => Ok(()),
        _ => forbid(
            "only dynamically provisioned pvc can be resized and the storageclass that provisions the pvc must support resize",
        ),
    }
}

pub(crate) fn storage_class(claim: &Value) -> Option<&str> {
    let annotation = &claim["metadata"]["annotations"]["volume.beta.kubernetes.io/storage-class"];
    annotation.as_str().or(claim["spec"]["storageClassName"].as_str())
}

/// Returns the newest class with one of the annotations; of equally new ones, the first by name.
fn default_class(request: &Request<'_>, kind: &str, marks: &[&str]) -> Option<String> {
    let classes = request.context.list(kind, "");
    (classes.iter())
        .filter(|class| marks.iter().any(|mark| class["metadata"]["annotations"][mark] == "true"))
        .max_by_key(|class| (text(&class["metadata"]["creationTimestamp"]), Reverse(name(class))))
        .map(|class| name(class).to_owned())
}
