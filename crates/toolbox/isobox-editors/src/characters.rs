//! Characters on a terminal: where they begin and end in a text that may hold any bytes, and how
//! they are shown.

/// The display style of text.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Style {
    /// Characters are UTF-8 sequences; otherwise bytes.
    pub(crate) utf8: bool,
    /// Columns from one tab stop to the next; 0 shows tabs as control characters.
    pub(crate) tab: usize,
}

/// Characters that take no column of their own.
const COMBINING: &[(u32, u32)] = &[
    (0x300, 0x36f),
    (0x483, 0x489),
    (0x591, 0x5bd),
    (0x610, 0x61a),
    (0x64b, 0x65f),
    (0x1ab0, 0x1aff),
    (0x1dc0, 0x1dff),
    (0x200b, 0x200f),
    (0x202a, 0x202e),
    (0x2060, 0x2064),
    (0x20d0, 0x20ff),
    (0xfe00, 0xfe0f),
    (0xfe20, 0xfe2f),
    (0xfeff, 0xfeff),
    (0xe0100, 0xe01ef),
];

/// Characters that take two columns.
const WIDE: &[(u32, u32)] = &[
    (0x1100, 0x115f),
    (0x231a, 0x231b),
    (0x23e9, 0x23f3),
    (0x25fd, 0x25fe),
    (0x2614, 0x2615),
    (0x2e80, 0x303e),
    (0x3041, 0x33ff),
    (0x3400, 0x4dbf),
    (0x4e00, 0x9fff),
    (0xa000, 0xa4cf),
    (0xac00, 0xd7a3),
    (0xf900, 0xfaff),
    (0xfe30, 0xfe6f),
    (0xff00, 0xff60),
    (0xffe0, 0xffe6),
    (0x1f300, 0x1f64f),
    (0x1f680, 0x1f6ff),
    (0x1f900, 0x1f9ff),
    (0x20000, 0x3fffd),
];

/// The character that starts at a byte; nothing if the bytes there are none.
fn decode(text: &[u8], at: usize) -> Option<char> {
    let bytes = &text[at..text.len().min(at + 4)];
    let valid = match std::str::from_utf8(bytes) {
        Ok(valid) => valid,
        Err(error) => std::str::from_utf8(&bytes[..error.valid_up_to()]).ok()?,
    };
    valid.chars().next()
}

/// Bytes of the character that starts at `at`; 0 only at the end.
pub(crate) fn length(text: &[u8], at: usize, utf8: bool) -> usize {
    match text.get(at) {
        None => 0,
        Some(0x80..) if utf8 => decode(text, at).map_or(1, char::len_utf8),
        Some(_) => 1,
    }
}

/// The offset of the character before `at`; 0 at the start.
pub(crate) fn before(text: &[u8], at: usize, utf8: bool) -> usize {
    let nearest = at.min(text.len()).saturating_sub(1);
    if !utf8 || text.get(nearest).is_none_or(u8::is_ascii) {
        return nearest;
    }
    let farthest = at.saturating_sub(4);
    (farthest..nearest).find(|&start| start + length(text, start, true) == at).unwrap_or(nearest)
}

/// Appends what is shown for the character at `at`, which begins in this column; returns its
/// length in bytes and how many columns it takes.
pub(crate) fn show(
    text: &[u8],
    at: usize,
    column: usize,
    style: Style,
    shown: &mut Vec<u8>,
) -> (usize, usize) {
    match text[at] {
        b'\t' if style.tab > 0 => {
            let width = style.tab - column % style.tab;
            shown.extend(std::iter::repeat_n(b' ', width));
            (1, width)
        }
        byte @ (..0x20 | 0x7f) => {
            shown.extend([b'^', byte ^ 0x40]);
            (1, 2)
        }
        byte @ ..0x80 => {
            shown.push(byte);
            (1, 1)
        }
        byte => {
            let character = if style.utf8 { decode(text, at) } else { None };
            let Some(character) = character.filter(|character| !character.is_control()) else {
                let digit = |half: u8| b"0123456789ABCDEF"[usize::from(half)];
                shown.extend([b'<', digit(byte >> 4), digit(byte & 15), b'>']);
                return (1, 4);
            };
            let length = character.len_utf8();
            shown.extend_from_slice(&text[at..at + length]);
            (length, width(character))
        }
    }
}

fn width(character: char) -> usize {
    let code = u32::from(character);
    let is_in =
        |table: &[(u32, u32)]| table.iter().any(|&(first, last)| (first..=last).contains(&code));
    if code < 0x300 {
        1
    } else if is_in(COMBINING) {
        0
    } else if is_in(WIDE) {
        2
    } else {
        1
    }
}

/// Columns of a text that begins in the first one.
pub(crate) fn columns(text: &[u8], style: Style) -> usize {
    let mut at = 0;
    let mut column = 0;
    let mut shown = Vec::new();
    while at < text.len() {
        shown.clear();
        let (length, width) = show(text, at, column, style, &mut shown);
        at += length;
        column += width;
    }
    column
}

#[cfg(test)]
mod tests {
    use super::*;

    const STYLE: Style = Style { utf8: true, tab: 8 };

    #[test]
    fn characters_end_where_they_should_whatever_the_bytes() {
        let text = b"a\xc3\xa9\xff\xe2\x82\xac\xe2\x82";
        let mut at = 0;
        let mut starts = Vec::new();
        while at < text.len() {
            starts.push(at);
            at += length(text, at, true);
        }
        assert_eq!(starts, [0, 1, 3, 4, 7, 8]);
        let mut back = Vec::new();
        while at > 0 {
            at = before(text, at, true);
            back.insert(0, at);
        }
        assert_eq!(back, starts);
    }

    #[test]
    fn columns_are_those_of_the_terminal() {
        assert_eq!(columns(b"ab\tc", STYLE), 9);
        assert_eq!(columns("日本e\u{301}".as_bytes(), STYLE), 5);
        assert_eq!(columns(b"\x01\xff", STYLE), 6);
    }
}
