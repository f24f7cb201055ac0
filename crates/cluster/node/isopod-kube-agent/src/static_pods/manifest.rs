//! Turns a manifest file into a pod, as the API server would: defaulted and validated.

use std::io::ErrorKind;
use std::path::Path;

use isopod_base::Digest;
use isopod_kube_pods::{Pod, environment_sources};
use isopod_kube_types::core::{self, PodStatus, TaintEffect, Toleration, TolerationOperator};
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Json, Kind, PartialObject, decode_lossy};
use serde_json::Value;

const MANIFEST_MAX_BYTES: u64 = 3 << 20;
const HASH_ANNOTATION: &str = "kubernetes.io/config.hash";

#[derive(Debug)]
pub(super) struct Manifest {
    pub(super) pod: Pod,
    /// The paths of the fields that Kubernetes does not have, which are likely misspelt.
    pub(super) unknown_fields: Vec<String>,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error(transparent)]
    Read(#[from] std::io::Error),
    #[error("the file is larger than 3 MiB")]
    TooLarge,
    #[error(transparent)]
    Yaml(#[from] isopod_yaml::Error),
    #[error("a manifest must hold exactly one Pod")]
    NotOneDocument,
    #[error("a manifest must have apiVersion v1 and kind Pod")]
    NotAPod,
    #[error(transparent)]
    Schema(#[from] isopod_kube_schema::DecodeError),
    #[error(transparent)]
    Decode(#[from] isopod_kube_types::DecodeError),
    #[error("metadata.name is required")]
    NoName,
    #[error("{0}")]
    Invalid(Box<isopod_kube_schema::FieldError>),
    #[error("a static pod cannot refer to other API objects")]
    RefersToObjects,
}

pub(super) fn read(path: &Path, node_name: &str) -> Result<Manifest, Error> {
    parse(&read_text(path)?, node_name)
}

/// Returns whether an IO error hides the content of a file that exists.
pub(super) fn is_unreadable(path: &Path) -> bool {
    let Err(Error::Read(error)) = read_text(path) else { return false };
    // `InvalidData` means that the content was read, and is not UTF-8.
    !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::InvalidData)
}

fn read_text(path: &Path) -> Result<String, Error> {
    if std::fs::metadata(path)?.len() > MANIFEST_MAX_BYTES {
        return Err(Error::TooLarge);
    }
    Ok(isopod_base::text::read(path)?)
}

fn parse(text: &str, node_name: &str) -> Result<Manifest, Error> {
    let pods = isopod_kube_kinds::Resource::find("", "v1", "pods").expect("pods are built in");
    let mut json = only_pod(text)?;
    let unknown_fields = isopod_kube_schema::normalize(pods.message(), &mut json)?;

    // The UID is a hash of the JSON before any type has touched it. With another spelling of a
    // single quantity, an upgrade would replace the pod.
    let uid = Digest::sha256(format!("{node_name} {json}").as_bytes()).hex()[..32].to_owned();
    let mut json = bind(core::Pod::from_json(&json)?, node_name, uid)?.to_json();
    pods.set_defaults(&mut json);
    pods.default_pod_resources(&mut json);

    let mut pod = core::Pod::from_json(&json)?;
    pod.status.qos_class = Some(isopod_kube_kinds::qos_class(&pod.spec.to_json()).into());
    if let Some(error) = pods.validate("", &pod.to_json(), None).into_iter().next() {
        return Err(Error::Invalid(Box::new(error)));
    }

    let pod = Pod::from(pod);
    if refers_to_objects(&pod) {
        return Err(Error::RefersToObjects);
    }
    Ok(Manifest { pod, unknown_fields })
}

fn only_pod(text: &str) -> Result<Value, Error> {
    let documents = isopod_yaml::parse_with(text, &isopod_yaml::Options::kubernetes())?;
    let mut documents = documents.iter().filter(|document| !document.is_null());
    let (Some(document), None) = (documents.next(), documents.next()) else {
        return Err(Error::NotOneDocument);
    };

    let json = document.to_json()?;
    let (head, _) = decode_lossy::<PartialObject>(&json);
    let is_pod = head.api_version == core::Pod::API_VERSION && head.kind == core::Pod::KIND;
    if is_pod { Ok(json) } else { Err(Error::NotAPod) }
}

/// Gives a pod its identity on this node, as the kubelet does.
fn bind(manifest: core::Pod, node_name: &str, uid: String) -> Result<core::Pod, Error> {
    let ObjectMeta { name, namespace, labels, mut annotations, .. } = manifest.metadata;
    if name.is_empty() {
        return Err(Error::NoName);
    }
    annotations.insert(Pod::SOURCE_ANNOTATION, "file");
    annotations.insert(HASH_ANNOTATION, &uid);
    let metadata = ObjectMeta {
        name: format!("{name}-{node_name}"),
        namespace: if namespace.is_empty() { "default".into() } else { namespace },
        labels,
        annotations,
        uid,
        ..ObjectMeta::default()
    };

    let mut spec = manifest.spec;
    spec.node_name = node_name.to_owned();
    // The pod goes on when its node is unreachable, so its mirror must not be evicted.
    spec.tolerations.push(Toleration {
        operator: Some(TolerationOperator::Exists),
        effect: Some(TaintEffect::NoExecute),
        ..Toleration::default()
    });
    Ok(core::Pod { metadata, spec, status: PodStatus::default(), ..core::Pod::default() })
}

/// A node may read the objects that its pods refer to, so a file on it must not name any.
fn refers_to_objects(pod: &Pod) -> bool {
    let spec = pod.spec();
    let is_local = |it: &core::Volume| {
        it.empty_dir.is_some()
            || it.host_path.is_some()
            || it.downward_api.is_some()
            || it.nfs.is_some()
            || it.image.is_some()
    };
    pod.containers().any(|(_, spec)| !environment_sources(spec).is_empty())
        || !spec.volumes.iter().all(is_local)
        || !spec.service_account_name.is_empty()
        || !spec.image_pull_secrets.is_empty()
}

#[cfg(test)]
mod tests {
    use isopod_kube_types::Meta;
    use isopod_kube_types::core::RestartPolicy;

    use super::*;

    const MANIFEST: &str = "apiVersion: v1\nkind: Pod\nmetadata: {name: web}\nspec:\n  containers: [{name: a, image: b}]\n";

    #[test]
    fn a_manifest_is_defaulted_and_identified_by_its_content() {
        let pod = parse(MANIFEST, "n1").unwrap().pod;
        assert_eq!(
            (pod.name(), pod.namespace(), pod.spec().restart_policy.clone()),
            ("web-n1", "default", Some(RestartPolicy::Always))
        );
        assert!(pod.is_static());
        assert_eq!(
            parse(&format!("# A comment.\n---\n{MANIFEST}"), "n1").unwrap().pod.uid(),
            pod.uid()
        );
        assert_ne!(
            parse(&MANIFEST.replace("image: b", "image: c"), "n1").unwrap().pod.uid(),
            pod.uid()
        );
    }

    /// Another UID would replace the pod. The expected one is from a node of release 50d14307.
    #[test]
    fn a_static_pods_uid_is_the_released_one() {
        let text = "apiVersion: v1\nkind: Pod\nmetadata: {name: web, labels: {app: web}}\nspec:\n  \
            containers: [{name: a, image: bb, command: [sleep, '9999'], \
            resources: {limits: {cpu: '1.500', memory: 1E9}}}]";
        assert_eq!(parse(text, "node").unwrap().pod.uid(), "6b1ea3b58e832f529b45c2f6e7dd5bac");
    }

    #[test]
    fn a_misspelt_field_is_reported() {
        let manifest = parse(&MANIFEST.replace("image: b", "image: b, comand: [c]"), "n1").unwrap();
        assert_eq!(manifest.unknown_fields, ["spec.containers[0].comand"]);
    }

    #[test]
    fn bad_manifests_are_refused() {
        for (text, expected) in [
            (String::new(), "exactly one Pod"),
            (format!("{MANIFEST}---\n{MANIFEST}"), "exactly one Pod"),
            ("- a".into(), "kind Pod"),
            (MANIFEST.replace("{name: web}", "{}"), "metadata.name"),
            (MANIFEST.replace("name: a", "name: ../a"), "spec.containers[0].name"),
            (MANIFEST.replace("{name: web}", "7"), "cannot unmarshal"),
            (
                format!("{MANIFEST}  volumes: [{{name: v, secret: {{secretName: s}}}}]"),
                "other API objects",
            ),
        ] {
            let error = crate::describe(&parse(&text, "n1").unwrap_err());
            assert!(error.contains(expected), "{text}: {error}");
        }
    }
}
