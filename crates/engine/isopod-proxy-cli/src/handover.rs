//! Passes the listening sockets from a running proxy to its successor, so that an upgrade closes no
//! port. Clients wait in the sockets' queues until the successor's worker accepts them.
//!
//! The successor connects to `handover.sock`. It gets one message: the JSON list of the services and
//! their addresses, with one descriptor for each. The old proxy then ends, and its worker drains.

use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::net::{SocketAddr, TcpListener};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use isopod_proxy::Port;
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags,
};

use crate::ports::Ports;

pub(crate) const SOCKET: &str = "handover.sock";
const TIMEOUT: Duration = Duration::from_secs(40);
const CONTROL_BYTES: usize = rustix::cmsg_space!(ScmRights(8));

/// Sends the sockets to a successor.
pub(crate) fn give(successor: impl AsFd, ports: &Ports) -> io::Result<()> {
    let list = Vec::from_iter(ports.sockets().map(|(port, address, _)| (port, address)));
    let descriptors = Vec::from_iter(ports.sockets().map(|(.., socket)| socket.as_fd()));

    let mut space = [MaybeUninit::uninit(); CONTROL_BYTES];
    let mut control = SendAncillaryBuffer::new(&mut space);
    if !descriptors.is_empty() && !control.push(SendAncillaryMessage::ScmRights(&descriptors)) {
        return Err(io::Error::other("there are too many sockets"));
    }
    let message = serde_json::to_vec(&list)?;
    rustix::net::sendmsg(successor, &[IoSlice::new(&message)], &mut control, SendFlags::NOSIGNAL)?;
    Ok(())
}

/// Takes the sockets of the proxy that runs, if there is one.
pub(crate) fn take(run: &Path) -> io::Result<Ports> {
    let mut ports = Ports::new();
    let Ok(predecessor) = UnixStream::connect(run.join(SOCKET)) else { return Ok(ports) };
    predecessor.set_read_timeout(Some(TIMEOUT))?;

    let mut message = [0; 1024];
    let mut space = [MaybeUninit::uninit(); CONTROL_BYTES];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let buffers = &mut [IoSliceMut::new(&mut message)];
    let received =
        rustix::net::recvmsg(&predecessor, buffers, &mut control, RecvFlags::CMSG_CLOEXEC)?;

    let list: Vec<(Port, SocketAddr)> = serde_json::from_slice(&message[..received.bytes])?;
    if let Some(RecvAncillaryMessage::ScmRights(descriptors)) = control.drain().next() {
        for ((port, address), descriptor) in list.into_iter().zip(descriptors) {
            ports.adopt(port, address, TcpListener::from(descriptor));
        }
    }
    Ok(ports)
}
