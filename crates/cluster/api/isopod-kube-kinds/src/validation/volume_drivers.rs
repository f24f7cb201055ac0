//! The settings of CSI volumes and of the in-tree drivers for network storage.

use super::cursor::Cursor;
use crate::names;

/// The object that holds a volume source.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Holder {
    Pod,
    PersistentVolume,
}

pub(super) fn validate(driver: &str, source: &Cursor<'_>, holder: Holder) {
    match driver {
        "csi" => csi_secrets(source, holder),
        "iscsi" => iscsi(source, holder),
        "fc" => fibre_channel(source),
        "flocker" => flocker(source),
        "quobyte" => quobyte(source),
        "flexVolume" => flex_options(source),
        "azureDisk" => azure_disk(source),
        "cinder" => secret_reference(source, holder),
        "storageos" => {
            source.get("volumeName").name(names::dns_label);
            source.get("volumeNamespace").name(names::dns_label);
            secret_reference(source, holder);
        }
        "glusterfs" if source.value["endpointsNamespace"] == "" => source
            .get("endpointsNamespace")
            .invalid("if the endpointnamespace is set, it must be a valid namespace name"),
        "glusterfs" => source.get("endpointsNamespace").name(names::dns_label),
        "azureFile" if source.value["secretNamespace"] == "" => {
            source.get("secretNamespace").missing("");
        }
        _ => {}
    }
}

fn secret_reference(source: &Cursor<'_>, holder: Holder) {
    let Some(secret) = source.find("secretRef") else { return };
    match holder {
        Holder::Pod => secret.require_all(&["name"]),
        Holder::PersistentVolume => secret.require_all(&["name", "namespace"]),
    }
}

fn csi_secrets(source: &Cursor<'_>, holder: Holder) {
    if holder == Holder::Pod {
        let name = source.find("nodePublishSecretRef").and_then(|own| own.get("name").required());
        // Kubernetes leaves the reference out of this path.
        name.into_iter()
            .for_each(|name| name.moved(source.path.child("name")).check(names::dns_subdomain));
        return;
    }
    for stage in ["controllerPublish", "controllerExpand", "nodePublish", "nodeExpand"] {
        if let Some(secret) = source.find(&format!("{stage}SecretRef")) {
            secret.get("name").required_name(names::dns_subdomain);
            secret.get("namespace").required_name(names::dns_label);
        }
    }
}

fn iscsi(source: &Cursor<'_>, holder: Holder) {
    let initiator = source.get("initiatorName").moved(source.path.child("initiatorname"));
    let initiator = Some(initiator).filter(|name| !name.value.is_null());
    for name in source.find("iqn").into_iter().chain(initiator) {
        match is_iscsi_name(name.text()) {
            Some(true) => {}
            None if holder == Holder::Pod => {
                name.invalid("must be valid format starting with iqn, eui, or naa");
            }
            _ => name.invalid("must be valid format"),
        }
    }
    source.get("lun").between(0, 255);

    if source.value["chapAuthDiscovery"] == true || source.value["chapAuthSession"] == true {
        source.require_all(&["secretRef"]);
    }
    if let Some(secret) = source.find("secretRef").filter(|_| holder == Holder::PersistentVolume) {
        secret.require_all(&["name"]);
    }
}

/// Checks the length of `VOLUME:PORTAL`, which names the interface of a custom initiator.
pub(super) fn iscsi_interface(source: &Cursor<'_>, volume: &str, reported: &Cursor<'_>) {
    let length = volume.len() + 1 + source.get("targetPortal").text().len();
    if !source.value["initiatorName"].is_null() && length > 64 {
        reported.invalid(
            "Total length of <volume name>:<iscsi.targetPortal> must be under 64 characters if iscsi.initiatorName is specified.",
        );
    }
}

/// Returns whether a name has the form of its type in RFC 3720, or `None` if it has no known type.
fn is_iscsi_name(name: &str) -> Option<bool> {
    let (kind, rest) = name.split_at_checked(3)?;
    let id = rest.get(1..).unwrap_or_default();
    let has_digits = |count| id.len() == count && id.bytes().all(|own| own.is_ascii_alphanumeric());
    match kind {
        "iqn" => Some(is_qualified_name(id)),
        "eui" => Some(has_digits(16)),
        "naa" => Some(has_digits(32)),
        _ => None,
    }
}

/// Checks `YYYY-MM.AUTHORITY:TARGET`.
fn is_qualified_name(id: &str) -> bool {
    let Some((date, rest)) = id.split_once('.') else { return false };
    let Some((authority, target)) = rest.split_once(':') else { return false };
    let shape = date.replace(|c: char| c.is_ascii_digit(), "0");
    let is_reserved = |c: char| c.is_whitespace() || ",;*&$|".contains(c);

    shape == "0000-00"
        && !authority.is_empty()
        && authority.chars().all(|c| c.is_ascii_alphanumeric() || "-.".contains(c))
        && !target.is_empty()
        && !target.contains(is_reserved)
}

fn fibre_channel(source: &Cursor<'_>) {
    let targets = source.get("targetWWNs");
    match (targets.is_set(), source.get("wwids").is_set()) {
        (false, false) => targets.missing("must specify either targetWWNs or wwids, but not both"),
        (true, true) => targets.invalid("targetWWNs and wwids can not be specified simultaneously"),
        _ => {}
    }
    if targets.is_set() && source.get("lun").need("lun is required if targetWWNs is specified") {
        source.get("lun").between(0, 255);
    }
}

fn flocker(source: &Cursor<'_>) {
    match source.set_fields(&[]).len() {
        0 => source.missing("one of datasetName and datasetUUID is required"),
        1 => {}
        _ => source.invalid_as(
            "resource",
            "datasetName and datasetUUID can not be specified simultaneously",
        ),
    }
    if source.get("datasetName").text().contains('/') {
        source.get("datasetName").invalid("must not contain '/'");
    }
}

fn quobyte(source: &Cursor<'_>) {
    const RULE: &str = "must be a host:port pair or multiple pairs separated by commas";
    let registry = source.get("registry");
    let tenant = source.get("tenant");
    if !registry.is_set() {
        registry.missing(RULE);
    } else if tenant.text().len() > 64 {
        tenant.missing("must be a UUID and may not exceed a length of 64 characters");
    } else if !registry.text().split(',').all(|pair| pair.contains(':')) {
        registry.invalid(RULE);
    }
    source.require_all(&["volume"]);
}

fn flex_options(source: &Cursor<'_>) {
    for (key, option) in source.get("options").entries() {
        let domain = format!(".{}", key.split('/').next().unwrap_or_default().to_lowercase());
        if domain.ends_with(".kubernetes.io") || domain.ends_with(".k8s.io") {
            option.invalid_as(key, "kubernetes.io and k8s.io namespaces are reserved");
        }
    }
}

fn azure_disk(source: &Cursor<'_>) {
    source.get("cachingMode").required_one_of("None ReadOnly ReadWrite");
    source.get("kind").required_one_of("Dedicated Managed Shared");

    let (start, form) = match source.get("kind").text() {
        "Managed" => (
            "/subscriptions/",
            "/subscriptions/{sub-id}/resourcegroups/{group-name}/providers/microsoft.compute/disks/{disk-id}",
        ),
        _ => (
            "https://",
            "https://{account-name}.blob.core.windows.net/{container-name}/{disk-name}.vhd",
        ),
    };
    let uri = source.get("diskURI");
    if !uri.text().starts_with(start) {
        uri.report([uri.path.not_supported(uri.text(), &[form])]);
    }
}
