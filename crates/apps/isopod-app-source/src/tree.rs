//! Unpacks a version of a project, and changes a tree from one version to another.
//!
//! The tree keeps its path, because writable bind mounts have their data there. So a change touches
//! only the files in which the versions differ, and none that a container has written.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, Permissions};
use std::io::{self, BufRead, Read};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use flate2::Compression;
use flate2::write::GzEncoder;
use isopod_archive::{Extractor, PackOptions, Packer, Policy, Resolve, Root, tar_visitor};
use isopod_base::{Algorithm, Digest, Hasher};
use isopod_tar::{BLOCK, Kind, Limits, Reader, Writer};
use tempfile::TempDir;
use walkdir::WalkDir;

use crate::Sources;

/// The limit for a compressed version that goes to other machines.
pub const PACKED_BYTES_MAX: usize = 16 << 20;
const ARCHIVE_BYTES_MAX: u64 = 4 << 30;
const FILES_MAX: usize = 200_000;
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];
/// It cannot be the `name` of a compose file by accident.
const DIRECTORY: &str = "unnamed-pushed-project";

/// The files and symbolic links below a directory, each with a description of its content.
pub(crate) type Manifest = BTreeMap<PathBuf, String>;

/// The steps that take a tree to a version. Nothing is touched unless everything can be.
pub(crate) struct Change {
    doomed: BTreeSet<PathBuf>,
    installed: BTreeSet<PathBuf>,
}

/// An archive that has been unpacked, and belongs to no application yet.
pub struct Version(TempDir);

impl Version {
    /// Unpacks a tar archive, which may be compressed with gzip.
    pub fn unpack(sources: &Sources, mut input: impl BufRead) -> Result<Self> {
        let version = Self(tempfile::tempdir_in(sources.directory()?)?);
        fs::create_dir(version.directory())?;

        let is_compressed = input.fill_buf().context("read the archive")?.starts_with(&GZIP_MAGIC);
        let plain: Box<dyn Read> = match is_compressed {
            true => Box::new(flate2::bufread::MultiGzDecoder::new(input)),
            false => Box::new(input),
        };
        extract(plain, &version.directory()).context("cannot unpack the tar archive")?;
        Ok(version)
    }

    /// Returns the top of its files.
    #[must_use]
    pub fn directory(&self) -> PathBuf {
        self.0.path().join(DIRECTORY)
    }
}

/// Returns a directory as a compressed tar archive, unless that is over [`PACKED_BYTES_MAX`].
pub(crate) fn pack(directory: &Path) -> Result<Option<Vec<u8>>> {
    let mut output = io::Cursor::new(vec![0; PACKED_BYTES_MAX].into_boxed_slice());
    let mut write = || -> Result<()> {
        let mut writer = Writer::new(GzEncoder::new(&mut output, Compression::default()));
        Packer::new(PackOptions::default(), &mut tar_visitor(&mut writer))
            .contents(File::open(directory)?.into(), b"")?;
        writer.finish()?.finish()?;
        Ok(())
    };
    let written = write();

    let length = usize::try_from(output.position())?;
    if length == PACKED_BYTES_MAX {
        return Ok(None);
    }
    written.with_context(|| format!("pack {}", directory.display()))?;
    Ok(Some(output.get_ref()[..length].to_vec()))
}

fn extract(input: impl Read, directory: &Path) -> Result<()> {
    let root = Root::new(File::open(directory)?.into(), Resolve::NoSymlinks);
    let policy = Policy { permissions: true, umask: 0o022, times: true, ..Policy::default() };
    let mut extractor = Extractor::new(root, policy);
    let mut reader = Reader::new(input.take(ARCHIVE_BYTES_MAX), &Limits::default());

    let mut count = 0;
    while let Some(mut entry) = reader.next_entry()? {
        count += 1;
        ensure!(count <= FILES_MAX, "it has more than {FILES_MAX} files");

        let name = String::from_utf8_lossy(&entry.path).into_owned();
        let confine = |path: &[u8]| {
            isopod_archive::path::clean(path)
                .with_context(|| format!("{name} leads out of the project"))
        };
        match entry.kind {
            Kind::Char | Kind::Block | Kind::Fifo => bail!("{name} is a device or a pipe"),
            Kind::HardLink => entry.link = confine(&entry.link)?,
            _ => {}
        }
        entry.path = confine(&entry.path)?;
        // No file is set-user-ID, or writable for other accounts of the server.
        entry.mode &= 0o755;

        if !entry.path.is_empty() {
            extractor.entry(&entry, &mut reader)?;
        }
    }
    if let Some(error) = extractor.finish().pop() {
        return Err(error.into());
    }

    // Two blocks of zeros end an archive. One that was cut between two files looks whole otherwise.
    let end = reader.end_of_entries();
    reader.drain()?;
    let is_whole = reader.offset() > end + BLOCK as u64;
    ensure!(reader.into_inner().limit() > 0, "it is larger than 4 GiB");
    ensure!(is_whole, "it is empty, or was cut off");
    Ok(())
}

pub(crate) fn manifest(directory: &Path) -> Result<Manifest> {
    let mut manifest = Manifest::new();
    for entry in WalkDir::new(directory).min_depth(1) {
        let entry = entry.map_err(std::io::Error::from)?;
        if !entry.file_type().is_dir() {
            let path = entry.path().strip_prefix(directory)?.to_owned();
            manifest.extend(describe(entry.path())?.map(|content| (path, content)));
        }
    }
    Ok(manifest)
}

/// Returns the metadata of a path, without following a link, or `None` if there is nothing.
fn examine(path: &Path) -> Result<Option<fs::Metadata>> {
    let absent = [io::ErrorKind::NotFound, io::ErrorKind::NotADirectory];
    match path.symlink_metadata() {
        Err(error) if absent.contains(&error.kind()) => Ok(None),
        found => found.map(Some).with_context(|| format!("examine {}", path.display())),
    }
}

/// Returns a text that is equal for equal files, or `None` if there is nothing at the path.
fn describe(path: &Path) -> Result<Option<String>> {
    let Some(metadata) = examine(path)? else { return Ok(None) };
    if metadata.is_symlink() {
        return Ok(Some(format!("link {:?}", fs::read_link(path)?)));
    }
    if !metadata.is_file() {
        return Ok(Some(if metadata.is_dir() { "directory" } else { "other" }.to_owned()));
    }

    let mut file = File::open(path).with_context(|| format!("read {}", path.display()))?;
    let mut hasher = Hasher::new(Algorithm::Sha256);
    let mut buffer = vec![0; 64 << 10];
    while let count @ 1.. = file.read(&mut buffer)? {
        hasher.update(&buffer[..count]);
    }
    Ok(Some(format!("file {:o} {}", metadata.permissions().mode() & 0o777, hasher.finish().hex())))
}

/// Returns a name that is equal for equal versions.
pub(crate) fn identify(manifest: &Manifest) -> String {
    Digest::sha256(format!("{manifest:?}").as_bytes()).hex()[..24].to_owned()
}

/// Plans the change of a tree to the version in a directory. The tree's files are those of the
/// `earlier` versions, of which there are several after an interruption.
pub(crate) fn plan(tree: &Path, earlier: &[Manifest], version: &Path) -> Result<Change> {
    let new = manifest(version)?;
    let is_unchanged = |path: &PathBuf| {
        !earlier.is_empty() && earlier.iter().all(|old| old.get(path) == new.get(path))
    };
    let mut changed = BTreeSet::from_iter(earlier.iter().chain([&new]).flat_map(Manifest::keys));
    changed.retain(|path| !is_unchanged(path));

    let mut doomed = BTreeSet::new();
    // A link in the way is a file of an earlier version, or else refused below.
    for &path in changed.iter().filter(|path| !is_behind_link(tree, path)) {
        let Some(present) = describe(&tree.join(path))? else { continue };
        if earlier.iter().chain([&new]).any(|it| it.get(path) == Some(&present)) {
            doomed.insert(path.clone());
        }
    }

    let installed: BTreeSet<PathBuf> =
        changed.into_iter().filter(|path| new.contains_key(*path)).cloned().collect();
    for path in &installed {
        if let Some(obstacle) = find_obstacle(tree, path, &doomed)? {
            bail!(
                "{} was written on the server, and this version would replace it: move it away, or \
                 leave it out of the project",
                tree.join(obstacle).display()
            );
        }
    }
    Ok(Change { doomed, installed })
}

pub(crate) fn apply(tree: &Path, change: &Change, version: &Path) -> Result<()> {
    for path in &change.doomed {
        fs::remove_file(tree.join(path)).with_context(|| format!("delete {}", path.display()))?;
        if !change.installed.contains(path) {
            remove_empty_parents(tree, path, version);
        }
    }
    for path in &change.installed {
        install(tree, path, version)
            .with_context(|| format!("write {}", tree.join(path).display()))?;
    }
    Ok(())
}

/// Returns a file that stays, and is at a path, in place of one of its directories, or below it.
fn find_obstacle(tree: &Path, path: &Path, doomed: &BTreeSet<PathBuf>) -> Result<Option<PathBuf>> {
    let mut walked = PathBuf::new();
    for name in path {
        walked.push(name);
        let Some(metadata) = examine(&tree.join(&walked))? else { return Ok(None) };
        if !metadata.is_dir() {
            return Ok((!doomed.contains(&walked)).then_some(walked));
        }
    }

    let mut below = manifest(&tree.join(path))?.into_keys().map(|it| path.join(it));
    Ok(below.find(|it| !doomed.contains(it)))
}

fn is_behind_link(tree: &Path, path: &Path) -> bool {
    path.ancestors().skip(1).any(|parent| tree.join(parent).is_symlink())
}

fn remove_empty_parents(tree: &Path, path: &Path, version: &Path) {
    for parent in path.ancestors().skip(1) {
        let stays = version.join(parent).symlink_metadata().is_ok_and(|it| it.is_dir());
        if stays || fs::remove_dir(tree.join(parent)).is_err() {
            return;
        }
    }
}

fn install(tree: &Path, path: &Path, version: &Path) -> Result<()> {
    ensure!(!is_behind_link(tree, path), "a symbolic link leads there");
    let (from, to) = (version.join(path), tree.join(path));
    let parent = to.parent().unwrap_or(tree);
    fs::create_dir_all(parent)?;
    // The engine creates a directory for the bind mount of a file that is missing. Mostly there is
    // none, and one that cannot be removed makes the next step fail.
    fs::remove_dir(&to).ok();

    if from.is_symlink() {
        return Ok(std::os::unix::fs::symlink(fs::read_link(&from)?, to)?);
    }
    // A file that is half written would look like a container's.
    let mut draft = tempfile::NamedTempFile::new_in(tree.parent().unwrap_or(tree))?;
    io::copy(&mut File::open(&from)?, &mut draft)?;
    let mode = from.metadata()?.permissions().mode() & 0o777;
    draft.as_file().set_permissions(Permissions::from_mode(mode))?;
    draft.persist(to)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn update(tree: &Path, earlier: &[Manifest], version: &Path) -> Result<()> {
        apply(tree, &plan(tree, earlier, version)?, version)
    }

    /// Creates files from words of the form `PATH=TEXT`.
    fn write(directory: &Path, files: &str) {
        fs::create_dir_all(directory).unwrap();
        for (path, text) in files.split_whitespace().filter_map(|word| word.split_once('=')) {
            fs::create_dir_all(directory.join(path).parent().unwrap()).unwrap();
            fs::write(directory.join(path), text).unwrap();
        }
    }

    fn read(directory: &Path) -> String {
        let paths = manifest(directory).unwrap().into_keys();
        let word = |path: PathBuf| {
            format!("{}={}", path.display(), fs::read_to_string(directory.join(&path)).unwrap())
        };
        Vec::from_iter(paths.map(word)).join(" ")
    }

    #[test]
    fn an_update_keeps_what_containers_have_written() {
        for (old, written, new, expected) in [
            ("a=1 b=1", "", "a=2 c=2", Some("a=2 c=2")),
            ("a=1 data/keep=", "data/db=rows", "a=2", Some("a=2 data/db=rows")),
            ("a=1 db=seed", "db=rows", "a=2 db=seed", Some("a=2 db=rows")),
            ("a=1 db=seed", "db=rows", "a=2", Some("a=2 db=rows")),
            ("a=1 db=seed", "db=rows", "a=2 db=other", None),
            ("a=1", "db=rows", "a=2 db=seed", None),
            ("a=1", "db/table=rows", "a=2 db=seed", None),
            ("a=1", "db=rows", "a=2 db/table=seed", None),
            ("a=1 b/c=1", "", "a/b=2 b=2", Some("a/b=2 b=2")),
        ] {
            let root = tempfile::tempdir().unwrap();
            let [tree, first, second] = ["tree", "1", "2"].map(|name| root.path().join(name));
            write(&first, old);
            write(&second, new);
            write(&tree, "");
            update(&tree, &[], &first).unwrap();
            write(&tree, written);

            let before = read(&tree);
            let outcome = update(&tree, &[manifest(&first).unwrap()], &second);
            assert_eq!(
                outcome.is_ok(),
                expected.is_some(),
                "{old} + {written} to {new}: {outcome:?}"
            );
            assert_eq!(read(&tree), expected.unwrap_or(&before));
        }
    }

    #[test]
    fn an_archive_stays_in_its_directory() {
        use isopod_tar::Entry;

        let file = |path: &str| Entry::plain(path.as_bytes(), Kind::File, 0o6777);
        let link = |kind, target: &str| Entry {
            link: target.into(),
            ..Entry::plain(b"link", kind, 0o777)
        };
        for (entries, is_valid) in [
            (vec![file("./a/b"), link(Kind::HardLink, "./a/b")], true),
            (vec![file("a/b"), link(Kind::Symlink, "../a")], true),
            (vec![file("../outside")], false),
            (vec![link(Kind::Symlink, ".."), file("link/outside")], false),
            (vec![link(Kind::HardLink, "../other")], false),
            (vec![Entry::plain(b"pipe", Kind::Fifo, 0o644)], false),
        ] {
            let mut writer = isopod_tar::Writer::new(Vec::new());
            entries.iter().for_each(|entry| writer.header(entry).unwrap());
            let root = tempfile::tempdir().unwrap();
            let directory = root.path().join("project");
            write(root.path(), "other=1 project/own=1");

            let outcome = extract(&writer.finish().unwrap()[..], &directory);
            assert_eq!(outcome.is_ok(), is_valid, "{entries:?}: {outcome:?}");
            assert!(!root.path().join("outside").exists());
            if is_valid {
                let mode = directory.join("a/b").metadata().unwrap().permissions().mode();
                assert_eq!(mode & 0o7777, 0o755);
            }
        }
    }

    #[test]
    fn an_archive_that_was_cut_anywhere_is_refused() {
        let mut writer = isopod_tar::Writer::new(Vec::new());
        for name in ["a", "b"] {
            writer.file(name, 0, b"one").unwrap();
        }
        let archive = writer.finish().unwrap();

        for length in [0, 100, 513, 1024, 2048, archive.len()] {
            let directory = tempfile::tempdir().unwrap();
            let outcome = extract(&archive[..length], directory.path());
            assert_eq!(outcome.is_ok(), length == archive.len(), "{length}");
        }
    }
}
