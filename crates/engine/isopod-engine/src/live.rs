//! Settings that can change while the engine runs.

use crate::error::{Error, Result};
use crate::events::EventService;
use crate::{Config, EventType, Proxies};
use isopod_registry::{Client, Mirror, ProxySettings};
use isopod_transfer::Transfer;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};
use tokio::sync::Notify;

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

/// The current settings, and the registry client that was made from them.
#[derive(Debug)]
pub struct LiveSettings {
    events: Arc<EventService>,

    engine_id: String,
    proxies: Proxies,
    current: RwLock<Current>,
    /// The default size of `/dev/shm`. It is apart because [`LiveConfig`] cannot gain a field.
    shm_size_bytes: AtomicU64,
    /// Wakes the task that enforces the disk budgets. The services that fill the disk signal it
    /// here, since the budget service depends on them.
    budget_check: Arc<Notify>,
}

#[derive(Debug)]
struct Current {
    config: Arc<LiveConfig>,
    transfer: Transfer,
}

impl LiveSettings {
    pub(crate) fn new(
        config: &Config,
        events: &Arc<EventService>,
        engine_id: &str,
    ) -> Result<Arc<Self>> {
        let transfer = new_transfer(&config.live, &config.proxies)?;
        Ok(Arc::new(Self {
            events: Arc::clone(events),
            engine_id: engine_id.to_owned(),
            proxies: config.proxies.clone(),
            current: RwLock::new(Current { config: Arc::new(config.live.clone()), transfer }),
            shm_size_bytes: config.shm_size_bytes.into(),
            budget_check: Arc::default(),
        }))
    }

    /// Returns the current settings.
    pub(crate) fn live_config(&self) -> Arc<LiveConfig> {
        Arc::clone(&self.current().config)
    }

    /// Returns the state that pulls and pushes share. Running ones keep the state that they began
    /// with.
    pub(crate) fn transfer(&self) -> Transfer {
        self.current().transfer.clone()
    }

    /// Returns the size of `/dev/shm` for a container that names none.
    pub(crate) fn shm_size_bytes(&self) -> u64 {
        self.shm_size_bytes.load(Ordering::Relaxed)
    }

    /// Changes the size of `/dev/shm` for the containers that are created from now on.
    pub fn set_shm_size(&self, bytes: u64) {
        self.shm_size_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Changes settings. If one of them is wrong, all stay as they were.
    pub fn reload(&self, config: LiveConfig) -> Result<()> {
        let transfer = new_transfer(&config, &self.proxies)?;
        let mut attributes = attributes(&config);

        let current = Current { config: Arc::new(config), transfer };
        *self.current.write().unwrap_or_else(PoisonError::into_inner) = current;
        self.request_budget_check();

        let name = rustix::system::uname().nodename().to_string_lossy().into_owned();
        attributes.insert("name".to_owned(), name);
        self.events.emit(EventType::Daemon, "reload", &self.engine_id, attributes);
        Ok(())
    }

    /// Asks for the disk budgets to be checked soon.
    pub(crate) fn request_budget_check(&self) {
        self.budget_check.notify_one();
    }

    /// Returns the signal that [`Self::request_budget_check`] raises.
    pub(crate) fn budget_check_requests(&self) -> Arc<Notify> {
        Arc::clone(&self.budget_check)
    }

    fn current(&self) -> RwLockReadGuard<'_, Current> {
        self.current.read().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Creates the registry client and the limits that all pulls and pushes share.
fn new_transfer(config: &LiveConfig, proxies: &Proxies) -> Result<Transfer> {
    let invalid = |error: &dyn std::fmt::Display| Error::invalid(error);
    ProxySettings::new(proxies.http.as_deref(), proxies.https.as_deref(), None)
        .map_err(|e| invalid(&e))?;
    let Proxies { http, https, exceptions } = proxies.or_environment();
    // An unusable proxy in the environment fails pulls, not the start of the engine.
    let mut client = isopod_registry::Config {
        proxies: ProxySettings::lenient(http.as_deref(), https.as_deref(), exceptions.as_deref()),
        ..isopod_registry::Config::default()
    };
    client.retry.attempts = config.download_attempts.max(1);
    client.user_agent = concat!("isopod/", env!("CARGO_PKG_VERSION")).to_owned();
    for mirror in &config.registry_mirrors {
        client.mirrors.push(Mirror::of_docker_hub(mirror).map_err(|e| invalid(&e))?);
    }
    for registry in &config.insecure_registries {
        client.insecure.push(registry.parse().map_err(|e| invalid(&e))?);
    }
    let client = Client::new(client).map_err(|e| invalid(&e))?;
    Ok(Transfer::with_limits(client, config.max_downloads, config.max_uploads))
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
