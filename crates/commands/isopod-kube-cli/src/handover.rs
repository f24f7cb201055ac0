//! Keeps the ports of Ingress and cluster DNS open while the add-ons are replaced, since two of those
//! cannot run at once. Connections and queries wait in the sockets for the successor.

use std::fs::DirBuilder;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::time::Duration;

use isopod_handover::{ServerSocket, Transport};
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
        let dns = dns_sockets(copy_from_workers(pid));
        let ingress = sockets::inherit(directory).await;
        Self { ingress, dns }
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

/// Returns the sockets of the add-ons' two workers, which serve Ingress and DNS.
fn copy_from_workers(pid: u32) -> Vec<ServerSocket> {
    let mut sockets = Vec::new();
    for worker in isopod_handover::children_of(pid) {
        match isopod_handover::copy_from(worker) {
            Ok(copies) => sockets.extend(copies),
            Err(error) => {
                tracing::warn!(worker, "a worker's ports may close for a moment: {error}")
            }
        }
    }
    sockets
}

/// Returns the sockets of DNS. Only DNS serves UDP, on addresses of its own.
fn dns_sockets(all: Vec<ServerSocket>) -> Vec<ServerSocket> {
    let udp = all.iter().filter(|socket| socket.transport == Transport::Udp);
    let mut addresses = Vec::from_iter(udp.map(|socket| socket.address.ip()));
    addresses.retain(|address| !address.is_unspecified());
    all.into_iter().filter(|socket| addresses.contains(&socket.address.ip())).collect()
}
