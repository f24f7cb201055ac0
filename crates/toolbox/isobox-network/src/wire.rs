//! Lines of text protocols, of bounded length; base64 and percent signs in them.

use std::io::{self, BufRead, Read};

use isobox_applet::{Error, Result, errno_text};

/// Longer than this is no line of a sane peer.
const MAX_LINE_BYTES: u64 = 16 << 10;

/// The next line without its end; nothing at the end of the stream. Control characters become
/// blanks, so that no peer plays with a terminal.
pub(crate) fn line(reader: &mut dyn BufRead) -> Result<Option<String>> {
    let mut bytes = Vec::new();
    reader.take(MAX_LINE_BYTES).read_until(b'\n', &mut bytes).map_err(|error| received(&error))?;
    if bytes.is_empty() {
        return Ok(None);
    }
    if bytes.last() == Some(&b'\n') {
        bytes.pop();
    } else if bytes.len() as u64 == MAX_LINE_BYTES {
        return Err(Error::message("line from the peer is too long"));
    }
    if bytes.last() == Some(&b'\r') {
        bytes.pop();
    }
    for byte in bytes.iter_mut().filter(|byte| byte.is_ascii_control()) {
        *byte = b' ';
    }
    Ok(Some(String::from_utf8_lossy(&bytes).into_owned()))
}

/// Converts a failed read to the error that the user sees.
pub(crate) fn received(error: &io::Error) -> Error {
    match error.kind() {
        io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut => Error::message("download timed out"),
        io::ErrorKind::UnexpectedEof => Error::message("connection closed prematurely"),
        _ => Error::message(format!("error getting response: {}", errno_text(error))),
    }
}

/// The bytes behind `%41` and its like; nothing if a percent sign stands for no byte.
pub(crate) fn percent_decoded(text: &[u8]) -> Option<Vec<u8>> {
    let bytes: Vec<u8> = percent_encoding::percent_decode(text).collect();
    // The library leaves a stray sign as it is. Each one that it decodes saves two bytes.
    let signs = memchr::memchr_iter(b'%', text).count();
    (bytes.len() + 2 * signs == text.len()).then_some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encodings() {
        assert_eq!(percent_decoded(b"a%20b%2F"), Some(b"a b/".to_vec()));
        assert_eq!(percent_decoded(b"%4"), None);
    }
}
