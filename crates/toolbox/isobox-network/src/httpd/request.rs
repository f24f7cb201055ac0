//! A request, as far as its headers go.

use std::io::BufRead;

use isobox_applet::Result;

use crate::wire;

const MAX_HEADERS: usize = 100;

/// A client's request.
#[derive(Debug, Default)]
pub(super) struct Request {
    pub(super) method: String,
    /// As it was sent.
    pub(super) target: String,
    /// Decoded, without `.` and `..`, beginning with a slash.
    pub(super) path: String,
    pub(super) query: Option<String>,
    pub(super) headers: Vec<(String, String)>,
    /// HTTP/1.1, where connections stay open.
    pub(super) persistent: bool,
}

/// HTTP status with which an invalid request is refused.
pub(super) type Refusal = u16;

impl Request {
    /// Reads one; nothing if the client has closed the connection.
    pub(super) fn read(reader: &mut dyn BufRead) -> Result<Option<Result<Self, Refusal>>> {
        let Some(line) = wire::line(reader)?.filter(|line| !line.is_empty()) else {
            return Ok(None);
        };
        let mut request = match Self::parse(&line) {
            Ok(request) => request,
            Err(status) => return Ok(Some(Err(status))),
        };
        for _ in 0..MAX_HEADERS {
            let line = wire::line(reader)?.unwrap_or_default();
            if line.is_empty() {
                let connection = request.header("connection").unwrap_or_default();
                let close = connection.eq_ignore_ascii_case("close");
                request.persistent &= !close;
                return Ok(Some(Ok(request)));
            }
            if let Some((name, value)) = line.split_once(':') {
                request.headers.push((name.to_owned(), value.trim().to_owned()));
            }
        }
        Ok(Some(Err(431)))
    }

    fn parse(line: &str) -> Result<Self, Refusal> {
        let mut words = line.split(' ');
        let (Some(method), Some(target), Some(version), None) =
            (words.next(), words.next(), words.next(), words.next())
        else {
            return Err(400);
        };
        if !version.starts_with("HTTP/") || !target.starts_with('/') {
            return Err(400);
        }
        let (path, query) = match target.split_once('?') {
            Some((path, query)) => (path, Some(query.to_owned())),
            None => (target, None),
        };
        Ok(Self {
            method: method.to_ascii_uppercase(),
            target: target.to_owned(),
            path: canonical(path)?,
            query,
            headers: Vec::new(),
            persistent: version == "HTTP/1.1",
        })
    }

    pub(super) fn header(&self, name: &str) -> Option<&str> {
        let mut headers = self.headers.iter();
        headers.find(|(own, _)| own.eq_ignore_ascii_case(name)).map(|(_, value)| value.as_str())
    }

    pub(super) fn length(&self) -> Result<u64, Refusal> {
        self.header("content-length").map_or(Ok(0), |length| length.parse().map_err(|_| 400))
    }
}

/// Decodes a path, and removes `.`, `..` and repeated slashes.
///
/// Unlike `isopod_base::path::clean`, this refuses a `..` above the root, and keeps the final slash
/// of a directory.
fn canonical(path: &str) -> Result<String, Refusal> {
    // An encoded slash or NUL would name another file than the URL appears to.
    let lower = path.to_ascii_lowercase();
    if lower.contains("%2f") || lower.contains("%00") {
        return Err(404);
    }

    let bytes = wire::percent_decoded(path.as_bytes()).ok_or(400u16)?;
    let text = String::from_utf8(bytes).map_err(|_| 400u16)?;

    let mut parts: Vec<&str> = Vec::new();
    for part in text.split('/') {
        match part {
            "" | "." => {}
            ".." => {
                parts.pop().ok_or(400u16)?;
            }
            part => parts.push(part),
        }
    }

    let is_directory = text.ends_with('/') || text.ends_with("/.") || text.ends_with("/..");
    let mut path = format!("/{}", parts.join("/"));
    if is_directory && path != "/" {
        path.push('/');
    }
    Ok(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_stay_below_the_root() {
        for (path, expected) in [
            ("/", Ok("/")),
            ("/a//b/./c", Ok("/a/b/c")),
            ("/a/b/..", Ok("/a/")),
            ("/a%20b/", Ok("/a b/")),
            ("/..", Err(400)),
            ("/a/../../etc/passwd", Err(400)),
            ("/%2e%2e/x", Err(400)),
            ("/a%2fb", Err(404)),
            ("/a%0", Err(400)),
        ] {
            assert_eq!(canonical(path), expected.map(str::to_owned), "{path}");
        }
    }

    #[test]
    fn requests_are_read() {
        let mut bytes = &b"get /a?b=c HTTP/1.1\r\nHost: x\r\nContent-Length: 3\r\n\r\nabc"[..];
        let request = Request::read(&mut bytes).unwrap().unwrap().unwrap();
        assert_eq!((request.method.as_str(), request.path.as_str()), ("GET", "/a"));
        assert_eq!((request.query.as_deref(), request.length()), (Some("b=c"), Ok(3)));
        assert!(request.persistent);
        assert_eq!(bytes, b"abc");
        for bad in ["GET /\r\n", "GET x HTTP/1.1\r\n", "nonsense\r\n"] {
            assert!(Request::read(&mut bad.as_bytes()).unwrap().unwrap().is_err(), "{bad}");
        }
    }
}
