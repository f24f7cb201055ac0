//! The node's side of attachable networks: a static pod for each container that is on any.
//!
//! The container's record in the engine says which networks it has, and its pod follows from that.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use http::Method;
use isopod_base::files::ignore_missing;
use isopod_docker_types::{
    ContainerCreateResponse, ContainerInspect, ContainerSummary, EndpointSettings,
    NetworkDisconnectRequest,
};
use isopod_kube_client::{Key, Object, Resource};
use isopod_kube_types::core::{ConfigMap, Pod, PodPhase};
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{ConditionType, Json, Map};
use isopod_swarm_model::attachment::NetworkChoice;
use isopod_swarm_model::json::{edit, read_object, view};
use isopod_swarm_model::labels::NAMESPACE;
use isopod_swarm_model::leases::{Holder, Request};
use isopod_swarm_model::{Error, Kind, Record, Result, attachment, network, subnets};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::cleanup::SERVICE_RANGE;
use crate::daemon::{Daemon, Session, State};
use crate::engine::{self, encode};
use crate::grants::{Readers, allow_reading};
use crate::http::{Call, Response, empty, respond};
use crate::leases;
use crate::member::Paths;
use crate::store::{Store, failure};

/// The ConfigMap from which workers learn the networks, and its Role and RoleBinding.
const DIRECTORY: &str = "networks";
/// Its key with the documents of the networks, named after the version of their format.
const NETWORKS_KEY: &str = "v1";
const POD_RANGE_KEY: &str = "pod-range";
const START_TIMEOUT: Duration = Duration::from_secs(50);
const MANAGER_TIMEOUT: Duration = Duration::from_secs(10);
/// The time in which the address of a container that was just removed becomes free.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(25);
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// Returns the objects that let every node read the networks, and nothing else of the swarm.
pub(crate) fn directory(networks: &[Record], pod_range: &str) -> Vec<Value> {
    let documents = Value::from_iter(networks.iter().map(|network| network.document.clone()));
    let map = ConfigMap {
        metadata: ObjectMeta::named(NAMESPACE, DIRECTORY),
        data: Map::from([(NETWORKS_KEY, &*documents.to_string()), (POD_RANGE_KEY, pod_range)]),
        ..Default::default()
    };
    let grant = allow_reading(&Resource::CONFIG_MAPS, DIRECTORY, Readers::AllNodes);
    [map.to_json()].into_iter().chain(grant).collect()
}

async fn directory_entry(store: &Store, key: &str) -> Result<String> {
    let mut map: ConfigMap =
        store.get(&Resource::CONFIG_MAPS, &Key::new(NAMESPACE, DIRECTORY)).await?;
    Ok(map.data.remove(key).unwrap_or_default())
}

/// Returns the swarm's networks, on a manager or a worker.
pub(crate) async fn networks(store: &Store, session: &Session) -> Result<Vec<Record>> {
    if session.member.is_manager {
        return store.list(Kind::Network).await;
    }
    let documents = directory_entry(store, NETWORKS_KEY).await?;
    if documents.is_empty() {
        // No manager has published the networks yet.
        return Ok(Vec::new());
    }

    let documents: Vec<Value> = serde_json::from_str(&documents)
        .map_err(|error| Error::internal("read the swarm's networks", &error))?;
    let record = |document| Record { kind: Kind::Network, document, object: Value::Null };
    Ok(documents.into_iter().map(record).collect())
}

/// Returns the range of pod addresses, as a worker learns it.
pub(crate) async fn pod_range(store: &Store) -> Result<String> {
    directory_entry(store, POD_RANGE_KEY).await
}

/// A member's view of the swarm's networks, for one request.
struct Overlays<'a> {
    paths: &'a Paths,
    session: Arc<Session>,
    store: Store,
    networks: Vec<Record>,
}

/// The body of `POST /networks/{name}/connect`.
#[derive(Default, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct ConnectRequest {
    container: Option<String>,
    /// It reaches the engine as the client sent it, with a mark.
    endpoint_config: Value,
}

/// The change of a container's networks that calls for a new pod.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Change {
    Join,
    Leave,
}

/// `POST /containers/create`
pub(crate) async fn create_container(call: &Call) -> Result<Response> {
    // A body that is not JSON names no overlay network, so the engine gets it and reports it.
    let mut request: Value = serde_json::from_slice(&call.body).unwrap_or_default();
    let mut foreign = Vec::new();
    for (term, settings) in attachment::requested(&request) {
        if !is_local(&call.daemon.paths, &term).await {
            foreign.push((term, settings));
        }
    }
    if foreign.is_empty() {
        return engine::forward(call).await;
    }
    let Some(overlays) = Overlays::of(&call.daemon).await? else {
        return engine::forward(call).await;
    };

    let joined = edit(&mut request, |choice| overlays.mark(choice, foreign))?;
    if joined.is_empty() {
        return engine::forward(call).await;
    }

    for network in &joined {
        overlays.check_encryption(network).await?;
    }

    // The container comes first, so that the sweep never finds a pod without one.
    let uri = call.head.uri.to_string();
    let created = engine::request(overlays.paths, Method::POST, &uri, &request).await?;
    let mut created: ContainerCreateResponse = view(&created);
    if let Err(error) = overlays.replace_pod(&created.id, Change::Join).await {
        let path = format!("/containers/{}?v=1", created.id);
        if let Err(error) =
            engine::request(overlays.paths, Method::DELETE, &path, &Value::Null).await
        {
            tracing::warn!(
                container = created.id,
                "cannot remove a container without an address: {error}"
            );
        }
        return Err(error);
    }

    created.warnings.extend(joined.iter().flat_map(network::warnings));
    Ok(respond(201, &json!(created)))
}

/// `POST /networks/{name}/connect`
pub(crate) async fn connect(call: &Call, term: &str) -> Result<Response> {
    let Some((overlays, network)) = Overlays::with(call, term).await? else {
        return engine::forward(call).await;
    };
    let mut request: Value = serde_json::from_slice(&call.body).unwrap_or_default();
    let Some(container) = view::<ConnectRequest>(&request).container else {
        return Err(Error::new(400, "invalid JSON: Container must name a container"));
    };
    edit(&mut request, |request: &mut ConnectRequest| {
        attachment::mark_endpoint(&mut request.endpoint_config, &network, term, overlays.node_id())
    })?;
    overlays.check_encryption(&network).await?;
    let settings = view::<ConnectRequest>(&request).endpoint_config;
    overlays.check_address(&network, &container, &view(&settings)).await?;

    let _attaching = call.daemon.attaching.read().await;
    let route = |action| format!("/networks/{}/{action}", network.name());
    engine::request(overlays.paths, Method::POST, &route("connect"), &request).await?;
    if let Err(error) = overlays.replace_pod(&container, Change::Join).await {
        let request =
            json!(NetworkDisconnectRequest { container: container.clone(), force: false });
        let undone =
            engine::request(overlays.paths, Method::POST, &route("disconnect"), &request).await;
        if let Err(error) = undone {
            tracing::warn!(%container, "cannot undo a failed connection: {error}");
        }
        return Err(error);
    }
    empty(200)
}

/// `POST /networks/{name}/disconnect`
pub(crate) async fn disconnect(call: &Call, term: &str) -> Result<Response> {
    // The network may have been removed while the container was stopped, and its pod with it.
    let overlays = match is_local(&call.daemon.paths, term).await {
        true => None,
        false => Overlays::of(&call.daemon).await?,
    };

    let _attaching = call.daemon.attaching.read().await;
    let response = engine::forward(call).await?;
    if let Some(overlays) = overlays.filter(|_| response.status().is_success()) {
        let request: NetworkDisconnectRequest =
            serde_json::from_slice(&call.body).unwrap_or_default();
        match overlays.replace_pod(&request.container, Change::Leave).await {
            // With `Force`, the container need not exist.
            Err(error) if error.status != 404 => return Err(error),
            _ => {}
        }
    }
    Ok(response)
}

/// Returns whether the engine knows a network by itself.
async fn is_local(paths: &Paths, term: &str) -> bool {
    ["", "default", "bridge", "host", "none"].contains(&term)
        || term.contains(':')
        || engine::get(paths, &format!("/networks/{}", encode(term))).await.is_ok()
}

impl<'a> Overlays<'a> {
    async fn of(daemon: &'a Daemon) -> Result<Option<Self>> {
        let State::Active(session) = daemon.state() else { return Ok(None) };
        let store = session.store().await;
        let networks = networks(&store, &session).await?;
        Ok(Some(Self { paths: &daemon.paths, session, store, networks }))
    }

    /// Returns the view with the overlay network that a term means, if it means one.
    async fn with(call: &'a Call, term: &str) -> Result<Option<(Self, Record)>> {
        if is_local(&call.daemon.paths, term).await {
            return Ok(None);
        }
        let overlays = Self::of(&call.daemon).await?;
        Ok(overlays.and_then(|overlays| overlays.find(term).map(|network| (overlays, network))))
    }

    fn find(&self, term: &str) -> Option<Record> {
        let all = self.networks.clone();
        isopod_swarm_model::select(Kind::Network, all, term, |it| (it.id(), it.name())).ok()
    }

    /// Refuses a network that needs WireGuard, if this node lacks it.
    async fn check_encryption(&self, network: &Record) -> Result<()> {
        if !network::needs_wireguard(network) {
            return Ok(());
        }
        let key = Key::new("", &self.session.member.node_name);
        let node = self.store.client.get(&Resource::NODES, &key).await.map_err(failure)?;
        network::check_wireguard(network, &node)
    }

    /// Refuses a network that has no address for a running container, which would lose its interface
    /// over that. Any other container fails when it starts.
    async fn check_address(
        &self,
        network: &Record,
        container: &str,
        settings: &EndpointSettings,
    ) -> Result<()> {
        if !subnets::has_leases(network) {
            return Ok(());
        }
        let path = format!("/containers/{}/json", encode(container));
        let container: ContainerInspect = engine::get_as(self.paths, &path).await?;
        if !container.state.running {
            return Ok(());
        }

        let request = Request {
            holder: Holder::container(&container.id),
            network: network.id().to_owned(),
            fixed: attachment::fixed_address(settings),
            target: None,
        };
        let began = Instant::now();
        loop {
            let outcome = leases::read(&self.store, &self.networks).await?.check(network, &request);
            if outcome.is_ok() || began.elapsed() > RELEASE_TIMEOUT {
                return outcome;
            }
            tokio::time::sleep(RELEASE_TIMEOUT / 40).await;
        }
    }

    fn node_id(&self) -> &str {
        &self.session.member.node_id
    }

    /// Gives the engine each overlay network among `named` under its name, with a mark. Returns them.
    fn mark(&self, choice: &mut NetworkChoice, named: Vec<(String, Value)>) -> Result<Vec<Record>> {
        let mut mode = choice.host_config.as_mut().and_then(|config| config.network_mode.as_mut());
        let config = choice.networking_config.get_or_insert_default();
        let endpoints = config.endpoints_config.get_or_insert_default();

        let mut joined = Vec::<(Record, Value)>::new();
        for (term, mut settings) in named {
            let Some(network) = self.find(&term) else { continue };
            attachment::mark_endpoint(&mut settings, &network, &term, self.node_id())?;
            if let Some(mode) = mode.take_if(|mode| **mode == term) {
                network.name().clone_into(mode);
            }
            endpoints.remove(&term);

            // A client may name a network twice, and give the settings only the first time.
            if joined.iter().all(|(other, _)| other.id() != network.id()) {
                joined.push((network, settings));
            }
        }

        let (networks, settings): (Vec<_>, Vec<_>) = joined.into_iter().unzip();
        endpoints.extend(networks.iter().map(|network| network.name().to_owned()).zip(settings));
        Ok(networks)
    }

    /// Starts the pod for a container's present networks, and then removes its earlier ones.
    async fn replace_pod(&self, container: &str, change: Change) -> Result<()> {
        let path = format!("/containers/{}/json", encode(container));
        let container: ContainerInspect = engine::get_as(self.paths, &path).await?;
        let pod = attachment::pod_for(&container, &self.networks, SERVICE_RANGE)?;
        let prefix = attachment::pod_prefix(&container.id);
        let mut earlier = pod_names(self.paths);
        earlier.retain(|name| name.starts_with(&prefix));

        let mut outcome = Ok(());
        if let Some(pod) = pod {
            let existed = earlier.remove(pod.name());
            outcome = self.start(&pod).await;
            // A failed join is undone. A network that was left must go even if the new pod is late.
            if outcome.is_err() && change == Change::Join {
                earlier = BTreeSet::from_iter((!existed).then(|| pod.name().to_owned()));
            }
        }
        earlier.iter().for_each(|name| remove_pod(self.paths, name));
        outcome
    }

    /// Starts a static pod, and waits until the cluster knows its address.
    async fn start(&self, pod: &Value) -> Result<()> {
        // Networks that come back soon must not find their former pod, which is stopping.
        let mirror = format!("{}-{}", pod.name(), self.session.member.node_name);
        let mirror = Key::new(NAMESPACE, &mirror);
        let path = manifest(self.paths, pod.name());
        if !path.exists() {
            self.wait(&mirror, |pod| pod.is_none()).await?;
        }

        std::fs::create_dir_all(manifests(self.paths))
            .map_err(|error| Error::internal("attach the container", &error))?;
        isopod_base::files::replace(&path, pod.to_string().as_bytes(), 0o600)
            .map_err(|error| Error::internal("attach the container", &error))?;
        let is_ready = |pod: &Pod| pod.status.conditions.is_true(ConditionType::Ready);
        self.wait(&mirror, |pod| pod.is_some_and(is_ready)).await
    }

    /// Waits until a pod, or its absence, meets a condition.
    async fn wait(&self, key: &Key, is_met: impl Fn(Option<&Pod>) -> bool) -> Result<()> {
        let began = Instant::now();
        loop {
            let found = self.store.client.find(&Resource::PODS, key).await;
            // A worker may read only its own pods, so for it an absent one is forbidden.
            let is_known = found.as_ref().err().is_none_or(|error| error.code() == 403);
            let pod = found.ok().flatten().as_ref().map(read_object::<Pod>);
            if is_known && is_met(pod.as_ref()) {
                return Ok(());
            }

            let status = pod.unwrap_or_default().status;
            let is_rejected = status.phase == Some(PodPhase::Failed) && !is_met(None);
            if is_rejected || began.elapsed() > START_TIMEOUT {
                let cause = match status.message.as_str() {
                    "" => "its pod did not start in time",
                    message => message,
                };
                return Err(Error::new(500, format_args!("cannot attach the container: {cause}")));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

/// Returns the static pods of this node's containers that do not run, by the names that the cluster
/// knows them under.
pub(crate) async fn idle_pods(daemon: &Daemon) -> Result<BTreeMap<String, String>> {
    let State::Active(session) = daemon.state() else { return Ok(BTreeMap::new()) };
    let containers: Vec<ContainerSummary> =
        engine::get_as(&daemon.paths, "/containers/json?all=1").await?;
    let stopped = containers
        .iter()
        .filter(|container| ["created", "exited"].contains(&container.state.as_str()));
    let prefixes = Vec::from_iter(stopped.map(|container| attachment::pod_prefix(&container.id)));

    let mut pods = pod_names(&daemon.paths);
    pods.retain(|pod| prefixes.iter().any(|prefix| pod.starts_with(prefix)));
    Ok(pods.into_iter().map(|pod| (format!("{pod}-{}", session.member.node_name), pod)).collect())
}

/// Takes the running containers off their overlay networks, as Docker does when a node leaves the
/// swarm. A failure leaves only a dead interface, and does not keep the node in the swarm.
pub(crate) async fn disconnect_all(paths: &Paths) {
    let pods = pod_names(paths);
    if pods.is_empty() {
        return;
    }
    let mut containers: Vec<ContainerSummary> =
        match engine::get_as(paths, "/containers/json").await {
            Ok(containers) => containers,
            Err(error) => return tracing::warn!("cannot list the attached containers: {error}"),
        };
    containers.retain(|container| {
        let prefix = attachment::pod_prefix(&container.id);
        pods.iter().any(|pod| pod.starts_with(&prefix))
    });

    for ContainerSummary { id, network_settings, .. } in containers {
        for network in network_settings.networks.keys() {
            if is_local(paths, network).await {
                continue;
            }
            let route = format!("/networks/{}/disconnect", encode(network));
            let request = json!(NetworkDisconnectRequest { container: id.clone(), force: true });
            if let Err(error) = engine::request(paths, Method::POST, &route, &request).await {
                tracing::warn!(container = id, network, "cannot disconnect the container: {error}");
            }
        }
    }
}

/// Removes the pods whose containers are gone, and finishes disconnections that were cut off.
pub(crate) async fn sweep(daemon: Arc<Daemon>) {
    let mut detached = BTreeSet::<String>::new();
    loop {
        tokio::time::sleep(SWEEP_INTERVAL).await;
        detached.extend(remove_obsolete_pods(&daemon).await);
        if detached.is_empty() {
            continue;
        }

        // The pods for their remaining networks have to wait until a manager answers.
        let found = tokio::time::timeout(MANAGER_TIMEOUT, Overlays::of(&daemon)).await;
        let Ok(Ok(Some(overlays))) = found else { continue };
        for container in std::mem::take(&mut detached) {
            if let Err(error) = overlays.replace_pod(&container, Change::Leave).await {
                tracing::warn!(%container, "cannot attach the container again: {}", error.message);
            }
        }
    }
}

/// Removes the pods of containers that are gone or have left one of the pod's networks. Returns the
/// IDs of the latter.
async fn remove_obsolete_pods(daemon: &Daemon) -> Vec<String> {
    let paths = &daemon.paths;
    let names = pod_names(paths);
    if names.is_empty() {
        return Vec::new();
    }

    // A request that is in progress replaces its container's pod by itself.
    let idle = daemon.attaching.try_write().ok();
    let listed = engine::get_as(paths, "/containers/json?all=1").await;
    let containers: Vec<ContainerSummary> = match listed {
        Ok(containers) => containers,
        Err(error) => {
            tracing::debug!("cannot list the containers, so the sweep keeps all pods: {error}");
            return Vec::new();
        }
    };

    let mut detached = Vec::new();
    for name in names {
        // The first release put the container into its pod's network namespace.
        let mode = format!("container:{name}");
        if containers.iter().any(|container| container.host_config.network_mode == mode) {
            continue;
        }

        match containers.iter().find(|it| name.starts_with(&attachment::pod_prefix(&it.id))) {
            None => remove_pod(paths, &name),
            Some(user) if idle.is_some() && attachment::is_stale(&read_pod(paths, &name), user) => {
                remove_pod(paths, &name);
                detached.push(user.id.clone());
            }
            Some(_) => {}
        }
    }
    detached
}

/// Returns a pod's manifest, or null if it cannot be read.
fn read_pod(paths: &Paths, name: &str) -> Value {
    let bytes = std::fs::read(manifest(paths, name)).unwrap_or_default();
    serde_json::from_slice(&bytes).unwrap_or_default()
}

fn pod_names(paths: &Paths) -> BTreeSet<String> {
    let listing = std::fs::read_dir(manifests(paths)).inspect_err(|error| {
        // The directory is created with the first pod.
        if error.kind() != std::io::ErrorKind::NotFound {
            tracing::warn!(%error, "cannot list the pods of attached containers");
        }
    });
    let entries = listing.into_iter().flatten().flatten();
    let files = entries.filter_map(|entry| entry.file_name().into_string().ok());
    let names = files.filter_map(|file| Some(file.strip_suffix(".json")?.to_owned()));
    names.filter(|name| name.starts_with(attachment::NAME_PREFIX)).collect()
}

pub(crate) fn remove_pod(paths: &Paths, name: &str) {
    // A request and the sweep may both remove it.
    if let Err(error) = ignore_missing(std::fs::remove_file(manifest(paths, name))) {
        tracing::warn!(pod = name, %error, "cannot release a container's address");
    }
}

fn manifest(paths: &Paths, pod: &str) -> PathBuf {
    manifests(paths).join(format!("{pod}.json"))
}

fn manifests(paths: &Paths) -> PathBuf {
    paths.cluster().join("agent/pod-manifests")
}
