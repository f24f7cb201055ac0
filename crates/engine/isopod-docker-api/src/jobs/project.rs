//! The scheduled services of one project: their file, and the starts of their containers.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{DirBuilder, File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use isopod_app::{DIRECTORY, Place};
use isopod_base::files::{self, ignore_missing};
use isopod_base::stored;
use isopod_base::times::Timestamp;
use isopod_compose::jobs::{JobHistory, Run, SCHEDULE_LABEL, Schedule, TIME_ZONE_LABEL};
use isopod_compose::labels;
use isopod_engine::{ContainerDetails, ErrorKind, WaitCondition};
use serde::{Deserialize, Serialize};
use tokio::task::JoinHandle;

use super::state::JobState;
use super::{LOCK_POLL, SLEEP_MAX, containers, label};
use crate::api::Api;
use crate::apps::{internal, record};
use crate::error::{ApiError, ApiResult};

const FILE: &str = "jobs.json";
const VERSION: u32 = 1;
/// The time for which a start keeps releases waiting. A start may itself wait for a restore.
const LOCK_HOLD_MAX: Duration = Duration::from_secs(10);

/// The memory is the authority, so a full disk neither stops a job nor repeats one.
#[derive(Debug)]
pub(super) struct Project {
    name: String,
    path: PathBuf,
    document: Document,
    /// The file's content, or `None` if it was not understood and so is left alone.
    saved: Option<Vec<u8>>,
    /// The reason why the file cannot be read or written.
    fault: Option<String>,
    /// The tasks that wait for the ends of runs, by service.
    watchers: BTreeMap<String, JoinHandle<()>>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Document {
    version: u32,
    services: BTreeMap<String, JobState>,
}

/// A project's scheduled containers, with the application's lock if that is free.
pub(super) struct Turn {
    /// Without it, a command may be in the middle of replacing the containers.
    lock: Option<Arc<File>>,
    is_elsewhere: bool,
    containers: Vec<ContainerDetails>,
}

impl Turn {
    pub(super) async fn take(api: &Api, name: &str) -> ApiResult<Self> {
        let config = api.engine.config();
        let lock = try_lock(&config.exec_root.join(DIRECTORY), name).unwrap_or_else(|error| {
            tracing::warn!(application = name, %error, "cannot lock, so no job starts");
            None
        });

        // A damaged record is reported elsewhere, and is no reason to stop the jobs.
        let record = record(&config.data_root, name).ok().flatten();
        let is_releasing = record.as_ref().is_some_and(|it| it.transaction.is_some());
        let is_elsewhere = record.is_some_and(|it| it.place != Place::Engine);

        let containers = containers(api, Some(name)).await?;
        Ok(Self { lock: lock.filter(|_| !is_releasing).map(Arc::new), is_elsewhere, containers })
    }

    pub(super) fn is_busy(&self) -> bool {
        self.lock.is_none()
    }

    pub(super) fn newest(&self, service: &str) -> Option<&ContainerDetails> {
        self.of(service).max_by_key(|container| container.created)
    }

    fn of(&self, service: &str) -> impl Iterator<Item = &ContainerDetails> {
        self.containers.iter().filter(move |container| label(container, labels::SERVICE) == service)
    }
}

impl Project {
    pub(super) fn load(data_root: &Path, name: &str) -> Self {
        let path = data_root.join(DIRECTORY).join(name).join(FILE);
        let (services, saved, fault) = match read(&path) {
            Ok((services, bytes)) => (services, Some(bytes), None),
            Err(error) => {
                let fault = format!("cannot read {}: {error}", path.display());
                tracing::warn!(application = name, "{fault}");
                (BTreeMap::new(), None, Some(fault))
            }
        };

        let document = Document { version: VERSION, services };
        Self { name: name.to_owned(), path, document, saved, fault, watchers: BTreeMap::new() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.document.services.is_empty()
    }

    pub(super) fn histories(&self) -> impl Iterator<Item = JobHistory> {
        let now_s = Timestamp::now().seconds();
        self.document.services.iter().map(move |(service, state)| {
            let due = state.due(now_s);
            let next_s = due.as_ref().ok().and_then(|due| due.next_s);
            let runs = state.runs.clone();

            let mut history = JobHistory::new(&self.name, service, &state.schedule, next_s, runs);
            let invalid = due.err().map(|reason| format!("its schedule is invalid: {reason}"));
            history.job.problem = invalid.or(history.job.problem).or_else(|| self.fault.clone());
            history
        })
    }

    /// Brings the states up to date with the containers.
    pub(super) fn observe(&mut self, api: &Arc<Api>, turn: &Turn) {
        let now_s = Timestamp::now().seconds();
        let present =
            BTreeSet::from_iter(turn.containers.iter().map(|it| label(it, labels::SERVICE)));
        let services = &mut self.document.services;
        // A release may remove a container before it creates the successor.
        services.retain(|service, _| turn.is_busy() || present.contains(service.as_str()));
        self.watchers.retain(|_, watcher| !watcher.is_finished());

        for service in present {
            let Some(newest) = turn.newest(service) else { continue };
            let state = services.entry(service.to_owned()).or_default();
            let schedule = Schedule {
                expression: label(newest, SCHEDULE_LABEL).to_owned(),
                time_zone: label(newest, TIME_ZONE_LABEL).to_owned(),
            };
            let is_suspended = turn.is_elsewhere || state.suspended.as_ref() == Some(&newest.id);
            state.follow(schedule, is_suspended, now_s);

            // Somebody may have started the container itself.
            let started = turn.of(service).find_map(|it| Some((it, state.new_start_s(&it.state)?)));
            if let Some((container, started_s)) = started.filter(|_| state.active.is_none()) {
                state.begin(Run::started(service, None, started_s), &container.id);
            }

            let Some(id) = state.active.clone() else { continue };
            state.settle(turn.of(service).find(|it| it.id == id).map(|it| &it.state), now_s);
            if state.active.is_none() {
                tracing::info!(application = self.name, service, "a job has ended");
                self.watchers.remove(service);
            } else if !state.is_starting {
                let watch = || tokio::spawn(watch(Arc::clone(api), self.name.clone(), id));
                self.watchers.entry(service.to_owned()).or_insert_with(watch);
            }
        }
    }

    pub(super) fn set_suspended(
        &mut self,
        service: &str,
        container: &ContainerDetails,
        is_suspended: bool,
    ) {
        if let Some(state) = self.document.services.get_mut(service) {
            state.suspended = is_suspended.then(|| container.id.clone());
            state.follow(state.schedule.clone(), is_suspended, Timestamp::now().seconds());
        }
    }

    /// Starts the runs that are due, and returns the time until the next.
    pub(super) async fn start_due(&mut self, api: &Arc<Api>, turn: &Turn) -> Duration {
        let now = Timestamp::now();
        let mut sleep = if turn.is_busy() { LOCK_POLL } else { SLEEP_MAX };

        let mut startable = Vec::new();
        for (service, state) in &mut self.document.services {
            let Ok(due) = state.due(now.seconds()) else { continue };
            if let Some(time_s) = due.missed_s {
                let reason = if state.active.is_some() {
                    "the run before it had not ended"
                } else {
                    "the engine was down, or a command was changing the application"
                };
                tracing::warn!(application = self.name, service, reason, "a job was missed");
                state.miss(service, time_s, reason);
            }
            if let Some(time_s) = due.startable_s.filter(|_| state.active.is_none()) {
                startable.push((service.clone(), time_s));
            }
            if let Some(next_s) = due.next_s {
                let next = Timestamp::from_nanos(i128::from(next_s) * 1_000_000_000);
                sleep = sleep.min(now.elapsed_at(next));
            }
        }

        for (service, time_s) in startable {
            self.start(api, turn, &service, Some(time_s)).await;
        }
        sleep
    }

    pub(super) async fn run_now(
        &mut self,
        api: &Arc<Api>,
        turn: &Turn,
        service: &str,
    ) -> ApiResult<()> {
        let name = &self.name;
        let obstacle = if self.document.services.get(service).is_some_and(|it| it.active.is_some())
        {
            format!("a run of {service} has not ended")
        } else if turn.is_elsewhere {
            format!("{name} has moved to the cluster")
        } else if turn.is_busy() {
            format!("another command is changing {name}: try again when it is done")
        } else if self.start(api, turn, service, None).await {
            return Ok(());
        } else {
            return Err(internal("start the job", &io::ErrorKind::NotFound.into()));
        };
        Err(ApiError::conflict(obstacle))
    }

    /// Begins a run if the application is locked. Returns whether it has.
    async fn start(
        &mut self,
        api: &Arc<Api>,
        turn: &Turn,
        service: &str,
        scheduled_s: Option<i64>,
    ) -> bool {
        let (Some(lock), Some(container), Some(state)) =
            (turn.lock.clone(), turn.newest(service), self.document.services.get_mut(service))
        else {
            return false;
        };

        state.settled_s = scheduled_s.or(state.settled_s);
        state.is_starting = true;
        state.begin(Run::started(service, scheduled_s, Timestamp::now().seconds()), &container.id);
        tracing::info!(application = self.name, service, "starting a job");

        // The run is on the disk before it starts, so that no time runs twice.
        self.save().await;
        let (name, id) = (self.name.clone(), container.id.clone());
        tokio::spawn(launch(Arc::clone(api), name, service.to_owned(), id, lock));
        true
    }

    /// Writes the file if it has changed. A failure becomes the problem of each job.
    pub(super) async fn save(&mut self) {
        let bytes = match self.is_empty() {
            true => Vec::new(),
            false => serde_json::to_vec(&self.document).expect("it is plain data"),
        };
        // An unreadable file goes with the last job, like any other.
        if self.saved.as_ref().map_or(!bytes.is_empty(), |saved| *saved == bytes) {
            return;
        }

        let path = self.path.clone();
        let work = move || write(&path, &bytes).map(|()| bytes);
        match tokio::task::spawn_blocking(work).await.map_err(io::Error::other).flatten() {
            Ok(bytes) => (self.saved, self.fault) = (Some(bytes), None),
            Err(error) => {
                let fault = format!("cannot write {}: {error}", self.path.display());
                if self.fault.replace(fault.clone()).is_none() {
                    tracing::warn!(application = self.name, "{fault}");
                }
            }
        }
    }
}

async fn launch(api: Arc<Api>, project: String, service: String, id: String, lock: Arc<File>) {
    let mut start = pin!(api.engine.tasks.start_container(&id));
    let in_time = tokio::time::timeout(LOCK_HOLD_MAX, &mut start).await;
    drop(lock);
    let started = match in_time {
        Ok(started) => started,
        Err(_elapsed) => start.await,
    };

    let mut projects = api.jobs.projects.lock().await;
    let state = projects.get_mut(&project).and_then(|it| it.document.services.get_mut(&service));
    if let Some(state) = state {
        state.is_starting = false;
        if let Some(error) = started.err().filter(|it| !matches!(it.kind(), ErrorKind::NotModified))
        {
            let reason = format!("it cannot start: {}", error.full_message());
            tracing::warn!(application = project, service, reason, "a job has failed");
            state.fail(Timestamp::now().seconds(), reason);
        }
    }
    api.jobs.wake(&project);
}

async fn watch(api: Arc<Api>, project: String, id: String) {
    if let Ok(wait) = api.engine.tasks.wait_container(&id, WaitCondition::NotRunning).await {
        // The pause keeps a wait that ends too early from spinning.
        tokio::join!(wait.result(), tokio::time::sleep(LOCK_POLL / 5));
    }
    api.jobs.wake(&project);
}

/// Takes the lock of releases, unless somebody has it.
fn try_lock(directory: &Path, name: &str) -> io::Result<Option<File>> {
    DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
    let path = directory.join(format!("{name}.lock"));
    let file = OpenOptions::new().create(true).write(true).truncate(false).open(path)?;

    match file.try_lock() {
        // Its content names the last holder to those who wait.
        Ok(()) => file.set_len(0).map(|()| Some(file)),
        Err(TryLockError::WouldBlock) => Ok(None),
        Err(TryLockError::Error(error)) => Err(error),
    }
}

fn read(path: &Path) -> io::Result<(BTreeMap<String, JobState>, Vec<u8>)> {
    let Some(bytes) = files::read(path)? else { return Ok(Default::default()) };
    Ok((stored::decode::<Document>(&bytes, VERSION)?.services, bytes))
}

/// Replaces the file, or deletes it if there are no bytes.
fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let directory = path.parent().unwrap_or(path);
    if bytes.is_empty() {
        return ignore_missing(std::fs::remove_file(path));
    }

    if !directory.exists() {
        DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
        let synced = directory.ancestors().take(3).try_for_each(files::sync_directory);
        synced.map_err(|error| error.source)?;
    }
    files::replace(path, bytes, 0o600).map_err(|error| error.source)
}
