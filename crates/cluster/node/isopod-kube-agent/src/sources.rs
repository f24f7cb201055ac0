//! ConfigMaps and Secrets, each watched by name for as long as a pod refers to it.
//!
//! The Node authorizer lets a node read only the objects of its own pods, so there is no list.

mod collections;

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, Weak};

use isopod_base::lock;
use isopod_kube_client::{Error, Key, Query, Resource, TypedInformer};
use isopod_kube_pods::SourceKind;
use isopod_kube_types::Meta;
use isopod_kube_types::core::{ConfigMap, Secret};
use serde_json::Value;

use self::collections::PerCollection;
pub(crate) use self::collections::{Collection, NotSynced, follow};
use crate::agent::Agent;
use crate::api;
use crate::worker::Worker;

/// The keys and values of a ConfigMap or a Secret.
pub(crate) type Data = BTreeMap<String, Vec<u8>>;
type Informer = TypedInformer<Content>;
type Name = (SourceKind, Key);

/// The keys of one object.
#[derive(Clone)]
struct Content {
    uid: String,
    data: Data,
    /// A ConfigMap's `binaryData`, which is for volumes alone.
    binary_data: Data,
}

/// The watches of all pods.
#[derive(Default)]
pub(crate) struct Sources {
    objects: Mutex<HashMap<Name, Weak<Informer>>>,
    collections: Mutex<PerCollection<Weak<isopod_kube_client::Informer>>>,
}

/// The watches that one pod keeps alive.
#[derive(Default)]
pub(crate) struct Subscriptions {
    objects: Mutex<HashMap<Name, Arc<Informer>>>,
    collections: Mutex<PerCollection<Option<Arc<isopod_kube_client::Informer>>>>,
}

impl Subscriptions {
    pub(crate) fn clear(&self) {
        lock(&self.objects).clear();
        lock(&self.collections).fill(None);
    }
}

fn resource(kind: SourceKind) -> Resource {
    match kind {
        SourceKind::ConfigMap => Resource::CONFIG_MAPS,
        SourceKind::Secret => Resource::SECRETS,
    }
}

fn decoder(kind: SourceKind) -> fn(Value) -> Content {
    match kind {
        SourceKind::ConfigMap => |json| {
            let ConfigMap { metadata, data, binary_data, .. } = api::decode(json);
            let texts = data.into_iter().map(|(key, text)| (key, text.into_bytes()));
            let binary_data = binary_data.into_iter().map(|(key, bytes)| (key, bytes.0)).collect();
            Content { uid: metadata.uid, data: texts.collect(), binary_data }
        },
        SourceKind::Secret => |json| {
            let Secret { metadata, data, .. } = api::decode(json);
            let data = data.into_iter().map(|(key, bytes)| (key, bytes.0)).collect();
            Content { uid: metadata.uid, data, binary_data: Data::new() }
        },
    }
}

/// Returns the data of an object in the pod's namespace, and wakes the pod when that changes.
pub(crate) async fn read(
    worker: &Worker,
    kind: SourceKind,
    name: &str,
) -> Result<Option<Data>, Error> {
    let content = read_content(worker, kind, name).await?;
    Ok(content.map(|content| content.data.into_iter().chain(content.binary_data).collect()))
}

/// Returns the UID and the data of a Secret, as [`read`] does.
pub(crate) async fn read_secret(
    worker: &Worker,
    name: &str,
) -> Result<Option<(String, Data)>, Error> {
    let content = read_content(worker, SourceKind::Secret, name).await?;
    Ok(content.map(|content| (content.uid, content.data)))
}

/// Returns those keys of [`read`] that can become environment variables.
pub(crate) async fn read_variables(
    worker: &Worker,
    kind: SourceKind,
    name: &str,
) -> Result<Option<Data>, Error> {
    Ok(read_content(worker, kind, name).await?.map(|content| content.data))
}

async fn read_content(
    worker: &Worker,
    kind: SourceKind,
    name: &str,
) -> Result<Option<Content>, Error> {
    let key = Key::new(worker.pod().namespace(), name);
    let informer = subscribe(worker, (kind, key.clone()));

    let is_synced = informer.is_synced();
    match informer.get(&key) {
        None if !is_synced => {
            Ok(worker.agent.client.find(&resource(kind), &key).await?.map(decoder(kind)))
        }
        cached => Ok(cached.map(Arc::unwrap_or_clone)),
    }
}

fn subscribe(worker: &Worker, name: Name) -> Arc<Informer> {
    let mut shared = lock(&worker.agent.sources.objects);
    let informer = shared.get(&name).and_then(Weak::upgrade).unwrap_or_else(|| {
        let informer = Arc::new(watch(&worker.agent, name.clone()));
        shared.retain(|_, informer| informer.strong_count() > 0);
        shared.insert(name.clone(), Arc::downgrade(&informer));
        informer
    });

    lock(&worker.subscriptions.objects).insert(name, informer.clone());
    informer
}

/// Watches one object, and wakes its subscribers after each change.
fn watch(agent: &Arc<Agent>, name: Name) -> Informer {
    let (kind, key) = &name;
    let informer =
        Informer::start(&agent.client, &resource(*kind), Query::named(key), decoder(*kind));

    let agent = Arc::downgrade(agent);
    informer.on_change(move |_| {
        for worker in agent.upgrade().into_iter().flat_map(|agent| agent.all_workers()) {
            if lock(&worker.subscriptions.objects).contains_key(&name) {
                worker.refresh_inputs();
            }
        }
    });
    informer
}
