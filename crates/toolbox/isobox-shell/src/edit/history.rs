//! Lines typed before.

use std::fs::{File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::OpenOptionsExt;

use crate::expand::path;

/// The maximum number of lines kept.
const MAX_LINES: usize = 1000;
/// The most that is read of a history file, from its end. Several shells may append to the file at
/// once, so none of them rewrites it.
const MAX_BYTES: u64 = 4 << 20;

/// Lines typed before, the oldest first.
#[derive(Debug, Default)]
pub(crate) struct History {
    lines: Vec<Vec<u8>>,
    file: Option<Vec<u8>>,
    /// The number of lines already in the file.
    saved: usize,
}

impl History {
    /// All lines.
    #[must_use]
    pub(crate) fn lines(&self) -> &[Vec<u8>] {
        &self.lines
    }

    /// Reads the lines of earlier shells; new ones go to the same file.
    pub(crate) fn load(&mut self, file: Option<Vec<u8>>) {
        let Some(name) = file.filter(|name| !name.is_empty()) else { return };
        // A new user has no such file.
        if let Ok(text) = read_last_lines(&name) {
            self.lines = text
                .split(|&byte| byte == b'\n')
                .filter(|line| !line.is_empty())
                .map(<[u8]>::to_vec)
                .collect();
            let excess = self.lines.len().saturating_sub(MAX_LINES);
            self.lines.drain(..excess);
        }
        self.saved = self.lines.len();
        self.file = Some(name);
    }

    /// Adds a line, unless it is the same as the last or begins with a blank.
    pub(crate) fn add(&mut self, line: &[u8]) {
        if line.trim_ascii().is_empty()
            || line.first() == Some(&b' ')
            || self.lines.last().is_some_and(|last| last == line)
        {
            return;
        }
        self.lines.push(line.to_vec());
        if self.lines.len() > MAX_LINES {
            self.lines.remove(0);
            self.saved = self.saved.saturating_sub(1);
        }
        self.save();
    }

    /// Appends new lines to the file.
    pub(crate) fn save(&mut self) {
        let Some(name) = &self.file else { return };
        if self.saved == self.lines.len() {
            return;
        }
        let mut text = Vec::new();
        for line in &self.lines[self.saved..] {
            text.extend_from_slice(line);
            text.push(b'\n');
        }
        // A history that cannot be written is no reason to disturb anybody.
        if let Ok(mut file) =
            OpenOptions::new().append(true).create(true).mode(0o600).open(path(name))
        {
            // Losing the history must not change the shell's exit status.
            file.write_all(&text).ok();
        }
        self.saved = self.lines.len();
    }

    /// The last line before `before` that holds `text`.
    pub(super) fn search(&self, text: &[u8], before: usize) -> Option<usize> {
        if text.is_empty() {
            return None;
        }
        (0..before.min(self.lines.len()))
            .rev()
            .find(|&index| memchr::memmem::find(&self.lines[index], text).is_some())
    }
}

/// Reads the whole lines within a file's last [`MAX_BYTES`].
fn read_last_lines(name: &[u8]) -> io::Result<Vec<u8>> {
    let mut file = File::open(path(name))?;
    let start = file.metadata()?.len().saturating_sub(MAX_BYTES);
    file.seek(SeekFrom::Start(start))?;

    let mut text = Vec::new();
    file.take(MAX_BYTES).read_to_end(&mut text)?;
    if start > 0 {
        text.drain(..memchr::memchr(b'\n', &text).unwrap_or(text.len()));
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_file_gives_its_last_lines() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("history");
        std::fs::write(&file, "x".repeat(5 << 20) + "\nlast\n").unwrap();

        let mut history = History::default();
        history.load(Some(file.into_os_string().into_encoded_bytes()));
        assert_eq!(history.lines(), [b"last".to_vec()]);
    }

    #[test]
    fn lines_are_kept_in_a_file() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("history").into_os_string().into_encoded_bytes();
        let mut history = History::default();
        history.load(Some(file.clone()));
        for line in [&b"one"[..], b"two", b"two", b" secret", b""] {
            history.add(line);
        }
        let mut again = History::default();
        again.load(Some(file));
        assert_eq!(again.lines(), [b"one".to_vec(), b"two".to_vec()]);
        assert_eq!(again.search(b"n", 2), Some(0));
        assert_eq!(again.search(b"x", 2), None);
    }
}
