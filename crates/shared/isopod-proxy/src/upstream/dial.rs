//! Opens connections to endpoints.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpSocket;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use crate::{Cause, Protocol, lock, socket};

/// Longer than one retransmission of a SYN.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(2500);
/// How often a pending connection attempt checks that its endpoint is still routed.
const ROUTE_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Reports whether an endpoint is still in its route.
pub(crate) type IsRouted<'a> = &'a (dyn Fn() -> bool + Sync);

pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Sync + Unpin {}
impl<S: AsyncRead + AsyncWrite + Send + Sync + Unpin> Stream for S {}

/// The key of the connection pool: requests with equal targets can reuse a connection.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Target {
    pub(super) address: SocketAddr,
    pub(super) protocol: Protocol,
    /// The name for SNI. A server may refuse requests for any other host on the connection.
    server_name: Option<Arc<str>>,
}

impl Target {
    pub(crate) fn new(address: SocketAddr, protocol: Protocol, host: &str) -> Self {
        Self { address, protocol, server_name: protocol.is_tls().then(|| host.into()) }
    }
}

/// Opens connections, each from the local address that is configured for its endpoint.
#[derive(Default)]
pub(crate) struct Dialer {
    /// The local address by the address of the endpoint.
    pub(crate) sources: Mutex<BTreeMap<IpAddr, IpAddr>>,
}

impl Dialer {
    pub(crate) async fn dial(&self, target: &Target) -> Result<Box<dyn Stream>, Cause> {
        let source = lock(&self.sources).get(&target.address.ip()).copied();
        let connected = timeout(CONNECT_TIMEOUT, connect(source, target)).await;
        connected.map_err(|_| "the connection timed out")?
    }

    /// Like [`Self::dial`], but gives up once the endpoint has left its route. A connection to a
    /// removed container hangs and is not refused, and the container's replacement is often ready
    /// before [`CONNECT_TIMEOUT`].
    pub(crate) async fn dial_while(
        &self,
        target: &Target,
        is_routed: IsRouted<'_>,
    ) -> Result<Box<dyn Stream>, Cause> {
        let mut dialing = pin!(self.dial(target));
        loop {
            match timeout(ROUTE_POLL_INTERVAL, &mut dialing).await {
                Ok(dialed) => return dialed,
                Err(_) if is_routed() => {}
                Err(_) => return Err("the backend has left its route".into()),
            }
        }
    }
}

async fn connect(source: Option<IpAddr>, target: &Target) -> Result<Box<dyn Stream>, Cause> {
    let address = target.address;
    let socket = if address.is_ipv6() { TcpSocket::new_v6() } else { TcpSocket::new_v4() }?;
    if let Some(source) = source {
        // The address is missing until the node has its pod network.
        if let Err(error) = socket.bind(SocketAddr::new(source, 0)) {
            tracing::debug!(%source, %error, "connecting without the usual source address");
        }
    }
    let stream = socket.connect(address).await?;
    stream.set_nodelay(true)?;
    socket::keep_alive(&stream)?;
    let Some(name) = &target.server_name else { return Ok(Box::new(stream)) };

    // The backend's certificate is not verified, since an Ingress has no field for its CA.
    let mut config = isopod_tls::client_of_any(None)?;
    let protocol: &[u8] = if target.protocol.is_http2() { b"h2" } else { b"http/1.1" };
    config.alpn_protocols = vec![protocol.to_vec()];
    // If the host is not valid for SNI, the address stands in, and no SNI is sent.
    let name = ServerName::try_from(name.to_string()).unwrap_or_else(|_| address.ip().into());
    Ok(Box::new(TlsConnector::from(Arc::new(config)).connect(name, stream).await?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_silent_backend_is_not_awaited_once_it_has_left_its_route() {
        // A socket whose backlog is full drops each further SYN.
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let listener = socket.listen(1).unwrap();
        let target = Target::new(listener.local_addr().unwrap(), Protocol::Http, "");

        let mut backlog = Vec::new();
        let cause = loop {
            match Dialer::default().dial_while(&target, &|| false).await {
                Ok(stream) => backlog.push(stream),
                Err(cause) => break cause,
            }
        };
        assert_eq!(cause.to_string(), "the backend has left its route");
    }
}
