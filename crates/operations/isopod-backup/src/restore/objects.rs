//! The saved objects of namespaces, made fit for a cluster that has never seen them.
//!
//! The objects are of any kind, so they stay JSON.

use std::collections::BTreeSet;

use anyhow::Result;
use isopod_kube_client::Object;
use isopod_restic::Reader;
use serde::Deserialize;
use serde_json::Value;

use super::Session;
use super::selection::Selection;
use crate::manifest::namespace_path;

/// Kinds that their controllers create again. Others come back without their owners, because an
/// operator would fill a new Secret with a password that the restored data does not know.
const DERIVED_KINDS: [&str; 5] =
    ["ControllerRevision", "EndpointSlice", "Job", "Pod", "ReplicaSet"];
/// The order of creation. Kinds that are not listed follow, and pods come last.
const FIRST_KINDS: [&str; 7] = [
    "Namespace",
    "LimitRange",
    "ServiceAccount",
    "Secret",
    "ConfigMap",
    "PersistentVolumeClaim",
    "NetworkPolicy",
];
const SERVER_FIELDS: [&str; 7] = [
    "/status",
    "/metadata/creationTimestamp",
    "/metadata/generation",
    "/metadata/managedFields",
    "/metadata/ownerReferences",
    "/metadata/resourceVersion",
    "/metadata/uid",
];

#[derive(Deserialize)]
struct List {
    items: Vec<Value>,
}

/// Returns a namespace's objects as they were saved.
pub(crate) fn saved(reader: &Reader<'_>, namespace: &str) -> Result<Vec<Value>> {
    let list: List = serde_json::from_slice(&reader.read(&namespace_path(namespace))?)?;
    Ok(list.items)
}

/// Returns the selected objects, ready to create and in the order for that.
pub(super) fn selected(session: &Session<'_>, selection: &Selection) -> Result<Vec<Value>> {
    let mut objects = Vec::new();
    for namespace in session.manifest.cluster.iter().flat_map(|cluster| &cluster.namespaces) {
        let is_whole = selection.namespaces.contains(namespace);
        if !is_whole && !selection.claims.iter().any(|(it, _)| it == namespace) {
            continue;
        }

        let all = saved(session.reader, namespace)?;
        let is_selected = |object: &Value| match kind(object) {
            "Namespace" => true,
            "PersistentVolumeClaim" => selection.includes_claim(namespace, object.name()),
            _ => is_whole,
        };
        objects.extend(prepare_all(all.into_iter().filter(is_selected).collect()));
    }
    Ok(objects)
}

/// Returns the images that the selected objects name, as the engine lists them.
pub(super) fn images(session: &Session<'_>, selection: &Selection) -> Result<BTreeSet<String>> {
    let mut images = BTreeSet::new();
    selected(session, selection)?.iter().for_each(|object| collect_images(object, &mut images));

    // An agent's backup has no objects.
    let by_namespace = session.manifest.cluster.iter().flat_map(|cluster| &cluster.pod_images);
    for (_, references) in by_namespace.filter(|(name, _)| selection.namespaces.contains(name)) {
        images.extend(references.iter().flat_map(|reference| engine_names(reference)));
    }
    Ok(images)
}

/// Returns the names under which a backup may have the image of a pod's reference.
pub(crate) fn engine_names(reference: &str) -> [String; 2] {
    let name = reference.trim_start_matches("docker.io/").trim_start_matches("library/");
    let Some((tagged, digest)) = name.split_once('@') else {
        return [name.to_owned(), format!("{name}:latest")];
    };

    // A pinned image is saved by its tag while it has that, and otherwise by its digest.
    let untagged = tagged.rsplit_once(':').filter(|(_, tag)| !tag.contains('/'));
    let repository = untagged.map_or(tagged, |(repository, _)| repository);
    [tagged.to_owned(), format!("{repository}@{digest}")]
}

/// Adds the engine's names of all images that an object refers to, at any depth.
pub(super) fn collect_images(value: &Value, images: &mut BTreeSet<String>) {
    // An image volume has `image.reference`, and a container has `image`.
    let reference = value.pointer("/image/reference").or(value.get("image"));
    if let Some(image) = reference.and_then(Value::as_str) {
        images.extend(engine_names(image));
    }
    let fields = value.as_object().into_iter().flat_map(|object| object.values());
    fields.chain(value.as_array().into_iter().flatten()).for_each(|it| collect_images(it, images));
}

pub(super) fn kind(object: &Value) -> &str {
    text(object, "/kind")
}

pub(super) fn text<'a>(object: &'a Value, pointer: &str) -> &'a str {
    object.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
}

/// Drops the objects that must not be created, prepares the others, and sorts them for creation.
pub(super) fn prepare_all(mut objects: Vec<Value>) -> Vec<Value> {
    let has_selector =
        |it: &&Value| kind(it) == "Service" && it.pointer("/spec/selector").is_some();
    let selecting: BTreeSet<_> =
        objects.iter().filter(has_selector).map(|it| it.name().to_owned()).collect();
    objects.retain(|object| {
        let is_derived = kind(object) == "Endpoints" && selecting.contains(object.name());
        !is_derived && !is_left_out(object)
    });

    objects.iter_mut().for_each(prepare);
    objects.sort_by_key(|object| {
        let rank = FIRST_KINDS.iter().position(|first| *first == kind(object));
        let is_pod = kind(object) == "Pod";
        (is_pod, rank.unwrap_or(FIRST_KINDS.len()))
    });
    objects
}

fn is_left_out(object: &Value) -> bool {
    let list = |pointer| object.pointer(pointer).and_then(Value::as_array).into_iter().flatten();
    let is_controlled = list("/metadata/ownerReferences")
        .any(|owner| owner.get("controller") == Some(&true.into()));
    let has_ended = |condition: &Value| {
        ["Complete", "Failed"].contains(&text(condition, "/type"))
            && text(condition, "/status") == "True"
    };

    object.is_terminating()
        || match kind(object) {
            kind if is_controlled && DERIVED_KINDS.contains(&kind) => true,
            // A migration that has run must not run again.
            "Job" => list("/status/conditions").any(has_ended),
            "Pod" => ["Succeeded", "Failed"].contains(&text(object, "/status/phase")),
            "ConfigMap" => object.name() == "kube-root-ca.crt",
            "Lease" => true,
            _ => false,
        }
}

/// Removes what the old cluster assigned.
pub(super) fn prepare(object: &mut Value) {
    let assigned: &[&str] = match kind(object) {
        "Service" if text(object, "/spec/clusterIP") != "None" => {
            &["/spec/clusterIP", "/spec/clusterIPs"]
        }
        "Pod" => &["/spec/nodeName", "/spec/priority", "/spec/ephemeralContainers"],
        "Job" if object.pointer("/spec/manualSelector") != Some(&true.into()) => &[
            "/spec/selector",
            "/spec/template/metadata/labels/controller-uid",
            "/spec/template/metadata/labels/batch.kubernetes.io~1controller-uid",
        ],
        "Secret" if text(object, "/type") == "kubernetes.io/service-account-token" => {
            &["/data", "/metadata/annotations/kubernetes.io~1service-account.uid"]
        }
        // The claim keeps its `volumeName`, so it waits for its data and never gets an empty volume.
        "PersistentVolumeClaim" => &[
            "/metadata/annotations/pv.kubernetes.io~1bind-completed",
            "/metadata/annotations/pv.kubernetes.io~1bound-by-controller",
            "/metadata/annotations/volume.kubernetes.io~1selected-node",
        ],
        "PersistentVolume" => &[
            "/metadata/annotations/pv.kubernetes.io~1bound-by-controller",
            "/metadata/deletionGracePeriodSeconds",
            "/metadata/deletionTimestamp",
            "/spec/claimRef/resourceVersion",
            "/spec/claimRef/uid",
        ],
        _ => &[],
    };

    for pointer in SERVER_FIELDS.iter().chain(assigned) {
        let (parent, key) = pointer.rsplit_once('/').expect("a pointer starts with a slash");
        if let Some(parent) = object.pointer_mut(parent).and_then(Value::as_object_mut) {
            parent.remove(&key.replace("~1", "/"));
        }
    }
    isopod_kube_client::unmerge_label_keys(object);
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn objects_lose_what_the_old_cluster_assigned() {
        let owned = json!({"name": "x", "uid": "1", "ownerReferences": [{"controller": true}]});
        let named = |name| json!({"name": name});
        let saved = vec![
            json!({"kind": "Pod", "metadata": named("bare"), "spec": {"nodeName": "a"}, "status": {"phase": "Running"}}),
            json!({"kind": "Pod", "metadata": owned}),
            json!({"kind": "Job", "metadata": named("done"), "status": {"conditions": [{"type": "Complete", "status": "True"}]}}),
            json!({"kind": "Service", "metadata": named("web"), "spec": {"clusterIP": "10.0.0.1", "selector": {}}}),
            json!({"kind": "Service", "metadata": named("db"), "spec": {"clusterIP": "None"}}),
            json!({"kind": "Endpoints", "metadata": named("web")}),
            json!({"kind": "Endpoints", "metadata": named("db")}),
            json!({"kind": "PersistentVolumeClaim", "spec": {"volumeName": "v"},
                   "metadata": {"annotations": {"pv.kubernetes.io/bind-completed": "yes"}}}),
            json!({"kind": "Secret", "metadata": owned, "data": {"password": "eA=="}}),
        ];

        assert_eq!(
            prepare_all(saved),
            [
                json!({"kind": "Secret", "metadata": named("x"), "data": {"password": "eA=="}}),
                json!({"kind": "PersistentVolumeClaim", "spec": {"volumeName": "v"}, "metadata": {"annotations": {}}}),
                json!({"kind": "Service", "metadata": named("web"), "spec": {"selector": {}}}),
                json!({"kind": "Service", "metadata": named("db"), "spec": {"clusterIP": "None"}}),
                json!({"kind": "Endpoints", "metadata": named("db")}),
                json!({"kind": "Pod", "metadata": named("bare"), "spec": {}}),
            ]
        );
    }

    #[test]
    fn pinned_images_and_those_of_volumes_are_found() {
        let pod = serde_json::json!({
            "containers": [{"image": "r.test:5000/db:17@sha256:aa"}],
            "volumes": [{"image": {"reference": "docker.io/library/fonts"}}],
        });
        let mut names = BTreeSet::new();
        collect_images(&pod, &mut names);
        assert_eq!(
            Vec::from_iter(names),
            ["fonts", "fonts:latest", "r.test:5000/db:17", "r.test:5000/db@sha256:aa"]
        );
    }
}
