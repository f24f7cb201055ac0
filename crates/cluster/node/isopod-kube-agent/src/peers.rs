//! The other nodes of the cluster, and connections to their APIs over mutual TLS.
//!
//! A kubelet's identity may see only its own Node, so this uses that of the node's add-ons.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use isopod_kube_client::{Client, Config, ConfigError, Informer, Object, Query, Resource};
use isopod_kube_network::addresses_of;
use serde_json::Value;

use crate::describe;

pub(crate) const SERVER_LABEL: &str = "node-role.kubernetes.io/control-plane";
const USER_AGENT: &str = "isopod-peer";
/// The wait for the first list of nodes. Static pods start without the API server.
const SYNC_TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) struct Peers {
    kubeconfig: PathBuf,
    nodes: Informer,
}

impl Peers {
    pub(crate) fn start(kubeconfig: &Path) -> Result<Self, ConfigError> {
        let client = Client::new(&Config::load(Some(kubeconfig), None)?, USER_AGENT)?;
        let nodes = Informer::start(&client, &Resource::NODES, Query::default());
        Ok(Self { kubeconfig: kubeconfig.to_owned(), nodes })
    }

    /// Returns all nodes by name, this one too.
    pub(crate) async fn nodes(&self) -> Vec<Arc<Value>> {
        tokio::time::timeout(SYNC_TIMEOUT, self.nodes.synced()).await.ok();
        let mut nodes = self.nodes.list();
        nodes.sort_by(|a, b| a.name().cmp(b.name()));
        nodes
    }

    /// Returns a client of a node's API. The credentials are read each time, since they are renewed.
    pub(crate) fn connect(&self, node: &Value) -> Result<Client, String> {
        let address = addresses_of(node, "InternalIP").first().copied();
        let address =
            SocketAddr::new(address.ok_or("the node has no address")?, kubelet_port(node));
        let Config { ca, identity, .. } =
            Config::load(Some(&self.kubeconfig), None).map_err(describe)?;
        let config =
            Config { server: format!("https://{address}"), ca, identity, ..Config::default() };
        Client::new(&config, USER_AGENT).map_err(describe)
    }
}

pub(crate) fn kubelet_port(node: &Value) -> u16 {
    isopod_kube_network::port_number(&node["status"]["daemonEndpoints"]["kubeletEndpoint"]["Port"])
        .unwrap_or(10250)
}
