//! Parses the head of an HTTP/1 response (RFC 9112). It does no IO.
//!
//! Connections are shared between clients, so a response whose end is in doubt is refused, or is
//! the last of its connection. As in Go, lines may be folded, and may end without a carriage return.

use bytes::{Buf, Bytes, BytesMut};
use http::header::{CONNECTION, CONTENT_LENGTH, TRANSFER_ENCODING};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode};

use super::body::Framing;
use crate::exchange::{is_hop_by_hop, list_items};
use crate::lenient::HEAD_BYTES_MAX;
use crate::{Cause, HEADERS_MAX};

/// The head of a response.
pub(super) struct Head {
    /// It has hop-by-hop headers only with status 101.
    pub(super) response: Response<()>,
    pub(super) framing: Framing,
    pub(super) keeps_alive: bool,
}

/// Finds the end of a block: a first line, fields, and an empty line.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct BlockFinder {
    /// The bytes that are known to hold no end.
    searched: usize,
}

/// The fields that concern the connection.
#[derive(Default)]
struct Transport {
    length: Option<u64>,
    is_chunked: bool,
    asks_to_close: bool,
    asks_to_keep: bool,
    /// The other fields that `Connection` names.
    listed: Vec<HeaderName>,
}

impl BlockFinder {
    /// Removes the block at the start of `input`, if it is complete.
    pub(super) fn take(&mut self, input: &mut BytesMut) -> Result<Option<Bytes>, Cause> {
        // Some servers end a body with a line break that its length does not count.
        while matches!(input.first(), Some(b'\r' | b'\n')) {
            input.advance(1);
        }

        let unsearched = &input[self.searched..];
        let end =
            memchr::memchr_iter(b'\n', unsearched).find_map(|at| match unsearched[at + 1..] {
                [b'\n', ..] => Some(self.searched + at + 2),
                [b'\r', b'\n', ..] => Some(self.searched + at + 3),
                _ => None,
            });
        if end.unwrap_or(input.len()) > HEAD_BYTES_MAX {
            return Err("the response's head is too long".into());
        }
        self.searched = input.len().saturating_sub(2);
        Ok(end.map(|end| input.split_to(end).freeze()))
    }
}

/// Parses a block as the response to a request with `method`.
pub(super) fn parse_head(block: &Bytes, method: &Method) -> Result<Head, Cause> {
    let (is_1_0, status) = status_line(block).ok_or("the response is not HTTP/1")?;

    let mut headers = HeaderMap::with_capacity(12);
    let mut transport = Transport::default();
    for_each_field(block, |name, value| {
        if transport.note(&name, &value)? || status == StatusCode::SWITCHING_PROTOCOLS {
            headers.try_append(name, value)?;
        }
        Ok(())
    })?;

    let Transport { length, is_chunked, asks_to_close, asks_to_keep, listed } = transport;
    if status != StatusCode::SWITCHING_PROTOCOLS {
        for name in listed {
            headers.remove(name);
        }
    }
    if is_chunked && is_1_0 {
        return Err("an HTTP/1.0 response is chunked".into());
    }
    if is_chunked {
        headers.remove(CONTENT_LENGTH);
    }

    let has_no_body = method == Method::HEAD
        || status.is_informational()
        || matches!(status, StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED);
    let framing = match length {
        _ if has_no_body => Framing::Done,
        _ if is_chunked => Framing::ChunkSize,
        Some(0) => Framing::Done,
        Some(length) => Framing::Length(length),
        None => Framing::UntilClose,
    };
    let is_in_doubt = is_chunked && length.is_some()
        || status == StatusCode::NO_CONTENT && (is_chunked || length > Some(0))
        || framing == Framing::UntilClose;

    let mut response = Response::new(());
    *response.status_mut() = status;
    *response.headers_mut() = headers;
    let keeps_alive = !asks_to_close && (asks_to_keep || !is_1_0) && !is_in_doubt;
    Ok(Head { response, framing, keeps_alive })
}

/// Parses the fields that follow the last chunk's line.
pub(super) fn parse_trailers(block: &Bytes) -> Result<HeaderMap, Cause> {
    let mut trailers = HeaderMap::new();
    for_each_field(block, |name, value| {
        trailers.try_append(name, value)?;
        Ok(())
    })?;
    Ok(trailers)
}

/// Reads digits alone: `from_str_radix` would also take a sign.
pub(super) fn number(digits: &[u8], radix: u32) -> Option<u64> {
    let append = |sum: u64, &byte: &u8| {
        sum.checked_mul(radix.into())?.checked_add(char::from(byte).to_digit(radix)?.into())
    };
    digits.iter().try_fold(0, append).filter(|_| !digits.is_empty())
}

/// Returns whether the version is 1.0, and the status.
fn status_line(block: &[u8]) -> Option<(bool, StatusCode)> {
    let [minor @ (b'0' | b'1'), b' ', rest @ ..] = block.strip_prefix(b"HTTP/1.")? else {
        return None;
    };
    // Go and nginx accept more than one blank.
    let rest = &rest[rest.iter().take_while(|&&byte| byte == b' ').count()..];
    let (code, [b' ' | b'\r' | b'\n', ..]) = rest.split_at_checked(3)? else { return None };
    Some((*minor == b'0', StatusCode::from_bytes(code).ok()?))
}

/// Calls `visit` for the fields of a block. Values share the block's memory unless they are folded.
fn for_each_field(
    block: &Bytes,
    mut visit: impl FnMut(HeaderName, HeaderValue) -> Result<(), Cause>,
) -> Result<(), Cause> {
    let mut rest = &block[..];
    next_line(&mut rest);

    for _ in 0..=HEADERS_MAX {
        let line = next_line(&mut rest);
        if line.is_empty() {
            return Ok(());
        }
        let colon = line.iter().position(|&byte| byte == b':').ok_or("a header has no colon")?;
        let name = HeaderName::from_bytes(line[..colon].trim_ascii_end())?;
        let value = line[colon + 1..].trim_ascii();

        let is_folded = |rest: &[u8]| matches!(rest, [b' ' | b'\t', ..]);
        if !is_folded(rest) {
            visit(name, HeaderValue::from_maybe_shared(block.slice_ref(value))?)?;
            continue;
        }
        let mut joined = value.to_vec();
        while is_folded(rest) {
            joined.push(b' ');
            joined.extend_from_slice(next_line(&mut rest).trim_ascii());
        }
        visit(name, HeaderValue::from_bytes(joined.trim_ascii())?)?;
    }
    Err("the response has too many headers".into())
}

/// Removes a line, and returns it without its line break.
fn next_line<'a>(rest: &mut &'a [u8]) -> &'a [u8] {
    let (line, after) = rest.split_at(memchr::memchr(b'\n', rest).unwrap_or(rest.len()));
    *rest = after.get(1..).unwrap_or_default();
    line.strip_suffix(b"\r").unwrap_or(line)
}

impl Transport {
    /// Looks at a field, and returns whether it is passed on.
    fn note(&mut self, name: &HeaderName, value: &HeaderValue) -> Result<bool, Cause> {
        if name == CONTENT_LENGTH {
            // hyper, which sends the body on, reserves the highest lengths.
            let length = number(value.as_bytes(), 10).filter(|&it| i64::try_from(it).is_ok());
            let length = length.ok_or("the response's Content-Length is no number")?;
            return match self.length.replace(length) {
                Some(earlier) if earlier != length => Err("the response has two lengths".into()),
                earlier => Ok(earlier.is_none()),
            };
        }

        if name == TRANSFER_ENCODING {
            if self.is_chunked || !value.as_bytes().eq_ignore_ascii_case(b"chunked") {
                return Err("the response's Transfer-Encoding is not chunked".into());
            }
            self.is_chunked = true;
        } else if name == CONNECTION {
            for item in list_items(value) {
                if item.eq_ignore_ascii_case(b"close") {
                    self.asks_to_close = true;
                } else if item.eq_ignore_ascii_case(b"keep-alive") {
                    self.asks_to_keep = true;
                } else {
                    self.listed.extend(HeaderName::from_bytes(item).ok());
                }
            }
        }
        Ok(!is_hop_by_hop(name))
    }
}
