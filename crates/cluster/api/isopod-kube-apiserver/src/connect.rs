//! The subresources that lead to a node or a pod: `log`, `exec`, `attach`, `portforward` and `proxy`.
//!
//! Upgraded connections are spliced, so the client and the container runtime agree on the protocol.
//! If a runtime refuses WebSocket, kubectl falls back to SPDY.

mod links;
mod pods;
mod proxy;

use std::sync::Arc;

use bytes::Bytes;
use http::request::Parts;
use http_body_util::Full;
use isopod_yaml::lenient::{items, text};
use serde_json::Value;

use crate::access::TOKEN_PROTOCOL;
use crate::admission::Admission;
use crate::call::Call;
use crate::client_ca::ClientCa;
use crate::encode::Response;
use crate::objects::Objects;
use crate::outbound::{ClientIdentity, OutboundError, ServiceResolver, Target, roots};
use crate::relay::{is_private, pass_on};
use crate::request::RequestInfo;
use crate::{ApiError, FrontProxy, Result};

const KUBELET_PORT: u64 = 10250;

/// Returns whether this module serves a subresource.
pub(crate) fn handles(subresource: &str) -> bool {
    matches!(subresource, "log" | "exec" | "attach" | "portforward" | "proxy")
}

/// Connects clients to kubelets, pods and Services.
pub(crate) struct Connector {
    pub(crate) objects: Objects,
    pub(crate) admission: Arc<Admission>,
    pub(crate) resolver: ServiceResolver,
    /// The certificate that kubelets trust.
    pub(crate) kubelet_client: ClientIdentity,
    pub(crate) kubelet_ca: Option<ClientCa>,
    pub(crate) front_proxy: Option<FrontProxy>,
}

impl Connector {
    pub(crate) async fn connect(
        &self,
        call: &Call,
        info: &RequestInfo,
        parts: &Parts,
        body: Bytes,
    ) -> Result<Response> {
        // A command or a proxied request would run for real.
        if call.dry_run && call.subresource != "log" {
            return Err(ApiError::bad_request("dryRun is not supported"));
        }

        self.admission.admit_connection(call, info).await?;
        match call.subresource.as_str() {
            "proxy" => self.proxy(call, parts, body).await,
            _ => self.connect_to_pod(call, &info.query, parts).await,
        }
    }

    fn stored(&self, kind: &str, namespace: &str, name: &str) -> Result<Value> {
        let served = self.objects.registry.builtin(kind);
        let object = self.objects.storage.get(&served.key(namespace, name));
        Ok(object.ok_or_else(|| ApiError::not_found("", &served.plural, name))?.value().clone())
    }

    /// Returns the kubelet API of a node. Without a CA for kubelets their certificates are not
    /// verified, as in kube-apiserver.
    fn kubelet(&self, node: &Value) -> Result<Target> {
        let port = kubelet_port(node);
        let url = origin("https", node_address(node)?, port);
        let target = || {
            let identity = self.kubelet_client.read()?;
            let tls = match &self.kubelet_ca {
                Some(ca) => isopod_tls::client(roots(ca.pem().as_bytes())?, identity)?,
                None => isopod_tls::client_of_any(identity)?,
            };
            Target::new(&url, tls)
        };
        target().map_err(ApiError::internal)
    }

    /// Repeats a client's request at `path`, without its credentials.
    async fn repeat(
        &self,
        target: &Target,
        path: &str,
        parts: &Parts,
        body: Bytes,
    ) -> std::result::Result<Response, OutboundError> {
        let mut request = http::Request::builder().method(&parts.method).uri(path);

        for (name, value) in
            parts.headers.iter().filter(|(name, _)| !is_private(name, self.front_proxy.as_ref()))
        {
            if name != "sec-websocket-protocol" {
                request = request.header(name, value);
                continue;
            }
            let offered = value.to_str()?.split(',').map(str::trim);
            let offered: Vec<_> = offered.filter(|one| !one.starts_with(TOKEN_PROTOCOL)).collect();
            request = request.header(name, offered.join(", "));
        }
        pass_on(target.send(request.body(Full::new(body))?).await?, parts)
    }
}

fn kubelet_port(node: &Value) -> u64 {
    let port = node["status"]["daemonEndpoints"]["kubeletEndpoint"]["Port"].as_u64();
    port.filter(|&port| port != 0).unwrap_or(KUBELET_PORT)
}

/// Prefers addresses to names, as kubeadm and k3s do.
fn node_address(node: &Value) -> Result<&str> {
    let addresses = items(&node["status"]["addresses"]);
    let mut kinds =
        ["InternalIP", "ExternalIP", "Hostname", "InternalDNS", "ExternalDNS"].into_iter();
    let found = kinds.find_map(|kind| addresses.iter().find(|address| address["type"] == kind));
    Ok(text(&found.ok_or_else(|| ApiError::internal("no preferred addresses found"))?["address"]))
}

fn origin(scheme: &str, host: &str, port: u64) -> String {
    if host.contains(':') {
        format!("{scheme}://[{host}]:{port}")
    } else {
        format!("{scheme}://{host}:{port}")
    }
}
