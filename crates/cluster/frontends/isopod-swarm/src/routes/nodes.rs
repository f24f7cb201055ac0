//! Nodes.

use isopod_base::times::Timestamp;
use isopod_kube_client::{Query, Resource};
use isopod_kube_types::Meta;
use isopod_kube_types::coordination::Lease;
use isopod_swarm_model::document::{MANAGER_STATUS, ManagerStatus};
use isopod_swarm_model::json::parse;
use isopod_swarm_model::spec::{NodeSpec, Role};
use isopod_swarm_model::{Error, Kind, Node, Result, select};
use serde_json::Value;

use crate::http::{Call, Response, empty, ok};
use crate::store::Store;
use crate::{reconciler, roles};

/// The label of the Lease that each server has in `kube-system`.
const SERVER_LABEL: &str = "isopod.io/server";

/// The state of the managers.
struct Managers {
    servers: Vec<Lease>,
    leader: String,
}

impl Managers {
    async fn read(store: &Store) -> Result<Self> {
        let query = Query { labels: SERVER_LABEL.into(), ..Query::in_namespace("kube-system") };
        let servers = store.typed(&Resource::LEASES, &query).await?;
        let lease: Option<Lease> =
            store.get_optional(&Resource::LEASES, &reconciler::lease()).await?;
        let leader = lease.and_then(|lease| lease.spec.holder_identity).unwrap_or_default();
        Ok(Self { servers, leader })
    }

    /// Returns whether a node's server is up, or `None` if it has none.
    fn is_reachable(&self, node: &Node) -> Option<bool> {
        let lease =
            self.servers.iter().find(|lease| lease.label(SERVER_LABEL) == Some(node.name()))?;
        let is_held = lease.spec.holder_identity.as_ref().is_some_and(|holder| !holder.is_empty());
        Some(is_held && !node.is_down())
    }

    fn describe(&self, node: &Node) -> Value {
        let mut document = node.describe();
        if let Some(is_reachable) = self.is_reachable(node) {
            let status = ManagerStatus {
                leader: self.leader == node.name(),
                reachability: if is_reachable { "reachable" } else { "unreachable" }.to_owned(),
                addr: node.manager_address(),
            };
            MANAGER_STATUS.set(&mut document, status);
        }
        document
    }
}

/// Selects a node by its ID, its host name or a prefix of its ID.
pub(super) fn find(nodes: &[Node], term: &str) -> Result<Node> {
    let named = nodes.iter().filter(|node| node.record.name() == term && !term.is_empty());
    if let [node] = Vec::from_iter(named)[..] {
        return Ok(node.clone());
    }
    select(Kind::Node, nodes.to_vec(), term, |node| (node.id(), node.hostname()))
}

/// `GET /nodes`
pub(super) async fn list(call: &Call) -> Result<Response> {
    let store = call.daemon.manager().await?;
    let filters = call.filters(&["id", "label", "membership", "name", "node.label", "role"])?;
    let mut nodes = store.nodes().await?;
    let managers = Managers::read(&store).await?;
    nodes.retain(|node| {
        let spec = node.spec();
        filters.matches(node.id(), node.hostname(), &node.labels_of_engine())
            && filters.matches_labels("node.label", &spec.labels)
            && filters.equals("role", spec.role.map_or("", Role::name))
            && filters.equals("membership", "accepted")
    });
    ok(Value::from_iter(nodes.iter().map(|node| managers.describe(node))))
}

/// `GET /nodes/{name}`
pub(super) async fn inspect(call: &Call, name: &str) -> Result<Response> {
    let store = call.daemon.manager().await?;
    let node = find(&store.nodes().await?, name)?;
    ok(Managers::read(&store).await?.describe(&node))
}

/// `POST /nodes/{name}/update`
pub(super) async fn update(call: &Call, name: &str) -> Result<Response> {
    let store = call.daemon.manager().await?;
    let spec = call.decode("NodeSpec")?;
    let _writing = call.daemon.writing.lock().await;
    let nodes = store.nodes().await?;
    let mut node = find(&nodes, name)?;
    call.check_version("node", node.record.version())?;

    let NodeSpec { name: _, labels: _ /* The leader applies them. */, role, availability } =
        parse(&spec)?;
    let role = role.ok_or_else(|| Error::new(400, "invalid Role: \"\""))?;
    availability.ok_or_else(|| Error::new(400, "invalid Availability: \"\""))?;

    let managers = Managers::read(&store).await?;
    let is_promoted = role == Role::Manager && managers.is_reachable(&node).is_none();
    let is_demoted = role == Role::Worker && node.is_manager();
    let others = Vec::from_iter(nodes.iter().filter(|it| it.is_manager() && it.id() != node.id()));
    let servers = others.iter().filter(|other| managers.is_reachable(other).is_some()).count();
    let up =
        Vec::from_iter(others.iter().filter(|other| managers.is_reachable(other) == Some(true)));
    if is_demoted && servers == 0 {
        return Err(Error::precondition("attempting to demote the last manager of the swarm"));
    }
    if is_demoted && up.len() * 2 <= servers {
        return Err(Error::precondition(
            "can't remove member from the raft: this would result in a loss of quorum",
        ));
    }

    node.record.revise(spec, Timestamp::now());
    node.record = store.put(&node.record).await?;
    if let Some(manager) = up.first().filter(|_| is_promoted) {
        roles::invite(&store, &node, manager.manager_address()).await?;
    } else if is_demoted {
        roles::withdraw(&store, &node).await?;
        if managers.is_reachable(&node) == Some(false) {
            roles::remove_server(&store, node.name()).await?;
        }
    }
    empty(200)
}

/// `DELETE /nodes/{name}`
pub(super) async fn remove(call: &Call, name: &str) -> Result<Response> {
    let store = call.daemon.manager().await?;
    let mut node = find(&store.nodes().await?, name)?;
    let id = node.id();
    if node.is_manager() {
        return Err(Error::precondition(format_args!(
            "node {id} is a cluster manager and is a member of the raft cluster. It must be demoted to worker before removal"
        )));
    }
    if !node.is_down() && !call.flag("force") {
        return Err(Error::precondition(format_args!(
            "node {id} is not down and can't be removed"
        )));
    }
    roles::remove_server(&store, node.name()).await?;
    node.mark_removed();
    store.put(&node.record).await?;
    store.delete(&Resource::NODES, node.name()).await?;
    empty(200)
}
