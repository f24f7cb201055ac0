//! Answers: headers, pages of errors, files.

use std::fs::File;
use std::io::{self, Write};
use std::net::TcpStream;
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;

use isobox_applet::copy;
use isobox_applet::time::{Civil, now};

use super::request::Request;

/// Status codes, their reason phrases, and their explanations.
const STATUSES: &[(u16, &str, &str)] = &[
    (200, "OK", ""),
    (206, "Partial Content", ""),
    (302, "Found", ""),
    (304, "Not Modified", ""),
    (400, "Bad Request", "Unsupported method"),
    (401, "Unauthorized", ""),
    (403, "Forbidden", ""),
    (404, "Not Found", "The requested URL was not found"),
    (408, "Request Timeout", "No request appeared within 60 seconds"),
    (416, "Range Not Satisfiable", ""),
    (431, "Request Header Fields Too Large", ""),
    (500, "Internal Server Error", "Internal Server Error"),
    (501, "Not Implemented", "The requested method is not recognized"),
];

/// Types of content by suffix.
const TYPES: &[(&str, &str)] = &[
    (".txt .h .c .cc .cpp", "text/plain"),
    (".htm .html", "text/html"),
    (".jpg .jpeg", "image/jpeg"),
    (".gif", "image/gif"),
    (".png", "image/png"),
    (".svg", "image/svg+xml"),
    (".css", "text/css"),
    (".js", "application/javascript"),
    (".json", "application/json"),
    (".wasm", "application/wasm"),
    (".wav", "audio/wav"),
    (".avi", "video/x-msvideo"),
    (".qt .mov", "video/quicktime"),
    (".mpe .mpeg", "video/mpeg"),
    (".mid .midi", "audio/midi"),
    (".mp3", "audio/mpeg"),
];

/// The headers of an answer.
pub(super) struct Head {
    text: String,
    pub(super) status: u16,
}

impl Head {
    pub(super) fn new(status: u16, persistent: bool) -> Self {
        let name = STATUSES.iter().find(|(known, ..)| *known == status).map_or("", |s| s.1);
        let date = date(now().0);
        let connection = if persistent { "keep-alive" } else { "close" };
        let text =
            format!("HTTP/1.1 {status} {name}\r\nDate: {date}\r\nConnection: {connection}\r\n");
        Self { text, status }
    }

    pub(super) fn add(&mut self, name: &str, value: &str) {
        self.text.push_str(&format!("{name}: {value}\r\n"));
    }

    fn send(&self, stream: &mut TcpStream, body: &[u8]) -> io::Result<()> {
        // In one piece, so that it is one packet.
        stream.write_all(&[self.text.as_bytes(), b"\r\n", body].concat())
    }
}

fn date(seconds: i64) -> String {
    Civil::utc(seconds, 0).format("%a, %d %b %Y %H:%M:%S GMT")
}

/// The page of an error, or of a redirection. With a `page` of the administrator's that is sent.
pub(super) fn send_error(
    stream: &mut TcpStream,
    mut head: Head,
    page: Option<&str>,
    with_body: bool,
) -> io::Result<()> {
    let own = page.and_then(|page| std::fs::read(page).ok());
    let known = STATUSES.iter().find(|(status, ..)| *status == head.status);
    let (status, name, text) = known.copied().unwrap_or((head.status, "", ""));
    let body = own.unwrap_or_else(|| {
        format!(
            "<HTML><HEAD><TITLE>{status} {name}</TITLE></HEAD>\n\
             <BODY><H1>{status} {name}</H1>\n{text}\n</BODY></HTML>\n"
        )
        .into_bytes()
    });
    head.add("Content-type", "text/html");
    head.add("Content-Length", &body.len().to_string());
    head.send(stream, if with_body { &body } else { b"" })
}

/// A file, or the part of it that was asked for. Returns the status.
pub(super) fn send_file(
    stream: &mut TcpStream,
    request: &Request,
    path: &str,
    types: &[(String, String)],
) -> io::Result<u16> {
    let persistent = request.persistent;
    let takes_gzip = request.header("accept-encoding").is_some_and(|names| names.contains("gzip"));
    let packed = takes_gzip.then(|| File::open(format!("{path}.gz")).ok()).flatten();
    let is_packed = packed.is_some();
    let file = match packed {
        Some(file) => file,
        None => File::open(path)?,
    };
    let metadata = file.metadata()?;
    let size = metadata.len();
    let modified = metadata.mtime();
    let tag = format!("\"{modified:x}-{size:x}\"");
    if request.header("if-none-match").is_some_and(|tags| tags.contains(&tag)) {
        let mut head = Head::new(304, persistent);
        head.add("ETag", &tag);
        head.send(stream, b"")?;
        return Ok(304);
    }
    let same = request.header("if-range").is_none_or(|range| range == tag);
    let range = request.header("range").filter(|_| same && !is_packed);
    let (start, end) = match range.map(|range| part(range, size)) {
        Some(Part::Unsatisfiable) => {
            let mut head = Head::new(416, persistent);
            head.add("Content-Range", &format!("bytes */{size}"));
            send_error(stream, head, None, request.method != "HEAD")?;
            return Ok(416);
        }
        Some(Part::Range(start, end)) => (start, end),
        Some(Part::Whole) | None => (0, size),
    };
    let status = if end - start == size { 200 } else { 206 };
    let mut head = Head::new(status, persistent);
    if let Some(kind) = content_type(path, types) {
        head.add("Content-type", kind);
    }
    if status == 206 {
        head.add("Content-Range", &format!("bytes {start}-{}/{size}", end - 1));
    }
    head.add("Accept-Ranges", "bytes");
    head.add("Last-Modified", &date(modified));
    head.add("ETag", &tag);
    head.add("Content-Length", &(end - start).to_string());
    if is_packed {
        head.add("Content-Encoding", "gzip");
    }
    // Headers and the beginning of the file leave together.
    rustix::net::sockopt::set_tcp_cork(&*stream, true).ok();
    head.send(stream, b"")?;
    if request.method != "HEAD" {
        rustix::fs::seek(&file, rustix::fs::SeekFrom::Start(start))?;
        let sent = copy::copy(file.as_fd(), stream.as_fd(), end - start);
        let sent = sent.map_err(|failure| match failure {
            copy::Failure::Read(error) | copy::Failure::Write(error) => error,
        })?;
        if sent != end - start {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    // Corking is only an optimization.
    rustix::net::sockopt::set_tcp_cork(&*stream, false).ok();
    Ok(status)
}

fn content_type<'t>(path: &str, own: &'t [(String, String)]) -> Option<&'t str> {
    let name = path.rsplit('/').next()?;
    let suffix = &name[name.rfind('.')?..];
    let own = own.iter().find(|(known, _)| known == suffix).map(|(_, kind)| kind.as_str());
    own.or_else(|| {
        let known = TYPES.iter().find(|(list, _)| list.split(' ').any(|known| known == suffix));
        known.map(|(_, kind)| *kind)
    })
}

#[derive(Debug, PartialEq)]
enum Part {
    Whole,
    Range(u64, u64),
    Unsatisfiable,
}

/// `bytes=FIRST-LAST`, `bytes=FIRST-`, `bytes=-COUNT`; several at once are the whole.
fn part(range: &str, size: u64) -> Part {
    let parsed = || {
        let (first, last) = range.strip_prefix("bytes=")?.split_once('-')?;
        if first.is_empty() {
            let count: u64 = last.parse().ok()?;
            return Some((size.saturating_sub(count), size));
        }
        let last = if last.is_empty() { u64::MAX } else { last.parse().ok()? };
        Some((first.parse().ok()?, last.saturating_add(1).min(size)))
    };
    match parsed() {
        None => Part::Whole,
        Some((start, end)) if start < end => Part::Range(start, end),
        Some(_) => Part::Unsatisfiable,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_of_files() {
        for (range, expected) in [
            ("bytes=0-0", Part::Range(0, 1)),
            ("bytes=5-", Part::Range(5, 10)),
            ("bytes=-3", Part::Range(7, 10)),
            ("bytes=2-99", Part::Range(2, 10)),
            ("bytes=10-", Part::Unsatisfiable),
            ("bytes=5-2", Part::Unsatisfiable),
            ("bytes=0-1,3-4", Part::Whole),
            ("lines=1-2", Part::Whole),
        ] {
            assert_eq!(part(range, 10), expected, "{range}");
        }
    }
}
