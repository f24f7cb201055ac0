//! Builds under way. One is spoken of on several calls: the one that asks for it and waits for its
//! outcome, the one that follows it, and those by which the client drives it.

use super::linked::Target;
use bytes::Bytes;
use isopod_base::lock;
use isopod_buildkit::proto::control::StatusResponse;
use isopod_engine::ByteStream;
use std::collections::{BTreeMap, HashMap};
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{Notify, mpsc, watch};
use tonic::Status;

/// Builds at once.
const BUILDS: usize = 1024;

/// The time for which other calls are accepted before the one that begins a build, and after its
/// end.
const NEARBY: Duration = Duration::from_secs(10);

/// Updates that wait for who follows a build.
const UPDATES: usize = 1024;

/// Pieces of an archive on their way from one request to another.
const PIECES: usize = 4;

/// Results that a client may ask for in one build.
const RESULTS: usize = 64;

/// An image's recipe: the attributes of the Dockerfile front end.
#[derive(Debug, Clone, Default)]
pub(super) struct Recipe {
    pub(super) frontend: String,
    pub(super) attributes: HashMap<String, String>,
}

/// The build result that the client returns.
pub(super) type Returned = Result<Option<Arc<Target>>, Status>;

/// A build.
#[derive(Debug)]
pub(super) struct Build {
    /// The id of the client's session, or empty.
    pub(super) session: String,
    updates: Mutex<Option<mpsc::Sender<StatusResponse>>>,
    follower: Mutex<Option<mpsc::Receiver<StatusResponse>>>,
    /// The client's solved requests, by the reference in their response.
    results: Mutex<BTreeMap<String, Arc<Target>>>,
    returned: watch::Sender<Option<Returned>>,
    /// The two ends of the channel through which another request can upload the context.
    upload: Mutex<Option<mpsc::Sender<io::Result<Bytes>>>>,
    archive: Mutex<Option<ByteStream>>,
    uploading: Notify,
    cancelled: Notify,
}

/// The builds under way, by the name that their client gave them.
#[derive(Debug, Clone, Default)]
pub(super) struct Builds(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    by_name: Mutex<HashMap<String, Arc<Build>>>,
    changed: watch::Sender<()>,
}

/// A build at work, which ends when this is dropped.
#[derive(Debug)]
pub(super) struct Running {
    builds: Builds,
    name: String,
    build: Arc<Build>,
}

impl Builds {
    /// Begins a build.
    pub(super) fn begin(&self, name: &str, session: &str) -> Result<Running, Status> {
        let mut by_name = lock(&self.0.by_name);
        if by_name.len() >= BUILDS {
            return Err(Status::resource_exhausted(format!(
                "too many concurrent builds: the limit is {BUILDS}"
            )));
        }
        if by_name.contains_key(name) {
            return Err(Status::already_exists(format!("build {name:?} already exists")));
        }
        let (updates, follower) = mpsc::channel(UPDATES);
        let (upload, archive) = mpsc::channel(PIECES);
        let build = Arc::new(Build {
            session: session.to_owned(),
            updates: Mutex::new(Some(updates)),
            follower: Mutex::new(Some(follower)),
            results: Mutex::default(),
            returned: watch::Sender::new(None),
            upload: Mutex::new(Some(upload)),
            archive: Mutex::new(Some(archive)),
            uploading: Notify::new(),
            cancelled: Notify::new(),
        });
        by_name.insert(name.to_owned(), Arc::clone(&build));
        // This fails if nobody waits for a build.
        let _ = self.0.changed.send(());
        Ok(Running { builds: self.clone(), name: name.to_owned(), build })
    }

    /// Has a build given up, if there is one of that name.
    pub(super) fn cancel(&self, name: &str) {
        if let Some(build) = lock(&self.0.by_name).get(name) {
            build.cancelled.notify_one();
        }
    }

    /// A build, which may be about to begin.
    pub(super) async fn find(&self, name: &str) -> Result<Arc<Build>, Status> {
        let mut changes = self.0.changed.subscribe();
        let found = async {
            loop {
                if let Some(build) = lock(&self.0.by_name).get(name) {
                    return Arc::clone(build);
                }
                // The sender lives as long as `self`.
                let _ = changes.changed().await;
            }
        };
        tokio::time::timeout(NEARBY, found)
            .await
            .map_err(|_| Status::not_found(format!("build {name:?} not found")))
    }
}

impl Build {
    /// Returns the build's progress, to the first caller only.
    pub(super) fn follow(&self) -> Result<mpsc::Receiver<StatusResponse>, Status> {
        let follower = lock(&self.follower).take();
        follower.ok_or_else(|| {
            Status::already_exists("another client is streaming this build's status")
        })
    }

    /// Tells who follows. The build waits for a slow follower; as long as there is none, what is
    /// too much is forgotten.
    pub(super) async fn tell(&self, update: StatusResponse) {
        let Some(updates) = lock(&self.updates).clone() else { return };
        let followed = lock(&self.follower).is_none();
        // Progress is dropped if its reader has left, or never came.
        if followed {
            let _ = updates.send(update).await;
        } else {
            let _ = updates.try_send(update);
        }
    }

    /// Notes what the client wants to have built, and names it.
    pub(super) fn ask(&self, target: Target) -> Result<String, Status> {
        let mut results = lock(&self.results);
        if results.len() >= RESULTS {
            return Err(Status::resource_exhausted(format!(
                "a build can have at most {RESULTS} results"
            )));
        }
        let name = isopod_base::id::full();
        results.insert(name.clone(), Arc::new(target));
        Ok(name)
    }

    /// Finds a result that the client asked for.
    pub(super) fn result(&self, name: &str) -> Result<Arc<Target>, Status> {
        let target = lock(&self.results).get(name).cloned();
        target.ok_or_else(|| Status::not_found(format!("build result {name:?} not found")))
    }

    /// Notes what the client says the build's result is: one that it asked for, or nothing.
    pub(super) fn finish(&self, result: Result<&str, Status>) -> Result<(), Status> {
        let returned = match result {
            Ok("") => Ok(None),
            Ok(name) => Ok(Some(self.result(name)?)),
            Err(status) => Err(status),
        };
        self.returned.send_replace(Some(returned));
        Ok(())
    }

    /// The sender for a context that another request uploads; there is only one.
    pub(super) fn upload(&self) -> Option<mpsc::Sender<io::Result<Bytes>>> {
        let upload = lock(&self.upload).take();
        self.uploading.notify_one();
        upload
    }

    /// The context that another request brings, or is about to.
    pub(super) async fn archive(&self) -> Result<ByteStream, Status> {
        let coming = async {
            while lock(&self.upload).is_some() {
                self.uploading.notified().await;
            }
        };
        let came = tokio::time::timeout(NEARBY, coming).await.is_ok();
        let archive = lock(&self.archive).take().filter(|_| came);
        archive.ok_or_else(|| Status::deadline_exceeded("timed out waiting for the build context"))
    }

    /// Waits until somebody wants the build to be given up.
    pub(super) async fn cancelled(&self) {
        self.cancelled.notified().await;
    }

    /// Waits for the client to return the build's result.
    pub(super) async fn returned(&self) -> Returned {
        let mut returned = self.returned.subscribe();
        let said = returned.wait_for(Option::is_some).await;
        said.ok().and_then(|said| said.clone()).unwrap_or(Ok(None))
    }
}

impl std::ops::Deref for Running {
    type Target = Build;

    fn deref(&self) -> &Build {
        &self.build
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        lock(&self.build.updates).take();
        lock(&self.build.results).clear();
        self.build.returned.send_replace(None);
        // Who wants to follow a build that failed at once may come late.
        let builds = self.builds.clone();
        let name = std::mem::take(&mut self.name);
        tokio::spawn(async move {
            tokio::time::sleep(NEARBY).await;
            lock(&builds.0.by_name).remove(&name);
        });
    }
}
