//! The files that clients have uploaded. They are a cache, which DESIGN.md describes: a client sends
//! again whatever is missing.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, BufRead, ErrorKind, Read, Write};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, bail, ensure};
use isopod_app_api::upload::{
    Entry, FILE_BYTES_MAX, FILES_MAX, Manifest, Missing, Origin, ProjectChoice, SOURCE_BYTES_MAX,
    UPLOADS_DIRECTORY, Up,
};
use isopod_app_api::{Code, Problem};
use isopod_base::files::{self, ignore_missing};
use isopod_base::{Algorithm, Hasher};
use isopod_compose_files::IGNORED_LIST;

const MANIFEST_BYTES_MAX: u64 = 64 << 20;
/// The line before a blob has its digest and its size.
const HEAD_BYTES_MAX: u64 = 128;
/// The room that an upload leaves to the applications' data.
const RESERVE_BYTES: u64 = 256 << 20;
/// The time for which a blob stays after its last use, once a later deployment has done without it.
/// Another client may have been told meanwhile that the server has it.
const SUPERSEDED_AGE: Duration = Duration::from_secs(3600);
/// The same for any blob.
const UNUSED_AGE: Duration = Duration::from_secs(7 * 24 * 3600);

/// The uploads of one application.
pub(crate) struct Uploads {
    /// The directory of all applications' uploads.
    pub(crate) store: PathBuf,
    home: PathBuf,
}

/// The files of a source, which are deleted with this value.
pub(crate) struct Layout(pub(crate) PathBuf);

impl Uploads {
    /// `name` must have been checked.
    pub(crate) fn of(data_root: &Path, name: &str) -> Self {
        let store = data_root.join(UPLOADS_DIRECTORY);
        Self { home: store.join(name), store }
    }

    /// Returns the blobs of a source that are missing, and marks the others as used.
    pub(crate) fn missing(&self, source: &str) -> Result<Missing> {
        if !self.touch(source)? {
            return Ok(Missing { blobs: [source.to_owned()].into() });
        }
        let mut blobs = BTreeSet::new();
        for digest in self.manifest(source)?.values().filter_map(Entry::blob) {
            if !self.touch(digest)? {
                blobs.insert(digest.to_owned());
            }
        }
        Ok(Missing { blobs })
    }

    /// Stores blobs, each of which follows the line `DIGEST SIZE`.
    pub(crate) fn receive(&self, mut input: impl BufRead) -> Result<()> {
        let directory = self.home.join("blobs");
        DirBuilder::new().recursive(true).mode(0o700).create(&directory)?;

        while !input.fill_buf()?.is_empty() {
            let (digest, size_bytes) = read_head(&mut input)?;
            let path = self.blob(&digest)?;
            ensure_room(&directory, size_bytes)?;

            let mut draft = tempfile::NamedTempFile::new_in(&directory)?;
            let is_intact = copy(input.by_ref().take(size_bytes), &mut draft)? == digest;
            ensure!(is_intact, invalid(format!("the blob {digest} has another digest")));
            draft.persist(path)?;
        }
        Ok(())
    }

    /// Writes the files of a request. The caller must be the application's only running operation.
    pub(crate) fn lay_out(&self, terms: &Up) -> Result<Layout> {
        let manifest = self.manifest(&terms.source)?;
        let layout = self.empty_layout()?;

        let mut total_bytes = 0;
        for digest in manifest.values().filter_map(Entry::blob) {
            total_bytes += self.open(digest)?.metadata()?.len();
        }
        let too_large = format!("the files have over {} GiB", SOURCE_BYTES_MAX >> 30);
        ensure!(total_bytes <= SOURCE_BYTES_MAX, Problem::new(Code::TooLarge, too_large));
        ensure_room(&self.home, total_bytes)?;

        let ignored =
            String::from_iter(terms.origin.ignored.iter().map(|path| format!("{path}\0")));
        fs::write(layout.0.join(IGNORED_LIST), ignored)?;
        for (name, entry) in &manifest {
            self.write(&layout.0, name, entry).with_context(|| format!("write {name}"))?;
        }

        let needed = manifest.values().filter_map(Entry::blob).chain([terms.source.as_str()]);
        prune(&self.home, SUPERSEDED_AGE, &needed.collect())?;
        Ok(layout)
    }

    /// Returns the directory for the files of a request, which earlier ones may have left.
    pub(crate) fn empty_layout(&self) -> Result<Layout> {
        DirBuilder::new().recursive(true).mode(0o700).create(self.home.join("blobs"))?;
        let layout = Layout(self.home.join("files"));
        ignore_missing(fs::remove_dir_all(&layout.0))?;
        fs::create_dir(&layout.0)?;
        fs::write(layout.0.join(IGNORED_LIST), "")?;
        Ok(layout)
    }

    /// Returns the bare repository with the commits that were fetched from a Git host.
    pub(crate) fn repository(&self) -> PathBuf {
        self.home.join("repository.git")
    }

    fn write(&self, top: &Path, name: &str, entry: &Entry) -> Result<()> {
        // Modes are part of an image and of a copy, so the server's umask must not decide them.
        let create_directory = |path: PathBuf| match fs::create_dir(&path) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(()),
            created => {
                created.and_then(|()| fs::set_permissions(path, Permissions::from_mode(0o755)))
            }
        };
        parents(name).try_for_each(|parent| create_directory(top.join(parent)))?;

        let path = top.join(name);
        let (digest, mode) = match entry {
            Entry::Directory => return Ok(create_directory(path)?),
            Entry::Link(target) => return Ok(std::os::unix::fs::symlink(target, path)?),
            Entry::File(digest) => (digest, 0o644),
            Entry::Executable(digest) => (digest, 0o755),
        };
        let mut file = File::create_new(path)?;
        file.set_permissions(Permissions::from_mode(mode))?;
        self.read(digest, &mut file)
    }

    fn manifest(&self, source: &str) -> Result<Manifest> {
        let too_large =
            || Problem::new(Code::TooLarge, format!("a source has at most {FILES_MAX} files"));
        ensure!(self.open(source)?.metadata()?.len() <= MANIFEST_BYTES_MAX, too_large());
        let mut bytes = Vec::new();
        self.read(source, &mut bytes)?;

        // The parser's message may quote the blob, which may be a secret.
        let manifest: Manifest = serde_json::from_slice(&bytes).map_err(|error| {
            invalid(format!("the source is no manifest at byte {}", error.column()))
        })?;
        ensure!(manifest.len() <= FILES_MAX, too_large());
        for name in manifest.keys() {
            check_path(name)?;
            // A link on the way would let a file be written anywhere.
            let is_blocked =
                |parent: &str| manifest.get(parent).is_some_and(|it| *it != Entry::Directory);
            ensure!(
                !parents(name).any(is_blocked),
                invalid(format!("{name} lies below a file or a link"))
            );
        }
        Ok(manifest)
    }

    /// Copies a blob. They are not synced, so one that a power cut has damaged is deleted.
    fn read(&self, digest: &str, output: &mut impl Write) -> Result<()> {
        if copy(self.open(digest)?, output)? != digest {
            fs::remove_file(self.blob(digest)?)?;
            bail!(not_uploaded(digest));
        }
        Ok(())
    }

    fn open(&self, digest: &str) -> Result<File> {
        match File::open(self.blob(digest)?) {
            Err(error) if error.kind() == ErrorKind::NotFound => bail!(not_uploaded(digest)),
            opened => Ok(opened?),
        }
    }

    /// Marks a blob as used now. Returns whether it exists.
    fn touch(&self, digest: &str) -> Result<bool> {
        match File::open(self.blob(digest)?) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
            opened => Ok(opened?.set_modified(SystemTime::now()).map(|()| true)?),
        }
    }

    fn blob(&self, digest: &str) -> Result<PathBuf, Problem> {
        check_digest(digest).map(|()| self.home.join("blobs").join(digest))
    }
}

impl Drop for Layout {
    fn drop(&mut self) {
        // The next deployment tries again.
        if let Err(error) = fs::remove_dir_all(&self.0) {
            tracing::warn!(%error, "cannot delete the files of an upload");
        }
    }
}

/// Fails if the terms of `up` name a path outside their source.
pub(crate) fn check_terms(terms: &Up) -> Result<(), Problem> {
    check_digest(&terms.source)?;
    let ProjectChoice {
        working_directory,
        start_directory,
        project_directory,
        files,
        env_files,
        ..
    } = &terms.project;
    let Origin { untracked, ignored, tracked_mounts, file_mounts, .. } = &terms.origin;

    let directories =
        [working_directory].into_iter().chain(start_directory).chain(project_directory);
    let facts = [untracked, ignored, tracked_mounts, file_mounts].into_iter().flatten();
    // A directory's empty name is the top.
    let mut paths =
        directories.filter(|it| !it.is_empty()).chain(files).chain(env_files).chain(facts);
    paths.try_for_each(|path| check_path(path))
}

/// Deletes the blobs that no client has used for a week.
pub(crate) fn expire(data_root: &Path) -> io::Result<()> {
    for home in files::list(&data_root.join(UPLOADS_DIRECTORY))? {
        prune(&home, UNUSED_AGE, &BTreeSet::new())?;
    }
    Ok(())
}

fn prune(home: &Path, age: Duration, needed: &BTreeSet<&str>) -> io::Result<()> {
    for entry in home.join("blobs").read_dir()? {
        let entry = entry?;
        let is_needed = entry.file_name().to_str().is_some_and(|name| needed.contains(name));
        // A draft may have been renamed meanwhile, and a time in the future is no age.
        let last_use = entry.metadata().and_then(|metadata| metadata.modified());
        let is_old = last_use.is_ok_and(|time| time.elapsed().is_ok_and(|it| it > age));
        if is_old && !is_needed {
            ignore_missing(fs::remove_file(entry.path()))?;
        }
    }
    Ok(())
}

fn read_head(input: &mut impl BufRead) -> Result<(String, u64)> {
    let mut line = Vec::new();
    input.take(HEAD_BYTES_MAX).read_until(b'\n', &mut line)?;
    let parse = || {
        let (digest, size) = str::from_utf8(&line).ok()?.strip_suffix('\n')?.split_once(' ')?;
        Some((digest.to_owned(), size.parse::<u64>().ok()?))
    };

    let (digest, size_bytes) =
        parse().ok_or_else(|| invalid("expected the line DIGEST SIZE before a blob".into()))?;
    let too_large = format!("a file has at most {} GiB", FILE_BYTES_MAX >> 30);
    ensure!(size_bytes <= FILE_BYTES_MAX, Problem::new(Code::TooLarge, too_large));
    Ok((digest, size_bytes))
}

/// Copies a stream, and returns its digest.
fn copy(input: impl Read, output: &mut impl Write) -> io::Result<String> {
    let mut input = io::BufReader::with_capacity(64 << 10, input);
    let mut hasher = Hasher::new(Algorithm::Sha256);
    while let piece @ [_, ..] = input.fill_buf()? {
        hasher.update(piece);
        output.write_all(piece)?;
        let count = piece.len();
        input.consume(count);
    }
    Ok(hasher.finish().hex().to_owned())
}

fn ensure_room(directory: &Path, size_bytes: u64) -> Result<()> {
    let disk = rustix::fs::statvfs(directory)?;
    let message =
        "the server's disk has no room for the project's files: see `isopod system df` there";
    let free_bytes = disk.f_bavail.saturating_mul(disk.f_frsize);
    ensure!(free_bytes >= size_bytes + RESERVE_BYTES, Problem::new(Code::TooLarge, message));
    Ok(())
}

/// Returns the directories above a path, the outermost first.
fn parents(name: &str) -> impl Iterator<Item = &str> {
    name.match_indices('/').map(|(end, _)| &name[..end])
}

pub(crate) fn check_path(path: &str) -> Result<(), Problem> {
    let is_name = |name: &str| !matches!(name, "" | "." | "..") && !name.contains('\0');
    match path.split('/').all(is_name) && path != IGNORED_LIST {
        true => Ok(()),
        false => Err(invalid(format!("invalid path {path:?}: expected names with / between them"))),
    }
}

fn check_digest(text: &str) -> Result<(), Problem> {
    let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    match text.len() == Algorithm::Sha256.hex_length() && text.bytes().all(is_digit) {
        true => Ok(()),
        false => Err(invalid("a digest is a SHA-256 in 64 lower-case hexadecimal digits".into())),
    }
}

fn invalid(message: String) -> Problem {
    Problem::new(Code::Invalid, message)
}

fn not_uploaded(digest: &str) -> Problem {
    Problem::new(
        Code::NotFound,
        format!("the server lacks the blob {digest:.12}: run the command again"),
    )
}
