//! Warnings about a pod or a pod template, in the order in which Kubernetes sends them.

use std::collections::{HashMap, HashSet};

use isopod_kube_schema::Object;
use serde_json::Value;

use super::{Place, addresses, claim, deprecated_label, drivers, fraction, node_selector_term};
use crate::pod_strategy::{APP_ARMOR_PREFIX, app_armor_profile};

/// Annotations that no longer work: the key, the version that dropped it, and the field to use.
const DEAD_ANNOTATIONS: [(&str, &str, &str); 3] = [
    ("scheduler.alpha.kubernetes.io/critical-pod", "v1.16", "priorityClassName"),
    ("security.alpha.kubernetes.io/sysctls", "v1.11", "sysctls"),
    ("security.alpha.kubernetes.io/unsafe-sysctls", "v1.11", "sysctls"),
];
const SECCOMP: &str = "non-functional in v1.27+; use the \"seccompProfile\" field instead";
const APP_ARMOR: &str = "deprecated since v1.30; use the \"appArmorProfile\" field instead";
/// The most files or ports that are compared pairwise. Without a limit, the time would be quadratic.
const COMPARED_MAX: usize = 100;
const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";

pub(super) fn warn(template: &Place<'_>, out: &mut Vec<String>) {
    scheduling(template, out);
    dead_annotations(template, out);
    volumes(template, out);
    duplicates(template, out);

    let context = &template.value["spec"]["securityContext"];
    if context["seccompProfile"].is_null() {
        out.extend(template.annotation("seccomp.security.alpha.kubernetes.io/pod", SECCOMP));
    }
    let containers = containers(template);
    containers.iter().for_each(|own| container(own, template, out));
    ports(&Vec::from_iter(containers.iter().flat_map(|own| own.all("ports.*"))), out);

    for Place { path, value: seconds } in template.all("spec.terminationGracePeriodSeconds") {
        if seconds.int() < 0 {
            out.push(format!(
                "{path}: must be >= 0; negative values are invalid and will be treated as 1"
            ));
        }
    }
    pod_affinities(template, out);
    for path in ["spec.dnsConfig.nameservers.*", "spec.hostAliases.*.ip"] {
        out.extend(template.all(path).iter().filter_map(addresses::ip));
    }
}

fn dead_annotations(template: &Place<'_>, out: &mut Vec<String>) {
    for (key, version, field) in DEAD_ANNOTATIONS {
        if template.value.annotation(key).is_some() {
            let advice = format!("non-functional in {version}+; use the {field:?} field instead");
            out.extend(template.annotation(key, &advice));
        }
    }
}

fn volumes(template: &Place<'_>, out: &mut Vec<String>) {
    let volumes = template.all("spec.volumes.*");
    for volume in &volumes {
        drivers(volume, &[], out);
        volume.all("ephemeral.volumeClaimTemplate.spec").iter().for_each(|spec| claim(spec, out));
    }
    volumes.iter().for_each(|volume| overlapping_paths(volume.value, out));
}

fn pod_affinities(template: &Place<'_>, out: &mut Vec<String>) {
    let affinities = ["spec.affinity.podAffinity", "spec.affinity.podAntiAffinity"];
    for affinity in affinities.iter().flat_map(|path| template.all(path)) {
        let required = affinity.all(&format!("{REQUIRED}.*"));
        let preferred = affinity.all(&format!("{PREFERRED}.*.podAffinityTerm"));
        out.extend(required.iter().chain(&preferred).filter_map(null_selector));
    }
}

/// Warns of each AppArmor annotation of a new pod that its fields do not already express.
pub(super) fn app_armor(pod: &Place<'_>) -> Vec<String> {
    let inherited = &pod.value["spec"]["securityContext"]["appArmorProfile"];
    let warning = |Place { value: container, .. }: &Place<'_>| {
        let key = format!("{APP_ARMOR_PREFIX}{}", container["name"].text());
        let profile = app_armor_profile(pod.value.annotation(&key)?);
        let is_expressed = !container["securityContext"]["appArmorProfile"].is_null()
            || profile.as_ref() == Some(inherited);
        if is_expressed { None } else { pod.annotation(&key, APP_ARMOR) }
    };
    containers(pod).iter().filter_map(warning).collect()
}

fn containers<'a>(template: &Place<'a>) -> Vec<Place<'a>> {
    let lists = ["spec.initContainers.*", "spec.containers.*", "spec.ephemeralContainers.*"];
    lists.map(|list| template.all(list)).concat()
}

fn scheduling(template: &Place<'_>, out: &mut Vec<String>) {
    for Place { path, value: selector } in template.all("spec.nodeSelector") {
        for label in selector.as_object().into_iter().flat_map(|labels| labels.keys()) {
            out.extend(deprecated_label(label).map(|advice| format!("{path}[{label}]: {advice}")));
        }
    }
    for affinity in template.all("spec.affinity.nodeAffinity") {
        let required = affinity.all(&format!("{REQUIRED}.nodeSelectorTerms.*"));
        let preferred = affinity.all(&format!("{PREFERRED}.*.preference"));
        required.iter().chain(&preferred).for_each(|term| node_selector_term(term, out));
    }
    for constraint in template.all("spec.topologySpreadConstraints.*") {
        out.extend(constraint.all("topologyKey").iter().filter_map(super::deprecated_key));
        out.extend(null_selector(&constraint));
    }
}

fn null_selector(Place { path, value: term }: &Place<'_>) -> Option<String> {
    let is_null = term["labelSelector"].is_null();
    is_null
        .then(|| format!("{path}.labelSelector: a null labelSelector results in matching no pod"))
}

/// Warns of files of one volume that replace each other.
fn overlapping_paths(volume: &Value, out: &mut Vec<String>) {
    for (source, description) in item_sources(volume, "secretName") {
        let files = source["items"].items().iter().map(|item| (item["path"].text(), String::new()));
        overlaps(volume, &description, files, out);
    }

    let mut files = Vec::new();
    for projection in volume["projected"]["sources"].items().iter().take(COMPARED_MAX) {
        if projection.as_object().is_some_and(|fields| fields.is_empty()) {
            out.push(format!("volume {} (Projected) has no sources provided", volume["name"]));
        }
        for (source, description) in item_sources(projection, "name") {
            let items = source["items"].items().iter().take(COMPARED_MAX);
            files.extend(items.map(|item| (item["path"].text(), format!(" ({description})"))));
        }
        files.extend(credential_files(projection));
    }
    overlaps(volume, "Projected", files.into_iter(), out);
}

/// Returns the files of a projected token, trust bundle or certificate, each with its origin.
fn credential_files(projection: &Value) -> Vec<(&str, String)> {
    if let Some(bundle) = projection.get("clusterTrustBundle") {
        let name = bundle.get("name").unwrap_or(&bundle["signerName"]);
        return vec![(bundle["path"].text(), format!(" (ClusterTrustBundle {name})"))];
    }

    let certificate = &projection["podCertificate"];
    let files = [
        (&projection["serviceAccountToken"]["path"], "ServiceAccountToken"),
        (&certificate["certificateChainPath"], "PodCertificate chain"),
        (&certificate["keyPath"], "PodCertificate key"),
        (&certificate["credentialBundlePath"], "PodCertificate credential bundle"),
    ];
    files
        .into_iter()
        .filter_map(|(path, origin)| Some((path.as_str()?, format!(" ({origin})"))))
        .collect()
}

/// Returns the three kinds of source that can have `items`, each with its description. An absent
/// source is null. `secret_field` is the field that names a Secret in this type of `parent`.
fn item_sources<'a>(parent: &'a Value, secret_field: &str) -> [(&'a Value, String); 3] {
    [
        (&parent["configMap"], format!("ConfigMap {}", parent["configMap"]["name"])),
        (&parent["secret"], format!("Secret {}", parent["secret"][secret_field])),
        (&parent["downwardAPI"], "DownwardAPI".to_owned()),
    ]
}

/// Warns of each path that equals another or lies within it. Each path comes with its origin, such
/// as ` (Secret "s")`, which the warning shows after the path. An origin may be empty.
fn overlaps<'a>(
    volume: &Value,
    description: &str,
    files: impl Iterator<Item = (&'a str, String)>,
    out: &mut Vec<String>,
) {
    let is_within = |path: &str, directory: &str| {
        path.strip_prefix(directory).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    };
    let name = &volume["name"];
    let mut earlier: Vec<(&str, String)> = Vec::new();
    for (path, origin) in files.take(COMPARED_MAX) {
        let path = path.trim_end_matches('/');
        for (other, other_origin) in &earlier {
            if is_within(path, other) || is_within(other, path) {
                out.push(format!(
                    "volume {name} ({description}): overlapping paths: {path:?}{origin} with {other:?}{other_origin}"
                ));
            }
        }
        earlier.push((path, origin));
    }
}

fn duplicates(template: &Place<'_>, out: &mut Vec<String>) {
    for (list, field) in [("spec.hostAliases.*", "ip"), ("spec.imagePullSecrets.*", "name")] {
        let mut seen = HashSet::new();
        for Place { path, value: item } in template.all(list) {
            let value = item[field].text();
            if !seen.insert(value) {
                out.push(format!("{path}.{field}: duplicate {field} {value:?}"));
            }
        }
    }
    for Place { path, value: secret } in template.all("spec.imagePullSecrets.*") {
        if secret["name"].text().is_empty() {
            out.push(format!("{path}.name: invalid empty name \"\""));
        }
    }
}

fn container(container: &Place<'_>, template: &Place<'_>, out: &mut Vec<String>) {
    let name = container.value["name"].text();
    let context = &container.value["securityContext"];
    if context["seccompProfile"].is_null() {
        let key = format!("container.seccomp.security.alpha.kubernetes.io/{name}");
        out.extend(template.annotation(&key, SECCOMP));
    }

    // Only a template has a path. A pod itself gets this warning earlier, from `app_armor`.
    let is_template = !template.path.is_empty();
    let inherited = &template.value["spec"]["securityContext"]["appArmorProfile"];
    if is_template && context["appArmorProfile"].is_null() && inherited.is_null() {
        out.extend(template.annotation(&format!("{APP_ARMOR_PREFIX}{name}"), APP_ARMOR));
    }

    for resource in ["memory", "ephemeral-storage"] {
        for side in ["resources.limits", "resources.requests"] {
            out.extend(container.all(side).iter().filter_map(|list| fraction(list, resource)));
        }
    }
    hidden_variables(container, out);
}

/// Warns of a variable that is defined again, unless it extends itself, as in `PATH=$(PATH):/bin`.
fn hidden_variables(container: &Place<'_>, out: &mut Vec<String>) {
    let mut seen = HashSet::new();
    for Place { path, value: variable } in container.all("env.*") {
        let name = variable["name"].text();
        let value = variable["value"].text();
        let reference = format!("$({name})");
        let extends_itself = value.contains(&reference) && value != reference;
        if !seen.insert(name) && !extends_itself {
            out.push(format!("{path}: hides previous definition of {name:?}, which may be dropped when using apply"));
        }
    }
}

fn ports(ports: &[Place<'_>], out: &mut Vec<String>) {
    let mut by_number: HashMap<_, Vec<&Place<'_>>> = HashMap::new();
    for place @ Place { path, value: port } in ports {
        let number = port["containerPort"].int();
        let protocol = port["protocol"].text();
        let ip = port["hostIP"].text();
        if !ip.is_empty() && port["hostPort"].is_null() {
            let name = port["name"].text();
            out.push(format!("{path}: hostIP set without hostPort: {{Name:{name} HostPort:0 ContainerPort:{number} Protocol:{protocol} HostIP:{ip}}}"));
        }

        let earlier = by_number.entry((number, protocol)).or_default();
        for Place { path: other_path, value: other } in earlier.iter().take(COMPARED_MAX) {
            let fault = conflict(port, other);
            out.extend(
                fault.map(|fault| format!("{path}: {fault} port definition with {other_path}")),
            );
        }
        earlier.push(place);
    }
    duplicate_port_names(ports, out);
}

fn duplicate_port_names(ports: &[Place<'_>], out: &mut Vec<String>) {
    let mut by_name = HashMap::new();
    for Place { path, value: port } in ports {
        let Some(name) = port["name"].as_str() else { continue };
        let first = *by_name.entry(name).or_insert(path);
        if first != path {
            out.push(format!("{path}: duplicate port name {name:?} with {first}, services and probes that select ports by name will use {first}"));
        }
    }
}

/// Returns the warning's adjective for two ports with the same number and protocol, or `None` if
/// they have distinct host ports or host addresses.
fn conflict(port: &Value, other: &Value) -> Option<&'static str> {
    let is_same_host_port = port["hostPort"] == other["hostPort"];
    if is_same_host_port && port["hostIP"] == other["hostIP"] {
        Some("duplicate")
    } else if port["hostPort"].is_null() || other["hostPort"].is_null() {
        Some("overlapping")
    } else if is_same_host_port && port["hostIP"].is_null() != other["hostIP"].is_null() {
        Some("dangerously ambiguous")
    } else {
        None
    }
}
