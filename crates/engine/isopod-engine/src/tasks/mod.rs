//! Tasks: the running side of containers, from a start to the exit and the restart that follows.
//!
//! This service decides about the order of the steps. The services below it carry them out.

mod hold;
mod host_shutdown;
mod monitor;
mod oom;
mod pause;
mod pod_shutdown;
mod recovery;
mod restart;
mod start;
mod stop;
mod supervisors;
mod wait;

pub(crate) use start::StartedBy;
pub(crate) use supervisors::Supervisors;
pub use wait::ContainerWait;

use crate::Config;
use crate::container_store::ContainerStore;
use crate::exec::ExecService;
use crate::health::HealthService;
use crate::live::LiveSettings;
use crate::networks::NetworkService;
use crate::plugins::Plugins;
use crate::removal::ContainerRemover;
use crate::reserve::Reserve;
use crate::runtime::RuntimeService;
use crate::volumes::VolumeService;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

/// Starts, watches, stops and restarts containers.
#[derive(Debug)]
pub struct TaskService {
    config: Arc<Config>,
    reserve: Arc<Reserve>,
    settings: Arc<LiveSettings>,
    containers: Arc<ContainerStore>,
    runtime: Arc<RuntimeService>,
    plugins: Arc<Plugins>,
    volumes: Arc<VolumeService>,
    networks: Arc<NetworkService>,
    execs: Arc<ExecService>,
    health: Arc<HealthService>,
    remover: Arc<ContainerRemover>,
    supervisors: Arc<Supervisors>,

    /// Set when the host goes down.
    host_is_stopping: AtomicBool,
    /// Held for writing during recovery. Until that ends, the addresses of running containers count
    /// as free, and a new interface as left over.
    recovery: tokio::sync::RwLock<()>,
}

impl TaskService {
    #[expect(clippy::too_many_arguments, reason = "one for each dependency")]
    pub(crate) fn new(
        config: &Arc<Config>,
        reserve: &Arc<Reserve>,
        settings: &Arc<LiveSettings>,
        containers: &Arc<ContainerStore>,
        runtime: &Arc<RuntimeService>,
        plugins: &Arc<Plugins>,
        volumes: &Arc<VolumeService>,
        networks: &Arc<NetworkService>,
        execs: &Arc<ExecService>,
        health: &Arc<HealthService>,
        remover: &Arc<ContainerRemover>,
        supervisors: &Arc<Supervisors>,
    ) -> Arc<Self> {
        Arc::new(Self {
            config: Arc::clone(config),
            reserve: Arc::clone(reserve),
            settings: Arc::clone(settings),
            containers: Arc::clone(containers),
            runtime: Arc::clone(runtime),
            plugins: Arc::clone(plugins),
            volumes: Arc::clone(volumes),
            networks: Arc::clone(networks),
            execs: Arc::clone(execs),
            health: Arc::clone(health),
            remover: Arc::clone(remover),
            supervisors: Arc::clone(supervisors),
            host_is_stopping: false.into(),
            recovery: tokio::sync::RwLock::default(),
        })
    }
}
