//! An application's files in the engine's data root. DESIGN.md has their formats and order.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{DirBuilder, File};
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use isopod_app::{
    Application, CHECKPOINT_MISSED_FILE, DIRECTORY, Inventory, Options, Outputs, PENDING_FILE,
    PendingVariables, Place, RECORD_FILE, Source, VARIABLES_FILE, VERSION, Variables,
};
use isopod_base::files::{self, FileError};
use isopod_base::stored::{self, FormatError};
use isopod_base::times::Timestamp;
use isopod_compose_executor::Model;
use isopod_trash::INCOMPLETE_FILE;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::error::{Error, Result};
use crate::operations::Upgrade;

const MODELS: &str = "models";
const SOURCES: &str = "sources";
const OUTPUTS_FILE: &str = "outputs.json";
const STOPS_FILE: &str = "stops.json";
const TASK_FILE: &str = "task.json";
const HOLDS_FILE: &str = "holds.json";
/// The engine looks for this file at boot.
const HALTED_FILE: &str = "halted.json";
const COPIED_FILE: &str = "copied.json";

/// The work of the open transaction, which outlives its client.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Task {
    pub(crate) goal: Goal,
    /// The application's inventory after a success.
    pub(crate) inventory: Option<Inventory>,
    /// The services that had containers. Only an earlier isopod wrote this, in place of a return plan.
    #[serde(default, skip_serializing)]
    pub(crate) present: Option<BTreeSet<String>>,
    /// The services of `present` that had exited by themselves.
    #[serde(default, skip_serializing)]
    pub(crate) completed: BTreeSet<String>,
    /// The databases whose data must be converted before the first phase.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) upgrades: Vec<Upgrade>,
}

/// A state to bring the containers to.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Goal {
    pub(crate) model: Model,
    pub(crate) options: Options,
    /// The services whose containers are removed first.
    pub(crate) removed: BTreeSet<String>,
    /// The services that get new containers which are not started, with their numbers.
    #[serde(default)]
    pub(crate) idle: BTreeMap<String, u32>,
    /// Whether it returns to an earlier release, and so runs no job and no `pre_start` hook. Empty
    /// `options.services` then select no service, so scaling and empty plans set this too.
    pub(crate) is_return: bool,
}

/// A file with its format's version.
#[derive(Serialize, Deserialize)]
struct Versioned<T> {
    version: u32,
    content: T,
}

/// The images and volumes that the engine must not prune.
#[derive(Serialize)]
struct Holds<'a> {
    version: u32,
    images: BTreeSet<&'a str>,
    volumes: BTreeSet<&'a str>,
}

pub(crate) struct Store {
    name: String,
    data_root: PathBuf,
    directory: PathBuf,
    /// The lock file that is held during each update of the record or the stops. `SetPlace`
    /// writes the record without holding the application's lock.
    write_lock: PathBuf,
}

impl Store {
    pub(crate) fn new(data_root: &Path, run_directory: &Path, name: &str) -> Self {
        Self {
            name: name.to_owned(),
            data_root: data_root.to_owned(),
            directory: data_root.join(DIRECTORY).join(name),
            write_lock: run_directory.join(format!("{name}.write")),
        }
    }

    /// Returns the store of this application's files in another directory, to be read.
    pub(crate) fn in_directory(&self, directory: &Path) -> Self {
        let Self { name, data_root, write_lock, .. } = self;
        Self {
            name: name.clone(),
            data_root: data_root.clone(),
            directory: directory.to_owned(),
            write_lock: write_lock.clone(),
        }
    }

    /// Takes over the record and the kept releases of another store, without its open transaction.
    pub(crate) fn replace_with(&self, other: &Self) -> Result<Application> {
        let mut application = other.load()?;
        if application.transaction.take().is_some() {
            application.releases.pop();
        }

        for release in application.releases.iter().filter(|release| release.is_kept) {
            self.save_model(release.number, &other.model(release.number)?)?;
            for id in release.services.values().map(|service| &service.source_id) {
                if let Some(source) = other.source(id)? {
                    self.save_source(id, &source)?;
                }
            }
        }
        // The lack of a mark clears none, since the other's data may be only a part.
        if let Some(id) = other.incomplete_mark()? {
            self.mark_incomplete(&id)?;
        }
        if let Some(source) = other.data_source()? {
            self.mark_copy(&source)?;
        }
        self.save_outputs(&other.outputs()?)?;
        self.save(&application)?;
        Ok(application)
    }

    /// Reads the variables' file. Only the engine writes that of a live application.
    pub(crate) fn variables(&self) -> Result<Variables> {
        Ok(read(&self.directory.join(VARIABLES_FILE))?.unwrap_or_default())
    }

    /// Returns the record, if there is one.
    pub(crate) fn find(&self) -> Result<Option<Application>> {
        read(&self.directory.join(RECORD_FILE))
    }

    /// Returns the record, or a new one.
    pub(crate) fn load(&self) -> Result<Application> {
        Ok(self.find()?.unwrap_or_else(|| Application::new(&self.name)))
    }

    /// Saves all of a record but its place, and deletes the files that it no longer names.
    pub(crate) fn save(&self, application: &Application) -> Result<()> {
        let _lock = self.lock()?;
        let place = self.load()?.place;

        // The holds come first, so that the record never names an image that may be pruned.
        let kept = || application.releases.iter().filter(|release| release.is_kept);
        let services = kept().flat_map(|release| release.services.values());
        let holds = Holds {
            version: VERSION,
            images: services
                .flat_map(|it| it.mounted_image_ids.split(' ').chain([it.image_id.as_str()]))
                .filter(|id| !id.is_empty())
                .collect(),
            volumes: kept().flat_map(|release| &release.copies).map(String::as_str).collect(),
        };
        self.write(&self.directory.join(HOLDS_FILE), &holds)?;
        self.write(
            &self.directory.join(RECORD_FILE),
            &Application { place, ..application.clone() },
        )?;

        self.delete_unneeded(application);
        Ok(())
    }

    /// Deletes the files that a record does not name. Failures are logged, and the next save tries
    /// again.
    fn delete_unneeded(&self, application: &Application) {
        let kept = || application.releases.iter().filter(|release| release.is_kept);
        let mut needed = Vec::from_iter(kept().map(|release| self.model_path(release.number)));
        let services = kept().flat_map(|release| release.services.values());
        needed.extend(services.map(|service| self.source_path(&service.source_id)));

        let mut stale = Vec::new();
        for directory in [MODELS, SOURCES].map(|name| self.directory.join(name)) {
            match list(&directory) {
                Ok(paths) => stale.extend(paths.into_iter().filter(|path| !needed.contains(path))),
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => {
                    tracing::warn!(path = %directory.display(), %error, "cannot list old releases");
                }
            }
        }
        if application.transaction.is_none() {
            stale.push(self.directory.join(TASK_FILE));
        }

        for path in stale {
            match std::fs::remove_file(&path) {
                Err(error) if error.kind() != ErrorKind::NotFound => {
                    tracing::warn!(path = %path.display(), %error, "cannot delete an old release");
                }
                _ => {}
            }
        }
    }

    pub(crate) fn set_place(&self, place: Place) -> Result<()> {
        let _lock = self.lock()?;
        self.write(&self.directory.join(RECORD_FILE), &Application { place, ..self.load()? })
    }

    pub(crate) fn mark(&self, number: u64, late_failure: String) -> Result<()> {
        let _lock = self.lock()?;
        let mut application = self.load()?;
        let is_running = application.current == Some(number) && application.transaction.is_none();
        match application.releases.iter_mut().find(|it| is_running && it.number == number) {
            Some(release) => release.late_failure = late_failure,
            None => return Ok(()),
        }
        self.write(&self.directory.join(RECORD_FILE), &application)
    }

    /// Deletes the files of the application. Its variables stay, since they may be the only copy
    /// of a key.
    pub(crate) fn forget(&self) -> Result<()> {
        let _lock = self.lock()?;
        let mut paths = list(&self.directory).map_err(FileError::at("list", &self.directory))?;
        paths.retain(|path| !path.ends_with(VARIABLES_FILE));
        // The record goes first, so that it never names a missing file.
        paths.sort_by_key(|path| !path.ends_with(RECORD_FILE));

        for path in paths {
            // If the path cannot be examined, `remove_file` reports the cause.
            let removed = if path.is_dir() {
                std::fs::remove_dir_all(&path)
            } else {
                std::fs::remove_file(&path)
            };
            removed.map_err(FileError::at("delete", &path))?;
        }
        // The directory stays if it has variables.
        std::fs::remove_dir(&self.directory).ok();
        self.forget_past();
        Ok(())
    }

    /// Keeps the logs and the timeline from the next application of this name. Failures are logged,
    /// since a full disk must not fail the deletion that frees it.
    fn forget_past(&self) {
        let logs = isopod_log_archive::Archive::on_engine(&self.data_root, &self.name);
        if let Err(error) = logs.delete() {
            tracing::warn!(%error, "cannot delete the stored logs");
        }
        let timelines = isopod_timeline::Store::of(&self.data_root);
        if let Err(error) = timelines.forget(&self.name, Timestamp::now().seconds()) {
            tracing::warn!(%error, "cannot end the timeline");
        }
    }

    pub(crate) fn model(&self, number: u64) -> Result<Model> {
        read_versioned(&self.model_path(number))
    }

    pub(crate) fn save_model(&self, number: u64, model: &Model) -> Result<()> {
        self.write(&self.model_path(number), &Versioned { version: VERSION, content: model })
    }

    pub(crate) fn task(&self) -> Result<Task> {
        read_versioned(&self.directory.join(TASK_FILE))
    }

    pub(crate) fn save_task(&self, task: &Task) -> Result<()> {
        self.write(&self.directory.join(TASK_FILE), &Versioned { version: VERSION, content: task })
    }

    pub(crate) fn source(&self, id: &str) -> Result<Option<Source>> {
        Ok(read::<Versioned<Source>>(&self.source_path(id))?.map(|file| file.content))
    }

    pub(crate) fn save_source(&self, id: &str, source: &Source) -> Result<()> {
        self.write(&self.source_path(id), &Versioned { version: VERSION, content: source })
    }

    pub(crate) fn outputs(&self) -> Result<Outputs> {
        let file = read::<Versioned<Outputs>>(&self.directory.join(OUTPUTS_FILE))?;
        Ok(file.map(|file| file.content).unwrap_or_default())
    }

    pub(crate) fn save_outputs(&self, content: &Outputs) -> Result<()> {
        self.write(&self.directory.join(OUTPUTS_FILE), &Versioned { version: VERSION, content })
    }

    pub(crate) fn pending(&self) -> Result<Option<PendingVariables>> {
        let file = read::<Versioned<PendingVariables>>(&self.directory.join(PENDING_FILE))?;
        Ok(file.map(|file| file.content))
    }

    pub(crate) fn set_pending(&self, pending: Option<&PendingVariables>) -> Result<()> {
        let path = self.directory.join(PENDING_FILE);
        if let Some(content) = pending {
            return self.write(&path, &Versioned { version: VERSION, content });
        }

        // If the file came back after a power cut, it would undo later changes of the same names.
        std::fs::remove_file(&path).map_err(FileError::at("delete", &path))?;
        Ok(files::sync_directory(&self.directory)?)
    }

    /// Returns the runs of containers that a user has stopped.
    pub(crate) fn stops(&self) -> BTreeSet<String> {
        // An unreadable file must not prevent a release. At worst, a stopped service passes for a job.
        match read::<Versioned<BTreeSet<String>>>(&self.directory.join(STOPS_FILE)) {
            Ok(file) => file.map(|file| file.content).unwrap_or_default(),
            Err(error) => {
                tracing::warn!(error = error.summary(), "cannot read the stopped services");
                BTreeSet::new()
            }
        }
    }

    pub(crate) fn save_stops(&self, content: &BTreeSet<String>) -> Result<()> {
        let _lock = self.lock()?;
        self.write(&self.directory.join(STOPS_FILE), &Versioned { version: VERSION, content })
    }

    /// Keeps the engine from starting the stopped containers at boot, while their data is replaced.
    pub(crate) fn halt(&self) -> Result<()> {
        self.write(&self.directory.join(HALTED_FILE), &Versioned { version: VERSION, content: () })
    }

    /// Ends [`Self::halt`]. A file that stays concerns only containers which somebody has stopped.
    pub(crate) fn end_halt(&self) {
        if let Err(error) =
            files::ignore_missing(std::fs::remove_file(self.directory.join(HALTED_FILE)))
        {
            tracing::warn!(%error, "cannot delete {HALTED_FILE}");
        }
    }

    /// Notes that the data is about to be replaced, and the checkpoint that repairs it if that fails.
    pub(crate) fn mark_incomplete(&self, checkpoint_id: &str) -> Result<()> {
        let marker = Versioned { version: VERSION, content: checkpoint_id };
        self.write(&self.directory.join(INCOMPLETE_FILE), &marker)
    }

    /// Ends [`Self::mark_incomplete`].
    pub(crate) fn mark_complete(&self) -> Result<()> {
        let path = self.directory.join(INCOMPLETE_FILE);
        match std::fs::remove_file(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            removed => removed.map_err(FileError::at("delete", &path))?,
        }
        Ok(files::sync_directory(&self.directory)?)
    }

    /// Reports whether a replacement of the data has begun, and has not succeeded.
    pub(crate) fn is_incomplete(&self) -> bool {
        !matches!(self.directory.join(INCOMPLETE_FILE).try_exists(), Ok(false))
    }

    /// Fails if a service would start on data whose replacement has failed.
    pub(crate) fn check_complete(&self) -> Result<()> {
        let Some(id) = self.incomplete_mark()? else { return Ok(()) };
        // Only a caller without the lock sees an open transaction, which may still succeed.
        if self.load()?.transaction.is_some() {
            return Ok(());
        }
        Err(Error::Failed(format!(
            "the data of {} is incomplete, since an upgrade or a restore has failed: run `isopod \
             rollback --data --checkpoint {id}`. If you have repaired it yourself, delete {} on the \
             server",
            self.name,
            self.directory.join(INCOMPLETE_FILE).display()
        )))
    }

    fn incomplete_mark(&self) -> Result<Option<String>> {
        let file = read::<Versioned<String>>(&self.directory.join(INCOMPLETE_FILE))?;
        Ok(file.map(|file| file.content))
    }

    /// Notes that the application is about to get a copy of another's data.
    pub(crate) fn mark_copy(&self, source: &str) -> Result<()> {
        let marker = Versioned { version: VERSION, content: source };
        self.write(&self.directory.join(COPIED_FILE), &marker)
    }

    /// Ends [`Self::mark_copy`].
    pub(crate) fn unmark_copy(&self) -> Result<()> {
        let path = self.directory.join(COPIED_FILE);
        let removed = files::ignore_missing(std::fs::remove_file(&path));
        Ok(removed.map_err(FileError::at("delete", &path))?)
    }

    /// Returns the application that [`Self::mark_copy`] has named.
    pub(crate) fn data_source(&self) -> Result<Option<String>> {
        let file = read::<Versioned<String>>(&self.directory.join(COPIED_FILE))?;
        Ok(file.map(|file| file.content))
    }

    /// Returns the file with the cause for which the last checkpoint was not taken.
    pub(crate) fn missed_path(&self) -> PathBuf {
        self.directory.join(CHECKPOINT_MISSED_FILE)
    }

    fn source_path(&self, id: &str) -> PathBuf {
        self.directory.join(SOURCES).join(format!("{id}.json"))
    }

    fn model_path(&self, number: u64) -> PathBuf {
        self.directory.join(MODELS).join(format!("{number}.json"))
    }

    fn lock(&self) -> Result<File> {
        let locked = File::create(&self.write_lock).and_then(|file| file.lock().map(|()| file));
        Ok(locked.map_err(FileError::at("lock", &self.write_lock))?)
    }

    /// Replaces a file durably, unless it has that content.
    fn write(&self, path: &Path, document: &impl Serialize) -> Result<()> {
        let bytes = serde_json::to_vec(document).map_err(std::io::Error::other);
        let bytes = bytes.map_err(FileError::at("encode", path))?;
        // A file that cannot be read is replaced.
        if std::fs::read(path).is_ok_and(|present| present == bytes) {
            return Ok(());
        }

        let parent = path.parent().unwrap_or(&self.directory);
        // If the directory cannot be examined, its creation reports the cause.
        if !parent.exists() {
            let created = DirBuilder::new().recursive(true).mode(0o700).create(parent);
            created.map_err(FileError::at("create", parent))?;
            // Any of these may have a new entry: the application's directory, `apps`, the data root.
            self.directory.ancestors().take(3).try_for_each(files::sync_directory)?;
        }
        Ok(files::replace(path, &bytes, 0o600)?)
    }
}

fn list(directory: &Path) -> std::io::Result<Vec<PathBuf>> {
    directory.read_dir()?.map(|entry| Ok(entry?.path())).collect()
}

fn read_versioned<T: DeserializeOwned>(path: &Path) -> Result<T> {
    let missing = || FileError::at("read", path)(ErrorKind::NotFound.into());
    Ok(read::<Versioned<T>>(path)?.ok_or_else(missing)?.content)
}

fn read<T: DeserializeOwned>(path: &Path) -> Result<Option<T>> {
    let Some(bytes) = files::read(path)? else { return Ok(None) };
    stored::decode(&bytes, VERSION).map(Some).map_err(|source| match source {
        FormatError::Newer => Error::Newer { path: path.to_owned() },
        FormatError::Damaged { .. } => Error::Damaged { path: path.to_owned(), source },
    })
}

#[cfg(test)]
mod tests {
    use isopod_app::{Outcome, Release};
    use isopod_transaction::history;

    use super::*;

    #[test]
    fn a_save_keeps_the_place_and_only_the_needed_models() {
        let root = tempfile::tempdir().expect("a directory");
        let store = Store::new(root.path(), root.path(), "shop");
        let mut application = store.load().expect("a new record");
        for (version, outcome) in [("a", Outcome::Good), ("b", Outcome::Failed)] {
            let copies = [format!("copy-{version}")].into();
            let release = Release { outcome, copies, ..Release::default() };
            let number = history::push(&mut application, release);
            store.save_model(number, &Model::default()).expect("a model");
        }
        let place = Place::Cluster { namespace: "shop".to_owned() };
        store.set_place(place.clone()).expect("a place");

        history::expire(&mut application);
        store.save(&application).expect("a record");

        assert_eq!(store.load().expect("the record"), Application { place, ..application });
        assert!(store.model(1).is_ok() && store.model(2).is_err());
        let holds = std::fs::read_to_string(store.directory.join(HOLDS_FILE)).expect("the holds");
        assert_eq!(holds, r#"{"version":1,"images":[],"volumes":["copy-a"]}"#);
    }

    #[test]
    fn incomplete_data_is_refused_once_its_transaction_has_ended() {
        let root = tempfile::tempdir().expect("a directory");
        let store = Store::new(root.path(), root.path(), "shop");
        store.mark_complete().expect("there is nothing to delete");
        store.mark_incomplete("abc").expect("a marker");

        let transaction = Some(isopod_app::Transaction::default());
        store.save(&Application { transaction, ..Application::new("shop") }).expect("a record");
        store.check_complete().expect("it may still succeed");

        store.save(&Application::new("shop")).expect("a record");
        let error = store.check_complete().expect_err("it is refused");
        assert!(error.to_string().contains("`isopod rollback --data --checkpoint abc`"), "{error}");

        let other = store.in_directory(&root.path().join("other"));
        other.replace_with(&store).expect("a copy");
        assert!(other.is_incomplete());

        store.mark_complete().expect("the marker is deleted");
        assert!(store.check_complete().is_ok() && !store.is_incomplete());
    }

    #[test]
    fn a_forgotten_application_takes_only_its_own_logs_along() {
        let root = tempfile::tempdir().expect("a directory");
        let logs = root.path().join(isopod_log_archive::ENGINE_DIRECTORY);
        for service in ["shop/web", "blog/web"] {
            std::fs::create_dir_all(logs.join(service)).expect("a directory");
        }
        let store = Store::new(root.path(), root.path(), "shop");
        store.save(&Application::new("shop")).expect("a record");

        store.forget().expect("it is deleted");
        assert!(!logs.join("shop").exists() && logs.join("blog").exists());
    }

    #[test]
    fn a_newer_or_damaged_record_is_refused_and_left_alone() {
        let root = tempfile::tempdir().expect("a directory");
        let store = Store::new(root.path(), root.path(), "shop");
        store.save(&Application::new("shop")).expect("a record");

        let path = store.directory.join(RECORD_FILE);
        for (text, expected) in [(r#"{"version":2}"#, "newer isopod"), ("{", "is damaged")] {
            std::fs::write(&path, text).expect("a file");
            let error = store.save(&Application::new("shop")).expect_err("it is refused");
            assert!(error.to_string().contains(expected), "{error}");
            assert_eq!(std::fs::read_to_string(&path).expect("the file"), text);
        }
    }
}
