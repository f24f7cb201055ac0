//! Calls on networks.

use http::Method;
use isopod_docker_types::{
    EndpointSettings, Filters, NetworkConnectRequest, NetworkCreateRequest, NetworkCreateResponse,
    NetworkDisconnectRequest, NetworkInspect,
};

use super::encode;
use crate::{Client, Payload, Result, query, segment};

/// Calls on networks.
#[derive(Clone, Copy)]
pub struct Networks<'a>(pub(super) &'a Client);

impl Networks<'_> {
    /// Lists networks, without their containers.
    pub async fn list(self, filters: &Filters) -> Result<Vec<NetworkInspect>> {
        self.0.get(&format!("/networks{}", query(&[("filters", &encode(filters))]))).await
    }

    /// Returns a network with its running containers.
    pub async fn inspect(self, network: &str) -> Result<NetworkInspect> {
        self.0.get(&path(network, "")).await
    }

    /// Creates a network.
    pub async fn create(self, request: &NetworkCreateRequest) -> Result<NetworkCreateResponse> {
        self.0.post("/networks/create", request).await
    }

    /// Removes a network.
    pub async fn remove(self, network: &str) -> Result<()> {
        self.0.call(Method::DELETE, &path(network, ""), Payload::Empty).await
    }

    /// Connects a container to a network.
    pub async fn connect(
        self,
        network: &str,
        container: &str,
        endpoint: EndpointSettings,
    ) -> Result<()> {
        let request = NetworkConnectRequest {
            container: container.to_owned(),
            endpoint_config: Some(endpoint),
        };
        self.0.call(Method::POST, &path(network, "/connect"), Payload::json(&request)?).await
    }

    /// Disconnects a container from a network.
    pub async fn disconnect(self, network: &str, container: &str, force: bool) -> Result<()> {
        let request = NetworkDisconnectRequest { container: container.to_owned(), force };
        self.0.call(Method::POST, &path(network, "/disconnect"), Payload::json(&request)?).await
    }
}

fn path(network: &str, action: &str) -> String {
    format!("/networks/{}{action}", segment(network))
}
