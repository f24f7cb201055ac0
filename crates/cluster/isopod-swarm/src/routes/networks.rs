//! Overlay networks, beside the engine's local ones.

use std::time::{Duration, Instant};

use isopod_base::times::Timestamp;
use isopod_kube_client::{Object, Resource};
use isopod_kube_workload::network_label;
use isopod_swarm_model::{Error, Kind, Record, Result, Service, labels, network, select};
use serde_json::{Value, json};

use crate::engine;
use crate::http::{Call, Response, empty, ok, respond};
use crate::store::{self, Store};

const DETACH_TIMEOUT: Duration = Duration::from_secs(5);

async fn describe(store: &Store, networks: &[Record]) -> Result<Vec<Value>> {
    let swarm = store.cluster().await?;
    Ok(networks.iter().map(|it| network::describe(it, swarm.document["PodRange"].text())).collect())
}

/// Returns a service that needs a network.
fn user<'a>(network: &Record, services: &'a [Record]) -> Option<&'a Record> {
    services.iter().find(|service| match network.spec()["Ingress"] == true {
        true => Service(service).ports().iter().any(|port| port["PublishMode"] == "ingress"),
        false => Service(service).attachments().iter().any(|it| it["Target"] == network.id()),
    })
}

async fn has_containers(store: &Store, network: &Record) -> Result<bool> {
    let query =
        store::labelled(format!("{},{}", labels::ATTACHMENT, network_label(network.name())));
    Ok(store.objects(&Resource::PODS, &query).await?.iter().any(|pod| !pod.is_terminating()))
}

/// `GET /networks`. Without a quorum, it lists the local ones.
pub(super) async fn list(call: &Call) -> Result<Response> {
    let local = engine::json(engine::forward(call).await?).await?;
    let filters = call.filters(&["dangling", "driver", "id", "label", "name", "scope", "type"])?;
    let overlays = async {
        let store = call.daemon.manager().await?;
        let (mut networks, services) =
            (store.list(Kind::Network).await?, store.list(Kind::Service).await?);
        networks.retain(|network| {
            let is_unused = user(network, &services).is_none();
            let is_match = |pattern: &str| {
                regex_lite::Regex::new(pattern).is_ok_and(|it| it.is_match(network.name()))
            };
            filters.prefixes("id", network.id())
                && filters.passes("name", is_match)
                && filters.has_labels("label", &network.spec()["Labels"])
                && filters.equals("driver", "overlay")
                && filters.equals("scope", "swarm")
                && filters.equals("type", "custom")
                && filters.passes("dangling", |value| ["true", "1"].contains(&value) == is_unused)
        });
        describe(&store, &networks).await
    };
    ok([local.items(), &overlays.await.unwrap_or_default()].concat())
}

/// `GET /networks/{name}`
pub(super) async fn inspect(call: &Call, name: &str) -> Result<Response> {
    let (local, scope) = (engine::forward(call).await?, call.parameter("scope"));
    if local.status() != 404 || !["", "swarm"].contains(&scope.as_str()) {
        return Ok(local);
    }
    let store = call.daemon.manager().await?;
    let mut networks = store.list(Kind::Network).await?;
    networks.extend(network::predefined());
    let network = select(Kind::Network, networks, name, |it| (it.id(), it.name()))?;
    ok(describe(&store, &[network]).await?.pop())
}

/// `POST /networks/create`
pub(super) async fn create(call: &Call) -> Result<Response> {
    let spec = call.decode("NetworkSpec")?;
    if spec["Driver"] != "overlay" && spec["Scope"] != "swarm" {
        return engine::forward(call).await;
    }
    let store = call.daemon.manager().await?;
    let _writing = call.daemon.writing.lock().await;
    let warning = network::check(&spec, &store.list(Kind::Network).await?)?;
    let name = spec["Name"].text().to_owned();
    let taken = || Error::new(409, format_args!("network with name {name} already exists"));
    let local = engine::get(&call.daemon.paths, &format!("/networks/{name}")).await;
    if local.is_ok_and(|local| local["Name"] == name.as_str()) {
        return Err(taken());
    }
    match store
        .put(&Record::new(Kind::Network, &name, &crate::new_id(), spec, Timestamp::now()))
        .await
    {
        Err(error) if error.status == 409 => Err(taken()),
        outcome => {
            outcome.map(|network| respond(201, &json!({"Id": network.id(), "Warning": warning})))
        }
    }
}

/// `DELETE /networks/{name}`
pub(super) async fn remove(call: &Call, name: &str) -> Result<Response> {
    let local = engine::forward(call).await?;
    if local.status() != 404 {
        return Ok(local);
    }
    let store = call.daemon.manager().await?;
    let _writing = call.daemon.writing.lock().await;
    let network = store.find(Kind::Network, name).await?;
    if let Some(service) = user(&network, &store.list(Kind::Service).await?) {
        let (network, service) = (network.id(), service.id());
        return Err(Error::precondition(format_args!(
            "network {network} is in use by service {service}"
        )));
    }
    // The pod of a container that was just removed takes a moment to go.
    let began = Instant::now();
    while has_containers(&store, &network).await? {
        if began.elapsed() > DETACH_TIMEOUT {
            let id = network.id();
            return Err(Error::precondition(format_args!("network {id} is in use by a container")));
        }
        tokio::time::sleep(DETACH_TIMEOUT / 50).await;
    }
    store.remove(&network).await?;
    empty(204)
}

/// `POST /networks/prune`
pub(super) async fn prune(call: &Call) -> Result<Response> {
    let mut deleted =
        engine::json(engine::forward(call).await?).await?["NetworksDeleted"].items().to_vec();
    let (store, filters) =
        (call.daemon.manager().await?, call.filters(&["label", "label!", "until"])?);
    // Which networks an age or a negation spares is the engine's rule, so those filters spare all.
    let is_plain = filters.values("until").chain(filters.values("label!")).next().is_none();
    let _writing = call.daemon.writing.lock().await;
    let services = store.list(Kind::Service).await?;
    for network in store.list(Kind::Network).await? {
        let is_chosen = is_plain && filters.has_labels("label", &network.spec()["Labels"]);
        if is_chosen
            && network.spec()["Ingress"] != true
            && user(&network, &services).is_none()
            && !has_containers(&store, &network).await?
        {
            store.remove(&network).await?;
            deleted.push(network.name().into());
        }
    }
    ok(json!({"NetworksDeleted": deleted}))
}
