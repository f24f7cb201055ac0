//! The node's side of attachable networks: a static pod for each container that is on one.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use http::Method;
use isopod_kube_client::{Key, Object, Resource};
use isopod_swarm_model::labels::NAMESPACE;
use isopod_swarm_model::{Error, Kind, Record, Result, attachment, network};
use serde_json::{Value, json};

use crate::daemon::{Daemon, Session, State};
use crate::engine;
use crate::http::{Call, Response, respond};
use crate::member::Paths;
use crate::store::{Store, failure};

/// The ConfigMap from which workers learn the networks, and its Role and RoleBinding.
const DIRECTORY: &str = "networks";
const RBAC: &str = "rbac.authorization.k8s.io";
const START_TIMEOUT: Duration = Duration::from_secs(50);
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

/// Returns the objects that let every node read the networks, and nothing else of the swarm.
pub(crate) fn directory(networks: &[Record]) -> [Value; 3] {
    let (metadata, version) =
        (json!({"namespace": NAMESPACE, "name": DIRECTORY}), format!("{RBAC}/v1"));
    let documents = Value::from_iter(networks.iter().map(|network| network.document.clone()));
    [
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"v1": documents.to_string()}}),
        json!({"apiVersion": version, "kind": "Role", "metadata": metadata, "rules": [
            {"apiGroups": [""], "resources": ["configmaps"], "resourceNames": [DIRECTORY], "verbs": ["get"]}]}),
        json!({"apiVersion": version, "kind": "RoleBinding", "metadata": metadata,
            "roleRef": {"apiGroup": RBAC, "kind": "Role", "name": DIRECTORY},
            "subjects": [{"apiGroup": RBAC, "kind": "Group", "name": "system:nodes"}]}),
    ]
}

async fn networks(store: &Store, session: &Session) -> Result<Vec<Record>> {
    if session.member.is_manager {
        return store.list(Kind::Network).await;
    }
    let directory = store.client.get(&Resource::CONFIG_MAPS, &Key::new(NAMESPACE, DIRECTORY)).await;
    let documents: Vec<Value> =
        serde_json::from_str(directory.map_err(failure)?["data"]["v1"].text()).unwrap_or_default();
    let record = |document| Record { kind: Kind::Network, document, object: Value::Null };
    Ok(documents.into_iter().map(record).collect())
}

/// `POST /containers/create`
pub(crate) async fn create_container(call: &Call) -> Result<Response> {
    let (daemon, paths) = (&call.daemon, &call.daemon.paths);
    let mut request: Value = serde_json::from_slice(&call.body).unwrap_or_default();
    let mut unknown = Vec::new();
    for (name, _) in attachment::requested(&request) {
        let is_special =
            ["default", "bridge", "host", "none"].contains(&&*name) || name.contains(':');
        if !is_special && engine::get(paths, &format!("/networks/{}", encode(&name))).await.is_err()
        {
            unknown.push(name);
        }
    }
    let (State::Active(session), false) = (daemon.state(), unknown.is_empty()) else {
        return engine::forward(call).await;
    };
    let store = session.store().await;
    let networks = networks(&store, &session).await?;
    let has_image =
        engine::get(paths, &format!("/images/{}/json", encode(request["Image"].text())))
            .await
            .is_ok();
    if !has_image || unknown.iter().all(|name| network::resolve(&networks, name).is_err()) {
        return engine::forward(call).await;
    }
    let pod = attachment::detach(
        &mut request,
        &call.parameter("name"),
        &crate::new_id()[..12],
        &networks,
    )?;
    // The container comes first, so that the sweep never finds a pod without one.
    let created =
        engine::request(paths, Method::POST, &call.head.uri.to_string(), &request).await?;
    let started = start(paths, &store, &session, &pod).await;
    if started.is_err() {
        let path = format!("/containers/{}?v=1", created["Id"].text());
        engine::request(paths, Method::DELETE, &path, &Value::Null).await.ok();
    }
    started.map(|()| respond(201, &created))
}

/// `POST /networks/{name}/connect`
pub(crate) async fn connect(call: &Call, name: &str) -> Result<Response> {
    let local = engine::forward(call).await?;
    if let (404, State::Active(session)) = (local.status().as_u16(), call.daemon.state())
        && let Ok(network) =
            network::resolve(&networks(&session.store().await, &session).await?, name)
        && network.spec()["Driver"] == "overlay"
    {
        let reason = "give the network when you create the container";
        return Err(Error::unsupported("Connecting a container to an overlay network", reason));
    }
    Ok(local)
}

/// Starts a static pod, and waits until the cluster knows its address.
async fn start(paths: &Paths, store: &Store, session: &Session, pod: &Value) -> Result<()> {
    let path = manifests(paths).join(pod.name()).with_extension("json");
    std::fs::create_dir_all(manifests(paths)).ok();
    isopod_base::files::replace(&path, pod.to_string().as_bytes(), 0o600)
        .map_err(|error| Error::internal("attach the container", &error))?;
    let mirror = Key::new(NAMESPACE, &format!("{}-{}", pod.name(), session.member.node_name));
    let began = Instant::now();
    loop {
        let pod =
            store.client.find(&Resource::PODS, &mirror).await.ok().flatten().unwrap_or_default();
        if pod.is_condition_true("Ready") {
            return Ok(());
        }
        if pod["status"]["phase"] == "Failed" || began.elapsed() > START_TIMEOUT {
            let cause =
                pod["status"]["message"].as_str().unwrap_or("its pod did not start in time");
            return Err(Error::new(500, format_args!("cannot attach the container: {cause}")));
        }
        tokio::time::sleep(Duration::from_millis(25)).await;
    }
}

/// Removes the pods whose containers are gone.
pub(crate) async fn sweep(daemon: Arc<Daemon>) {
    loop {
        tokio::time::sleep(SWEEP_INTERVAL).await;
        let entries = std::fs::read_dir(manifests(&daemon.paths)).into_iter().flatten().flatten();
        let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
        let names = Vec::from_iter(names.filter(|name| name.starts_with(attachment::NAME_PREFIX)));
        if names.is_empty() {
            continue;
        }
        let Ok(containers) = engine::get(&daemon.paths, "/containers/json?all=1").await else {
            continue;
        };
        for name in names {
            let mode = format!("container:{}", name.trim_end_matches(".json"));
            if containers.items().iter().all(|it| it["HostConfig"]["NetworkMode"] != mode.as_str())
            {
                std::fs::remove_file(manifests(&daemon.paths).join(name)).ok();
            }
        }
    }
}

fn manifests(paths: &Paths) -> PathBuf {
    paths.cluster().join("agent/pod-manifests")
}

fn encode(text: &str) -> String {
    url::form_urlencoded::byte_serialize(text.as_bytes()).collect()
}
