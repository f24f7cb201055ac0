//! Serving a container's questions.

use super::answer::{Answer, Names, answer};
use super::sockets::Sockets;
use crate::error::{Error, Result};
use isopod_dns_server::{Action, Handler, Limits, Server};
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

/// The limits of one container.
const LIMITS: Limits = Limits { forwards: 128, connections: 32 };

/// Where questions go that are not answered here.
pub trait Upstream: Names + Send + Sync + 'static {
    /// The name servers; none means that nothing is asked elsewhere, and other names do not exist.
    fn servers(&self) -> Vec<IpAddr>;
}

/// A container's name service. It ends when this is dropped.
#[derive(Debug)]
pub struct Resolver {
    _server: Server,
}

impl Resolver {
    /// Serves from now on.
    pub fn start(sockets: Sockets, upstream: Arc<dyn Upstream>) -> Result<Self> {
        Self::with_handler(sockets, Arc::new(View(upstream)))
    }

    /// Serves with a handler that decides about every query.
    pub fn with_handler(sockets: Sockets, handler: Arc<dyn Handler>) -> Result<Self> {
        let server = Server::start(sockets.udp, sockets.tcp, handler, LIMITS)
            .map_err(Error::system("start the container's DNS server"))?;
        Ok(Self { _server: server })
    }
}

/// The names that one container sees.
struct View(Arc<dyn Upstream>);

impl Handler for View {
    fn handle(&self, query: &[u8], _by_tcp: bool) -> Action {
        match answer(query, &*self.0) {
            Answer::Reply(reply) => Action::Reply(reply),
            Answer::Forward => Action::Forward,
            Answer::Ignore => Action::Ignore,
        }
    }

    fn servers(&self) -> Vec<SocketAddr> {
        self.0.servers().into_iter().map(|address| SocketAddr::new(address, 53)).collect()
    }
}

impl fmt::Debug for dyn Upstream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Upstream")
    }
}
