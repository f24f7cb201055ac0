//! Applies the manifests folder at the start and whenever a file in it changes.
//!
//! A ConfigMap in `kube-system` lists the objects of each file, so that one which is taken out of
//! its file can be deleted. Removing a whole file deletes nothing.

mod files;

use std::collections::{BTreeSet, HashMap};
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use isopod_base::Digest;
use isopod_kube_client::{Client, Discovery, Key, Object, Resource, WorkQueue};
use rustix::fs::inotify::{self, CreateFlags, WatchFlags};
use serde_json::{Value, json};
use tokio::io::unix::AsyncFd;

use crate::Result;
use crate::context::{Context, Task, register, settle, started_queue};

const MANAGER: &str = "isopod-manifests";
/// The annotation that names the file which last applied an object.
const SOURCE: &str = "isopod.io/manifest";
/// Collects the events of one save.
const SETTLE: Duration = Duration::from_millis(200);
/// How long a file must stay unchanged before objects are deleted. It may be half written.
const PRUNE_DELAY: Duration = Duration::from_secs(2);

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

pub(crate) async fn run(context: Arc<Context>) -> Result<()> {
    let Some(server) = &context.options.server else { return Ok(()) };
    let (root, client) = (server.manifests.clone(), server.manifests_client.clone());
    let inotify = Arc::new(register(inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK)?)?);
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
            inotify::add_watch(self.inotify.get_ref(), directory, events)?;
        }
        // Listed again, since a file may have come before its directory was watched.
        let files = files::list(&self.root)?.files;
        self.applied.retain(|file, _| files.contains(file));
        let (mut discovery, mut changed, mut result) = (Discovery::default(), Vec::new(), Ok(()));
        for file in &files {
            match self.apply(file, &mut discovery).await {
                Ok(applied) => changed.extend(applied),
                Err(error) => result = result.and(Err(self.report(file, &*error).into())),
            }
        }
        // All files are applied first, so that an object which moved to another one is not deleted.
        if changed.iter().any(|applied| !applied.obsolete.is_empty()) {
            tokio::time::sleep(PRUNE_DELAY).await;
        }
        for applied in changed {
            match self.prune(&applied, &mut discovery).await {
                Ok(()) => drop(self.applied.insert(applied.file, applied.digest)),
                Err(error) => result = result.and(Err(self.report(&applied.file, &*error).into())),
            }
        }
        result
    }

    fn report(&self, file: &str, error: &(dyn std::error::Error + 'static)) -> String {
        let message = format!("{}: {}", self.root.join(file).display(), isopod_base::chain(error));
        self.context.recorder.warning(
            &inventory(file, &BTreeSet::new()),
            "ApplyManifestFailed",
            &message,
        );
        message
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
        let stored = stored.unwrap_or_default();
        let known: BTreeSet<Reference> =
            serde_json::from_str(stored["data"]["objects"].as_str().unwrap_or("[]"))?;
        let (mut objects, mut result) = (BTreeSet::new(), Ok(()));
        for object in manifests {
            let name = format!("{} {}", object["kind"].text(), object.name());
            match self.apply_object(file, object, discovery).await {
                Ok(reference) => drop(objects.insert(reference)),
                Err(error) => {
                    result = result.and(Err(format!("{name}: {}", isopod_base::chain(&*error))))
                }
            }
        }
        if !objects.is_subset(&known) {
            client
                .apply(&Resource::CONFIG_MAPS, &inventory(file, &(&known | &objects)), MANAGER)
                .await?;
        }
        result?;
        Ok(Some(Applied { file: file.to_owned(), digest, obsolete: &known - &objects, objects }))
    }

    async fn apply_object(
        &self,
        file: &str,
        mut object: Value,
        discovery: &mut Discovery,
    ) -> Result<Reference> {
        let (api_version, kind) = (object["apiVersion"].text(), object["kind"].text());
        if discovery.of_kind(api_version, kind).is_none() {
            *discovery = Discovery::fetch(&self.client).await?;
        }
        let found = discovery.of_kind(api_version, kind);
        let resource = &found
            .ok_or_else(|| format!("the server has no kind {kind} in {api_version}"))?
            .resource;
        if !resource.namespaced || object.namespace().is_empty() {
            object["metadata"]["namespace"] =
                if resource.namespaced { "default" } else { "" }.into();
        }
        object["metadata"]["annotations"][SOURCE] = file.into();
        // A manifest that was exported from a cluster carries that cluster's bookkeeping.
        if let Some(metadata) = object["metadata"].as_object_mut() {
            metadata.retain(|name, _| {
                !["uid", "resourceVersion", "managedFields"].contains(&name.as_str())
            });
        }
        self.client.apply(resource, &object, MANAGER).await?;
        Ok([resource.group(), &resource.kind, object.namespace(), object.name()].map(str::to_owned))
    }

    async fn prune(&self, applied: &Applied, discovery: &mut Discovery) -> Result<()> {
        let Applied { file, digest, objects, obsolete } = applied;
        if obsolete.is_empty() {
            return Ok(());
        }
        if Digest::sha256(files::read(&self.root.join(file))?.as_bytes()) != *digest {
            return Err("the file changed while it was applied".into());
        }
        let client = &self.client;
        *discovery = Discovery::fetch(client).await?;
        for [group, kind, namespace, name] in obsolete {
            let mut resources = discovery.resources.iter().map(|found| &found.resource);
            let Some(resource) = resources.find(|r| r.group() == group && r.kind == *kind) else {
                continue;
            };
            let key = Key::new(namespace, name);
            if let Some(object) = client.find(resource, &key).await?
                && object.annotation(SOURCE) == Some(file)
            {
                let options = json!({"preconditions": {"uid": object.uid()}, "propagationPolicy": "Background"});
                client.delete(resource, &key, &options).await?;
                tracing::info!(file, "deleted {kind} {key}, which is no longer in its manifest");
            }
        }
        client.apply(&Resource::CONFIG_MAPS, &inventory(file, objects), MANAGER).await?;
        Ok(())
    }
}

/// Returns the ConfigMap that lists a file's objects.
fn inventory(file: &str, objects: &BTreeSet<Reference>) -> Value {
    let readable = file.to_ascii_lowercase().replace(|c: char| !c.is_ascii_alphanumeric(), "-");
    let name = format!("manifest-{readable:.100}-{:.8}", Digest::sha256(file.as_bytes()).hex());
    json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"namespace": "kube-system", "name": name},
        "data": {"version": "1", "file": file, "objects": json!(objects).to_string()}})
}
