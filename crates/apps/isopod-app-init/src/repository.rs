//! Reads a directory that others may have written: a repository or a catalogue of templates.
//!
//! It follows no symbolic link, so no file from outside the directory can end up in a project.

use std::collections::VecDeque;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

/// Directories with installed packages or the output of a build.
const SKIPPED: [&str; 7] =
    [".git", ".venv", "venv", "node_modules", "target", "__pycache__", ".next"];
/// Of this directory, only the files at its top say anything about the project.
const VENDORED: &str = "vendor";
/// Deep enough for the packages of Java.
const DEPTH_MAX: usize = 8;
/// The listing ends with the directory that exceeds this. Files near the top come first.
const FILES_MAX: usize = 20_000;
const FILE_BYTES_MAX: u64 = 16 << 20;

/// The regular files of a directory.
pub(crate) struct Repository {
    root: PathBuf,
    /// Relative paths with `/` between their parts, ordered by depth and then by name.
    pub(crate) files: Vec<String>,
}

impl Repository {
    pub(crate) fn open(root: &Path) -> Result<Self> {
        let mut repository = Self { root: root.join("."), files: Vec::new() };
        let mut queue = VecDeque::from([String::new()]);
        while let Some(prefix) = queue.pop_front().filter(|_| repository.files.len() < FILES_MAX) {
            let path = repository.root.join(&prefix);
            let entries = match list(&path) {
                // A container's data directory often belongs to another account, and has no source.
                Err(error)
                    if error.kind() == std::io::ErrorKind::PermissionDenied
                        && !prefix.is_empty() =>
                {
                    continue;
                }
                listed => listed.with_context(|| format!("cannot list {}", path.display()))?,
            };

            let may_descend =
                prefix.matches('/').count() < DEPTH_MAX && prefix.trim_end_matches('/') != VENDORED;
            for (name, kind) in entries {
                if kind.is_file() {
                    repository.files.push(format!("{prefix}{name}"));
                } else if kind.is_dir() && may_descend && !SKIPPED.contains(&name.as_str()) {
                    queue.push_back(format!("{prefix}{name}/"));
                }
            }
        }
        Ok(repository)
    }

    pub(crate) fn has(&self, path: &str) -> bool {
        self.files.iter().any(|file| file == path)
    }

    pub(crate) fn size_bytes(&self, path: &str) -> Result<u64> {
        Ok(self.root.join(path).metadata().with_context(|| cannot_read(path))?.len())
    }

    /// Returns the text of a file, if that is in the listing.
    pub(crate) fn text(&self, path: &str) -> Result<Option<String>> {
        if !self.has(path) {
            return Ok(None);
        }
        let size_bytes = self.size_bytes(path)?;
        ensure!(size_bytes <= FILE_BYTES_MAX, "{path} is over {} MiB", FILE_BYTES_MAX >> 20);

        // Old source files may be in Latin-1, which changes none of the words that are searched for.
        let bytes = fs::read(self.root.join(path)).with_context(|| cannot_read(path))?;
        let text = isopod_base::text::decode(&bytes).unwrap_or(String::from_utf8_lossy(&bytes));
        Ok(Some(text.replace("\r\n", "\n")))
    }

    /// Returns a JSON or TOML file's document. A missing file's is null.
    pub(crate) fn document(&self, path: &str) -> Result<Value> {
        let Some(text) = self.text(path)? else { return Ok(Value::Null) };
        if path.ends_with(".json") || path == "composer.lock" {
            return serde_json::from_str(&text).with_context(|| format!("{path}: invalid JSON"));
        }
        let document = text.parse::<toml_edit::DocumentMut>();
        Ok(from_item(document.with_context(|| path.to_owned())?.as_item()))
    }
}

fn cannot_read(path: &str) -> String {
    format!("cannot read {path}")
}

fn list(directory: &Path) -> std::io::Result<Vec<(String, fs::FileType)>> {
    let mut entries = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        // No rule and no template has a name that is not UTF-8.
        if let Ok(name) = entry.file_name().into_string() {
            entries.push((name, entry.file_type()?));
        }
    }
    entries.sort_by(|left, right| left.0.cmp(&right.0));
    Ok(entries)
}

fn from_item(item: &toml_edit::Item) -> Value {
    let table = |table: &toml_edit::Table| -> Value {
        table.iter().map(|(key, item)| (key, from_item(item))).collect()
    };
    match item {
        toml_edit::Item::None => Value::Null,
        toml_edit::Item::Value(value) => from_value(value),
        toml_edit::Item::Table(fields) => table(fields),
        toml_edit::Item::ArrayOfTables(tables) => tables.iter().map(table).collect(),
    }
}

fn from_value(value: &toml_edit::Value) -> Value {
    use toml_edit::Value as Toml;

    match value {
        Toml::String(text) => text.value().as_str().into(),
        Toml::Integer(number) => (*number.value()).into(),
        Toml::Float(number) => (*number.value()).into(),
        Toml::Boolean(switch) => (*switch.value()).into(),
        Toml::Datetime(time) => time.value().to_string().into(),
        Toml::Array(items) => items.iter().map(from_value).collect(),
        Toml::InlineTable(fields) => fields.iter().map(|(key, it)| (key, from_value(it))).collect(),
    }
}

/// Returns a string without quotes, and any other value as JSON.
pub(crate) fn text_of(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}
