//! The routes that other nodes and `isopod doctor` use: shared images, and probes of the network.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream;
use http::StatusCode;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::Frame;
use isopod_cri::{Code, Status, v1};
use isopod_kube_network::NodeView;
use isopod_kube_network::overlay::Member;
use isopod_kube_overlay::probe::{Path, probe, probe_replication};
use isopod_kube_types::Meta;
use isopod_kube_types::core::{Node, NodeAddressType};
use prost::Message;
use serde::Serialize;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::{Parameters, Refusal, Response};
use crate::agent::Agent;
use crate::peers::{SERVER_LABEL, kubelet_port};

/// The most nodes that one request probes, all at once.
const PROBES_MAX: usize = 64;
const RAFT_PORT: u16 = 2380;
const LOCAL_TIMEOUT: Duration = Duration::from_secs(1);

/// The answer to `/paths`.
#[derive(Serialize)]
pub(super) struct Paths {
    paths: Vec<Path>,
}

/// Serves `/images?name=NAME`, an image's description, and with `&blob=DIGEST` one of its blobs.
pub(super) async fn image(agent: &Agent, parameters: &Parameters) -> Result<Response, Refusal> {
    let refuse = |status: Status| match status.code() {
        Code::NotFound | Code::Unimplemented => {
            Refusal::new(StatusCode::NOT_FOUND, status.message())
        }
        _ => Refusal::new(StatusCode::INTERNAL_SERVER_ERROR, status.message()),
    };
    let name = parameters.all("name").next().unwrap_or_default().to_owned();
    let mut images = agent.runtime.images();
    let Some(digest) = parameters.all("blob").next() else {
        let spec = v1::ImageSpec { image: name, ..Default::default() };
        let image = images.isopod_describe_image(spec).await.map_err(refuse)?.into_inner();
        return Ok(Response::new(Full::from(image.encode_to_vec()).boxed_unsync()));
    };

    let request = v1::SharedBlobRequest { name, digest: digest.to_owned() };
    let chunks = images.isopod_read_blob(request).await.map_err(refuse)?.into_inner();
    // A failure cuts the blob short, which the receiver notices by its digest.
    let frames = stream::unfold(chunks, |mut chunks| async {
        let chunk = chunks.message().await.ok()??;
        Some((Ok(Frame::data(Bytes::from(chunk.data))), chunks))
    });
    Ok(Response::new(StreamBody::new(frames).boxed_unsync()))
}

/// Serves `/paths`: probes the nodes that follow this one by name, wrapping around at the end.
///
/// Each node's kubelet port is tried, and on servers the Raft port if this node serves it too.
/// The parameters are:
///
/// - `api-port`: a further port to try on servers.
/// - `replication-port`: the port of volume replication, to try on each node.
/// - `api-address`: an address that a server advertises. It may be repeated.
///
/// A value that does not parse is ignored, which only leaves out its probe.
pub(super) async fn paths(agent: &Agent, parameters: &Parameters) -> Result<Paths, Refusal> {
    let unavailable = |reason: &str| Refusal::new(StatusCode::CONFLICT, reason);
    let member = |node: &Node| Member::of(&NodeView::from(node));
    let peers =
        agent.peers.as_ref().ok_or_else(|| unavailable("the node has no --peer-kubeconfig"))?;

    let mut nodes = peers.nodes().await;
    nodes.retain(|node| member(node).is_some());
    let position = nodes.iter().position(|node| node.name() == agent.options.node_name);
    nodes.rotate_left(position.ok_or_else(|| unavailable("the node has no address or pod range"))?);
    let own_node = &nodes[0];
    let others = &nodes[1..];

    let api_port = parameters.all("api-port").next().and_then(|text| text.parse::<u16>().ok());
    let replication_port = parameters.all("replication-port").find_map(|text| text.parse().ok());
    let is_server = |node: &Node| node.label(SERVER_LABEL).is_some();
    let backend = agent.options.network_backend.unwrap_or(isopod_kube_overlay::Backend::None);
    let raft = TcpStream::connect((agent.options.node_ips[0], RAFT_PORT));
    let has_raft = is_server(own_node) && matches!(timeout(LOCAL_TIMEOUT, raft).await, Ok(Ok(_)));

    let start_probe = |node: &Arc<Node>| {
        let own = member(own_node)?;
        let peer = member(node)?;
        let mut ports = vec![kubelet_port(node)];
        if is_server(node) {
            ports.extend(api_port);
            if has_raft {
                ports.push(RAFT_PORT);
            }
        }

        let is_wireguard = backend == isopod_kube_overlay::Backend::WireGuard;
        let external = NodeView::from(&**node).addresses(NodeAddressType::ExternalIp);
        let mut advertised = parameters.all("api-address").filter_map(|text| text.parse().ok());
        let advertised = advertised.find(|address| is_wireguard && external.contains(address));
        Some(tokio::task::spawn_blocking(move || {
            let mut path = probe(backend, &own, &peer, &ports, advertised);
            path.ports
                .extend(replication_port.map(|it| probe_replication(&peer, it, is_wireguard)));
            path
        }))
    };
    let probes = Vec::from_iter(others.iter().take(PROBES_MAX).filter_map(start_probe));

    let mut paths = Vec::new();
    for task in probes {
        match task.await {
            Ok(path) => paths.push(path),
            Err(error) => tracing::warn!(%error, "the probe of a node has no result"),
        }
    }
    Ok(Paths { paths })
}
