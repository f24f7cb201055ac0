//! The versions of an application that were pushed to this account, and the release of each.
//!
//! ```text
//! ~/.local/share/isopod/sources/NAME/
//!     lock          held by the command that uses the directory
//!     state.json    a `State`
//!     versions/ID/  the files as they were sent
//!     tree/NAME/    the files that `up` reads, and the data of writable bind mounts
//! ```

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File};
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use isopod_base::{files, user_places};
use isopod_client::api::apps::{Application, Commit, Origin};
use isopod_compose::normalize_name;
use serde::{Deserialize, Serialize};

use super::tree::{self, Version};

const SOURCES: &str = "isopod/sources";
const FORMAT: u32 = 1;

/// The locked directory of one application.
pub(super) struct Source {
    pub(super) name: String,
    home: PathBuf,
    _lock: File,
}

/// A version, and the way in which it is deployed.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Deployment {
    pub(super) version: String,
    /// The flags of `up`.
    pub(super) words: Vec<String>,
    /// The branch, if this is a preview.
    pub(super) preview: Option<String>,
    /// The commit, if Git has brought it.
    #[serde(default)]
    pub(super) commit: Option<Commit>,
}

/// A push whose release has succeeded.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct AcceptedPush {
    pub(super) reference: String,
    /// The commit that the branch had before.
    pub(super) base: Option<String>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct State {
    version: u32,
    /// The version in the tree. During a change, and after its interruption, there are several.
    in_tree: Vec<String>,
    /// The deployment of each kept release, by the ID of its request. Numbers begin again after `down`.
    releases: BTreeMap<String, Deployment>,
    /// The last one that has succeeded.
    last: Option<Deployment>,
    last_push: Option<AcceptedPush>,
}

/// Returns the directory of all sources, which only this account can read.
pub(super) fn root() -> Result<PathBuf> {
    let data = user_places::data_directory().context("a pushed project needs a home directory")?;
    let root = data.join(SOURCES);
    create_private(&root)?;
    Ok(root)
}

fn create_private(path: &Path) -> Result<()> {
    let created = DirBuilder::new().recursive(true).mode(0o700).create(path);
    created.with_context(|| format!("create {}", path.display()))
}

impl Source {
    /// Creates the directory, and waits until no other command uses it.
    pub(super) fn open(name: &str) -> Result<Self> {
        ensure!(!name.is_empty() && normalize_name(name) == name, "invalid project name {name:?}");
        let home = root()?.join(name);
        create_private(&home.join("versions"))?;

        let path = home.join("lock");
        let lock = File::create(&path).and_then(|file| file.lock().map(|()| file));
        let lock = lock.with_context(|| format!("lock {}", path.display()))?;
        Ok(Self { name: name.to_owned(), home, _lock: lock })
    }

    pub(super) fn open_existing(name: &str) -> Result<Option<Self>> {
        Self::find_tree(name).map(|_| Self::open(name)).transpose()
    }

    pub(super) fn find_tree(name: &str) -> Option<PathBuf> {
        let home = user_places::data_directory()?.join(SOURCES).join(name);
        Some(home.join("tree").join(name)).filter(|it| normalize_name(name) == name && it.is_dir())
    }

    /// Returns the names of the projects that were pushed to this account.
    pub(super) fn names() -> Result<Vec<String>> {
        let root = root()?;
        let mut names = Vec::new();
        for entry in root.read_dir().with_context(|| format!("list {}", root.display()))? {
            names.extend(entry?.file_name().into_string());
        }
        names.retain(|name| Self::find_tree(name).is_some());
        Ok(names)
    }

    /// Returns the time since a project's last deployment, each of which writes its state.
    pub(super) fn idle_time(name: &str) -> Result<Duration> {
        let path = root()?.join(name).join("state.json");
        let written = path.metadata().and_then(|metadata| metadata.modified());
        // A time in the future counts as now.
        Ok(written
            .with_context(|| format!("read {}", path.display()))?
            .elapsed()
            .unwrap_or_default())
    }

    /// Returns the tree. A lone Dockerfile's service has its name.
    pub(super) fn tree(&self) -> PathBuf {
        self.home.join("tree").join(&self.name)
    }

    /// Keeps a version, and returns its ID.
    pub(super) fn add(&self, version: Version) -> Result<String> {
        let id = tree::identify(&tree::manifest(&version.directory())?);
        if !self.version(&id).exists() {
            // A version that a power cut has emptied would be taken for whole.
            rustix::fs::syncfs(File::open(&self.home)?)?;
            fs::rename(version.directory(), self.version(&id)).context("store the project")?;
        }
        Ok(id)
    }

    /// Gives the tree a version. Returns the one that it had.
    pub(super) fn check_out(&self, id: &str) -> Result<Option<String>> {
        let mut state = self.state()?;
        let former = state.in_tree.clone();
        let manifests = former.iter().map(|id| tree::manifest(&self.version(id)));
        let earlier = manifests.collect::<Result<Vec<_>>>()?;

        // A version that is refused must not count as one of the tree's.
        fs::create_dir_all(self.tree())?;
        let change = tree::plan(&self.tree(), &earlier, &self.version(id))?;

        state.in_tree.push(id.to_owned());
        self.save(&state)?;
        tree::apply(&self.tree(), &change, &self.version(id))?;
        rustix::fs::syncfs(File::open(&self.home)?)?;

        state.in_tree = vec![id.to_owned()];
        self.save(&state)?;
        Ok(former.into_iter().next())
    }

    /// Notes the deployment of the release that runs, and forgets those that no rollback can reach.
    pub(super) fn record(&self, application: &Application, deployment: Deployment) -> Result<()> {
        let mut state = self.state()?;
        let kept = application.releases.iter().filter(|release| release.is_kept);
        let origins = Vec::from_iter(kept.filter_map(|it| origin_of(application, it.number)));
        state.releases.retain(|id, _| origins.contains(&id.as_str()));

        let current = application.current.and_then(|number| origin_of(application, number));
        state.releases.extend(current.map(|id| (id.to_owned(), deployment.clone())));
        state.last = Some(deployment);
        self.save(&state)
    }

    /// Returns the deployment of the release that runs, if that was pushed here.
    pub(super) fn running(&self, application: &Application) -> Result<Option<Deployment>> {
        let id = application.current.and_then(|number| origin_of(application, number));
        let mut releases = self.state()?.releases;
        Ok(id.and_then(|id| releases.remove(id)))
    }

    pub(super) fn last(&self) -> Result<Option<Deployment>> {
        Ok(self.state()?.last)
    }

    pub(super) fn last_push(&self) -> Result<Option<AcceptedPush>> {
        Ok(self.state()?.last_push)
    }

    pub(super) fn note_push(&self, push: AcceptedPush) -> Result<()> {
        self.save(&State { last_push: Some(push), ..self.state()? })
    }

    /// Deletes the versions that nothing needs. One that stays costs only space.
    pub(super) fn prune(&self) {
        let Ok(State { in_tree, releases, last, .. }) = self.state() else { return };
        let deployed = releases.into_values().chain(last).map(|deployment| deployment.version);
        let needed = Vec::from_iter(deployed.chain(in_tree).map(|id| self.version(&id)));

        for entry in self.home.join("versions").read_dir().into_iter().flatten().flatten() {
            // A version that is half deleted must not keep its name. The next call tries again.
            let doomed = self.home.join("doomed");
            if !needed.contains(&entry.path()) {
                fs::remove_dir_all(&doomed).ok();
                fs::rename(entry.path(), &doomed).and_then(|()| fs::remove_dir_all(&doomed)).ok();
            }
        }
    }

    /// Deletes everything, with the data of writable bind mounts.
    pub(super) fn delete(self) -> Result<()> {
        fs::remove_dir_all(&self.home).with_context(|| format!("delete {}", self.home.display()))
    }

    fn version(&self, id: &str) -> PathBuf {
        self.home.join("versions").join(id)
    }

    fn state(&self) -> Result<State> {
        let path = self.home.join("state.json");
        let bytes = match fs::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                return Ok(State { version: FORMAT, ..State::default() });
            }
            read => read.with_context(|| format!("read {}", path.display()))?,
        };
        let state: State = serde_json::from_slice(&bytes)
            .with_context(|| format!("{} is damaged", path.display()))?;
        ensure!(state.version <= FORMAT, "{} was written by a newer isopod", path.display());
        Ok(state)
    }

    fn save(&self, state: &State) -> Result<()> {
        Ok(files::replace(&self.home.join("state.json"), &serde_json::to_vec(state)?, 0o600)?)
    }
}

/// Returns the ID of the request that has brought a release's code, following rollbacks.
fn origin_of(application: &Application, mut number: u64) -> Option<&str> {
    loop {
        let release = application.release(number)?;
        match release.origin {
            // A rollback by an earlier isopod names only the release that it went to.
            Origin::Rollback(earlier) if earlier < number && release.deployment_id.is_empty() => {
                number = earlier;
            }
            _ => return Some(release.deployment()).filter(|id| !id.is_empty()),
        }
    }
}
