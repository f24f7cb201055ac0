//! A learning Ethernet switch over Unix datagram sockets, for links between machines without root.
//!
//! Each datagram is one frame. The switch's directory holds its socket, `switch`, and a socket
//! `NAME.port` for each NIC. The directory is all the state there is, so the switch can be
//! restarted under running machines.

use std::collections::HashMap;
use std::io::ErrorKind;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::{Error, Network};

const MAX_FRAME_BYTES: usize = 65_550;
const MAX_ADDRESSES: usize = 4096;
/// A port whose queue stays full for this long loses frames at once, until it accepts one again.
const SEND_TIMEOUT: Duration = Duration::from_millis(100);
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);

/// A switch. Its owner calls [`Switch::forward`] in a loop.
#[derive(Debug)]
pub struct Switch {
    socket: UnixDatagram,
    directory: PathBuf,
    addresses: HashMap<[u8; 6], PathBuf>,
    /// One sending socket for each port: unread frames are charged to their sender, and a paused
    /// machine must not use up the buffer of the others.
    senders: HashMap<PathBuf, UnixDatagram>,
    buffer: Vec<u8>,
}

impl Switch {
    /// Returns the network that attaches a NIC to the switch in `directory` as the port `name`.
    pub fn port(directory: &Path, name: &str) -> Network {
        let port = directory.join(format!("{name}.port"));
        Network::Link { port, switch: directory.join("switch") }
    }

    /// Creates the switch's socket, replacing an earlier one.
    pub fn bind(directory: &Path) -> Result<Self, Error> {
        let path = directory.join("switch");
        // There is usually no earlier socket. If one stays, `bind` reports that.
        std::fs::remove_file(&path).ok();
        let socket = UnixDatagram::bind(&path).and_then(|socket| {
            socket.set_read_timeout(Some(IDLE_TIMEOUT))?;
            Ok(socket)
        });
        Ok(Self {
            socket: socket.map_err(Error::io("listen on", path))?,
            directory: directory.to_owned(),
            addresses: HashMap::new(),
            senders: HashMap::new(),
            buffer: vec![0; MAX_FRAME_BYTES],
        })
    }

    /// Forwards one frame to the ports for which `allows(from, to)` holds, given their names.
    /// Returns `false` if no frame came within a second.
    pub fn forward(&mut self, allows: &dyn Fn(&str, &str) -> bool) -> bool {
        let Ok((length, sender)) = self.socket.recv_from(&mut self.buffer) else { return false };
        let (Some(from), Some((destination, source))) =
            (sender.as_pathname(), addresses(&self.buffer[..length]))
        else {
            return true;
        };
        if self.addresses.len() >= MAX_ADDRESSES {
            self.addresses.clear();
        }
        let is_group = source[0] & 1 == 1;
        if !is_group {
            self.addresses.insert(source, from.to_owned());
        }
        let known = self.addresses.get(&destination).map(|port| vec![port.clone()]);
        for to in known.unwrap_or_else(|| self.ports()) {
            if port_name(&to) != port_name(from) && allows(port_name(from), port_name(&to)) {
                self.send(length, to);
            }
        }
        true
    }

    /// Reports whether any port's machine is still running.
    pub fn has_ports(&self) -> bool {
        let is_bound = |port| UnixDatagram::unbound().and_then(|probe| probe.connect(port)).is_ok();
        self.ports().into_iter().any(is_bound)
    }

    fn ports(&self) -> Vec<PathBuf> {
        let entries = std::fs::read_dir(&self.directory).into_iter().flatten().flatten();
        let paths = entries.map(|entry| entry.path());
        paths.filter(|path| path.extension().is_some_and(|suffix| suffix == "port")).collect()
    }

    fn send(&mut self, length: usize, to: PathBuf) {
        let Some(sender) = self.senders.remove(&to).or_else(new_sender) else { return };
        let result = sender.send_to(&self.buffer[..length], &to);
        let is_stalled = result.is_err_and(|error| error.kind() == ErrorKind::WouldBlock);
        // The mode only decides whether the next frame waits for a slow port.
        sender.set_nonblocking(is_stalled).ok();
        self.senders.insert(to, sender);
    }
}

fn new_sender() -> Option<UnixDatagram> {
    let socket = UnixDatagram::unbound().ok()?;
    socket.set_write_timeout(Some(SEND_TIMEOUT)).ok()?;
    Some(socket)
}

/// Returns a frame's destination and source.
fn addresses(frame: &[u8]) -> Option<([u8; 6], [u8; 6])> {
    let (destination, rest) = frame.split_first_chunk()?;
    Some((*destination, *rest.first_chunk()?))
}

fn port_name(path: &Path) -> &str {
    path.file_stem().and_then(|name| name.to_str()).unwrap_or_default()
}
