//! Text files as editors save them: UTF-8, or UTF-16 with a byte order mark.
//!
//! This is the only place that knows of byte order marks. Parsers take clean text.

use std::borrow::Cow;
use std::path::Path;
use std::{fs, io};

use encoding_rs::UTF_8;

/// Bytes that are no text in the file's encoding.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line} is not valid {encoding}: save the file as UTF-8")]
pub struct InvalidText {
    /// The first line with such bytes, counted from 1.
    pub line: usize,
    /// The encoding that the file's start announces.
    pub encoding: &'static str,
}

impl From<InvalidText> for io::Error {
    fn from(error: InvalidText) -> Self {
        Self::new(io::ErrorKind::InvalidData, error)
    }
}

/// Reads a file that a person may have written. Invalid text is [`io::ErrorKind::InvalidData`].
pub fn read(path: impl AsRef<Path>) -> io::Result<String> {
    Ok(decode(&fs::read(path)?)?.into_owned())
}

/// Decodes a file's content, and drops its byte order mark.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, InvalidText> {
    decode_except(bytes, |_| false)
}

/// Decodes a format that ignores lines starting with `#`, so those may be in any encoding.
pub fn decode_with_comments(bytes: &[u8]) -> Result<Cow<'_, str>, InvalidText> {
    let is_comment = |line: &str| line.trim_start().starts_with('#');
    let text = decode_except(bytes, is_comment)?;
    if text.contains('\n') || !text.contains('\r') {
        return Ok(text);
    }
    // Only carriage returns end its lines, so a first comment would swallow all the rest.
    Ok(decode(bytes)?.replace('\r', "\n").into())
}

/// Drops the byte order mark of text that arrives decoded. The toolbox uses this too, since
/// [`decode`] would link the tables of all encodings into it.
#[must_use]
pub fn without_bom(text: &str) -> &str {
    text.trim_start_matches('\u{feff}')
}

fn decode_except(bytes: &[u8], is_ignored: fn(&str) -> bool) -> Result<Cow<'_, str>, InvalidText> {
    let (text, encoding, has_errors) = UTF_8.decode(bytes);
    let is_invalid = |line: &str| line.contains(char::REPLACEMENT_CHARACTER) && !is_ignored(line);
    if has_errors && let Some(index) = text.lines().position(is_invalid) {
        return Err(InvalidText { line: index + 1, encoding: encoding.name() });
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_of_a_file_gives_the_same_text() {
        let text = "name=caf\u{e9} \u{1f980}\n";
        let marked = format!("\u{feff}{text}");
        let little = Vec::from_iter(marked.encode_utf16().flat_map(u16::to_le_bytes));
        let big = Vec::from_iter(marked.encode_utf16().flat_map(u16::to_be_bytes));

        for bytes in [text.as_bytes(), marked.as_bytes(), &little, &big] {
            assert_eq!(decode(bytes).unwrap(), text);
        }
        assert_eq!(without_bom(&marked), text);
    }

    #[test]
    fn a_comment_ends_at_a_carriage_return_if_there_is_no_line_feed() {
        assert_eq!(decode_with_comments(b"# a\rb=1\r").unwrap(), "# a\nb=1\n");
        assert_eq!(decode_with_comments(b"# a\r\nb=1\r2").unwrap(), "# a\r\nb=1\r2");
        assert!(decode_with_comments(b"# a\rb=caf\xe9").is_err());
    }

    #[test]
    fn invalid_bytes_are_reported_with_their_line() {
        let latin1 = b"a=1\n# caf\xe9\nb=caf\xe9\n";
        let message = decode(latin1).unwrap_err().to_string();
        assert_eq!(message, "line 2 is not valid UTF-8: save the file as UTF-8");
        assert_eq!(decode_with_comments(latin1).unwrap_err().line, 3);
        assert_eq!(decode_with_comments(b"# caf\xe9\na=1").unwrap(), "# caf\u{fffd}\na=1");
        assert_eq!(decode(b"\xff\xfea\0b").unwrap_err().encoding, "UTF-16LE");
    }
}
