//! Netlink sockets and messages: what rtnetlink and nftables have in common.
//!
//! The kernel works a request off within the call that sends it, so that the answers are there
//! when that returns.
//!
//! ```
//! use isopod_netlink::{Attributes, DUMP, Socket, Writer, text};
//!
//! let mut request = Writer::default();
//! // RTM_GETLINK, with an empty `struct ifinfomsg`.
//! request.message(18, DUMP, |w| w.raw(&[0; 16]));
//! for link in Socket::open(None)?.dump(&request)? {
//!     let name = Attributes::find(&link, 16, 3).map(text);
//!     assert!(name.is_some());
//! }
//! # Ok::<(), std::io::Error>(())
//! ```

mod message;

pub use message::{Attributes, Reader, Writer, number, text};

use rustix::net::netlink::SocketAddrNetlink;
use rustix::net::{AddressFamily, Protocol, RecvFlags, SendFlags, SocketFlags, SocketType};
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::time::Duration;

/// Every request has it.
pub const REQUEST: u16 = 0x1;
/// Asks for an answer.
pub const ACK: u16 = 0x4;
/// Asks for the whole table.
pub const DUMP: u16 = 0x300;
/// Fails if it is there already.
pub const EXCLUSIVE: u16 = 0x200;
/// Makes it if it is not there.
pub const CREATE: u16 = 0x400;
/// Adds to the end of a list.
pub const APPEND: u16 = 0x800;
/// Of `RTM_NEWROUTE` and its like: take the place of what is there.
pub const REPLACE: u16 = 0x100;

const ENOENT: i32 = 2;
const ENODEV: i32 = 19;

const ERROR: u16 = 2;
const DONE: u16 = 3;
const HEADER_LENGTH: usize = 16;
/// Of the flags of a dump's message: the kernel's tables changed meanwhile.
const DUMP_INTERRUPTED: u16 = 0x10;
/// How long the kernel may take for a part of a dump.
const LIMIT: Duration = Duration::from_secs(30);
/// How often a dump that was interrupted by changes is tried again.
const DUMP_ATTEMPTS: usize = 10;

/// A netlink socket; no protocol is rtnetlink. It stays with the network namespace that it was opened in.
#[derive(Debug)]
pub struct Socket {
    fd: OwnedFd,
}

impl AsFd for Socket {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.fd.as_fd()
    }
}

impl Socket {
    /// One of a protocol, in the network namespace of the calling thread.
    pub fn open(protocol: Option<Protocol>) -> io::Result<Self> {
        Self::open_groups(protocol, 0)
    }

    /// One that hears of changes, too: `groups` has a bit for each kind.
    pub fn open_groups(protocol: Option<Protocol>, groups: u32) -> io::Result<Self> {
        let fd = rustix::net::socket_with(
            AddressFamily::NETLINK,
            SocketType::RAW,
            SocketFlags::CLOEXEC,
            protocol,
        )?;
        rustix::net::bind(&fd, &SocketAddrNetlink::new(0, groups))?;
        // What is refused falls back to the system's usual sizes.
        let _ = rustix::net::sockopt::set_socket_send_buffer_size(&fd, 1 << 21);
        let _ = rustix::net::sockopt::set_socket_recv_buffer_size(&fd, 1 << 21);
        rustix::net::sockopt::set_socket_timeout(
            &fd,
            rustix::net::sockopt::Timeout::Recv,
            Some(LIMIT),
        )?;
        Ok(Self { fd })
    }

    fn send(&self, bytes: &[u8]) -> io::Result<()> {
        let kernel = SocketAddrNetlink::new(0, 0);
        let sent = rustix::net::sendto(&self.fd, bytes, SendFlags::empty(), &kernel)?;
        if sent == bytes.len() { Ok(()) } else { Err(io::ErrorKind::WriteZero.into()) }
    }

    /// Sends requests and returns the first error among the answers, with the number of the
    /// message that it is about.
    pub fn execute(&self, requests: &Writer) -> Result<(), (u32, io::Error)> {
        self.send(requests.bytes()).map_err(|error| (0, error))?;
        let mut failure: Option<(u32, io::Error)> = None;
        let mut buffer = vec![0; 1 << 16];
        loop {
            let received = rustix::net::recv(&self.fd, &mut buffer, RecvFlags::DONTWAIT);
            let length = match received {
                Ok((_, length)) => length,
                Err(rustix::io::Errno::AGAIN) => break,
                Err(rustix::io::Errno::INTR) => continue,
                Err(error) => return Err((0, error.into())),
            };
            for message in Reader::new(&buffer[..length]) {
                if message.kind == ERROR
                    && let Some(code) = message.errno()
                    && code != 0
                    && failure.as_ref().is_none_or(|(number, _)| message.number < *number)
                {
                    failure = Some((message.number, io::Error::from_raw_os_error(code)));
                }
            }
        }
        failure.map_or(Ok(()), Err)
    }

    /// Asks for a table and returns its entries: bodies of messages, without their headers.
    pub fn dump(&self, request: &Writer) -> io::Result<Vec<Vec<u8>>> {
        for _ in 0..DUMP_ATTEMPTS {
            let (entries, interrupted) = self.dump_once(request)?;
            if !interrupted {
                return Ok(entries);
            }
        }
        Err(io::Error::other("the kernel's table changes faster than it can be read"))
    }

    fn dump_once(&self, request: &Writer) -> io::Result<(Vec<Vec<u8>>, bool)> {
        self.send(request.bytes())?;
        let mut entries = Vec::new();
        let mut interrupted = false;
        let mut buffer = vec![0; 1 << 16];
        loop {
            let (_, length) = match rustix::net::recv(&self.fd, &mut buffer, RecvFlags::empty()) {
                Err(rustix::io::Errno::INTR) => continue,
                received => received?,
            };
            for message in Reader::new(&buffer[..length]) {
                interrupted |= message.flags & DUMP_INTERRUPTED != 0;
                match message.kind {
                    DONE => return Ok((entries, interrupted)),
                    ERROR => match message.errno() {
                        Some(0) | None => return Ok((entries, interrupted)),
                        Some(code) => return Err(io::Error::from_raw_os_error(code)),
                    },
                    _ => entries.push(message.body.to_vec()),
                }
            }
        }
    }

    /// Asks for one thing; `None` if it does not exist.
    pub fn get(&self, request: &Writer) -> io::Result<Option<Vec<u8>>> {
        self.send(request.bytes())?;
        let mut buffer = vec![0; 1 << 16];
        loop {
            let (_, length) = match rustix::net::recv(&self.fd, &mut buffer, RecvFlags::empty()) {
                Err(rustix::io::Errno::INTR) => continue,
                received => received?,
            };
            let message = Reader::new(&buffer[..length]).next();
            let Some(message) = message else {
                return Err(io::ErrorKind::InvalidData.into());
            };
            return match (message.kind, message.errno()) {
                (ERROR, Some(ENODEV | ENOENT)) => Ok(None),
                (ERROR, Some(code)) => Err(io::Error::from_raw_os_error(code)),
                (ERROR | DONE, _) => Ok(None),
                _ => Ok(Some(message.body.to_vec())),
            };
        }
    }
}
