//! Copies of snapshots in S3. Each object is a snapshot's file, under the same name.
//!
//! An object counts only if it starts with a snapshot's header. So nothing here lists or deletes
//! k3s's snapshots, which have names of the same form and may be in the same folder.

mod settings;
mod uploader;

use std::io;

use isopod_aws::{Bucket, Failure};
use isopod_base::units::go_duration;

pub use self::settings::{NAMESPACE, PREFIX, Settings};
pub use self::uploader::{ROUTE, Source, Uploader, upload_failure};
use super::format::{self, Header};
use super::{Summary, check_name, sort, surplus};

/// The start of an object that is read for its header, which takes about 200 bytes.
const HEADER_BYTES: u64 = 4096;
const DOWNLOAD_PART_BYTES: u64 = 64 << 20;
const PARALLEL_READS: usize = 8;

/// A failure to use S3.
#[derive(Debug, thiserror::Error)]
pub enum S3Error {
    /// A setting is missing or wrong. Its value is left out, since it may be secret.
    #[error("{PREFIX}{name} must be {expected}")]
    Setting {
        /// Its name without [`PREFIX`].
        name: &'static str,
        /// A description of a valid value.
        expected: &'static str,
    },
    /// The Secret with the settings is missing.
    #[error("there is no Secret {0} in {NAMESPACE}, which --etcd-s3-config-secret names")]
    NoSecret(String),
    /// No snapshot has the name.
    #[error("there is no snapshot {name} in {location}")]
    NotFound {
        /// The name.
        name: String,
        /// The folder.
        location: String,
    },
    /// A request failed.
    #[error("cannot {action} {location}")]
    Request {
        /// The operation, as the start of a sentence.
        action: String,
        /// The folder.
        location: String,
        /// The cause.
        source: Failure,
    },
}

type Result<T> = std::result::Result<T, S3Error>;

/// A connection to the folder. Its methods block.
struct Folder {
    bucket: Bucket,
    location: String,
}

impl Settings {
    /// Copies a snapshot on this machine to S3, and returns the copy's description.
    pub async fn upload(&self, snapshot: &Summary) -> Result<Summary> {
        let path = snapshot.path.clone();
        self.write(snapshot, move || std::fs::read(path)).await
    }

    /// Like [`Self::upload`], given the content of the file.
    pub async fn upload_bytes(&self, snapshot: &Summary, file: Vec<u8>) -> Result<Summary> {
        self.write(snapshot, move || Ok(file)).await
    }

    async fn write(
        &self,
        snapshot: &Summary,
        content: impl FnOnce() -> io::Result<Vec<u8>> + Send + 'static,
    ) -> Result<Summary> {
        let name = snapshot.name.clone();
        let write = move |folder: &Folder| folder.bucket.write(&name, &content()?);
        self.run(format!("upload {} to", snapshot.name), write).await?;
        let path = format!("{}/{}", self.location(), snapshot.name).into();
        Ok(Summary { path, ..snapshot.clone() })
    }

    /// Returns the snapshots whose names have a start, the oldest first.
    pub async fn list(&self, start: &str) -> Result<Vec<Summary>> {
        let start = start.to_owned();
        self.run("list".into(), move |folder| folder.list(&start)).await
    }

    /// Returns a snapshot's file.
    pub async fn download(&self, name: &str) -> Result<Vec<u8>> {
        let snapshot = self.find(name).await?;
        self.run(format!("download {name} from"), move |folder| folder.read(&snapshot)).await
    }

    /// Deletes a snapshot.
    pub async fn delete(&self, name: &str) -> Result<()> {
        let Summary { name, .. } = self.find(name).await?;
        self.run(format!("delete {name} from"), move |folder| folder.bucket.remove(&name)).await
    }

    /// Deletes all but the newest `retention` of a server's snapshots with a prefix.
    async fn prune(&self, prefix: &str, server: &str, retention: usize) -> Result<()> {
        if retention == 0 {
            return Ok(());
        }
        let all = self.list(&format!("{prefix}-{server}-")).await?;
        for old in surplus(&all, prefix, server, retention) {
            self.delete(&old.name).await?;
        }
        Ok(())
    }

    async fn find(&self, name: &str) -> Result<Summary> {
        let found = self.list(name).await?.into_iter().find(|snapshot| snapshot.name == name);
        found.ok_or_else(|| S3Error::NotFound { name: name.into(), location: self.location() })
    }

    /// Runs an operation within the time limit. It gets a thread of its own, because the runtime
    /// would wait for one of its blocking threads when the process ends.
    async fn run<T: Send + 'static>(
        &self,
        action: String,
        operation: impl FnOnce(&Folder) -> io::Result<T> + Send + 'static,
    ) -> Result<T> {
        let failed = |source| S3Error::Request { action, location: self.location(), source };
        let settings = self.clone();
        let work = move || -> std::result::Result<T, Failure> {
            let folder = Folder { bucket: settings.connect()?, location: settings.location() };
            Ok(operation(&folder)?)
        };
        let (sender, receiver) = tokio::sync::oneshot::channel();
        if let Err(error) = std::thread::Builder::new().spawn(move || drop(sender.send(work()))) {
            return Err(failed(error.into()));
        }

        let outcome = match tokio::time::timeout(self.timeout, receiver).await {
            Ok(received) => received.unwrap_or_else(|error| Err(error.into())),
            Err(_) => {
                let limit = go_duration(self.timeout);
                Err(format!("it took more than {limit}, which is {PREFIX}timeout").into())
            }
        };
        outcome.map_err(failed)
    }
}

impl Folder {
    fn list(&self, start: &str) -> io::Result<Vec<Summary>> {
        let mut objects = self.bucket.list_shallow(start)?;
        objects.retain(|(name, _)| check_name(name).is_ok());

        let mut all = Vec::new();
        for batch in objects.chunks(PARALLEL_READS) {
            let summaries = std::thread::scope(|scope| {
                let read =
                    batch.iter().map(|(name, size)| scope.spawn(|| self.summarize(name, *size)));
                let threads = Vec::from_iter(read);
                let panicked = |_| Err(io::Error::other("a thread has panicked"));
                let summaries = threads.into_iter().map(|it| it.join().unwrap_or_else(panicked));
                summaries.collect::<io::Result<Vec<_>>>()
            })?;
            all.extend(summaries.into_iter().flatten());
        }
        sort(&mut all);
        Ok(all)
    }

    /// Describes an object, unless it is no snapshot.
    fn summarize(&self, name: &str, size_bytes: u64) -> io::Result<Option<Summary>> {
        let start = match self.bucket.read(name, Some(0..size_bytes.min(HEADER_BYTES))) {
            // It has been pruned since the listing.
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) if error.to_string().contains("InvalidObjectState") => {
                tracing::warn!("leaving out {}/{name}, which is archived", self.location);
                return Ok(None);
            }
            start => start?,
        };
        let Ok(Header { created, server, objects, .. }) = format::read_header(&mut &start[..])
        else {
            return Ok(None);
        };
        let path = format!("{}/{name}", self.location).into();
        Ok(Some(Summary { name: name.into(), path, size_bytes, created, server, objects }))
    }

    fn read(&self, snapshot: &Summary) -> io::Result<Vec<u8>> {
        let mut file = Vec::new();
        while (file.len() as u64) < snapshot.size_bytes {
            let start = file.len() as u64;
            let end = snapshot.size_bytes.min(start + DOWNLOAD_PART_BYTES);
            file.extend(self.bucket.read(&snapshot.name, Some(start..end))?);
        }
        Ok(file)
    }
}
