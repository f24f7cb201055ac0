//! A log file that is rotated by size: `NAME`, then `NAME.1`, `NAME.2` and so on, oldest last.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// Limits on a log file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rotation {
    /// The size at which a new file is begun.
    pub max_bytes: u64,
    /// The number of old files that are kept; `None` keeps all.
    pub max_backups: Option<u32>,
}

pub(super) struct LogFile {
    path: PathBuf,
    file: File,
    size_bytes: u64,
    rotation: Option<Rotation>,
}

impl LogFile {
    pub(super) fn open(path: &Path, rotation: Option<Rotation>) -> io::Result<Self> {
        let file = File::options().create(true).append(true).mode(0o640).open(path)?;
        Ok(Self { path: path.to_owned(), size_bytes: file.metadata()?.len(), file, rotation })
    }

    /// Number 0 is the current file.
    fn numbered(&self, number: u32) -> PathBuf {
        let mut name = self.path.clone().into_os_string();
        if number > 0 {
            name.push(format!(".{number}"));
        }
        name.into()
    }

    fn rotate(&mut self, rotation: Rotation) -> io::Result<()> {
        let limit = rotation.max_backups.unwrap_or(u32::MAX).max(1);
        let last = (1..limit).find(|number| !self.numbered(*number).exists()).unwrap_or(limit);
        for number in (1..=last).rev() {
            fs::rename(self.numbered(number - 1), self.numbered(number))?;
        }
        *self = Self::open(&self.path, self.rotation)?;
        Ok(())
    }
}

impl Write for LogFile {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let grown = self.size_bytes + line.len() as u64;
        if let Some(rotation) =
            self.rotation.filter(|limits| self.size_bytes > 0 && grown > limits.max_bytes)
        {
            // A file that cannot be rotated is better than lost lines.
            let _ = self.rotate(rotation);
        }
        let written = self.file.write(line)?;
        self.size_bytes += written as u64;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_as_many_old_files_as_asked() {
        for (max_backups, expected) in [(Some(2), "g|ef|cd"), (None, "g|ef|cd|ab")] {
            let directory = tempfile::tempdir().unwrap();
            let rotation = Some(Rotation { max_bytes: 2, max_backups });
            let mut file = LogFile::open(&directory.path().join("log"), rotation).unwrap();
            b"abcdefg".chunks(1).for_each(|line| file.write_all(line).unwrap());
            let found: Vec<_> =
                (0..9).map_while(|n| fs::read_to_string(file.numbered(n)).ok()).collect();
            assert_eq!(found.join("|"), expected);
        }
    }
}
