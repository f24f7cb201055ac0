//! The logs of compose projects' containers, in `ROOT/log-archive-v2/NAMESPACE_PROJECT`.

use std::io;
use std::path::{Path, PathBuf};

use isopod_base::times::Timestamp;
use isopod_kube_pods::Pod;
use isopod_kube_types::Meta;
use isopod_log_archive::{Archive, Block, Mask, Matches, Query, Source, header};
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;

use crate::agent::Agent;
use crate::config::log_path;
use crate::logs::{Reader, Selection};
use crate::node::PROJECT_LABEL;
use crate::worker::Worker;

const DIRECTORY: &str = "log-archive-v2";
/// The directory of isopod 0.3.
const EARLIER_DIRECTORY: &str = "log-archive-v1";
/// The end of a log that is sure to be stored. By default a file is smaller.
const TEXT_BYTES_MAX: usize = 24 << 20;
pub(crate) const WORKLOAD_LABEL: &str = "isopod.io/workload";

/// Returns the project of a pod that is one of its services, and the name of that service's objects.
pub(crate) fn owner_of(pod: &Pod) -> Option<(&str, &str)> {
    pod.label(PROJECT_LABEL).zip(pod.label(WORKLOAD_LABEL))
}

/// Stores a file of a container's log that is complete: it was rotated, or its container is gone. A
/// failure holds up neither.
pub(crate) async fn store(worker: &Worker, path: PathBuf) {
    let pod = worker.pod();
    let Some((project, service)) = owner_of(&pod) else { return };
    let text = labeled_lines(path, None).await;

    let source = Source {
        service: service.to_owned(),
        container: pod.name().to_owned(),
        ..Source::default()
    };
    let root = worker.agent.options.root_directory.clone();
    let archive = archive(&root, &directory_name(pod.namespace(), project));
    let stored = spawn_blocking(move || {
        // A node may read only its own pods' values, so the server masks what it is sent.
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
        tracing::warn!("cannot keep a container's log: {error}");
    }
}

/// Returns the lines of a project that a query matches, as text for [`isopod_log_archive::parse`]. They
/// are the stored ones from `stored_since` on, those from its time on this machine's engine, and with
/// `has_present` those that are still in its containers' own files.
pub(crate) async fn read(
    agent: &Agent,
    (namespace, project): (&str, &str),
    query: Query,
    stored_since: Option<Timestamp>,
    has_present: bool,
) -> io::Result<Vec<u8>> {
    let mut text = Vec::new();
    for worker in agent.all_workers().into_iter().filter(|_| has_present) {
        let pod = worker.pod();
        let Some((_, service)) = owner_of(&pod).filter(|(it, _)| *it == project) else { continue };
        if pod.namespace() != namespace || !query.has_service(service) {
            continue;
        }
        // The run that has crashed last is among them.
        for container in worker.observation().containers {
            let path = worker.log_directory.join(log_path(&container.name, container.attempt));
            let lines = labeled_lines(path, query.since).await;
            let (header, query) = (header(service, pod.name()), query.clone());
            let search = spawn_blocking(move || {
                let mut matches = Matches::default();
                let added =
                    matches.add_text(&[header.as_bytes(), &lines].concat(), |_| None, &query);
                added.map(|()| matches.finish(&query)).map_err(io::Error::other)
            });
            search.await??.write_text(service, &mut text)?;
        }
    }

    let own = archive(&agent.options.root_directory, &directory_name(namespace, project));
    let data_root = agent.options.engine_data_root.clone();
    let (namespace, project) = (namespace.to_owned(), project.to_owned());
    spawn_blocking(move || {
        text.extend(own.read(&Query { since: query.since.max(stored_since), ..query.clone() })?);
        if let Some(data_root) = data_root
            && isopod_timeline::transfer::is_on_cluster(&data_root, &namespace, &project)?
        {
            // An earlier move has copied the pods' lines from before `stored_since` there.
            text.extend(Archive::on_engine(&data_root, &project).read(&query)?);
        }
        Ok(text)
    })
    .await?
}

/// Returns a part of a project's archive for a move, or nothing after the last.
pub(crate) async fn export(
    agent: &Agent,
    (namespace, project): (&str, &str),
    index: usize,
) -> io::Result<Vec<u8>> {
    let archive = archive(&agent.options.root_directory, &directory_name(namespace, project));
    spawn_blocking(move || archive.export(index)?.next().unwrap_or(Ok(Vec::new()))).await?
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

async fn labeled_lines(path: PathBuf, since: Option<Timestamp>) -> Vec<u8> {
    let mut text = Vec::new();
    let stream = Some("labeled".to_owned());
    let selection = Selection { timestamps: true, stream, since, ..Selection::default() };
    let Ok(reader) = Reader::open(path, selection).await else { return text };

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
    text
}
