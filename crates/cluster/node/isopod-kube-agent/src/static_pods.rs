//! Pods from manifest files on the node, and their mirror pods in the API.

mod manifest;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use isopod_base::lock;
use isopod_kube_client::Resource;
use isopod_kube_pods::Pod;
use isopod_kube_types::core::{self, EventType, Node};
use isopod_kube_types::meta::OwnerReference;
use isopod_kube_types::{Json, Meta};

use crate::agent::Agent;
use crate::directory_watch::DirectoryWatch;
use crate::worker::span_of;
use crate::{api, describe, node};

const RESCAN_INTERVAL: Duration = Duration::from_secs(20);
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// The time after the agent's start for which an unreadable manifest holds back all static pods.
const READ_PATIENCE: Duration = Duration::from_secs(10);
/// The time for a file to be written completely after its first change.
const SETTLE_PAUSE: Duration = Duration::from_millis(100);
/// The limit on writing mirror pods, which holds up the dispatcher.
const MIRROR_TIMEOUT: Duration = Duration::from_secs(2);

/// The state of the manifest files.
#[derive(Default)]
struct Manifests {
    /// The last good pod of each file.
    pods: BTreeMap<PathBuf, Pod>,
    /// The current warning about each file, which is not repeated.
    warnings: HashMap<PathBuf, Warning>,
}

/// An Event about a manifest.
#[derive(PartialEq)]
struct Warning {
    reason: &'static str,
    message: String,
}

/// Reads the manifests at start and after each change. A broken file keeps its last good pod,
/// and a directory that cannot be listed keeps them all.
///
/// Nothing is published before the first listing has succeeded. An empty list would make the
/// dispatcher remove the static pods of the previous agent, with their data. For the same reason
/// the first list waits for a manifest that cannot be read. That wait ends after [`READ_PATIENCE`],
/// so that a single file cannot keep the other static pods from starting.
pub(crate) async fn follow(agent: Arc<Agent>) {
    let publish = |pods| {
        *lock(&agent.static_pods) = Some(pods);
        agent.pods_changed.notify_one();
    };
    let Some(directory) = &agent.options.static_pod_directory else { return publish(Vec::new()) };

    let started = Instant::now();
    let mut manifests = Manifests::default();
    let mut has_published = false;
    let mut has_failed = false;
    loop {
        // The directory is only a convenience: while it is missing, there are no static pods.
        std::fs::create_dir_all(directory).ok();
        let watch = DirectoryWatch::new(directory);
        let files = match visible_files(directory) {
            Ok(files) => files,
            Err(error) => {
                if !has_failed {
                    let path = directory.display();
                    tracing::warn!(%error, "cannot list the static pods in {path}");
                }
                has_failed = true;
                tokio::time::sleep(RETRY_PAUSE).await;
                continue;
            }
        };
        has_failed = false;

        let may_wait = !has_published && started.elapsed() < READ_PATIENCE;
        if may_wait && files.iter().any(|path| manifest::is_unreadable(path)) {
            tokio::time::sleep(RETRY_PAUSE).await;
            continue;
        }
        manifests.update(&agent, &files);
        publish(manifests.unique_pods());
        has_published = true;

        watch.changed(RESCAN_INTERVAL).await;
        tokio::time::sleep(SETTLE_PAUSE).await;
    }
}

impl Manifests {
    /// Reads `files`, forgets all others, and reports each warning that is new.
    fn update(&mut self, agent: &Agent, files: &[PathBuf]) {
        self.pods.retain(|path, _| files.contains(path));
        let earlier = std::mem::take(&mut self.warnings);
        for path in files {
            let Some(warning) = load(path, &agent.options.node_name, &mut self.pods) else {
                continue;
            };
            if earlier.get(path) != Some(&warning) {
                tracing::warn!("{}", warning.message);
                agent.node_event(EventType::Warning, warning.reason, &warning.message);
            }
            self.warnings.insert(path.clone(), warning);
        }
    }

    /// Returns the pods. Of several files with one pod name, such as an editor's backup, the first
    /// by file name counts.
    fn unique_pods(&self) -> Vec<Pod> {
        let mut names = HashSet::new();
        self.pods.values().filter(|pod| names.insert(pod.key())).cloned().collect()
    }
}

fn visible_files(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let is_missing =
        |error: &io::Error| matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory);
    let entries = match std::fs::read_dir(directory) {
        Err(error) if is_missing(&error) => return Ok(Vec::new()),
        entries => entries?,
    };

    let mut files = Vec::new();
    for entry in entries {
        let entry = entry?;
        let is_hidden = entry.file_name().as_encoded_bytes().starts_with(b".");
        let may_be_file = match entry.path().metadata() {
            Ok(metadata) => metadata.is_file(),
            Err(error) => !is_missing(&error),
        };
        if may_be_file && !is_hidden {
            files.push(entry.path());
        }
    }
    files.sort();
    Ok(files)
}

/// Adds a file's pod, and returns a warning if the file is unusable or has unknown fields.
fn load(path: &Path, node_name: &str, pods: &mut BTreeMap<PathBuf, Pod>) -> Option<Warning> {
    let file = path.display();
    match manifest::read(path, node_name) {
        Ok(manifest::Manifest { pod, unknown_fields }) => {
            pods.insert(path.to_owned(), pod);
            if unknown_fields.is_empty() {
                return None;
            }
            let fields = unknown_fields.join(", ");
            let message = format!("The static pod in {file} runs without: {fields}");
            Some(Warning { reason: "IgnoredFields", message })
        }
        Err(error) => {
            let message =
                format!("Cannot use the static pod manifest {file}: {}", describe(&error));
            Some(Warning { reason: "InvalidStaticPod", message })
        }
    }
}

/// Creates a mirror pod for each static pod, and deletes those that are outdated or terminating.
pub(crate) async fn mirror(agent: &Agent) {
    let pods = lock(&agent.static_pods).clone().unwrap_or_default();
    let write = async {
        for mirror in agent.pods.list() {
            let Some(uid) = mirror.annotation(Pod::MIRROR_ANNOTATION) else { continue };
            if mirror.is_terminating() || pods.iter().all(|pod| pod.uid() != uid) {
                // The next round tries again.
                api::delete_pod(&agent.client, &mirror.key(), mirror.uid()).await.ok();
            }
        }

        let Some(node) = agent.node() else { return };
        for pod in pods.iter().filter(|pod| agent.pods.get(&pod.key()).is_none()) {
            let mirror = mirror_of(pod, &node).to_json();
            if let Err(error) = agent.client.create(&Resource::PODS, &mirror).await
                && api::is_refusal(&error)
            {
                tracing::warn!(parent: span_of(pod), "cannot create the mirror pod: {error}");
            }
        }
    };
    if tokio::time::timeout(MIRROR_TIMEOUT, write).await.is_err() {
        tracing::debug!("the API has not answered about the mirror pods");
    }
}

fn mirror_of(pod: &Pod, node: &Node) -> core::Pod {
    let mut mirror = pod.object().clone();
    let metadata = &mut mirror.metadata;
    metadata.annotations.insert(Pod::MIRROR_ANNOTATION, std::mem::take(&mut metadata.uid));
    metadata.owner_references =
        vec![OwnerReference { controller: Some(true), ..node::owner_reference(node) }];
    mirror
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_manifest_that_cannot_be_read_does_not_count_as_deleted() {
        let directory = tempfile::tempdir().unwrap();
        let unreadable = directory.path().join("loop");
        std::os::unix::fs::symlink(&unreadable, &unreadable).unwrap();

        assert!(manifest::is_unreadable(&unreadable));
        assert!(!manifest::is_unreadable(&directory.path().join("missing")));
        assert!(visible_files(&unreadable).is_err());
        assert_eq!(visible_files(directory.path()).unwrap(), [unreadable]);
        assert!(visible_files(&directory.path().join("missing")).unwrap().is_empty());
    }
}
