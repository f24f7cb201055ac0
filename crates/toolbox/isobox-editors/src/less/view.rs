//! Lines as rows of the screen.

use isobox_regex::Regex;

use crate::characters::{Style, show};

/// Options for displaying lines.
pub(super) struct Look<'l> {
    pub(super) width: usize,
    pub(super) utf8: bool,
    /// Long lines are cut off (`-S`) and start behind so many columns.
    pub(super) chop: bool,
    pub(super) left: usize,
    /// Colours of the text are shown as such (`-R`).
    pub(super) raw: bool,
    /// The pattern to highlight.
    pub(super) pattern: Option<&'l Regex>,
}

/// A character's display attributes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct Attributes {
    bold: bool,
    underlined: bool,
    found: bool,
}

/// A row that is being put together.
struct Rows<'l> {
    look: &'l Look<'l>,
    rows: Vec<Vec<u8>>,
    column: usize,
    attributes: Attributes,
    /// The colours that the text asked for last, which the next row needs too.
    colours: Vec<u8>,
}

impl Rows<'_> {
    /// Switches to other attributes.
    fn turn(&mut self, attributes: Attributes) {
        if attributes == self.attributes {
            return;
        }
        self.attributes = attributes;
        let row = self.rows.last_mut().expect("there is always a row");
        row.extend_from_slice(b"\x1b[m");
        row.extend_from_slice(&self.colours);
        for (on, sequence) in [
            (attributes.bold, b"\x1b[1m"),
            (attributes.underlined, b"\x1b[4m"),
            (attributes.found, b"\x1b[7m"),
        ] {
            if on {
                row.extend_from_slice(sequence);
            }
        }
    }

    fn put(&mut self, shown: &[u8], width: usize, attributes: Attributes) {
        let look = self.look;
        if look.chop {
            self.column += width;
            if self.column > look.left && self.column - look.left <= look.width {
                self.turn(attributes);
                self.rows.last_mut().expect("there is always a row").extend_from_slice(shown);
            }
            return;
        }
        if self.column + width > look.width && self.column > 0 {
            self.turn(Attributes::default());
            self.rows.push(self.colours.clone());
            self.column = 0;
        }
        self.column += width;
        self.turn(attributes);
        self.rows.last_mut().expect("there is always a row").extend_from_slice(shown);
    }
}

/// The rows that a line takes, at least one.
pub(super) fn rows(line: &[u8], look: &Look<'_>) -> Vec<Vec<u8>> {
    let line = line.strip_suffix(b"\n").unwrap_or(line);
    let line = line.strip_suffix(b"\r").unwrap_or(line);
    let found = matches(line, look.pattern);
    let mut rows = Rows {
        look,
        rows: vec![Vec::new()],
        column: 0,
        attributes: Attributes::default(),
        colours: Vec::new(),
    };
    let style = Style { utf8: look.utf8, tab: 8 };
    let mut at = 0;
    let mut shown = Vec::new();
    while at < line.len() && !(look.chop && rows.column > look.left + look.width) {
        if look.raw
            && let Some(length) = colour_sequence(&line[at..])
        {
            let sequence = &line[at..at + length];
            if matches!(sequence, b"\x1b[m" | b"\x1b[0m") {
                rows.colours.clear();
            } else {
                rows.colours.extend_from_slice(sequence);
            }
            rows.rows.last_mut().expect("there is always a row").extend_from_slice(sequence);
            at += length;
            continue;
        }
        let is_found = found.iter().any(|&(start, end)| (start..end).contains(&at));
        let mut attributes = Attributes { found: is_found, ..Attributes::default() };
        // What a typewriter prints twice is bold, and on an underscore underlined.
        let mut place = at;
        let mut end = at + crate::characters::length(line, at, look.utf8);
        while line.get(end) == Some(&8) && end + 1 < line.len() {
            let next = end + 1;
            end = next + crate::characters::length(line, next, look.utf8);
            let same = line[at..].starts_with(&line[next..end]);
            attributes.bold |= same;
            attributes.underlined |= !same && (line[at] == b'_' || line[next] == b'_');
            if line[next] != b'_' {
                place = next;
            }
            at = next;
        }
        shown.clear();
        let (_, width) = show(line, place, rows.column, style, &mut shown);
        rows.put(&shown, width, attributes);
        at = end;
    }
    rows.turn(Attributes::default());
    let mut all = rows.rows;
    if !rows.colours.is_empty() {
        for row in &mut all {
            row.extend_from_slice(b"\x1b[m");
        }
    }
    all
}

fn matches(line: &[u8], pattern: Option<&Regex>) -> Vec<(usize, usize)> {
    let mut found = Vec::new();
    let mut at = 0;
    let Some(pattern) = pattern else { return found };
    while at <= line.len()
        && let Ok(Some((start, end))) = pattern.find_at(line, at)
    {
        found.push((start, end));
        at = end.max(start + 1);
    }
    found
}

/// The length of `ESC [ … m`, if the text starts with it.
fn colour_sequence(text: &[u8]) -> Option<usize> {
    let rest = text.strip_prefix(b"\x1b[")?;
    let end = rest.iter().position(|byte| !matches!(byte, b'0'..=b'9' | b';' | b':'))?;
    (rest[end] == b'm').then_some(end + 3)
}

#[cfg(test)]
mod tests {
    use isobox_regex::{Options, Syntax};

    use super::*;

    const LOOK: Look<'_> =
        Look { width: 4, utf8: true, chop: false, left: 0, raw: false, pattern: None };

    fn text(rows: &[Vec<u8>]) -> Vec<String> {
        rows.iter().map(|row| String::from_utf8_lossy(row).replace('\x1b', "E")).collect()
    }

    #[test]
    fn long_lines_take_several_rows_or_are_cut_off() {
        assert_eq!(text(&rows(b"abcdefghi\n", &LOOK)), ["abcd", "efgh", "i"]);
        assert_eq!(text(&rows(b"abcd\n", &LOOK)), ["abcd"]);
        assert_eq!(text(&rows(b"\n", &LOOK)), [""]);
        assert_eq!(text(&rows("ab日本\n".as_bytes(), &LOOK)), ["ab日", "本"]);
        let chop = Look { chop: true, left: 2, ..LOOK };
        assert_eq!(text(&rows(b"abcdefghi\n", &chop)), ["cdef"]);
    }

    #[test]
    fn typewriters_print_bold_and_underlined() {
        assert_eq!(text(&rows(b"a\x08ab\n", &LOOK)), ["E[mE[1maE[mb"]);
        assert_eq!(text(&rows(b"_\x08ab\n", &LOOK)), ["E[mE[4maE[mb"]);
    }

    #[test]
    fn colours_are_shown_if_wanted_and_last_over_rows() {
        assert_eq!(text(&rows(b"\x1b[31mab\n", &LOOK)), ["^[[3", "1mab"]);
        let raw = Look { raw: true, ..LOOK };
        assert_eq!(text(&rows(b"\x1b[31mabcde\n", &raw)), ["E[31mabcdE[m", "E[31meE[m"]);
    }

    #[test]
    fn matches_are_marked() {
        let regex = Regex::new(b"b", Syntax::Basic, Options::default()).unwrap();
        let look = Look { pattern: Some(&regex), ..LOOK };
        assert_eq!(text(&rows(b"abc\n", &look)), ["aE[mE[7mbE[mc"]);
    }
}
