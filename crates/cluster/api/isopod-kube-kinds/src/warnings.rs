//! Warnings about valid objects: deprecated fields, and settings that probably do not do what
//! their author meant.

use std::collections::{HashMap, HashSet};

use isopod_kube_schema::Quantity;
use serde_json::Value;

use crate::{Resource, names};

/// Deprecated node labels, with the version and the replacement.
const NODE_LABELS: [(&str, &str, &str); 5] = [
    ("beta.kubernetes.io/arch", "1.14", "kubernetes.io/arch"),
    ("beta.kubernetes.io/os", "1.14", "kubernetes.io/os"),
    ("failure-domain.beta.kubernetes.io/region", "1.17", "topology.kubernetes.io/region"),
    ("failure-domain.beta.kubernetes.io/zone", "1.17", "topology.kubernetes.io/zone"),
    ("beta.kubernetes.io/instance-type", "1.17", "node.kubernetes.io/instance-type"),
];
/// Removed volume drivers: the field, its name in the warning, and its history.
const DRIVERS: [(&str, &str, &str); 9] = [
    ("photonPersistentDisk", "photonPersistentDisk", "v1.11, non-functional in v1.16+"),
    ("gitRepo", "gitRepo", "v1.11, and disabled by default in v1.33+"),
    ("scaleIO", "scaleIO", "v1.16, non-functional in v1.22+"),
    ("flocker", "flocker", "v1.22, non-functional in v1.25+"),
    ("storageos", "storageOS", "v1.22, non-functional in v1.25+"),
    ("quobyte", "quobyte", "v1.22, non-functional in v1.25+"),
    ("glusterfs", "glusterfs", "v1.25, non-functional in v1.26+"),
    ("cephfs", "cephfs", "v1.28, non-functional in v1.31+"),
    ("rbd", "rbd", "v1.28, non-functional in v1.31+"),
];
/// Keeps the search for duplicates linear in a very large pod.
const PORTS_COMPARED_MAX: usize = 1000;
const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";

/// A value with its path.
#[derive(Clone)]
struct Place<'a>(String, &'a Value);

impl<'a> Place<'a> {
    /// Moves through dotted fields. `*` stands for each element of a list.
    fn all(&self, path: &str) -> Vec<Self> {
        path.split('.').fold(vec![self.clone()], |places, step| {
            places.iter().flat_map(|place| place.step(step)).collect()
        })
    }

    fn step(&self, name: &str) -> Vec<Self> {
        let Self(path, value) = self;
        match (name, value) {
            ("*", Value::Array(items)) => items
                .iter()
                .enumerate()
                .map(|(index, item)| Self(format!("{path}[{index}]"), item))
                .collect(),
            _ => value
                .get(name)
                .map(|member| {
                    Self(
                        if path.is_empty() { name.into() } else { format!("{path}.{name}") },
                        member,
                    )
                })
                .into_iter()
                .collect(),
        }
    }
}

impl Resource {
    /// Returns the warnings for a valid object. `old` is the stored one, for an update.
    pub fn warnings(&self, new: &Value, old: Option<&Value>) -> Vec<String> {
        let root = Place(String::new(), new);
        let spec = &new["spec"];
        let mut out = Vec::new();
        if old.is_some_and(|old| self.kind == "Pod" || (old["spec"] == *spec && !spec.is_null())) {
            return out;
        }
        let templates = match self.kind {
            "Pod" => vec![root.clone()],
            "PodTemplate" => root.all("template"),
            "CronJob" => root.all("spec.jobTemplate.spec.template"),
            _ => root.all("spec.template"),
        };
        let problems = names::dns_label(new["metadata"]["name"].as_str().unwrap_or_default());
        if old.is_none()
            && !templates.is_empty()
            && !problems.is_empty()
            && self.kind != "PodTemplate"
            && self.kind != "DaemonSet"
        {
            let place =
                if self.kind == "Pod" { "the Pod's hostname" } else { "Pod names and hostnames" };
            out.push(format!(
                "metadata.name: this is used in {place}, which can result in surprising behavior; a DNS label is recommended: [{}]",
                problems.join(" ")
            ));
        }
        for template in &templates {
            scheduling(template, &mut out);
            pod(template, &mut out);
            containers(template, &mut out);
        }
        match self.kind {
            "Service" => service(spec, &mut out),
            "PersistentVolume" => {
                if spec["persistentVolumeReclaimPolicy"] == "Recycle" {
                    out.push("spec.persistentVolumeReclaimPolicy: The Recycle reclaim policy is deprecated. Instead, the recommended approach is to use dynamic provisioning.".into());
                }
                root.all("spec").iter().for_each(|spec| drivers(spec, &mut out));
            }
            "Node" if !spec["externalID"].is_null() => out.push(
                "spec.externalID: this field is deprecated, and is unused by Kubernetes".into(),
            ),
            "Ingress"
                if old.is_none()
                    && spec["ingressClassName"].is_null()
                    && !new["metadata"]["annotations"]["kubernetes.io/ingress.class"].is_null() =>
            {
                out.push("annotation \"kubernetes.io/ingress.class\" is deprecated, please use 'spec.ingressClassName' instead".into());
            }
            _ => {}
        }
        out
    }
}

fn service(spec: &Value, out: &mut Vec<String>) {
    let is_headless = spec["clusterIP"] == "None";
    let is_alias = spec["type"] == "ExternalName";
    let has = |field: &str| !spec[field].is_null();
    let checks = [
        (
            is_headless && has("loadBalancerIP"),
            "spec.loadBalancerIP is ignored for headless services",
        ),
        (is_headless && has("externalIPs"), "spec.externalIPs is ignored for headless services"),
        (
            is_headless && spec["sessionAffinity"] == "ClientIP",
            "spec.SessionAffinity is ignored for headless services",
        ),
        (
            is_alias && has("externalIPs"),
            "spec.externalIPs is ignored when spec.type is \"ExternalName\"",
        ),
        (
            !is_alias && has("externalName"),
            "spec.externalName is ignored when spec.type is not \"ExternalName\"",
        ),
    ];
    out.extend(checks.into_iter().filter(|(applies, _)| *applies).map(|(_, text)| text.to_owned()));
}

fn scheduling(template: &Place<'_>, out: &mut Vec<String>) {
    let deprecation = |label: &str| {
        let (_, version, successor) = NODE_LABELS.iter().find(|(own, ..)| *own == label)?;
        Some(format!("deprecated since v{version}; use {successor:?} instead"))
    };
    for Place(path, selector) in template.all("spec.nodeSelector") {
        let labels = selector.as_object().into_iter().flatten();
        out.extend(
            labels
                .filter_map(|(label, _)| Some(format!("{path}[{label}]: {}", deprecation(label)?))),
        );
    }
    let mut keys = template.all("spec.topologySpreadConstraints.*.topologyKey");
    let mut terms = template.all("spec.topologySpreadConstraints.*");
    for affinity in template.all("spec.affinity") {
        keys.extend(
            affinity.all(&format!(
                "nodeAffinity.{REQUIRED}.nodeSelectorTerms.*.matchExpressions.*.key"
            )),
        );
        keys.extend(
            affinity.all(&format!("nodeAffinity.{PREFERRED}.*.preference.matchExpressions.*.key")),
        );
        for kind in ["podAffinity", "podAntiAffinity"] {
            terms.extend(affinity.all(&format!("{kind}.{REQUIRED}.*")));
            terms.extend(affinity.all(&format!("{kind}.{PREFERRED}.*.podAffinityTerm")));
        }
    }
    out.extend(keys.iter().filter_map(|Place(path, key)| {
        Some(format!("{path}: {} is {}", key.as_str()?, deprecation(key.as_str()?)?))
    }));
    let unselective = terms.iter().filter(|term| term.1["labelSelector"].is_null());
    out.extend(unselective.map(|term| {
        format!("{}.labelSelector: a null labelSelector results in matching no pod", term.0)
    }));
}

fn drivers(volume: &Place<'_>, out: &mut Vec<String>) {
    let used = DRIVERS.iter().filter(|(field, ..)| !volume.1[field].is_null());
    out.extend(
        used.map(|(_, name, history)| format!("{}.{name}: deprecated in {history}", volume.0)),
    );
}

fn pod(template: &Place<'_>, out: &mut Vec<String>) {
    for Place(path, annotations) in template.all("metadata.annotations") {
        for key in annotations.as_object().into_iter().flatten().map(|(key, _)| key.as_str()) {
            let (domain, name) = key.split_once('/').unwrap_or_default();
            let containers = template.all("spec.containers.*");
            let lacks = |field: &str| {
                let own = containers
                    .iter()
                    .find(|own| own.1["name"] == name)
                    .map_or(&Value::Null, |own| own.1);
                own["securityContext"][field].is_null()
                    && template.1["spec"]["securityContext"][field].is_null()
            };
            let advice = match domain {
                _ if key == "scheduler.alpha.kubernetes.io/critical-pod" => {
                    "non-functional in v1.16+; use the \"priorityClassName\" field instead"
                }
                "seccomp.security.alpha.kubernetes.io"
                | "container.seccomp.security.alpha.kubernetes.io"
                    if lacks("seccompProfile") =>
                {
                    "non-functional in v1.27+; use the \"seccompProfile\" field instead"
                }
                "container.apparmor.security.beta.kubernetes.io" if lacks("appArmorProfile") => {
                    "deprecated since v1.30; use the \"appArmorProfile\" field instead"
                }
                _ => continue,
            };
            out.push(format!("{path}[{key}]: {advice}"));
        }
    }
    template.all("spec.volumes.*").iter().for_each(|volume| drivers(volume, out));
    for (list, field) in [("spec.hostAliases.*", "ip"), ("spec.imagePullSecrets.*", "name")] {
        let mut seen = HashSet::new();
        for Place(path, item) in template.all(list) {
            match item[field].as_str().unwrap_or_default() {
                "" => out.push(format!("{path}.{field}: invalid empty name \"\"")),
                value if !seen.insert(value) => {
                    out.push(format!("{path}.{field}: duplicate {field} {value:?}"))
                }
                _ => {}
            }
        }
    }
    for Place(path, _) in template
        .all("spec.terminationGracePeriodSeconds")
        .iter()
        .filter(|own| own.1.as_i64() < Some(0))
    {
        out.push(format!(
            "{path}: must be >= 0; negative values are invalid and will be treated as 1"
        ));
    }
}

fn containers(template: &Place<'_>, out: &mut Vec<String>) {
    let mut ports = Vec::new();
    let mut port_names = HashMap::new();
    for container in
        [template.all("spec.initContainers.*"), template.all("spec.containers.*")].concat()
    {
        for (side, name) in [
            ("limits", "memory"),
            ("requests", "memory"),
            ("limits", "ephemeral-storage"),
            ("requests", "ephemeral-storage"),
        ] {
            let amount = &container.1["resources"][side][name];
            if amount
                .as_str()
                .and_then(|text| text.parse::<Quantity>().ok())
                .is_some_and(|own| own.millis() % 1000 != 0)
            {
                out.push(format!("{}.resources.{side}[{name}]: fractional byte value {amount} is invalid, must be an integer", container.0));
            }
        }
        let mut seen = HashSet::new();
        for Place(path, variable) in container.all("env.*") {
            let name = variable["name"].as_str().unwrap_or_default();
            // A variable may extend its own earlier value.
            if !seen.insert(name)
                && !variable["value"].as_str().unwrap_or_default().contains(&format!("$({name})"))
            {
                out.push(format!("{path}: hides previous definition of {name:?}, which may be dropped when using apply"));
            }
        }
        for Place(path, port) in container.all("ports.*") {
            let text = |field: &str| port[field].as_str().unwrap_or_default();
            if !port["hostIP"].is_null() && port["hostPort"].is_null() {
                let name = text("name");
                let number = &port["containerPort"];
                let protocol = text("protocol");
                let ip = text("hostIP");
                out.push(format!("{path}: hostIP set without hostPort: {{Name:{name} HostPort:0 ContainerPort:{number} Protocol:{protocol} HostIP:{ip}}}"));
            }
            let identity =
                ["containerPort", "protocol", "hostIP", "hostPort"].map(|field| &port[field]);
            if let Some((other, _)) =
                ports.iter().take(PORTS_COMPARED_MAX).find(|(_, own)| *own == identity)
            {
                out.push(format!("{path}: duplicate port definition with {other}"));
            }
            if let Some(name) = port["name"].as_str()
                && let first = port_names.entry(name).or_insert_with(|| path.clone())
                && *first != path
            {
                out.push(format!("{path}: duplicate port name {name:?} with {first}, services and probes that select ports by name will use {first}"));
            }
            ports.push((path, identity));
        }
    }
}
