//! The logs of compose projects' removed containers, in `ROOT/log-archive-v2/NAMESPACE_PROJECT`.

use std::io;
use std::path::{Path, PathBuf};

use isopod_base::times::Timestamp;
use isopod_kube_pods::Container;
use isopod_kube_types::Meta;
use isopod_log_archive::{Archive, Block, Mask, Query, Source};
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;

use crate::agent::Agent;
use crate::config::log_path;
use crate::logs::{Reader, Selection, rotated};
use crate::node::PROJECT_LABEL;
use crate::worker::Worker;

const DIRECTORY: &str = "log-archive-v2";
/// The directory of isopod 0.3.
const EARLIER_DIRECTORY: &str = "log-archive-v1";
/// The end of a log that is sure to be stored. By default its last two files are smaller.
const TEXT_BYTES_MAX: usize = 24 << 20;
const WORKLOAD_LABEL: &str = "isopod.io/workload";

/// Stores the log of a container, if its pod is one of a project's services. A failure does not
/// keep the container from being removed.
pub(crate) async fn store(worker: &Worker, container: &Container) {
    let pod = worker.pod();
    let (Some(project), Some(service)) = (pod.label(PROJECT_LABEL), pod.label(WORKLOAD_LABEL))
    else {
        return;
    };

    // Just after a rotation, most of the last lines are in the previous file.
    let path = worker.log_directory.join(log_path(&container.name, container.attempt));
    let mut text = Vec::new();
    for path in rotated(&path).pop().into_iter().chain([path]) {
        append(&mut text, path).await;
    }

    let source = Source {
        service: service.to_owned(),
        container: pod.name().to_owned(),
        ..Source::default()
    };
    let root = worker.agent.options.root_directory.clone();
    let archive = archive(&root, &directory_name(pod.namespace(), project));
    let stored = spawn_blocking(move || {
        // The node has no stored variables. A search masks them.
        let store = |block: &Block| archive.append(block, &Mask::default(), Timestamp::now());
        let mut block = Block::new(source.clone());
        for line in text.split(|byte| *byte == b'\n') {
            block.push_labeled(line);
            if block.is_full() {
                store(&std::mem::replace(&mut block, Block::new(source.clone())))?;
            }
        }
        store(&block).and(tidy(&root))
    });
    if let Err(error) = stored.await.map_err(io::Error::other).flatten() {
        tracing::warn!("cannot keep the log of a removed container: {error}");
    }
}

/// Returns a project's stored logs.
pub(crate) async fn read(
    agent: &Agent,
    namespace: &str,
    project: &str,
    since: Option<Timestamp>,
    until: Option<Timestamp>,
) -> io::Result<Vec<u8>> {
    let archive = archive(&agent.options.root_directory, &directory_name(namespace, project));
    spawn_blocking(move || archive.read(&Query { since, until, ..Query::default() })).await?
}

/// A namespace has no `_`, so no two projects share a directory.
fn directory_name(namespace: &str, project: &str) -> String {
    format!("{namespace}_{project}").replace('/', "_")
}

fn archive(root: &Path, name: &str) -> Archive {
    Archive::new(root.join(DIRECTORY).join(name), root.join(EARLIER_DIRECTORY).join(name))
}

/// Applies the limits to all projects, also to those that have left this node.
fn tidy(root: &Path) -> io::Result<()> {
    let limited = isopod_log_archive::tidy(&root.join(DIRECTORY));
    for entry in root.join(EARLIER_DIRECTORY).read_dir().into_iter().flatten() {
        archive(root, &entry?.file_name().to_string_lossy()).expire_earlier(Timestamp::now())?;
    }
    limited
}

async fn append(text: &mut Vec<u8>, path: PathBuf) {
    let stream = Some("labeled".to_owned());
    let selection = Selection { timestamps: true, stream, ..Selection::default() };
    let Ok(reader) = Reader::open(path, selection).await else { return };

    let (sender, mut chunks) = mpsc::channel(1);
    let send = async move { reader.send(&sender, || false).await.ok() };
    let receive = async {
        while let Some(chunk) = chunks.recv().await {
            text.extend_from_slice(&chunk);
            if text.len() > 2 * TEXT_BYTES_MAX {
                text.drain(..text.len() - TEXT_BYTES_MAX);
            }
        }
    };
    tokio::join!(send, receive);
}
