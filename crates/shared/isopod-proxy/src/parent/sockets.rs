//! Passes listening sockets from one process to another, so that no port closes. Clients wait in
//! the sockets' queues until the next worker accepts them.
//!
//! The message is the JSON list of the services and their addresses, with a descriptor for each.

use std::collections::BTreeMap;
use std::fs::{File, Permissions};
use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::net::{SocketAddr, TcpListener};
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags,
};
use tokio::io::Interest;
use tokio::net::{UnixListener, UnixStream};

use crate::Port;

/// The unix socket at which a successor gets the listening sockets, just by connecting.
pub const HANDOVER: &str = "handover.sock";
const TIMEOUT: Duration = Duration::from_secs(40);
const CONTROL_BYTES: usize = rustix::cmsg_space!(ScmRights(8));

/// Listening sockets, each with the address that was asked for.
pub type Sockets = BTreeMap<Port, (SocketAddr, TcpListener)>;

/// Sends copies of sockets. Nothing else may be waiting in the stream.
pub fn send(stream: &UnixStream, sockets: &Sockets) -> io::Result<()> {
    let list = Vec::from_iter(sockets.iter().map(|(port, (address, _))| (port, address)));
    let descriptors = Vec::from_iter(sockets.values().map(|(_, socket)| socket.as_fd()));

    let mut space = [MaybeUninit::uninit(); CONTROL_BYTES];
    let mut control = SendAncillaryBuffer::new(&mut space);
    if !descriptors.is_empty() && !control.push(SendAncillaryMessage::ScmRights(&descriptors)) {
        return Err(io::Error::other("there are too many sockets"));
    }
    let message = serde_json::to_vec(&list)?;
    rustix::net::sendmsg(stream, &[IoSlice::new(&message)], &mut control, SendFlags::NOSIGNAL)?;
    Ok(())
}

/// Waits for the sockets that the peer sends.
pub async fn receive(stream: &UnixStream) -> io::Result<Sockets> {
    let read = || {
        let mut message = [0; 1024];
        let mut space = [MaybeUninit::uninit(); CONTROL_BYTES];
        let mut control = RecvAncillaryBuffer::new(&mut space);
        let buffers = &mut [IoSliceMut::new(&mut message)];
        let received =
            rustix::net::recvmsg(stream, buffers, &mut control, RecvFlags::CMSG_CLOEXEC)?;

        let list: Vec<(Port, SocketAddr)> = serde_json::from_slice(&message[..received.bytes])?;
        let Some(RecvAncillaryMessage::ScmRights(descriptors)) = control.drain().next() else {
            return Ok(Sockets::new());
        };
        let pairs = list.into_iter().zip(descriptors);
        Ok(pairs.map(|((port, address), socket)| (port, (address, socket.into()))).collect())
    };
    tokio::time::timeout(TIMEOUT, stream.async_io(Interest::READABLE, read)).await?
}

/// Takes the sockets that a predecessor offers in a directory, if there is one.
pub async fn inherit(directory: &Path) -> Sockets {
    let Ok(predecessor) = connect(directory, HANDOVER).await else { return Sockets::new() };
    let received = receive(&predecessor).await;
    received
        .inspect_err(|error| tracing::warn!("cannot take over the last proxy's sockets: {error}"))
        .unwrap_or_default()
}

/// Listens on a unix socket that only this user can reach. One that is there is replaced in one step.
pub fn listen(directory: &Path, name: &str) -> io::Result<UnixListener> {
    let directory = File::open(directory)?;
    let path = short_path(&directory, name);
    let draft = format!("{path}.new");

    // A crash may have left one. If it cannot be removed, binding reports that.
    std::fs::remove_file(&draft).ok();
    let listener = UnixListener::bind(&draft)?;
    std::fs::set_permissions(&draft, Permissions::from_mode(0o600))?;
    std::fs::rename(draft, path)?;
    Ok(listener)
}

/// Connects to a unix socket in a directory.
pub async fn connect(directory: &Path, name: &str) -> io::Result<UnixStream> {
    let directory = File::open(directory)?;
    UnixStream::connect(short_path(&directory, name)).await
}

/// A socket's path ends at 107 bytes.
fn short_path(directory: &File, name: &str) -> String {
    format!("/proc/self/fd/{}/{name}", directory.as_raw_fd())
}
