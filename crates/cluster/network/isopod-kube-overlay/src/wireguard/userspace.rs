//! A WireGuard device that a program such as wireguard-go implements, through `wg(8)`.

use std::io::{self, Write};
use std::net::SocketAddr;
use std::process::{Command, Stdio};

use base64::prelude::{BASE64_STANDARD, Engine};
use isopod_kube_network::wireguard::{DEVICE, PORT, PublicKey};

use super::device::{Device, KEEPALIVE_S, Networks, PeerState, State};

/// The device, whose control socket `wg` finds by its name.
pub(super) struct Userspace;

impl Device for Userspace {
    fn state(&self) -> io::Result<State> {
        // The output holds the private key, so the error must not quote it.
        let dump = wg(&["show", DEVICE, "dump"], "")?;
        parse_dump(&dump).ok_or_else(|| io::Error::other("`wg show` printed an unknown format"))
    }

    fn set_private_key(&self, key: &[u8; 32]) -> io::Result<()> {
        wg(&["set", DEVICE, "private-key", "/dev/stdin"], &BASE64_STANDARD.encode(key)).map(drop)
    }

    fn set_port(&self) -> io::Result<()> {
        wg(&["set", DEVICE, "listen-port", &PORT.to_string()], "").map(drop)
    }

    fn set_peer(
        &self,
        key: &PublicKey,
        allowed: &Networks,
        endpoint: Option<SocketAddr>,
    ) -> io::Result<()> {
        let key = BASE64_STANDARD.encode(key);
        let allowed = allowed.iter().map(|(address, prefix)| format!("{address}/{prefix}"));
        let allowed = Vec::from_iter(allowed).join(",");
        let keepalive = KEEPALIVE_S.to_string();
        let endpoint = endpoint.map(|endpoint| endpoint.to_string());

        let mut arguments = vec!["set", DEVICE, "peer", &key, "allowed-ips", &allowed];
        arguments.extend(["persistent-keepalive", &keepalive]);
        arguments.extend(endpoint.iter().flat_map(|endpoint| ["endpoint", endpoint]));
        wg(&arguments, "").map(drop)
    }

    fn remove_peer(&self, key: &PublicKey) -> io::Result<()> {
        wg(&["set", DEVICE, "peer", &BASE64_STANDARD.encode(key), "remove"], "").map(drop)
    }
}

/// Runs `wg`, and returns its output.
fn wg(arguments: &[&str], input: &str) -> io::Result<String> {
    let mut command = Command::new("wg");
    command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().map_err(|error| {
        io::Error::other(format!("cannot run wg: {error}; install wireguard-tools"))
    })?;
    let written = child.stdin.take().map_or(Ok(()), |mut pipe| pipe.write_all(input.as_bytes()));

    let output = child.wait_with_output()?;
    if !output.status.success() {
        let reason = String::from_utf8_lossy(&output.stderr);
        return Err(io::Error::other(format!("wg {}: {}", arguments[0], reason.trim())));
    }
    written?;
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Reads the output of `wg show DEVICE dump`: a line for the device, then one for each peer.
pub fn parse_dump(dump: &str) -> Option<State> {
    let mut lines = dump.lines().map(|line| Vec::from_iter(line.split('\t')));
    let [_private_key, public_key, port, ..] = lines.next()?[..] else { return None };

    let peer = |fields: Vec<&str>| {
        let [key, _preshared_key, _endpoint, allowed, handshake, ..] = fields[..] else {
            return None;
        };
        let network = |text: &str| {
            let cidr: isopod_base::Cidr = text.parse().ok()?;
            Some((cidr.address(), cidr.length()))
        };
        let allowed = allowed.split(',').filter(|text| *text != "(none)").map(network);
        let allowed = allowed.collect::<Option<_>>()?;
        Some((parse_key(key)?, PeerState { allowed, last_handshake_s: handshake.parse().ok()? }))
    };
    Some(State {
        public_key: parse_key(public_key),
        port: port.parse().ok(),
        peers: lines.map(peer).collect::<Option<_>>()?,
    })
}

fn parse_key(text: &str) -> Option<PublicKey> {
    BASE64_STANDARD.decode(text).ok()?.try_into().ok()
}
