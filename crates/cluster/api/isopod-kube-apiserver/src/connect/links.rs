//! Keeps the redirects and links of a proxied web page below the proxy's path, as kube-apiserver does.

use std::io::Read;
use std::ops::Range;

use flate2::read::{MultiGzDecoder, ZlibDecoder};
use futures_util::{StreamExt, stream};
use http::{Method, StatusCode};
use http_body_util::{BodyExt, BodyStream, StreamBody};
use hyper::body::Frame;

use crate::encode::{Response, complete_body, header};

/// A larger page is passed on as it is.
const PAGE_BYTES_MAX: usize = 8 << 20;

/// The attributes that hold a URL, each with the elements that have it.
const URL_ATTRIBUTES: [(&str, &str); 15] = [
    ("action", "form"),
    ("background", "body"),
    ("cite", "blockquote del ins q"),
    ("classid", "object"),
    ("codebase", "applet object"),
    ("data", "object"),
    ("formaction", "button input"),
    ("href", "a area base link"),
    ("icon", "command"),
    ("longdesc", "frame iframe img"),
    ("manifest", "html"),
    ("poster", "video"),
    ("profile", "head"),
    ("src", "audio embed frame iframe img input script source video"),
    ("usemap", "img input object"),
];

/// The elements whose content is text, even if it looks like markup.
const RAW_TEXT: [&str; 4] = ["script", "style", "textarea", "title"];

/// The mapping of one backend's URLs.
pub(super) struct Links<'a> {
    /// The proxy's path, without a final slash.
    pub(super) prefix: &'a str,
    /// The backend's `HOST[:PORT]`.
    pub(super) backend: &'a str,
}

impl Links<'_> {
    /// Rewrites a response's `Location`, or else its HTML.
    pub(super) async fn rewrite(
        &self,
        mut response: Response,
        method: &Method,
    ) -> Result<Response, hyper::Error> {
        if let Some(location) = response.headers_mut().get_mut("location") {
            let rewritten = location.to_str().ok().and_then(|url| self.url(url));
            if let Some(value) = rewritten.and_then(|url| url.parse().ok()) {
                *location = value;
            }
            return Ok(response);
        }

        let media_type = header(response.headers(), "content-type").split(';').next();
        let is_html = media_type.is_some_and(|name| name.trim().eq_ignore_ascii_case("text/html"));
        let is_whole = *method != Method::HEAD
            && !response.status().is_informational()
            && ![StatusCode::PARTIAL_CONTENT, StatusCode::NOT_MODIFIED]
                .contains(&response.status());
        if is_html && is_whole { self.rewrite_body(response).await } else { Ok(response) }
    }

    async fn rewrite_body(&self, response: Response) -> Result<Response, hyper::Error> {
        let (mut head, mut body) = response.into_parts();
        let mut received = Vec::new();
        while let Some(frame) = body.frame().await {
            received.extend_from_slice(&frame?.into_data().unwrap_or_default());
            if received.len() > PAGE_BYTES_MAX {
                let start = stream::iter([Ok(Frame::data(received.into()))]);
                let whole = StreamBody::new(start.chain(BodyStream::new(body)));
                return Ok(Response::from_parts(head, whole.boxed_unsync()));
            }
        }

        let Some(page) = decode(header(&head.headers, "content-encoding"), &received) else {
            return Ok(Response::from_parts(head, complete_body(received)));
        };
        head.headers.remove("content-encoding");
        head.headers.remove("content-length");
        Ok(Response::from_parts(head, complete_body(self.page(&page))))
    }

    /// Returns the URL through the proxy, or `None` if it is relative or leads to another host.
    fn url(&self, url: &str) -> Option<String> {
        let without_scheme = ["http:", "https:"].iter().find_map(|scheme| url.strip_prefix(scheme));
        let path = match without_scheme.unwrap_or(url).strip_prefix("//") {
            Some(rest) => rest.strip_prefix(self.backend)?,
            None => url,
        };
        let prefix = if path.starts_with(self.prefix) { "" } else { self.prefix };
        path.starts_with('/').then(|| format!("{prefix}{path}"))
    }

    /// Rewrites the URLs of a page, and leaves every other byte as it is.
    fn page(&self, page: &[u8]) -> Vec<u8> {
        let mut output = Vec::with_capacity(page.len());
        let mut copied = 0;
        for place in url_places(page) {
            let url = std::str::from_utf8(&page[place.clone()]).ok();
            if let Some(url) = url.and_then(|url| self.url(url)) {
                output.extend_from_slice(&page[copied..place.start]);
                output.extend_from_slice(url.as_bytes());
                copied = place.end;
            }
        }
        output.extend_from_slice(&page[copied..]);
        output
    }
}

/// Undoes a content coding. Returns `None` for an unknown one, and for too large a result.
fn decode(coding: &str, bytes: &[u8]) -> Option<Vec<u8>> {
    let reader: Box<dyn Read + '_> = match coding {
        "" => Box::new(bytes),
        "gzip" => Box::new(MultiGzDecoder::new(bytes)),
        "deflate" => Box::new(ZlibDecoder::new(bytes)),
        _ => return None,
    };
    let mut page = Vec::new();
    reader.take(PAGE_BYTES_MAX as u64 + 1).read_to_end(&mut page).ok()?;
    (page.len() <= PAGE_BYTES_MAX).then_some(page)
}

/// Returns the places of the attribute values that are URLs, in order.
fn url_places(page: &[u8]) -> Vec<Range<usize>> {
    let mut places = Vec::new();
    let mut scanner = Scanner { page, position: 0 };
    while scanner.skip_past("<") {
        if scanner.take("!--") {
            scanner.skip_past("-->");
            continue;
        }
        if !page.get(scanner.position).is_some_and(u8::is_ascii_alphabetic) {
            continue;
        }

        let element = scanner.name();
        while let Some((name, value)) = scanner.attribute() {
            let elements = URL_ATTRIBUTES.iter().find(|(own, _)| *own == name);
            if elements.is_some_and(|(_, all)| all.split(' ').any(|own| own == element)) {
                places.push(value);
            }
        }
        if RAW_TEXT.contains(&element.as_str()) {
            scanner.skip_past(&format!("</{element}"));
        }
    }
    places
}

/// A reader of tags, which never goes back.
struct Scanner<'a> {
    page: &'a [u8],
    position: usize,
}

impl Scanner<'_> {
    /// Reads a text if it comes next, in any case.
    fn take(&mut self, text: &str) -> bool {
        let next = self.page.get(self.position..self.position + text.len());
        let is_next = next.is_some_and(|next| next.eq_ignore_ascii_case(text.as_bytes()));
        self.position += if is_next { text.len() } else { 0 };
        is_next
    }

    /// Moves behind the next occurrence of a text, or else to the end.
    fn skip_past(&mut self, text: &str) -> bool {
        while self.position < self.page.len() {
            if self.take(text) {
                return true;
            }
            self.position += 1;
        }
        false
    }

    fn take_while(&mut self, belongs: impl Fn(u8) -> bool) -> Range<usize> {
        let start = self.position;
        self.position += self.page[start..].iter().take_while(|byte| belongs(**byte)).count();
        start..self.position
    }

    /// Reads the name of an element or an attribute, in lower case.
    fn name(&mut self) -> String {
        let name = self.take_while(|byte| !byte.is_ascii_whitespace() && !b"/>=".contains(&byte));
        String::from_utf8_lossy(&self.page[name]).to_ascii_lowercase()
    }

    /// Reads an attribute's name and the place of its value. Returns `None` at the end of the tag.
    fn attribute(&mut self) -> Option<(String, Range<usize>)> {
        self.take_while(|byte| byte.is_ascii_whitespace() || byte == b'/');
        if self.position == self.page.len() || self.take(">") {
            return None;
        }

        let name = self.name();
        let gap = self.take_while(|byte| byte.is_ascii_whitespace());
        if !self.take("=") {
            return Some((name, gap.end..gap.end));
        }

        self.take_while(|byte| byte.is_ascii_whitespace());
        for quote in ["\"", "'"] {
            if self.take(quote) {
                let value = self.take_while(|byte| [byte] != quote.as_bytes());
                self.take(quote);
                return Some((name, value));
            }
        }
        Some((name, self.take_while(|byte| !byte.is_ascii_whitespace() && byte != b'>')))
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    const LINKS: Links<'_> = Links { prefix: "/p", backend: "10.42.0.7:8080" };

    #[test]
    fn only_links_to_the_backend_change() {
        for (page, expected) in [
            ("<a href=\"/next?a=1&amp;b#c\">", "<a href=\"/p/next?a=1&amp;b#c\">"),
            ("<IMG alt='a > b' SRC = /i.png><p>", "<IMG alt='a > b' SRC = /p/i.png><p>"),
            ("<form novalidate action='/'/>", "<form novalidate action='/p/'/>"),
            ("<a href=http://10.42.0.7:8080/x>", "<a href=/p/x>"),
            (
                "<script src=/s>'<a href=/x>'</SCRIPT><a href=/y>",
                "<script src=/p/s>'<a href=/x>'</SCRIPT><a href=/p/y>",
            ),
            ("<!-- <a href=/x> --> 1 < 2 <q cite=/y>", "<!-- <a href=/x> --> 1 < 2 <q cite=/p/y>"),
        ] {
            assert_eq!(String::from_utf8_lossy(&LINKS.page(page.as_bytes())), expected);
            // No cut of a page makes the scanner fail or loop.
            (0..page.len()).for_each(|end| drop(LINKS.page(&page.as_bytes()[..end])));
        }

        for page in [
            &b"<a href=next><a href=/p/done><a href=//cdn.test/x><a href=#top><a == href>"[..],
            b"<a href=http://10.42.0.7:80801/x><div href=/x><a title=/x>\xff",
        ] {
            assert_eq!(LINKS.page(page), page);
        }
    }

    #[test]
    fn a_compressed_page_is_read_within_the_limit() {
        let gzip = |bytes: &[u8]| {
            let mut encoder =
                flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
            encoder.write_all(bytes).unwrap();
            encoder.finish().unwrap()
        };
        assert_eq!(decode("gzip", &gzip(b"<p>")).unwrap(), b"<p>");
        assert_eq!(decode("gzip", &gzip(&vec![0; PAGE_BYTES_MAX + 1])), None);
        assert_eq!(decode("gzip", b"<p>"), None);
        assert_eq!(decode("br", b"<p>"), None);
    }
}
