//! The plainest client: one request, one connection.

use std::io::{Read, Write};
use std::net::TcpStream;

pub(crate) use isopod_testkit::http::Answer;

/// Sends a request; `Content-Length` is added if there is a body or the method wants one.
pub(crate) fn exchange(
    address: &str,
    method: &str,
    target: &str,
    headers: &[(String, String)],
    body: &[u8],
) -> std::io::Result<Answer> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(isopod_testkit::HANG))?;
    let mut head =
        format!("{method} {target} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n");
    for (name, value) in headers {
        head += &format!("{name}: {value}\r\n");
    }
    let sized = headers.iter().any(|(name, _)| name.eq_ignore_ascii_case("content-length"));
    if !sized && (!body.is_empty() || matches!(method, "POST" | "PUT" | "PATCH")) {
        head += &format!("Content-Length: {}\r\n", body.len());
    }
    head += "\r\n";
    // In one piece: a server that answers without reading the body would reset the connection.
    // One that refuses a large body may answer before it has read all.
    let mut request = head.into_bytes();
    request.extend_from_slice(body);
    let _ = stream.write_all(&request);
    let mut bytes = Vec::new();
    let read = stream.read_to_end(&mut bytes);
    if bytes.is_empty() {
        read?;
    }
    isopod_testkit::http::parse(&bytes).map_err(std::io::Error::other)
}
