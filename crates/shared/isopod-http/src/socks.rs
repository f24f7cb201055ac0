//! Connections through a SOCKS5 proxy (RFC 1928), with a password (RFC 1929).
//!
//! hyper-util has such a client, but it links glibc's `getaddrinfo`, which is 100 KB in the toolbox.

use std::net::IpAddr;

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::dial::Stream;
use crate::error::RequestError;
use crate::proxy::Proxy;
use crate::url::Url;

const VERSION: u8 = 5;
const LOGIN_VERSION: u8 = 1;
const METHOD_NONE: u8 = 0;
const METHOD_PASSWORD: u8 = 2;
const CONNECT: u8 = 1;
const ATYP_IPV4: u8 = 1;
const ATYP_NAME: u8 = 3;
const ATYP_IPV6: u8 = 4;

/// The meanings of the reply codes from 1 on.
const REFUSALS: [&str; 8] = [
    "general server failure",
    "connection not allowed",
    "network unreachable",
    "host unreachable",
    "connection refused",
    "TTL expired",
    "command not supported",
    "address type not supported",
];

/// Asks the proxy at the other end of `stream` to connect to the server of `url`. The proxy resolves
/// the server's name.
pub(crate) async fn connect(
    stream: &mut Box<dyn Stream>,
    url: &Url,
    proxy: &Proxy,
) -> Result<(), RequestError> {
    let refused =
        |status: &str| RequestError::Proxy { proxy: proxy.url.authority(), status: status.into() };
    let counted = |text: &str| match u8::try_from(text.len()) {
        Ok(length) => Ok([&[length], text.as_bytes()].concat()),
        Err(_) => Err(refused("a name or password is longer than 255 bytes")),
    };

    let method = if proxy.login.is_some() { METHOD_PASSWORD } else { METHOD_NONE };
    match (&exchange(stream, &[VERSION, 1, method], 2).await?[..], &proxy.login) {
        ([VERSION, METHOD_NONE], _) => {}
        ([VERSION, METHOD_PASSWORD], Some((user, password))) => {
            let login = [vec![LOGIN_VERSION], counted(user)?, counted(password)?].concat();
            if exchange(stream, &login, 2).await?[1] != 0 {
                return Err(refused("credentials not accepted"));
            }
        }
        ([VERSION, _], _) => return Err(refused("server does not support this authentication")),
        _ => return Err(refused("not a SOCKS5 reply")),
    }

    let (kind, address) = match url.host().parse::<IpAddr>() {
        Ok(IpAddr::V4(address)) => (ATYP_IPV4, address.octets().to_vec()),
        Ok(IpAddr::V6(address)) => (ATYP_IPV6, address.octets().to_vec()),
        Err(_) => (ATYP_NAME, counted(url.host())?),
    };
    let request = [&[VERSION, CONNECT, 0, kind], &address[..], &url.port().to_be_bytes()].concat();

    // The reply ends with the proxy's own address and port, which must not be left in the stream.
    let address_bytes = match exchange(stream, &request, 4).await?[..] {
        [VERSION, 0, _, ATYP_IPV4] => 4,
        [VERSION, 0, _, ATYP_IPV6] => 16,
        [VERSION, 0, _, ATYP_NAME] => usize::from(exchange(stream, &[], 1).await?[0]),
        [VERSION, code @ 1..=8, ..] => return Err(refused(REFUSALS[usize::from(code - 1)])),
        _ => return Err(refused("not a SOCKS5 reply")),
    };
    exchange(stream, &[], address_bytes + 2).await.map(drop)
}

/// Sends a message, and reads exactly `reply_bytes`.
async fn exchange(
    stream: &mut Box<dyn Stream>,
    message: &[u8],
    reply_bytes: usize,
) -> Result<Vec<u8>, RequestError> {
    stream.write_all(message).await.map_err(RequestError::Io)?;
    let mut reply = vec![0; reply_bytes];
    stream.read_exact(&mut reply).await.map_err(RequestError::Io)?;
    Ok(reply)
}
