//! Configuration files named on the command line, and the local files that Butane embeds.

use std::fs;
use std::io::{Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Component, Path, PathBuf};

use anyhow::{Context, Result};
use isopod_command::{Flag, Parsed, text};
use isopod_ignition_config::{
    Config, Document, LocalFiles, MAX_CONFIG_BYTES, NoLocalFiles, Report, TreeEntry,
    decode_data_url, parse,
};

use crate::image::WRITABLE;
use crate::settings::{SETTINGS, Settings};
use crate::volumes::check_support;

pub(crate) const FILE_FLAGS: &[Flag] =
    &[text("files-dir", 'd', "Directory of the files that Butane's local keys name").named("DIR")];

/// Reads a file, or standard input for `-`. With `for_host`, it also reports the valid settings
/// that this host cannot honour.
pub(crate) fn inspect(
    file: &str,
    flags: &Parsed,
    for_host: bool,
) -> Result<(Option<Document>, Report)> {
    let input: Box<dyn Read> = match file {
        "-" => Box::new(std::io::stdin()),
        _ => Box::new(fs::File::open(file).with_context(|| format!("cannot open {file}"))?),
    };
    let mut text = Vec::new();
    input
        .take(MAX_CONFIG_BYTES as u64 + 1)
        .read_to_end(&mut text)
        .with_context(|| format!("cannot read {file}"))?;
    let (document, mut report) = match flags.text("files-dir").as_str() {
        "" => parse(&text, &NoLocalFiles),
        directory => parse(&text, &FilesDirectory(directory.into())),
    };
    if let Some(document) = document.as_ref().filter(|_| for_host) {
        report.entries.extend(check_support(document).entries);
        check_for_host(&document.config(), &mut report)?;
        report.locate(&text);
    }
    Ok((document.filter(|_| !report.has_errors()), report))
}

/// Reads a configuration, prints its diagnostics, and fails if it is invalid.
pub(crate) fn load(file: &str, flags: &Parsed, for_host: bool) -> Result<Document> {
    let (document, report) = inspect(file, flags, for_host)?;
    for entry in &report.entries {
        writeln!(std::io::stderr(), "{file}:{entry}")?;
    }
    document.with_context(|| format!("{file} is not valid"))
}

fn check_for_host(config: &Config, report: &mut Report) -> Result<()> {
    for (index, filesystem) in config.storage.filesystems.iter().enumerate() {
        if filesystem.format == "btrfs" {
            let message = "this host has mkfs.btrfs only with host build --package btrfs-progs";
            report.warning(format!("$.storage.filesystems.{index}.format"), message);
        }
    }
    for (path, node) in config.storage.nodes().filter(|(_, node)| node.path == SETTINGS) {
        if let Some(Ok(text)) = node.contents.source.as_deref().map(decode_data_url)
            && let Ok(text) = String::from_utf8(text)
            && let Err(error) = Settings::parse(&text)
        {
            report.error(format!("{path}.contents"), format!("{error:#}"));
        }
    }
    for (path, node) in config.storage.nodes() {
        if !WRITABLE.iter().any(|directory| Path::new(&node.path).starts_with(directory)) {
            let message = "the root is read-only: use /etc, /var, /home, /opt, /srv or /usr/local";
            report.warning(format!("{path}.path"), message);
        }
    }
    crate::lint::check(config, report)
}

struct FilesDirectory(PathBuf);

impl FilesDirectory {
    fn join(&self, path: &str) -> Result<PathBuf, String> {
        if Path::new(path).components().any(|component| component == Component::ParentDir) {
            return Err(format!("{path} leads out of --files-dir"));
        }
        Ok(self.0.join(path.trim_start_matches('/')))
    }
}

impl LocalFiles for FilesDirectory {
    fn read(&self, path: &str) -> Result<Vec<u8>, String> {
        let path = self.join(path)?;
        fs::read(&path).map_err(|error| format!("cannot read {}: {error}", path.display()))
    }

    fn walk(&self, path: &str) -> Result<Vec<(String, TreeEntry)>, String> {
        let top = self.join(path)?;
        let mut entries = Vec::new();
        walk(&top, "", &mut entries)
            .map_err(|error| format!("cannot read {}: {error}", top.display()))?;
        Ok(entries)
    }
}

fn walk(
    directory: &Path,
    name: &str,
    entries: &mut Vec<(String, TreeEntry)>,
) -> std::io::Result<()> {
    let mut children = fs::read_dir(directory)?.collect::<Result<Vec<_>, _>>()?;
    children.sort_by_key(fs::DirEntry::file_name);
    entries.push((name.into(), TreeEntry::Directory));
    for child in children {
        let path = child.path();
        let metadata = child.metadata()?;
        let name = format!("{name}/{}", child.file_name().display());
        if metadata.is_dir() {
            walk(&path, &name, entries)?;
        } else if metadata.is_symlink() {
            entries.push((name, TreeEntry::Link(fs::read_link(path)?.display().to_string())));
        } else if metadata.is_file() {
            let executable = metadata.permissions().mode() & 0o111 != 0;
            entries.push((name, TreeEntry::File { contents: fs::read(path)?, executable }));
        } else {
            return Err(std::io::Error::other(format!("{name} is not a file, directory or link")));
        }
    }
    Ok(())
}
