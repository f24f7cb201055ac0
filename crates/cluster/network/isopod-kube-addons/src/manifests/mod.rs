//! Applies the manifests folder at the start and whenever a file in it changes.
//!
//! A ConfigMap in `kube-system` lists the objects of each file, so that one which is taken out of
//! its file can be deleted. Removing a whole file deletes nothing.

mod files;

use std::collections::{BTreeSet, HashMap};
use std::io;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use isopod_base::{Digest, chain};
use isopod_kube_client::{Client, Discovery, Key, Resource, WorkQueue};
use isopod_kube_network::decode;
use isopod_kube_types::core::ConfigMap;
use isopod_kube_types::meta::{DeletionPropagation, ObjectMeta};
use isopod_kube_types::{Json, Kind, Meta, PartialObject};
use rustix::fs::inotify::{self, CreateFlags, WatchFlags};
use tokio::io::unix::AsyncFd;
use tracing::Instrument;

use self::files::{Manifest, Rule};
use crate::context::{Context, Task, delete_options, register, settle, started_queue};
use crate::error;

const MANAGER: &str = "isopod-manifests";
/// The annotation that names the file which last applied an object.
const SOURCE: &str = "isopod.io/manifest";
/// Collects the events of one save.
const SETTLE: Duration = Duration::from_millis(200);
/// How long a file must stay unchanged before objects are deleted. It may be half written.
const PRUNE_DELAY: Duration = Duration::from_secs(2);
/// The key of an inventory that lists the objects.
const OBJECTS: &str = "objects";

type Result<T, E = ManifestError> = std::result::Result<T, E>;

/// The reason why a file is not fully applied.
#[derive(Debug, thiserror::Error)]
enum ManifestError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Api(#[from] isopod_kube_client::Error),
    #[error(transparent)]
    Yaml(#[from] isopod_yaml::Error),
    #[error("the list of its objects is malformed")]
    Inventory(#[source] serde_json::Error),
    #[error("the file is larger than 32 MiB")]
    TooLarge,
    #[error("line {line}: {rule}")]
    Invalid { line: usize, rule: Rule },
    #[error("the server has no kind {kind} in {api_version}")]
    UnknownKind { api_version: String, kind: String },
    #[error("the file changed while it was applied")]
    Changed,
    /// The failure of one file, or of one object in it.
    #[error("{place}")]
    In { place: String, source: Box<Self> },
}

/// The group, kind, namespace and name of an object.
type Reference = [String; 4];

struct Folder {
    context: Arc<Context>,
    client: Client,
    root: PathBuf,
    inotify: Arc<AsyncFd<OwnedFd>>,
    /// The digest of each file that is fully applied.
    applied: HashMap<String, Digest>,
}

/// A file whose objects have been applied.
struct Applied {
    file: String,
    digest: Digest,
    objects: BTreeSet<Reference>,
    /// The objects that the file had before and has no longer.
    obsolete: BTreeSet<Reference>,
}

pub(crate) async fn run(context: Arc<Context>) -> error::Result<()> {
    let Some(server) = &context.options.server else { return Ok(()) };
    let root = server.manifests.clone();
    let client = server.manifests_client.clone();

    let flags = CreateFlags::CLOEXEC | CreateFlags::NONBLOCK;
    let inotify = Arc::new(register(inotify::init(flags).map_err(io::Error::from)?)?);
    let queue = started_queue();
    let _watch = Task::spawn(watch(Arc::clone(&inotify), queue.clone()));

    let mut folder = Folder { context, client, root, inotify, applied: HashMap::new() };
    loop {
        queue.next().await;
        settle(&queue, &(), "apply the manifests folder", folder.reconcile().await);
    }
}

async fn watch(inotify: Arc<AsyncFd<OwnedFd>>, queue: WorkQueue<()>) {
    while let Ok(mut ready) = inotify.readable().await {
        tokio::time::sleep(SETTLE).await;
        ready.clear_ready();
        while rustix::io::read(inotify.get_ref(), &mut [0; 4096]).is_ok() {}
        queue.add(());
    }
}

impl Folder {
    async fn reconcile(&mut self) -> Result<()> {
        std::fs::create_dir_all(&self.root)?;
        let events = WatchFlags::CLOSE_WRITE
            | WatchFlags::MOVE
            | WatchFlags::CREATE
            | WatchFlags::DELETE
            | WatchFlags::DELETE_SELF;
        for directory in files::list(&self.root)?.directories {
            inotify::add_watch(self.inotify.get_ref(), directory, events)
                .map_err(io::Error::from)?;
        }

        // Listed again, since a file may have come before its directory was watched.
        let files = files::list(&self.root)?.files;
        self.applied.retain(|file, _| files.contains(file));

        let mut discovery = Discovery::default();
        let mut changed = Vec::new();
        let mut result = Ok(());
        for file in &files {
            let span = tracing::info_span!("manifest", file);
            match self.apply(file, &mut discovery).instrument(span).await {
                Ok(applied) => changed.extend(applied),
                Err(error) => result = result.and(Err(self.report(file, error))),
            }
        }

        // All files are applied first, so that an object which moved to another one is not deleted.
        if changed.iter().any(|applied| !applied.obsolete.is_empty()) {
            tokio::time::sleep(PRUNE_DELAY).await;
        }
        for applied in changed {
            let span = tracing::info_span!("manifest", file = applied.file);
            match self.prune(&applied, &mut discovery).instrument(span).await {
                Ok(()) => drop(self.applied.insert(applied.file, applied.digest)),
                Err(error) => result = result.and(Err(self.report(&applied.file, error))),
            }
        }
        result
    }

    fn report(&self, file: &str, error: ManifestError) -> ManifestError {
        let place = self.root.join(file).display().to_string();
        let error = ManifestError::In { place, source: Box::new(error) };
        let inventory = inventory(file, &BTreeSet::new()).reference();
        self.context.events.warning(&inventory, "ApplyManifestFailed", &chain(&error).to_string());
        error
    }

    /// Applies a file, unless it is unchanged. One bad object does not hold up the others.
    async fn apply(&mut self, file: &str, discovery: &mut Discovery) -> Result<Option<Applied>> {
        let text = files::read(&self.root.join(file))?;
        let digest = Digest::sha256(text.as_bytes());
        if self.applied.get(file) == Some(&digest) {
            return Ok(None);
        }
        self.applied.remove(file);

        let client = &self.client;
        let is_disabled = files::is_disabled(file, &self.context.options.disabled);
        let manifests = if is_disabled { Vec::new() } else { files::parse(&text)? };
        let stored =
            client.find(&Resource::CONFIG_MAPS, &inventory(file, &BTreeSet::new()).key()).await?;
        let stored: ConfigMap = stored.as_ref().map(decode).unwrap_or_default();
        let known = serde_json::from_str(stored.data.get_str(OBJECTS).unwrap_or("[]"));
        let known: BTreeSet<Reference> = known.map_err(ManifestError::Inventory)?;

        let mut objects = BTreeSet::new();
        let mut result = Ok(());
        for object in manifests {
            let place = format!("{} {}", object.kind, object.metadata.name);
            match self.apply_object(file, object, discovery).await {
                Ok(reference) => drop(objects.insert(reference)),
                Err(error) => {
                    result = result.and(Err(ManifestError::In { place, source: Box::new(error) }));
                }
            }
        }

        if !objects.is_subset(&known) {
            client
                .apply(
                    &Resource::CONFIG_MAPS,
                    &inventory(file, &(&known | &objects)).to_json(),
                    MANAGER,
                )
                .await?;
        }
        result?;
        Ok(Some(Applied { file: file.to_owned(), digest, obsolete: &known - &objects, objects }))
    }

    async fn apply_object(
        &self,
        file: &str,
        mut object: Manifest,
        discovery: &mut Discovery,
    ) -> Result<Reference> {
        if discovery.of_kind(&object.api_version, &object.kind).is_none() {
            *discovery = Discovery::fetch(&self.client).await?;
        }
        let Some(found) = discovery.of_kind(&object.api_version, &object.kind) else {
            let Manifest { api_version, kind, .. } = object;
            return Err(ManifestError::UnknownKind { api_version, kind });
        };
        let resource = &found.resource;

        let metadata = &mut object.metadata;
        let namespace = match metadata.namespace.as_str() {
            _ if !resource.namespaced => String::new(),
            None | Some("") => "default".to_owned(),
            Some(own) => own.to_owned(),
        };
        metadata.namespace = namespace.as_str().into();
        metadata.annotations[SOURCE] = file.into();
        // A manifest that was exported from a cluster carries that cluster's bookkeeping.
        metadata.other.retain(|name, _| {
            !["uid", "resourceVersion", "managedFields"].contains(&name.as_str())
        });

        self.client.apply(resource, &serde_json::json!(object), MANAGER).await?;
        Ok([resource.group().to_owned(), object.kind, namespace, object.metadata.name])
    }

    async fn prune(&self, applied: &Applied, discovery: &mut Discovery) -> Result<()> {
        let Applied { file, digest, objects, obsolete } = applied;
        if obsolete.is_empty() {
            return Ok(());
        }
        if Digest::sha256(files::read(&self.root.join(file))?.as_bytes()) != *digest {
            return Err(ManifestError::Changed);
        }
        let client = &self.client;
        *discovery = Discovery::fetch(client).await?;
        for [group, kind, namespace, name] in obsolete {
            let mut resources = discovery.resources.iter().map(|found| &found.resource);
            let Some(resource) = resources.find(|r| r.group() == group && r.kind == *kind) else {
                continue;
            };
            let key = Key::new(namespace, name);
            if let Some(object) =
                client.find(resource, &key).await?.as_ref().map(decode::<PartialObject>)
                && object.annotation(SOURCE) == Some(file)
            {
                let mut options = delete_options(&object);
                options.propagation_policy = Some(DeletionPropagation::Background);
                client.delete(resource, &key, &options.to_json()).await?;
                tracing::info!("deleted {kind} {key}, which is no longer in its manifest");
            }
        }
        client.apply(&Resource::CONFIG_MAPS, &inventory(file, objects).to_json(), MANAGER).await?;
        Ok(())
    }
}

/// Returns the ConfigMap that lists a file's objects.
fn inventory(file: &str, objects: &BTreeSet<Reference>) -> ConfigMap {
    let readable = file.to_ascii_lowercase().replace(|c: char| !c.is_ascii_alphanumeric(), "-");
    let name = format!("manifest-{readable:.100}-{:.8}", Digest::sha256(file.as_bytes()).hex());
    let objects = serde_json::json!(objects).to_string();
    ConfigMap {
        metadata: ObjectMeta::named("kube-system", &name),
        data: [("version", "1"), ("file", file), (OBJECTS, &objects)].into(),
        ..ConfigMap::default()
    }
}
