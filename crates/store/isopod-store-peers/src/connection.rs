//! One connection between two members: who speaks to whom, and frames.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use isopod_base::chain;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::address::Address;
use crate::tls::{PeerTls, ServerSide};
use crate::{PeerError, Refusal, san};

const MAGIC: &[u8; 8] = b"isopeer1";
const HELLO_BYTES: usize = 33;
/// No message and no block of a state is longer.
const FRAME_LIMIT_BYTES: u32 = 64 << 20;
/// The timeout for connecting and the handshake.
pub(crate) const PATIENCE: Duration = Duration::from_secs(5);
/// Data that stays unacknowledged for this long ends the connection. A network that drops
/// everything would otherwise go unnoticed for many minutes.
const UNACKNOWLEDGED: Duration = Duration::from_secs(5);

/// A connection's purpose.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// Messages, for as long as both live.
    Messages = 1,
    /// A whole state.
    State = 2,
    /// A request for the member list, from a node that does not have it yet.
    Members = 3,
}

/// The opening message of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Hello {
    pub(crate) purpose: Purpose,
    pub(crate) cluster_id: u64,
    pub(crate) from: u64,
    pub(crate) to: u64,
}

impl Hello {
    fn encode(self) -> Vec<u8> {
        let mut bytes = MAGIC.to_vec();
        bytes.push(self.purpose as u8);
        for number in [self.cluster_id, self.from, self.to] {
            bytes.extend_from_slice(&number.to_le_bytes());
        }
        bytes
    }

    fn decode(bytes: &[u8; HELLO_BYTES]) -> Option<Self> {
        let purpose = match bytes[8] {
            1 => Purpose::Messages,
            2 => Purpose::State,
            3 => Purpose::Members,
            _ => return None,
        };
        let number = |at: usize| {
            bytes[at..at + 8].iter().rev().fold(0, |number, byte| (number << 8) | u64::from(*byte))
        };
        let hello = Self { purpose, cluster_id: number(9), from: number(17), to: number(25) };
        (bytes[..8] == MAGIC[..]).then_some(hello)
    }
}

const WELCOME: u8 = 0;
const REFUSALS: [Refusal; 5] = [
    Refusal::OtherCluster,
    Refusal::OtherMember,
    Refusal::Removed,
    Refusal::Busy,
    Refusal::Starting,
];

/// A connection, with or without TLS.
pub(crate) trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}
impl<S: AsyncRead + AsyncWrite + Send + Unpin> Socket for S {}

/// A connection, with TLS or without.
pub(crate) type Stream = Box<dyn Socket>;

/// Connects to a member, and waits until it has accepted the greeting.
pub(crate) async fn connect(
    address: &Address,
    tls: &PeerTls,
    hello: Hello,
) -> Result<Stream, PeerError> {
    let connecting = async {
        let socket = isopod_http::connect(address.host(), address.port).await;
        let socket = socket.map_err(|error| io::Error::other(chain(&error).to_string()))?;
        set_up(&socket)?;
        let mut stream: Stream = match address.secure {
            false => Box::new(socket),
            true => {
                let name = ServerName::try_from(address.host().to_owned())
                    .map_err(|_| PeerError::Protocol("its host is not a name"))?;
                Box::new(TlsConnector::from(tls.client()).connect(name, socket).await?)
            }
        };

        stream.write_all(&hello.encode()).await?;
        stream.flush().await?;
        answer(&mut stream).await?;
        Ok(stream)
    };
    tokio::time::timeout(PATIENCE, connecting).await.map_err(|_| PeerError::Timeout)?
}

/// Performs the handshake of an accepted connection, and reads its greeting.
pub(crate) async fn accept(
    socket: TcpStream,
    tls: Option<ServerSide>,
) -> Result<(Stream, Hello), PeerError> {
    let accepting = async {
        set_up(&socket)?;
        let mut stream: Stream = match tls {
            None => Box::new(socket),
            Some(ServerSide { config, verifies_client_san }) => {
                let caller = socket.peer_addr()?.ip();
                let stream = TlsAcceptor::from(config).accept(socket).await?;
                let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
                if verifies_client_san && let Some(certificate) = chain.first() {
                    san::check(certificate, caller).await?;
                }
                Box::new(stream)
            }
        };

        let mut bytes = [0; HELLO_BYTES];
        stream.read_exact(&mut bytes).await?;
        let hello = Hello::decode(&bytes).ok_or(PeerError::Protocol("no greeting"))?;
        Ok((stream, hello))
    };
    tokio::time::timeout(PATIENCE, accepting).await.map_err(|_| PeerError::Timeout)?
}

/// Sends the status byte that accepts or refuses a request.
pub(crate) async fn reply(stream: &mut Stream, refusal: Option<Refusal>) -> io::Result<()> {
    let known = |refusal| REFUSALS.iter().position(|known| *known == refusal).unwrap_or(3);
    let status = refusal.map_or(WELCOME, |refusal| known(refusal) as u8 + 1);
    stream.write_all(&[status]).await?;
    stream.flush().await
}

/// Reads the status byte of [`reply`].
pub(crate) async fn answer(stream: &mut Stream) -> Result<(), PeerError> {
    match stream.read_u8().await? {
        WELCOME => Ok(()),
        status => match REFUSALS.get(usize::from(status) - 1) {
            Some(refusal) => Err(PeerError::Refused(*refusal)),
            None => Err(PeerError::Protocol("an unknown answer")),
        },
    }
}

fn set_up(socket: &TcpStream) -> io::Result<()> {
    socket.set_nodelay(true)?;
    let millis = UNACKNOWLEDGED.as_millis() as u32;
    rustix::net::sockopt::set_tcp_user_timeout(socket, millis)?;
    // The side that only listens has nothing unacknowledged, so it needs keepalives.
    rustix::net::sockopt::set_socket_keepalive(socket, true)?;
    rustix::net::sockopt::set_tcp_keepidle(socket, UNACKNOWLEDGED)?;
    rustix::net::sockopt::set_tcp_keepintvl(socket, Duration::from_secs(1))?;
    Ok(())
}

/// Writes a frame; an empty one is the end of a state.
pub(crate) async fn write_frame(
    stream: &mut (impl AsyncWrite + Unpin),
    payload: &[u8],
) -> io::Result<()> {
    let length = u32::try_from(payload.len()).ok().filter(|length| *length <= FRAME_LIMIT_BYTES);
    let length = length.ok_or_else(|| io::Error::other("a message of over 64 MiB"))?;

    let mut head = [0; 8];
    head[..4].copy_from_slice(&length.to_le_bytes());
    head[4..].copy_from_slice(&crc32fast::hash(payload).to_le_bytes());
    stream.write_all(&head).await?;
    stream.write_all(payload).await
}

/// Reads a frame.
pub(crate) async fn read_frame(stream: &mut (impl AsyncRead + Unpin)) -> Result<Bytes, PeerError> {
    let length = stream.read_u32_le().await?;
    let crc = stream.read_u32_le().await?;
    if length > FRAME_LIMIT_BYTES {
        return Err(PeerError::Protocol("a frame of over 64 MiB"));
    }

    // Memory is taken as bytes arrive, not as they are announced.
    let mut payload = Vec::with_capacity(length.min(1 << 20) as usize);
    stream.take(length.into()).read_to_end(&mut payload).await?;
    if payload.len() < length as usize {
        return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
    }

    if crc32fast::hash(&payload) != crc {
        return Err(PeerError::Protocol("a frame's checksum is wrong"));
    }
    Ok(payload.into())
}
