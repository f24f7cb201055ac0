//! Queries to upstream servers, and the framing of messages over TCP.

use crate::{LARGEST, failure};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream, UdpSocket};
use tokio::time::timeout;

/// How long a name server may take before the next one is asked.
const UPSTREAM_LIMIT: Duration = Duration::from_secs(4);
/// Name servers that are asked, as many as the C library asks.
const SERVERS: usize = 3;

/// Opens a non-blocking socket of a server's address family, for TCP if the flag is set and else for
/// UDP. The call may block.
pub type OpenSocket = dyn Fn(SocketAddr, bool) -> std::io::Result<OwnedFd> + Send + Sync;

/// Asks each server in turn. Without servers, the name does not exist.
pub(crate) async fn ask(
    query: &[u8],
    servers: &[SocketAddr],
    by_tcp: bool,
    sockets: Option<&Arc<OpenSocket>>,
) -> Option<Vec<u8>> {
    if servers.is_empty() {
        return failure(query, true);
    }
    let mut refusal = None;
    for &server in servers.iter().take(SERVERS) {
        let asked = async {
            let socket = match sockets.cloned() {
                Some(open) => {
                    Some(tokio::task::spawn_blocking(move || open(server, by_tcp)).await??)
                }
                None => None,
            };
            if by_tcp {
                ask_tcp(query, server, socket).await
            } else {
                ask_udp(query, server, socket).await
            }
        };
        match timeout(UPSTREAM_LIMIT, asked).await {
            Ok(Ok(reply)) if is_refusal(&reply) => refusal = Some(reply),
            Ok(Ok(reply)) => return Some(reply),
            _ => {}
        }
    }
    refusal.or_else(|| failure(query, false))
}

/// Whether a reply is SERVFAIL, NOTIMP or REFUSED, after which glibc asks the next server.
fn is_refusal(reply: &[u8]) -> bool {
    reply.get(3).is_none_or(|flags| matches!(flags & 0xf, 2 | 4 | 5))
}

async fn ask_udp(
    query: &[u8],
    server: SocketAddr,
    socket: Option<OwnedFd>,
) -> std::io::Result<Vec<u8>> {
    let any: IpAddr =
        if server.is_ipv6() { Ipv6Addr::UNSPECIFIED.into() } else { Ipv4Addr::UNSPECIFIED.into() };
    // A port of its own for each question, and only from the server: hard to guess from outside.
    let socket = match socket {
        Some(socket) => UdpSocket::from_std(socket.into())?,
        None => UdpSocket::bind((any, 0)).await?,
    };
    socket.connect(server).await?;
    socket.send(query).await?;
    let mut reply = vec![0; LARGEST];
    loop {
        let length = socket.recv(&mut reply).await?;
        if length >= 12 && reply[..2] == query[..2] {
            reply.truncate(length);
            return Ok(reply);
        }
    }
}

async fn ask_tcp(
    query: &[u8],
    server: SocketAddr,
    socket: Option<OwnedFd>,
) -> std::io::Result<Vec<u8>> {
    let mut stream = match socket {
        Some(socket) => TcpSocket::from_std_stream(socket.into()).connect(server).await?,
        None => TcpStream::connect(server).await?,
    };
    write_message(&mut stream, query).await?;
    read_message(&mut stream).await
}

pub(crate) async fn read_message(stream: &mut TcpStream) -> std::io::Result<Vec<u8>> {
    let length = stream.read_u16().await?;
    let mut message = vec![0; length.into()];
    stream.read_exact(&mut message).await?;
    Ok(message)
}

pub(crate) async fn write_message(stream: &mut TcpStream, message: &[u8]) -> std::io::Result<()> {
    let length = u16::try_from(message.len()).map_err(|_| std::io::ErrorKind::InvalidData)?;
    let mut framed = length.to_be_bytes().to_vec();
    framed.extend_from_slice(message);
    stream.write_all(&framed).await
}
