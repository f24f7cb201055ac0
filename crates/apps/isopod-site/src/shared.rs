//! A document that all servers of a site share, and that guards access.
//!
//! A single server keeps it in a file. In a cluster it is a Secret, and the file may be this server's copy
//! for its backups. Unlike the site's record, that copy never answers for a cluster that is down, since it may
//! still have a person who was removed.

use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};
use isopod_base::{files, lock};
use serde_json::Value;

use crate::cluster::{Cluster, Stored, is_lost_race};
use crate::document;

/// The time for which the cluster's answer, or its failure, is reused.
const FRESHNESS: Duration = Duration::from_secs(1);
const ATTEMPTS_MAX: u32 = 8;

/// A shared document. Its calls block, and only one process of a machine may change it.
pub struct SharedDocument {
    path: PathBuf,
    /// The name of its Secret, unless it belongs to an engine that is not the system's.
    secret: Option<&'static str>,
    keeps_copy: bool,
    /// The cluster's last answer. The lock also keeps two changes apart.
    latest: Mutex<Option<(Instant, Result<Value, String>)>>,
}

impl SharedDocument {
    /// Returns the document in a file, or in the Secret of this name if the machine is a cluster's server.
    #[must_use]
    pub fn new(path: PathBuf, secret: Option<&'static str>) -> Self {
        Self { path, secret, keeps_copy: true, latest: Mutex::default() }
    }

    /// Makes it delete its file once the cluster has the document. A Secret that is lost then stays lost,
    /// and no older content takes its place.
    #[must_use]
    pub fn without_copy(self) -> Self {
        Self { keeps_copy: false, ..self }
    }

    /// Returns its content, or `null` if it does not exist.
    pub fn read(&self) -> Result<Value> {
        let mut latest = lock(&self.latest);
        if let Some((_, answer)) = latest.as_ref().filter(|(time, _)| time.elapsed() < FRESHNESS) {
            return answer.clone().map_err(|cause| anyhow!(cause));
        }
        let Some((cluster, secret)) = self.cluster()? else { return self.read_file() };

        let answer = self.read_secret(&cluster, secret).map(|stored| stored.content);
        if let Ok(content) = &answer {
            self.update_copy(content);
        }
        let reusable = answer.as_ref().cloned().map_err(|error| format!("{error:#}"));
        *latest = Some((Instant::now(), reusable));
        answer
    }

    /// Replaces its content with the result of `edit`, which is called again if another server writes first.
    pub fn update(&self, edit: &mut dyn FnMut(Value) -> Result<Value>) -> Result<()> {
        let mut latest = lock(&self.latest);
        *latest = None;
        let Some((cluster, secret)) = self.cluster()? else {
            return self.write_file(&edit(self.read_file()?)?);
        };

        let mut attempts = 1;
        loop {
            let Stored { content, revision } = self.read_secret(&cluster, secret)?;
            let mut stored = Stored { content: edit(content)?, revision };
            match cluster.write(secret, &mut stored) {
                Ok(()) => {
                    self.update_copy(&stored.content);
                    return Ok(());
                }
                Err(error) if is_lost_race(&error) && attempts < ATTEMPTS_MAX => attempts += 1,
                Err(error) => return Err(error),
            }
        }
    }

    fn cluster(&self) -> Result<Option<(Cluster, &'static str)>> {
        let Some(secret) = self.secret else { return Ok(None) };
        Ok(Cluster::of_this_machine()?.map(|cluster| (cluster, secret)))
    }

    /// A server that has become a cluster brings its document along, for the servers that join later.
    fn read_secret(&self, cluster: &Cluster, secret: &str) -> Result<Stored<Value>> {
        if let Some(stored) = cluster.read(secret)? {
            return Ok(stored);
        }
        let mut stored = Stored { content: self.read_file()?, revision: None };
        if !stored.content.is_null() {
            cluster.write(secret, &mut stored)?;
        }
        Ok(stored)
    }

    fn read_file(&self) -> Result<Value> {
        Ok(document::read(&self.path)?.unwrap_or_default())
    }

    fn write_file(&self, content: &Value) -> Result<()> {
        if let Some(directory) = self.path.parent() {
            std::fs::DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
        }
        document::write(&self.path, content)
    }

    /// The Secret has the truth, so a full disk costs only the copy.
    fn update_copy(&self, content: &Value) {
        if content.is_null() {
            return;
        }
        let updated = match self.keeps_copy {
            true => self.write_file(content),
            false => files::remove(&self.path).map_err(Into::into),
        };
        if let Err(error) = updated {
            tracing::warn!("cannot update this server's copy of the accounts: {error:#}");
        }
    }
}
