//! Compresses responses with gzip as they stream.

use std::io::Write;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use http::header::{
    ACCEPT_ENCODING, ACCEPT_RANGES, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE,
    ETAG, IF_MATCH, IF_NONE_MATCH, VARY,
};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode};
use hyper::body::{Body as _, Frame};

use crate::exchange::list_items;
use crate::{Body, Cause};

/// A shorter body fits one packet anyway.
const BODY_BYTES_MIN: u64 = 1024;
/// Higher levels cost much more time than they save bytes.
const LEVEL: Compression = Compression::new(4);
/// The endings of the media types that are compressed besides `text/*`.
const TYPE_ENDINGS: [&str; 7] = ["/javascript", "/json", "+json", "/xml", "+xml", "/wasm", "/ttf"];
/// The end of the strong ETag of a compressed response. Apache and Caddy add `-gzip`, and a backend
/// that is one of those must get its own tags back.
const TAG_ENDING: &str = "-isopod-gzip\"";

/// The form of the response that the client has cached, going by the tags in its `If-None-Match`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum CachedForm {
    Compressed,
    Other,
}

struct Gzip {
    source: Body,
    /// `None` once the source has ended.
    encoder: Option<GzEncoder<Vec<u8>>>,
    /// Whether the encoder holds back none of the bytes that it was given.
    is_flushed: bool,
    trailers: Option<Frame<Bytes>>,
}

/// Gives a request's preconditions the ETags that the backend knows. `If-Range` keeps ours, since a
/// range of the backend's bytes does not continue compressed ones.
pub(crate) fn restore_tags(headers: &mut HeaderMap) -> CachedForm {
    let mut cached = CachedForm::Other;
    for (name, value) in headers.iter_mut() {
        // `If` is WebDAV's (RFC 4918, section 10.4).
        let is_precondition = name == IF_MATCH || name == IF_NONE_MATCH || name == "if";
        if is_precondition
            && let Ok(text) = value.to_str()
            && text.contains(TAG_ENDING)
            && let Ok(restored) = text.replace(TAG_ENDING, "\"").try_into()
        {
            *value = restored;
            if name == IF_NONE_MATCH {
                cached = CachedForm::Compressed;
            }
        }
    }
    cached
}

/// Compresses a response if that is allowed and worth it.
pub(crate) fn apply(request: &Parts, cached: CachedForm, response: &mut Response<Body>) {
    // A cache updates only the response whose tag a 304 repeats (RFC 9111, section 4.3.4).
    if response.status() == StatusCode::NOT_MODIFIED && cached == CachedForm::Compressed {
        return mark_tag(response.headers_mut());
    }
    if !is_compressible(response) {
        return;
    }
    let headers = response.headers_mut();
    if !has_item(headers, VARY, "accept-encoding") {
        headers.append(VARY, HeaderValue::from_static("Accept-Encoding"));
    }
    if request.method == Method::HEAD || !accepts_gzip(&request.headers) {
        return;
    }

    headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    headers.remove(CONTENT_LENGTH);
    headers.remove(ACCEPT_RANGES);
    mark_tag(headers);

    let source = std::mem::take(response.body_mut());
    let encoder = Some(GzEncoder::new(Vec::new(), LEVEL));
    *response.body_mut() = Body::new(Gzip { source, encoder, is_flushed: true, trailers: None });
}

/// Gives the compressed bytes a strong ETag of their own (RFC 9110, section 8.8.1). A weak one would
/// fail every `If-Match`.
fn mark_tag(headers: &mut HeaderMap) {
    let Some(tag) = headers.get_mut(ETAG).filter(|tag| !tag.as_bytes().starts_with(b"W/")) else {
        return;
    };
    let marked = match tag.to_str().ok().and_then(|text| text.strip_suffix('"')) {
        Some(start) => [start, TAG_ENDING].concat().into_bytes(),
        // A malformed tag could not be restored.
        None => [b"W/", tag.as_bytes()].concat(),
    };
    if let Ok(marked) = HeaderValue::try_from(marked) {
        *tag = marked;
    }
}

fn is_compressible(response: &Response<Body>) -> bool {
    let headers = response.headers();
    let kind = headers.get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok()).unwrap_or_default();
    let kind = kind.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
    // An event stream stays open for long, and each encoder takes a quarter of a megabyte.
    let is_text = kind.starts_with("text/") && kind != "text/event-stream";
    let has_listed_ending =
        TYPE_ENDINGS.iter().any(|ending| kind.ends_with(ending)) && !kind.contains("grpc");

    (is_text || has_listed_ending)
        && response.status() != StatusCode::PARTIAL_CONTENT
        && !response.body().is_end_stream()
        && response.body().size_hint().exact().is_none_or(|bytes| bytes >= BODY_BYTES_MIN)
        && !headers.contains_key(CONTENT_ENCODING)
        && !has_item(headers, CACHE_CONTROL, "no-transform")
}

fn has_item(headers: &HeaderMap, name: HeaderName, item: &str) -> bool {
    let mut items = headers.get_all(name).into_iter().flat_map(list_items);
    items.any(|it| it.eq_ignore_ascii_case(item.as_bytes()))
}

fn accepts_gzip(headers: &HeaderMap) -> bool {
    headers.get_all(ACCEPT_ENCODING).iter().flat_map(list_items).any(|item| {
        let item = String::from_utf8_lossy(item).to_ascii_lowercase().replace(' ', "");
        let (coding, weight) = item.split_once(";q=").unwrap_or((item.as_str(), "1"));
        coding == "gzip" && weight.parse().is_ok_and(|weight: f32| weight > 0.0)
    })
}

impl hyper::body::Body for Gzip {
    type Data = Bytes;
    type Error = Cause;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Cause>>> {
        let this = self.get_mut();
        while let Some(encoder) = &mut this.encoder {
            let mut is_over = false;
            match Pin::new(&mut this.source).poll_frame(context)? {
                Poll::Ready(Some(frame)) => match frame.into_data() {
                    Ok(data) => {
                        encoder.write_all(&data)?;
                        this.is_flushed = false;
                    }
                    Err(trailers) => this.trailers = Some(trailers),
                },
                Poll::Ready(None) => {
                    encoder.try_finish()?;
                    is_over = true;
                }
                Poll::Pending if this.is_flushed => return Poll::Pending,
                // The client must get what the backend has sent so far.
                Poll::Pending => {
                    encoder.flush()?;
                    this.is_flushed = true;
                }
            }

            let output = std::mem::take(encoder.get_mut());
            if is_over {
                this.encoder = None;
            }
            if !output.is_empty() {
                return Poll::Ready(Some(Ok(Frame::data(output.into()))));
            }
        }
        Poll::Ready(this.trailers.take().map(Ok))
    }
}
