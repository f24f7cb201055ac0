//! The socket or FIFO to a log collector.

use crate::config::{GelfTransport, OutletKind, SyslogAddress};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{FileType, Mode, OFlags};
use rustix::io::Errno;
use rustix::net::{RecvFlags, SendFlags, recv, send};
use std::io;
use std::net::{IpAddr, SocketAddr, TcpStream, UdpSocket};
use std::os::fd::OwnedFd;
use std::os::unix::net::{UnixDatagram, UnixStream};
use std::path::Path;
use std::time::{Duration, Instant};

/// Longest wait for a connection to one address.
const CONNECT_LIMIT: Duration = Duration::from_secs(1);
/// Largest acknowledgement that is read.
const ACK_BYTES: usize = 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Transport {
    Datagram,
    Stream,
    Fifo,
}

/// A connected socket or an open FIFO. No call blocks past the deadline that it is given.
#[derive(Debug)]
pub(super) struct Connection {
    socket: OwnedFd,
    transport: Transport,
    /// Bytes of the current packet that were sent.
    sent: usize,
    /// The part of an acknowledgement that has arrived.
    received: Vec<u8>,
}

impl Connection {
    pub(super) fn open(kind: &OutletKind) -> io::Result<Self> {
        let address = match kind {
            OutletKind::Journal { socket, .. } => return Self::unix_datagram(socket),
            OutletKind::Plugin { fifo } => return Self::fifo(fifo),
            OutletKind::Gelf(config) if config.transport == GelfTransport::Tcp => {
                return Self::tcp(&config.address);
            }
            OutletKind::Gelf(config) => return Self::udp(&config.address),
            OutletKind::Syslog { address, .. } => address,
            OutletKind::Fluentd(config) => &config.address,
        };

        match address {
            SyslogAddress::Unixgram(path) => Self::unix_datagram(path),
            // The path does not show the socket's type, so both are tried.
            SyslogAddress::Unix(path) => Self::unix_datagram(path)
                .or_else(|_| Ok(Self::new(UnixStream::connect(path)?, Transport::Stream))),
            SyslogAddress::Udp(address) => Self::udp(address),
            SyslogAddress::Tcp(address) => Self::tcp(address),
        }
    }

    fn new(socket: impl Into<OwnedFd>, transport: Transport) -> Self {
        Self { socket: socket.into(), transport, sent: 0, received: Vec::new() }
    }

    /// Opens a FIFO, which fails while nobody reads it. Its directory is the plugin's, so the file
    /// may have been replaced by any other.
    fn fifo(path: &Path) -> io::Result<Self> {
        let flags = OFlags::WRONLY | OFlags::NONBLOCK | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let fifo = rustix::fs::open(path, flags, Mode::empty())?;
        if FileType::from_raw_mode(rustix::fs::fstat(&fifo)?.st_mode) != FileType::Fifo {
            return Err(io::Error::other(format!("{} is not a FIFO", path.display())));
        }
        Ok(Self::new(fifo, Transport::Fifo))
    }

    fn unix_datagram(path: &Path) -> io::Result<Self> {
        let socket = UnixDatagram::unbound()?;
        socket.connect(path)?;
        Ok(Self::new(socket, Transport::Datagram))
    }

    fn udp(address: &str) -> io::Result<Self> {
        first_address(address, |address| {
            let any =
                if address.is_ipv4() { IpAddr::from([0u8; 4]) } else { IpAddr::from([0u8; 16]) };
            let socket = UdpSocket::bind((any, 0))?;
            socket.connect(address)?;
            Ok(Self::new(socket, Transport::Datagram))
        })
    }

    fn tcp(address: &str) -> io::Result<Self> {
        first_address(address, |address| {
            Ok(Self::new(TcpStream::connect_timeout(&address, CONNECT_LIMIT)?, Transport::Stream))
        })
    }

    /// Returns whether the collector has closed the stream. A write would succeed and be lost.
    pub(super) fn is_closed(&self) -> bool {
        self.transport == Transport::Stream
            && match recv(&self.socket, &mut [0; 1], RecvFlags::PEEK | RecvFlags::DONTWAIT) {
                Ok((length, _)) => length == 0,
                Err(error) => error != Errno::AGAIN,
            }
    }

    /// Sends a packet and waits for its acknowledgement. After `WouldBlock`, a call with the same
    /// packet continues where this one stopped.
    pub(super) fn deliver(
        &mut self,
        packet: &[u8],
        ack: Option<&str>,
        deadline: Instant,
    ) -> io::Result<()> {
        let mut was_refused = false;
        while self.sent < packet.len() {
            let rest = &packet[self.sent..];
            let written = match self.transport {
                Transport::Fifo => rustix::io::write(&self.socket, rest),
                _ => send(&self.socket, rest, SendFlags::DONTWAIT | SendFlags::NOSIGNAL),
            };
            match written {
                Ok(length) => self.sent += length,
                Err(Errno::AGAIN | Errno::INTR) => self.wait(PollFlags::OUT, deadline)?,
                // UDP reports the fate of an earlier datagram, and has not sent this one.
                Err(Errno::CONNREFUSED) if !was_refused => was_refused = true,
                Err(error) => return Err(error.into()),
            }
        }

        if let Some(id) = ack {
            self.await_ack(id.as_bytes(), deadline)?;
        }
        self.sent = 0;
        Ok(())
    }

    /// Reads fluentd's `{"ack": ID}`, which ends with the ID.
    fn await_ack(&mut self, id: &[u8], deadline: Instant) -> io::Result<()> {
        let mut buffer = [0; ACK_BYTES];
        while !self.received.ends_with(id) {
            match recv(&self.socket, &mut buffer, RecvFlags::DONTWAIT) {
                Ok((0, _)) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(_) if self.received.len() > ACK_BYTES => {
                    return Err(io::Error::other("invalid acknowledgement"));
                }
                Ok((length, _)) => self.received.extend_from_slice(&buffer[..length]),
                Err(Errno::AGAIN | Errno::INTR) => self.wait(PollFlags::IN, deadline)?,
                Err(error) => return Err(error.into()),
            }
        }
        self.received.clear();
        Ok(())
    }

    fn wait(&self, flags: PollFlags, deadline: Instant) -> io::Result<()> {
        let timeout = Timespec::try_from(deadline.saturating_duration_since(Instant::now()));
        match poll(&mut [PollFd::new(&self.socket, flags)], Some(&timeout.unwrap_or_default())) {
            Ok(0) => Err(io::ErrorKind::WouldBlock.into()),
            Ok(_) | Err(Errno::INTR) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}

/// Resolves `host:port` and returns the first connection that succeeds, IPv4 first.
fn first_address(
    address: &str,
    connect: impl Fn(SocketAddr) -> io::Result<Connection>,
) -> io::Result<Connection> {
    if let Ok(literal) = address.parse() {
        return connect(literal);
    }

    let invalid = || io::Error::other(format!("cannot resolve {address}"));
    let (host, port) = address.rsplit_once(':').ok_or_else(invalid)?;
    let port: u16 = port.parse().map_err(|_| invalid())?;
    let mut addresses = isopod_dns::lookup(host)
        .map_err(|failure| io::Error::other(format!("cannot resolve {host}: {failure}")))?;
    addresses.sort_by_key(IpAddr::is_ipv6);

    let mut outcome = Err(invalid());
    for ip in addresses {
        outcome = outcome.or_else(|_| connect(SocketAddr::new(ip, port)));
    }
    outcome
}
