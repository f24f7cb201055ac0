//! The state of a cluster's servers and nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use http::Method;
use isopod_base::chain;
use isopod_base::times::Timestamp;
use isopod_kube_client::{Client, Config, Error, Key, Object, Query, Resource};
use isopod_kube_types::core;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::health::Problem;
use crate::routes::{MEMBERS, PREFIX, SERVER_NAME};
use crate::simulate::SIMULATED;

pub(crate) const SERVER_LABEL: &str = "isopod.io/server";
pub(crate) const URL_ANNOTATION: &str = "isopod.io/url";
const VERSION_ANNOTATION: &str = "isopod.io/version";
const ROLE_ANNOTATION: &str = "isopod.io/role";
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// The age at which a node's Lease has missed a renewal. An agent renews it every 10 s or sooner.
const LEASE_OVERDUE_S: i64 = 12;

/// The part that a server plays in the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Role {
    /// The Raft leader.
    Leader,
    /// A voter with data.
    Follower,
    /// A member that does not vote yet.
    Learner,
    /// A voter without data.
    Witness,
    /// A server on an external datastore.
    Server,
}

impl Role {
    fn votes(self) -> bool {
        matches!(self, Self::Leader | Self::Follower | Self::Witness)
    }
}

/// A server or witness.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Server {
    /// Its node name.
    pub name: String,
    /// Its part in the store.
    pub role: Role,
    /// The URL of its API, or for a witness that of its Raft port.
    pub address: String,
    /// Its version of isopod; empty if unknown.
    pub version: String,
    /// Whether it is up.
    pub healthy: bool,
}

/// A node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct Node {
    /// Its name.
    pub name: String,
    /// Whether it is Ready, and has not fallen silent.
    pub ready: bool,
    /// Whether it is not cordoned.
    pub schedulable: bool,
    /// `server` or `agent`; empty if it did not join by a token.
    pub role: String,
    /// Its internal address.
    pub address: String,
    /// Its version of isopod, or else of its kubelet.
    pub version: String,
    /// Whether it is simulated.
    pub simulated: bool,
}

/// The servers as one of them sees them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Members {
    /// The servers, by name.
    pub servers: Vec<Server>,
    /// Whether the answering server can read the newest state.
    pub has_quorum: bool,
}

impl Members {
    /// Asks a server for the members. It answers even without a quorum.
    pub async fn fetch(client: &Client) -> Result<Self, Error> {
        let members = client.send(Method::GET, &format!("{PREFIX}{MEMBERS}"), &Value::Null).await?;
        Ok(serde_json::from_value(members)?)
    }

    /// Returns the faults of the control plane.
    pub fn problems(&self) -> Vec<Problem> {
        let down = self.servers.iter().filter(|server| !server.healthy);
        let down = down.map(|server| Problem::ServerDown(server.name.clone()));
        (!self.has_quorum).then_some(Problem::NoQuorum).into_iter().chain(down).collect()
    }

    /// Returns the number of members that vote.
    pub fn voters(&self) -> usize {
        self.servers.iter().filter(|server| server.role.votes()).count()
    }

    /// Returns why the API would not outlive the loss of one of these machines, and the remedy.
    /// Without the API no copy of a replicated volume may go on alone.
    pub fn fatal_loss<'a>(&self, machines: impl IntoIterator<Item = &'a str>) -> Option<String> {
        let find = |name: &str| self.servers.iter().find(|server| server.name == name);
        machines.into_iter().filter_map(find).find_map(|Server { name, role, .. }| match role {
            Role::Server if self.servers.len() < 2 => {
                Some(format!("{name} is the only server; add another with `isopod cluster add`"))
            }
            _ if role.votes() && self.voters() < 3 => Some(format!(
                "the store would lose its quorum with {name}; it needs three servers, or two and a \
                 witness: see `isopod cluster add --help`"
            )),
            _ => None,
        })
    }
}

impl Node {
    /// Lists the nodes.
    pub async fn list(client: &Client) -> Result<Vec<Self>, Error> {
        Ok(client.list(&Resource::NODES, &Query::default()).await?.iter().map(Self::of).collect())
    }

    /// Lists the nodes. One whose server is down and whose Lease is overdue is lost, although its
    /// condition says so only after 50 s.
    pub async fn list_among(client: &Client, members: &Members) -> Result<Vec<Self>, Error> {
        let mut nodes = Self::list(client).await?;
        let is_down = |name: &str| members.servers.iter().any(|it| it.name == name && !it.healthy);
        for node in nodes.iter_mut().filter(|node| node.ready && is_down(&node.name)) {
            match client.find(&Resource::LEASES, &Key::new("kube-node-lease", &node.name)).await {
                Ok(lease) => node.ready = lease.is_some_and(|it| is_renewed(&it, Timestamp::now())),
                // The server is reported either way.
                Err(error) => {
                    tracing::warn!(node = node.name, "cannot read the Lease: {}", chain(&error))
                }
            }
        }
        Ok(nodes)
    }

    fn of(node: &Value) -> Self {
        let addresses = node["status"]["addresses"].items();
        let internal = addresses.iter().find(|address| address["type"] == "InternalIP");
        let kubelet = node["status"]["nodeInfo"]["kubeletVersion"].text();
        let taints = node["spec"]["taints"].items();
        let is_silent = taints.iter().any(|taint| taint["key"] == core::Node::SILENT_TAINT);
        Self {
            name: node.name().into(),
            ready: node.is_condition_true("Ready") && !is_silent,
            schedulable: node["spec"]["unschedulable"] != true,
            role: node.annotation(ROLE_ANNOTATION).unwrap_or_default().into(),
            address: internal.map_or("", |address| address["address"].text()).into(),
            version: node.annotation(VERSION_ANNOTATION).unwrap_or(kubelet).into(),
            simulated: node.label(SIMULATED).is_some(),
        }
    }
}

fn is_renewed(lease: &Value, now: Timestamp) -> bool {
    let renewed = Timestamp::parse(lease["spec"]["renewTime"].text());
    renewed.is_ok_and(|time| now.seconds() - time.seconds() < LEASE_OVERDUE_S)
}

/// Combines the store's members with the servers' Leases, and probes the other servers.
/// `access` holds the CA and a client certificate.
pub(crate) async fn servers(
    own_name: &str,
    store: Option<&isopod_store::Store>,
    leases: &[Value],
    access: &Config,
) -> Vec<Server> {
    let mut servers = announced_servers(leases);
    if let Some(store) = store {
        servers = store_members(store, &servers);
    }

    let check = async |mut server: Server| {
        server.healthy = server.name == own_name || is_up(&server, access).await;
        server
    };
    join_all(servers.into_values().map(check)).await
}

/// Returns the servers that have a Lease, by name.
fn announced_servers(leases: &[Value]) -> BTreeMap<String, Server> {
    let mut servers = BTreeMap::new();
    for lease in leases {
        let Some(name) = server_name(lease) else { continue };
        let text = |key| lease.annotation(key).unwrap_or_default().to_owned();
        let address = text(URL_ANNOTATION);
        let version = text(VERSION_ANNOTATION);
        let server =
            Server { name: name.into(), role: Role::Server, address, version, healthy: false };
        servers.insert(name.to_owned(), server);
    }
    servers
}

/// Returns the store's members by name, with the addresses and versions that they have announced.
fn store_members(
    store: &isopod_store::Store,
    announced: &BTreeMap<String, Server>,
) -> BTreeMap<String, Server> {
    let leader = store.status().leader;
    let mut servers = BTreeMap::new();
    for member in store.members() {
        let name = member_name(&member);
        let role = match &member {
            member if member.witness => Role::Witness,
            member if member.learner => Role::Learner,
            member if member.id == leader => Role::Leader,
            _ => Role::Follower,
        };

        let own = announced.get(&name);
        let version = own.map(|server| server.version.clone()).unwrap_or_default();
        let address = match own {
            Some(server) if !server.address.is_empty() => server.address.clone(),
            _ => member
                .client_urls
                .iter()
                .chain(&member.peer_urls)
                .next()
                .cloned()
                .unwrap_or_default(),
        };
        servers.insert(name.clone(), Server { name, role, address, version, healthy: false });
    }
    servers
}

/// Returns the name of the server that a Lease announces.
pub(crate) fn server_name(lease: &Value) -> Option<&str> {
    lease.label(SERVER_LABEL).and(lease.name().strip_prefix("isopod-server-"))
}

/// Reports whether a server answers in time, and logs why not.
async fn is_up(server: &Server, access: &Config) -> bool {
    let cause = match tokio::time::timeout(PROBE_TIMEOUT, probe(server, access)).await {
        Ok(Ok(())) => return true,
        Ok(Err(cause)) => cause,
        Err(_) => "the probe has timed out".to_owned(),
    };
    tracing::debug!(server = %server.name, %cause, "a server counts as down");
    false
}

/// Checks that a server is ready, or returns the cause as text for the log.
async fn probe(server: &Server, access: &Config) -> Result<(), String> {
    // A witness serves no API, so only its Raft port can be tried.
    if server.role == Role::Witness {
        let url = isopod_http::Url::parse(&server.address).map_err(|error| error.to_string())?;
        let connection = isopod_http::connect(url.host(), url.port()).await;
        return connection.map(drop).map_err(|error| chain(&error).to_string());
    }

    let config = Config { server: server.address.clone(), ..access.clone() };
    let client = Client::new(&config, "isopod-status").map_err(|error| error.to_string())?;
    client
        .request(Method::GET, "/readyz", Default::default(), Default::default())
        .await
        .map_err(|error| chain(&error).to_string())?;

    // Another server may have taken over the address, so ask for the name.
    match client.send(Method::GET, &format!("{PREFIX}{SERVER_NAME}"), &Value::Null).await {
        Ok(name) if name == server.name.as_str() => Ok(()),
        Ok(name) => Err(format!("the server {name} has its address")),
        Err(error) => Err(chain(&error).to_string()),
    }
}

/// Returns a member's name, or its ID if it has never started.
pub(crate) fn member_name(member: &isopod_store::Member) -> String {
    if member.name.is_empty() { format!("{:x}", member.id) } else { member.name.clone() }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_copy_may_share_a_machine_only_with_a_dispensable_server() {
        use Role::{Follower, Leader, Learner, Witness};

        for (roles, machines, is_fatal) in [
            (&[Leader][..], ["0", "agent"], true),
            (&[Leader], ["agent", "other"], false),
            (&[Leader, Follower], ["agent", "1"], true),
            (&[Leader, Follower, Learner], ["0", "1"], true),
            (&[Leader, Follower, Witness], ["0", "1"], false),
            (&[Role::Server], ["0", "agent"], true),
            (&[Role::Server, Role::Server], ["0", "1"], false),
        ] {
            let server = |(index, role): (usize, &Role)| Server {
                name: index.to_string(),
                role: *role,
                address: String::new(),
                version: String::new(),
                healthy: true,
            };
            let servers = roles.iter().enumerate().map(server).collect();
            let loss = Members { servers, has_quorum: true }.fatal_loss(machines);
            assert_eq!(loss.is_some(), is_fatal, "{roles:?} {machines:?}");
        }
    }

    #[test]
    fn a_silent_node_is_not_ready() {
        for (taint, is_ready) in [("other", true), (core::Node::SILENT_TAINT, false)] {
            let node = json!({"spec": {"taints": [{"key": taint}]},
                "status": {"conditions": [{"type": "Ready", "status": "True"}]}});
            assert_eq!(Node::of(&node).ready, is_ready);
        }
    }

    #[test]
    fn a_lease_is_overdue_after_a_missed_renewal() {
        let lease = json!({"spec": {"renewTime": "2026-01-01T00:00:00.250000Z"}});
        let at = |second| Timestamp::parse(&format!("2026-01-01T00:00:{second}Z")).unwrap();
        assert!(is_renewed(&lease, at(11)));
        assert!(!is_renewed(&lease, at(15)));
    }
}
