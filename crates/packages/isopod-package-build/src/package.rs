//! Turns a tree into a signed v2 package, which every version of apk reads.

use std::collections::BTreeSet;
use std::path::Path;

use isopod_apk_db::Error;
use isopod_apk_format::{
    Checksum, Control, Hasher, Manifest, PackageFile, SigningKey, Text, v2, version,
};
use isopod_archive::Kind;
use isopod_archive::path::split;

use crate::tree::Tree;

const COMMAND_DIRECTORIES: [&[u8]; 4] = [b"bin", b"sbin", b"usr/bin", b"usr/sbin"];

/// The names that are derived from a package's files.
#[derive(Debug, Default)]
pub(crate) struct Derived {
    /// `so:NAME` for each library that it needs and does not have.
    pub(crate) depends: BTreeSet<String>,
    /// `so:NAME=VERSION` for each library in a directory of the dynamic linker.
    pub(crate) libraries: BTreeSet<String>,
    /// `cmd:NAME=VERSION` for each program on the usual `PATH`.
    pub(crate) commands: BTreeSet<String>,
}

pub(crate) fn derive(tree: &Tree, package_version: &str) -> Derived {
    let mut derived = Derived::default();
    let mut own = BTreeSet::new();
    for (path, node) in &tree.0 {
        let (directory, name) = split(path);
        let name = String::from_utf8_lossy(name);
        let is_plain = name.chars().all(|c| c.is_ascii_alphanumeric() || "._+-[".contains(c));
        if COMMAND_DIRECTORIES.contains(&directory)
            && node.entry.kind != Kind::Directory
            && node.entry.mode & 0o111 != 0
            && is_plain
        {
            derived.commands.insert(format!("cmd:{name}={package_version}"));
        }
        let linkage = crate::elf::linkage(&node.data).unwrap_or_default();
        derived.depends.extend(linkage.needed.iter().map(|name| format!("so:{name}")));
        if let Some(soname) = linkage
            .soname
            .filter(|soname| own.insert(format!("so:{soname}")) && is_library_directory(directory))
        {
            let number = soname
                .split_once(".so.")
                .map(|(_, number)| number)
                .filter(|number| version::is_valid(number));
            derived.libraries.insert(format!("so:{soname}={}", number.unwrap_or("0")));
        }
    }
    derived.depends.retain(|name| !own.contains(name));
    derived
}

fn is_library_directory(directory: &[u8]) -> bool {
    let directory = directory.strip_prefix(b"usr/").unwrap_or(directory);
    matches!(directory, b"lib" | b"lib64")
        || (directory.starts_with(b"lib/") && directory.ends_with(b"-linux-gnu"))
}

/// Joins the entries of a list of dependencies.
pub(crate) fn list(entries: impl IntoIterator<Item = impl Into<String>>) -> Text {
    Vec::from_iter(entries.into_iter().map(Into::into).collect::<BTreeSet<String>>())
        .join(" ")
        .into()
}

/// Writes `DIRECTORY/NAME-VERSION.apk`. All times in it are `control.info.build_time`.
pub(crate) fn write(
    directory: &Path,
    mut control: Control,
    tree: &Tree,
    keys: &[SigningKey],
) -> Result<(), Error> {
    control.info.check().map_err(Error::format(&control.info))?;
    let (entries, data): (Vec<_>, Vec<_>) = tree.entries(control.info.build_time).unzip();
    // apk does not download a package whose size is 0.
    let has_content = !entries.is_empty() || !control.scripts.is_empty();
    control.info.installed_size =
        entries.iter().map(|entry| entry.size).sum::<u64>().max(has_content.into());
    let files = entries.into_iter().zip(&data).map(|(entry, data)| {
        let checksum = match entry.kind {
            Kind::File => Hasher::of(false, data),
            Kind::Symlink => Hasher::of(false, &entry.link),
            _ => Checksum::default(),
        };
        PackageFile { entry, checksum }
    });
    let name = format!("{}.apk", control.info);
    let manifest = Manifest { control, files: files.collect() };
    let bytes = v2::write_package(&manifest, &mut |index| Ok(Box::new(data[index])), keys)
        .map_err(Error::format(&name))?;
    crate::write_file(&directory.join(name), &bytes)
}
