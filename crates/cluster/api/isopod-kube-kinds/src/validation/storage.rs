//! ConfigMaps, Secrets, persistent volumes, their claims and storage classes.

use serde_json::Value;

use super::cursor::Cursor;
use super::{scheduling, volume_drivers};
use crate::names;

const DATA_BYTES_MAX: usize = 1 << 20;

/// Checks the keys and the size of the named maps, and that immutable data stays as it is.
fn data(object: &Cursor<'_>, maps: &[(&str, bool)], old: Option<&Value>) {
    let mut bytes = 0;
    for (name, is_base64) in maps {
        for (key, value) in object.get(name).entries() {
            value.report(
                names::data_key(key).into_iter().map(|message| value.path.invalid(key, message)),
            );
            let length = value.text().len();
            bytes +=
                if *is_base64 { value.text().trim_end_matches('=').len() * 3 / 4 } else { length };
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
    data(map, &[("data", false), ("binaryData", true)], old);
    for (key, value) in
        map.get("data").entries().filter(|(key, _)| !map.value["binaryData"][key].is_null())
    {
        value.report([value.path.invalid(key, "duplicate of key present in binaryData")]);
    }
}

pub(super) fn secret(secret: &Cursor<'_>, old: Option<&Value>) {
    old.inspect(|old| secret.immutable(old, &["type"]));
    data(secret, &[("data", true)], old);
    let lacks = |key: &&&str| secret.value["data"].get(**key).is_none();
    let keys: &[&str] = match secret.get("type").text() {
        "kubernetes.io/tls" => &["tls.crt", "tls.key"],
        "kubernetes.io/dockercfg" => &[".dockercfg"],
        "kubernetes.io/dockerconfigjson" => &[".dockerconfigjson"],
        "kubernetes.io/ssh-auth" => &["ssh-privatekey"],
        "kubernetes.io/basic-auth" if ["username", "password"].iter().all(|key| lacks(&key)) => {
            &["username", "password"]
        }
        "kubernetes.io/service-account-token" => {
            let annotations = secret.get("metadata.annotations");
            let key = "kubernetes.io/service-account.name";
            secret.report(
                annotations.value.get(key).is_none().then(|| annotations.path.at(key).required("")),
            );
            &[]
        }
        _ => &[],
    };
    for key in keys.iter().filter(|key| key.starts_with(".docker") && !lacks(key)) {
        docker_config(&secret.get("data").entry(key));
    }
    secret.report(
        keys.iter().filter(lacks).map(|key| secret.path.child("data").at(key).required("")),
    );
}

fn docker_config(config: &Cursor<'_>) {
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
    let mut size = spec.get("resources.requests.storage");
    let shrink_path = std::mem::replace(&mut size.path, spec.path.child("resources").at("storage"));
    if size
        .clone()
        .required()
        .and_then(|size| size.quantity())
        .is_some_and(|size| size.nanos() <= 0)
    {
        size.invalid("must be greater than zero");
    }
    spec.get("storageClassName").name(names::dns_subdomain);
    spec.get("volumeMode").one_of("Block Filesystem");
    spec.get("volumeAttributesClassName").name(names::dns_subdomain);
    for source in ["dataSource", "dataSourceRef"].iter().filter_map(|name| spec.find(name)) {
        source.require_all(&["name", "kind"]);
        source.get("apiGroup").name(names::dns_subdomain);
        if !source.get("apiGroup").is_set() && source.get("kind").text() != "PersistentVolumeClaim"
        {
            source.invalid_as(
                source.get("kind").text(),
                "must be 'PersistentVolumeClaim' when referencing the default apiGroup",
            );
        }
    }
    let Some(old) = old else { return };
    let is_bound = old["status"]["phase"] == "Bound";
    let may_change = |name: &str| match name {
        "volumeName" | "storageClassName" => old["spec"][name].is_null(),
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
    let amount = |value: &Value| value.as_str().and_then(|text| text.parse().ok());
    if size.quantity() < amount(&old["spec"]["resources"]["requests"]["storage"])
        && size.quantity() <= amount(&old["status"]["capacity"]["storage"])
    {
        spec.report([shrink_path.forbidden("field can not be less than status.capacity")]);
    }
}

pub(super) fn volume(volume: &Cursor<'_>, old: Option<&Value>) {
    let (spec, capacity) = (&volume.get("spec"), volume.get("spec.capacity"));
    access_modes(spec, "");
    capacity.need("");
    for (_, size) in
        capacity.entries().filter(|(_, size)| size.quantity().is_some_and(|size| size.nanos() <= 0))
    {
        size.invalid("must be greater than zero");
    }
    if capacity.set_fields(&[]) != ["storage"] {
        spec.report([capacity.path.not_supported(capacity.value.clone(), &["storage"])]);
    }
    spec.get("persistentVolumeReclaimPolicy").one_of("Delete Recycle Retain");
    let source = super::volume::source(spec, super::volume::PERSISTENT_SOURCES);
    let policy = spec.get("persistentVolumeReclaimPolicy");
    let host_path = std::path::Path::new(spec.get("hostPath.path").text());
    if policy.text() == "Recycle" && host_path == std::path::Path::new("/") {
        policy.forbidden("may not be 'recycle' for a hostPath mount of '/'");
    }
    if source == "csi" {
        spec.require_all(&["csi.volumeHandle"]);
    }
    if source == "iscsi" {
        let portal = spec.get("iscsi.targetPortal").moved(spec.path.child("iscsi.targetportal"));
        let name = volume.get("metadata.name");
        volume_drivers::iscsi_interface(&spec.get("iscsi"), name.text(), &portal);
    }
    let class = spec.get("volumeAttributesClassName");
    if !class.value.is_null() {
        class.need("an empty string is disallowed");
        class.name(names::dns_subdomain);
        spec.get("csi").need("has to be specified when using volumeAttributesClassName");
    }
    if let Some(affinity) = spec.find("nodeAffinity") {
        affinity.get("required").need("must specify required node constraints");
        affinity.find("required").inspect(scheduling::strict_node_selector);
    } else if source == "local" {
        spec.get("nodeAffinity").missing("Local volume requires node affinity");
    }
    spec.get("storageClassName").name(names::dns_subdomain);
    spec.get("volumeMode").required_one_of("Block Filesystem");
    old.inspect(|old| volume_update(volume, &old["spec"]));
}

fn volume_update(volume: &Cursor<'_>, old: &Value) {
    const EXPAND_SECRET: &str = "controllerExpandSecretRef";
    let spec = volume.get("spec");

    // A volume from before its driver could expand it may gain the secret for that.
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
