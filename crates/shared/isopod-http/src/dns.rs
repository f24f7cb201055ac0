//! Names to addresses, by [`isopod_dns`], without waiting in a call.
//!
//! No cache: connections are reused, so names are asked for rarely.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use isopod_dns::{
    Answer, Failure, MAX_ADDRESSES, MAX_UDP_BYTES, Query, Settings, addresses, kinds,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::{Instant, timeout_at};

/// Time for the IPv6 answer once IPv4 addresses are known: some servers drop `AAAA` queries.
const IPV6_GRACE: Duration = Duration::from_millis(300);

/// A name has no address.
#[derive(Debug, thiserror::Error)]
#[error("lookup {host}: {reason}")]
pub struct LookupError {
    /// The name.
    pub host: String,
    reason: Failure,
}

impl LookupError {
    pub(crate) fn is_transient(&self) -> bool {
        matches!(self.reason, Failure::ServerFailed | Failure::Timeout | Failure::Io(_))
    }
}

/// The addresses of a host, in the order in which to try them.
pub async fn lookup(host: &str) -> Result<Vec<IpAddr>, LookupError> {
    let known = isopod_dns::known_address(host);
    if !known.is_empty() {
        return Ok(known);
    }
    let settings = Settings::of_system();
    let mut reason = Failure::NoSuchHost;
    for name in settings.candidates(host) {
        match ask(&settings, &name).await {
            Ok(addresses) if !addresses.is_empty() => return Ok(addresses),
            Ok(_) => {}
            Err(Failure::NoSuchHost) => {}
            Err(other) => reason = other,
        }
    }
    Err(LookupError { host: host.to_owned(), reason })
}

async fn ask(settings: &Settings, name: &str) -> Result<Vec<IpAddr>, Failure> {
    let mut reason = Failure::Timeout;
    for _ in 0..settings.attempts {
        for server in &settings.servers {
            match ask_server(*server, name, Instant::now() + settings.timeout).await {
                Ok(addresses) => return Ok(addresses),
                Err(error @ (Failure::NoSuchHost | Failure::Malformed)) => return Err(error),
                Err(error) => reason = error,
            }
        }
    }
    Err(reason)
}

/// Asks one server for IPv4 and IPv6 addresses at once. One answer with addresses is enough.
async fn ask_server(
    server: SocketAddr,
    name: &str,
    mut deadline: Instant,
) -> Result<Vec<IpAddr>, Failure> {
    let io = |error: io::Error| Failure::Io(crate::error::io_words(&error));
    let any: IpAddr = match server {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((any, 0)).await.map_err(io)?;
    socket.connect(server).await.map_err(io)?;
    let mut open = Vec::new();
    for kind in [kinds::A, kinds::AAAA] {
        let query = Query::new(name, kind)?;
        socket.send(&query.bytes).await.map_err(io)?;
        open.push(query);
    }
    let mut answers = [Vec::new(), Vec::new()];
    let mut failure = None;
    let mut buffer = vec![0; MAX_UDP_BYTES];
    while !open.is_empty() {
        let Ok(received) = timeout_at(deadline, socket.recv(&mut buffer)).await else {
            failure.get_or_insert(Failure::Timeout);
            break;
        };
        let message = &buffer[..received.map_err(io)?];
        // What does not belong to an open query is ignored: it may be forged or late.
        let Some(at) = open.iter().position(|query| query.is_answered_by(message)) else {
            continue;
        };
        let query = open.swap_remove(at);
        let slot = usize::from(query.kind == kinds::AAAA);
        let answer = match addresses(message, query.kind) {
            Ok(Answer::Truncated) => match timeout_at(deadline, ask_by_tcp(server, &query)).await {
                Ok(message) => message.map_err(io).and_then(|it| whole_answer(&it, query.kind)),
                Err(_) => Err(Failure::Timeout),
            },
            Ok(Answer::Addresses(addresses)) => Ok(addresses),
            Err(reason) => Err(reason),
        };
        match answer {
            Ok(addresses) => answers[slot] = addresses,
            Err(reason) => failure = Some(reason),
        }
        if !answers[0].is_empty() {
            deadline = deadline.min(Instant::now() + IPV6_GRACE);
        }
    }
    let [v4, v6] = answers;
    let mut found = v4;
    found.extend(v6);
    found.truncate(MAX_ADDRESSES);
    match failure {
        Some(reason) if found.is_empty() => Err(reason),
        _ => Ok(found),
    }
}

fn whole_answer(message: &[u8], kind: u16) -> Result<Vec<IpAddr>, Failure> {
    match addresses(message, kind)? {
        Answer::Addresses(addresses) => Ok(addresses),
        Answer::Truncated => Err(Failure::ServerFailed),
    }
}

async fn ask_by_tcp(server: SocketAddr, query: &Query) -> io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect(server).await?;
    let length = u16::try_from(query.bytes.len()).map_err(io::Error::other)?;
    stream.write_all(&length.to_be_bytes()).await?;
    stream.write_all(&query.bytes).await?;
    let length = stream.read_u16().await?;
    let mut message = vec![0; usize::from(length)];
    stream.read_exact(&mut message).await?;
    if !query.is_answered_by(&message) {
        return Err(io::Error::other("the answer is to another question"));
    }
    Ok(message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn asks_a_server() {
        check_lookup(true).await;
    }

    #[tokio::test]
    async fn a_dropped_ipv6_query_does_not_fail_the_lookup() {
        check_lookup(false).await;
    }

    async fn check_lookup(answers_ipv6: bool) {
        let server = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let address = server.local_addr().unwrap();
        tokio::spawn(async move {
            let mut buffer = [0; 512];
            for _ in 0..2 {
                let (length, peer) = server.recv_from(&mut buffer).await.unwrap();
                let mut answer = buffer[..length].to_vec();
                answer[2] = 0x81;
                if buffer[length - 3] == 1 {
                    answer[7] = 1;
                    answer.extend([0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 60, 0, 4, 192, 0, 2, 1]);
                } else if !answers_ipv6 {
                    continue;
                }
                server.send_to(b"noise", peer).await.unwrap();
                server.send_to(&answer, peer).await.unwrap();
            }
            std::future::pending::<()>().await;
        });
        let deadline = Instant::now() + Duration::from_secs(60);
        assert_eq!(
            ask_server(address, "x.example", deadline).await,
            Ok(vec![[192, 0, 2, 1].into()])
        );
    }
}
