//! The engine's parts, and how its operations reach the disk.

use crate::access::Sockets;
use crate::config::Config;
use crate::containers::{Containers, Record};
use crate::error::{Error, Result};
use crate::events::Events;
use crate::exec::Execs;
use crate::networks::Networks;
use crate::plugins::Plugins;
use crate::supervision::Launcher;
use crate::system::Host;
use crate::volumes::Volumes;
use crate::{EventType, data_root, recovery};
use isopod_base::times::Timestamp;
use isopod_images::Images;
use isopod_journal::{Batch, Journal};
use isopod_runtime::Runtime;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// The timeout for another engine to release the data directory.
const LOCK_LIMIT: Duration = Duration::from_secs(3);

/// A running engine. Its methods may be called at the same time from any number of tasks.
#[derive(Debug)]
pub struct Engine {
    pub(crate) config: Config,
    pub(crate) journal: Arc<Journal>,
    pub(crate) store: Arc<Images>,
    pub(crate) live: crate::live::Live,
    /// Wakes what looks after the budgets.
    pub(crate) budget_turn: Arc<tokio::sync::Notify>,
    pub(crate) builds: crate::builds::Service,
    pub(crate) containers: Containers,
    pub(crate) volumes: Volumes,
    pub(crate) plugins: Plugins,
    pub(crate) networks: Networks,
    /// Held by who makes or removes a network.
    pub(crate) network_turn: std::sync::Mutex<()>,
    pub(crate) sockets: Sockets,
    pub(crate) execs: Execs,
    pub(crate) events: Events,
    pub(crate) pod_events: tokio::sync::broadcast::Sender<crate::PodEvent>,
    pub(crate) runtime: Runtime,
    pub(crate) launcher: Launcher,
    pub(crate) host: Host,
    /// Directories of CDI specifications.
    pub(crate) cdi_directories: Vec<PathBuf>,
    /// Set when the host goes down.
    pub(crate) host_is_stopping: std::sync::atomic::AtomicBool,
    /// Held for writing during recovery. Until that ends, the addresses of running containers count
    /// as free, and a new interface as left over.
    pub(crate) recovery: tokio::sync::RwLock<()>,
    /// An id that stays with the data directory.
    pub(crate) id: String,
    pub(crate) started_at: Timestamp,
}

/// The settings of an engine that are not part of [`Config`].
#[derive(Clone, Debug, Default)]
pub struct OpenOptions {
    /// The directories of CDI specifications. None means the usual ones.
    pub cdi_directories: Vec<PathBuf>,
    /// Whether the administrator writes all firewall rules.
    pub without_firewall_rules: bool,
}

impl Engine {
    /// Opens the data directory, making it when absent, takes up containers that run, and
    /// finishes or undoes what a crash cut in half.
    pub async fn open(config: Config) -> Result<Arc<Self>> {
        Self::open_with(config, OpenOptions::default()).await
    }

    /// Like [`Self::open`], with directories of CDI specifications. None means the usual ones.
    ///
    /// # Errors
    ///
    /// As [`Self::open`].
    pub async fn open_with_cdi(config: Config, directories: Vec<PathBuf>) -> Result<Arc<Self>> {
        let options = OpenOptions { cdi_directories: directories, ..OpenOptions::default() };
        Self::open_with(config, options).await
    }

    /// Like [`Self::open`], with further settings.
    #[doc(hidden)]
    pub async fn open_with(config: Config, options: OpenOptions) -> Result<Arc<Self>> {
        let OpenOptions { cdi_directories, without_firewall_rules } = options;
        let mut engine = blocking(move || Self::assemble(config)).await?;
        if !cdi_directories.is_empty() {
            engine.cdi_directories = cdi_directories;
        }
        if without_firewall_rules {
            engine.networks.fabric.turn_rules_off();
        }

        let engine = Arc::new(engine);
        recovery::recover(&engine).await?;
        engine.watch_budgets();
        Ok(engine)
    }

    /// Opens the data directory of an engine that has stopped, in order to stop its containers. No
    /// restart policy and no budget applies.
    #[doc(hidden)]
    pub async fn open_for_shutdown(config: Config) -> Result<Arc<Self>> {
        let mut engine = blocking(move || Self::assemble(config)).await?;
        engine.host_is_stopping = true.into();

        let engine = Arc::new(engine);
        recovery::recover(&engine).await?;
        Ok(engine)
    }

    /// Returns the directories of CDI specifications.
    #[doc(hidden)]
    #[must_use]
    pub fn cdi_directories(&self) -> &[PathBuf] {
        &self.cdi_directories
    }

    fn assemble(config: Config) -> Result<Self> {
        data_root::check_data_root(&config.data_root)?;
        make_directory(&config.data_root, 0o711)?;
        make_directory(&config.exec_root, 0o711)?;
        for (path, mode) in [
            (config.data_root.join("containers"), 0o710),
            (config.data_root.join("volumes"), 0o701),
            (config.exec_root.join("containers"), 0o700),
            (config.exec_root.join("runtime"), 0o700),
        ] {
            make_directory(&path, mode)?;
        }
        let journal = open_journal(&config)?;
        data_root::declare_formats(&journal)?;
        let volumes = Volumes::load(&journal, config.data_root.join("volumes"))?;
        let containers = Containers::load(&journal, &volumes)?;
        let is_known = |id: &str| containers.find(id).is_ok();
        data_root::claim_exec_root(&config.exec_root, &config.data_root, is_known)?;
        let journal = Arc::new(journal);
        let store = Images::open(isopod_images::Options::new(config.data_root.join("images")))
            .map_err(|source| Error::internal("open the image store").because(source))?;
        let runtime =
            Runtime::new(config.exec_root.join("runtime")).systemd_cgroup(config.systemd_cgroups);
        let id = engine_id(&config.data_root)?;
        Ok(Self {
            networks: Networks::load(&journal, &config, &id)?,
            network_turn: std::sync::Mutex::default(),
            live: crate::live::Live::new(&config)?,
            budget_turn: Arc::default(),
            builds: crate::builds::Service::open(&config, &store)?,
            containers,
            volumes,
            plugins: Plugins::default(),
            sockets: Sockets::load(&journal)?,
            execs: Execs::default(),
            events: Events::default(),
            pod_events: tokio::sync::broadcast::Sender::new(crate::pods::EVENT_BACKLOG),
            launcher: Launcher::new(&config)?,
            host: Host::detect(config.rootless)?,
            cdi_directories: crate::spec::CDI_DIRECTORIES.map(PathBuf::from).into(),
            host_is_stopping: false.into(),
            recovery: tokio::sync::RwLock::default(),
            id,
            started_at: Timestamp::now(),
            store: Arc::new(store),
            runtime,
            journal,
            config,
        })
    }

    /// Ends the engine's own tasks: the listeners on events. Containers go on.
    pub async fn shutdown(&self) {
        self.events.close();
        if !self.containers.all().iter().any(|container| container.status().is_alive()) {
            self.networks.fabric.close();
        }
    }

    /// The configuration it was opened with.
    #[must_use]
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// The store of images and snapshots. Its methods block.
    pub fn images_store(&self) -> &Arc<Images> {
        &self.store
    }

    /// Tells everybody who listens.
    pub(crate) fn emit(
        &self,
        kind: EventType,
        action: impl Into<String>,
        actor_id: &str,
        attributes: BTreeMap<String, String>,
    ) {
        self.events.emit(kind, action.into(), actor_id.to_owned(), attributes);
    }

    /// Makes changes durable; they are when this returns.
    pub(crate) async fn commit(&self, batch: Batch) -> Result<()> {
        let journal = Arc::clone(&self.journal);
        blocking(move || Ok(journal.commit(batch)?)).await
    }

    /// Makes changes that the next start would make again if a power cut undid them.
    pub(crate) async fn commit_unsynced(&self, batch: Batch) -> Result<()> {
        let journal = Arc::clone(&self.journal);
        blocking(move || Ok(journal.commit_unsynced(batch)?)).await
    }

    /// Makes a container's record durable.
    pub(crate) async fn commit_record(&self, record: &Record) -> Result<()> {
        self.commit(Batch::new().put(record.key(), record.to_bytes())).await
    }

    /// The program that containers with an init have as process 1.
    pub(crate) fn init_program(&self) -> Result<PathBuf> {
        self.launcher.init_program(&self.config.data_root)
    }

    /// The durable directory of a container.
    pub(crate) fn data_dir(&self, id: &str) -> PathBuf {
        self.config.data_root.join("containers").join(id)
    }

    /// The run-time directory of a container.
    pub(crate) fn exec_dir(&self, id: &str) -> PathBuf {
        self.config.exec_root.join("containers").join(id)
    }
}

/// Opens the journal. A killed engine's lock may be held for a moment by a child of its that has
/// not executed its own program yet.
fn open_journal(config: &Config) -> Result<Journal> {
    let limit = std::time::Instant::now() + LOCK_LIMIT;
    loop {
        match Journal::open(&config.data_root.join("journal")) {
            Err(isopod_journal::Error::InUse { .. }) if std::time::Instant::now() < limit => {
                std::thread::sleep(Duration::from_millis(5));
            }
            Err(isopod_journal::Error::InUse { .. }) => {
                return Err(Error::new(
                    crate::ErrorKind::Unavailable,
                    format_args!("{} is in use by another engine", config.data_root.display()),
                ));
            }
            opened => {
                return opened
                    .map_err(|source| Error::internal("open the data root").because(source));
            }
        }
    }
}

/// Runs what blocks on a thread for such things.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
    match tokio::task::spawn_blocking(work).await {
        Ok(result) => result,
        Err(error) => Err(Error::internal("a background task failed").because(error)),
    }
}

pub(crate) fn make_directory(path: &Path, mode: u32) -> Result<()> {
    use std::os::unix::fs::DirBuilderExt;
    std::fs::DirBuilder::new()
        .recursive(true)
        .mode(mode)
        .create(path)
        .map_err(Error::io(format_args!("make directory {}", path.display())))
}

fn engine_id(data_root: &Path) -> Result<String> {
    let path = data_root.join("engine-id");
    match std::fs::read_to_string(&path) {
        Ok(id) if !id.trim().is_empty() => Ok(id.trim().to_owned()),
        _ => {
            let id = isopod_base::uuid::random();
            isopod_base::files::replace(&path, id.as_bytes(), 0o600)
                .map_err(|source| Error::internal("store the engine's id").because(source))?;
            Ok(id)
        }
    }
}
