//! Socket activation, as in sd_listen_fds(3).
//!
//! A socket unit's process holds the sockets, and asks init to start the service when a client
//! arrives. The service's runner fetches them over a Unix socket. It keeps that connection open, so
//! the holder knows when the service has ended and the sockets need watching again.

use std::collections::VecDeque;
use std::fs::{self, DirBuilder};
use std::io::{IoSlice, IoSliceMut, Write};
use std::mem::MaybeUninit;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::fs::{DirBuilderExt, FileTypeExt};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use isopod_init_config::socket::{
    Address, HANDOVER_DIRECTORY, MAX_ADDRESSES, SocketKind, SocketUnit,
};
use isopod_init_config::{CONTROL_SOCKET, Request};
use rustix::event::{PollFd, PollFlags};
use rustix::io::Errno;
use rustix::net::{
    AddressFamily, RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, SocketAddrUnix, SocketFlags, SocketType, sockopt,
};

use crate::boot::sorted_entries;
use crate::process;

/// A service that never accepts its client would be started without end. The unit fails instead.
const MAX_ACTIVATIONS: usize = 20;
const ACTIVATION_WINDOW: Duration = Duration::from_secs(20);
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(30);
const CONTROL_BYTES: usize = rustix::cmsg_space!(ScmRights(MAX_ADDRESSES));
/// `SD_LISTEN_FDS_START`.
const FIRST_DESCRIPTOR: i32 = 3;

/// The sockets of one run of a service.
#[derive(Default)]
pub(crate) struct Sockets {
    /// Each socket with its name.
    named: Vec<(String, OwnedFd)>,
    /// The connections to the holders.
    leases: Vec<UnixStream>,
}

impl Sockets {
    /// Fetches the sockets of all running units that activate a service.
    pub(crate) fn fetch(service: &str) -> Result<Self> {
        let mut sockets = Self::default();
        for path in sorted_entries(&format!("{HANDOVER_DIRECTORY}/{service}")) {
            // The holder may just have stopped.
            let Ok(stream) = UnixStream::connect(&path) else { continue };
            let failed = || format!("cannot get the sockets from {}", path.display());
            sockets.receive(stream).with_context(failed)?;
        }
        Ok(sockets)
    }

    /// Returns the lowest descriptor that [`Self::install`] leaves alone.
    pub(crate) fn first_free_descriptor(&self) -> i32 {
        FIRST_DESCRIPTOR + self.named.len() as i32
    }

    /// Returns the variables that announce the sockets to this process's next program.
    pub(crate) fn variables(&self) -> Vec<(String, String)> {
        if self.named.is_empty() {
            return Vec::new();
        }
        let names: Vec<_> = self.named.iter().map(|(name, _)| name.as_str()).collect();
        vec![
            ("LISTEN_PID".into(), std::process::id().to_string()),
            ("LISTEN_FDS".into(), names.len().to_string()),
            ("LISTEN_FDNAMES".into(), names.join(":")),
        ]
    }

    /// Puts the sockets in the place of the descriptors from 3 on. Only `exec` may follow.
    pub(crate) fn install(&self) -> Result<()> {
        // Without the copies, placing one socket could close another.
        let mut copies = Vec::new();
        for (_, socket) in &self.named {
            copies.push(rustix::io::fcntl_dupfd_cloexec(socket, self.first_free_descriptor())?);
        }
        let moves: Vec<_> = copies.iter().map(AsRawFd::as_raw_fd).zip(FIRST_DESCRIPTOR..).collect();
        Ok(isopod_sys::spawn::set_descriptors(&moves)?)
    }

    fn receive(&mut self, stream: UnixStream) -> Result<()> {
        stream.set_read_timeout(Some(HANDOVER_TIMEOUT))?;
        let mut name = [0; 256];
        let mut space = [MaybeUninit::uninit(); CONTROL_BYTES];
        let mut control = RecvAncillaryBuffer::new(&mut space);
        let buffers = &mut [IoSliceMut::new(&mut name)];
        let received =
            rustix::net::recvmsg(&stream, buffers, &mut control, RecvFlags::CMSG_CLOEXEC)?;

        let name = String::from_utf8_lossy(&name[..received.bytes]);
        for message in control.drain() {
            if let RecvAncillaryMessage::ScmRights(sockets) = message {
                self.named.extend(sockets.map(|socket| (name.to_string(), socket)));
            }
        }
        self.leases.push(stream);
        Ok(())
    }
}

/// Holds a unit's sockets until it is stopped. `json` is a [`SocketUnit`].
pub(crate) fn listen(json: &str) -> Result<()> {
    let unit: SocketUnit = serde_json::from_str(json)?;
    let mut sockets = Vec::new();
    for (kind, address) in &unit.listen {
        let socket = bind(&unit, *kind, address);
        sockets.push(socket.with_context(|| format!("cannot listen on {address}"))?);
    }
    let handover = unit.handover_path();
    make_room(&handover, 0o700)?;
    let runners = UnixListener::bind(&handover).with_context(|| handover.display().to_string())?;

    // Connections that last while the service starts or runs: requests to init, and its runners.
    let mut pending: Vec<UnixStream> = Vec::new();
    let mut activations = VecDeque::new();
    loop {
        let watched = match pending.is_empty() {
            true => sockets.iter().map(AsFd::as_fd).collect::<Vec<_>>(),
            false => pending.iter().map(AsFd::as_fd).collect(),
        };
        let sources = [runners.as_fd()].into_iter().chain(watched);
        let mut sources: Vec<_> =
            sources.map(|fd| PollFd::from_borrowed_fd(fd, PollFlags::IN)).collect();
        rustix::io::retry_on_intr(|| rustix::event::poll(&mut sources, None))?;

        match sources.iter().position(|source| !source.revents().is_empty()) {
            None => {}
            Some(0) => pending.extend(hand_over(&unit, &sockets, runners.accept()?.0)),
            Some(_) if pending.is_empty() => pending.push(activate(&unit, &mut activations)?),
            Some(index) => drop(pending.remove(index - 1)),
        }
    }
}

/// Asks init to start the service. The answer is not awaited, because the start needs this process.
fn activate(unit: &SocketUnit, recent: &mut VecDeque<Instant>) -> Result<UnixStream> {
    recent.retain(|time| time.elapsed() < ACTIVATION_WINDOW);
    recent.push_back(Instant::now());
    ensure!(recent.len() <= MAX_ACTIVATIONS, "{} keeps ending while a client waits", unit.service);

    let mut init = UnixStream::connect(CONTROL_SOCKET).context(CONTROL_SOCKET)?;
    let request = serde_json::to_string(&Request::Start(unit.service.clone()))?;
    init.write_all(format!("{request}\n").as_bytes())?;
    Ok(init)
}

/// Sends the sockets to a runner, and returns the connection unless the runner has gone.
fn hand_over(unit: &SocketUnit, sockets: &[OwnedFd], runner: UnixStream) -> Option<UnixStream> {
    let name = unit.descriptor_name.as_ref().unwrap_or(&unit.name);
    let sockets: Vec<_> = sockets.iter().map(AsFd::as_fd).collect();
    let mut space = [MaybeUninit::uninit(); CONTROL_BYTES];
    let mut control = SendAncillaryBuffer::new(&mut space);
    control.push(SendAncillaryMessage::ScmRights(&sockets));
    let text = [IoSlice::new(name.as_bytes())];
    rustix::net::sendmsg(&runner, &text, &mut control, SendFlags::NOSIGNAL).ok().map(|_| runner)
}

fn bind(unit: &SocketUnit, kind: SocketKind, address: &Address) -> Result<OwnedFd> {
    let socket_type = match kind {
        SocketKind::Stream => SocketType::STREAM,
        SocketKind::Datagram => SocketType::DGRAM,
    };
    let inet = |address| bind_inet(unit, socket_type, address);
    let socket = match address {
        Address::Path(path) => bind_path(unit, socket_type, path)?,
        Address::Inet(address) => inet(*address)?,
        Address::Port(port) => match inet((Ipv6Addr::UNSPECIFIED, *port).into()) {
            Err(Errno::AFNOSUPPORT) => inet((Ipv4Addr::UNSPECIFIED, *port).into())?,
            outcome => outcome?,
        },
    };
    if kind == SocketKind::Stream {
        // The kernel caps the backlog.
        rustix::net::listen(&socket, i32::MAX)?;
    }
    Ok(socket)
}

fn bind_inet(unit: &SocketUnit, kind: SocketType, address: SocketAddr) -> Result<OwnedFd, Errno> {
    let family = if address.is_ipv4() { AddressFamily::INET } else { AddressFamily::INET6 };
    let socket = rustix::net::socket_with(family, kind, SocketFlags::CLOEXEC, None)?;
    sockopt::set_socket_reuseaddr(&socket, kind == SocketType::STREAM)?;
    sockopt::set_ip_freebind(&socket, unit.free_bind)?;
    if address.is_ipv6() {
        sockopt::set_ipv6_v6only(&socket, unit.ipv6_only)?;
    }
    rustix::net::bind(&socket, &address)?;
    Ok(socket)
}

fn bind_path(unit: &SocketUnit, kind: SocketType, path: &Path) -> Result<OwnedFd> {
    let (uid, gid) = process::owner(unit.user.as_deref(), unit.group.as_deref())?;
    make_room(path, 0o755)?;
    let socket = rustix::net::socket_with(AddressFamily::UNIX, kind, SocketFlags::CLOEXEC, None)?;

    // The mode comes from the umask, because chmod would follow a link that replaced the socket.
    let usual = rustix::process::umask((!unit.mode.unwrap_or(0o666) & 0o777).into());
    let bound = rustix::net::bind(&socket, &SocketAddrUnix::new(path)?);
    rustix::process::umask(usual);
    bound?;
    std::os::unix::fs::lchown(path, uid, gid)?;
    Ok(socket)
}

/// Creates a socket's directory, and removes the socket of an earlier run.
fn make_room(path: &Path, directory_mode: u32) -> Result<()> {
    let directory = path.parent().context("the path has no directory")?;
    DirBuilder::new().recursive(true).mode(directory_mode).create(directory)?;
    if path.symlink_metadata().is_ok_and(|found| found.file_type().is_socket()) {
        fs::remove_file(path)?;
    }
    Ok(())
}
