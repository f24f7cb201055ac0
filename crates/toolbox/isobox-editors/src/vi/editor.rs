//! The editor: a function of keys and of a text. What it needs of the world it asks for through
//! [`Outside`], so that a script of keys tests all of it.
//!
//! A command reads the keys that it needs while it runs. Where a key is missing or makes no sense
//! it ends with a [`Stop`].

use std::collections::VecDeque;

use super::registers::Registers;
use super::search::Pattern;
use super::settings::Settings;
use super::text::{Position, Text};
use super::view::View;
use crate::keyboard::Key;

/// The world around the editor. Errors are what is shown to the person.
pub(super) trait Outside {
    /// Rows and columns to show text in.
    fn size(&self) -> (usize, usize);
    /// Whether a key waits: then nothing needs to be shown before it is read.
    fn is_ready(&self) -> bool;
    fn show(&mut self, view: View);
    /// The next key; nothing if there will be none.
    fn key(&mut self) -> Option<Key>;
    /// A file's content; nothing if there is no such file.
    fn read(&mut self, name: &[u8]) -> Result<Option<Vec<u8>>, String>;
    fn write(&mut self, name: &[u8], bytes: &[u8], append: bool) -> Result<(), String>;
    fn exists(&mut self, name: &[u8]) -> bool;
    /// Runs a command on the terminal and waits until the person goes on.
    fn run(&mut self, command: &[u8]) -> Result<(), String>;
    /// Returns a command's output for `input`.
    fn filter(&mut self, command: &[u8], input: &[u8]) -> Result<Vec<u8>, String>;
    /// Stops, as control-Z does elsewhere.
    fn suspend(&mut self);
}

/// The reason that a command ended early.
#[derive(Debug)]
pub(super) enum Stop {
    /// It cannot be done; why, or nothing where a person sees that.
    Fail(String),
    /// The editor ends.
    Quit,
}

pub(super) type Outcome<T = ()> = Result<T, Stop>;

pub(super) fn fail<T>(why: impl Into<String>) -> Outcome<T> {
    Err(Stop::Fail(why.into()))
}

/// The editing mode, as the screen shows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Command,
    Insert,
    Replace,
}

pub(super) struct Editor<'o> {
    pub(super) outside: &'o mut dyn Outside,
    pub(super) text: Text,
    pub(super) cursor: Position,
    /// The column that `j` and `k` try to keep.
    pub(super) wish: usize,
    pub(super) mode: Mode,
    pub(super) settings: Settings,
    pub(super) registers: Registers,
    /// The register that was named in front of a command.
    pub(super) register: Option<u8>,
    pub(super) pattern: Option<Pattern>,
    /// The last `f`, `t`, `F` or `T`, and its character.
    pub(super) find: Option<(u8, Vec<u8>)>,
    /// Keys that are to be read before those of the person.
    pub(super) pending: VecDeque<Key>,
    /// Keys that the running command has read.
    pub(super) taken: Vec<Key>,
    /// The command that `.` repeats.
    pub(super) last_change: Vec<Key>,
    /// Whether the running command is one that `.` repeats.
    pub(super) repeatable: bool,
    /// The count of `.`, in place of the one that the repeated command had.
    pub(super) new_count: Option<usize>,
    pub(super) files: Vec<Vec<u8>>,
    pub(super) file: usize,
    pub(super) name: Option<Vec<u8>>,
    pub(super) other_name: Option<Vec<u8>>,
    /// A message in place of the status line, until the next key.
    pub(super) message: Option<String>,
    /// A command line that is being typed.
    pub(super) typed: Option<Vec<u8>>,
    pub(super) shell_command: Vec<u8>,
    /// The last substitution without its expression, as `sed` reads it.
    pub(super) substitution: Option<Vec<u8>>,
    /// The first line and column that are shown.
    pub(super) top: usize,
    pub(super) left: usize,
    pub(super) rows: usize,
    pub(super) depth: usize,
}

impl<'o> Editor<'o> {
    pub(super) fn new(outside: &'o mut dyn Outside, files: Vec<Vec<u8>>, utf8: bool) -> Self {
        let rows = outside.size().0 - 1;
        let settings = Settings::new(utf8);
        let mut text = Text::default();
        text.load(b"");
        Self {
            outside,
            text,
            cursor: Position::default(),
            wish: 0,
            mode: Mode::Command,
            settings,
            registers: Registers::default(),
            register: None,
            pattern: None,
            find: None,
            pending: VecDeque::new(),
            taken: Vec::new(),
            last_change: Vec::new(),
            repeatable: false,
            new_count: None,
            files,
            file: 0,
            name: None,
            other_name: None,
            message: None,
            typed: None,
            shell_command: Vec::new(),
            substitution: None,
            top: 0,
            left: 0,
            rows,
            depth: 0,
        }
    }

    /// Edits until the person ends it or there are no more keys.
    pub(super) fn run(&mut self) {
        loop {
            self.taken.clear();
            (self.register, self.repeatable) = (None, false);
            self.text.begin(self.cursor);
            let outcome = self.command();
            self.mode = Mode::Command;
            self.settle();
            match outcome {
                Ok(()) if self.repeatable => {
                    self.last_change.clone_from(&self.taken);
                }
                Ok(()) => {}
                Err(Stop::Quit) => return,
                Err(Stop::Fail(why)) => {
                    self.pending.clear();
                    self.new_count = None;
                    if !why.is_empty() {
                        self.message = Some(why);
                    }
                }
            }
        }
    }

    /// The next key, after the text was shown if a person is waited for.
    pub(super) fn key(&mut self) -> Outcome<Key> {
        let key = match self.pending.pop_front() {
            Some(key) => key,
            None => loop {
                if !self.outside.is_ready() {
                    let view = self.view();
                    self.outside.show(view);
                }
                match self.outside.key() {
                    None => return Err(Stop::Quit),
                    Some(Key::Resized) => {}
                    Some(key) => break key,
                }
            },
        };
        self.taken.push(key);
        Ok(key)
    }

    /// A whole character, which may take several keys.
    pub(super) fn character(&mut self) -> Outcome<Vec<u8>> {
        let first = self.key()?;
        self.character_from(first)
    }

    pub(super) fn character_from(&mut self, first: Key) -> Outcome<Vec<u8>> {
        let mut bytes = match first {
            Key::Byte(0x1b) => return fail(""),
            Key::Byte(0x16) => match self.key()? {
                Key::Byte(byte) => vec![byte],
                _ => return fail(""),
            },
            Key::Byte(byte) => vec![byte],
            _ => return fail(""),
        };
        let more = match bytes[0] {
            0xc2..=0xdf => 1,
            0xe0..=0xef => 2,
            0xf0..=0xf4 => 3,
            _ => 0,
        };
        for _ in 0..if self.settings.utf8 { more } else { 0 } {
            if let Key::Byte(byte) = self.key()? {
                bytes.push(byte);
            }
        }
        Ok(bytes)
    }

    /// Keeps the cursor on a character.
    fn settle(&mut self) {
        let line = self.cursor.line.min(self.text.last());
        let text = self.text.line(line);
        let last = crate::characters::before(text, text.len(), self.settings.utf8);
        self.cursor = Position::new(line, self.cursor.column.min(last));
    }

    /// Puts the cursor on the first character of a line that is not blank.
    pub(super) fn go_to_line(&mut self, line: usize) {
        let line = line.min(self.text.last());
        self.cursor = Position::new(line, self.indent(line));
        self.wish_here();
    }

    /// The number of leading blanks in a line.
    pub(super) fn indent(&self, line: usize) -> usize {
        self.text.line(line).iter().take_while(|byte| matches!(byte, b' ' | b'\t')).count()
    }

    pub(super) fn wish_here(&mut self) {
        let before = &self.text.line(self.cursor.line)[..self.cursor.column];
        self.wish = crate::characters::columns(before, self.settings.style());
    }

    pub(super) fn len_of(&self, line: usize) -> usize {
        self.text.line(line).len()
    }

    /// The place of the character behind this one, on its line.
    pub(super) fn after(&self, at: Position) -> usize {
        let text = self.text.line(at.line);
        at.column + crate::characters::length(text, at.column, self.settings.utf8)
    }

    /// The place of the character in front of this one, on its line.
    pub(super) fn before(&self, at: Position) -> usize {
        crate::characters::before(self.text.line(at.line), at.column, self.settings.utf8)
    }
}
