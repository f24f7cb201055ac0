//! Copies the sockets on which another process serves, so that its ports stay open while it is
//! replaced.
//!
//! `pidfd_getfd(2)` needs no help from the owner, so this also works with a release that knows of no
//! handover. It needs the right to trace the owner.
//!
//! ```
//! let listener = std::net::TcpListener::bind("127.0.0.1:0")?;
//! let address = listener.local_addr()?;
//!
//! let copies = isopod_handover::copy_from(std::process::id())?;
//! assert!(copies.iter().any(|copy| copy.address == address));
//! # Ok::<(), std::io::Error>(())
//! ```

use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;

use rustix::io::Errno;
use rustix::net::{SocketType, sockopt};
use rustix::process::{Pid, PidfdFlags, PidfdGetfdFlags, pidfd_getfd, pidfd_open};

/// A TCP socket that listens, or a UDP socket that is bound and not connected.
#[derive(Debug)]
pub struct ServerSocket {
    /// Its protocol.
    pub transport: Transport,
    /// The address that it is bound to.
    pub address: SocketAddr,
    /// The copy. The port stays open until all copies are closed.
    pub descriptor: OwnedFd,
}

/// The protocol of a socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transport {
    /// TCP.
    Tcp,
    /// UDP.
    Udp,
}

/// Returns copies of the sockets on which a process serves. Its connections are left out, since
/// they must close with it.
pub fn copy_from(pid: u32) -> io::Result<Vec<ServerSocket>> {
    let typed_pid = i32::try_from(pid).ok().and_then(Pid::from_raw);
    let process = pidfd_open(typed_pid.ok_or(io::ErrorKind::InvalidInput)?, PidfdFlags::empty())?;

    // The list comes first: a process that copies its own sockets would find the copies again.
    let entries = std::fs::read_dir(format!("/proc/{pid}/fd"))?.collect::<io::Result<Vec<_>>>()?;
    let mut sockets = Vec::new();
    for entry in entries {
        let target = std::fs::read_link(entry.path()).unwrap_or_default();
        let is_socket = target.to_string_lossy().starts_with("socket:");
        let number = entry.file_name().to_str().and_then(|name| name.parse().ok());
        let Some(number) = number.filter(|_| is_socket) else { continue };

        match pidfd_getfd(&process, number, PidfdGetfdFlags::empty()) {
            // The process has closed it meanwhile.
            Err(Errno::BADF) => {}
            copy => sockets.extend(ServerSocket::identify(copy?)),
        }
    }
    Ok(sockets)
}

/// Returns the IDs of a process's children.
pub fn children_of(pid: u32) -> Vec<u32> {
    let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    let all = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    all.filter(|&other| parent_of(other) == Some(pid)).collect()
}

fn parent_of(pid: u32) -> Option<u32> {
    let status = std::fs::read(format!("/proc/{pid}/status")).ok()?;
    let status = String::from_utf8_lossy(&status);
    status.lines().find_map(|line| line.strip_prefix("PPid:"))?.trim().parse().ok()
}

impl ServerSocket {
    fn identify(descriptor: OwnedFd) -> Option<Self> {
        let address = rustix::net::getsockname(&descriptor).and_then(SocketAddr::try_from).ok()?;
        let is_connected = rustix::net::getpeername(&descriptor).is_ok();
        let transport = match sockopt::socket_type(&descriptor).ok()? {
            SocketType::STREAM if sockopt::socket_acceptconn(&descriptor).ok()? => Transport::Tcp,
            SocketType::DGRAM if !is_connected && address.port() != 0 => Transport::Udp,
            _ => return None,
        };
        Some(Self { transport, address, descriptor })
    }
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, TcpStream, UdpSocket};
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn only_servers_are_copied_and_their_queues_outlive_the_owner() -> io::Result<()> {
        let tcp = TcpListener::bind("127.0.0.1:0")?;
        let udp = UdpSocket::bind("127.0.0.1:0")?;
        let tcp_client = TcpStream::connect(tcp.local_addr()?)?;
        let udp_client = UdpSocket::bind("127.0.0.1:0")?;
        udp_client.connect(udp.local_addr()?)?;
        udp_client.send(b"query")?;

        let copy = |socket: OwnedFd| {
            let mut owner = Command::new("sleep").arg("600").stdin(Stdio::from(socket)).spawn()?;
            let is_child = children_of(std::process::id()).contains(&owner.id());
            let copies = copy_from(owner.id());
            owner.kill()?;
            owner.wait()?;
            assert!(is_child);
            copies.map(|mut copies| copies.pop())
        };

        let client_address = tcp_client.local_addr()?;
        let tcp = copy(tcp.into())?.unwrap();
        assert_eq!(tcp.transport, Transport::Tcp);
        assert_eq!(TcpListener::from(tcp.descriptor).accept()?.1, client_address);

        let udp = copy(udp.into())?.unwrap();
        assert_eq!(udp.transport, Transport::Udp);
        assert_eq!(UdpSocket::from(udp.descriptor).recv(&mut [0; 16])?, 5);

        assert!(copy(tcp_client.into())?.is_none());
        assert!(copy(udp_client.into())?.is_none());
        Ok(())
    }
}
