//! Reads a checkout's files as a checkout on Linux would have them.
//!
//! Git may write other line endings on Windows, and its file systems lack execute bits and symbolic
//! links. Git's index has all three as they were committed.

use std::collections::BTreeMap;
use std::fs::{self, Metadata};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use isopod_app_api::upload::{Entry, FILE_BYTES_MAX};
use isopod_base::Digest;
use isopod_compose::join_path;

use crate::git;

const EXECUTABLE_MODE: &str = "100755";
const LINK_MODE: &str = "120000";

/// The differences between a checkout's files and their commit that its machine has caused.
#[derive(Default)]
pub(crate) struct Conversions {
    /// Whether the file system's execute bits mean nothing.
    lacks_modes: bool,
    tracked: BTreeMap<PathBuf, Tracked>,
}

/// A file of Git's index.
struct Tracked {
    mode: String,
    /// Whether Git has given it CRLF in place of LF, and no attribute asks for that everywhere.
    is_converted: bool,
}

impl Conversions {
    /// Asks the repository that a directory lies in. Without one there are none.
    pub(crate) fn of(directory: &Path) -> Result<Self> {
        let query = ["config", "--get-regexp", "^core.(autocrlf|eol|filemode|symlinks)$"];
        let settings = git::ask(directory, &query)?.unwrap_or_default();
        let has = |setting: &str| settings.lines().any(|line| line.eq_ignore_ascii_case(setting));

        let lacks_modes = cfg!(windows) || has("core.filemode false");
        // Listing the line endings reads every file of the repository.
        let may_differ = lacks_modes
            || ["core.autocrlf true", "core.eol crlf", "core.symlinks false"].into_iter().any(has);
        let query = ["ls-files", "-z", "-s", "--eol", ":/"];
        let listing = if may_differ { git::ask(directory, &query)? } else { None };
        let listing = listing.unwrap_or_default();

        let entries = listing.split_terminator('\0').filter_map(parse_index_line);
        let tracked =
            entries.map(|(path, tracked)| (join_path(directory, path), tracked)).collect();
        Ok(Self { lacks_modes, tracked })
    }

    /// Returns a path's entry in a manifest, and the size of its content.
    pub(crate) fn describe(&self, path: &Path, metadata: &Metadata) -> Result<(Entry, u64)> {
        if metadata.is_dir() {
            return Ok((Entry::Directory, 0));
        }
        if metadata.is_symlink() {
            let target = fs::read_link(path).with_context(|| format!("read {}", path.display()))?;
            let target = target.to_str().with_context(|| not_utf8(path))?;
            return Ok((Entry::Link(target.replace(std::path::MAIN_SEPARATOR, "/")), 0));
        }
        if !metadata.is_file() {
            bail!("{} is a socket, a pipe or a device: list it in .dockerignore", path.display());
        }
        ensure!(
            metadata.len() <= FILE_BYTES_MAX,
            "{} is over {} GiB: list it in .dockerignore",
            path.display(),
            FILE_BYTES_MAX >> 30
        );

        let bytes = self.read(path)?;
        let mode = self.tracked.get(path).map(|it| it.mode.as_str());
        // Without symbolic links, Git writes the target into a file.
        if mode == Some(LINK_MODE) && !path.is_symlink() {
            return Ok((Entry::Link(String::from_utf8(bytes).with_context(|| not_utf8(path))?), 0));
        }

        let is_executable = match mode {
            _ if !self.lacks_modes => has_execute_bit(metadata),
            Some(mode) => mode == EXECUTABLE_MODE,
            None => bytes.starts_with(b"#!"),
        };
        let digest = Digest::sha256(&bytes).hex().to_owned();
        let entry = if is_executable { Entry::Executable(digest) } else { Entry::File(digest) };
        Ok((entry, bytes.len() as u64))
    }

    /// Returns the content of a file.
    pub(crate) fn read(&self, path: &Path) -> Result<Vec<u8>> {
        let bytes = fs::read(path).with_context(|| format!("read {}", path.display()))?;
        if !self.tracked.get(path).is_some_and(|it| it.is_converted) {
            return Ok(bytes);
        }
        let is_kept = |index: &usize| !bytes[*index..].starts_with(b"\r\n");
        Ok((0..bytes.len()).filter(is_kept).map(|index| bytes[index]).collect())
    }
}

pub(crate) fn not_utf8(path: &Path) -> String {
    format!(
        "{} has a name that is not UTF-8: rename it, or list it in .dockerignore",
        path.display()
    )
}

/// Reads `MODE ID STAGE<tab>i/EOL w/EOL attr/ATTRIBUTES<tab>PATH`.
fn parse_index_line(line: &str) -> Option<(&str, Tracked)> {
    let (stage, rest) = line.split_once('\t')?;
    let (endings, path) = rest.split_once('\t')?;
    let has = |word: &str| endings.split_whitespace().any(|it| it == word);

    let mode = stage.split(' ').next()?.to_owned();
    let is_converted = has("i/lf") && (has("w/crlf") || has("w/mixed")) && !has("eol=crlf");
    Some((path, Tracked { mode, is_converted }))
}

#[cfg(unix)]
fn has_execute_bit(metadata: &Metadata) -> bool {
    std::os::unix::fs::MetadataExt::mode(metadata) & 0o100 != 0
}

#[cfg(not(unix))]
fn has_execute_bit(_: &Metadata) -> bool {
    false
}
