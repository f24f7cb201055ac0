//! `tftp`, `tftpd` (RFC 1350; options of RFC 2347 to 2349).

use std::ffi::{OsStr, OsString};
use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::os::fd::{AsFd, OwnedFd};
use std::time::Duration;

use isobox_applet::{Applet, Context, Error, Input, Place, Result, Spec, Status, number};
use isopod_sys::rooted::openat2;
use rustix::fs::{Mode, OFlags};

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

const READ: u16 = 1;
const WRITE: u16 = 2;
const DATA: u16 = 3;
const ACKNOWLEDGED: u16 = 4;
const ERROR: u16 = 5;
const OPTIONS: u16 = 6;

const STANDARD_BLOCK: usize = 512;
/// The largest block that fits a packet.
const MOST_BLOCK: usize = 65_464;
/// The number of times the same packet is sent, each after a longer wait.
const TRIES: u32 = 6;
const FIRST_WAIT: Duration = Duration::from_millis(500);

fn tftp(cx: &mut Context<'_>) -> Result<Status> {
    let mut local = None;
    let mut remote = None;
    let mut verb = None;
    let mut block = STANDARD_BLOCK;
    let mut arguments = cx.parse(&SPEC);
    while let Some(option) = arguments.next()? {
        match option {
            'l' => local = Some(arguments.value()),
            'r' => remote = Some(arguments.value()),
            'b' => {
                let value = arguments.value();
                let size = number::unsigned(&value)? as usize;
                let good = (8..=MOST_BLOCK).contains(&size);
                block = if good { size } else { return Err(bad_block(&value.to_string_lossy())) };
            }
            option => verb = Some(option),
        }
    }
    let words = arguments.operands_between(1, 2)?;
    let gets = match verb {
        Some(verb) => verb == 'g',
        None => return Err(Error::usage("-g or -p is required")),
    };
    let last = |name: &OsString| isobox_applet::tree::last_part(name).to_owned();
    let (local, remote) = match (local, remote) {
        (Some(local), Some(remote)) => (local, remote),
        (Some(local), None) => (local.clone(), last(&local)),
        (None, Some(remote)) => (last(&remote), remote),
        (None, None) => return Err(Error::usage("-l FILE or -r FILE is required")),
    };
    let address = resolve_one(&words[0].to_string_lossy(), None)?;
    let number = words.get(1).map_or(Ok(69), |word| port(&word.to_string_lossy(), "udp"))?;
    let socket = UdpSocket::bind((any(address.is_ipv6()), 0))
        .map_err(|error| failed("open a socket", &error))?;
    let mut peer = Peer { socket, address: SocketAddr::new(address, number), fixed: false, block };
    let mut request = if gets { READ } else { WRITE }.to_be_bytes().to_vec();
    for word in [remote.as_encoded_bytes(), b"octet"] {
        request.extend(word);
        request.push(0);
    }
    if block != STANDARD_BLOCK {
        request.extend(format!("blksize\0{block}\0").as_bytes());
    }
    if gets {
        let answer =
            peer.exchange(&request, |packet| matches!(packet, [0, 3, 0, 1, ..] | [0, 6, ..]))?;
        let target = if local == "-" { None } else { Some(cx.create(&local)?) };
        let outcome = peer.receive(cx, answer, target.as_ref(), &local);
        if outcome.is_err() && target.is_some() {
            // Half a file is none.
            rustix::fs::unlinkat(cx.dir, &local, rustix::fs::AtFlags::empty()).ok();
        }
        outcome?;
    } else {
        let mut input = cx.open(&local)?;
        let answer =
            peer.exchange(&request, |packet| matches!(packet, [0, 4, 0, 0, ..] | [0, 6, ..]))?;
        peer.accept_options(&answer)?;
        peer.send(&mut input, &local)?;
    }
    Ok(Status::SUCCESS)
}

fn bad_block(text: &str) -> Error {
    Error::message(format!("bad blocksize '{text}'"))
}

/// The other side of a transfer.
struct Peer {
    socket: UdpSocket,
    address: SocketAddr,
    /// A server answers from a port of its own, and from then on only that counts.
    fixed: bool,
    block: usize,
}

impl Peer {
    /// Sends a packet until an answer comes that `fits`.
    fn exchange(&mut self, packet: &[u8], fits: impl Fn(&[u8]) -> bool) -> Result<Vec<u8>> {
        let broken = |error: io::Error| failed("communicate with the peer", &error);
        let mut buffer = vec![0; MOST_BLOCK + 4];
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
                let known = if self.fixed {
                    sender == self.address
                } else {
                    sender.ip() == self.address.ip()
                };
                let answer = &buffer[..length];
                if known && answer.starts_with(&ERROR.to_be_bytes()) {
                    let text = answer.get(4..).unwrap_or_default();
                    let text =
                        String::from_utf8_lossy(text.split(|b| *b == 0).next().unwrap_or(b""));
                    let code = answer.get(3).copied().unwrap_or(0);
                    return Err(Error::message(format!("server error: ({code}) {text}")));
                }
                if known && fits(answer) {
                    (self.address, self.fixed) = (sender, true);
                    return Ok(answer.to_vec());
                }
            }
        }
        Err(Error::message("timeout"))
    }

    /// The block size that both agree on; what is not spoken of is the standard.
    fn accept_options(&mut self, answer: &[u8]) -> Result<()> {
        let asked = self.block;
        self.block = STANDARD_BLOCK;
        if answer.starts_with(&OPTIONS.to_be_bytes())
            && let Some(size) = option(&answer[2..], "blksize")
        {
            let size = size.parse().ok().filter(|size| (8..=asked).contains(size));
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
        if answer.starts_with(&OPTIONS.to_be_bytes()) {
            answer = self.next_block(0, 1)?;
        }
        self.receive_blocks(cx, answer, target, name)
    }

    /// Everything from the first block on, which is there.
    fn receive_blocks(
        &mut self,
        cx: &mut Context<'_>,
        mut answer: Vec<u8>,
        target: Option<&OwnedFd>,
        name: &OsStr,
    ) -> Result<()> {
        let mut expected = 1u16;
        loop {
            let data = answer.get(4..).unwrap_or_default();
            match target {
                None => cx.stdout.put(data)?,
                Some(file) => isobox_applet::write_all(file.as_fd(), data)
                    .map_err(|error| Error::path(name, error))?,
            }
            if data.len() < self.block {
                // Should it get lost the other side asks in vain, which does no harm.
                self.acknowledge(expected);
                return Ok(());
            }
            let last = expected;
            expected = expected.wrapping_add(1);
            answer = self.next_block(last, expected)?;
        }
    }

    fn acknowledge(&self, number: u16) {
        let packet = [ACKNOWLEDGED.to_be_bytes(), number.to_be_bytes()].concat();
        // A lost packet is normal over UDP; the peer sends its block again.
        self.socket.send_to(&packet, self.address).ok();
    }

    fn next_block(&mut self, last: u16, expected: u16) -> Result<Vec<u8>> {
        let packet = [ACKNOWLEDGED.to_be_bytes(), last.to_be_bytes()].concat();
        let wanted = [DATA.to_be_bytes(), expected.to_be_bytes()].concat();
        self.exchange(&packet, |packet| packet.starts_with(&wanted))
    }

    fn send(&mut self, input: &mut Input<'_>, name: &OsStr) -> Result<()> {
        let mut number = 1u16;
        loop {
            let mut packet = vec![0; self.block + 4];
            packet[..2].copy_from_slice(&DATA.to_be_bytes());
            packet[2..4].copy_from_slice(&number.to_be_bytes());
            let count =
                input.read_full(&mut packet[4..]).map_err(|error| Error::path(name, error))?;
            packet.truncate(count + 4);
            let wanted = [ACKNOWLEDGED.to_be_bytes(), number.to_be_bytes()].concat();
            self.exchange(&packet, |packet| packet == wanted)?;
            if count < self.block {
                return Ok(());
            }
            number = number.wrapping_add(1);
        }
    }
}

/// The value of an option in a list of names and values, each with a zero at its end.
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
    // The transfer has a port of its own, so that the service's is free for others.
    let own = given.local_addr().map_err(broken)?;
    let socket = UdpSocket::bind(SocketAddr::new(own.ip(), 0)).map_err(broken)?;
    drop(given);
    let mut peer = Peer { socket, address: client, fixed: true, block: STANDARD_BLOCK };
    let root = cx.open_with(directory, OFlags::RDONLY | OFlags::DIRECTORY, Mode::empty())?;
    if let Some(user) = user {
        background::become_user(&user)?;
    }
    let outcome = answer(&mut peer, cx, &root, &request[..length], read_only, creates);
    if let Some(source) = outcome.as_ref().err().and_then(Error::of_file) {
        let (code, text) = match source.kind() {
            io::ErrorKind::NotFound => (1, "File not found"),
            io::ErrorKind::StorageFull => (3, "Disk full"),
            _ => (2, "Access violation"),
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

fn answer(
    peer: &mut Peer,
    cx: &mut Context<'_>,
    root: &OwnedFd,
    request: &[u8],
    read_only: bool,
    creates: bool,
) -> Result<()> {
    let mut words = request.get(2..).unwrap_or_default().split(|byte| *byte == 0);
    let verb = u16::from_be_bytes([
        request.first().copied().unwrap_or(0),
        request.get(1).copied().unwrap_or(0),
    ]);
    let name = words.next().unwrap_or_default();
    let mode = words.next().unwrap_or_default().to_ascii_lowercase();
    if !matches!(verb, READ | WRITE) || mode != b"octet" || name.is_empty() {
        peer.refuse(4, "malformed packet");
        return Err(Error::message("malformed packet"));
    }
    if verb == WRITE && read_only {
        peer.refuse(2, "Access violation");
        return Err(Error::message("upload is not allowed"));
    }
    let name: OsString = String::from_utf8_lossy(name).into_owned().into();
    let flags = match (verb, creates) {
        (READ, _) => OFlags::RDONLY,
        (_, true) => OFlags::WRONLY | OFlags::TRUNC | OFlags::CREATE,
        (_, false) => OFlags::WRONLY | OFlags::TRUNC,
    };
    // Nothing leads out of the directory.
    let resolve = rustix::fs::ResolveFlags::IN_ROOT | rustix::fs::ResolveFlags::NO_MAGICLINKS;
    // Unlike `open`, `openat2` refuses a mode without `O_CREAT`.
    let mode = Mode::from_raw_mode(if flags.contains(OFlags::CREATE) { 0o666 } else { 0 });
    let file = openat2(root, &*name, flags | OFlags::CLOEXEC, mode, resolve)
        .map_err(|errno| Error::path(&name, errno))?;
    let options: Vec<u8> = words.collect::<Vec<_>>().join(&0);
    let mut agreed = OPTIONS.to_be_bytes().to_vec();
    if let Some(size) = option(&options, "blksize").and_then(|size| size.parse::<usize>().ok()) {
        peer.block = size.clamp(8, MOST_BLOCK);
        agreed.extend(format!("blksize\0{}\0", peer.block).as_bytes());
    }
    if option(&options, "tsize").is_some() && verb == READ {
        let size = rustix::fs::fstat(&file).map_or(0, |status| status.st_size);
        agreed.extend(format!("tsize\0{size}\0").as_bytes());
    }
    let speaks_of_options = agreed.len() > 2;
    if verb == READ {
        if speaks_of_options {
            peer.exchange(&agreed, |packet| packet.starts_with(&[0, 4, 0, 0]))?;
        }
        return peer.send(&mut Input::from(file), &name);
    }
    let opening = if speaks_of_options { agreed } else { vec![0, 4, 0, 0] };
    let first = peer.exchange(&opening, |packet| packet.starts_with(&[0, 3, 0, 1]))?;
    peer.receive_blocks(cx, first, Some(&file), &name)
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
