//! The engine's front. It assembles the services, and offers those that clients call as its fields.
//!
//! No service knows this type. `DESIGN.md` lists the services and what each depends on.

mod operations;

use crate::access::SocketService;
use crate::background::blocking;
use crate::budgets::BudgetService;
use crate::builds::{BuildService, BuildStorage};
use crate::config::Config;
use crate::container_store::ContainerStore;
use crate::containers::ContainerService;
use crate::creation::ContainerCreator;
use crate::directory::make_directory;
use crate::error::{Error, Result};
use crate::events::EventService;
use crate::exec::ExecService;
use crate::files::FileService;
use crate::health::HealthService;
use crate::host::Host;
use crate::images::ImageService;
use crate::inspect::InspectService;
use crate::live::LiveSettings;
use crate::logs::LogService;
use crate::networks::NetworkService;
use crate::plugins::{PluginService, Plugins};
use crate::removal::ContainerRemover;
use crate::reserve::Reserve;
use crate::runtime::RuntimeService;
use crate::spec::SpecService;
use crate::supervision::Launcher;
use crate::system::SystemService;
use crate::tasks::{Supervisors, TaskService};
use crate::volumes::VolumeService;
use crate::{data_root, journal};
use isopod_images::Images;
use isopod_journal::Journal;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A running engine. Its services may be called at the same time from any number of tasks.
#[derive(Debug)]
#[expect(missing_docs, reason = "each service's type describes it")]
pub struct Engine {
    config: Arc<Config>,
    journal: Arc<Journal>,
    launcher: Arc<Launcher>,
    reserve: Arc<Reserve>,

    // The checks of a limited socket, in `access`, look containers up in this.
    pub(crate) container_store: Arc<ContainerStore>,

    pub events: Arc<EventService>,
    pub settings: Arc<LiveSettings>,
    pub images: Arc<ImageService>,
    pub volumes: Arc<VolumeService>,
    pub networks: Arc<NetworkService>,
    pub specs: Arc<SpecService>,
    pub execs: Arc<ExecService>,
    pub health: Arc<HealthService>,
    pub logs: Arc<LogService>,
    pub tasks: Arc<TaskService>,
    pub creator: Arc<ContainerCreator>,
    pub containers: Arc<ContainerService>,
    pub plugins: Arc<PluginService>,
    pub files: Arc<FileService>,
    pub inspector: Arc<InspectService>,
    pub builds: Arc<BuildService>,
    pub budgets: Arc<BudgetService>,
    pub system: Arc<SystemService>,
    pub sockets: SocketService,
}

/// The settings of an engine that are not part of [`Config`].
#[derive(Clone, Debug, Default)]
pub struct OpenOptions {
    /// The directories of CDI specifications. An empty list means the defaults.
    pub cdi_directories: Vec<PathBuf>,
    /// Whether the administrator writes all firewall rules.
    pub without_firewall_rules: bool,
    /// Whether no CDI specification is read at all.
    pub without_cdi: bool,
    /// Whether the engine stands in for dockerd, and so has its default bridge from the start.
    pub as_dockerd: bool,
}

impl Engine {
    /// Opens the data directory, making it when absent, takes up containers that run, and
    /// finishes or undoes what a crash cut in half.
    pub async fn open(config: Config, options: OpenOptions) -> Result<Arc<Self>> {
        let as_dockerd = options.as_dockerd;
        let engine = blocking(move || Self::assemble(config, options)).await?;
        engine.tasks.recover().await?;
        engine.plugins.recover().await;

        if as_dockerd {
            let networks = Arc::clone(&engine.networks);
            if let Err(error) = blocking(move || networks.create_default_bridge()).await {
                tracing::error!(error = %error.full_message(), "failed to create the default bridge");
            }
        }
        engine.reserve.keep_filled().await;
        engine.budgets.watch_budgets();
        Ok(engine)
    }

    /// Opens the data directory of an engine that has stopped, in order to stop its containers. No
    /// restart policy and no budget applies.
    pub async fn open_for_shutdown(config: Config) -> Result<Arc<Self>> {
        let engine = blocking(move || Self::assemble(config, OpenOptions::default())).await?;
        engine.tasks.suspend_restarts();
        engine.tasks.recover().await?;
        Ok(engine)
    }

    /// Creates the services. Each gets only those that were created before it, so no dependency
    /// can point upwards. Blocks.
    #[rustfmt::skip]
    fn assemble(config: Config, options: OpenOptions) -> Result<Arc<Self>> {
        let OpenOptions { cdi_directories, without_firewall_rules, without_cdi, as_dockerd: _ } =
            options;
        let config = Arc::new(config);
        let events = Arc::new(EventService::default());

        // Claim the directories, and load the records.
        prepare_directories(&config)?;
        let journal = Arc::new(journal::open(&config)?);
        let reserve = Reserve::new(&config.data_root);
        reserve.make_room_to_start();
        data_root::declare_formats(&journal)?;
        let volume_records = crate::volumes::load(&journal, &config)?;
        let store = ContainerStore::load(&journal, &events, &volume_records)?;
        let is_known = |id: &str| store.all().iter().any(|container| container.id == id);
        data_root::claim_exec_root(&config.exec_root, &config.data_root, is_known)?;

        // Open everything else that can fail.
        let image_store = open_image_store(&config)?;
        let id = engine_id(&config.data_root)?;
        let mut networks = NetworkService::load(&config, &journal, &events, &store, &id)?;
        let settings = LiveSettings::new(&config, &events, &id)?;
        let build_storage = BuildStorage::open(&config, &image_store)?;
        let sockets = SocketService::load(&config, &journal)?;
        let launcher = Arc::new(Launcher::new(&config)?);
        let host = Arc::new(Host::detect(config.rootless)?);

        // The resources that containers are made of.
        if without_firewall_rules {
            networks.turn_rules_off();
        }
        let networks = Arc::new(networks);
        let runtime = RuntimeService::new(&store, &config);
        let images = ImageService::new(&config, &journal, &events, &settings, &store, image_store);
        let drivers = Plugins::new(&config, &store);
        let volumes = VolumeService::new(
            &config, &journal, &events, &store, &runtime, &drivers, volume_records,
        );

        // The parts of a container's run.
        let cdi_directories =
            if without_cdi { Vec::new() } else { or_default_cdi(cdi_directories) };
        let specs = SpecService::new(
            &config, &host, &launcher, &store, &images, &volumes, &networks, cdi_directories,
        );
        let execs = ExecService::new(&store, &specs);
        let health = HealthService::new(&config, &store, &execs);
        let logs = LogService::new(&config, &store);
        let remover = ContainerRemover::new(
            &config, &journal, &reserve, &store, &runtime, &images, &volumes, &execs,
        );
        let supervisors =
            Supervisors::new(&config, &launcher, &store, &runtime, &images, &networks, &specs);
        let tasks = TaskService::new(
            &config, &reserve, &settings, &store, &runtime, &drivers, &volumes, &networks, &execs,
            &health, &remover, &supervisors,
        );

        // The services that only clients call.
        let creator = ContainerCreator::new(
            &config, &host, &journal, &settings, &store, &images, &drivers, &volumes, &networks,
            &specs,
        );
        let containers = ContainerService::new(
            &host, &events, &store, &runtime, &images, &networks, &specs, &remover, &tasks,
        );
        let plugins = PluginService::new(
            &config, &events, &store, &images, &drivers, &volumes, &logs, &remover, &tasks,
        );
        let files = FileService::new(&host, &store, &runtime, &images, &volumes, &networks, &specs);
        let inspector = InspectService::new(&config, &store, &runtime, &images, &execs);
        let builds = BuildService::new(
            &config, &launcher, &events, &settings, &runtime, &images, &networks, &specs,
            build_storage,
        );
        let budgets = BudgetService::new(&config, &settings, &store, &images, &builds);
        let system = SystemService::new(
            &config, &host, &events, &settings, &store, &images, &drivers, &volumes, &inspector,
            &id,
        );

        Ok(Arc::new(Self {
            config, journal, launcher, reserve, events, settings, container_store: store,
            images, volumes, networks, specs, execs, health, logs, tasks, creator, containers,
            plugins, files, inspector, builds, budgets, system, sockets,
        }))
    }
}

/// Checks that the data root is not another program's, and creates the engine's directories.
fn prepare_directories(config: &Config) -> Result<()> {
    data_root::check_data_root(&config.data_root)?;

    make_directory(&config.data_root, 0o711)?;
    make_directory(&config.exec_root, 0o711)?;
    make_directory(&config.data_root.join("containers"), 0o710)?;
    make_directory(&config.data_root.join("volumes"), 0o701)?;
    make_directory(&config.exec_root.join("containers"), 0o700)?;
    make_directory(&config.exec_root.join("runtime"), 0o700)
}

fn open_image_store(config: &Config) -> Result<Images> {
    Images::open(isopod_images::Options::new(config.data_root.join("images")))
        .map_err(|source| Error::internal("open the image store").because(source))
}

fn or_default_cdi(directories: Vec<PathBuf>) -> Vec<PathBuf> {
    if directories.is_empty() {
        crate::spec::CDI_DIRECTORIES.map(PathBuf::from).into()
    } else {
        directories
    }
}

/// Reads the engine's ID, which is chosen at the first start. The engine knows its bridges and
/// its firewall rules by it, so only a missing, empty or garbled file is replaced.
fn engine_id(data_root: &Path) -> Result<String> {
    let path = data_root.join("engine-id");
    match std::fs::read_to_string(&path) {
        Ok(id) if !id.trim().is_empty() => return Ok(id.trim().to_owned()),
        Err(error) if !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::InvalidData) => {
            return Err(Error::io(format!("read {}", path.display()))(error));
        }
        _ => {}
    }

    let id = isopod_base::uuid::random();
    isopod_base::files::replace(&path, id.as_bytes(), 0o600)
        .map_err(|source| Error::internal("store the engine's id").because(source))?;
    Ok(id)
}

#[cfg(test)]
mod tests {
    use super::engine_id;

    #[test]
    fn an_id_that_cannot_be_read_is_not_replaced() {
        let root = tempfile::tempdir().expect("directory");
        let first = engine_id(root.path()).expect("chooses");
        assert_eq!(engine_id(root.path()).expect("reads"), first);

        // Unlike a file's mode, a loop of links stops root too.
        let path = root.path().join("engine-id");
        std::fs::remove_file(&path).expect("removes");
        std::os::unix::fs::symlink("engine-id", &path).expect("links");
        assert!(engine_id(root.path()).is_err());
        assert!(path.is_symlink());
    }
}
