//! apk-tools' database: `installed`, `triggers` and `scripts.tar`.

use std::collections::HashMap;
use std::io::{self, Read, Write};

use isopod_base::hex;
use isopod_tar::{Entry, Kind, Limits, Reader, Writer};

use crate::{Checksum, Control, Error, Script, Text, records};

/// The mode that the database implies for a directory.
const DIRECTORY_MODE: u32 = 0o755;
/// The mode that the database implies for a file.
const FILE_MODE: u32 = 0o644;

/// An installed package.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Installed {
    /// Metadata, scripts and triggers.
    pub control: Control,
    /// The tag of the repository that it came from, or empty.
    pub tag: String,
    /// Parts of the installation that failed.
    pub broken: Broken,
    /// The directories, with the files that the package owns.
    pub directories: Vec<Directory>,
}

/// Parts of an installation that failed, and that `apk fix` repeats.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Broken {
    /// A file could not be installed.
    pub files: bool,
    /// A script failed.
    pub scripts: bool,
    /// An extended attribute could not be set.
    pub xattrs: bool,
}

/// A directory of an installed package.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Directory {
    /// The path below the root; empty for the root.
    pub path: Vec<u8>,
    /// Owner and mode.
    pub acl: Acl,
    /// The files in it.
    pub files: Vec<File>,
}

/// A file of an installed package.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct File {
    /// The name in its directory.
    pub name: Vec<u8>,
    /// Owner and mode.
    pub acl: Acl,
    /// The first 160 bits of its checksum.
    pub checksum: Checksum,
}

/// Owner, mode and extended attributes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Acl {
    /// The user id.
    pub uid: u32,
    /// The group id.
    pub gid: u32,
    /// The permission bits.
    pub mode: u32,
    /// The checksum of the extended attributes.
    pub xattrs: Checksum,
}

impl Broken {
    /// Parses the letters of an `f:` line.
    #[must_use]
    pub fn parse(letters: &[u8]) -> Self {
        let has = |letter| letters.contains(&letter);
        Self { files: has(b'f'), scripts: has(b's'), xattrs: has(b'x') }
    }

    /// Returns the letters of an `f:` line.
    #[must_use]
    pub fn letters(self) -> String {
        let flags = [(self.files, 'f'), (self.scripts, 's'), (self.xattrs, 'x')];
        flags.iter().filter(|(set, _)| *set).map(|(_, letter)| letter).collect()
    }
}

impl Directory {
    /// Returns an empty directory that belongs to root.
    #[must_use]
    pub fn new(path: &[u8]) -> Self {
        Self { path: path.to_vec(), acl: Acl::of_root(DIRECTORY_MODE), files: Vec::new() }
    }

    /// Returns the path of one of its files below the root.
    #[must_use]
    pub fn path_of(&self, file: &File) -> Vec<u8> {
        let slash: &[u8] = if self.path.is_empty() { b"" } else { b"/" };
        [&self.path, slash, &file.name].concat()
    }
}

impl Acl {
    fn of_root(mode: u32) -> Self {
        Self { mode, ..Self::default() }
    }

    fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split(':');
        Some(Self {
            uid: parts.next()?.parse().ok()?,
            gid: parts.next()?.parse().ok()?,
            mode: u32::from_str_radix(parts.next()?, 8).ok()?,
            xattrs: parts.next().map_or(Some(Checksum::default()), Checksum::parse)?,
        })
    }

    fn write(&self, out: &mut Vec<u8>, key: char, implied_mode: u32) {
        if *self != Self::of_root(implied_mode) {
            let colon = if self.xattrs.is_empty() { "" } else { ":" };
            let Self { uid, gid, mode, xattrs } = self;
            out.extend(format!("{key}:{uid}:{gid}:{mode:o}{colon}{xattrs}\n").bytes());
        }
    }
}

impl Installed {
    /// Returns every file with its path below the root.
    pub fn files(&self) -> impl Iterator<Item = (Vec<u8>, &File)> {
        self.directories.iter().flat_map(|directory| {
            directory.files.iter().map(move |file| (directory.path_of(file), file))
        })
    }

    fn set(&mut self, key: u8, value: &[u8]) -> Result<(), String> {
        let text = || String::from_utf8_lossy(value);
        let acl = || Acl::parse(&text()).ok_or("invalid owner and mode");
        let directory = self.directories.last_mut().ok_or("no directory precedes this line");
        let no_file = "no file precedes this line";
        match key {
            b'F' => self.directories.push(Directory::new(value)),
            b'M' => directory?.acl = acl()?,
            b'R' => directory?.files.push(File {
                name: value.to_vec(),
                acl: Acl::of_root(FILE_MODE),
                checksum: Checksum::default(),
            }),
            b'a' => directory?.files.last_mut().ok_or(no_file)?.acl = acl()?,
            b'Z' => {
                directory?.files.last_mut().ok_or(no_file)?.checksum =
                    Checksum::parse(&text()).ok_or("invalid checksum")?;
            }
            b's' => self.tag = text().into_owned(),
            b'q' => {
                self.control.replaces_priority = text().parse().map_err(|_| "invalid priority")?
            }
            b'f' => {
                (self.broken, self.control.sha256) = (Broken::parse(value), value.contains(&b'S'))
            }
            _ => {
                let value = Text::from_bytes(value.to_vec());
                if !records::set_field(&mut self.control.info, key, value)?
                    && key.is_ascii_uppercase()
                {
                    return Err(format!("unknown field {}", char::from(key)));
                }
            }
        }
        Ok(())
    }
}

/// Parses `installed`.
pub fn parse(bytes: &[u8]) -> Result<Vec<Installed>, Error> {
    let mut packages = Vec::new();
    let mut current: Option<Installed> = None;
    for (number, line) in bytes.split(|&byte| byte == b'\n').chain([&b""[..]]).enumerate() {
        let at_line = |reason| Error::invalid(format!("line {}: {reason}", number + 1));
        match line {
            [] => {
                if let Some(mut package) = current.take() {
                    package.control.info =
                        records::finish(package.control.info).map_err(at_line)?;
                    packages.push(package);
                }
            }
            [key, b':', value @ ..] => {
                current.get_or_insert_default().set(*key, value).map_err(at_line)?
            }
            _ => return Err(at_line("expected a letter and a colon".to_owned())),
        }
    }
    Ok(packages)
}

/// Returns the content of `installed`.
#[must_use]
pub fn to_bytes(packages: &[&Installed]) -> Vec<u8> {
    let mut out = Vec::new();
    for package in packages {
        let control = &package.control;
        let mut header = String::new();
        records::write(&mut header, &control.info);
        let priority = Some(control.replaces_priority).filter(|&priority| priority > 0);
        for (key, value) in [
            ('g', control.info.tags.to_string()),
            ('r', control.info.replaces.to_string()),
            ('q', priority.map(|priority| priority.to_string()).unwrap_or_default()),
            ('s', package.tag.clone()),
            ('f', package.broken.letters() + if control.sha256 { "S" } else { "" }),
        ] {
            if !value.is_empty() {
                records::write_line(&mut header, key, &value);
            }
        }
        out.extend_from_slice(header.as_bytes());
        for directory in &package.directories {
            out.extend([b"F:", &directory.path[..], b"\n"].concat());
            directory.acl.write(&mut out, 'M', DIRECTORY_MODE);
            for file in &directory.files {
                out.extend([b"R:", &file.name[..], b"\n"].concat());
                file.acl.write(&mut out, 'a', FILE_MODE);
                if !file.checksum.is_empty() {
                    out.extend(format!("Z:{}\n", file.checksum).bytes());
                }
            }
        }
        out.push(b'\n');
    }
    out
}

fn by_id(packages: &mut [Installed]) -> HashMap<Checksum, &mut Control> {
    packages
        .iter_mut()
        .map(|package| (package.control.info.id.short(), &mut package.control))
        .collect()
}

/// Adds the content of `triggers` to the packages.
pub fn read_triggers(text: &str, packages: &mut [Installed]) {
    let mut controls = by_id(packages);
    for mut words in text.lines().map(str::split_ascii_whitespace) {
        if let Some(control) = words.next().and_then(|id| controls.get_mut(&Checksum::parse(id)?)) {
            control.triggers = words.map(String::from).collect();
        }
    }
}

/// Returns the content of `triggers`.
#[must_use]
pub fn triggers_text(packages: &[&Installed]) -> String {
    let controls = packages.iter().map(|package| &package.control);
    controls
        .filter(|control| !control.triggers.is_empty())
        .map(|control| format!("{} {}\n", control.info.id.short(), control.triggers.join(" ")))
        .collect()
}

/// Adds the content of `scripts.tar` or `scripts.tar.gz` to the packages.
pub fn read_scripts(bytes: &[u8], packages: &mut [Installed]) -> Result<(), Error> {
    let input: Box<dyn Read + '_> = match bytes {
        [0x1f, 0x8b, ..] => Box::new(flate2::bufread::MultiGzDecoder::new(bytes)),
        _ => Box::new(bytes),
    };
    let mut controls = by_id(packages);
    let mut reader = Reader::new(input, &Limits::default());
    while let Some(entry) = reader.next_entry()? {
        // NAME-VERSION.CHECKSUM.SCRIPT
        let name = String::from_utf8_lossy(&entry.path);
        let mut parts = name.rsplit('.');
        let script = parts.next().and_then(Script::parse);
        let control = parts.next().and_then(|id| controls.get_mut(&Checksum::parse(id)?.short()));
        if let (Some(script), Some(control)) = (script, control) {
            control.scripts.insert(script, crate::v2::read_member(&mut reader, &entry)?);
        }
    }
    Ok(())
}

/// Returns the content of `scripts.tar`, or of `scripts.tar.gz` if `compressed`.
pub fn scripts_archive(packages: &[&Installed], compressed: bool) -> io::Result<Vec<u8>> {
    let mut writer = Writer::with_format(Vec::new(), isopod_tar::Format::Gnu);
    for Control { info, scripts, .. } in packages.iter().map(|package| &package.control) {
        for (script, body) in scripts {
            let name =
                format!("{info}.X1{}.{}", hex::encode(info.id.short().bytes()), script.name());
            let entry = Entry {
                size: body.len() as u64,
                ..crate::v2::root_entry(&name, Kind::File, 0o755)
            };
            writer.copy(&entry, &mut &body[..])?;
        }
    }
    let archive = writer.finish()?;
    if !compressed {
        return Ok(archive);
    }
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(&archive)?;
    encoder.finish()
}
