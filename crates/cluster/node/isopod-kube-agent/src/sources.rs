//! ConfigMaps and Secrets, each watched by name for as long as a pod refers to it.
//!
//! The Node authorizer lets a node read only the objects of its own pods, so there is no list.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, Weak};

use base64::prelude::{BASE64_STANDARD, Engine};
use isopod_kube_client::{Informer, Key, Query, Resource};
use isopod_kube_pods::{Fields, SourceKind};
use serde_json::Value;

use crate::worker::Worker;
use crate::{describe, lock};

type Name = (SourceKind, Key);

/// The watches of all pods.
#[derive(Default)]
pub(crate) struct Sources(Mutex<HashMap<Name, Weak<Informer>>>);

/// The watches that one pod keeps alive.
#[derive(Default)]
pub(crate) struct Subscriptions(Mutex<HashMap<Name, Arc<Informer>>>);

impl Subscriptions {
    pub(crate) fn clear(&self) {
        lock(&self.0).clear();
    }
}

fn resource(kind: SourceKind) -> Resource {
    match kind {
        SourceKind::ConfigMap => Resource::CONFIG_MAPS,
        SourceKind::Secret => Resource::SECRETS,
    }
}

/// Returns the data of an object in the pod's namespace, and wakes the pod when that changes.
pub(crate) async fn read(
    worker: &Worker,
    kind: SourceKind,
    name: &str,
) -> Result<Option<BTreeMap<String, Vec<u8>>>, String> {
    let key = Key::new(worker.pod().namespace(), name);
    let informer = subscribe(worker, (kind, key.clone()));
    let is_synced = informer.is_synced();
    let object = match informer.get(&key) {
        None if !is_synced => {
            worker.agent.client.find(&resource(kind), &key).await.map_err(describe)?.map(Arc::new)
        }
        cached => cached,
    };
    Ok(object.map(|object| data(kind, &object)))
}

/// Decodes the data of a ConfigMap or a Secret.
pub(crate) fn data(kind: SourceKind, object: &Value) -> BTreeMap<String, Vec<u8>> {
    let (plain, encoded) =
        if kind == SourceKind::Secret { ("", "data") } else { ("data", "binaryData") };
    let plain = object.string_map(plain).into_iter().map(|(key, text)| (key, text.into_bytes()));
    let encoded = object.string_map(encoded).into_iter();
    plain
        .chain(encoded.map(|(key, text)| (key, BASE64_STANDARD.decode(text).unwrap_or_default())))
        .collect()
}

fn subscribe(worker: &Worker, name: Name) -> Arc<Informer> {
    let mut shared = lock(&worker.agent.sources.0);
    let informer = shared.get(&name).and_then(Weak::upgrade).unwrap_or_else(|| {
        let informer = Arc::new(Informer::start(
            &worker.agent.client,
            &resource(name.0),
            Query::named(&name.1),
        ));
        let (agent, watched) = (Arc::downgrade(&worker.agent), name.clone());
        informer.on_change(move |_| {
            let workers = agent.upgrade().into_iter().flat_map(|agent| agent.all_workers());
            for worker in
                workers.filter(|worker| lock(&worker.subscriptions.0).contains_key(&watched))
            {
                worker.refresh_inputs();
            }
        });
        shared.retain(|_, informer| informer.strong_count() > 0);
        shared.insert(name.clone(), Arc::downgrade(&informer));
        informer
    });
    lock(&worker.subscriptions.0).insert(name, informer.clone());
    informer
}
