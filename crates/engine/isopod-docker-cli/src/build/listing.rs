//! Lists the files of a context that a build's steps read. Nothing else is looked at, so an unused
//! directory may be unreadable.

use std::collections::{BTreeMap, HashSet};
use std::ffi::OsString;
use std::fs::Metadata;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::ErrorKind;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Component, Path, PathBuf};

use anyhow::{Context, Result};
use isopod_base::times::Timestamp;
use isopod_dockerfile::transfer::{Entry, EntryKind};
use isopod_dockerfile::{IgnoreList, Pattern};

/// The symbolic links that one path may lead through, as in the kernel.
const MAX_LINKS: u8 = 40;

/// Returns the entries at `patterns`, or all if there are none, with the symbolic links that lead to
/// them and the directories above them.
pub(super) fn list(root: &Path, ignore: &IgnoreList, patterns: &[String]) -> Result<Vec<Entry>> {
    let mut lister = Lister {
        root,
        ignore,
        now_ns: Timestamp::now().nanos(),
        entries: BTreeMap::new(),
        whole: HashSet::new(),
    };
    if patterns.is_empty() {
        lister.add_tree(Path::new(""))?;
    }
    for pattern in patterns {
        // The step that has a malformed pattern reports it.
        if let Some(parts) = pattern.split('/').map(Part::parse).collect::<Option<Vec<_>>>() {
            lister.follow(Path::new(""), &parts, MAX_LINKS)?;
        }
    }
    Ok(lister.entries.into_values().collect())
}

/// A component of a pattern or of a link's target.
#[derive(Clone)]
enum Part {
    Name(OsString),
    Glob(Pattern),
    /// `**`
    AnyDirectories,
    Root,
    Parent,
}

impl Part {
    fn parse(text: &str) -> Option<Self> {
        Some(match text {
            "**" => Self::AnyDirectories,
            ".." => Self::Parent,
            "" | "." => return None,
            _ if text.contains(['*', '?', '[', '\\']) => Self::Glob(Pattern::glob(text).ok()?),
            _ => Self::Name(text.into()),
        })
    }

    fn of_link(component: Component<'_>) -> Option<Self> {
        match component {
            Component::Normal(name) => Some(Self::Name(name.to_owned())),
            Component::RootDir => Some(Self::Root),
            Component::ParentDir => Some(Self::Parent),
            Component::CurDir | Component::Prefix(_) => None,
        }
    }
}

/// All of its paths are relative to the root, and lead through no symbolic link.
struct Lister<'a> {
    root: &'a Path,
    ignore: &'a IgnoreList,
    now_ns: i128,
    entries: BTreeMap<PathBuf, Entry>,
    /// The directories whose contents are listed.
    whole: HashSet<PathBuf>,
}

impl Lister<'_> {
    /// Adds what `parts` lead to from a directory. As in `COPY`, no link leads out of the context.
    fn follow(&mut self, directory: &Path, parts: &[Part], links_left: u8) -> Result<()> {
        let Some((part, rest)) = parts.split_first() else { return self.add_tree(directory) };
        match part {
            Part::Root => self.follow(Path::new(""), rest, links_left)?,
            Part::Parent => {
                self.follow(directory.parent().unwrap_or(directory), rest, links_left)?
            }
            Part::Name(name) => self.enter(&directory.join(name), rest, links_left)?,
            Part::Glob(pattern) => {
                for path in self.children(directory)? {
                    if path.file_name().is_some_and(|name| pattern.matches(&name.to_string_lossy()))
                    {
                        self.enter(&path, rest, links_left)?;
                    }
                }
            }
            Part::AnyDirectories => {
                self.follow(directory, rest, links_left)?;
                for path in self.children(directory)? {
                    if self.metadata(&path)?.is_some_and(|metadata| metadata.is_dir()) {
                        self.follow(&path, parts, links_left)?;
                    }
                }
            }
        }
        Ok(())
    }

    fn enter(&mut self, path: &Path, rest: &[Part], links_left: u8) -> Result<()> {
        let Some(metadata) = self.metadata(path)? else { return Ok(()) };
        if metadata.is_file() && !rest.is_empty() {
            return Ok(());
        }
        self.add(path, &metadata)?;

        if metadata.is_dir() {
            self.follow(path, rest, links_left)
        } else if metadata.is_symlink() && links_left > 0 {
            let target = self.link_target(path)?;
            let parts = target.components().filter_map(Part::of_link).chain(rest.iter().cloned());
            self.follow(path.parent().unwrap_or(path), &Vec::from_iter(parts), links_left - 1)
        } else {
            Ok(())
        }
    }

    fn add_tree(&mut self, top: &Path) -> Result<()> {
        let mut directories = vec![top.to_owned()];
        while let Some(directory) = directories.pop() {
            if !self.whole.insert(directory.clone()) {
                continue;
            }
            for path in self.children(&directory)? {
                let Some(metadata) = self.metadata(&path)? else { continue };
                self.add(&path, &metadata)?;
                if metadata.is_dir() {
                    directories.push(path);
                }
            }
        }
        Ok(())
    }

    /// Adds a file that is not excluded, and the directories above it even if they are.
    fn add(&mut self, path: &Path, metadata: &Metadata) -> Result<()> {
        if metadata.is_dir() && self.ignore.excludes(&path.to_string_lossy()) {
            return Ok(());
        }
        self.insert(path, metadata)?;

        for parent in path.ancestors().skip(1) {
            if parent.as_os_str().is_empty() || self.entries.contains_key(parent) {
                break;
            }
            let full = self.root.join(parent);
            let metadata =
                full.symlink_metadata().with_context(|| format!("stat {}", full.display()))?;
            self.insert(parent, &metadata)?;
        }
        Ok(())
    }

    fn insert(&mut self, path: &Path, metadata: &Metadata) -> Result<()> {
        let kind = if metadata.is_file() {
            EntryKind::File { size: metadata.len(), version: version(metadata, self.now_ns) }
        } else if metadata.is_dir() {
            EntryKind::Directory
        } else if metadata.is_symlink() {
            EntryKind::Symlink(self.link_target(path)?.into_os_string().into_vec())
        } else if metadata.file_type().is_fifo() {
            EntryKind::Fifo
        } else {
            // Sockets and devices mean nothing on another machine.
            return Ok(());
        };

        let entry = Entry {
            path: path.as_os_str().as_bytes().to_vec(),
            kind,
            mode: metadata.mode() & 0o7777,
            modified_ns: metadata.mtime().saturating_mul(1_000_000_000),
        };
        self.entries.insert(path.to_owned(), entry);
        Ok(())
    }

    /// Returns `None` for a file that is missing, or excluded with all that is below it.
    fn metadata(&self, path: &Path) -> Result<Option<Metadata>> {
        let text = path.to_string_lossy();
        let is_excluded = self.ignore.excludes(&text);
        if is_excluded && self.ignore.skips_all_below(&text) {
            return Ok(None);
        }

        let full = self.root.join(path);
        match full.symlink_metadata() {
            Ok(metadata) => Ok(Some(metadata).filter(|it| !is_excluded || it.is_dir())),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error).with_context(|| format!("stat {}", full.display())),
        }
    }

    fn children(&self, directory: &Path) -> Result<Vec<PathBuf>> {
        let full = self.root.join(directory);
        let paths = std::fs::read_dir(&full).and_then(|entries| {
            entries.map(|entry| Ok(directory.join(entry?.file_name()))).collect()
        });
        paths.with_context(|| format!("open {}", full.display()))
    }

    fn link_target(&self, path: &Path) -> Result<PathBuf> {
        let full = self.root.join(path);
        std::fs::read_link(&full).with_context(|| format!("read the link {}", full.display()))
    }
}

/// Returns a number that changes with a file's content, since no program can set the change time. A
/// file that has just changed has none: another write in the same tick would keep that time.
fn version(metadata: &Metadata, now_ns: i128) -> Option<u64> {
    let tick_ns = if metadata.ctime_nsec() == 0 { 2_000_000_000 } else { 10_000_000 };
    let changed_ns =
        i128::from(metadata.ctime()) * 1_000_000_000 + i128::from(metadata.ctime_nsec());

    let mut hasher = DefaultHasher::new();
    (metadata.dev(), metadata.ino(), changed_ns, metadata.mtime_nsec()).hash(&mut hasher);
    (changed_ns + tick_ns < now_ns).then(|| hasher.finish())
}
