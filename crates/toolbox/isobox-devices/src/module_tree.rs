//! The modules of a kernel and what `depmod` wrote of them; where it did not run, the same is found
//! out now.

use std::path::{Path, PathBuf};

use isobox_applet::{Context, Error, Result};
use isopod_kmod::Index;

use crate::depmod;

/// The module directory for a root and a kernel release (by default the running kernel's).
pub(crate) fn directory(root: Option<&Path>, release: Option<&str>) -> PathBuf {
    let running = rustix::system::uname();
    let release =
        release.map_or_else(|| running.release().to_string_lossy().into_owned(), str::to_owned);
    root.unwrap_or(Path::new("/")).join("lib/modules").join(release)
}

/// A tree of modules.
pub(crate) struct Tree {
    directory: PathBuf,
    pub(crate) index: Index,
}

/// A module that can be loaded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Module {
    pub(crate) name: String,
    pub(crate) path: PathBuf,
    /// The dependencies, to be loaded from last to first.
    pub(crate) needs: Vec<PathBuf>,
}

impl Tree {
    pub(crate) fn read(cx: &mut Context<'_>, directory: PathBuf) -> Result<Self> {
        if !directory.is_dir() {
            return Err(Error::path(&directory, rustix::io::Errno::NOENT));
        }
        let mut index = Index::read(&directory);
        if !directory.join("modules.dep").is_file() {
            index = Index { built_in: index.built_in, ..depmod::examine(cx, &directory)? };
        }
        Ok(Self { directory, index })
    }

    /// The module of a name.
    pub(crate) fn find(&self, wanted: &str) -> Option<Module> {
        let (path, needs) = self.index.find(wanted)?;
        Some(Module {
            name: wanted.to_owned(),
            path: self.directory.join(path),
            needs: needs.iter().map(|path| self.directory.join(path)).collect(),
        })
    }
}

/// Dashes and underscores are the same, but not in brackets, where a dash makes a range.
pub(crate) fn normal(pattern: &str) -> String {
    let mut within = false;
    pattern
        .chars()
        .map(|letter| {
            within = letter == '[' || within && letter != ']';
            if letter == '-' && !within { '_' } else { letter }
        })
        .collect()
}
