//! Pods from manifest files on the node, and their mirror pods in the API.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use isopod_base::Digest;
use isopod_kube_client::{Object, Resource};
use isopod_kube_pods::{Pod, environment_sources};
use serde_json::{Value, json};

use crate::agent::Agent;
use crate::directory_watch::DirectoryWatch;
use crate::{describe, lock, node};

const RESCAN_INTERVAL: Duration = Duration::from_secs(20);
/// The time for a file to be written completely after its first change.
const SETTLE_PAUSE: Duration = Duration::from_millis(100);
const MANIFEST_MAX_BYTES: u64 = 3 << 20;
/// The limit on writing mirror pods, which holds up the dispatcher.
const MIRROR_TIMEOUT: Duration = Duration::from_secs(2);

/// Reads the manifests at start and after each change. A broken file keeps its last good pod.
pub(crate) async fn follow(agent: Arc<Agent>) {
    let publish = |pods| {
        *lock(&agent.static_pods) = Some(pods);
        agent.pods_changed.notify_one();
    };
    let Some(directory) = &agent.options.static_pod_directory else { return publish(Vec::new()) };
    let (mut pods, mut errors) = (HashMap::<PathBuf, Pod>::new(), HashMap::new());
    loop {
        std::fs::create_dir_all(directory).ok();
        let watch = DirectoryWatch::new(directory);
        let entries = std::fs::read_dir(directory).into_iter().flatten().flatten();
        let visible =
            entries.filter(|entry| !entry.file_name().as_encoded_bytes().starts_with(b"."));
        let mut files: Vec<_> =
            visible.map(|entry| entry.path()).filter(|path| path.is_file()).collect();
        files.sort();
        pods.retain(|path, _| files.contains(path));
        for path in &files {
            match read(path, &agent.options.node_name) {
                Ok(pod) => drop((pods.insert(path.clone(), pod), errors.remove(path))),
                Err(error)
                    if errors.insert(path.clone(), error.clone()).as_ref() == Some(&error) => {}
                Err(error) => {
                    let message =
                        format!("Cannot use the static pod manifest {}: {error}", path.display());
                    tracing::warn!("{message}");
                    agent.node_event("Warning", "InvalidStaticPod", &message);
                }
            }
        }
        // Of several files with one pod name, such as an editor's backup, the first counts.
        let mut names = std::collections::HashSet::new();
        publish(
            files
                .iter()
                .filter_map(|path| pods.get(path))
                .filter(|pod| names.insert(pod.0.key()))
                .cloned()
                .collect(),
        );
        watch.changed(RESCAN_INTERVAL).await;
        tokio::time::sleep(SETTLE_PAUSE).await;
    }
}

fn read(path: &Path, node_name: &str) -> Result<Pod, String> {
    if std::fs::metadata(path).map_err(describe)?.len() > MANIFEST_MAX_BYTES {
        return Err("the file is larger than 3 MiB".into());
    }
    parse(&std::fs::read_to_string(path).map_err(describe)?, node_name)
}

/// Turns a manifest into a defaulted, validated pod whose UID depends on the content.
fn parse(text: &str, node_name: &str) -> Result<Pod, String> {
    let documents =
        isopod_yaml::parse_with(text, &isopod_yaml::Options::kubernetes()).map_err(describe)?;
    let mut documents = documents.iter().filter(|document| !document.is_null());
    let (Some(document), None) = (documents.next(), documents.next()) else {
        return Err("a manifest must hold exactly one Pod".into());
    };
    let mut pod = document.to_json().map_err(describe)?;
    let pods = isopod_kube_kinds::Resource::find("", "v1", "pods")
        .ok_or("pods are not a known resource")?;
    if pod["apiVersion"] != "v1" || pod["kind"] != "Pod" {
        return Err("a manifest must have apiVersion v1 and kind Pod".into());
    }
    isopod_kube_schema::normalize(pods.message(), &mut pod).map_err(describe)?;
    if pod.name().is_empty() {
        return Err("metadata.name is required".into());
    }
    let uid = Digest::sha256(format!("{node_name} {pod}").as_bytes()).hex()[..32].to_owned();
    let mut annotations = pod["metadata"]["annotations"].take();
    annotations[Pod::SOURCE_ANNOTATION] = "file".into();
    annotations["kubernetes.io/config.hash"] = uid.as_str().into();
    pod["metadata"] = json!({
        "name": format!("{}-{node_name}", pod.name()),
        "namespace": pod["metadata"]["namespace"].as_str().unwrap_or("default"),
        "labels": pod["metadata"]["labels"],
        "annotations": annotations,
        "uid": uid,
    });
    pod["spec"]["nodeName"] = node_name.into();
    let mut tolerations = pod["spec"]["tolerations"].items().to_vec();
    tolerations.push(json!({"operator": "Exists", "effect": "NoExecute"}));
    pod["spec"]["tolerations"] = tolerations.into();
    pods.set_defaults(&mut pod);
    pod["status"] = json!({"qosClass": isopod_kube_kinds::qos_class(&pod["spec"])});
    if let Some(error) = pods.validate("", &pod, None).first() {
        return Err(error.to_string());
    }
    let pod = Pod::from(pod);
    let is_local = |volume: &Value| {
        ["emptyDir", "hostPath", "downwardAPI", "nfs"].iter().any(|kind| volume[kind].is_object())
    };
    if pod.containers().any(|(_, spec)| !environment_sources(spec).is_empty())
        || !pod.spec()["volumes"].items().iter().all(is_local)
        || ["serviceAccountName", "imagePullSecrets"]
            .iter()
            .any(|field| !pod.spec()[field].is_null())
    {
        return Err("a static pod cannot refer to other API objects".into());
    }
    Ok(pod)
}

/// Creates a mirror pod for each static pod, and deletes those that are outdated or terminating.
pub(crate) async fn mirror(agent: &Agent) {
    let pods = lock(&agent.static_pods).clone().unwrap_or_default();
    let write = async {
        for mirror in agent.pods.list() {
            let Some(uid) = mirror.annotation(Pod::MIRROR_ANNOTATION) else { continue };
            if mirror.is_terminating() || pods.iter().all(|pod| pod.uid() != uid) {
                let options =
                    json!({"gracePeriodSeconds": 0, "preconditions": {"uid": mirror.uid()}});
                agent.client.delete(&Resource::PODS, &mirror.key(), &options).await.ok();
            }
        }
        let Some(node) = agent.node() else { return };
        for pod in pods.iter().filter(|pod| agent.pods.get(&pod.0.key()).is_none()) {
            let mut mirror = Value::clone(&pod.0);
            let mut owner = node::owner_reference(&node);
            owner["controller"] = true.into();
            mirror["metadata"]["annotations"][Pod::MIRROR_ANNOTATION] =
                mirror["metadata"]["uid"].take();
            mirror["metadata"]["ownerReferences"] = json!([owner]);
            match agent.client.create(&Resource::PODS, &mirror).await {
                Err(error) if error.code() != 0 && !error.is_conflict() => {
                    tracing::warn!(pod = %pod.0.key(), "cannot create the mirror pod: {error}");
                }
                _ => {}
            }
        }
    };
    tokio::time::timeout(MIRROR_TIMEOUT, write).await.ok();
}

#[cfg(test)]
mod tests {
    use super::*;

    const MANIFEST: &str = "apiVersion: v1\nkind: Pod\nmetadata: {name: web}\nspec:\n  containers: [{name: a, image: b}]\n";

    #[test]
    fn a_manifest_is_defaulted_and_identified_by_its_content() {
        let pod = parse(MANIFEST, "n1").unwrap();
        assert_eq!(
            (pod.name(), pod.namespace(), pod.spec()["restartPolicy"].text()),
            ("web-n1", "default", "Always")
        );
        assert!(pod.is_static());
        assert_eq!(
            parse(&format!("# A comment.\n---\n{MANIFEST}"), "n1").unwrap().uid(),
            pod.uid()
        );
        assert_ne!(
            parse(&MANIFEST.replace("image: b", "image: c"), "n1").unwrap().uid(),
            pod.uid()
        );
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
            let error = parse(&text, "n1").unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }
}
