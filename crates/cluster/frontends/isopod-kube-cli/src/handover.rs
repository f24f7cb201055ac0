//! Keeps the ports of Ingress and cluster DNS open while the add-ons are replaced, since two of those
//! cannot run at once. Connections and queries wait in the sockets for the successor.

use std::fs::DirBuilder;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::time::Duration;

use isopod_handover::{ServerSocket, Transport};
use isopod_proxy::Port;
use isopod_proxy::parent::sockets::{self, Sockets};

/// The time that a successor may take to ask for the sockets.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The sockets of add-ons that are about to stop.
pub(crate) struct HeldPorts {
    ingress: Sockets,
    /// The successor copies these from this process, before it asks for the others.
    dns: Vec<ServerSocket>,
}

impl HeldPorts {
    /// Takes the sockets of the add-ons with this process ID, whose Ingress uses `directory`.
    pub(crate) async fn take(pid: u32, directory: &Path) -> Self {
        let mut ingress = sockets::inherit(directory).await;
        if ingress.is_empty() {
            ingress = copy_from_workers(pid);
        }

        let own = isopod_handover::copy_from(pid).unwrap_or_else(|error| {
            tracing::warn!("cluster DNS refuses queries for a moment: {error}");
            Vec::new()
        });
        Self { ingress, dns: dns_sockets(own) }
    }

    /// Holds the sockets in the background, until a successor asks for them in `directory`.
    pub(crate) fn offer(self, directory: &Path) {
        if self.ingress.is_empty() && self.dns.is_empty() {
            return;
        }

        let created = DirBuilder::new().recursive(true).mode(0o700).create(directory);
        let listener = created.and_then(|()| sockets::listen(directory, sockets::HANDOVER));
        tokio::spawn(async move {
            let Self { ingress, dns: _held } = self;
            let send = async {
                let (successor, _) = tokio::time::timeout(TIMEOUT, listener?.accept()).await??;
                sockets::send(&successor, &ingress)
            };
            let outcome: io::Result<()> = send.await;
            if let Err(error) = outcome {
                tracing::warn!("cannot pass the sockets of Ingress and DNS on: {error}");
            }
        });
    }
}

/// Returns the Ingress ports of version 0.1.0, which offers none. Only its worker has them.
fn copy_from_workers(pid: u32) -> Sockets {
    let workers = isopod_handover::children_of(pid).into_iter();
    // A child that cannot be read has usually ended.
    let copies = workers.flat_map(|worker| isopod_handover::copy_from(worker).unwrap_or_default());

    let as_ingress = |copy: ServerSocket| {
        let port = match (copy.transport, copy.address.port()) {
            (Transport::Tcp, 80) => Port::Http,
            (Transport::Tcp, 443) => Port::Https,
            _ => return None,
        };
        let asked_for = SocketAddr::from((Ipv4Addr::UNSPECIFIED, copy.address.port()));
        Some((port, (asked_for, copy.descriptor.into())))
    };
    copies.filter_map(as_ingress).collect()
}

/// Selects DNS, the only add-on that serves UDP on an address of its own. The successor must be
/// able to bind the ports of the others.
fn dns_sockets(mut all: Vec<ServerSocket>) -> Vec<ServerSocket> {
    let udp = all.iter().filter(|socket| socket.transport == Transport::Udp);
    let addresses = Vec::from_iter(udp.map(|socket| socket.address.ip()));
    all.retain(|socket| {
        let address = socket.address.ip();
        !address.is_unspecified() && addresses.contains(&address)
    });
    all
}
