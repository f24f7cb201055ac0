//! The files of an application that `git push` or `up -` has deployed. The next push changes the
//! tree from the version that `state.json` names, so all of them must come back together.

use std::collections::BTreeSet;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use isopod_client::api::apps::Application;

use super::inventory::Inventory;
use crate::deploy_keys::{self, DeployKey, read_text};
use crate::engine::{is_mounted, resolved};
use crate::manifest::Project;
use crate::output::warn;

const SOURCES: &str = "isopod/sources";
/// The default of `XDG_DATA_HOME`, below a home directory.
const DATA_HOME: &str = ".local/share";
/// The command in the hook of a repository that `deploy init` has made.
const HOOK_MARK: &str = "isopod deploy receive";

/// The directory `DATA-HOME/isopod/sources/NAME` of the account that pushes.
pub(super) struct PushedSource<'a> {
    name: &'a str,
    directory: PathBuf,
}

impl<'a> PushedSource<'a> {
    pub(super) fn of(application: &'a Application) -> Option<Self> {
        let name = application.name.as_str();
        let suffix = Path::new(SOURCES).join(name);
        match application.inventory.directory.ancestors().find(|it| it.ends_with(&suffix)) {
            Some(directory) => Self::at(name, directory.to_owned()),
            // The last release may have come from a checkout, and the next from a push again.
            None => Self::named(name),
        }
    }

    /// Returns this account's source of an application. Pushes through `sudo` use root's source.
    fn named(name: &'a str) -> Option<Self> {
        Self::at(name, std::env::home_dir()?.join(DATA_HOME).join(SOURCES).join(name))
    }

    fn at(name: &'a str, directory: PathBuf) -> Option<Self> {
        let source = Self { name, directory };
        // If `state.json` cannot be examined, the source counts as present, and saving it makes a gap.
        source.state().try_exists().unwrap_or(true).then_some(source)
    }

    pub(super) fn state(&self) -> PathBuf {
        self.directory.join("state.json")
    }

    fn tree(&self) -> PathBuf {
        resolved(self.directory.join("tree").join(self.name))
    }

    /// Returns the home directory that the source lies in.
    fn home(&self) -> Option<&Path> {
        let suffix = Path::new(DATA_HOME).join(SOURCES).join(self.name);
        self.directory.ancestors().nth(suffix.components().count())
    }
}

/// Returns the home directories of all accounts for root, and otherwise only the caller's. An account
/// that pushes through `sudo` has its repository and keys in its own home, and the source in root's.
fn all_homes() -> io::Result<BTreeSet<PathBuf>> {
    if !rustix::process::geteuid().is_root() {
        return Ok(std::env::home_dir().into_iter().collect());
    }
    let accounts = read_text(Path::new("/etc/passwd"))?;
    let homes = accounts.lines().filter_map(|line| line.split(':').nth(5)).map(Path::new);
    Ok(homes.filter(|home| home.is_absolute()).map(resolved).collect())
}

/// Returns whether a path is a real directory of the account that owns `home`. With a link, any
/// account could choose what root saves, and later replaces.
fn is_own_directory(path: &Path, home: &Path) -> bool {
    match (path.symlink_metadata(), home.metadata()) {
        (Ok(own), Ok(home)) => own.is_dir() && own.uid() == home.uid(),
        _ => false,
    }
}

/// Warns of an application's sources in other accounts' homes. They are not saved: an account with a
/// kubeconfig may be unprivileged, and must not choose the paths that root replaces in a restore.
fn warn_of_other_sources(name: &str) {
    // These sources are never saved, so an unreadable account list or home loses only a warning.
    for home in all_homes().unwrap_or_default() {
        let source =
            PushedSource { name, directory: home.join(DATA_HOME).join(SOURCES).join(name) };
        if source.state().exists() {
            warn(format!(
                "the pushes and keys of {name} in {} are another account's; only --path saves them",
                home.display()
            ));
        }
    }
}

impl Inventory {
    /// Adds the pushed sources of the cluster's applications, of which the engine has no record.
    pub(super) fn add_cluster_pushes(&mut self) -> anyhow::Result<()> {
        let Some(server) = self.server() else { return Ok(()) };
        let mut names = BTreeSet::from_iter(server.applications("")?.into_iter().map(|it| it.name));
        // `down` deletes the record, and the keys may still push.
        if let Some(sources) = std::env::home_dir().map(|home| home.join(DATA_HOME).join(SOURCES))
            && crate::directories::has_entries(&sources)?
        {
            for entry in sources.read_dir()? {
                names.extend(entry?.file_name().into_string());
            }
        }

        for name in names {
            if self.manifest.projects.get(&name).is_some_and(|it| it.tree.is_some()) {
                continue;
            }
            let Some(source) = PushedSource::named(&name) else {
                warn_of_other_sources(&name);
                continue;
            };
            let mut project = self.manifest.projects.remove(&name).unwrap_or_default();
            self.add_pushed_source(&source, &mut project);
            self.manifest.projects.insert(name.clone(), project);
        }
        Ok(())
    }

    /// Adds a pushed source. Call it after the application's bind mounts are known.
    pub(super) fn add_pushed_source(&mut self, source: &PushedSource<'_>, project: &mut Project) {
        project.tree = Some(source.tree());
        project.pushes.extend([source.state(), source.directory.join("versions")].map(resolved));

        let own = source.home().map(resolved);
        let mut homes = all_homes().unwrap_or_else(|error| {
            self.add_unreadable(Path::new("/etc/passwd"), &error);
            BTreeSet::new()
        });
        homes.extend(own.clone());
        for home in &homes {
            self.add_account(home, Some(home) == own.as_ref(), source.name, project);
        }
        for path in &project.pushes {
            self.add_existing_path(path, Some(source.name));
        }

        // A restore replaces whole directories, so no saved directory may contain a bind mount that
        // is excluded or is another file system.
        let tree = source.tree();
        let mut skipped =
            Vec::from_iter(self.binds.keys().filter(|it| it.starts_with(&tree)).cloned());
        skipped.retain(|bind| self.is_excluded(&bind.display().to_string()) || is_mounted(bind));
        self.add_tree(&tree, &skipped, source.name);
    }

    /// Notes an account's Git repository and deploy keys. An account that does not own the source
    /// may have nothing to do with the application, so it cannot fail the backup.
    fn add_account(&mut self, home: &Path, is_owner: bool, name: &str, project: &mut Project) {
        let mut report = |path: &Path, error: io::Error| {
            if is_owner {
                self.add_unreadable(path, &error);
            } else {
                warn(format!("cannot look for pushes of {name} in {}: {error}", path.display()));
            }
        };

        let repository = home.join(format!("{name}.git"));
        match read_text(&repository.join("hooks/pre-receive")) {
            Ok(hook) if !hook.is_empty() && !is_owner && !is_own_directory(&repository, home) => {
                report(&repository, io::Error::other("it is a link, or another account's"));
            }
            Ok(hook) if hook.contains(HOOK_MARK) => {
                project.pushes.insert(if is_owner { resolved(repository) } else { repository });
            }
            Ok(_) if repository.exists() => warn(format!(
                "{} is not saved: it lacks the hook of `isopod deploy init`",
                repository.display()
            )),
            Ok(_) => {}
            Err(error) => report(&repository, io::Error::other(format!("its hook: {error}"))),
        }

        match DeployKey::list(home, name) {
            Ok(keys) => project.keys.extend(keys),
            Err(error) => report(&home.join(deploy_keys::FILE), error),
        }
    }

    /// Adds a tree without the paths in `skipped`. A directory above one of them is added entry by entry.
    fn add_tree(&mut self, path: &Path, skipped: &[PathBuf], project: &str) {
        if path.is_symlink() {
            // A pushed link may lead anywhere on the machine.
            self.add_links(path);
        } else if !skipped.iter().any(|other| other.starts_with(path)) {
            self.add_existing_path(path, Some(project));
        } else if !skipped.iter().any(|other| other == path) {
            match crate::directories::list(path) {
                Ok(entries) => entries.iter().for_each(|it| self.add_tree(it, skipped, project)),
                Err(error) => self.add_gap(&path.display().to_string(), error),
            }
        }
    }
}

/// Returns the size of the files below a directory.
///
/// What cannot be read counts as empty. The size only serves to notice shrunken data, so too small
/// a result at worst keeps an older backup. Saving the directory reports unreadable files as gaps.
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
