//! The state that all calls share.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, Weak};

pub(crate) use isopod_base::lock;
use isopod_base::times::Timestamp;
use isopod_cri::{Code, Status};
use isopod_engine::{Engine, ErrorKind};
use isopod_pods::Pods;
use tokio::sync::RwLock;

pub(crate) type Result<T> = std::result::Result<T, Status>;

/// Both CRI services. Clones share their state.
#[derive(Clone, Debug)]
pub(crate) struct Service {
    pub(crate) engine: Arc<Engine>,
    pub(crate) pods: Arc<Pods>,
    pub(crate) samples: Arc<Mutex<HashMap<String, crate::stats::Sample>>>,
    pub(crate) streaming: Arc<crate::streaming::Streaming>,
    /// The names that are being pulled.
    pub(crate) pulls: Arc<Mutex<Vec<Weak<String>>>>,
    locks: Arc<Mutex<HashMap<String, Weak<RwLock<()>>>>>,
}

impl Service {
    pub(crate) async fn open(engine: Arc<Engine>) -> Result<Self> {
        let shared = Arc::clone(&engine);
        let pods = Arc::new(blocking(move || Pods::open(shared)).await?);
        engine.networks.set_overlay_driver(Arc::<Pods>::downgrade(&pods));
        let service = Self {
            engine,
            pods,
            samples: Arc::default(),
            streaming: Arc::default(),
            pulls: Arc::default(),
            locks: Arc::default(),
        };

        // A restart policy may have started containers before there was a driver.
        for sandbox in service.pods.list() {
            service.lend_address(&sandbox).await;
        }
        Ok(service)
    }

    /// Returns a sandbox's lock. Creating and starting containers share it; stopping and removing
    /// the sandbox hold it alone.
    pub(crate) fn sandbox_lock(&self, id: &str) -> Arc<RwLock<()>> {
        let mut locks = lock(&self.locks);
        locks.retain(|_, held| held.strong_count() > 0);
        locks.get(id).and_then(Weak::upgrade).unwrap_or_else(|| {
            let new = Arc::default();
            locks.insert(id.to_owned(), Arc::downgrade(&new));
            new
        })
    }
}

/// Runs a call of the sandbox service, which blocks.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> isopod_engine::Result<T> + Send + 'static,
) -> Result<T> {
    let joined = tokio::task::spawn_blocking(work).await;
    joined.map_err(|error| Status::internal(error.to_string()))?.map_err(status)
}

/// Converts an error of the engine.
pub(crate) fn status(error: isopod_engine::Error) -> Status {
    let code = match error.kind() {
        ErrorKind::NotFound => Code::NotFound,
        ErrorKind::InvalidParameter => Code::InvalidArgument,
        ErrorKind::Conflict | ErrorKind::NotRunning => Code::FailedPrecondition,
        ErrorKind::NotImplemented => Code::Unimplemented,
        // Clients take `Unavailable` to mean that the runtime is down.
        _ => Code::Unknown,
    };
    tracing::debug!(?code, error = error.full_message(), "a CRI call failed");
    Status::new(code, error.full_message())
}

/// Accepts that an object is already gone or stopped, since stopping and removing are idempotent.
pub(crate) fn idempotent(outcome: isopod_engine::Result<()>) -> Result<()> {
    match outcome {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotModified) => {
            Ok(())
        }
        other => other.map_err(status),
    }
}

pub(crate) fn nanos(time: Timestamp) -> i64 {
    i64::try_from(time.nanos()).unwrap_or(i64::MAX)
}

/// Returns whether `labels` has every pair of `selector`.
pub(crate) fn selects(
    selector: &BTreeMap<String, String>,
    labels: &BTreeMap<String, String>,
) -> bool {
    selector.iter().all(|(key, value)| labels.get(key) == Some(value))
}
