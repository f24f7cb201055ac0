//! Takes the ports of the proxy that this one replaces.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::path::Path;

use isopod_handover::Transport;
use isopod_proxy::Port;
use isopod_proxy::parent::sockets::{self, Sockets};
use rustix::process::{Pid, Signal};

use crate::control;

/// Returns the sockets of the proxy that runs in a directory, if there is one. That one then ends.
pub(crate) async fn replace(run: &Path, wanted: &BTreeMap<Port, SocketAddr>) -> Sockets {
    let offered = sockets::inherit(run).await;
    if !offered.is_empty() {
        return offered;
    }

    // The proxy of version 0.1.0 offers nothing, and ends only by a signal.
    let Some(pid) = running_proxy(run).await else { return Sockets::new() };
    let copied = copy_sockets(pid, wanted).unwrap_or_else(|error| {
        tracing::warn!("the proxy's ports close for a moment: {error}");
        Sockets::new()
    });
    // It may have ended meanwhile. If it stays, its lock fails this start.
    rustix::process::kill_process(pid, Signal::TERM).ok();
    copied
}

async fn running_proxy(run: &Path) -> Option<Pid> {
    let stream = sockets::connect(run, control::SOCKET).await.ok()?;
    Pid::from_raw(stream.peer_cred().ok()?.pid()?)
}

fn copy_sockets(pid: Pid, wanted: &BTreeMap<Port, SocketAddr>) -> io::Result<Sockets> {
    let mut copies = isopod_handover::copy_from(pid.as_raw_pid().unsigned_abs())?;
    copies.retain(|copy| copy.transport == Transport::Tcp);

    let mut sockets = Sockets::new();
    for copy in copies {
        // Both proxies read the same settings. The addresses differ, since 0.0.0.0 is bound as `::`.
        let found = wanted.iter().find(|(_, address)| address.port() == copy.address.port());
        if let Some((&port, &address)) = found {
            sockets.insert(port, (address, copy.descriptor.into()));
        }
    }
    Ok(sockets)
}
