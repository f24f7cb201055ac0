//! The one spelling of a path that is routed and guarded (RFC 3986, section 6.2.2).

use std::borrow::Cow;

use percent_encoding::percent_decode;
use regex_lite::{Regex, RegexBuilder};
use serde::{Deserialize, Serialize};

use crate::SettingError;

/// The times that a path is decoded in search of `..`, for backends that decode more than once.
const DECODINGS: usize = 3;
pub(crate) const PATTERN_BYTES_MAX: usize = 1 << 18;

/// Returns a request's path in normal form, or `None` if it is malformed or has a `..` segment.
/// Empty and `.` segments go, as in Traefik, so that `//admin` meets the route of `/admin`.
pub(crate) fn normalize(path: &str) -> Option<Cow<'_, str>> {
    let is_plain = path.bytes().all(|byte| is_unreserved(byte) || byte == b'/');
    if path == "*" || is_plain && !path.contains("//") && !path.contains("/.") {
        return Some(path.into());
    }

    let bytes = path.as_bytes();
    let is_stray = |at: usize| bytes[at] == b'%' && escaped_byte(&bytes[at..]).is_none();
    if (0..bytes.len()).any(is_stray) || has_parent_segment(bytes) {
        return None;
    }
    Some(normalize_rule(path).into())
}

/// Returns the normal form of a path in which only a lenient backend could read `..`, as in
/// `/a%2F..%2Fb`. Such a path may be forwarded where it cannot leave its route.
pub(crate) fn normalize_doubtful(path: &str) -> Option<String> {
    let bytes = path.as_bytes();
    let is_stray = |at: usize| bytes[at] == b'%' && escaped_byte(&bytes[at..]).is_none();
    let normal = normalize_rule(path);
    let is_refused = (0..bytes.len()).any(is_stray) || normal.split('/').any(|it| it == "..");
    (!is_refused).then_some(normal)
}

/// Returns a configured path in normal form. A stray `%` stands for itself.
pub(crate) fn normalize_rule(path: &str) -> String {
    let mut normal = String::with_capacity(path.len());
    let mut rest = path.as_bytes();
    while let Some(&first) = rest.first() {
        match escaped_byte(rest) {
            Some(byte) => {
                push(&mut normal, byte, is_unreserved(byte));
                rest = &rest[3..];
            }
            None => {
                push(&mut normal, first, is_literal(first));
                rest = &rest[1..];
            }
        }
    }
    join_segments(normal.split('/'))
}

/// Returns the path that a lenient backend reads in a normalized one, if that differs. Such a
/// backend takes `%2F` and `\` for slashes, and drops a segment's `;parameters`.
pub(crate) fn lenient_reading(path: &str) -> Option<String> {
    if !path.contains(['%', ';']) {
        return None;
    }
    let mut decoded = String::with_capacity(path.len());
    for byte in percent_decode(path.as_bytes()) {
        let byte = if byte == b'\\' { b'/' } else { byte };
        push(&mut decoded, byte, is_literal(byte));
    }
    let names = decoded.split('/').map(|segment| segment.split(';').next().unwrap_or_default());
    Some(join_segments(names)).filter(|reading| reading != path)
}

/// Appends a byte to a URI, as itself or as an escape.
pub(crate) fn push(uri: &mut String, byte: u8, is_literal: bool) {
    if is_literal {
        uri.push(byte.into());
    } else {
        uri.extend(escape(byte).map(char::from));
    }
}

pub(crate) fn escape(byte: u8) -> [u8; 3] {
    const DIGITS: &[u8; 16] = b"0123456789ABCDEF";
    [b'%', DIGITS[usize::from(byte >> 4)], DIGITS[usize::from(byte & 0xf)]]
}

fn join_segments<'a>(segments: impl Iterator<Item = &'a str>) -> String {
    let mut path = String::new();
    let mut is_directory = true;
    for segment in segments {
        is_directory = segment.is_empty() || segment == ".";
        if !is_directory {
            path.push('/');
            path.push_str(segment);
        }
    }
    if is_directory {
        path.push('/');
    }
    path
}

/// Returns whether any backend could read `..` in a path, and so leave the matched prefix.
fn has_parent_segment(path: &[u8]) -> bool {
    let decoded = (0..DECODINGS).fold(path.to_vec(), |path, _| percent_decode(&path).collect());
    let decoded = shorten_overlong(&decoded);
    let mut segments = decoded.split(|byte| b"/\\".contains(byte));
    segments.any(|segment| segment.split(|byte| b";\0".contains(byte)).next() == Some(b".."))
}

/// Replaces the two-byte forms of ASCII characters, which careless UTF-8 decoders accept.
fn shorten_overlong(mut rest: &[u8]) -> Vec<u8> {
    let mut short = Vec::with_capacity(rest.len());
    loop {
        rest = match rest {
            [high @ (0xc0 | 0xc1), low @ 0x80..=0xbf, tail @ ..] => {
                short.push(((high & 1) << 6) | (low & 0x3f));
                tail
            }
            [byte, tail @ ..] => {
                short.push(*byte);
                tail
            }
            [] => return short,
        };
    }
}

/// Reads the escape at the start of `text`.
fn escaped_byte(text: &[u8]) -> Option<u8> {
    let [b'%', high, low, ..] = *text else { return None };
    let digit = |byte: u8| char::from(byte).to_digit(16);
    u8::try_from(digit(high)? * 16 + digit(low)?).ok()
}

fn is_unreserved(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"-._~".contains(&byte)
}

/// Returns whether a byte may stand in a path without an escape.
fn is_literal(byte: u8) -> bool {
    is_unreserved(byte) || b"/:@!$&'()*+,;=[]".contains(&byte)
}

/// A regular expression for the start of a path. As in ingress-nginx, it ignores case.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Pattern {
    source: String,
    pub(crate) regex: Regex,
}

impl Pattern {
    /// Returns the expression.
    pub fn as_str(&self) -> &str {
        &self.source
    }
}

impl TryFrom<String> for Pattern {
    type Error = SettingError;

    fn try_from(source: String) -> Result<Self, SettingError> {
        let mut escaped = String::new();
        source.bytes().for_each(|byte| push(&mut escaped, byte, byte.is_ascii() && byte != b' '));

        let mut builder = RegexBuilder::new(&format!("^(?:{escaped})"));
        match builder.case_insensitive(true).size_limit(PATTERN_BYTES_MAX).build() {
            Ok(regex) => Ok(Self { source, regex }),
            Err(error) => {
                Err(SettingError::invalid(&source, format!("a regular expression: {error}")))
            }
        }
    }
}

impl From<Pattern> for String {
    fn from(pattern: Pattern) -> Self {
        pattern.source
    }
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Self) -> bool {
        self.source == other.source
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_have_one_spelling() {
        for (path, expected) in [
            ("/", "/"),
            ("/a/b/", "/a/b/"),
            ("//a///b", "/a/b"),
            ("/./a/%2e/b/.", "/a/b/"),
            ("/.well-known/a..b/...", "/.well-known/a..b/..."),
            ("/%61dmin%7e", "/admin~"),
            ("/caf%c3%a9", "/caf%C3%A9"),
            ("/café", "/caf%C3%A9"),
            ("/a%2fb%20c%25", "/a%2Fb%20c%25"),
            ("/{\"a\":1}", "/%7B%22a%22:1%7D"),
        ] {
            assert_eq!(normalize(path).as_deref(), Some(expected), "{path}");
        }
        assert_eq!(normalize_rule("/100% sure"), "/100%25%20sure");
    }

    #[test]
    fn parent_segments_and_stray_escapes_are_refused() {
        let paths = "/.. /a/../b /a/%2e%2E/b /a/.%2e /a/..%2fb /a%2F..%2Fb /a/..%5cb /a\\..\\b \
                     /a/..;/b /a/%252e%252e/b /a/%c0%ae%c0%ae/b /a/..%c0%afb /a/..%00 /%u002e /a% /%4";
        for path in paths.split_whitespace() {
            assert_eq!(normalize(path), None, "{path}");
        }
    }

    #[test]
    fn lenient_readings() {
        for (path, expected) in [
            ("/a/b", None),
            ("/caf%C3%A9", None),
            ("/admin%2Fusers", Some("/admin/users")),
            ("/%5Cadmin", Some("/admin")),
            ("/;x/admin;y=1/users", Some("/admin/users")),
        ] {
            assert_eq!(lenient_reading(path).as_deref(), expected, "{path}");
        }
    }
}
