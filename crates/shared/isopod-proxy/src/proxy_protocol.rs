//! Reads the header by which a TCP load balancer names the visitor: HAProxy's PROXY protocol,
//! versions 1 and 2.

use std::io;
use std::net::IpAddr;
use std::time::Duration;

use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;

const TEXT_SIGNATURE: &[u8] = b"PROXY ";
const TEXT_BYTES_MAX: usize = 107;
const BINARY_SIGNATURE: &[u8] = b"\r\n\r\n\0\r\nQUIT\n";
/// The pause while only a part of a signature has arrived. Peeking again would not wait.
const PEEK_PAUSE: Duration = Duration::from_millis(10);

/// Removes the header from a stream that starts with one, and returns the visitor's address. A
/// health check's header has none. The caller bounds the time.
pub(crate) async fn read(stream: &mut TcpStream) -> io::Result<Option<IpAddr>> {
    let mut buffer = [0; BINARY_SIGNATURE.len()];
    let source = loop {
        let count = stream.peek(&mut buffer).await?;
        let start = &buffer[..count];
        if start.starts_with(TEXT_SIGNATURE) {
            break parse_text(&read_line(stream).await?);
        }
        if start == BINARY_SIGNATURE {
            let mut fixed = [0; 16];
            stream.read_exact(&mut fixed).await?;
            let mut rest = vec![0; u16::from_be_bytes([fixed[14], fixed[15]]).into()];
            stream.read_exact(&mut rest).await?;
            break parse_binary(fixed[12], fixed[13], &rest);
        }
        if count == 0 || !TEXT_SIGNATURE.starts_with(start) && !BINARY_SIGNATURE.starts_with(start)
        {
            return Ok(None);
        }
        tokio::time::sleep(PEEK_PAUSE).await;
    };
    let source = source.map_err(|Malformed| io::Error::other("the PROXY header is malformed"))?;
    Ok(source.map(|address| address.to_canonical()))
}

#[derive(Debug, PartialEq, Eq)]
struct Malformed;

/// Reads through the first line feed and no further, since the rest belongs to HTTP or TLS.
async fn read_line(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut line = Vec::new();
    let mut buffer = [0; TEXT_BYTES_MAX];
    while line.last() != Some(&b'\n') && line.len() < TEXT_BYTES_MAX {
        let available = stream.peek(&mut buffer[line.len()..]).await?;
        let piece = &mut buffer[line.len()..][..available];
        let count = memchr::memchr(b'\n', piece).map_or(available, |end| end + 1);
        if stream.read_exact(&mut piece[..count]).await? == 0 {
            break;
        }
        line.extend_from_slice(&piece[..count]);
    }
    Ok(line)
}

fn parse_text(line: &[u8]) -> Result<Option<IpAddr>, Malformed> {
    let line = std::str::from_utf8(line).ok().and_then(|line| line.strip_suffix("\r\n"));
    match Vec::from_iter(line.ok_or(Malformed)?.split(' '))[..] {
        ["PROXY", "UNKNOWN", ..] => Ok(None),
        ["PROXY", "TCP4" | "TCP6", source, _, _, _] => source.parse().map(Some).or(Err(Malformed)),
        _ => Err(Malformed),
    }
}

/// The first byte has the version and the command, and the second the family and the transport.
fn parse_binary(command: u8, family: u8, rest: &[u8]) -> Result<Option<IpAddr>, Malformed> {
    const LOCAL: u8 = 0x20;
    const PROXY: u8 = 0x21;
    match (command, family >> 4) {
        (LOCAL, _) | (PROXY, 0 | 3) => Ok(None),
        (PROXY, 1) if rest.len() >= 12 => Ok(rest.first_chunk::<4>().copied().map(IpAddr::from)),
        (PROXY, 2) if rest.len() >= 36 => Ok(rest.first_chunk::<16>().copied().map(IpAddr::from)),
        _ => Err(Malformed),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn headers_name_a_visitor_or_nobody_or_are_malformed() {
        let visitor = |text: &str| Ok(text.parse().ok());
        for (line, expected) in [
            ("PROXY TCP4 192.0.2.1 10.0.0.1 5000 443\r\n", visitor("192.0.2.1")),
            ("PROXY TCP6 2001:db8::1 ::1 5000 443\r\n", visitor("2001:db8::1")),
            ("PROXY UNKNOWN\r\n", Ok(None)),
            ("PROXY TCP4 192.0.2.1 10.0.0.1 5000 443\n", Err(Malformed)),
            ("PROXY TCP4 me 10.0.0.1 5000 443\r\n", Err(Malformed)),
            ("PROXY TCP4 192.0.2.1\r\n", Err(Malformed)),
        ] {
            assert_eq!(parse_text(line.as_bytes()), expected, "{line}");
        }

        assert_eq!(parse_binary(0x21, 0x11, &[1; 20]), visitor("1.1.1.1"));
        assert_eq!(parse_binary(0x21, 0x21, &[0; 36]), visitor("::"));
        assert_eq!(parse_binary(0x20, 0x11, &[1; 12]), Ok(None));
        assert_eq!(parse_binary(0x21, 0x21, &[0; 12]), Err(Malformed));
        assert_eq!(parse_binary(0x31, 0x11, &[0; 12]), Err(Malformed));
    }
}
