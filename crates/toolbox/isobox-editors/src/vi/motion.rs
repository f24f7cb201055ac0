//! Where keys move the cursor to.

use super::editor::{Editor, Outcome, fail};
use super::text::Position;
use crate::keyboard::Key;

/// The extent that an operator takes between the cursor and a motion's target.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Shape {
    /// Without the character at the far end.
    Exclusive,
    /// With it.
    Inclusive,
    /// All lines.
    Lines,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Motion {
    pub(super) to: Position,
    pub(super) shape: Shape,
    /// The cursor still wants to be in the column that it wanted to be in.
    pub(super) keeps_column: bool,
}

impl Motion {
    fn new(to: Position, shape: Shape) -> Self {
        Self { to, shape, keeps_column: false }
    }
}

const fn control(letter: u8) -> Key {
    Key::Byte(letter & 0x1f)
}

/// Classifies a character as blank, part of a word, or punctuation. With `big`, every non-blank
/// character is part of a word.
fn class(byte: Option<&u8>, big: bool) -> u8 {
    match byte {
        None | Some(b' ' | b'\t') => 0,
        Some(byte) if big || byte.is_ascii_alphanumeric() || *byte == b'_' || *byte >= 0x80 => 1,
        Some(_) => 2,
    }
}

impl Editor<'_> {
    /// Reads the rest of a motion that begins with `key`; nothing if none does. `operated` says
    /// that an operator waits for it.
    pub(super) fn motion(
        &mut self,
        key: Key,
        count: Option<usize>,
        operated: bool,
    ) -> Outcome<Option<Motion>> {
        let at = self.cursor;
        let times = count.unwrap_or(1);
        let line = |editor: &Self, line: usize| {
            Motion::new(Position::new(line, editor.indent(line)), Shape::Lines)
        };
        Ok(Some(match key {
            Key::Byte(b'h' | 0x08 | 0x7f) | Key::Left => self.left(times)?,
            Key::Byte(b'l' | b' ') | Key::Right => self.right(times, operated)?,
            Key::Byte(b'j' | b'\n') | Key::Down => self.vertical(times as isize)?,
            Key::Byte(b'k') | Key::Up => self.vertical(-(times as isize))?,
            key if key == control(b'n') => self.vertical(times as isize)?,
            key if key == control(b'p') => self.vertical(-(times as isize))?,
            Key::Byte(b'+' | b'\r') => {
                self.vertical(times as isize)?;
                line(self, at.line + times)
            }
            Key::Byte(b'-') => {
                self.vertical(-(times as isize))?;
                line(self, at.line - times)
            }
            Key::Byte(b'_') => line(self, (at.line + times - 1).min(self.text.last())),
            Key::Byte(b'0') | Key::Home => Motion::new(Position::new(at.line, 0), Shape::Exclusive),
            Key::Byte(b'^') => {
                Motion::new(Position::new(at.line, self.indent(at.line)), Shape::Exclusive)
            }
            Key::Byte(b'$') | Key::End => {
                let line = (at.line + times - 1).min(self.text.last());
                let end = Position::new(line, self.len_of(line));
                self.wish = usize::MAX;
                let to = Position::new(line, self.before(end));
                Motion { to, shape: Shape::Inclusive, keeps_column: true }
            }
            Key::Byte(b'|') => {
                let column = self.byte_of_column(at.line, times - 1);
                Motion::new(Position::new(at.line, column), Shape::Exclusive)
            }
            Key::Byte(key @ (b'w' | b'W')) => self.next_words(key == b'W', times, operated)?,
            Key::Byte(key @ (b'e' | b'E')) => {
                let mut to = at;
                for _ in 0..times {
                    to = self.word_end(to, key == b'E')?;
                }
                Motion::new(to, Shape::Inclusive)
            }
            Key::Byte(key @ (b'b' | b'B')) => {
                let mut to = at;
                for _ in 0..times {
                    to = self.word_start(to, key == b'B')?;
                }
                Motion::new(to, Shape::Exclusive)
            }
            Key::Byte(key @ (b'f' | b't' | b'F' | b'T')) => {
                let character = self.character()?;
                self.find = Some((key, character));
                self.find(false, times)?
            }
            Key::Byte(key @ (b';' | b',')) => self.find(key == b',', times)?,
            _ => return self.far_motion(key, count),
        }))
    }

    /// Motions after which `''` leads back.
    fn far_motion(&mut self, key: Key, count: Option<usize>) -> Outcome<Option<Motion>> {
        let at = self.cursor;
        let times = count.unwrap_or(1);
        let line = |editor: &Self, line: usize| {
            Motion::new(Position::new(line, editor.indent(line)), Shape::Lines)
        };
        let motion = match key {
            Key::Byte(b'G') => {
                let number = count.unwrap_or(self.text.len());
                if number > self.text.len() {
                    return fail("Not that many lines in the file");
                }
                line(self, number.saturating_sub(1))
            }
            Key::Byte(b'g') => match self.key()? {
                Key::Byte(b'g') => line(self, (times - 1).min(self.text.last())),
                _ => return fail(""),
            },
            Key::Byte(b'H') => line(self, (self.top + times - 1).min(self.text.last())),
            Key::Byte(b'M') => {
                let shown = self.rows.min(self.text.len() - self.top);
                line(self, self.top + (shown - 1) / 2)
            }
            Key::Byte(b'L') => {
                let last = (self.top + self.rows - 1).min(self.text.last());
                line(self, (last + 1).saturating_sub(times).max(self.top))
            }
            Key::Byte(key @ (b'\'' | b'`')) => {
                let Key::Byte(name) = self.key()? else { return fail("") };
                let Some(mark) = self.text.mark(name) else { return fail("Mark not set") };
                if key == b'`' {
                    Motion::new(mark, Shape::Exclusive)
                } else {
                    line(self, mark.line)
                }
            }
            Key::Byte(b'%') => Motion::new(self.matching_bracket()?, Shape::Inclusive),
            Key::Byte(key @ (b'{' | b'}' | b'(' | b')')) => {
                let mut to = at;
                for _ in 0..times {
                    to = match key {
                        b'}' => self.paragraph_end(to),
                        b'{' => self.paragraph_start(to),
                        b')' => self.sentence_after(to),
                        _ => self.sentence_before(to),
                    };
                }
                Motion::new(to, Shape::Exclusive)
            }
            Key::Byte(key @ (b'[' | b']')) => {
                if self.key()? != Key::Byte(key) {
                    return fail("");
                }
                let is_section = |line: &usize| self.text.line(*line).starts_with(b"{");
                let found = if key == b']' {
                    (at.line + 1..self.text.len()).find(is_section).unwrap_or(self.text.last())
                } else {
                    (0..at.line).rev().find(is_section).unwrap_or(0)
                };
                Motion::new(Position::new(found, 0), Shape::Exclusive)
            }
            Key::Byte(key @ (b'/' | b'?')) => {
                self.ask_for_pattern(key)?;
                Motion::new(self.search(false, times)?, Shape::Exclusive)
            }
            Key::Byte(key @ (b'n' | b'N')) => {
                Motion::new(self.search(key == b'N', times)?, Shape::Exclusive)
            }
            Key::Byte(key @ (b'*' | b'#')) => {
                self.word_as_pattern(key == b'*')?;
                Motion::new(self.search(false, times)?, Shape::Exclusive)
            }
            _ => return Ok(None),
        };
        self.text.set_mark(b'\'', at);
        Ok(Some(motion))
    }

    fn left(&mut self, times: usize) -> Outcome<Motion> {
        let mut to = self.cursor;
        if to.column == 0 {
            return fail("");
        }
        for _ in 0..times.min(to.column) {
            to.column = self.before(to);
        }
        Ok(Motion::new(to, Shape::Exclusive))
    }

    fn right(&mut self, times: usize, operated: bool) -> Outcome<Motion> {
        let mut to = self.cursor;
        let end = self.len_of(self.cursor.line);
        if !operated && self.after(to) >= end {
            return fail("");
        }
        for _ in 0..times.min(end) {
            to.column = self.after(to);
        }
        Ok(Motion::new(to, Shape::Exclusive))
    }

    fn vertical(&mut self, lines: isize) -> Outcome<Motion> {
        let to = self.cursor.line.checked_add_signed(lines).filter(|&line| line < self.text.len());
        let Some(line) = to else { return fail("") };
        let to = Position::new(line, self.byte_of_column(line, self.wish));
        Ok(Motion { to, shape: Shape::Lines, keeps_column: true })
    }

    /// The character that a column of the screen falls on, or the last one.
    pub(super) fn byte_of_column(&self, line: usize, wish: usize) -> usize {
        let text = self.text.line(line);
        let style = self.settings.style();
        let mut at = 0;
        let mut column = 0;
        let mut shown = Vec::new();
        while at < text.len() {
            shown.clear();
            let (length, width) = crate::characters::show(text, at, column, style, &mut shown);
            column += width;
            if column > wish || at + length == text.len() {
                break;
            }
            at += length;
        }
        at
    }

    fn class_at(&self, at: Position, big: bool) -> u8 {
        class(self.text.line(at.line).get(at.column), big)
    }

    fn next_words(&mut self, big: bool, times: usize, operated: bool) -> Outcome<Motion> {
        let from = self.cursor;
        let mut to = self.cursor;
        for _ in 0..times {
            match self.next_word(to, big) {
                Some(next) => to = next,
                None => {
                    let end = Position::new(self.text.last(), self.len_of(self.text.last()));
                    if !operated && self.after(from) >= end.column && from.line == end.line {
                        return fail("");
                    }
                    to = end;
                    break;
                }
            }
        }
        // An operator does not reach into the line of the next word.
        while operated && to.line > from.line && to.column <= self.indent(to.line) {
            to = Position::new(to.line - 1, self.len_of(to.line - 1));
        }
        Ok(Motion::new(to, Shape::Exclusive))
    }

    fn next_word(&self, mut at: Position, big: bool) -> Option<Position> {
        let here = self.class_at(at, big);
        let end = self.len_of(at.line);
        while here != 0 && at.column < end && self.class_at(at, big) == here {
            at.column = self.after(at);
        }
        loop {
            let end = self.len_of(at.line);
            while at.column < end && self.class_at(at, big) == 0 {
                at.column += 1;
            }
            if at.column < end {
                return Some(at);
            }
            if at.line == self.text.last() {
                return None;
            }
            at = Position::new(at.line + 1, 0);
            // An empty line is a word.
            if self.len_of(at.line) == 0 {
                return Some(at);
            }
        }
    }

    pub(super) fn word_end(&self, mut at: Position, big: bool) -> Outcome<Position> {
        at.column = self.after(at);
        while self.class_at(at, big) == 0 {
            if at.column < self.len_of(at.line) {
                at.column += 1;
            } else if at.line < self.text.last() {
                at = Position::new(at.line + 1, 0);
            } else {
                return fail("");
            }
        }
        let here = self.class_at(at, big);
        loop {
            let next = Position::new(at.line, self.after(at));
            if next.column == self.len_of(at.line) || self.class_at(next, big) != here {
                return Ok(at);
            }
            at = next;
        }
    }

    /// Whether no word goes on from one place to the next.
    pub(super) fn is_word_end(&self, at: Position, next: Position, big: bool) -> bool {
        self.class_at(at, big) != self.class_at(next, big)
    }

    fn word_start(&self, mut at: Position, big: bool) -> Outcome<Position> {
        loop {
            if at.column == 0 {
                if at.line == 0 {
                    return if self.cursor == at { fail("") } else { Ok(at) };
                }
                at = Position::new(at.line - 1, self.len_of(at.line - 1));
                if at.column == 0 {
                    return Ok(at);
                }
            }
            at.column = self.before(at);
            if self.class_at(at, big) != 0 {
                break;
            }
        }
        let here = self.class_at(at, big);
        while at.column > 0 {
            let next = Position::new(at.line, self.before(at));
            if self.class_at(next, big) != here {
                break;
            }
            at = next;
        }
        Ok(at)
    }

    /// `f`, `t` and their opposites, or the last of them again.
    fn find(&mut self, reverse: bool, times: usize) -> Outcome<Motion> {
        let Some((key, character)) = self.find.clone() else { return fail("No previous f or t") };
        let forward = key.is_ascii_lowercase() != reverse;
        let near = key.eq_ignore_ascii_case(&b't');
        let mut at = self.cursor;
        for _ in 0..times {
            loop {
                let here = at.column;
                let end = self.len_of(at.line);
                at.column = if forward { self.after(at) } else { self.before(at) };
                if at.column == here || at.column >= end {
                    return fail("");
                }
                if self.text.line(at.line)[at.column..].starts_with(&character) {
                    break;
                }
            }
        }
        if near {
            at.column = if forward { self.before(at) } else { self.after(at) };
        }
        Ok(Motion::new(at, if forward { Shape::Inclusive } else { Shape::Exclusive }))
    }

    fn matching_bracket(&self) -> Outcome<Position> {
        const PAIRS: &[u8] = b"()[]{}";
        let mut at = self.cursor;
        let text = self.text.line(self.cursor.line);
        let kind = |byte: u8| PAIRS.iter().position(|&own| own == byte);
        let first = text[at.column..].iter().position(|&byte| kind(byte).is_some());
        let Some(first) = first else { return fail("") };
        at.column += first;
        let own = text[at.column];
        let forward = kind(own).is_some_and(|index| index % 2 == 0);
        let other = PAIRS[kind(own).unwrap_or(0) ^ 1];
        let mut depth = 0_usize;
        loop {
            let text = self.text.line(at.line);
            let step = |byte: u8, depth: &mut usize| {
                *depth = if byte == own { *depth + 1 } else { *depth - usize::from(byte == other) };
                byte == other && *depth == 0
            };
            let found = if forward {
                (at.column..text.len()).find(|&column| step(text[column], &mut depth))
            } else {
                (0..text.len().min(at.column + 1))
                    .rev()
                    .find(|&column| step(text[column], &mut depth))
            };
            if let Some(column) = found {
                return Ok(Position::new(at.line, column));
            }
            if forward && at.line < self.text.last() {
                at = Position::new(at.line + 1, 0);
            } else if !forward && at.line > 0 {
                at = Position::new(at.line - 1, usize::MAX - 1);
            } else {
                return fail("");
            }
        }
    }

    fn paragraph_end(&self, at: Position) -> Position {
        let text = (at.line..self.text.len()).find(|&line| self.len_of(line) > 0);
        let end =
            text.and_then(|text| (text..self.text.len()).find(|&line| self.len_of(line) == 0));
        let last = self.text.last();
        end.map_or(Position::new(last, self.len_of(last)), |line| Position::new(line, 0))
    }

    fn paragraph_start(&self, at: Position) -> Position {
        let text = (0..at.line).rev().find(|&line| self.len_of(line) > 0).unwrap_or(0);
        let start = (0..text).rev().find(|&line| self.len_of(line) == 0).unwrap_or(0);
        Position::new(start, 0)
    }

    /// The start of the next sentence: after a full stop and a blank, or at a paragraph.
    fn sentence_after(&self, mut at: Position) -> Position {
        let limit = self.paragraph_end(at);
        let mut ended = self.len_of(at.line) == 0;
        loop {
            let text = self.text.line(at.line);
            while at.column < text.len() {
                let byte = text[at.column];
                if ended && !matches!(byte, b' ' | b'\t') {
                    return at;
                }
                at.column += 1;
                let closed = text[at.column..]
                    .iter()
                    .take_while(|byte| matches!(byte, b')' | b']' | b'"' | b'\''))
                    .count();
                let after = text.get(at.column + closed);
                if matches!(byte, b'.' | b'!' | b'?') && class(after, false) == 0 {
                    ended = true;
                    at.column += closed;
                }
            }
            if at.line >= limit.line {
                return limit;
            }
            at = Position::new(at.line + 1, 0);
        }
    }

    fn sentence_before(&self, at: Position) -> Position {
        let mut found = self.paragraph_start(at);
        if self.len_of(found.line) == 0 && found.line + 1 < at.line.max(1) {
            found = Position::new(found.line + 1, self.indent(found.line + 1));
        }
        loop {
            let next = self.sentence_after(found);
            if next >= at || next <= found {
                return found;
            }
            found = next;
        }
    }
}
