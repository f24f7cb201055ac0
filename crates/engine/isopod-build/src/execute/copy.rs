//! `COPY`, `ADD` and `WORKDIR`.

use super::copying::Copier;
use super::key::Key;
use super::source::{Match, find, has_wildcard};
use super::stage::{Inputs, Work};
use super::sum::Summing;
use super::tree::{self, Make, make_dirs};
use crate::border::Unpack;
use crate::error::BuildError;
use crate::git::Fetch;
use crate::plan::CopyStep;
use isopod_base::{Algorithm, Digest, Hasher};
use isopod_dockerfile::IgnoreList;
use isopod_images::layer::decompress;
use isopod_images::tar::Reader;
use rustix::fs::{Mode, OFlags, openat};
use std::ffi::OsStr;
use std::fs::File;
use std::io::{Read, Seek, Write};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::PathBuf;

/// A `COPY` or `ADD` whose sources have been found or downloaded.
pub(super) struct Prepared<'a> {
    copy: &'a CopyStep,
    found: Vec<Match>,
    /// The downloads, with their file names.
    fetched: Vec<(String, File)>,
    repositories: Vec<Checkout>,
    exclude: IgnoreList,
}

/// A file that `ADD` has downloaded.
struct Download {
    /// Empty if neither the server nor the URL gives a name.
    name: String,
    file: File,
    digest: Digest,
    modified_s: i64,
}

/// A cloned repository, which is deleted when this is dropped.
struct Checkout {
    path: PathBuf,
    root: OwnedFd,
}

impl Drop for Checkout {
    fn drop(&mut self) {
        if let Err(error) = std::fs::remove_dir_all(&self.path) {
            let path = self.path.display();
            tracing::warn!(%path, %error, "cannot remove a cloned repository until the engine restarts");
        }
    }
}

impl<'a> Prepared<'a> {
    /// Finds the sources, fetches URLs, and adds to `key` what the result depends on.
    pub(super) fn new(
        copy: &'a CopyStep,
        inputs: &Inputs,
        work: &Work<'_>,
        key: &mut Key,
    ) -> Result<Self, BuildError> {
        let failed = |reason: String| BuildError::Copy { keyword: copy.keyword, reason };
        let exclude = IgnoreList::new(&copy.exclude).map_err(|error| failed(error.to_string()))?;
        let mut prepared = Self {
            copy,
            found: Vec::new(),
            fetched: Vec::new(),
            repositories: Vec::new(),
            exclude,
        };

        add_instruction_to_key(copy, key);
        prepared.fetch(work, key)?;
        prepared.fetch_repositories(work, key)?;

        let Some(root) = inputs.root.as_ref().map(AsFd::as_fd) else {
            // An empty stage has only its root directory.
            let is_missing = |source: &&String| {
                !has_wildcard(source) && isopod_images::absolute("/", source) != "/"
            };
            return match copy.sources.iter().find(is_missing) {
                Some(source) => Err(failed(format!("{source:?} not found: the source is empty"))),
                None => Ok(prepared),
            };
        };
        for pattern in &copy.sources {
            prepared.found.extend(find(root, pattern).map_err(&failed)?);
        }
        if work.job.builder.is_classic && !copy.sources.is_empty() && prepared.count() == 0 {
            return Err(failed("no source files were specified".to_owned()));
        }

        prepared.add_files_to_key(root, inputs, work, key)?;
        Ok(prepared)
    }

    /// Adds the digest of the matches below `root` to `key`.
    fn add_files_to_key(
        &self,
        root: BorrowedFd<'_>,
        inputs: &Inputs,
        work: &Work<'_>,
        key: &mut Key,
    ) -> Result<(), BuildError> {
        let Some(identity) = &inputs.identity else {
            key.text(&self.digest(root, inputs)?);
            return Ok(());
        };

        // An image's or stage's files never change, so their digest is computed once.
        let mut memo = Key::new("sum with xattrs");
        memo.text(identity).list(&self.copy.sources).list(&self.copy.exclude);
        let memo = memo.finish();
        if let Some(sum) = work.cache().sum(&memo) {
            key.local(&sum);
            return Ok(());
        }

        let sum = self.digest(root, inputs)?;
        key.local(&sum);
        work.cache().put_sum(&memo, &sum)?;
        Ok(())
    }

    fn digest(&self, root: BorrowedFd<'_>, inputs: &Inputs) -> Result<String, BuildError> {
        let summing = Summing { owners: inputs.keeps_owners, exclude: &self.exclude };
        let mut sum = Key::new("files");
        summing.add(&mut sum, root, &self.found).map_err(|error| BuildError::Copy {
            keyword: self.copy.keyword,
            reason: format!("read the sources: {error}"),
        })?;
        Ok(sum.finish())
    }

    /// Counts the files and directories to copy.
    fn count(&self) -> usize {
        self.found.len() + self.copy.inline.len() + self.fetched.len() + self.repositories.len()
    }

    /// Whether downloads are unpacked. With local sources, `unpack` may just be the default of
    /// `ADD`, which does not apply to downloads.
    fn unpacks_downloads(&self) -> bool {
        self.copy.unpack && self.copy.sources.is_empty()
    }

    /// Whether files that are listed one by one would overwrite each other at the destination.
    fn collides(&self, source: Option<BorrowedFd<'_>>, root: BorrowedFd<'_>) -> bool {
        let copy = self.copy;
        let listed = copy.sources.len() + copy.inline.len() + copy.urls.len();
        if listed <= 1 || self.count() <= 1 || copy.into_directory {
            return false;
        }

        // A path that cannot be examined counts as a file, which can only refuse the copy.
        let is_directory = |root, path: &str| {
            tree::stat(root, path).is_ok_and(|s| s.is_some_and(|s| tree::is_dir(&s)))
        };
        if is_directory(root, &copy.destination) {
            return false;
        }
        // A directory as the first source makes the destination a directory.
        match (source, self.found.first()) {
            (Some(source), Some(first)) => !is_directory(source, &first.path),
            _ => true,
        }
    }

    /// Downloads the URLs, and adds their digests, names and times to `key`.
    fn fetch(&mut self, work: &Work<'_>, key: &mut Key) -> Result<(), BuildError> {
        for url in &self.copy.urls {
            let Download { name, file, digest, modified_s } =
                download(url, self.copy.checksum.as_ref(), work)?;
            if name.is_empty() && self.copy.into_directory {
                return Err(BuildError::Copy {
                    keyword: "ADD",
                    reason: format!(
                        "cannot determine a file name for {url}: name the file in the destination"
                    ),
                });
            }

            key.text(&digest.to_string()).text(&name).number(modified_s as u64);
            if self.unpacks_downloads() {
                key.text("unpacked");
            }
            self.fetched.push((name, file));
        }
        Ok(())
    }

    fn fetch_repositories(&mut self, work: &Work<'_>, key: &mut Key) -> Result<(), BuildError> {
        for repository in &self.copy.repositories {
            let path = work.scratch("repository")?;
            let failed = |reason: String| BuildError::Copy { keyword: "ADD", reason };
            let how = Fetch {
                keep_git_dir: self.copy.keep_git_dir,
                agent: work.request().agents.get("default").map(PathBuf::as_path),
                cancel: work.cancel(),
            };
            repository.fetch(&path, how).map_err(|error| {
                failed(format!("{}: {}", repository.url, isopod_base::chain(&error)))
            })?;
            let root = File::open(&path).map_err(BuildError::io("open", &path))?.into();
            let checkout = Checkout { path, root };
            Summing { owners: false, exclude: &self.exclude }
                .add(key, checkout.root.as_fd(), &[Match::default()])
                .map_err(|error| failed(format!("read {}: {error}", repository.url)))?;
            self.repositories.push(checkout);
        }
        Ok(())
    }

    /// Copies the sources into the file system at `root`.
    pub(super) fn carry_out(
        mut self,
        inputs: &Inputs,
        work: &Work<'_>,
        root: BorrowedFd<'_>,
    ) -> Result<(), BuildError> {
        let copy = self.copy;
        let failed = |reason: String| BuildError::Copy { keyword: copy.keyword, reason };
        let target = Target::new(copy, inputs, work, root, &self.exclude)?;
        let source = inputs.root.as_ref().map(AsFd::as_fd);
        if self.collides(source, root) {
            return Err(failed(format!(
                "When using {} with more than one source file, the destination must be a directory and end with a /",
                copy.keyword
            )));
        }

        for found in &self.found {
            let source = source.expect("matches come only from an input with files");
            target.add(source, found, work).map_err(&failed)?;
        }
        for checkout in &self.repositories {
            target.add(checkout.root.as_fd(), &Match::default(), work).map_err(&failed)?;
        }
        for (name, content) in &copy.inline {
            target.inline(name, content.as_bytes()).map_err(|error| failed(error.to_string()))?;
        }
        let unpack = self.unpacks_downloads();
        for (name, file) in &mut self.fetched {
            if unpack && target.try_unpack(file.as_fd(), name, work).map_err(&failed)? {
                continue;
            }
            file.rewind().map_err(|error| failed(error.to_string()))?;
            target.fetched(name, file).map_err(|error| failed(error.to_string()))?;
        }
        Ok(())
    }
}

/// Downloads a URL into an anonymous file, and verifies its checksum if one is given.
fn download(url: &str, checksum: Option<&Digest>, work: &Work<'_>) -> Result<Download, BuildError> {
    let path = work.scratch("fetched")?;
    let mut file = File::options()
        .read(true)
        .write(true)
        .create_new(true)
        .open(&path)
        .map_err(BuildError::io("create", &path))?;
    // Once unlinked, the file is freed when it is closed. If unlinking fails, the file is removed
    // with the scratch directory.
    let _ = std::fs::remove_file(&path);

    let algorithm = checksum.map_or(Algorithm::Sha256, Digest::algorithm);
    let mut out = Hashing { file: &mut file, hasher: Hasher::new(algorithm) };
    let fetched = work.border().fetch(url, &mut out, work.cancel())?;
    let digest = out.hasher.finish();
    if let Some(expected) = checksum
        && *expected != digest
    {
        return Err(BuildError::Copy {
            keyword: "ADD",
            reason: format!("digest mismatch for {url}: {digest}, expected {expected}"),
        });
    }

    let modified_s = fetched.modified.unwrap_or(0);
    set_time(&file, modified_s).map_err(BuildError::io("set the time of", &path))?;
    let name = fetched.name.unwrap_or_else(|| name_of(url));
    Ok(Download { name, file, digest, modified_s })
}

/// Adds the destination, the flags and the here-documents of a copy to `key`.
fn add_instruction_to_key(copy: &CopyStep, key: &mut Key) {
    key.text(copy.keyword).text(&copy.destination).number(u64::from(copy.into_directory));
    key.optional(copy.chown.as_deref()).optional(copy.chmod.as_deref());
    key.number(u64::from(copy.link)).number(u64::from(copy.parents));
    key.number(u64::from(copy.unpack)).list(&copy.exclude);
    for (name, content) in &copy.inline {
        key.text(name).text(content);
    }
}

/// The destination of a copy.
struct Target<'a> {
    root: BorrowedFd<'a>,
    destination: String,
    copy: &'a CopyStep,
    make: Make,
    copier: Copier<'a>,
}

impl<'a> Target<'a> {
    /// Resolves the owner and the destination of a copy in the file system at `root`.
    fn new(
        copy: &'a CopyStep,
        inputs: &Inputs,
        work: &Work<'_>,
        root: BorrowedFd<'a>,
        exclude: &'a IgnoreList,
    ) -> Result<Self, BuildError> {
        let chown = match &copy.chown {
            Some(user) => Some(work.border().owner(root, user)?),
            None => None,
        };
        let default_owner = if inputs.keeps_owners { None } else { Some((0, 0)) };
        let owner = chown.or(default_owner);

        // A destination that is a symbolic link stands for its target, unless `--link` replaces it.
        let destination = if copy.link {
            copy.destination.clone()
        } else {
            tree::resolve(root, &copy.destination).map_err(|error| BuildError::Copy {
                keyword: copy.keyword,
                reason: format!("{}: {error}", copy.destination),
            })?
        };
        Ok(Self {
            root,
            destination,
            copy,
            make: Make { owner: chown, replace_links: copy.link },
            copier: Copier { owner, mode: copy.chmod.as_deref(), exclude },
        })
    }

    /// Copies one match below `source`: a directory's contents, a special file, an archive or a
    /// file.
    fn add(&self, source: BorrowedFd<'_>, found: &Match, work: &Work<'_>) -> Result<(), String> {
        let named = |error: std::io::Error| format!("{}: {error}", found.path);
        let opened = tree::open(source, &found.path, OFlags::PATH).map_err(|e| named(e.into()))?;
        let stat = rustix::fs::fstat(&opened).map_err(|error| named(error.into()))?;
        if tree::is_dir(&stat) {
            return self.directory(source, found, &stat).map_err(named);
        }

        let (parent, name) = tree::split(&found.path);
        if self.copier.exclude.excludes(name) {
            return Ok(());
        }
        if tree::kind(&stat) != rustix::fs::FileType::RegularFile {
            let flags = OFlags::RDONLY | OFlags::DIRECTORY;
            let parent = tree::open(source, parent, flags).map_err(|e| named(e.into()))?;
            let (directory, called) = self.place(found, name).map_err(named)?;
            return self
                .copier
                .one(
                    parent.as_fd(),
                    OsStr::new(name),
                    &stat,
                    directory.as_fd(),
                    OsStr::new(&called),
                )
                .map_err(named);
        }

        let file = tree::open(source, &found.path, OFlags::RDONLY | OFlags::NONBLOCK)
            .map_err(|error| named(error.into()))?;
        if self.copy.unpack && self.try_unpack(file.as_fd(), &found.path, work)? {
            return Ok(());
        }
        let (directory, called) = self.place(found, name).map_err(named)?;
        self.copier.file(&file, &stat, directory.as_fd(), OsStr::new(&called)).map_err(named)
    }

    fn directory(
        &self,
        source: BorrowedFd<'_>,
        found: &Match,
        stat: &rustix::fs::Stat,
    ) -> std::io::Result<()> {
        let from = tree::open(source, &found.path, OFlags::RDONLY | OFlags::DIRECTORY)?;
        let path = if self.copy.parents {
            format!("{}/{}", self.destination, found.kept)
        } else {
            self.destination.clone()
        };
        let (to, made) = make_dirs(self.root, &path, self.make)?;
        self.copier.contents(from.as_fd(), to.as_fd())?;
        // Without `--parents` or `--chmod` only the contents are copied, so a source with mode 0700
        // does not make the destination private.
        if made && (self.copy.parents || self.copy.chmod.is_some()) {
            self.copier.attributes(&to, from.as_fd(), stat)?;
        }
        Ok(())
    }

    /// Creates the directory that a file goes into, and returns it with the name that the file
    /// gets.
    fn place(&self, found: &Match, name: &str) -> std::io::Result<(OwnedFd, String)> {
        if self.copy.parents {
            let (above, name) = tree::split(&found.kept);
            let path = format!("{}/{above}", self.destination);
            return Ok((make_dirs(self.root, &path, self.make)?.0, name.to_owned()));
        }
        self.named_place(name)
    }

    fn named_place(&self, name: &str) -> std::io::Result<(OwnedFd, String)> {
        let destination = &self.destination;
        let is_directory = self.copy.into_directory
            || tree::stat(self.root, destination)?.is_some_and(|stat| tree::is_dir(&stat));
        if is_directory {
            return Ok((make_dirs(self.root, destination, self.make)?.0, name.to_owned()));
        }
        let (above, name) = tree::split(destination);
        Ok((make_dirs(self.root, above, self.make)?.0, name.to_owned()))
    }

    /// Unpacks a file into the destination. Returns `false` if it is no archive.
    fn try_unpack(
        &self,
        file: BorrowedFd<'_>,
        path: &str,
        work: &Work<'_>,
    ) -> Result<bool, String> {
        let named = |error: std::io::Error| format!("{path}: {error}");
        let reopen = || {
            let mut file = File::from(file.try_clone_to_owned().map_err(named)?);
            file.rewind().map_err(named)?;
            Ok::<_, String>(file)
        };

        // Any file may be added, so a first header that cannot be decoded means "no archive". A
        // real read error recurs when the file is copied.
        let limits = work.images().limits();
        let is_archive = match decompress(reopen()?) {
            Ok((_, input)) => {
                matches!(Reader::new(input, &limits.archive()).next_entry(), Ok(Some(_)))
            }
            Err(_) => false,
        };
        if !is_archive {
            // The duplicate shares its offset with the caller's descriptor, so this rewinds both.
            reopen()?;
            return Ok(false);
        }

        make_dirs(self.root, &self.destination, self.make).map_err(named)?;
        let (_, mut input) = decompress(reopen()?).map_err(|error| format!("{path}: {error}"))?;
        work.border()
            .unpack(self.root, &self.destination, &mut input, Unpack { owner: self.make.owner })
            .map_err(|error| format!("{path}: {error}"))?;
        Ok(true)
    }

    fn inline(&self, name: &str, content: &[u8]) -> std::io::Result<()> {
        let (directory, called) = self.named_place(name)?;
        self.write(directory.as_fd(), &called, &mut &content[..], 0o644, None)
    }

    fn fetched(&self, name: &str, file: &mut File) -> std::io::Result<()> {
        let (directory, called) = self.named_place(name)?;
        let stat = rustix::fs::fstat(&*file)?;
        self.write(directory.as_fd(), &called, file, 0o600, Some(stat))
    }

    /// Writes a here-document or a download. `stat` supplies the times; without it they are
    /// current.
    fn write(
        &self,
        directory: BorrowedFd<'_>,
        called: &str,
        content: &mut dyn Read,
        mode: u32,
        stat: Option<rustix::fs::Stat>,
    ) -> std::io::Result<()> {
        let name = OsStr::new(called);
        // If something stays in the way, the exclusive open below reports it.
        let _ = rustix::fs::unlinkat(directory, name, rustix::fs::AtFlags::empty());
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        let fd = openat(directory, name, flags, Mode::from_raw_mode(0o600))?;
        let mut file = File::from(fd.try_clone()?);
        std::io::copy(content, &mut file)?;
        let mut stat = match stat {
            Some(stat) => stat,
            None => rustix::fs::fstat(&fd)?,
        };
        (stat.st_uid, stat.st_gid) = (0, 0);
        stat.st_mode = (stat.st_mode & !0o7777) | mode;
        self.copier.attributes(&fd, fd.as_fd(), &stat)
    }
}

/// Makes the directory of a `WORKDIR`.
pub(super) fn workdir(
    work: &Work<'_>,
    root: BorrowedFd<'_>,
    path: &str,
    user: &str,
) -> Result<(), BuildError> {
    let owner = if user.is_empty() { None } else { Some(work.border().owner(root, user)?) };
    tree::resolve(root, path)
        .and_then(|path| make_dirs(root, &path, Make { owner, replace_links: false }))
        .map(|_| ())
        .map_err(BuildError::io("create directory", path))
}

/// A writer that hashes the bytes on their way to a file.
struct Hashing<'a> {
    file: &'a mut File,
    hasher: Hasher,
}

impl Write for Hashing<'_> {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        let count = self.file.write(bytes)?;
        self.hasher.update(&bytes[..count]);
        Ok(count)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        self.file.flush()
    }
}

fn set_time(file: &File, seconds: i64) -> std::io::Result<()> {
    let time = rustix::fs::Timespec { tv_sec: seconds, tv_nsec: 0 };
    let times = rustix::fs::Timestamps { last_access: time, last_modification: time };
    Ok(rustix::fs::futimens(file, &times)?)
}

/// The last part of a URL's path.
fn name_of(url: &str) -> String {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    let path = rest.split(['?', '#']).next().unwrap_or_default();
    match path.split_once('/') {
        Some((_, path)) => path.rsplit('/').next().unwrap_or_default().to_owned(),
        None => String::new(),
    }
}
