//! The client side of SOCKS5 (RFC 1928), with user name and password (RFC 1929).

use std::io;
use std::net::IpAddr;

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::dial::Stream;
use crate::error::RequestError;
use crate::proxy::Proxy;
use crate::url::Url;

const VERSION: u8 = 5;
const NO_AUTHENTICATION: u8 = 0;
const PASSWORD: u8 = 2;
const CONNECT: u8 = 1;
const IPV4: u8 = 1;
const DOMAIN_NAME: u8 = 3;
const IPV6: u8 = 4;

/// Asks the proxy at the other end of `stream` to connect to the server of `url`.
pub(crate) async fn connect(
    stream: &mut Box<dyn Stream>,
    url: &Url,
    proxy: &Proxy,
) -> Result<(), RequestError> {
    let refusal = match authenticate(stream, proxy).await.map_err(RequestError::Io)? {
        None => request(stream, url).await.map_err(RequestError::Io)?,
        refusal => refusal,
    };
    match refusal {
        None => Ok(()),
        Some(reason) => {
            Err(RequestError::Proxy { proxy: proxy.url.authority(), status: reason.to_owned() })
        }
    }
}

/// Negotiates a method and logs in. Returns the reason if the proxy refuses.
async fn authenticate(
    stream: &mut Box<dyn Stream>,
    proxy: &Proxy,
) -> io::Result<Option<&'static str>> {
    let greeting: &[u8] = match proxy.login {
        Some(_) => &[VERSION, 2, NO_AUTHENTICATION, PASSWORD],
        None => &[VERSION, 1, NO_AUTHENTICATION],
    };
    stream.write_all(greeting).await?;
    let mut reply = [0; 2];
    stream.read_exact(&mut reply).await?;
    match (reply, &proxy.login) {
        ([VERSION, NO_AUTHENTICATION], _) => Ok(None),
        ([VERSION, PASSWORD], Some((user, password))) => {
            stream.write_all(&[vec![1], counted(user)?, counted(password)?].concat()).await?;
            stream.read_exact(&mut reply).await?;
            Ok((reply[1] != 0).then_some("wrong user name or password"))
        }
        ([VERSION, _], _) => Ok(Some("no acceptable authentication method")),
        _ => Ok(Some("not a SOCKS5 reply")),
    }
}

/// Sends `CONNECT`; the proxy resolves names. Returns the reason if it refuses.
async fn request(stream: &mut Box<dyn Stream>, url: &Url) -> io::Result<Option<&'static str>> {
    let (kind, address) = match url.host().parse() {
        Ok(IpAddr::V4(address)) => (IPV4, address.octets().to_vec()),
        Ok(IpAddr::V6(address)) => (IPV6, address.octets().to_vec()),
        Err(_) => (DOMAIN_NAME, counted(url.host())?),
    };
    let message = [&[VERSION, CONNECT, 0, kind][..], &address, &url.port().to_be_bytes()].concat();
    stream.write_all(&message).await?;
    let mut head = [0; 4];
    stream.read_exact(&mut head).await?;
    let bound_bytes = match head {
        [VERSION, 0, _, IPV4] => 4,
        [VERSION, 0, _, IPV6] => 16,
        [VERSION, 0, _, DOMAIN_NAME] => usize::from(stream.read_u8().await?),
        [VERSION, 2, ..] => return Ok(Some("connection not allowed by ruleset")),
        [VERSION, 3, ..] => return Ok(Some("network unreachable")),
        [VERSION, 4, ..] => return Ok(Some("host unreachable")),
        [VERSION, 5, ..] => return Ok(Some("connection refused")),
        _ => return Ok(Some("general SOCKS server failure")),
    };
    // The address and port that the proxy connects from are of no use here.
    stream.read_exact(&mut vec![0; bound_bytes + 2]).await?;
    Ok(None)
}

/// Returns the text after its length in one byte.
fn counted(text: &str) -> io::Result<Vec<u8>> {
    let length = u8::try_from(text.len())
        .map_err(|_| io::Error::other("SOCKS5 limits names and passwords to 255 bytes"))?;
    Ok([&[length], text.as_bytes()].concat())
}
