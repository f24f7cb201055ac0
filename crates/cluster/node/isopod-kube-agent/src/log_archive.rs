//! The logs of compose projects' removed containers, in `ROOT/log-archive-v1/NAMESPACE_PROJECT`.

use std::io;
use std::path::PathBuf;

use isopod_base::times::Timestamp;
use isopod_kube_pods::Container;
use isopod_kube_types::Meta;
use isopod_log_archive::{Archive, Log};
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;

use crate::agent::Agent;
use crate::config::log_path;
use crate::logs::{Reader, Selection, rotated};
use crate::node::PROJECT_LABEL;
use crate::worker::Worker;

const DIRECTORY: &str = "log-archive-v1";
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
    let mut log = Log::new(service, pod.name());
    for path in rotated(&path).pop().into_iter().chain([path]) {
        append(&mut log, path).await;
    }

    let root = worker.agent.options.root_directory.join(DIRECTORY);
    let archive = archive(&worker.agent, pod.namespace(), project);
    let stored = spawn_blocking(move || {
        archive.store(log, Timestamp::now())?;
        // Nothing else expires the logs of a project that has left this node.
        for entry in root.read_dir().into_iter().flatten() {
            Archive::at(entry?.path()).trim(Timestamp::now())?;
        }
        Ok(())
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
) -> io::Result<Vec<u8>> {
    let archive = archive(agent, namespace, project);
    spawn_blocking(move || archive.read(since, Timestamp::now())).await?
}

/// A namespace has no `_`, so no two projects share a directory.
fn archive(agent: &Agent, namespace: &str, project: &str) -> Archive {
    let name = format!("{namespace}_{project}").replace('/', "_");
    Archive::at(agent.options.root_directory.join(DIRECTORY).join(name))
}

async fn append(log: &mut Log, path: PathBuf) {
    let stream = Some("labeled".to_owned());
    let selection = Selection { timestamps: true, stream, ..Selection::default() };
    let Ok(reader) = Reader::open(path, selection).await else { return };

    let (sender, mut chunks) = mpsc::channel(1);
    let send = async move { reader.send(&sender, || false).await.ok() };
    let receive = async {
        while let Some(chunk) = chunks.recv().await {
            log.extend(&chunk);
        }
    };
    tokio::join!(send, receive);
}
