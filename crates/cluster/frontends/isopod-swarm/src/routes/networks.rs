//! Overlay networks, beside the engine's local ones.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use isopod_base::times::Timestamp;
use isopod_docker_types::{
    ContainerSummary, EndpointResource, NetworkCreateResponse, NetworkInspect, NetworksPruneReport,
};
use isopod_kube_client::{Object, Resource};
use isopod_kube_workload::network_label;
use isopod_swarm_model::document::{CONTAINERS, POD_RANGE};
use isopod_swarm_model::json::{parse, view};
use isopod_swarm_model::network::spec_of;
use isopod_swarm_model::spec::{NetworkSpec, PublishMode, ServiceSpec};
use isopod_swarm_model::{Error, Kind, Record, Result, labels, network, select, subnets};
use serde_json::json;

use crate::cleanup::SERVICE_RANGE;
use crate::daemon::State;
use crate::http::{Call, Response, empty, ok, respond};
use crate::store::{self, Store};
use crate::{attachments, engine, lock};

const DETACH_TIMEOUT: Duration = Duration::from_secs(5);
/// The time that a worker waits for a manager before it shows only its local networks.
const WORKER_TIMEOUT: Duration = Duration::from_secs(5);
/// The time after such a wait in which it does not ask again.
const WORKER_PAUSE: Duration = Duration::from_secs(15);

/// The overlay networks that a member shows.
struct Visible {
    networks: Vec<Record>,
    /// All services, on a manager.
    services: Vec<Record>,
    /// The running containers of this node, tasks included.
    containers: Vec<ContainerSummary>,
    pod_range: String,
}

impl Visible {
    /// A manager shows all networks. A worker shows those that its containers use, as in Docker, and
    /// the attachable ones, so that compose finds an external network before its first use.
    async fn of(call: &Call) -> Result<Self> {
        let containers: Vec<ContainerSummary> =
            engine::get_as(&call.daemon.paths, "/containers/json").await?;
        let session = match call.daemon.state() {
            State::Active(session) if !session.member.is_manager => session,
            _ => {
                let store = call.daemon.manager().await?;
                return Ok(Self {
                    networks: store.list(Kind::Network).await?,
                    services: store.list(Kind::Service).await?,
                    containers,
                    pod_range: POD_RANGE.get(&store.cluster().await?.document).unwrap_or_default(),
                });
            }
        };

        let read = async {
            let store = session.store().await;
            let networks = attachments::networks(&store, &session).await?;
            Ok::<_, Error>((networks, attachments::pod_range(&store).await?))
        };

        // Commands for local networks must stay fast while the managers are away.
        let unreachable = || Error::new(503, "no manager of the swarm answers");
        if lock(&session.timed_out).is_some_and(|time| time.elapsed() < WORKER_PAUSE) {
            return Err(unreachable());
        }
        let Ok(outcome) = tokio::time::timeout(WORKER_TIMEOUT, read).await else {
            *lock(&session.timed_out) = Some(Instant::now());
            return Err(unreachable());
        };

        let (mut networks, pod_range) = outcome?;
        networks.retain(|network| {
            spec_of(network).attachable || !members(network, &containers).is_empty()
        });
        Ok(Self { networks, services: Vec::new(), containers, pod_range })
    }
}

/// Returns the `Containers` of a network's document.
fn members(
    network: &Record,
    containers: &[ContainerSummary],
) -> BTreeMap<String, EndpointResource> {
    let member = |container: &ContainerSummary| {
        let mut endpoints = container.network_settings.networks.values();
        let endpoint = endpoints.find(|endpoint| endpoint.network_id == network.id())?;
        let document = EndpointResource {
            name: container.names.first()?.trim_start_matches('/').to_owned(),
            endpoint_id: endpoint.endpoint_id.clone(),
            mac_address: endpoint.mac_address.clone(),
            ipv4_address: format!("{}/{}", endpoint.ip_address, endpoint.ip_prefix_len),
            ipv6_address: String::new(),
        };
        (!endpoint.ip_address.is_empty()).then(|| (container.id.clone(), document))
    };
    containers.iter().filter_map(member).collect()
}

/// Returns a service that needs a network. One whose spec cannot be read may need any.
fn user<'a>(network: &Record, services: &'a [Record]) -> Option<&'a Record> {
    let is_ingress = spec_of(network).ingress;
    let needs = |spec: ServiceSpec| match is_ingress {
        true => spec.endpoint_spec.ports.iter().any(|it| it.publish_mode == PublishMode::Ingress),
        false => spec.attachments().iter().any(|it| it.target == network.id()),
    };
    services.iter().find(|service| parse(service.spec()).ok().is_none_or(needs))
}

/// Returns the names of the pods of a network's attached containers.
async fn attached_pods(store: &Store, network: &Record) -> Result<Vec<String>> {
    let query =
        store::labelled(format!("{},{}", labels::ATTACHMENT, network_label(network.name())));
    let pods = store.objects(&Resource::PODS, &query).await?;
    Ok(pods.iter().filter(|pod| !pod.is_terminating()).map(|pod| pod.name().to_owned()).collect())
}

/// `GET /networks`. Without a quorum, it lists the local ones.
pub(super) async fn list(call: &Call) -> Result<Response> {
    let local = engine::json(engine::forward(call).await?).await?;
    let filters = call.filters(&["dangling", "driver", "id", "label", "name", "scope", "type"])?;
    let overlays = async {
        let Visible { mut networks, services, containers, pod_range } = Visible::of(call).await?;
        networks.retain(|network| {
            let is_unused =
                user(network, &services).is_none() && members(network, &containers).is_empty();
            let is_match = |pattern: &str| {
                regex_lite::Regex::new(pattern).is_ok_and(|it| it.is_match(network.name()))
            };
            filters.prefixes("id", network.id())
                && filters.passes("name", is_match)
                && filters.matches_labels("label", &network.labels())
                && filters.equals("driver", "overlay")
                && filters.equals("scope", "swarm")
                && filters.equals("type", "custom")
                && filters.passes("dangling", |value| ["true", "1"].contains(&value) == is_unused)
        });
        Ok::<_, Error>(Vec::from_iter(networks.iter().map(|it| network::describe(it, &pod_range))))
    };
    ok([local.items(), &overlays.await.unwrap_or_default()].concat())
}

/// `GET /networks/{name}`
pub(super) async fn inspect(call: &Call, name: &str) -> Result<Response> {
    let local = engine::forward(call).await?;
    if local.status() != 404 || !["", "swarm"].contains(&call.parameter("scope").as_str()) {
        return Ok(local);
    }
    let Visible { mut networks, containers, pod_range, .. } = match Visible::of(call).await {
        Err(_) if !call.daemon.is_manager() => return Ok(local),
        visible => visible?,
    };

    networks.extend(network::predefined());
    let network = select(Kind::Network, networks, name, |it| (it.id(), it.name()))?;
    let mut document = network::describe(&network, &pod_range);
    let members = members(&network, &containers);
    if !members.is_empty() {
        CONTAINERS.set(&mut document, json!(members));
    }
    ok(document)
}

/// `POST /networks/create`
pub(super) async fn create(call: &Call) -> Result<Response> {
    let spec = call.decode("NetworkSpec")?;
    let NetworkSpec { name, driver, scope, .. } = parse(&spec)?;
    let taken = || Error::new(409, format_args!("network with name {name} already exists"));
    if driver != "overlay" && scope != "swarm" {
        // A local network would hide the overlay. Without a quorum, it can still be created.
        let visible = tokio::time::timeout(WORKER_TIMEOUT, Visible::of(call)).await;
        if let Ok(Ok(Visible { networks, .. })) = visible
            && networks.iter().any(|network| network.name() == name)
        {
            return Err(taken());
        }
        return engine::forward(call).await;
    }

    let store = call.daemon.manager().await?;
    let _writing = call.daemon.writing.lock().await;
    let existing = store.list(Kind::Network).await?;
    let warning = network::check(&spec, &existing)?;
    let local = engine::get(&call.daemon.paths, &format!("/networks/{name}")).await;
    let is_local = local.is_ok_and(|local| view::<NetworkInspect>(&local).name == name);
    if is_local || existing.iter().any(|other| other.name() == name) {
        return Err(taken());
    }

    let mut network = Record::new(Kind::Network, &name, &crate::new_id(), spec, Timestamp::now());
    network::confine(&mut network, &store.nodes().await?)?;
    let pod_range = POD_RANGE.get(&store.cluster().await?.document).unwrap_or_default();
    let unused = subnets::enable(&mut network, &existing, &[&pod_range, SERVICE_RANGE])?;
    let warnings = [warning].into_iter().chain(unused).filter(|text| !text.is_empty());
    let warning = Vec::from_iter(warnings).join("; ");
    match store.put(&network).await {
        Err(error) if error.status == 409 => Err(taken()),
        outcome => outcome.map(|network| {
            respond(201, &json!(NetworkCreateResponse { id: network.id().to_owned(), warning }))
        }),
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
        let service = service.id();
        return Err(Error::precondition(match spec_of(&network).ingress {
            true => {
                format!("ingress network cannot be removed because service {service} depends on it")
            }
            false => format!("network {} is in use by service {service}", network.id()),
        }));
    }

    // The pod of a container that was just removed takes a moment to go. As in Docker, a stopped
    // container does not count, but only those of this node are known to have stopped.
    let began = Instant::now();
    let idle = loop {
        let attached = attached_pods(&store, &network).await?;
        let mut idle = attachments::idle_pods(&call.daemon).await?;
        idle.retain(|mirror, _| attached.contains(mirror));
        if idle.len() == attached.len() {
            break idle;
        }
        if began.elapsed() > DETACH_TIMEOUT {
            let id = network.id();
            return Err(Error::precondition(format_args!("network {id} is in use by a container")));
        }
        tokio::time::sleep(DETACH_TIMEOUT / 50).await;
    };

    store.remove(&network).await?;
    // Without its pod a container fails to start, and cannot reach a later network of that name.
    idle.values().for_each(|pod| attachments::remove_pod(&call.daemon.paths, pod));
    empty(204)
}

/// `POST /networks/prune`
pub(super) async fn prune(call: &Call) -> Result<Response> {
    let local = engine::json(engine::forward(call).await?).await?;
    let mut deleted = view::<NetworksPruneReport>(&local).networks_deleted;

    let store = call.daemon.manager().await?;
    let filters = call.filters(&["label", "label!", "until"])?;
    // Which networks an age or a negation spares is the engine's rule, so those filters spare all.
    let is_plain = filters.values("until").chain(filters.values("label!")).next().is_none();
    let _writing = call.daemon.writing.lock().await;
    let services = store.list(Kind::Service).await?;
    for network in store.list(Kind::Network).await? {
        let is_chosen = is_plain && filters.matches_labels("label", &network.labels());
        if is_chosen
            && !spec_of(&network).ingress
            && user(&network, &services).is_none()
            && attached_pods(&store, &network).await?.is_empty()
        {
            store.remove(&network).await?;
            deleted.push(network.name().into());
        }
    }
    ok(json!({"NetworksDeleted": deleted}))
}
