//! Warnings about valid objects: deprecated fields, and settings that probably do not do what
//! their author meant.

mod addresses;
mod admission;
mod pod;
mod service;
mod workloads;

use base64::Engine;
use isopod_kube_schema::{Object, Quantity};
use serde_json::Value;

use crate::{Resource, names};

/// Deprecated node labels, with the version and the replacement. Either may be empty.
const NODE_LABELS: [(&str, &str, &str); 7] = [
    ("beta.kubernetes.io/arch", "1.14", "kubernetes.io/arch"),
    ("beta.kubernetes.io/os", "1.14", "kubernetes.io/os"),
    ("failure-domain.beta.kubernetes.io/region", "1.17", "topology.kubernetes.io/region"),
    ("failure-domain.beta.kubernetes.io/zone", "1.17", "topology.kubernetes.io/zone"),
    ("beta.kubernetes.io/instance-type", "1.17", "node.kubernetes.io/instance-type"),
    ("app.kubernetes.io/created-by", "1.9", ""),
    ("node-role.kubernetes.io/master", "", "node-role.kubernetes.io/control-plane"),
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
/// The deprecated annotation that overrides `storageClassName`.
pub(crate) const STORAGE_CLASS: &str = "volume.beta.kubernetes.io/storage-class";
const STORAGE_CLASS_ADVICE: &str =
    "deprecated since v1.8; use \"storageClassName\" attribute instead";
const MOUNTABLE: &str = "kubernetes.io/enforce-mountable-secrets";
const MOUNTABLE_ADVICE: &str =
    "deprecated in v1.32+; prefer separate namespaces to isolate access to mounted secrets";

/// A value with its path.
#[derive(Clone)]
struct Place<'a> {
    /// The path as warnings spell it. It is empty for the object itself.
    path: String,
    value: &'a Value,
}

impl<'a> Place<'a> {
    fn root(object: &'a Value) -> Self {
        Self { path: String::new(), value: object }
    }

    /// Moves through dotted fields. `*` stands for each element of a list.
    fn all(&self, path: &str) -> Vec<Self> {
        // Most fields are absent, and their paths need not be built.
        if !has_path(self.value, path) {
            return Vec::new();
        }
        path.split('.').fold(vec![self.clone()], |places, step| {
            places.iter().flat_map(|place| place.step(step)).collect()
        })
    }

    /// Returns the advice about an annotation, if the object has it.
    fn annotation(&self, key: &str, advice: &str) -> Option<String> {
        self.value.annotation(key)?;
        let Self { path, .. } = self.all("metadata.annotations").pop()?;
        Some(format!("{path}[{key}]: {advice}"))
    }

    fn step(&self, name: &str) -> Vec<Self> {
        let path = &self.path;
        if let ("*", Value::Array(items)) = (name, self.value) {
            let items = items.iter().enumerate();
            return items
                .map(|(index, value)| Self { path: format!("{path}[{index}]"), value })
                .collect();
        }

        let Some(value) = self.value.get(name) else { return Vec::new() };
        let path = if path.is_empty() { name.to_owned() } else { format!("{path}.{name}") };
        vec![Self { path, value }]
    }
}

/// Tests whether [`Place::all`] would find anything.
fn has_path(value: &Value, path: &str) -> bool {
    let (step, rest) = crate::split_path(path);
    let has_rest = |value: &Value| rest.is_none_or(|rest| has_path(value, rest));
    match (step, value) {
        ("*", Value::Array(items)) => items.iter().any(has_rest),
        _ => value.get(step).is_some_and(has_rest),
    }
}

impl Resource {
    /// Returns the warnings for a new object before [`Self::prepare_create`] has changed it. They
    /// are sent even if the object turns out to be invalid.
    pub fn early_warnings(&self, new: &Value) -> Vec<String> {
        if self.kind == "Pod" { pod::app_armor(&Place::root(new)) } else { Vec::new() }
    }

    /// Returns the warnings for a valid object. `old` is the stored one, for an update.
    pub fn warnings(&self, new: &Value, old: Option<&Value>) -> Vec<String> {
        let root = Place::root(new);
        let spec = &new["spec"];
        let mut out = workloads::warnings(self.kind, new, old);
        match self.kind {
            "Service" => service::warn(&root, &mut out),
            "CSIDriver" => out.extend(driver_tokens(spec, old)),
            "ResourceQuota" if old.is_none() => {
                let resources = ["cpu", "memory", "storage", "ephemeral-storage"];
                out.extend(resources.iter().filter_map(|name| quota(&spec["hard"], name)));
            }
            "Secret" if new["type"] == "kubernetes.io/tls" => out.extend(key_pair(&new["data"])),
            "ServiceAccount" if old.is_none_or(|old| old.annotation(MOUNTABLE).is_none()) => {
                out.extend(root.annotation(MOUNTABLE, MOUNTABLE_ADVICE));
            }
            "Endpoints" => endpoints(&root, &mut out),
            "EndpointSlice" => endpoint_slice(&root, old, &mut out),
            "NetworkPolicy" => network_policy(&root, &mut out),
            "StorageClass" => storage_class(&root, &mut out),
            "RuntimeClass" => runtime_class(new, &mut out),
            "PersistentVolumeClaim" => {
                out.extend(root.annotation(STORAGE_CLASS, STORAGE_CLASS_ADVICE));
                claim(&Place { path: "spec".into(), value: spec }, &mut out);
            }
            "PersistentVolume" => persistent_volume(&root, &mut out),
            "Node" => node(&root, &mut out),
            "Ingress" if old.is_none() => ingress_class(new, &mut out),
            "ResourceSlice" if spec["driver"].text().contains(char::is_uppercase) => {
                out.push(format!(
                    "spec.driver: driver names should be lowercase; {} contains uppercase characters",
                    spec["driver"]
                ));
            }
            _ if self.group == "admissionregistration.k8s.io" => admission::warn(&root, &mut out),
            _ => {}
        }
        out
    }

    /// Returns the warnings for a valid write to the status.
    pub fn status_warnings(&self, new: &Value) -> Vec<String> {
        let root = Place::root(new);
        let ips = match self.kind {
            "Pod" => [root.all("status.podIPs.*.ip"), root.all("status.hostIPs.*.ip")].concat(),
            // Kubernetes names the entry here, not its field.
            "Service" | "Ingress" => (root.all("status.loadBalancer.ingress.*").into_iter())
                .map(|Place { path, value: entry }| Place { path, value: &entry["ip"] })
                .collect(),
            _ => Vec::new(),
        };
        ips.iter().filter_map(addresses::ip).collect()
    }
}

fn endpoints(root: &Place<'_>, out: &mut Vec<String>) {
    for subset in root.all("subsets.*") {
        let ips = [subset.all("addresses.*.ip"), subset.all("notReadyAddresses.*.ip")];
        out.extend(ips.concat().iter().filter_map(addresses::ip));
    }
}

fn endpoint_slice(root: &Place<'_>, old: Option<&Value>, out: &mut Vec<String>) {
    if old.is_none() && root.value["addressType"] == "FQDN" {
        out.push("spec.addressType: FQDN endpoints are deprecated".into());
    }
    out.extend(root.all("endpoints.*.addresses.*").iter().filter_map(addresses::ip));
}

fn network_policy(root: &Place<'_>, out: &mut Vec<String>) {
    let blocks = ["spec.ingress.*.from.*.ipBlock", "spec.egress.*.to.*.ipBlock"];
    for block in blocks.iter().flat_map(|path| root.all(path)) {
        let ranges = [block.all("cidr"), block.all("except.*")].concat();
        out.extend(ranges.iter().filter_map(addresses::cidr));
    }
}

fn storage_class(root: &Place<'_>, out: &mut Vec<String>) {
    for Place { path, value: key } in root.all("allowedTopologies.*.matchLabelExpressions.*.key") {
        out.extend(deprecated_label(key.text()).map(|advice| format!("{path}: {advice}")));
    }
}

fn runtime_class(class: &Value, out: &mut Vec<String>) {
    let labels = class["scheduling"]["nodeSelector"].as_object().into_iter().flatten();
    let advice = labels.filter_map(|(label, _)| deprecated_label(label));
    out.extend(advice.map(|advice| format!("scheduling.nodeSelector: {advice}")));
}

fn persistent_volume(root: &Place<'_>, out: &mut Vec<String>) {
    let spec = &root.value["spec"];
    out.extend(root.annotation(STORAGE_CLASS, STORAGE_CLASS_ADVICE));
    if spec["persistentVolumeReclaimPolicy"] == "Recycle" {
        let advice = "The Recycle reclaim policy is deprecated. Instead, the recommended approach \
                      is to use dynamic provisioning.";
        out.push(format!("spec.persistentVolumeReclaimPolicy: {advice}"));
    }
    let terms = root.all("spec.nodeAffinity.required.nodeSelectorTerms.*");
    terms.iter().for_each(|term| node_selector_term(term, out));
    drivers(&Place { path: "spec".into(), value: spec }, &["flocker", "quobyte"], out);
}

fn node(root: &Place<'_>, out: &mut Vec<String>) {
    if !root.value["spec"]["externalID"].is_null() {
        out.push("spec.externalID: this field is deprecated, and is unused by Kubernetes".into());
    }
    out.extend(root.all("spec.podCIDRs.*").iter().filter_map(addresses::cidr));
}

/// Warns of an Ingress that names its class only in the deprecated annotation.
fn ingress_class(ingress: &Value, out: &mut Vec<String>) {
    const CLASS: &str = "kubernetes.io/ingress.class";
    let is_annotated = !ingress["metadata"]["annotations"][CLASS].is_null();
    if is_annotated && ingress["spec"]["ingressClassName"].is_null() {
        out.push(format!(
            "annotation {CLASS:?} is deprecated, please use 'spec.ingressClassName' instead"
        ));
    }
}

/// Warns of a driver that newly asks for tokens and would get them among a volume's attributes.
fn driver_tokens(spec: &Value, old: Option<&Value>) -> Option<String> {
    let requests = spec.get("tokenRequests")?;
    let is_new = old.is_none_or(|old| old["spec"]["tokenRequests"] != *requests);
    let advice = "spec.serviceAccountTokenInSecrets is unset; if supported by this CSI driver, set \
                  to true to prevent possible logging of tokens in volume attributes";
    (is_new && spec["serviceAccountTokenInSecrets"].is_null()).then(|| advice.to_owned())
}

/// Warns of a quota that allows more requests of a resource than limits.
fn quota(hard: &Value, resource: &str) -> Option<String> {
    let explicit = format!("requests.{resource}");
    // In a quota, `cpu` and `memory` are short for `requests.cpu` and `requests.memory`.
    let uses_short_name = hard[&explicit].is_null() && ["cpu", "memory"].contains(&resource);
    let name = if uses_short_name { resource } else { explicit.as_str() };
    let request = hard[name].as_str()?;
    let limit = hard[format!("limits.{resource}")].as_str()?;

    // Normalization has already refused a malformed quantity.
    let exceeds = request.parse::<Quantity>().ok()? > limit.parse::<Quantity>().ok()?;
    exceeds.then(|| {
        format!("ResourceQuota {name} ({request}) should be less than limits.{resource} ({limit})")
    })
}

fn deprecated_label(label: &str) -> Option<String> {
    Some(match NODE_LABELS.iter().find(|(own, ..)| *own == label)? {
        (_, "", successor) => format!("use {successor:?} instead"),
        (_, version, "") => format!("deprecated since v{version}"),
        (_, version, successor) => {
            format!("deprecated since v{version}; use {successor:?} instead")
        }
    })
}

fn deprecated_key(Place { path, value: key }: &Place<'_>) -> Option<String> {
    Some(format!("{path}: {} is {}", key.text(), deprecated_label(key.text())?))
}

fn node_selector_term(term: &Place<'_>, out: &mut Vec<String>) {
    for expression in term.all("matchExpressions.*") {
        out.extend(expression.all("key").iter().filter_map(deprecated_key));
        for Place { path, value } in expression.all("values.*") {
            let value = value.text();
            let problems = names::label_value(value);
            out.extend(
                problems.iter().map(|problem| format!("{path}: {value} is invalid, {problem}")),
            );
        }
    }
}

fn claim(spec: &Place<'_>, out: &mut Vec<String>) {
    for side in ["resources.requests", "resources.limits"] {
        out.extend(spec.all(side).iter().filter_map(|list| fraction(list, "storage")));
    }
}

/// Warns of a fractional number of bytes, such as `100m` where `100M` was meant. An absent amount
/// does not parse, and so gets no warning.
fn fraction(Place { path, value: list }: &Place<'_>, name: &str) -> Option<String> {
    let amount = &list[name];
    let is_fraction = amount.text().parse::<Quantity>().ok()?.millis() % 1000 != 0;
    is_fraction.then(|| {
        format!("{path}[{name}]: fractional byte value {amount} is invalid, must be an integer")
    })
}

/// Warns of a TLS Secret that holds a placeholder. The PEM blocks themselves are not parsed.
fn key_pair(data: &Value) -> Option<String> {
    let lacks_pem = |key: &str| {
        // Normalization has already refused malformed base64.
        let bytes = base64::engine::general_purpose::STANDARD.decode(data[key].text());
        !String::from_utf8_lossy(&bytes.unwrap_or_default()).contains("-----BEGIN ")
    };
    let inputs = [("tls.crt", "certificate"), ("tls.key", "key")];
    let (_, input) = inputs.into_iter().find(|(key, _)| lacks_pem(key))?;
    Some(format!("tls: failed to find any PEM data in {input} input"))
}

/// Warns of removed volume drivers. `silent` lists those that Kubernetes does not warn of for this
/// type of volume.
fn drivers(volume: &Place<'_>, silent: &[&str], out: &mut Vec<String>) {
    let used = DRIVERS
        .iter()
        .filter(|(field, ..)| !volume.value[field].is_null() && !silent.contains(field));
    out.extend(
        used.map(|(_, name, history)| format!("{}.{name}: deprecated in {history}", volume.path)),
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_status_is_warned_of_for_its_addresses() {
        let status =
            "{status: {podIPs: [{ip: 010.0.0.1}], loadBalancer: {ingress: [{}, {ip: 'A::1'}]}}}";
        let object: Value = isopod_yaml::from_str(status).expect("valid YAML");
        for (kind, start) in [
            ("Pod", "status.podIPs[0].ip: non-standard IP"),
            ("Service", "status.loadBalancer.ingress[1]: IPv6 address"),
        ] {
            let found = Resource::of_kind("v1", kind).expect("built in").status_warnings(&object);
            assert!(matches!(&found[..], [only] if only.starts_with(start)), "{found:?}");
        }
    }

    /// The expected texts are the starts of kube-apiserver's.
    #[test]
    fn warnings_come_in_upstreams_order() {
        for (api_version, kind, yaml, expected) in [
            (
                "v1",
                "Pod",
                "{spec: {initContainers: [{name: i, ports: [{containerPort: 1, name: a}]}],
                  containers: [{name: c, ports: [{containerPort: 1, hostPort: 1, name: a}]}],
                  hostAliases: [{ip: 010.0.0.1}], nodeSelector: {node-role.kubernetes.io/master: a}}}",
                &[
                    "spec.nodeSelector[node-role.kubernetes.io/master]: use ",
                    "spec.containers[0].ports[0]: overlapping port definition with spec.initC",
                    "spec.containers[0].ports[0]: duplicate port name \"a\"",
                    "spec.hostAliases[0].ip: non-standard IP address \"010.0.0.1\"",
                ][..],
            ),
            (
                "v1",
                "Pod",
                "{metadata: {name: a, annotations: {container.apparmor.security.beta.kubernetes.io/c: unconfined}},
                  spec: {containers: [{name: c}]}}",
                &["metadata.annotations[container.apparmor.security.beta.kubernetes.io/c]: deprecated"],
            ),
            (
                "networking.k8s.io/v1",
                "NetworkPolicy",
                "{spec: {egress: [{to: [{ipBlock: {cidr: 0.0.0.0/0, except: [10.0.0.1/8, 10.0.0.1/32]}}]}]}}",
                &["spec.egress[0].to[0].ipBlock.except[0]: CIDR value \"10.0.0.1/8\" is ambiguous"],
            ),
            (
                "v1",
                "PersistentVolumeClaim",
                "{spec: {resources: {requests: {storage: 100m}}}}",
                &["spec.resources.requests[storage]: fractional byte value \"100m\""],
            ),
            (
                "v1",
                "Node",
                "{spec: {podCIDRs: [10.0.0.1/24, '2001:DB8::/64']}}",
                &[
                    "spec.podCIDRs[0]: CIDR value \"10.0.0.1/24\" is ambiguous",
                    "spec.podCIDRs[1]: IPv6 CIDR value \"2001:DB8::/64\" should be in RFC 5952",
                ],
            ),
            (
                "v1",
                "Pod",
                "{spec: {volumes: [{name: v, projected: {sources: [{},
                  {secret: {name: s, items: [{key: k, path: a}]}}, {serviceAccountToken: {path: a/b}}]}}]}}",
                &[
                    r#"volume "v" (Projected) has no sources provided"#,
                    r#"volume "v" (Projected): overlapping paths: "a/b" (ServiceAccountToken) with "a" (Secret "s")"#,
                ],
            ),
            (
                "discovery.k8s.io/v1",
                "EndpointSlice",
                "{addressType: FQDN, endpoints: [{addresses: [a.example, 010.0.0.1]}]}",
                &["spec.addressType: FQDN", "endpoints[0].addresses[1]: non-standard IP"],
            ),
            (
                "v1",
                "Endpoints",
                "{subsets: [{addresses: [{ip: 10.0.0.1}], notReadyAddresses: [{ip: 010.0.0.1}]}]}",
                &["subsets[0].notReadyAddresses[0].ip: non-standard IP"],
            ),
            (
                "batch/v1",
                "Job",
                "{spec: {completionMode: Indexed, completions: 100001, parallelism: 10001}}",
                &["spec: In Indexed Jobs"],
            ),
            (
                "v1",
                "Service",
                "{spec: {externalIPs: [192.0.2.1], loadBalancerIP: 192.0.2.02, trafficDistribution: PreferClose}}",
                &[
                    "spec.externalIPs is deprecated",
                    r#"spec.loadBalancerIP: non-standard IP address "192.0.2.02" is invalid"#,
                    "spec.trafficDistribution:",
                ],
            ),
            (
                "v1",
                "Service",
                "{spec: {clusterIP: None, externalIPs: [192.0.2.1]}}",
                &["spec.externalIPs is ignored"],
            ),
            (
                "v1",
                "ResourceQuota",
                "{spec: {hard: {cpu: '1', limits.cpu: 500m, requests.memory: 1Gi, limits.memory: 1Gi}}}",
                &["ResourceQuota cpu (1) should be less than limits.cpu (500m)"],
            ),
            (
                "storage.k8s.io/v1",
                "CSIDriver",
                "{spec: {tokenRequests: [{audience: a}]}}",
                &["spec.serviceAccountTokenInSecrets is unset"],
            ),
            (
                "admissionregistration.k8s.io/v1",
                "MutatingWebhookConfiguration",
                "{webhooks: [{rules: [{apiGroups: [a, authentication.k8s.io], resources: [b, tokenreviews]}]}]}",
                &["webhooks[0].rules[0]: tokenreviews.authentication.k8s.io is excluded"],
            ),
            ("resource.k8s.io/v1", "ResourceSlice", "{spec: {driver: A.b}}", &["spec.driver:"]),
            ("v1", "PersistentVolume", "{spec: {flocker: {datasetName: d}}}", &[]),
            ("v1", "Secret", "{type: kubernetes.io/tls}", &["tls: failed to find any PEM data in cert"]),
        ] {
            let resource = Resource::of_kind(api_version, kind).expect("built in");
            let mut object: Value = isopod_yaml::from_str(yaml).expect("valid YAML");
            object["metadata"]["name"] = "a".into();
            let found = [resource.early_warnings(&object), resource.warnings(&object, None)].concat();
            assert_eq!(found.len(), expected.len(), "{found:?}");
            for (warning, start) in found.iter().zip(expected) {
                assert!(warning.starts_with(start), "{warning}");
            }
        }
    }
}
