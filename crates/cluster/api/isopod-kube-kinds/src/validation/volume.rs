//! Volume sources, and the downward API.

mod projected;

use super::container::{descending_path, no_backsteps};
use super::cursor::Cursor;
use super::volume_drivers::{self, Holder};
use super::{csi, storage};

/// The sources of a pod's volume, in the order in which Kubernetes checks them. If several are set,
/// the first counts and the others are reported.
const POD_SOURCES: &str = "emptyDir hostPath gitRepo gcePersistentDisk awsElasticBlockStore secret nfs \
    iscsi glusterfs flocker persistentVolumeClaim rbd cinder cephfs quobyte downwardAPI fc flexVolume configMap \
    azureFile vsphereVolume photonPersistentDisk portworxVolume azureDisk storageos projected scaleIO csi ephemeral image";
/// The sources of a persistent volume, ordered by the same rule.
pub(super) const PERSISTENT_SOURCES: &str = "hostPath gcePersistentDisk awsElasticBlockStore glusterfs flocker nfs \
    rbd quobyte cephfs iscsi cinder fc flexVolume azureFile vsphereVolume photonPersistentDisk portworxVolume \
    azureDisk scaleIO local storageos csi";

fn required_fields(kind: &str) -> &'static [&'static str] {
    match kind {
        "hostPath" | "local" => &["path"],
        "image" => &["reference"],
        "secret" => &["secretName"],
        "configMap" => &["name"],
        "persistentVolumeClaim" => &["claimName"],
        "nfs" => &["server", "path"],
        "ephemeral" => &["volumeClaimTemplate"],
        "gitRepo" => &["repository"],
        "gcePersistentDisk" => &["pdName"],
        "awsElasticBlockStore" | "cinder" | "portworxVolume" => &["volumeID"],
        "iscsi" => &["targetPortal", "iqn"],
        "glusterfs" => &["endpoints", "path"],
        "rbd" => &["monitors", "image"],
        "cephfs" => &["monitors"],
        "flexVolume" => &["driver"],
        "azureFile" => &["secretName", "shareName"],
        "azureDisk" => &["diskName", "diskURI"],
        "vsphereVolume" => &["volumePath"],
        "photonPersistentDisk" => &["pdID"],
        "storageos" => &["volumeName"],
        "scaleIO" => &["gateway", "system", "volumeName"],
        _ => &[],
    }
}

/// Checks the one source of a pod's volume or of a persistent volume's spec. Returns the name of the
/// source's field.
pub(super) fn source(volume: &Cursor<'_>, holder: Holder) -> Option<&'static str> {
    let order = match holder {
        Holder::Pod => POD_SOURCES,
        Holder::PersistentVolume => PERSISTENT_SOURCES,
    };
    let mut kinds = order.split_whitespace().filter(|kind| volume.value.get(kind).is_some());
    let Some(kind) = kinds.next() else {
        volume.missing("must specify a volume type");
        return None;
    };

    for extra in kinds {
        // Kubernetes does not count `flexVolume` as a second source of a persistent volume.
        if holder == Holder::PersistentVolume && extra == "flexVolume" {
            let source = volume.get(extra);
            source.require_all(required_fields(extra));
            volume_drivers::validate(extra, &source, holder);
            continue;
        }
        // The misspelled paths are Kubernetes' own.
        let reported = extra.replace("cephfs", "cephFS").replace("downwardAPI", "downwarAPI");
        volume.get(&reported).forbidden("may not specify more than 1 volume type");
    }

    let reported = if kind == "gcePersistentDisk" { "persistentDisk" } else { kind };
    let source = volume.get(kind).moved(volume.path.child(reported));
    source.require_all(required_fields(kind));
    settings(kind, &source);
    volume_drivers::validate(kind, &source, holder);
    if holder == Holder::Pod && kind == "iscsi" {
        let name = volume.get("name");
        volume_drivers::iscsi_interface(&source, name.text(), &name);
    }
    Some(kind)
}

fn settings(kind: &str, source: &Cursor<'_>) {
    mode(&source.get("defaultMode"));
    let path = source.get("path");
    match kind {
        "gitRepo" => descending_path(&source.get("directory")),
        "gcePersistentDisk" | "awsElasticBlockStore" => {
            source.find("partition").iter().for_each(|own| own.between(1, 255))
        }
        "hostPath" | "local" if source.get("path").is_set() => {
            no_backsteps(&path);
            // The leading blank lists the empty type among the supported values.
            source.get("type").one_of(
                " BlockDevice CharDevice Directory DirectoryOrCreate File FileOrCreate Socket",
            );
        }
        "nfs" if !path.text().starts_with('/') => path.invalid("must be an absolute path"),
        "emptyDir" if source.get("sizeLimit").text().starts_with('-') => {
            source.get("sizeLimit").forbidden("SizeLimit field must be a valid resource quantity");
        }
        "image" => source.get("pullPolicy").one_of("Always IfNotPresent Never"),
        "csi" => csi::driver_name(&source.get("driver")),
        "secret" | "configMap" => keys(source),
        "downwardAPI" => downward_files(source),
        "projected" => projected::validate(source),
        "ephemeral" => source.find("volumeClaimTemplate").iter().for_each(claim_template),
        _ => {}
    }
}

fn claim_template(template: &Cursor<'_>) {
    template_metadata(&template.get("metadata"));
    storage::claim(&template.get("spec"), None);
}

/// Checks the metadata of a claim's template, which may hold only labels and annotations.
pub(super) fn template_metadata(metadata: &Cursor<'_>) {
    metadata.get("labels").labels();
    metadata.get("annotations").annotations();
    for name in metadata.set_fields(&["labels", "annotations"]) {
        if metadata.get(name).is_set() {
            // Kubernetes lowercases only the first letter of the Go field `UID`.
            let reported = if name == "uid" { "uID" } else { name };
            metadata.get(reported).forbidden("cannot be set");
        }
    }
}

fn mode(mode: &Cursor<'_>) {
    mode.within(0..=0o777, "must be a number between 0 and 0777 (octal), both inclusive");
}

fn file(item: &Cursor<'_>) {
    file_path(&item.get("path"));
    mode(&item.get("mode"));
}

/// Checks the path of a file in a volume. Names that start with `..` are reserved for the kubelet.
fn file_path(path: &Cursor<'_>) {
    path.need("");
    descending_path(path);
    if path.text().starts_with("..") && !path.text().starts_with("../") {
        path.invalid("must not start with '..'");
    }
}

fn keys(source: &Cursor<'_>) {
    for item in source.get("items").items() {
        item.require_all(&["key"]);
        file(&item);
    }
}

fn downward_files(source: &Cursor<'_>) {
    // Kubernetes reports these without the item's index.
    for item in source.get("items").items().map(|item| item.moved(source.path.clone())) {
        file(&item);
        match (item.find("fieldRef"), item.find("resourceFieldRef")) {
            (None, None) => item.missing("one of fieldRef and resourceFieldRef is required"),
            (Some(_), Some(_)) => item.invalid_as(
                "resource",
                "fieldRef and resourceFieldRef can not be specified simultaneously",
            ),
            (None, Some(resource)) => resource.require_all(&["containerName"]),
            (Some(_), None) => {}
        }
        references(
            &item,
            "metadata.annotations metadata.labels metadata.name metadata.namespace metadata.uid",
        );
    }
}

/// Checks a `fieldRef` and a `resourceFieldRef`. `allowed` holds the blank-separated field paths.
pub(super) fn references(parent: &Cursor<'_>, allowed: &str) {
    parent.find("fieldRef").inspect(|reference| field_reference(reference, allowed));
    parent.find("resourceFieldRef").inspect(resource_reference);
}

fn field_reference(reference: &Cursor<'_>, allowed: &str) {
    const KNOWN: &str = "metadata.annotations metadata.labels metadata.name metadata.namespace metadata.uid \
        spec.nodeName spec.restartPolicy spec.serviceAccountName spec.schedulerName status.phase \
        status.hostIP status.hostIPs status.podIP status.podIPs";
    let Some(path) = reference.get("fieldPath").required() else { return };
    let text = path.text();
    let is_entry = ["metadata.labels['", "metadata.annotations['"]
        .iter()
        .any(|start| text.starts_with(start) && text.ends_with("']"));
    // `spec.host` is the legacy name of `spec.nodeName`.
    let is_legacy_alias = text == "spec.host";

    let version = reference.get("apiVersion").text();
    if version != "v1" {
        path.invalid(&format!("error converting fieldPath: unsupported pod version: {version}"));
    } else if KNOWN.split(' ').any(|known| known == text) {
        path.one_of(allowed);
    } else if !is_entry && !is_legacy_alias {
        path.invalid(&format!("error converting fieldPath: field label not supported: {text}"));
    }
}

fn resource_reference(reference: &Cursor<'_>) {
    const UNITS: &str = "1, 1k, 1M, 1G, 1T, 1P, 1E, 1Ki, 1Mi, 1Gi, 1Ti, 1Pi, 1Ei";
    let Some(resource) = reference.get("resource").required() else { return };
    let name = resource.text();
    if name.contains(".hugepages-") {
        return;
    }

    // A divisor of "0" is an unset one.
    let divisor = reference.get("divisor");
    if name.ends_with(".cpu") && !["0", "1", "1m"].contains(&divisor.text()) {
        let detail = "only divisor's values 1m and 1 are supported with the cpu resource";
        divisor.invalid_as(name, detail);
    }
    let is_unit = UNITS.split(", ").chain(["0"]).any(|unit| unit == divisor.text());
    if name.ends_with(".memory") && !is_unit {
        let detail =
            format!("only divisor's values {UNITS} are supported with the memory resource");
        divisor.invalid_as(name, &detail);
    }
    resource.one_of(
        "limits.cpu limits.ephemeral-storage limits.memory \
         requests.cpu requests.ephemeral-storage requests.memory",
    );
}
