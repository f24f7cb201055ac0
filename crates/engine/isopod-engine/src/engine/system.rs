//! The public methods for the engine as a whole: its settings, events, budgets and limited sockets.

use super::Engine;
use crate::error::Result;
use crate::{
    BudgetUsage, Config, CreateSocket, DiskUsage, Event, Info, LiveConfig, PodEvent, Socket,
    SubscribeEvents, Version,
};
use isopod_journal::Journal;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::sync::{broadcast, mpsc};

impl Engine {
    /// Ends all event subscriptions, and releases the host's network if no container runs.
    /// Containers keep running.
    pub async fn shutdown(&self) {
        self.events.close();
        self.networks.close_if_idle();
    }

    /// Lets containers' DNS queries wait for the next engine. Call it just before the process ends.
    pub async fn hold_dns_queries(&self) {
        let networks = Arc::clone(&self.networks);
        if let Err(error) = crate::background::blocking(move || networks.hold_resolvers()).await {
            let error = error.full_message();
            tracing::warn!(%error, "containers' DNS queries fail until the next engine has started");
        }
    }

    /// The configuration it was opened with.
    #[must_use]
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// The journal, for services that keep records under a prefix and format name of their own.
    pub fn journal(&self) -> &Arc<Journal> {
        &self.journal
    }

    /// A path by which this process can execute a sealed copy of its own program.
    pub fn sealed_program(&self) -> PathBuf {
        self.launcher.program_path()
    }

    /// Describes the engine and its host.
    pub async fn info(&self) -> Result<Info> {
        self.system.info().await
    }

    /// Returns the versions of isopod and of the kernel.
    #[must_use]
    pub fn version(&self) -> Version {
        self.system.version()
    }

    /// Returns the disk usage.
    pub async fn disk_usage(&self) -> Result<DiskUsage> {
        self.system.disk_usage().await
    }

    /// Changes settings. If one of them is wrong, all stay as they were.
    pub fn reload(&self, config: LiveConfig) -> Result<()> {
        self.settings.reload(config)
    }

    /// Changes the size of `/dev/shm` for the containers that are created from now on.
    pub fn set_default_shm_size(&self, bytes: u64) {
        self.settings.set_shm_size(bytes);
    }

    /// Returns the retained events that the request selects, then new ones. A subscriber that lags
    /// by more than 1024 events is disconnected.
    pub async fn events(&self, request: SubscribeEvents) -> Result<mpsc::Receiver<Event>> {
        self.events.events(request).await
    }

    /// Subscribes to the changes of pods' containers.
    pub fn pod_events(&self) -> broadcast::Receiver<PodEvent> {
        self.events.pod_events()
    }

    /// Returns each budget's usage, and the part that is reclaimable.
    pub async fn budget_usage(&self) -> Result<Vec<BudgetUsage>> {
        self.budgets.budget_usage().await
    }

    /// All limited sockets, by name.
    #[must_use]
    pub fn sockets(&self) -> Vec<Socket> {
        self.sockets.sockets()
    }

    /// A limited socket.
    pub fn socket(&self, name: &str) -> Result<Socket> {
        self.sockets.socket(name)
    }

    /// Checks a request and completes it. Nothing is kept yet: the front end listens first, so
    /// that a path which cannot be had leaves no record.
    pub fn plan_socket(&self, request: CreateSocket) -> Result<Socket> {
        self.sockets.plan_socket(request)
    }

    /// Keeps a planned socket.
    pub async fn keep_socket(&self, socket: Socket) -> Result<()> {
        self.sockets.keep_socket(socket).await
    }

    /// Forgets a socket.
    pub async fn remove_socket(&self, name: &str) -> Result<()> {
        self.sockets.remove_socket(name).await
    }

    /// Returns the directories of CDI specifications.
    #[must_use]
    pub fn cdi_directories(&self) -> &[PathBuf] {
        self.specs.cdi_directories()
    }

    /// Returns the qualified names of the CDI devices that the specifications define.
    pub async fn cdi_devices(&self) -> Result<Vec<String>> {
        self.specs.cdi_devices().await
    }
}
