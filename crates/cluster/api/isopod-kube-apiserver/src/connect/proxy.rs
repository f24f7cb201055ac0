//! The `proxy` subresource of pods, Services and nodes.

use std::net::IpAddr;

use bytes::Bytes;
use http::request::Parts;
use isopod_yaml::lenient::{items, text};

use super::links::Links;
use super::{Connector, kubelet_port, node_address, origin};
use crate::call::Call;
use crate::encode::{Response, respond};
use crate::outbound::Target;
use crate::{ApiError, Result};

impl Connector {
    pub(super) async fn proxy(&self, call: &Call, parts: &Parts, body: Bytes) -> Result<Response> {
        // `/api/v1[/namespaces/NAMESPACE]/RESOURCE/NAME/proxy` comes first.
        let own_segments = if call.served.namespaced { 8 } else { 6 };
        let rest = parts.uri.path().splitn(own_segments + 1, '/').nth(own_segments);
        let prefix = parts.uri.path().strip_suffix(rest.unwrap_or_default()).unwrap_or_default();
        let query = parts.uri.query().map(|query| format!("?{query}")).unwrap_or_default();
        let target = self.proxy_target(call)?;
        if rest.is_none()
            && matches!(parts.method.as_str(), "GET" | "HEAD")
            && !parts.headers.contains_key("upgrade")
        {
            // Relative links work only below the slash.
            let mut response = respond(301, "text/plain", "");
            let location = format!("{prefix}/{query}").parse().map_err(ApiError::bad_request)?;
            response.headers_mut().insert("location", location);
            return Ok(response);
        }
        let path = format!("/{}{query}", rest.unwrap_or_default());

        // As upstream does. It also tells a local backend that this process is not the caller.
        let mut parts = parts.clone();
        let original = parts.uri.path().parse().map_err(ApiError::bad_request)?;
        parts.headers.insert("x-forwarded-uri", original);
        let unreachable = |error: &dyn std::error::Error| {
            let message = format!("error trying to reach service: {error}");
            ApiError::new(503, "ServiceUnavailable", message)
        };
        let response = self.repeat(&target, &path, &parts, body).await;
        let response = response.map_err(|error| unreachable(&error))?;

        let links = Links { prefix: prefix.trim_end_matches('/'), backend: target.url.authority() };
        links.rewrite(response, &parts.method).await.map_err(|error| unreachable(&error))
    }

    /// Resolves a name of the form `[SCHEME:]NAME[:PORT]`.
    fn proxy_target(&self, call: &Call) -> Result<Target> {
        let invalid = || ApiError::bad_request(format!("invalid request {:?}", call.name));
        let (scheme, name, port) = match call.name.split(':').collect::<Vec<_>>()[..] {
            [name] => ("http", name, ""),
            [name, port] | ["", name, port] => ("http", name, port),
            [scheme @ ("http" | "https"), name, port] => (scheme, name, port),
            _ => return Err(invalid()),
        };

        let number = |default: u64| {
            if port.is_empty() { Ok(default) } else { port.parse().map_err(|_| invalid()) }
        };
        let (host, port) = if call.served.is("Service") {
            self.service_endpoint(&call.namespace, name, port)?
        } else if call.served.is("Node") {
            let node = self.stored("Node", "", name)?;
            match number(kubelet_port(&node))? {
                port if port == kubelet_port(&node) => return self.kubelet(&node),
                port => (node_address(&node)?.to_owned(), port),
            }
        } else {
            let pod = self.stored("Pod", &call.namespace, name)?;
            let first = items(&pod["spec"]["containers"])
                .iter()
                .find_map(|one| one["ports"][0]["containerPort"].as_u64());
            let default = first.unwrap_or(if scheme == "https" { 443 } else { 80 });
            (text(&pod["status"]["podIP"]).to_owned(), number(default)?)
        };

        if !host.parse().is_ok_and(is_global_unicast) {
            return Err(ApiError::bad_request("address not allowed"));
        }
        let target = || Target::new(&origin(scheme, &host, port), isopod_tls::client_of_any(None)?);
        target().map_err(ApiError::internal)
    }

    /// Chooses a ready endpoint for a Service's port. It must be a pod of the same namespace, or
    /// whoever may write EndpointSlices could reach any address through this server.
    fn service_endpoint(&self, namespace: &str, name: &str, port: &str) -> Result<(String, u64)> {
        let service = self.stored("Service", namespace, name)?;
        let ports = items(&service["spec"]["ports"]).iter();
        let mut numbers = ports.filter_map(|own| Some((own["port"].as_u64()?, text(&own["name"]))));
        let number = numbers.find(|(number, name)| *name == port || number.to_string() == port);
        let mut endpoints = number
            .map(|(number, _)| self.resolver.ready_endpoints(&service, number))
            .unwrap_or_default();
        let pods = self.objects.all("Pod", namespace);
        let pods: Vec<_> =
            pods.into_iter().map(|pod| pod.parse()["status"]["podIPs"].clone()).collect();
        endpoints
            .retain(|(address, _)| pods.iter().flat_map(items).any(|own| own["ip"] == *address));
        if endpoints.is_empty() {
            let message = format!("no endpoints available for service {name:?}");
            return Err(ApiError::new(503, "ServiceUnavailable", message));
        }

        let index = usize::from_le_bytes(isopod_base::id::random_bytes()) % endpoints.len();
        let (address, port) = endpoints.swap_remove(index);
        Ok((address, port.into()))
    }
}

/// Keeps the proxy from the server's own loopback and link-local services.
fn is_global_unicast(address: IpAddr) -> bool {
    let is_link_local = match address.to_canonical() {
        IpAddr::V4(address) => address.is_link_local() || address.is_broadcast(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    };
    let address = address.to_canonical();
    !(is_link_local || address.is_loopback() || address.is_unspecified() || address.is_multicast())
}
