//! The other nodes of the cluster, and connections to their APIs over mutual TLS.
//!
//! A kubelet's identity may see only its own Node, so this uses the identity of the node's add-ons.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use isopod_kube_client::{Client, Config, ConfigError, Query, Resource, TypedInformer};
use isopod_kube_network::NodeView;
use isopod_kube_types::core::{Node, NodeAddressType};

use crate::api;

pub(crate) const SERVER_LABEL: &str = "node-role.kubernetes.io/control-plane";
const USER_AGENT: &str = "isopod-peer";
/// The wait for the first list of nodes. Static pods start without the API server.
const SYNC_TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) struct Peers {
    kubeconfig: PathBuf,
    nodes: TypedInformer<Node>,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum ConnectError {
    #[error("the node has no address")]
    NoAddress,
    #[error(transparent)]
    Config(#[from] ConfigError),
}

impl Peers {
    pub(crate) fn start(kubeconfig: &Path) -> Result<Self, ConfigError> {
        let client = Client::new(&Config::load(Some(kubeconfig), None)?, USER_AGENT)?;
        let nodes = TypedInformer::start(&client, &Resource::NODES, Query::default(), api::decode);
        Ok(Self { kubeconfig: kubeconfig.to_owned(), nodes })
    }

    /// Returns all nodes by name, this one too.
    pub(crate) async fn nodes(&self) -> Vec<Arc<Node>> {
        if tokio::time::timeout(SYNC_TIMEOUT, self.nodes.synced()).await.is_err() {
            tracing::debug!("the list of the other nodes may be incomplete");
        }
        self.nodes.list()
    }

    /// Returns whether the cluster is known to have no other node.
    pub(crate) fn is_alone(&self) -> bool {
        self.count() == Some(1)
    }

    /// Returns the number of nodes, with this one, once they have been listed.
    pub(crate) fn count(&self) -> Option<usize> {
        self.nodes.is_synced().then(|| self.nodes.list().len())
    }

    /// Calls `handler` whenever a node joins.
    pub(crate) fn on_join(&self, handler: impl Fn() + Send + 'static) {
        self.nodes.on_change(move |change| {
            if change.old.is_none() {
                handler();
            }
        });
    }

    /// Returns a client of a node's API. The credentials are read each time, since they are renewed.
    pub(crate) fn connect(&self, node: &Node) -> Result<Client, ConnectError> {
        let address = api_address(node).ok_or(ConnectError::NoAddress)?;

        let Config { ca, identity, .. } = Config::load(Some(&self.kubeconfig), None)?;
        let config =
            Config { server: format!("https://{address}"), ca, identity, ..Config::default() };
        Ok(Client::new(&config, USER_AGENT)?)
    }
}

/// Returns whether a node's machine answers within a limit. Its kernel does that under any load,
/// and also by a refusal.
pub(crate) async fn is_reachable(node: &Node, limit: Duration) -> bool {
    let Some(address) = api_address(node) else { return false };
    match tokio::time::timeout(limit, tokio::net::TcpStream::connect(address)).await {
        // This machine's own kernel says so when ARP has failed.
        Ok(Err(error)) => error.kind() != std::io::ErrorKind::HostUnreachable,
        connected => connected.is_ok(),
    }
}

fn api_address(node: &Node) -> Option<SocketAddr> {
    let address = *NodeView::from(node).addresses(NodeAddressType::InternalIp).first()?;
    Some(SocketAddr::new(address, kubelet_port(node)))
}

pub(crate) fn kubelet_port(node: &Node) -> u16 {
    NodeView::from(node).kubelet_port().unwrap_or(10250)
}
