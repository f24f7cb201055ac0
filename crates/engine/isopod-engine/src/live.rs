//! Settings that can change while the engine runs.

use crate::error::Result;
use crate::{Engine, EventType, images};
use std::collections::BTreeMap;
use std::sync::{Arc, PoisonError, RwLock};

/// The settings that a reload can change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LiveConfig {
    /// Whether the engine's log tells all.
    pub debug: bool,
    /// Labels of the engine.
    pub labels: Vec<String>,
    /// Registries that may be spoken to without TLS.
    pub insecure_registries: Vec<String>,
    /// Mirrors of Docker Hub.
    pub registry_mirrors: Vec<String>,
    /// Layers that are downloaded at once, over all pulls.
    pub max_downloads: usize,
    /// Blobs that are uploaded at once, over all pushes.
    pub max_uploads: usize,
    /// The maximum number of download attempts.
    pub download_attempts: u32,
    /// Seconds that a container has to stop unless it says otherwise; negative is for ever.
    pub stop_timeout_s: i64,
    /// The disk budgets.
    pub budgets: Budgets,
}

impl Default for LiveConfig {
    fn default() -> Self {
        Self {
            debug: false,
            labels: Vec::new(),
            insecure_registries: Vec::new(),
            registry_mirrors: Vec::new(),
            // These are docker's.
            max_downloads: 3,
            max_uploads: 5,
            download_attempts: 5,
            stop_timeout_s: 10,
            budgets: Budgets::default(),
        }
    }
}

/// Bytes that may be kept on the disk; `None` is without limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Budgets {
    /// By images.
    pub images: Option<u64>,
    /// By steps and cache mounts of builds.
    pub build_cache: Option<u64>,
    /// By containers' logs.
    pub logs: Option<u64>,
}

impl Default for Budgets {
    /// Nobody misses the build cache, but an image may be the only one of its kind.
    fn default() -> Self {
        Self { images: None, build_cache: Some(20 << 30), logs: None }
    }
}

/// The settings that hold now, with what was made by them.
#[derive(Debug)]
pub(crate) struct Live(RwLock<Current>);

#[derive(Clone, Debug)]
struct Current {
    config: Arc<LiveConfig>,
    registries: Arc<images::Service>,
}

impl Live {
    pub(crate) fn new(config: &crate::Config) -> Result<Self> {
        let registries = images::Service::new(&config.live, &config.proxies)?;
        let config = Arc::new(config.live.clone());
        Ok(Self(RwLock::new(Current { config, registries: Arc::new(registries) })))
    }

    fn current(&self) -> Current {
        self.0.read().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl Engine {
    /// The settings that hold now.
    #[must_use]
    pub fn live_config(&self) -> Arc<LiveConfig> {
        self.live.current().config
    }

    /// Returns the state that pulls and pushes share. Running ones keep the state that they began
    /// with.
    pub(crate) fn registries(&self) -> Arc<images::Service> {
        self.live.current().registries
    }

    /// Changes settings. If one of them is wrong, all stay as they were.
    pub fn reload(&self, config: LiveConfig) -> Result<()> {
        let registries = Arc::new(images::Service::new(&config, &self.config.proxies)?);
        let attributes = attributes(&config);
        let current = Current { config: Arc::new(config), registries };
        *self.live.0.write().unwrap_or_else(PoisonError::into_inner) = current;
        self.budget_turn.notify_one();
        self.daemon_event("reload", attributes);
        Ok(())
    }

    fn daemon_event(&self, action: &str, mut attributes: BTreeMap<String, String>) {
        let name = rustix::system::uname().nodename().to_string_lossy().into_owned();
        attributes.insert("name".to_owned(), name);
        self.emit(EventType::Daemon, action, &self.id, attributes);
    }
}

/// Returns the attributes of a reload's event, named as the settings are.
fn attributes(config: &LiveConfig) -> BTreeMap<String, String> {
    let list = |values: &[String]| serde_json::to_string(values).expect("a list of strings");
    BTreeMap::from(
        [
            ("debug", config.debug.to_string()),
            ("labels", list(&config.labels)),
            ("insecure-registries", list(&config.insecure_registries)),
            ("registry-mirrors", list(&config.registry_mirrors)),
            ("max-concurrent-downloads", config.max_downloads.to_string()),
            ("max-concurrent-uploads", config.max_uploads.to_string()),
            ("max-download-attempts", config.download_attempts.to_string()),
            ("default-stop-timeout", config.stop_timeout_s.to_string()),
            ("live-restore", true.to_string()),
        ]
        .map(|(key, value)| (key.to_owned(), value)),
    )
}
