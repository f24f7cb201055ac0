//! The text that is edited.
//!
//! All bytes that were ever read or typed lie in one store that only grows. A line is a place in
//! it, so that registers and what `u` goes back to cost nothing but places, and a large file is
//! not copied when one of its lines changes.

use std::ops::Range;

/// A place in the store: a line without its end, or a part of one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Piece {
    start: usize,
    /// In its highest bit whether a command is still to be carried out on the line.
    length: usize,
}

const TAG: usize = 1 << (usize::BITS - 1);

impl Piece {
    const fn len(self) -> usize {
        self.length & !TAG
    }
}

/// A character's place: its line, counted from 0, and the byte in it that it starts at.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(super) struct Position {
    pub(super) line: usize,
    pub(super) column: usize,
}

impl Position {
    pub(super) const fn new(line: usize, column: usize) -> Self {
        Self { line, column }
    }
}

/// Lines that were exchanged for others.
#[derive(Debug)]
struct Change {
    at: usize,
    old: Vec<Piece>,
    new: usize,
}

/// The changes of one command.
#[derive(Debug)]
struct Step {
    changes: Vec<Change>,
    cursor: Position,
}

#[derive(Debug, Default)]
pub(super) struct Text {
    store: Vec<u8>,
    /// At least one, once a text was loaded.
    lines: Vec<Piece>,
    /// There is no line at all, not even an empty one: the one that is shown is not saved.
    void: bool,
    marks: [Option<Position>; 27],
    undo: Vec<Step>,
    redo: Vec<Step>,
    /// The number of undo steps that make up the saved text.
    saved: Option<usize>,
    /// The next change begins a step, for which the cursor was here.
    begins: Option<Position>,
    /// A piece at the store's end that only the current step knows may be changed in place.
    fresh: usize,
}

impl Text {
    /// Starts with another text; what registers hold stays.
    pub(super) fn load(&mut self, bytes: &[u8]) {
        let from = self.store.len();
        self.store.extend_from_slice(bytes);
        self.lines = self.split(from);
        self.add_void();
        self.marks = Default::default();
        self.undo.clear();
        self.redo.clear();
        self.saved = Some(0);
        self.fresh = usize::MAX;
    }

    /// The lines of what the store holds from there on.
    fn split(&self, from: usize) -> Vec<Piece> {
        let mut lines = Vec::new();
        let mut start = from;
        for end in memchr::memchr_iter(b'\n', &self.store[from..]) {
            lines.push(Piece { start, length: from + end - start });
            start = from + end + 1;
        }
        if start < self.store.len() {
            lines.push(Piece { start, length: self.store.len() - start });
        }
        lines
    }

    /// The whole text as it is saved.
    pub(super) fn bytes(&self, lines: Range<usize>) -> Vec<u8> {
        if self.void {
            return Vec::new();
        }
        let lines = &self.lines[lines];
        let length = lines.iter().map(|line| line.len() + 1).sum();
        let mut bytes = Vec::with_capacity(length);
        for line in lines {
            bytes.extend_from_slice(self.piece(*line));
            bytes.push(b'\n');
        }
        bytes
    }

    pub(super) fn len(&self) -> usize {
        self.lines.len()
    }

    pub(super) fn last(&self) -> usize {
        self.lines.len() - 1
    }

    pub(super) fn line(&self, line: usize) -> &[u8] {
        self.lines.get(line).map_or(&[], |line| self.piece(*line))
    }

    pub(super) fn piece(&self, piece: Piece) -> &[u8] {
        &self.store[piece.start..piece.start + piece.len()]
    }

    /// Puts bytes into the store, without their newlines.
    pub(super) fn keep(&mut self, bytes: &[u8]) -> Vec<Piece> {
        let from = self.store.len();
        self.store.extend_from_slice(bytes);
        self.fresh = usize::MAX;
        self.split(from)
    }

    /// A part of a line, as a piece that stays what it is.
    pub(super) fn part(&mut self, line: usize, columns: Range<usize>) -> Piece {
        self.fresh = usize::MAX;
        let whole = self.lines[line];
        let end = columns.end.min(whole.len());
        let start = columns.start.min(end);
        Piece { start: whole.start + start, length: end - start }
    }

    /// The pieces between two places, the line of the second one cut off before its column.
    pub(super) fn between(&mut self, from: Position, to: Position) -> Vec<Piece> {
        if from.line == to.line {
            return vec![self.part(from.line, from.column..to.column)];
        }
        let mut pieces = vec![self.part(from.line, from.column..usize::MAX)];
        pieces.extend_from_slice(&self.lines[from.line + 1..to.line]);
        pieces.push(self.part(to.line, 0..to.column));
        pieces
    }

    /// Starts an undo step. Undoing it returns the cursor to this position.
    pub(super) fn begin(&mut self, cursor: Position) {
        self.begins = Some(cursor);
        self.fresh = usize::MAX;
    }

    /// Exchanges lines for others.
    pub(super) fn replace(&mut self, lines: Range<usize>, new: Vec<Piece>) {
        let count = new.len();
        self.move_marks(&lines, count);
        let lines = if self.drop_void() { 0..0 } else { lines };
        let at = lines.start;
        let old: Vec<Piece> = self.lines.splice(lines, new).collect();
        self.add_void();
        self.redo.clear();
        let cursor = self.begins.take();
        if let Some(cursor) = cursor {
            if self.saved.is_some_and(|saved| saved > self.undo.len()) {
                self.saved = None;
            }
            self.undo.push(Step { changes: Vec::new(), cursor });
        }
        let Some(step) = self.undo.last_mut() else { return };
        // Typing changes the same line over and over.
        if let Some(last) = step.changes.last_mut()
            && (last.at, last.new, old.len(), count) == (at, 1, 1, 1)
        {
            return;
        }
        step.changes.push(Change { at, old, new: count });
    }

    /// Takes away the line that stands for none; whether it was there.
    fn drop_void(&mut self) -> bool {
        if self.void {
            self.lines.clear();
        }
        self.void
    }

    fn add_void(&mut self) {
        self.void = self.lines.is_empty();
        if self.void {
            self.lines.push(Piece::default());
        }
    }

    /// Marks stay with their lines; those of lines that go away go too.
    fn move_marks(&mut self, lines: &Range<usize>, new: usize) {
        for mark in &mut self.marks {
            if let Some(position) = mark {
                if position.line >= lines.end {
                    position.line = position.line - lines.len() + new;
                } else if position.line >= lines.start + new {
                    *mark = None;
                }
            }
        }
    }

    /// Exchanges a part of a line for other bytes, among them no newline.
    pub(super) fn edit(&mut self, line: usize, columns: Range<usize>, new: &[u8]) {
        let old = self.lines[line];
        let length = old.len();
        let columns = columns.start.min(length)..columns.end.min(length);
        if old.start == self.fresh && self.begins.is_none() {
            let from = self.fresh;
            self.store.splice(from + columns.start..from + columns.end, new.iter().copied());
            self.lines[line].length = self.store.len() - from;
            return;
        }
        let start = self.store.len();
        self.store.extend_from_within(old.start..old.start + columns.start);
        self.store.extend_from_slice(new);
        self.store.extend_from_within(old.start + columns.end..old.start + length);
        let length = self.store.len() - start;
        self.replace(line..line + 1, vec![Piece { start, length }]);
        self.fresh = start;
    }

    /// Takes back the last step, or the last that was taken back; returns the cursor's place.
    pub(super) fn step_back(&mut self, redo: bool) -> Option<Position> {
        let step = if redo { self.redo.pop() } else { self.undo.pop() }?;
        let mut reverse = Vec::with_capacity(step.changes.len());
        let mut first = usize::MAX;
        self.drop_void();
        for change in step.changes.into_iter().rev() {
            let lines = change.at..change.at + change.new;
            let new = change.old.len();
            self.move_marks(&lines, new);
            let old = self.lines.splice(lines, change.old).collect();
            first = first.min(change.at);
            reverse.push(Change { at: change.at, old, new });
        }
        self.add_void();
        let cursor = if redo { Position::new(first, 0) } else { step.cursor };
        let other = if redo { &mut self.undo } else { &mut self.redo };
        other.push(Step { changes: reverse, cursor: step.cursor });
        (self.begins, self.fresh) = (None, usize::MAX);
        Some(Position::new(cursor.line.min(self.last()), cursor.column))
    }

    /// Notes lines for [`Text::next_tagged`], whatever happens to others until then.
    pub(super) fn tag(&mut self, lines: &[usize]) {
        for line in &mut self.lines {
            line.length &= !TAG;
        }
        for &line in lines {
            self.lines[line].length |= TAG;
        }
    }

    /// The next noted line from there on, or else from the start; it is noted no more.
    pub(super) fn next_tagged(&mut self, from: usize) -> Option<usize> {
        let is_tagged = |line: &usize| self.lines[*line].length & TAG != 0;
        let from = from.min(self.lines.len());
        let found =
            (from..self.lines.len()).find(is_tagged).or_else(|| (0..from).find(is_tagged))?;
        self.lines[found].length &= !TAG;
        Some(found)
    }

    pub(super) fn modified(&self) -> bool {
        self.saved != Some(self.undo.len())
    }

    pub(super) fn set_saved(&mut self) {
        self.saved = Some(self.undo.len());
    }

    /// `a` to `z`, and `'` for where the cursor was before it went far.
    pub(super) fn set_mark(&mut self, name: u8, position: Position) -> bool {
        match mark_index(name) {
            Some(index) => self.marks[index] = Some(position),
            None => return false,
        }
        true
    }

    pub(super) fn mark(&self, name: u8) -> Option<Position> {
        self.marks[mark_index(name)?]
    }
}

fn mark_index(name: u8) -> Option<usize> {
    match name {
        b'a'..=b'z' => Some(usize::from(name - b'a')),
        b'\'' | b'`' => Some(26),
        _ => None,
    }
}
