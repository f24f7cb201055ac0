//! The files of an application that `git push` or `up -` has deployed. The next push changes the
//! tree from the version that `state.json` names, so all of them must come back together.

use std::path::{Path, PathBuf};

use isopod_client::api::apps::Application;

use super::inventory::Inventory;
use crate::engine::{is_mounted, resolved};

const SOURCES: &str = "isopod/sources";
/// The default of `XDG_DATA_HOME`, below a home directory.
const DATA_HOME: &str = ".local/share";
/// The command in the hook of a repository that `deploy init` has made.
const HOOK_MARK: &str = "isopod deploy receive";

/// The directory `DATA-HOME/isopod/sources/NAME` of the account that pushes.
pub(super) struct PushedSource<'a> {
    name: &'a str,
    directory: &'a Path,
}

impl<'a> PushedSource<'a> {
    pub(super) fn of(application: &'a Application) -> Option<Self> {
        let name = application.name.as_str();
        let suffix = Path::new(SOURCES).join(name).join("tree").join(name);
        let tree = application.inventory.directory.ancestors().find(|it| it.ends_with(&suffix))?;

        let source = Self { name, directory: tree.parent()?.parent()? };
        source.state().is_file().then_some(source)
    }

    pub(super) fn state(&self) -> PathBuf {
        self.directory.join("state.json")
    }

    pub(super) fn tree(&self) -> PathBuf {
        resolved(self.directory.join("tree").join(self.name))
    }

    /// Returns the real paths of the state, the versions and the Git repository.
    pub(super) fn history(&self) -> impl Iterator<Item = PathBuf> {
        let own = [self.state(), self.directory.join("versions")];
        own.into_iter().chain(self.repository()).map(resolved)
    }

    fn repository(&self) -> Option<PathBuf> {
        let suffix = Path::new(DATA_HOME).join(SOURCES).join(self.name);
        let home = self.directory.ancestors().nth(suffix.components().count())?;
        let repository = home.join(format!("{}.git", self.name));

        let hook = std::fs::read_to_string(repository.join("hooks/pre-receive")).ok()?;
        hook.contains(HOOK_MARK).then_some(repository)
    }
}

impl Inventory {
    /// Adds a pushed source. Call it after the application's bind mounts are known.
    pub(super) fn add_pushed_source(&mut self, source: &PushedSource<'_>) {
        for path in source.history() {
            self.add_existing_path(&path, Some(source.name));
        }

        // A restore replaces a whole directory, so none that is saved may contain these.
        let tree = source.tree();
        let mut apart =
            Vec::from_iter(self.binds.keys().filter(|it| it.starts_with(&tree)).cloned());
        apart.retain(|bind| self.is_excluded(&bind.display().to_string()) || is_mounted(bind));
        self.add_tree(&tree, &apart, source.name);
    }

    fn add_tree(&mut self, path: &Path, apart: &[PathBuf], project: &str) {
        if path.is_symlink() {
            // A pushed link may lead anywhere on the machine.
            self.add_links(path);
        } else if !apart.iter().any(|other| other.starts_with(path)) {
            self.add_existing_path(path, Some(project));
        } else if !apart.iter().any(|other| other == path) {
            match path.read_dir() {
                Ok(entries) => {
                    entries.flatten().for_each(|it| self.add_tree(&it.path(), apart, project));
                }
                Err(error) => self.add_gap(&path.display().to_string(), error),
            }
        }
    }
}

/// Returns the size of the files that can be read below a directory.
pub(super) fn size_bytes(directory: &Path) -> u64 {
    let mut total = 0;
    let mut pending = vec![directory.to_owned()];
    while let Some(directory) = pending.pop() {
        for entry in directory.read_dir().into_iter().flatten().flatten() {
            match entry.metadata() {
                Ok(metadata) if metadata.is_dir() => pending.push(entry.path()),
                Ok(metadata) => total += metadata.len(),
                // A container has deleted it meanwhile.
                Err(_) => {}
            }
        }
    }
    total
}
