//! Typing into the text.

use super::editor::{Editor, Mode, Outcome};
use super::text::Position;
use crate::keyboard::Key;

const fn control(letter: u8) -> u8 {
    letter & 0x1f
}

const C_C: u8 = control(b'c');
const C_D: u8 = control(b'd');
const C_H: u8 = control(b'h');
const C_T: u8 = control(b't');
const C_U: u8 = control(b'u');
const C_V: u8 = control(b'v');
const C_W: u8 = control(b'w');
const ESCAPE: u8 = 0x1b;

impl Editor<'_> {
    /// `i`, `I`, `a`, `A`, `o`, `O` and `R`.
    pub(super) fn begin_insert(&mut self, key: u8, times: usize) -> Outcome {
        self.repeatable = true;
        let line = self.cursor.line;
        match key {
            b'I' => self.cursor.column = self.indent(line),
            b'a' => self.cursor.column = self.after(self.cursor),
            b'A' => self.cursor.column = self.len_of(line),
            b'o' | b'O' => {
                let indent = match self.settings.autoindent {
                    true => self.text.line(line)[..self.indent(line)].to_vec(),
                    false => Vec::new(),
                };
                let new = if key == b'o' { line + 1 } else { line };
                let column = indent.len();
                let pieces = self.text.keep(&[indent, b"\n".to_vec()].concat());
                self.text.replace(new..new, pieces);
                self.cursor = Position::new(new.min(self.text.last()), column);
            }
            b'R' => return self.overwrite(),
            _ => {}
        }
        self.insert(times)
    }

    /// Types until escape is pressed, and what was typed so many times in all.
    pub(super) fn insert(&mut self, times: usize) -> Outcome {
        self.mode = Mode::Insert;
        let first = self.taken.len();
        let mut floor = self.cursor;
        loop {
            let key = self.key()?;
            if matches!(key, Key::Byte(ESCAPE | C_C)) {
                break;
            }
            self.type_key(key, &mut floor)?;
        }
        let keys = self.taken[first..self.taken.len() - 1].to_vec();
        for _ in 1..times {
            for &key in &keys {
                // Some keys read another one.
                self.pending.push_back(key);
            }
            while !self.pending.is_empty() {
                let key = self.key()?;
                self.taken.pop();
                self.type_key(key, &mut floor)?;
            }
        }
        self.end_insert();
        Ok(())
    }

    fn end_insert(&mut self) {
        // An indentation that nothing was typed behind was not meant.
        let line = self.cursor.line;
        let length = self.len_of(line);
        if self.settings.autoindent && length > 0 && self.indent(line) == length {
            self.text.edit(line, 0..usize::MAX, b"");
            self.cursor.column = 0;
        }
        self.cursor.column = self.before(self.cursor);
        self.wish_here();
    }

    /// One key of what is typed. Nothing in front of `floor` is taken back by control-W and -U.
    fn type_key(&mut self, key: Key, floor: &mut Position) -> Outcome {
        let at = self.cursor;
        match key {
            Key::Byte(b'\r' | b'\n') => {
                let indent = match self.settings.autoindent {
                    true => &self.text.line(at.line)[..self.indent(at.line).min(at.column)],
                    false => &[],
                };
                let bytes = [b"\n", indent].concat();
                self.cursor = self.insert_bytes(at, &bytes);
            }
            Key::Byte(C_H | 0x7f) => self.erase_before(),
            Key::Byte(key @ (C_W | C_U)) => {
                let start = if floor.line == at.line { floor.column.min(at.column) } else { 0 };
                let start = if start == at.column { 0 } else { start };
                let typed = &self.text.line(at.line)[start..at.column];
                let keep = if key == C_U { 0 } else { without_last_word(typed) };
                self.text.edit(at.line, start + keep..at.column, b"");
                self.cursor.column = start + keep;
            }
            Key::Byte(key @ (C_T | C_D)) => {
                let before = self.len_of(at.line);
                self.shift(at.line, at.line, key == C_T, 1);
                let column = at.column + self.len_of(at.line);
                self.cursor.column = column.saturating_sub(before);
            }
            Key::Byte(C_V) => {
                if let Key::Byte(byte) = self.key()? {
                    self.type_bytes(&[byte]);
                }
            }
            Key::Byte(b'\t') if self.settings.expandtab => {
                let before = &self.text.line(at.line)[..at.column];
                let column = crate::characters::columns(before, self.settings.style());
                let tab = self.settings.tabstop;
                self.type_bytes(&vec![b' '; tab - column % tab]);
            }
            Key::Byte(byte) => self.type_bytes(&[byte]),
            Key::Delete => self.text.edit(at.line, at.column..self.after(at), b""),
            Key::Left => self.cursor.column = self.before(at),
            Key::Right => self.cursor.column = self.after(at),
            Key::Home => self.cursor.column = 0,
            Key::End => self.cursor.column = self.len_of(at.line),
            Key::Up | Key::Down => {
                let line = if key == Key::Up { at.line.saturating_sub(1) } else { at.line + 1 };
                let line = line.min(self.text.last());
                self.cursor = Position::new(line, at.column.min(self.len_of(line)));
            }
            _ => {}
        }
        if matches!(key, Key::Left | Key::Right | Key::Home | Key::End | Key::Up | Key::Down) {
            *floor = self.cursor;
        }
        Ok(())
    }

    fn type_bytes(&mut self, bytes: &[u8]) {
        self.text.edit(self.cursor.line, self.cursor.column..self.cursor.column, bytes);
        self.cursor.column += bytes.len();
    }

    fn erase_before(&mut self) {
        let at = self.cursor;
        if at.column > 0 {
            let start = self.before(at);
            self.text.edit(at.line, start..at.column, b"");
            self.cursor.column = start;
        } else if at.line > 0 {
            let end = Position::new(at.line - 1, self.len_of(at.line - 1));
            self.cut(end, at);
            self.cursor = end;
        }
    }

    /// `R`: types over what is there.
    fn overwrite(&mut self) -> Outcome {
        self.mode = Mode::Replace;
        let start = self.cursor;
        let mut old = self.text.line(start.line).to_vec();
        loop {
            let key = self.key()?;
            let at = self.cursor;
            match key {
                Key::Byte(ESCAPE | C_C) => break,
                Key::Byte(b'\r' | b'\n') => {
                    self.cursor = self.insert_bytes(at, b"\n");
                    old = self.text.line(self.cursor.line).to_vec();
                }
                // Taking back shows again what was there.
                Key::Byte(C_H | 0x7f) if at.column > 0 => {
                    let column = self.before(at);
                    let before = old.get(column..at.column).unwrap_or(&[]).to_vec();
                    if at.line == start.line && column >= start.column {
                        self.text.edit(at.line, column..at.column, &before);
                    }
                    self.cursor.column = column;
                }
                Key::Byte(byte) => {
                    // The later bytes of a character replace nothing more.
                    let goes_on = self.settings.utf8 && matches!(byte, 0x80..=0xbf);
                    let end = if goes_on { at.column } else { self.after(at) };
                    self.text.edit(at.line, at.column..end, &[byte]);
                    self.cursor.column += 1;
                }
                _ => {}
            }
        }
        self.end_insert();
        Ok(())
    }

    /// Reads a line at the bottom of the screen; the first character of the prompt is not in it.
    pub(super) fn type_line(&mut self, prompt: &[u8]) -> Outcome<Vec<u8>> {
        let mut line = prompt.to_vec();
        loop {
            self.typed = Some(line.clone());
            let key = self.key();
            self.typed = None;
            match key? {
                Key::Byte(b'\r' | b'\n') => return Ok(line.split_off(prompt.len())),
                Key::Byte(ESCAPE | C_C) => return super::editor::fail(""),
                Key::Byte(C_H | 0x7f) => {
                    line.truncate(crate::characters::before(&line, line.len(), self.settings.utf8));
                    if line.len() < prompt.len() {
                        return super::editor::fail("");
                    }
                }
                Key::Byte(C_U) => line.truncate(prompt.len()),
                Key::Byte(C_W) => {
                    let keep = without_last_word(&line[prompt.len()..]);
                    line.truncate(prompt.len() + keep);
                }
                Key::Byte(C_V) => {
                    if let Key::Byte(byte) = self.key()? {
                        line.push(byte);
                    }
                }
                Key::Byte(byte) => line.push(byte),
                _ => {}
            }
        }
    }
}

/// The length of a text without its trailing blanks and the word before them.
fn without_last_word(text: &[u8]) -> usize {
    let text = text.trim_ascii_end();
    text.iter().rposition(u8::is_ascii_whitespace).map_or(0, |at| at + 1)
}
