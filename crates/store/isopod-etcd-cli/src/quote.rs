//! Texts in quotes as Go writes and reads them (`%q`), and lines of words.

use std::fmt::Write;

use crate::word;

/// Returns bytes in double quotes. Unlike `isopod_base::go_quote`, it takes invalid UTF-8.
pub(crate) fn quote(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len() + 2);
    text.push('"');
    for chunk in bytes.utf8_chunks() {
        chunk.valid().chars().for_each(|char| push(&mut text, char));
        for byte in chunk.invalid() {
            write!(text, "\\x{byte:02x}").expect("writing to a string cannot fail");
        }
    }
    text.push('"');
    text
}

fn push(text: &mut String, char: char) {
    let escape = match char {
        '"' => "\\\"",
        '\\' => "\\\\",
        '\'' => "'",
        '\u{7}' => "\\a",
        '\u{8}' => "\\b",
        '\u{c}' => "\\f",
        '\n' => "\\n",
        '\r' => "\\r",
        '\t' => "\\t",
        '\u{b}' => "\\v",
        _ => {
            let code = u32::from(char);
            let written = match char.escape_debug().len() {
                1 => write!(text, "{char}"),
                _ if code < 0x80 => write!(text, "\\x{code:02x}"),
                _ if code < 0x1_0000 => write!(text, "\\u{code:04x}"),
                _ => write!(text, "\\U{code:08x}"),
            };
            return written.expect("writing to a string cannot fail");
        }
    };
    text.push_str(escape);
}

/// Reads a quoted text at the beginning of `text`: what it says, and what follows it.
pub(crate) fn unquote(text: &str) -> Option<(Vec<u8>, &str)> {
    if let Some(raw) = text.strip_prefix('`') {
        let (raw, rest) = raw.split_once('`')?;
        return Some((raw.as_bytes().to_vec(), rest));
    }
    let mut rest = text.strip_prefix('"')?;
    let mut bytes = Vec::new();
    loop {
        let mut chars = rest.chars();
        let char = chars.next()?;
        rest = chars.as_str();
        match char {
            '"' => return Some((bytes, rest)),
            '\\' => rest = escape(rest, &mut bytes)?,
            _ => bytes.extend_from_slice(char.encode_utf8(&mut [0; 4]).as_bytes()),
        }
    }
}

/// Reads what follows a backslash.
fn escape<'a>(text: &'a str, bytes: &mut Vec<u8>) -> Option<&'a str> {
    let mut chars = text.chars();
    let letter = chars.next()?;
    let rest = chars.as_str();
    let simple = match letter {
        'a' => 7,
        'b' => 8,
        'f' => 12,
        'n' => b'\n',
        'r' => b'\r',
        't' => b'\t',
        'v' => 11,
        '\\' | '"' | '\'' => letter as u8,
        'x' | 'u' | 'U' | '0'..='7' => return number(letter, text, bytes),
        _ => return None,
    };
    bytes.push(simple);
    Some(rest)
}

/// `xFF` and `377` are bytes, `uFFFF` and `UFFFFFFFF` are characters.
fn number<'a>(letter: char, text: &'a str, bytes: &mut Vec<u8>) -> Option<&'a str> {
    let (start, digits, radix) = match letter {
        'x' => (1, 2, 16),
        'u' => (1, 4, 16),
        'U' => (1, 8, 16),
        _ => (0, 3, 8),
    };
    let value = u32::from_str_radix(text.get(start..start + digits)?, radix).ok()?;
    if matches!(letter, 'u' | 'U') {
        let char = char::from_u32(value)?;
        bytes.extend_from_slice(char.encode_utf8(&mut [0; 4]).as_bytes());
    } else {
        bytes.push(u8::try_from(value).ok()?);
    }
    text.get(start + digits..)
}

/// The words of a line: bare, in single quotes, or in double quotes.
pub(crate) fn words(line: &str) -> Result<Vec<String>, String> {
    let mut words = Vec::new();
    let mut rest = line.trim_start();
    while let Some(first) = rest.chars().next() {
        let after = match first {
            '"' => {
                let (bytes, after) = unquote(rest).ok_or_else(|| "unexpected EOF".to_owned())?;
                words.push(word::from_bytes(&bytes));
                after
            }
            '\'' => {
                let (word, after) =
                    rest[1..].split_once('\'').ok_or_else(|| "unexpected EOF".to_owned())?;
                words.push(word.to_owned());
                after
            }
            _ => {
                let end = rest.find(char::is_whitespace).unwrap_or(rest.len());
                words.push(rest[..end].to_owned());
                &rest[end..]
            }
        };
        rest = after.trim_start();
    }
    Ok(words)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_quoted_is_read_back() {
        for bytes in [&b"a \"b\" \\"[..], b"\0\x07\n\xff", "\u{e4}\u{200b}\u{1f600}".as_bytes()] {
            let text = quote(bytes) + " rest";
            assert_eq!(unquote(&text), Some((bytes.to_vec(), " rest")), "{text}");
        }
        assert_eq!(quote(b"\x00\xff\x7f"), r#""\x00\xff\x7f""#);
        assert_eq!(unquote("`a\\n`"), Some((b"a\\n".to_vec(), "")));
        assert_eq!(unquote("\"a"), None);
        assert_eq!(unquote(r#""\q""#), None);
    }

    #[test]
    fn lines_are_cut_into_words() {
        assert_eq!(words(r#"put "a b" 'c "d' e\f"#).unwrap(), ["put", "a b", "c \"d", "e\\f"]);
        assert!(words("put 'a").is_err());
    }
}
