//! ConfigMaps, Secrets, persistent volumes, their claims and storage classes.

use isopod_kube_schema::{Object, Quantity};
use serde_json::Value;

use super::cursor::Cursor;
use super::scheduling;
use super::volume_drivers::{self, Holder};
use crate::names;
use crate::warnings::STORAGE_CLASS;

const DATA_BYTES_MAX: usize = 1 << 20;

/// The form in which a map holds its values.
#[derive(Clone, Copy)]
enum Encoding {
    Text,
    Base64,
}

impl Encoding {
    fn decoded_bytes(self, text: &str) -> usize {
        match self {
            Self::Text => text.len(),
            Self::Base64 => text.trim_end_matches('=').len() * 3 / 4,
        }
    }
}

/// Checks the keys and the size of the named maps, and that immutable data stays as it is.
fn data(object: &Cursor<'_>, maps: &[(&str, Encoding)], old: Option<&Value>) {
    let mut bytes = 0;
    for (name, encoding) in maps {
        for (key, value) in object.get(name).entries() {
            names::data_key(key).iter().for_each(|message| value.invalid_as(key, message));
            bytes += encoding.decoded_bytes(value.text());
        }
    }
    if bytes > DATA_BYTES_MAX {
        object.report([object.path.child("data").too_long(DATA_BYTES_MAX)]);
    }

    let Some(old) = old.filter(|old| old["immutable"] == true) else { return };
    let fields = ["immutable"].into_iter().chain(maps.iter().map(|(name, _)| *name));
    for name in fields.filter(|name| object.value[name] != old[name]) {
        object.get(name).forbidden("field is immutable when `immutable` is set");
    }
}

pub(super) fn config_map(map: &Cursor<'_>, old: Option<&Value>) {
    data(map, &[("data", Encoding::Text), ("binaryData", Encoding::Base64)], old);
    for (key, value) in map.get("data").entries() {
        if !map.value["binaryData"][key].is_null() {
            value.report([value.path.invalid(key, "duplicate of key present in binaryData")]);
        }
    }
}

pub(super) fn secret(secret: &Cursor<'_>, old: Option<&Value>) {
    old.inspect(|old| secret.immutable(old, &["type"]));
    data(secret, &[("data", Encoding::Base64)], old);

    let entries = secret.get("data");
    match secret.get("type").text() {
        "kubernetes.io/tls" => require_keys(&entries, &["tls.crt", "tls.key"]),
        "kubernetes.io/dockercfg" => docker_config(&entries, ".dockercfg"),
        "kubernetes.io/dockerconfigjson" => docker_config(&entries, ".dockerconfigjson"),
        "kubernetes.io/ssh-auth" => require_keys(&entries, &["ssh-privatekey"]),
        "kubernetes.io/basic-auth" => {
            // Either key is enough.
            let keys = ["username", "password"];
            if keys.iter().all(|key| entries.value.get(*key).is_none()) {
                require_keys(&entries, &keys);
            }
        }
        "kubernetes.io/service-account-token" => {
            let annotations = secret.get("metadata.annotations");
            require_keys(&annotations, &["kubernetes.io/service-account.name"]);
        }
        _ => {}
    }
}

/// Reports each of these keys that a map lacks. An empty value counts as present.
fn require_keys(map: &Cursor<'_>, keys: &[&str]) {
    for &key in keys {
        if map.value.get(key).is_none() {
            map.entry(key).missing("");
        }
    }
}

/// Checks that a Secret's data has a JSON object under `key`.
fn docker_config(entries: &Cursor<'_>, key: &str) {
    let config = entries.entry(key);
    if entries.value.get(key).is_none() {
        return config.missing("");
    }

    let bytes = config.bytes();
    let Err(error) = serde_json::from_slice::<Option<serde_json::Map<String, Value>>>(&bytes)
    else {
        return;
    };
    // The parser's own message could quote the secret.
    let detail = match bytes.trim_ascii_start().first() {
        _ if error.is_eof() => "unexpected end of JSON input".to_owned(),
        Some(first) if *first != b'{' => {
            format!("invalid character {:?} looking for beginning of value", char::from(*first))
        }
        _ => format!("invalid JSON at line {}, column {}", error.line(), error.column()),
    };
    config.invalid_as("<secret contents redacted>", &detail);
}

fn access_modes(spec: &Cursor<'_>, detail: &str) {
    let modes = spec.get("accessModes");
    if !modes.is_set() {
        modes.missing(detail);
    }
    for mut mode in modes.items() {
        mode.path = modes.path.clone();
        mode.required_one_of("ReadOnlyMany ReadWriteMany ReadWriteOnce ReadWriteOncePod");
    }
    let is_exclusive = |mode: Cursor<'_>| mode.text() == "ReadWriteOncePod";
    if modes.items().any(is_exclusive) && !modes.items().all(is_exclusive) {
        modes.forbidden("may not use ReadWriteOncePod with other access modes");
    }
}

pub(super) fn claim(spec: &Cursor<'_>, old: Option<&Value>) {
    access_modes(spec, "at least 1 access mode is required");
    spec.get("selector").selector();

    let size =
        spec.get("resources.requests.storage").moved(spec.path.child("resources").at("storage"));
    if size.need("") && size.quantity().is_some_and(|amount| amount.nanos() <= 0) {
        size.invalid("must be greater than zero");
    }

    spec.get("storageClassName").name(names::dns_subdomain);
    spec.get("volumeMode").one_of("Block Filesystem");
    spec.get("volumeAttributesClassName").name(names::dns_subdomain);
    for name in ["dataSource", "dataSourceRef"] {
        spec.find(name).inspect(data_source);
    }
    if let Some(old) = old {
        claim_update(spec, old);
    }
}

fn data_source(source: &Cursor<'_>) {
    source.require_all(&["name", "kind"]);
    let group = source.get("apiGroup");
    group.name(names::dns_subdomain);

    let kind = source.get("kind").text();
    if !group.is_set() && kind != "PersistentVolumeClaim" {
        let rule = "must be 'PersistentVolumeClaim' when referencing the default apiGroup";
        source.invalid_as(kind, rule);
    }
}

fn claim_update(spec: &Cursor<'_>, old: &Value) {
    let is_bound = old["status"]["phase"] == "Bound";
    let may_change = |name: &str| match name {
        "volumeName" => old["spec"][name].is_null(),
        "storageClassName" => may_gain_class(old, spec.get(name).text()),
        "resources" | "volumeAttributesClassName" => is_bound,
        _ => false,
    };
    let mut fields = spec
        .value
        .as_object()
        .into_iter()
        .chain(old["spec"].as_object())
        .flat_map(|spec| spec.keys());
    if fields.any(|name| spec.value[name] != old["spec"][name] && !may_change(name)) {
        spec.forbidden("spec is immutable after creation except resources.requests and volumeAttributesClassName for bound claims");
    }

    // A request may shrink, to recover from a failed expansion, but must stay above the capacity.
    // An absent amount is `None`, which is less than any other.
    let amount = |value: &Value| value.as_str().and_then(|text| text.parse::<Quantity>().ok());
    let size = spec.get("resources.requests.storage");
    let has_shrunk = size.quantity() < amount(&old["spec"]["resources"]["requests"]["storage"]);
    if has_shrunk && size.quantity() <= amount(&old["status"]["capacity"]["storage"]) {
        size.forbidden("field can not be less than status.capacity");
    }
}

/// Returns whether a stored claim may get this `storageClassName`.
fn may_gain_class(old: &Value, class: &str) -> bool {
    old["spec"]["storageClassName"].is_null()
        && old.annotation(STORAGE_CLASS).is_none_or(|annotated| annotated == class)
}

/// Checks that a claim keeps its class annotation, unless the class moves to `storageClassName`.
/// Otherwise a provisioned claim could leave the quota of its class.
pub(super) fn class_annotation_update(claim: &Cursor<'_>, old: &Value) {
    let annotated = claim.value.annotation(STORAGE_CLASS);
    let named = claim.value["spec"]["storageClassName"].as_str();
    let is_moved = annotated.is_none() && named.is_some_and(|class| may_gain_class(old, class));

    let class = annotated.unwrap_or_default();
    if !is_moved && class != old.annotation(STORAGE_CLASS).unwrap_or_default() {
        let path = claim.path.child("metadata.annotations").child(STORAGE_CLASS);
        claim.report([path.invalid(class, "field is immutable")]);
    }
}

pub(super) fn volume(volume: &Cursor<'_>, old: Option<&Value>) {
    let spec = &volume.get("spec");
    access_modes(spec, "");
    volume_capacity(&spec.get("capacity"));
    spec.get("persistentVolumeReclaimPolicy").one_of("Delete Recycle Retain");
    let source = volume_source(volume);

    let class = spec.get("volumeAttributesClassName");
    if !class.value.is_null() {
        class.need("an empty string is disallowed");
        class.name(names::dns_subdomain);
        spec.get("csi").need("has to be specified when using volumeAttributesClassName");
    }

    if let Some(affinity) = spec.find("nodeAffinity") {
        affinity.get("required").need("must specify required node constraints");
        affinity.find("required").inspect(scheduling::strict_node_selector);
    } else if source == Some("local") {
        spec.get("nodeAffinity").missing("Local volume requires node affinity");
    }

    spec.get("storageClassName").name(names::dns_subdomain);
    spec.get("volumeMode").required_one_of("Block Filesystem");
    old.inspect(|old| volume_update(volume, &old["spec"]));
}

/// Checks the source of a persistent volume, and returns the name of its field.
fn volume_source(volume: &Cursor<'_>) -> Option<&'static str> {
    let spec = &volume.get("spec");
    let source = super::volume::source(spec, Holder::PersistentVolume);

    // Recycling deletes everything in the volume.
    let policy = spec.get("persistentVolumeReclaimPolicy");
    let host_path = std::path::Path::new(spec.get("hostPath.path").text());
    if policy.text() == "Recycle" && host_path == std::path::Path::new("/") {
        policy.forbidden("may not be 'recycle' for a hostPath mount of '/'");
    }

    if source == Some("csi") {
        spec.require_all(&["csi.volumeHandle"]);
    }
    if source == Some("iscsi") {
        let portal = spec.get("iscsi.targetPortal").moved(spec.path.child("iscsi.targetportal"));
        let name = volume.get("metadata.name");
        volume_drivers::iscsi_interface(&spec.get("iscsi"), name.text(), &portal);
    }
    source
}

fn volume_capacity(capacity: &Cursor<'_>) {
    capacity.need("");
    for (_, size) in capacity.entries() {
        if size.quantity().is_some_and(|amount| amount.nanos() <= 0) {
            size.invalid("must be greater than zero");
        }
    }
    if capacity.set_fields(&[]) != ["storage"] {
        capacity.report([capacity.path.not_supported(capacity.value.clone(), &["storage"])]);
    }
}

fn volume_update(volume: &Cursor<'_>, old: &Value) {
    const EXPAND_SECRET: &str = "controllerExpandSecretRef";
    let spec = volume.get("spec");

    // The source is immutable, except that a CSI volume may gain a secret for expansion. Its driver
    // may not have supported expansion when the volume was created.
    let mut new = spec.value.clone();
    if old["csi"][EXPAND_SECRET].is_null() {
        new["csi"].as_object_mut().and_then(|csi| csi.remove(EXPAND_SECRET));
    }
    if super::volume::PERSISTENT_SOURCES.split_whitespace().any(|kind| new[kind] != old[kind]) {
        spec.get("persistentvolumesource")
            .forbidden("spec.persistentvolumesource is immutable after creation");
    }

    if old["volumeMode"] != new["volumeMode"] {
        volume.get("volumeMode").invalid_as(spec.get("volumeMode").text(), "field is immutable");
    }
    let class = spec.get("volumeAttributesClassName");
    if class.value.is_null() && !old["volumeAttributesClassName"].is_null() {
        class.forbidden("update from non-nil value to nil is forbidden");
    }
}

pub(super) fn storage_class(class: &Cursor<'_>, old: Option<&Value>) {
    class.get("provisioner").lowercase_qualified_name();
    for term in class.get("allowedTopologies").items() {
        for expression in term.get("matchLabelExpressions").items() {
            expression.require_all(&["values"]);
            expression.get("key").check(names::qualified_name);
        }
    }
    class.get("reclaimPolicy").one_of("Delete Retain");
    class.get("volumeBindingMode").present_one_of("Immediate WaitForFirstConsumer");
    let Some(old) = old else { return };
    class.frozen(old, &["provisioner", "parameters", "reclaimPolicy", "volumeBindingMode"]);
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use crate::Resource;

    /// Returns the number of faults that an update adds. The objects may thus be incomplete.
    fn added_faults(kind: &str, old: &Value, new: &Value) -> usize {
        Resource::of_kind("v1", kind).unwrap().validate("", new, Some(old)).len()
    }

    #[test]
    fn a_claim_cannot_change_its_class_by_annotation() {
        let claim = |[annotated, named]: [Option<&str>; 2]| {
            let annotations =
                annotated.map(|class| json!({"volume.beta.kubernetes.io/storage-class": class}));
            json!({"metadata": {"annotations": annotations}, "spec": {"storageClassName": named}})
        };
        for (old, new, faults) in [
            ([None, None], [None, Some("a")], 0),
            ([Some("a"), None], [None, Some("a")], 0),
            ([Some("a"), None], [Some("a"), Some("a")], 0),
            ([None, Some("a")], [Some("b"), Some("a")], 1),
            ([Some("a"), None], [None, None], 1),
            ([Some("a"), None], [Some("a"), Some("b")], 1),
        ] {
            let found = added_faults("PersistentVolumeClaim", &claim(old), &claim(new));
            assert_eq!(found, faults, "{old:?} to {new:?}");
        }
    }
}
