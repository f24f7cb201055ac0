//! The table of subnet addresses: the leader keeps it in a ConfigMap, and each member copies it to a
//! file for its engine.

use std::sync::Arc;
use std::time::Duration;

use isopod_kube_client::{Informer, Key, Query, Resource};
use isopod_kube_types::core::{self, ConfigMap};
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{Json, Meta};
use isopod_swarm_model::json::read_object;
use isopod_swarm_model::labels::{self, NAMESPACE};
use isopod_swarm_model::leases::{self, Table};
use isopod_swarm_model::{Record, Result, subnets};
use serde_json::{Value, json};
use tokio::sync::Notify;

use crate::daemon::Session;
use crate::grants::{Readers, allow_watching};
use crate::member::Paths;
use crate::store::{Store, failure};

/// The name of the ConfigMap, and of its Role and RoleBinding.
const NAME: &str = "leases";
const KEY: &str = "table";
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The objects whose owners need addresses.
pub(crate) struct Holders {
    pub(crate) services: Vec<Record>,
    /// The Kubernetes Services of those.
    pub(crate) objects: Vec<Arc<Value>>,
    /// The pods of tasks and of attached containers.
    pub(crate) pods: Vec<Arc<Value>>,
}

/// Returns the objects that let every node follow the table.
pub(crate) fn grant() -> [Value; 2] {
    allow_watching(&Resource::CONFIG_MAPS, NAME, Readers::AllNodes)
}

/// Starts to follow the ConfigMap.
pub(crate) fn watch(store: &Store) -> Informer {
    let query = Query { fields: format!("metadata.name={NAME}"), ..Query::in_namespace(NAMESPACE) };
    Informer::start(&store.client, &Resource::CONFIG_MAPS, query)
}

/// Reads the table, if any of the networks has leases.
pub(crate) async fn read(store: &Store, networks: &[Record]) -> Result<Table> {
    if !networks.iter().any(subnets::has_leases) {
        return Ok(Table::default());
    }
    decode(store.get_optional(&Resource::CONFIG_MAPS, &Key::new(NAMESPACE, NAME)).await?.as_ref())
}

fn decode(map: Option<&ConfigMap>) -> Result<Table> {
    map.and_then(|map| map.data.get(KEY)).map_or(Ok(Table::default()), |text| Table::parse(text))
}

fn cached(informer: &Informer) -> Option<ConfigMap> {
    informer.get(&Key::new(NAMESPACE, NAME)).map(|object| read_object(&object))
}

/// Stores the next table, unless another has been stored since `informer` saw the last.
pub(crate) async fn renew(
    store: &Store,
    informer: &Informer,
    networks: &[Record],
    holders: impl FnOnce() -> Result<Holders>,
) -> Result<()> {
    let mut requests = Vec::new();
    if networks.iter().any(subnets::has_leases) {
        let Holders { services, objects, pods } = holders()?;
        requests = leases::of_pods(pods.iter().map(|pod| read_object(pod)).collect(), networks);
        for object in objects.iter().map(|object| read_object::<core::Service>(object)) {
            let owner = services.iter().find(|it| object.label(labels::SERVICE) == Some(it.id()));
            if let Some(service) = owner.filter(|_| object.name().ends_with("--vip")) {
                requests.extend(leases::of_service(service, &object));
            }
        }
    }

    let stored = cached(informer);
    let last = decode(stored.as_ref())?;
    let next = last.renew(networks, &requests);
    if next == last {
        return Ok(());
    }

    let exists = stored.is_some();
    let new = || ConfigMap { metadata: ObjectMeta::named(NAMESPACE, NAME), ..Default::default() };
    let mut map = stored.unwrap_or_else(new);
    map.data.insert(KEY, json!(next).to_string());
    let written = match exists {
        true => store.client.update(&Resource::CONFIG_MAPS, &map.to_json()).await,
        false => store.client.create(&Resource::CONFIG_MAPS, &map.to_json()).await,
    };
    informer.observe(written.map_err(failure)?);
    Ok(())
}

/// Keeps this node's copy current. It stays in force while no manager answers.
pub(crate) async fn follow(paths: Paths, session: Arc<Session>) {
    let informer = watch(&session.store().await);
    let changed = Arc::new(Notify::new());
    let notifier = Arc::clone(&changed);
    informer.on_change(move |_| notifier.notify_one());

    let path = paths.state().join("leases.json");
    loop {
        changed.notified().await;
        let Some(text) = cached(&informer).and_then(|mut map| map.data.remove(KEY)) else {
            continue;
        };
        if let Err(error) = isopod_base::files::replace(&path, text.as_bytes(), 0o600) {
            tracing::warn!("cannot update {}: {}", path.display(), isopod_base::chain(&error));
            tokio::time::sleep(RETRY_INTERVAL).await;
            changed.notify_one();
        }
    }
}
