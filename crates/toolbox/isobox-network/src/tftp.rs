//! `tftp`, `tftpd` (RFC 1350; options of RFC 2347 to 2349).

use std::ffi::{OsStr, OsString};
use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::os::fd::{AsFd, OwnedFd};
use std::time::Duration;

use isobox_applet::{Applet, Context, Error, Input, Place, Result, Spec, Status, number};
use isopod_sys::rooted::openat2;
use rustix::fs::{Mode, OFlags, ResolveFlags};

use crate::background;
use crate::connection::{any, failed, port, resolve_one};

/// The `tftp` applet, which transfers a file over TFTP.
pub(crate) const TFTP: Applet = Applet::new(
    "tftp",
    tftp,
    "[OPTIONS] HOST [PORT]\n\n\
     TFTP client\n\n\
     \t-l FILE\tLocal FILE\n\
     \t-r FILE\tRemote FILE\n\
     \t-g\tGet file\n\
     \t-p\tPut file\n\
     \t-b SIZE\tBlock size in bytes",
);
/// The `tftpd` applet, which serves TFTP.
pub(crate) const TFTPD: Applet = Applet::new(
    "tftpd",
    tftpd,
    "[-cr] [-u USER] [DIR]\n\n\
     TFTP server\n\n\
     Run it from inetd or udpsvd; standard input must be a UDP socket:\n\
     udpsvd -vE 0 69 tftpd /srv/tftp\n\n\
     \t-r\tProhibit upload\n\
     \t-c\tAllow file creation via upload\n\
     \t-u\tAccess files as USER",
)
.at(Place::UsrSbin);

const SPEC: Spec = Spec::new("l:r:gpb:", "get:g put:p local=:l remote=:r blocksize=:b");

// Opcodes.
const RRQ: u16 = 1;
const WRQ: u16 = 2;
const DATA: u16 = 3;
const ACK: u16 = 4;
const ERROR: u16 = 5;
const OACK: u16 = 6;

// Error codes.
const FILE_NOT_FOUND: u16 = 1;
const ACCESS_VIOLATION: u16 = 2;
const DISK_FULL: u16 = 3;
const ILLEGAL_OPERATION: u16 = 4;

const DEFAULT_PORT: u16 = 69;
/// The size of an opcode and a block number.
const HEADER_BYTES: usize = 4;
const DEFAULT_BLOCK: usize = 512;
/// The smallest block size that RFC 2348 allows.
const MIN_BLOCK: usize = 8;
/// The largest block size that RFC 2348 allows.
const MAX_BLOCK: usize = 65_464;
/// The number of times the same packet is sent, each after a longer wait.
const TRIES: u32 = 6;
const FIRST_WAIT: Duration = Duration::from_millis(500);

fn tftp(cx: &mut Context<'_>) -> Result<Status> {
    let mut local = None;
    let mut remote = None;
    let mut opcode = None;
    let mut block = DEFAULT_BLOCK;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'l' => local = Some(arguments.value()),
            'r' => remote = Some(arguments.value()),
            'b' => block = parse_block_size(&arguments.value())?,
            'g' => opcode = Some(RRQ),
            'p' => opcode = Some(WRQ),
            _ => return Err(arguments.unhandled(option)),
        }
    }
    let words = arguments.operands_between(1, 2)?;
    let opcode = opcode.ok_or_else(|| Error::usage("-g or -p is required"))?;
    let base_name = |name: &OsString| isobox_applet::tree::last_part(name).to_owned();
    let (local, remote) = match (local, remote) {
        (Some(local), Some(remote)) => (local, remote),
        (Some(local), None) => (local.clone(), base_name(&local)),
        (None, Some(remote)) => (base_name(&remote), remote),
        (None, None) => return Err(Error::usage("-l FILE or -r FILE is required")),
    };

    let address = resolve_one(&words[0].to_string_lossy(), None)?;
    let server_port =
        words.get(1).map_or(Ok(DEFAULT_PORT), |word| port(&word.to_string_lossy(), "udp"))?;
    let socket = UdpSocket::bind((any(address.is_ipv6()), 0))
        .map_err(|error| failed("open a socket", &error))?;
    let mut peer = Peer {
        socket,
        address: SocketAddr::new(address, server_port),
        is_port_known: false,
        block,
    };

    let request = request_packet(opcode, &remote, block);
    if opcode == RRQ {
        download(cx, &mut peer, &request, &local)?;
    } else {
        upload(cx, &mut peer, &request, &local)?;
    }
    Ok(Status::SUCCESS)
}

fn parse_block_size(value: &OsStr) -> Result<usize> {
    let size = number::unsigned(value)? as usize;
    if !(MIN_BLOCK..=MAX_BLOCK).contains(&size) {
        return Err(Error::message(format!("bad blocksize '{}'", value.to_string_lossy())));
    }
    Ok(size)
}

/// Returns a read or write request for a file.
fn request_packet(opcode: u16, name: &OsStr, block: usize) -> Vec<u8> {
    let mut request = opcode.to_be_bytes().to_vec();
    request.extend_from_slice(name.as_encoded_bytes());
    request.extend_from_slice(b"\0octet\0");
    if block != DEFAULT_BLOCK {
        request.extend(format!("blksize\0{block}\0").as_bytes());
    }
    request
}

/// Returns the start of a packet: its opcode, and a block number or an error code.
fn header(opcode: u16, number: u16) -> Vec<u8> {
    [opcode.to_be_bytes(), number.to_be_bytes()].concat()
}

fn is_oack(packet: &[u8]) -> bool {
    packet.starts_with(&OACK.to_be_bytes())
}

/// Returns the error that an ERROR packet reports. The packet may be truncated.
fn reported_error(packet: &[u8]) -> Error {
    // Every error code fits in the lower of its two bytes.
    let code = packet.get(HEADER_BYTES - 1).copied().unwrap_or(0);
    let text = packet.get(HEADER_BYTES..).unwrap_or_default();
    let text = String::from_utf8_lossy(text.split(|b| *b == 0).next().unwrap_or(b""));
    Error::message(format!("server error: ({code}) {text}"))
}

fn download(cx: &mut Context<'_>, peer: &mut Peer, request: &[u8], local: &OsStr) -> Result<()> {
    let answer =
        peer.exchange(request, |packet| packet.starts_with(&header(DATA, 1)) || is_oack(packet))?;
    let target = if local == "-" { None } else { Some(cx.create(local)?) };
    let outcome = peer.receive(cx, answer, target.as_ref(), local);
    if outcome.is_err() && target.is_some() {
        // A partial download is removed. The transfer's error is the one to report.
        rustix::fs::unlinkat(cx.dir, local, rustix::fs::AtFlags::empty()).ok();
    }
    outcome
}

fn upload(cx: &Context<'_>, peer: &mut Peer, request: &[u8], local: &OsStr) -> Result<()> {
    let mut input = cx.open(local)?;
    let answer =
        peer.exchange(request, |packet| packet.starts_with(&header(ACK, 0)) || is_oack(packet))?;
    peer.accept_options(&answer)?;
    peer.send(&mut input, local)
}

/// The other side of a transfer.
struct Peer {
    socket: UdpSocket,
    address: SocketAddr,
    /// Whether the port in `address` is final. A server answers a request from a new port, and
    /// from then on packets from any other port are ignored.
    is_port_known: bool,
    /// The size of a full block, in bytes.
    block: usize,
}

impl Peer {
    /// Sends a packet until an answer comes that `fits`.
    fn exchange(&mut self, packet: &[u8], fits: impl Fn(&[u8]) -> bool) -> Result<Vec<u8>> {
        let broken = |error: io::Error| failed("communicate with the peer", &error);
        let mut buffer = vec![0; MAX_BLOCK + HEADER_BYTES];
        for attempt in 0..TRIES {
            self.socket.send_to(packet, self.address).map_err(broken)?;
            self.socket.set_read_timeout(Some(FIRST_WAIT * 2u32.pow(attempt))).map_err(broken)?;
            loop {
                let (length, sender) = match self.socket.recv_from(&mut buffer) {
                    Ok(received) => received,
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                    Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                    Err(error) => return Err(broken(error)),
                };
                let is_from_peer = if self.is_port_known {
                    sender == self.address
                } else {
                    sender.ip() == self.address.ip()
                };
                let answer = &buffer[..length];
                if is_from_peer && answer.starts_with(&ERROR.to_be_bytes()) {
                    return Err(reported_error(answer));
                }
                if is_from_peer && fits(answer) {
                    (self.address, self.is_port_known) = (sender, true);
                    return Ok(answer.to_vec());
                }
            }
        }
        Err(Error::message("timeout"))
    }

    /// Takes the block size from the server's OACK. Without that option, the default applies.
    fn accept_options(&mut self, answer: &[u8]) -> Result<()> {
        let asked = self.block;
        self.block = DEFAULT_BLOCK;
        if is_oack(answer)
            && let Some(size) = option(&answer[2..], "blksize")
        {
            let size = size.parse().ok().filter(|size| (MIN_BLOCK..=asked).contains(size));
            self.block = size.ok_or_else(|| Error::message("bad server option"))?;
        }
        Ok(())
    }

    fn receive(
        &mut self,
        cx: &mut Context<'_>,
        mut answer: Vec<u8>,
        target: Option<&OwnedFd>,
        name: &OsStr,
    ) -> Result<()> {
        self.accept_options(&answer)?;
        if is_oack(&answer) {
            answer = self.next_block(0, 1)?;
        }
        self.receive_blocks(cx, answer, target, name)
    }

    /// Writes all blocks to `target`, or else to standard output. `answer` is the first DATA packet.
    fn receive_blocks(
        &mut self,
        cx: &mut Context<'_>,
        mut answer: Vec<u8>,
        target: Option<&OwnedFd>,
        name: &OsStr,
    ) -> Result<()> {
        let mut expected = 1u16;
        loop {
            let data = answer.get(HEADER_BYTES..).unwrap_or_default();
            match target {
                None => cx.stdout.put(data)?,
                Some(file) => isobox_applet::write_all(file.as_fd(), data)
                    .map_err(|error| Error::path(name, error))?,
            }
            if data.len() < self.block {
                // A short block ends the transfer.
                self.acknowledge(expected);
                return Ok(());
            }
            let last = expected;
            expected = expected.wrapping_add(1);
            answer = self.next_block(last, expected)?;
        }
    }

    fn acknowledge(&self, number: u16) {
        // If the last ACK is lost, the peer retransmits until it gives up. The file is complete.
        self.socket.send_to(&header(ACK, number), self.address).ok();
    }

    /// Acknowledges the block `last`, and returns the packet of the block `expected`.
    fn next_block(&mut self, last: u16, expected: u16) -> Result<Vec<u8>> {
        let wanted = header(DATA, expected);
        self.exchange(&header(ACK, last), |packet| packet.starts_with(&wanted))
    }

    fn send(&mut self, input: &mut Input<'_>, name: &OsStr) -> Result<()> {
        let mut number = 1u16;
        loop {
            let mut packet = header(DATA, number);
            packet.resize(HEADER_BYTES + self.block, 0);
            let count = input
                .read_full(&mut packet[HEADER_BYTES..])
                .map_err(|error| Error::path(name, error))?;
            packet.truncate(HEADER_BYTES + count);
            let wanted = header(ACK, number);
            self.exchange(&packet, |packet| packet == wanted)?;
            if count < self.block {
                return Ok(());
            }
            number = number.wrapping_add(1);
        }
    }
}

/// Returns an option's value from a list of NUL-terminated names and values.
fn option(list: &[u8], wanted: &str) -> Option<String> {
    let mut words = list.split(|byte| *byte == 0).map(String::from_utf8_lossy);
    while let (Some(name), Some(value)) = (words.next(), words.next()) {
        if name.eq_ignore_ascii_case(wanted) {
            return Some(value.into_owned());
        }
    }
    None
}

const SERVER_SPEC: Spec = Spec::new("rcu:l", "");

fn tftpd(cx: &mut Context<'_>) -> Result<Status> {
    let mut read_only = false;
    let mut creates = false;
    let mut user = None;
    let mut arguments = cx.parse(&SERVER_SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'r' => read_only = true,
            'c' => creates = true,
            'u' => user = Some(arguments.text()?),
            // Accepted for compatibility; no effect.
            'l' => {}
            _ => return Err(arguments.unhandled(option)),
        }
    }
    let directories = arguments.operands_between(0, 1)?;
    let directory = directories.first().map_or(OsStr::new("."), |directory| directory);

    let broken = |error: io::Error| failed("read the request from standard input", &error);
    let given: UdpSocket = cx.stdin.try_clone_to_owned().map_err(broken)?.into();
    let mut request = vec![0; 1500];
    let (length, client) = given.recv_from(&mut request).map_err(broken)?;
    // The transfer has a port of its own, so that the service's port is free for other clients.
    let own = given.local_addr().map_err(broken)?;
    let socket = UdpSocket::bind(SocketAddr::new(own.ip(), 0)).map_err(broken)?;
    drop(given);
    let mut peer = Peer { socket, address: client, is_port_known: true, block: DEFAULT_BLOCK };

    let root = cx.open_with(directory, OFlags::RDONLY | OFlags::DIRECTORY, Mode::empty())?;
    if let Some(user) = user {
        background::become_user(&user)?;
    }

    let outcome = serve(&mut peer, cx, &root, &request[..length], read_only, creates);
    if let Some(source) = outcome.as_ref().err().and_then(Error::of_file) {
        let (code, text) = match source.kind() {
            io::ErrorKind::NotFound => (FILE_NOT_FOUND, "File not found"),
            io::ErrorKind::StorageFull => (DISK_FULL, "Disk full"),
            _ => (ACCESS_VIOLATION, "Access violation"),
        };
        peer.refuse(code, text);
    }
    outcome.map(|()| Status::SUCCESS)
}

impl Peer {
    fn refuse(&self, code: u16, text: &str) {
        let packet =
            [&ERROR.to_be_bytes()[..], &code.to_be_bytes(), text.as_bytes(), &[0]].concat();
        // RFC 1350 sends errors as a courtesy, without retransmission.
        self.socket.send_to(&packet, self.address).ok();
    }
}

/// Checks a request, and carries out its transfer.
fn serve(
    peer: &mut Peer,
    cx: &mut Context<'_>,
    root: &OwnedFd,
    request: &[u8],
    read_only: bool,
    creates: bool,
) -> Result<()> {
    let Some(Request { is_write, name, options }) = Request::parse(request) else {
        peer.refuse(ILLEGAL_OPERATION, "malformed packet");
        return Err(Error::message("malformed packet"));
    };
    if is_write && read_only {
        peer.refuse(ACCESS_VIOLATION, "Access violation");
        return Err(Error::message("upload is not allowed"));
    }

    let flags = match (is_write, creates) {
        (false, _) => OFlags::RDONLY,
        (true, true) => OFlags::WRONLY | OFlags::TRUNC | OFlags::CREATE,
        (true, false) => OFlags::WRONLY | OFlags::TRUNC,
    };
    let file = open_below(root, &name, flags)?;

    let mut accepted = String::new();
    if let Some(size) = option(&options, "blksize").and_then(|size| size.parse::<usize>().ok()) {
        peer.block = size.clamp(MIN_BLOCK, MAX_BLOCK);
        accepted += &format!("blksize\0{}\0", peer.block);
    }
    if option(&options, "tsize").is_some() && !is_write {
        let size = rustix::fs::fstat(&file).map_err(|errno| Error::path(&name, errno))?.st_size;
        accepted += &format!("tsize\0{size}\0");
    }
    let oack = [&OACK.to_be_bytes()[..], accepted.as_bytes()].concat();

    if is_write {
        let opening = if accepted.is_empty() { header(ACK, 0) } else { oack };
        let first = peer.exchange(&opening, |packet| packet.starts_with(&header(DATA, 1)))?;
        return peer.receive_blocks(cx, first, Some(&file), &name);
    }
    if !accepted.is_empty() {
        peer.exchange(&oack, |packet| packet.starts_with(&header(ACK, 0)))?;
    }
    peer.send(&mut Input::from(file), &name)
}

/// A read or write request.
struct Request {
    is_write: bool,
    name: OsString,
    /// The names and values, as [`option`] reads them.
    options: Vec<u8>,
}

impl Request {
    /// Returns `None` for any other packet, and for any mode but `octet`.
    fn parse(packet: &[u8]) -> Option<Self> {
        let (opcode, rest) = packet.split_first_chunk::<2>()?;
        let opcode = u16::from_be_bytes(*opcode);
        let mut words = rest.splitn(3, |byte| *byte == 0);
        let name = words.next()?;
        let mode = words.next()?;
        if !matches!(opcode, RRQ | WRQ) || !mode.eq_ignore_ascii_case(b"octet") || name.is_empty() {
            return None;
        }
        Some(Self {
            is_write: opcode == WRQ,
            name: String::from_utf8_lossy(name).into_owned().into(),
            options: words.next().unwrap_or_default().to_vec(),
        })
    }
}

/// Opens a file below `root`. Neither `..` nor a symbolic link can lead out of it.
fn open_below(root: &OwnedFd, name: &OsStr, flags: OFlags) -> Result<OwnedFd> {
    let resolve = ResolveFlags::IN_ROOT | ResolveFlags::NO_MAGICLINKS;
    // Unlike `open`, `openat2` refuses a mode without `O_CREAT`.
    let mode = Mode::from_raw_mode(if flags.contains(OFlags::CREATE) { 0o666 } else { 0 });
    openat2(root, name, flags | OFlags::CLOEXEC, mode, resolve)
        .map_err(|errno| Error::path(name, errno))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_are_found() {
        assert_eq!(
            option(b"tsize\x000\x00BLKSIZE\x001024\x00", "blksize"),
            Some("1024".to_owned())
        );
        assert_eq!(option(b"", "blksize"), None);
    }
}
