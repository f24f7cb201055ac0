//! Serves the published ports that NAT cannot: the kernel neither routes from `::1` nor translates
//! between IPv6 and IPv4.
//!
//! All such ports share one thread of the engine, started with the first of them. The container
//! sees their clients as its gateway.

use crate::error::{Error, Result};
use crate::forward;
use crate::ports::{Ports, Protocol, Publication};
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::mpsc;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use tokio::task::AbortHandle;

/// The proxied ports of an engine.
#[derive(Debug, Default)]
pub(crate) struct Proxy {
    /// The thread's runtime, and the sender whose drop ends the thread.
    runtime: Option<(Handle, oneshot::Sender<()>)>,
    listeners: BTreeMap<Publication, Listener>,
    /// Whether there is no NAT at all.
    pub(crate) serves_all: bool,
}

/// The task that serves one port. Dropping it waits until the socket is closed, so that the port
/// can be bound again at once.
#[derive(Debug)]
struct Listener {
    task: AbortHandle,
    ended: mpsc::Receiver<()>,
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.task.abort();
        // This returns an error once the task has dropped its sender, which is the signal.
        let _ = self.ended.recv();
    }
}

impl Proxy {
    /// Serves those of `published` that NAT does not cover.
    pub(crate) fn serve(&mut self, published: &[Publication], ports: &Ports) -> Result<()> {
        let wildcards = published.iter().filter(|port| port.host == Ipv4Addr::UNSPECIFIED);
        let ipv4: BTreeMap<_, _> = wildcards.map(|port| (key(port), port)).collect();
        let serves_all = self.serves_all;
        for port in published.iter().filter(|port| serves_all || needs_proxy(port)) {
            if self.listeners.contains_key(port) {
                continue;
            }
            let Some(socket) = ports.socket(port)? else { continue };
            forward::listen(&socket, port)?;
            let (protocol, targets) = (port.protocol, targets(port, ipv4.get(&key(port)).copied()));
            let (running, ended) = mpsc::channel();
            let task = self.runtime()?.spawn(async move {
                let _running = running;
                if let Err(error) = forward::serve(socket, protocol, targets).await {
                    tracing::warn!(%error, "a published port is no longer proxied");
                }
            });
            self.listeners.insert(*port, Listener { task: task.abort_handle(), ended });
        }
        Ok(())
    }

    /// Stops serving ports. Established TCP connections continue.
    pub(crate) fn withdraw(&mut self, published: &[Publication]) {
        for port in published {
            self.listeners.remove(port);
        }
    }

    fn runtime(&mut self) -> Result<Handle> {
        if let Some((handle, _)) = &self.runtime {
            return Ok(handle.clone());
        }
        let failed = || Error::system("start the port proxy");
        let runtime = Builder::new_current_thread().enable_all().build().map_err(failed())?;
        let handle = runtime.handle().clone();
        let (stop, stopped) = oneshot::channel();
        std::thread::Builder::new()
            .name("port-proxy".into())
            .spawn(move || runtime.block_on(stopped))
            .map_err(failed())?;
        self.runtime = Some((handle.clone(), stop));
        Ok(handle)
    }
}

/// `[::]` includes `::1`, so it needs the proxy even where NAT handles the other addresses.
fn needs_proxy(port: &Publication) -> bool {
    port.protocol != Protocol::Sctp
        && (!port.is_nat() || (port.host.is_ipv6() && port.host.is_unspecified()))
}

/// Returns the addresses to try. A server in a dual-stack container often listens on IPv4 only,
/// and a client of `localhost` does not fall back to 127.0.0.1 once the proxy has accepted it.
fn targets(port: &Publication, ipv4: Option<&Publication>) -> Vec<SocketAddr> {
    let address = |port: &Publication| SocketAddr::new(port.container, port.container_port);
    ipv4.filter(|_| port.container.is_ipv6()).into_iter().chain([port]).map(address).collect()
}

/// Identifies the IPv4 and IPv6 halves of one binding.
fn key(port: &Publication) -> (Protocol, u16, u16) {
    (port.protocol, port.host_port, port.container_port)
}
