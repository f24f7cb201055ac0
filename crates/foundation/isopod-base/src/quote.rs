//! Text in quotes, as Go's `%q` writes it.

/// Quotes `text` as `strconv.Quote` does.
///
/// Go also escapes unassigned, private and formatting characters. That takes Unicode's tables, so
/// here only control characters and spaces other than U+0020 are escaped.
#[must_use]
pub fn go_quote(text: &str) -> String {
    let mut quoted = String::with_capacity(text.len() + 2);
    quoted.push('"');
    for character in text.chars() {
        let code = u32::from(character);
        match character {
            '"' | '\\' | '\n' | '\r' | '\t' => quoted.extend(character.escape_default()),
            '\x07' => quoted += "\\a",
            '\x08' => quoted += "\\b",
            '\x0b' => quoted += "\\v",
            '\x0c' => quoted += "\\f",
            ' ' => quoted.push(' '),
            _ if character.is_ascii_control() => quoted += &format!("\\x{code:02x}"),
            _ if character.is_control() || character.is_whitespace() => {
                quoted += &format!("\\u{code:04x}");
            }
            _ => quoted.push(character),
        }
    }
    quoted.push('"');
    quoted
}
