//! One request of HTTP/1.1 and its response (RFC 9112).

use std::io::{self, BufRead, BufReader, Read, Write};

use isobox_applet::{Error, Result};

use crate::connection;
use crate::tls::Stream;
use crate::wire;

const MAX_HEADERS: usize = 200;

/// An HTTP request.
pub(super) struct Request<'a> {
    pub(super) method: &'a str,
    /// `/path`, or the whole address for a proxy.
    pub(super) target: &'a str,
    /// Names and values, in this order.
    pub(super) headers: &'a [(String, String)],
    pub(super) body: Option<&'a [u8]>,
}

/// The answer, its body not read yet.
pub(super) struct Response {
    pub(super) status: u16,
    pub(super) status_line: String,
    pub(super) location: Option<String>,
    pub(super) body: Body,
}

/// The extent of the body.
enum Length {
    Known(u64),
    /// The unread length of the current chunk.
    Chunked(u64),
    UntilClosed,
}

/// The bytes of a body.
pub(super) struct Body {
    reader: BufReader<Stream>,
    length: Length,
    started: bool,
}

/// Sends a request and reads the headers of its answer, each of which `show` sees.
pub(super) fn exchange(
    mut stream: Stream,
    request: &Request<'_>,
    mut show: impl FnMut(&str),
) -> Result<Response> {
    let mut text = format!("{} {} HTTP/1.1\r\n", request.method, request.target).into_bytes();
    for (name, value) in request.headers {
        text.extend_from_slice(format!("{name}: {value}\r\n").as_bytes());
    }
    text.extend_from_slice(b"\r\n");
    text.extend_from_slice(request.body.unwrap_or_default());
    stream
        .write_all(&text)
        .and_then(|()| stream.flush())
        .map_err(|error| connection::failed("send the request", &error))?;
    let mut reader = BufReader::with_capacity(64 << 10, stream);
    loop {
        let (status, status_line) = first_line(&mut reader)?;
        show(&status_line);
        let mut location = None;
        let mut length = Length::UntilClosed;
        headers(&mut reader, |line, name, value| {
            show(line);
            match name {
                "location" => location = Some(value.to_owned()),
                "content-length" if !matches!(length, Length::Chunked(_)) => {
                    length = Length::Known(value.parse().map_err(|_| {
                        Error::message(format!("content-length {value} is garbage"))
                    })?);
                }
                "transfer-encoding" if value.eq_ignore_ascii_case("chunked") => {
                    length = Length::Chunked(0);
                }
                "transfer-encoding" if !value.eq_ignore_ascii_case("identity") => {
                    return Err(Error::message(format!(
                        "transfer encoding '{value}' is not supported"
                    )));
                }
                _ => {}
            }
            Ok(())
        })?;
        show("");
        // Only a foretaste: the answer follows.
        if (100..200).contains(&status) && status != 101 {
            continue;
        }
        if request.method == "HEAD" || matches!(status, 204 | 304) {
            length = Length::Known(0);
        }
        let body = Body { reader, length, started: false };
        return Ok(Response { status, status_line, location, body });
    }
}

/// Asks a proxy to pass everything on to a server.
pub(super) fn tunnel(stream: &mut Stream, server: &str, authorization: Option<&str>) -> Result<()> {
    let mut text = format!("CONNECT {server} HTTP/1.1\r\nHost: {server}\r\n");
    if let Some(authorization) = authorization {
        text.push_str(&format!("Proxy-Authorization: {authorization}\r\n"));
    }
    text.push_str("\r\n");
    stream
        .write_all(text.as_bytes())
        .map_err(|error| connection::failed("send to the proxy", &error))?;
    // Byte by byte: what follows the headers is not for us.
    let mut reader = BufReader::with_capacity(1, &mut *stream);
    let (status, line) = first_line(&mut reader)?;
    headers(&mut reader, |_, _, _| Ok(()))?;
    match status {
        200..=299 => Ok(()),
        _ => Err(Error::message(format!("proxy returned error: {line}"))),
    }
}

fn first_line(reader: &mut dyn BufRead) -> Result<(u16, String)> {
    let line =
        wire::line(reader)?.ok_or_else(|| Error::message("empty response from the server"))?;
    let status = line.split_whitespace().nth(1).and_then(|word| word.parse().ok());
    match status {
        Some(status) if line.starts_with("HTTP/") => Ok((status, line)),
        _ => Err(Error::message(format!("invalid HTTP status line: {line}"))),
    }
}

fn headers(
    reader: &mut dyn BufRead,
    mut each: impl FnMut(&str, &str, &str) -> Result<()>,
) -> Result<()> {
    for _ in 0..MAX_HEADERS {
        let line = wire::line(reader)?;
        let line = line.ok_or_else(|| Error::message("connection closed prematurely"))?;
        if line.is_empty() {
            return Ok(());
        }
        let (name, value) = line.split_once(':').unwrap_or((&line, ""));
        each(&line, &name.to_ascii_lowercase(), value.trim())?;
    }
    Err(Error::message("too many response headers"))
}

impl Body {
    /// Its length, if the server sent it.
    pub(super) fn length(&self) -> Option<u64> {
        match self.length {
            Length::Known(length) => Some(length),
            _ => None,
        }
    }

    /// The next bytes; none at the end. A body that ends early is an error.
    pub(super) fn read(&mut self, buffer: &mut [u8]) -> Result<usize> {
        let limit = match self.length {
            Length::UntilClosed => buffer.len() as u64,
            Length::Known(0) => return Ok(0),
            Length::Known(left) => left,
            Length::Chunked(0) => {
                if !self.next_chunk()? {
                    return Ok(0);
                }
                return self.read(buffer);
            }
            Length::Chunked(left) => left,
        };
        let limit = limit.min(buffer.len() as u64) as usize;
        let count = loop {
            match self.reader.read(&mut buffer[..limit]) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                outcome => break outcome.map_err(|error| wire::received(&error))?,
            }
        };
        match &mut self.length {
            Length::UntilClosed => {}
            _ if count == 0 => return Err(Error::message("connection closed prematurely")),
            Length::Known(left) | Length::Chunked(left) => *left -= count as u64,
        }
        Ok(count)
    }

    fn next_chunk(&mut self) -> Result<bool> {
        if self.started {
            wire::line(&mut self.reader)?;
        }
        self.started = true;
        let line = wire::line(&mut self.reader)?.unwrap_or_default();
        let digits = line.split(';').next().unwrap_or_default().trim();
        let left = u64::from_str_radix(digits, 16)
            .ok()
            .filter(|left| *left <= i64::MAX as u64)
            .ok_or_else(|| Error::message(format!("bad chunk length '{line}'")))?;
        if left == 0 {
            headers(&mut self.reader, |_, _, _| Ok(()))?;
            self.length = Length::Known(0);
            return Ok(false);
        }
        self.length = Length::Chunked(left);
        Ok(true)
    }
}
