//! The files of a move between machines, in `DATA-ROOT/apps/NAME`. Each has `"version": 1`.
//!
//! | file | machine | holds |
//! | --- | --- | --- |
//! | `move.json` | source | the [`Move`] that is under way. While it exists, the engine keeps a worker running |
//! | `last-move.json` | source | the same file, once the move has ended |
//! | `move-abandoned` | source | nothing; the user has declared the target gone |
//! | `move-key`, `move-key.pub`, `move-known-hosts` | source | its login to the target |
//! | `incoming.json` | target | its [`Side`], which is all that the source's key can act on |

use std::collections::{BTreeMap, BTreeSet};
use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use isopod_app_move::mover::Progress;
use isopod_app_move::verdict::Verdict;
use isopod_app_move::{Kind, Phase};
use isopod_base::files::{self, sync_directory};
use isopod_client::api::apps::{DIRECTORY, MOVE_FILE};
use isopod_kube_join::state;
use serde::{Deserialize, Serialize};

use super::super::record::{Container, Workload};
use super::access::Login;

/// One machine's part of a move.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Side {
    pub(super) workload: Workload,
    /// On the target, `was_running` says that a container is to run.
    pub(super) containers: Vec<Container>,
    /// The directory of each of the workload's transfers, without symbolic links.
    pub(super) directories: BTreeMap<String, PathBuf>,
}

/// A move with its progress, as the source keeps it.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Move {
    pub(super) side: Side,
    /// The target, as the user has named it.
    pub(super) target_url: String,
    pub(super) login: Login,
    /// The host and path of each route.
    pub(super) domains: BTreeSet<(String, String)>,
    /// In seconds since 1970. It names the directories that are set aside.
    pub(super) requested_at_s: i64,
    #[serde(flatten)]
    pub(super) progress: Progress,
    /// The HTTP status of each domain and path that answered before the move.
    pub(super) answers: BTreeMap<String, u16>,
    /// The URLs that the source's proxy could not serve either.
    pub(super) broken_urls: BTreeSet<String>,
    /// The transfers whose writers were all up when the start on the target failed.
    pub(super) healthy: BTreeSet<String>,
    /// The version of each transfer with which the project returns.
    pub(super) verdicts: BTreeMap<String, Verdict>,
    /// The names of the receivers that the target pings in the source's place.
    #[serde(default)]
    pub(super) heartbeats: BTreeSet<String>,
    /// The containers that stand for the project's routes on the source.
    pub(super) forwarders: Vec<String>,
    /// The reason why requests to the source do not reach the target.
    pub(super) forwarding_failure: Option<String>,
    /// In milliseconds since 1970, by the source's clock.
    pub(super) stopped_at_ms: i64,
    pub(super) started_at_ms: i64,
}

/// A move as the target keeps it.
#[derive(Serialize, Deserialize)]
pub(super) struct Incoming {
    pub(super) side: Side,
    pub(super) requested_at_s: i64,
    /// The file that admits the source's key.
    pub(super) authorized_keys: PathBuf,
    /// The receivers that this machine pings once the move stands, by name.
    #[serde(default)]
    pub(super) heartbeats: BTreeMap<String, serde_json::Value>,
}

/// The directory of an application's files.
pub(super) struct Files(PathBuf);

impl Side {
    /// Returns the containers that run while the application is on this side.
    pub(super) fn containers_to_start(&self) -> Vec<Container> {
        let is_due = |container: &&Container| {
            let mut services = self.workload.running.iter();
            let is_scheduled = services.any(|it| it.is_scheduled && it.name == container.service);
            container.was_running && !is_scheduled
        };
        self.containers.iter().filter(is_due).cloned().collect()
    }
}

impl Move {
    pub(super) fn new(side: Side, target_url: String, login: Login, requested_at_s: i64) -> Self {
        Self {
            side,
            target_url,
            login,
            domains: BTreeSet::new(),
            requested_at_s,
            progress: Progress::new(Kind::Move),
            answers: BTreeMap::new(),
            broken_urls: BTreeSet::new(),
            healthy: BTreeSet::new(),
            verdicts: BTreeMap::new(),
            heartbeats: BTreeSet::new(),
            forwarders: Vec::new(),
            forwarding_failure: None,
            stopped_at_ms: 0,
            started_at_ms: 0,
        }
    }
}

impl Files {
    pub(super) fn new(data_root: &Path, project: &str) -> Result<Self> {
        let is_valid = !project.is_empty() && isopod_compose::normalize_name(project) == project;
        ensure!(is_valid, "invalid project name {project:?}");
        Ok(Self(data_root.join(DIRECTORY).join(project)))
    }

    pub(super) fn create(&self) -> Result<()> {
        let created = DirBuilder::new().recursive(true).mode(0o700).create(&self.0);
        created.with_context(|| format!("cannot create {}", self.0.display()))?;
        Ok(self.0.ancestors().take(3).try_for_each(sync_directory)?)
    }

    pub(super) fn key(&self) -> PathBuf {
        self.0.join("move-key")
    }

    pub(super) fn public_key(&self) -> PathBuf {
        self.0.join("move-key.pub")
    }

    pub(super) fn known_hosts(&self) -> PathBuf {
        self.0.join("move-known-hosts")
    }

    pub(super) fn abandoned(&self) -> PathBuf {
        self.0.join("move-abandoned")
    }

    /// Returns the file that the one process locks which acts on this machine's side.
    pub(super) fn lock(&self) -> PathBuf {
        self.0.join("move.lock")
    }

    /// Returns the move that has a worker.
    pub(super) fn open_move(&self) -> Result<Option<Move>> {
        Ok(state::read(&self.0.join(MOVE_FILE))?)
    }

    /// Returns the latest move. One whose worker still cleans up counts as under way.
    pub(super) fn latest_move(&self) -> Result<Option<Move>> {
        let Some(mut record) = self.open_move()? else {
            return Ok(state::read(&self.last_move())?);
        };
        record.progress.phase = match record.progress.phase {
            Phase::Done => Phase::Committing,
            Phase::Failed => Phase::Discarding,
            open => open,
        };
        Ok(Some(record))
    }

    pub(super) fn save_move(&self, record: &Move) -> Result<()> {
        Ok(state::write(&self.0.join(MOVE_FILE), record)?)
    }

    /// Deletes the login, and marks the move as ended.
    pub(super) fn close_move(&self) -> Result<()> {
        self.remove_login()?;
        std::fs::rename(self.0.join(MOVE_FILE), self.last_move()).context("cannot end the move")?;
        Ok(sync_directory(&self.0)?)
    }

    pub(super) fn remove_login(&self) -> Result<()> {
        let paths = [self.key(), self.public_key(), self.known_hosts(), self.abandoned()];
        Ok(paths.iter().try_for_each(|path| files::remove(path))?)
    }

    pub(super) fn incoming(&self) -> Result<Option<Incoming>> {
        Ok(state::read(&self.incoming_path())?)
    }

    /// The move by which the application has once left is no longer the latest.
    pub(super) fn save_incoming(&self, incoming: &Incoming) -> Result<()> {
        files::remove(&self.last_move())?;
        Ok(state::write(&self.incoming_path(), incoming)?)
    }

    pub(super) fn remove_incoming(&self) -> Result<()> {
        Ok(files::remove(&self.incoming_path())?)
    }

    fn last_move(&self) -> PathBuf {
        self.0.join("last-move.json")
    }

    fn incoming_path(&self) -> PathBuf {
        self.0.join("incoming.json")
    }
}
