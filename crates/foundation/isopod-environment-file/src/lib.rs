//! Parses the files of `EnvironmentFile=`, in the syntax of systemd.exec(5). It does no IO.
//!
//! ```
//! use isopod_environment_file::{Content, parse};
//!
//! let entries = parse(b"# The bucket's login.\nKEY='a b'\n").unwrap();
//! assert_eq!(entries[1].content, Content::Assignment { name: "KEY".into(), value: "a b".into() });
//! ```

use std::ops::Range;

/// One line of a file, or the lines that an assignment spans.
#[derive(Debug)]
pub struct Entry {
    /// The number of its first line, from 1.
    pub line: usize,
    /// Its bytes, with the line's end. The entries cover the whole file, so a caller can rewrite
    /// the file without some of them.
    pub span: Range<usize>,
    /// Its meaning.
    pub content: Content,
}

/// The meaning of an [`Entry`].
#[derive(Debug, PartialEq, Eq)]
pub enum Content {
    /// A comment or a blank line.
    Comment,
    /// A line without `=`, which systemd skips.
    Stray,
    /// `NAME=VALUE`.
    Assignment {
        /// The text before the `=`, which need not be a valid name.
        name: String,
        /// The value, without its quotes and escapes.
        value: String,
    },
}

/// An assignment that is no text. The message leaves it out, because it may be a secret.
#[derive(Debug, thiserror::Error)]
#[error("line {line}: the assignment is not valid UTF-8")]
pub struct NotUtf8 {
    line: usize,
}

/// Returns a file's entries in order.
///
/// # Errors
/// An assignment is not UTF-8. As in systemd, any other line may have any encoding.
pub fn parse(file: &[u8]) -> Result<Vec<Entry>, NotUtf8> {
    let mut input = Input { bytes: file, position: 0 };
    let mut entries = Vec::new();
    let mut line = 1;

    while input.position < file.len() {
        let start = input.position;
        let content = read_content(&mut input).map_err(|_| NotUtf8 { line })?;
        // Only the end of the line, or of the file, can follow.
        input.next();

        let span = start..input.position;
        let line_feeds = file[span.clone()].iter().filter(|byte| **byte == b'\n').count();
        entries.push(Entry { line, span, content });
        line += line_feeds;
    }
    Ok(entries)
}

/// Reads an entry up to the end of its last line.
fn read_content(input: &mut Input<'_>) -> Result<Content, std::string::FromUtf8Error> {
    while input.next_if(is_blank).is_some() {}
    let Some(first) = input.next_if(is_within_line) else { return Ok(Content::Comment) };
    if matches!(first, b'#' | b';') {
        while input.next_if(is_within_line).is_some() {}
        return Ok(Content::Comment);
    }

    let mut name = vec![first];
    while let Some(byte) = input.next_if(|byte| is_within_line(byte) && byte != b'=') {
        name.push(byte);
    }
    if input.next_if(|byte| byte == b'=').is_none() {
        return Ok(Content::Stray);
    }

    let name = String::from_utf8(name.trim_ascii_end().to_vec())?;
    let value = String::from_utf8(read_value(input))?;
    Ok(Content::Assignment { name, value })
}

/// Reads any number of quoted parts, which may span lines, and then the rest of the line.
fn read_value(input: &mut Input<'_>) -> Vec<u8> {
    let mut value = Vec::new();
    while let Some(byte) = input.next_if(|byte| is_blank(byte) || matches!(byte, b'\'' | b'"')) {
        match byte {
            b'\'' => value.extend(input.by_ref().take_while(|byte| *byte != b'\'')),
            b'"' => push_double_quoted(&mut value, input),
            _ => {}
        }
    }

    // From here on, quotes are ordinary characters. Trailing blanks count only if they are escaped.
    let mut significant_length = value.len();
    while let Some(byte) = input.next_if(is_within_line) {
        if byte == b'\\' {
            value.extend(input.next().filter(|escaped| is_within_line(*escaped)));
        } else {
            value.push(byte);
        }
        if !is_blank(byte) {
            significant_length = value.len();
        }
    }
    value.truncate(significant_length);
    value
}

/// Appends the text up to the closing quote. A backslash escapes the same characters as in a shell.
fn push_double_quoted(value: &mut Vec<u8>, input: &mut Input<'_>) {
    while let Some(byte) = input.next() {
        match byte {
            b'"' => break,
            b'\\' => match input.next() {
                Some(b'\n') | None => {}
                Some(special @ (b'"' | b'\\' | b'`' | b'$')) => value.push(special),
                Some(other) => value.extend([b'\\', other]),
            },
            _ => value.push(byte),
        }
    }
}

fn is_blank(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t')
}

fn is_within_line(byte: u8) -> bool {
    !matches!(byte, b'\n' | b'\r')
}

/// A cursor in a file. Unlike `Peekable`, it tells its position.
struct Input<'a> {
    bytes: &'a [u8],
    position: usize,
}

impl Input<'_> {
    fn next_if(&mut self, accepts: impl Fn(u8) -> bool) -> Option<u8> {
        let byte = self.bytes.get(self.position).copied().filter(|byte| accepts(*byte))?;
        self.position += 1;
        Some(byte)
    }
}

impl Iterator for Input<'_> {
    type Item = u8;

    fn next(&mut self) -> Option<u8> {
        self.next_if(|_| true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_have_the_syntax_of_systemd() {
        for (text, expected) in [
            ("stray\n A = x y \r\n#A=z\n;A=z", "x y"),
            ("A=\n\n", ""),
            ("A=x \\\ny", "x y"),
            ("A=\"x \\\ny\"", "x y"),
            ("A='x\\\nA=y '", "x\\\nA=y "),
            (r#"A="\"\$\n""#, r#""$\n"#),
            (r"A=it's\\\  ", r"it's\ "),
            ("# It's a comment. \\\nA=x", "x"),
        ] {
            let mut contents =
                Vec::from_iter(parse(text.as_bytes()).unwrap().into_iter().map(|it| it.content));
            contents.retain(|content| matches!(content, Content::Assignment { .. }));
            let assignment = Content::Assignment { name: "A".into(), value: expected.into() };
            assert_eq!(contents, [assignment], "{text}");
        }
    }

    #[test]
    fn only_an_assignment_must_be_utf8_and_the_error_has_its_line() {
        let error = parse(b"# caf\xe9\r\ncaf\xe9\nA='1\n2'\nB=caf\xe9").unwrap_err();
        assert_eq!(error.to_string(), "line 5: the assignment is not valid UTF-8");
    }

    proptest::proptest! {
        #[test]
        fn the_entries_cover_the_text(text in r#"[Aé=#'"\\ \r\n]{0,24}"#) {
            let entries = parse(text.as_bytes()).unwrap();
            assert_eq!(String::from_iter(entries.into_iter().map(|it| &text[it.span])), text);
        }
    }
}
