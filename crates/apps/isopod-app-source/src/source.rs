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
use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use isopod_app::{Application, Commit, Origin};
use isopod_base::{files, stored, user_places};
use isopod_compose::normalize_name;
use serde::{Deserialize, Serialize};

use crate::Account;
use crate::tree::{self, Version};

const SOURCES: &str = "isopod/sources";
const FORMAT: u32 = 1;

/// The sources of one account.
#[derive(Clone)]
pub struct Sources(PathBuf);

/// The locked directory of one application.
pub struct Source {
    /// The application, or the preview.
    pub name: String,
    home: PathBuf,
    lock: File,
    sources: Sources,
}

/// A version, and the way in which it is deployed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deployment {
    /// The ID of its files.
    pub version: String,
    /// The flags of `up`.
    pub words: Vec<String>,
    /// The branch, if this is a preview.
    pub preview: Option<String>,
    /// The commit, if the files came by `git push`.
    #[serde(default)]
    pub commit: Option<Commit>,
    /// Whether its compose file was generated, since it was sent without one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_generated: bool,
}

/// A push whose release has succeeded.
#[derive(Clone, Serialize, Deserialize)]
pub struct AcceptedPush {
    /// The full name of its branch.
    pub reference: String,
    /// The commit that the branch had before.
    pub base: Option<String>,
}

/// The last commit that a push has released, through whichever account and server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tip {
    /// The full name of its branch.
    pub reference: String,
    /// Its ID.
    pub commit: String,
}

/// The part of the state that is the same on all servers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Pushes {
    /// The deployment of each kept release, by the ID of its request. A release's number is no
    /// usable key, since numbers begin again after `down`.
    pub releases: BTreeMap<String, Deployment>,
    /// The last successful deployment.
    pub last: Option<Deployment>,
    /// The time of the last successful deployment, in seconds since 1970.
    pub time_s: u64,
    /// The last commit that `git push` has released.
    pub tip: Option<Tip>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct State {
    version: u32,
    /// The version in the tree. During a change, and after its interruption, there are several.
    in_tree: Vec<String>,
    #[serde(flatten)]
    pushes: Pushes,
    last_push: Option<AcceptedPush>,
}

impl Pushes {
    /// Returns the time since the last deployment, or zero if its time lies in the future.
    #[must_use]
    pub fn idle_time(&self) -> Duration {
        Duration::from_secs(seconds_of(SystemTime::now()).saturating_sub(self.time_s))
    }
}

impl State {
    fn read(home: &Path) -> Result<Self> {
        let path = home.join("state.json");
        let Some(mut state) = stored::read::<Self>(&path, FORMAT)? else {
            return Ok(Self { version: FORMAT, ..Self::default() });
        };

        // An earlier isopod did not record the time, so the file's modification time stands in.
        if state.pushes.time_s == 0 && state.pushes.last.is_some() {
            state.pushes.time_s = seconds_of(path.metadata()?.modified()?);
        }
        Ok(state)
    }
}

impl Sources {
    /// Returns the sources of this process's account.
    pub fn own() -> Result<Self> {
        let data =
            user_places::data_directory().context("a pushed project needs a home directory")?;
        Ok(Self(data.join(SOURCES)))
    }

    /// Returns root's sources, which every account that deploys through `sudo` shares.
    pub fn of_root(accounts: &[Account]) -> Result<Self> {
        let root = accounts.iter().find(|it| it.is_root()).context("root has no home directory")?;
        Ok(Self(root.home.join(".local/share").join(SOURCES)))
    }

    /// Creates the directory of the sources, which only the account can read, and returns it.
    pub fn directory(&self) -> Result<PathBuf> {
        create_private(&self.0).map(|()| self.0.clone())
    }

    /// Creates a project's directory, and waits until no other command uses it.
    pub fn open(&self, name: &str) -> Result<Source> {
        let source = self.create(name)?;
        source.lock.lock().with_context(|| format!("lock {}", source.home.display()))?;
        Ok(source)
    }

    /// Like [`Self::open`], but returns `None` while a command uses it.
    pub fn open_if_idle(&self, name: &str) -> Result<Option<Source>> {
        let source = self.create(name)?;
        match source.lock.try_lock() {
            Err(TryLockError::WouldBlock) => Ok(None),
            locked => Ok(locked.map(|()| Some(source))?),
        }
    }

    /// Like [`Self::open`], but returns `None` for a project that was never pushed.
    pub fn open_existing(&self, name: &str) -> Result<Option<Source>> {
        if self.has(name)? { self.open(name).map(Some) } else { Ok(None) }
    }

    fn create(&self, name: &str) -> Result<Source> {
        let home = self.home(name)?;
        create_private(&home.join("versions"))?;
        let path = home.join("lock");
        let lock = File::create(&path).with_context(|| format!("create {}", path.display()))?;
        Ok(Source { name: name.to_owned(), sources: self.clone(), home, lock })
    }

    fn home(&self, name: &str) -> Result<PathBuf> {
        ensure!(!name.is_empty() && normalize_name(name) == name, "invalid project name {name:?}");
        Ok(self.0.join(name))
    }

    /// Reports whether a project was pushed. An invalid name never was.
    fn has(&self, name: &str) -> Result<bool> {
        let Ok(home) = self.home(name) else { return Ok(false) };
        // After `sudo -u`, the home directory may be another account's, and `up` must still work.
        let absent = [ErrorKind::NotADirectory, ErrorKind::PermissionDenied];
        match home.join("state.json").try_exists() {
            Err(error) if absent.contains(&error.kind()) => Ok(false),
            found => found.with_context(|| format!("examine {}", home.display())),
        }
    }

    /// Returns the names of the projects that were pushed.
    pub fn names(&self) -> Result<Vec<String>> {
        let mut names = files::names(&self.0)?;
        // One project that cannot be examined must not hold up the pushes of all others.
        names.retain(|name| self.has(name).unwrap_or(false));
        Ok(names)
    }

    /// Returns a project's deployments.
    pub fn pushes(&self, name: &str) -> Result<Pushes> {
        Ok(State::read(&self.home(name)?)?.pushes)
    }

    /// Returns the directory with the files of a project's last deployment, if they are here.
    pub fn files(&self, name: &str) -> Result<Option<PathBuf>> {
        if !self.has(name)? {
            return Ok(None);
        }
        let home = self.home(name)?;
        let State { in_tree, pushes, .. } = State::read(&home)?;
        let directory = match pushes.last.filter(|last| !in_tree.contains(&last.version)) {
            Some(last) => home.join("versions").join(last.version),
            None => home.join("tree").join(name),
        };
        // The caller only looks for a compose file there, so a directory that cannot be examined is
        // of no more use than a missing one.
        Ok(directory.is_dir().then_some(directory))
    }

    /// Returns a version as an archive, unless it is too large or not here.
    pub fn pack(&self, name: &str, version: &str) -> Result<Option<Vec<u8>>> {
        let directory = self.home(name)?.join("versions").join(version);
        if directory.try_exists()? { tree::pack(&directory) } else { Ok(None) }
    }
}

fn seconds_of(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}

fn create_private(path: &Path) -> Result<()> {
    let created = DirBuilder::new().recursive(true).mode(0o700).create(path);
    created.with_context(|| format!("create {}", path.display()))
}

impl Source {
    /// Returns the directory that `up` reads. It is named after the project, since the service of a
    /// lone Dockerfile takes the name of its directory.
    pub fn tree(&self) -> PathBuf {
        self.home.join("tree").join(&self.name)
    }

    /// Keeps a version, and returns its ID.
    pub fn add(&self, version: Version) -> Result<String> {
        let id = tree::identify(&tree::manifest(&version.directory())?);
        // If the path cannot be examined, the rename fails and reports the cause.
        if !self.version(&id).exists() {
            // The files must be on the disk before the rename, or a power cut could leave them empty.
            rustix::fs::syncfs(File::open(&self.home)?)?;
            fs::rename(version.directory(), self.version(&id)).context("store the project")?;
        }
        Ok(id)
    }

    /// Puts the files of a version into the tree. Returns the ID of the version that was there.
    pub fn check_out(&self, id: &str) -> Result<Option<String>> {
        let mut state = self.state()?;
        let former = state.in_tree.clone();

        // Planning may refuse the version, so it comes before the version is added to `in_tree`.
        fs::create_dir_all(self.tree())?;
        let change = self.plan(&former, id)?;

        state.in_tree.push(id.to_owned());
        self.save(&state)?;
        if let Err(error) = tree::apply(&self.tree(), &change, &self.version(id)) {
            // Containers serve these files. The way back frees whatever has filled the disk.
            if let Some(running) = former.first() {
                self.plan(&state.in_tree, running)
                    .and_then(|back| tree::apply(&self.tree(), &back, &self.version(running)))
                    .with_context(|| format!("{error:#}, and the former files cannot return"))?;
            }
            return Err(error);
        }
        rustix::fs::syncfs(File::open(&self.home)?)?;

        state.in_tree = vec![id.to_owned()];
        self.save(&state)?;
        Ok(former.into_iter().next())
    }

    /// Plans the change to the version `id`, from a tree that has files of the versions `in_tree`.
    fn plan(&self, in_tree: &[String], id: &str) -> Result<tree::Change> {
        let manifests = in_tree.iter().map(|id| tree::manifest(&self.version(id)));
        tree::plan(&self.tree(), &manifests.collect::<Result<Vec<_>>>()?, &self.version(id))
    }

    /// Notes the deployment of the release that runs, and forgets those that no rollback can reach.
    pub fn record(&self, application: &Application, deployment: Deployment) -> Result<()> {
        let mut state = self.state()?;
        let kept = application.releases.iter().filter(|release| release.is_kept);
        let origins = Vec::from_iter(kept.filter_map(|it| origin_of(application, it.number)));
        state.pushes.releases.retain(|id, _| origins.contains(&id.as_str()));

        let current = application.current.and_then(|number| origin_of(application, number));
        state.pushes.releases.extend(current.map(|id| (id.to_owned(), deployment.clone())));
        state.pushes.last = Some(deployment);
        state.pushes.time_s = seconds_of(SystemTime::now());
        self.save(&state)
    }

    /// Returns the deployment of the release that runs, if that was pushed here.
    pub fn running(&self, application: &Application) -> Result<Option<Deployment>> {
        let id = application.current.and_then(|number| origin_of(application, number));
        let mut releases = self.state()?.pushes.releases;
        Ok(id.and_then(|id| releases.remove(id)))
    }

    /// Returns its deployments.
    pub fn pushes(&self) -> Result<Pushes> {
        Ok(self.state()?.pushes)
    }

    /// Stores another machine's deployments. `archive` has the files of the last deployment. The tree
    /// is left alone, since it may hold data: only a deployment on this machine changes it.
    pub fn adopt(&self, pushes: Pushes, archive: Option<&[u8]>) -> Result<()> {
        if let (Some(archive), Some(last)) = (archive, &pushes.last) {
            let id = self.add(Version::unpack(&self.sources, archive)?)?;
            ensure!(id == last.version, "the pushed files of {} have arrived damaged", self.name);
        }
        self.save(&State { pushes, ..self.state()? })?;
        self.prune();
        Ok(())
    }

    /// Returns the last push that has succeeded on this machine.
    pub fn last_push(&self) -> Result<Option<AcceptedPush>> {
        Ok(self.state()?.last_push)
    }

    /// Notes that a push has released a commit.
    pub fn note_push(&self, push: AcceptedPush, commit: &str) -> Result<()> {
        let mut state = self.state()?;
        state.pushes.tip =
            Some(Tip { reference: push.reference.clone(), commit: commit.to_owned() });
        self.save(&State { last_push: Some(push), ..state })
    }

    /// Deletes the versions that neither the tree nor a recorded deployment needs.
    ///
    /// Errors are ignored: a leftover version costs only space, and the next call tries again.
    pub fn prune(&self) {
        let Ok(State { in_tree, pushes: Pushes { releases, last, .. }, .. }) = self.state() else {
            return;
        };
        let deployed = releases.into_values().chain(last).map(|deployment| deployment.version);
        let needed = Vec::from_iter(deployed.chain(in_tree).map(|id| self.version(&id)));

        let Ok(entries) = self.home.join("versions").read_dir() else { return };
        let doomed = self.home.join("doomed");
        for path in entries.flatten().map(|entry| entry.path()) {
            if path.is_dir() && !needed.contains(&path) {
                fs::remove_dir_all(&doomed).ok();
                // The rename comes first, so that a half-deleted version never passes for a whole one.
                fs::rename(&path, &doomed).and_then(|()| fs::remove_dir_all(&doomed)).ok();
            }
        }
    }

    /// Deletes everything, with the data of writable bind mounts.
    pub fn delete(self) -> Result<()> {
        fs::remove_dir_all(&self.home).with_context(|| format!("delete {}", self.home.display()))
    }

    /// Returns the directory of a version, which no container can write to.
    #[must_use]
    pub fn version(&self, id: &str) -> PathBuf {
        self.home.join("versions").join(id)
    }

    fn state(&self) -> Result<State> {
        State::read(&self.home)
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

#[cfg(test)]
mod tests {
    use super::*;

    /// `released.jsonl` has a record as 0.2.0 wrote it, and one as 0.3.0 did.
    #[test]
    fn released_states_are_read_whole() {
        let home = tempfile::tempdir().unwrap();
        for line in include_str!("released.jsonl").lines() {
            fs::write(home.path().join("state.json"), line).unwrap();
            let state = State::read(home.path()).unwrap();
            assert!(state.pushes.time_s > 0, "a preview without a time would expire at once");
            isopod_testkit::assert_keeps(line, &serde_json::to_value(state).unwrap());
        }
    }

    #[test]
    fn another_machine_gets_the_files_of_a_released_state() {
        let root = tempfile::tempdir().unwrap();
        let [first, second] = ["a", "b"].map(|name| Sources(root.path().join(name)));
        let mut writer = isopod_tar::Writer::new(Vec::new());
        writer.file("app/page", 0, b"one").unwrap();
        let source = first.open("shop").unwrap();
        let id =
            source.add(Version::unpack(&first, &writer.finish().unwrap()[..]).unwrap()).unwrap();
        let state = format!(
            r#"{{"version":1,"in_tree":[],"releases":{{}},"last":{{"version":"{id}","words":[],"preview":null}}}}"#
        );
        fs::write(source.home.join("state.json"), state).unwrap();
        assert!(first.open_if_idle("shop").unwrap().is_none());

        let archive = first.pack("shop", &id).unwrap().unwrap();
        let copy = second.open("shop").unwrap();
        assert!(copy.adopt(source.pushes().unwrap(), Some(&archive[..40])).is_err());
        assert_eq!(second.files("shop").unwrap(), None);

        copy.adopt(source.pushes().unwrap(), Some(&archive)).unwrap();
        assert_eq!(
            fs::read(second.files("shop").unwrap().unwrap().join("app/page")).unwrap(),
            b"one"
        );
        assert_ne!(copy.pushes().unwrap().time_s, 0);
    }

    #[test]
    fn a_project_that_cannot_be_examined_is_not_absent() {
        let root = tempfile::tempdir().unwrap();
        let sources = Sources(root.path().to_owned());
        // A link to itself fails as a broken disk does: neither as missing nor as forbidden.
        std::os::unix::fs::symlink("shop", root.path().join("shop")).unwrap();

        assert!(sources.open_existing("shop").is_err());
        assert!(sources.open_existing("blog").unwrap().is_none());
    }
}
