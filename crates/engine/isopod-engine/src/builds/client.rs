//! Contexts that stay with the client. It sends the files that steps read and the engine lacks.

use super::BuildService;
use super::mirrors::{Lease, Origin};
use crate::background::blocking;
use crate::byte_stream::StreamReader;
use crate::error::{Error, Result};
use bytes::Bytes;
use isopod_build::{Contexts, Input, Op, PlatformBuild};
use isopod_dockerfile::transfer::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use tokio::sync::{mpsc, oneshot};

/// The pieces of content that may wait for the disk.
const PIECES: usize = 16;

/// The way to a client's directories.
#[derive(Clone, Debug)]
pub struct ClientContexts {
    /// The named contexts that it has besides the main one.
    pub names: Vec<String>,
    /// Identifies the client and its directory. Only builds with the same key share files.
    pub key: String,
    /// Takes one transfer after the other. It is closed after the last.
    pub transfers: mpsc::Sender<ContextTransfer>,
}

/// The transfer of one context. The front end serves its channels in order.
#[derive(Debug)]
pub struct ContextTransfer {
    /// The named context, or none for the main one.
    pub name: Option<String>,
    /// The paths and patterns that steps read, whose symbolic links are to be followed. None means
    /// all files.
    pub paths: Vec<String>,
    /// Takes the files at those paths, and the directories above them.
    pub listing: oneshot::Sender<io::Result<Vec<Entry>>>,
    /// Gives the ascending positions of the regular files whose content is needed.
    pub needed: oneshot::Receiver<Vec<usize>>,
    /// Takes the content of those files, one after the other.
    pub content: mpsc::Sender<io::Result<Bytes>>,
}

impl ClientContexts {
    /// Receives the contexts that the plans read, and puts their directories into `contexts`. They
    /// stay as they are until the leases are dropped.
    pub(super) async fn receive(
        self,
        service: &BuildService,
        builds: &[PlatformBuild],
        contexts: &mut Contexts,
    ) -> Result<Vec<Lease>> {
        let mut leases = Vec::new();
        for (name, paths) in read_paths(builds) {
            if name.as_ref().is_some_and(|name| !self.names.contains(name)) {
                continue;
            }

            let received = self
                .receive_one(service, Origin { key: self.key.clone(), name: name.clone(), paths });
            let lease = received.await.map_err(|error| {
                let context = name
                    .as_ref()
                    .map_or("the build context".into(), |name| format!("context {name}"));
                Error::invalid(format_args!("cannot transfer {context}")).because(error)
            })?;
            match name {
                Some(name) => _ = contexts.named.insert(name, lease.path().to_owned()),
                None => contexts.main = Some(lease.path().to_owned()),
            }
            leases.push(lease);
        }
        Ok(leases)
    }

    async fn receive_one(&self, service: &BuildService, origin: Origin) -> io::Result<Lease> {
        let gone = || io::Error::other("the client has left");
        let (listing, entries) = oneshot::channel();
        let (request, needed) = oneshot::channel();
        let (content, pieces) = mpsc::channel(PIECES);
        let Origin { name, paths, .. } = origin.clone();
        let transfer = ContextTransfer { name, paths, listing, needed, content };
        self.transfers.send(transfer).await.map_err(|_| gone())?;
        let entries = entries.await.map_err(|_| gone())??;

        let mirrors = Arc::clone(&service.storage.mirrors);
        let received = blocking(move || {
            Ok(mirrors.update(origin, &entries, |needed| {
                tracing::debug!(
                    listed = entries.len(),
                    needed = needed.len(),
                    "receiving a build context"
                );
                // If the client has left, the content ends too early.
                let _ = request.send(needed);
                StreamReader::new(pieces)
            }))
        });
        received.await.map_err(io::Error::other)?
    }
}

/// Returns the paths that steps read, by context. A context that is read whole has none.
fn read_paths(builds: &[PlatformBuild]) -> BTreeMap<Option<String>, Vec<String>> {
    let mut read: BTreeMap<Option<String>, BTreeSet<String>> = BTreeMap::new();
    let mut add = |input: &Option<Input>, source: &str| {
        if let Some(Input::Context(name)) = input {
            let path = isopod_base::path::resolve("/", source);
            read.entry(name.clone()).or_default().insert(path.trim_matches('/').to_owned());
        }
    };
    for step in builds.iter().flat_map(|build| &build.plan.steps) {
        match &step.op {
            Op::Copy(copy) => copy.sources.iter().for_each(|source| add(&copy.from, source)),
            Op::Run(run) => run.mounts.iter().for_each(|(mount, input)| add(input, &mount.source)),
            Op::From | Op::Config | Op::Workdir { .. } => {}
        }
    }

    let list = |paths: BTreeSet<String>| {
        if paths.contains("") { Vec::new() } else { Vec::from_iter(paths) }
    };
    read.into_iter().map(|(name, paths)| (name, list(paths))).collect()
}
