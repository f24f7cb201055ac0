//! Finds out whether this machine's firewall keeps visitors from the cluster's sites.

use anyhow::Result;
use isopod_closed_ports::find_closed_ports;
use isopod_kube_addons::orders::automatic_hosts;
use isopod_kube_client::{Client, Config, Object, Query, Resource};
use isopod_kube_operations::objects;
use isopod_kube_types::Meta;
use isopod_kube_types::core::Node;
use isopod_kube_types::networking::Ingress;
use serde_json::Value;

use crate::server::own_node;
use crate::{Address, MANAGER, gateway_api};

/// An Ingress controller whose ports are closed.
pub struct BlockedIngress {
    /// The fault, as a sentence.
    pub message: String,
    /// The remedy.
    pub advice: String,
}

impl BlockedIngress {
    /// Like [`Self::find`], for a cluster as the user names it.
    pub async fn find_at(address: &Address) -> Result<Option<Self>> {
        Self::find(&address.load_config()?).await
    }

    /// Examines this machine. It asks the cluster only if a port is closed.
    pub async fn find(config: &Config) -> Result<Option<Self>> {
        let Some(firewall) = find_closed_ports(&[80, 443]) else { return Ok(None) };

        let client = &Client::new(config, MANAGER)?;
        let nodes: Vec<Node> = objects::list(client, &Query::default()).await?;
        let Some(node) = own_node(&nodes) else { return Ok(None) };

        // Another controller is reached through a Service, which input rules do not see.
        let classes = client.list(&Resource::INGRESS_CLASSES, &Query::default()).await?;
        let is_built_in =
            |class: &Value| class.label("app.kubernetes.io/managed-by") == Some("isopod-addons");
        let ingresses: Vec<Ingress> = objects::list(client, &Query::default()).await?;
        let gateways = gateway_api::gateways(client).await?;
        if (ingresses.is_empty() && gateways.is_empty()) || !classes.iter().any(is_built_in) {
            return Ok(None);
        }

        // A site with certificates may close HTTP on purpose, and one without them HTTPS.
        let has_tls = |it: &Ingress| !it.spec.tls.is_empty() || !automatic_hosts(it).is_empty();
        let mut listeners = gateways.iter().flat_map(|gateway| &gateway.spec.listeners);
        let has_https = ingresses.iter().any(has_tls) || listeners.any(|it| it.protocol == "HTTPS");
        let needed = if has_https { 443 } else { 80 };
        Ok(firewall.closed_ports.contains(&needed).then(|| Self {
            message: format!("on {}, {}", node.name(), firewall.message()),
            advice: firewall.advice(),
        }))
    }
}

impl std::fmt::Display for BlockedIngress {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}; {}", self.message, self.advice)
    }
}

/// Returns the warning for `up`, whose release has succeeded whatever this finds.
pub(crate) async fn warning(address: &Address) -> Option<String> {
    match BlockedIngress::find_at(address).await {
        Ok(blocked) => blocked.map(|it| it.to_string()),
        Err(error) => Some(format!("cannot tell whether a firewall blocks the Ingress: {error:#}")),
    }
}
