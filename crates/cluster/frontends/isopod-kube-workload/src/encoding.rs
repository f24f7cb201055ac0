//! The JSON text of the objects, which must not change between releases.
//!
//! Digests of it name Jobs and Secrets, a node identifies a static pod by it, and `isopod up`
//! compares it with the last deployment's. Another spelling of the same object would therefore run
//! a job again or replace pods. The tests' `released` files pin it.
//!
//! The text differs from Go's, which `isopod-kube-types` writes, in the ways stated here. A member
//! of a struct's `other` appears unless the typed field of that name is set, so it acts as a default.

use isopod_kube_types::batch::JobSpec;
use isopod_kube_types::core::{
    Container, PodSpec, PodTemplateSpec, ResourceRequirements, Volume, VolumeMount,
};
use isopod_kube_types::{Json, Map, OtherFields, Quantity};
use serde_json::{Value, json};

use crate::container::CPU;
use crate::{Object, digest};

const JOB_DIGEST_DIGITS: usize = 8;

impl Object {
    /// Returns the manifest: no status, no empty field, and quantities in Docker's units.
    #[must_use]
    pub fn encode(mut self) -> Value {
        // The digest in the name of a Secret is that of the object with an empty name.
        defaults(&mut self.metadata_mut().other, json!({"name": "", "namespace": ""}));
        if let Some(template) = self.template_mut() {
            respell(&mut template.spec);
        } else if let Self::Pod(pod) = &mut self {
            respell(&mut pod.spec);
        }

        let mut manifest = self.to_json();
        manifest.as_object_mut().map(|fields| fields.remove("status"));
        remove_unset(&mut manifest);
        manifest
    }
}

/// Removes the fields that are null or empty, and Go's zero for a port that is not set.
fn remove_unset(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(remove_unset),
        Value::Object(fields) => fields.retain(|name, field| {
            remove_unset(field);
            match field {
                Value::Null => false,
                Value::Array(items) => !items.is_empty(),
                // In `emptyDir` the presence is the value.
                Value::Object(fields) => !fields.is_empty() || name == "emptyDir",
                other => name != "targetPort" || *other != 0,
            }
        }),
        _ => {}
    }
}

/// Replaces quantities, which would be written in their canonical form, and keeps empty strings.
fn respell(spec: &mut PodSpec) {
    for container in spec.init_containers.iter_mut().chain(&mut spec.containers) {
        let ResourceRequirements { limits, requests, other, .. } = &mut container.resources;
        defaults(
            other,
            json!({"limits": take_amounts(limits), "requests": take_amounts(requests)}),
        );

        defaults(&mut container.other, json!({"image": ""}));
        for variable in &mut container.env {
            defaults(&mut variable.other, json!({"value": ""}));
        }
    }

    for option in spec.dns_config.iter_mut().flat_map(|config| &mut config.options) {
        defaults(&mut option.other, json!({"name": ""}));
    }
    for source in spec.volumes.iter_mut().filter_map(|volume| volume.empty_dir.as_mut()) {
        if let Some(limit) = source.size_limit.take() {
            defaults(&mut source.other, json!({"sizeLimit": limit.units().to_string()}));
        }
    }
}

/// Empties a list of resources. Returns it in cores or millicores, and in mebibytes or bytes.
fn take_amounts(amounts: &mut Map<Quantity>) -> Value {
    let mut list = json!({"cpu": null, "memory": null});
    for (name, amount) in std::mem::take(amounts) {
        let units = amount.units();
        let text = match name.as_str() {
            CPU if amount.millis() % 1000 != 0 => format!("{}m", amount.millis()),
            CPU => units.to_string(),
            _ if units > 0 && units % (1 << 20) == 0 => format!("{}Mi", units >> 20),
            _ => units.to_string(),
        };
        list[name] = text.into();
    }
    list
}

/// Returns the digest in a Job's name.
///
/// The first release took it before it removed the empty fields, so those that it had are put back.
/// A field that is added later does not belong in these lists.
pub(crate) fn job_digest(spec: &JobSpec) -> String {
    let mut spec = spec.clone();
    let PodTemplateSpec { metadata, spec: pod, .. } = &mut spec.template;
    defaults(&mut metadata.other, json!({"annotations": {}}));
    respell(pod);
    pad_pod(pod);

    for container in pod.init_containers.iter_mut().chain(&mut pod.containers) {
        pad_container(container);
        container.volume_mounts.iter_mut().for_each(|mount| pad_mount(mount, &pod.volumes));
    }
    pod.containers.iter_mut().for_each(pad_main_container);
    pod.volumes.iter_mut().for_each(pad_volume);

    digest(spec.to_json().to_string().as_bytes(), JOB_DIGEST_DIGITS)
}

fn pad_pod(pod: &mut PodSpec) {
    let fields = json!({
        "initContainers": [], "volumes": [], "hostname": null, "hostAliases": [],
        "hostNetwork": null, "hostPID": null, "hostIPC": null, "shareProcessNamespace": null,
        "imagePullSecrets": [], "topologySpreadConstraints": [],
    });
    defaults(&mut pod.other, fields);

    let dns = pod.dns_config.get_or_insert_default();
    defaults(&mut dns.other, json!({"nameservers": [], "searches": [], "options": []}));

    let context = pod.security_context.get_or_insert_default();
    defaults(&mut context.other, json!({"supplementalGroups": [], "sysctls": []}));

    let required =
        pod.affinity.as_mut().and_then(|it| it.node_affinity.as_mut()?.required.as_mut());
    for term in required.into_iter().flat_map(|selector| &mut selector.node_selector_terms) {
        for requirement in &mut term.match_expressions {
            defaults(&mut requirement.other, json!({"values": []}));
        }
    }
}

fn pad_container(container: &mut Container) {
    let fields = json!({
        "command": [], "args": [], "env": [], "workingDir": null, "tty": null, "stdin": null,
        "volumeMounts": [],
    });
    defaults(&mut container.other, fields);

    let context = container.security_context.get_or_insert_default();
    let fields = json!({
        "runAsUser": null, "runAsGroup": null, "privileged": null, "readOnlyRootFilesystem": null,
        "allowPrivilegeEscalation": null, "appArmorProfile": {"type": null},
    });
    defaults(&mut context.other, fields);
    defaults(
        &mut context.capabilities.get_or_insert_default().other,
        json!({"add": [], "drop": []}),
    );
}

fn pad_main_container(container: &mut Container) {
    defaults(&mut container.other, json!({"ports": []}));
    for port in &mut container.ports {
        defaults(&mut port.other, json!({"hostIP": null}));
    }

    let no_hook = json!({"exec": {"command": []}});
    let lifecycle = container.lifecycle.get_or_insert_default();
    defaults(&mut lifecycle.other, json!({"postStart": no_hook, "preStop": no_hook}));
}

fn pad_mount(mount: &mut VolumeMount, volumes: &[Volume]) {
    defaults(&mut mount.other, json!({"readOnly": null}));
    let Some(volume) = volumes.iter().find(|volume| volume.name == mount.name) else { return };
    if volume.persistent_volume_claim.is_some() {
        defaults(&mut mount.other, json!({"subPath": null}));
    } else if volume.host_path.is_some() {
        defaults(&mut mount.other, json!({"mountPropagation": null}));
    }
}

fn pad_volume(volume: &mut Volume) {
    if let Some(source) = &mut volume.host_path {
        defaults(&mut source.other, json!({"type": null}));
    } else if let Some(source) = volume.empty_dir.as_mut().filter(|it| !it.medium.is_empty()) {
        defaults(&mut source.other, json!({"sizeLimit": null}));
    } else if let Some(source) = &mut volume.secret {
        defaults(&mut source.other, json!({"items": []}));
    } else if let Some(source) = &mut volume.config_map {
        defaults(&mut source.other, json!({"items": []}));
    }
}

/// Adds those members of a JSON object that `other` lacks.
fn defaults(other: &mut OtherFields, members: Value) {
    let Value::Object(members) = members else { return };
    for (name, value) in members {
        if other.iter().all(|(own, _)| *own != name) {
            other.insert(&name, value);
        }
    }
}
