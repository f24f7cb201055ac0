//! Creating containers.
//!
//! Order of writes: directory, snapshot, record. A crash before the record leaves a directory and
//! a snapshot that no record names, which the next start of the engine removes.

mod mounts;
mod names;
mod validate;

use crate::background::{blocking, cleanup};
use crate::container_store::{Container, ContainerStore, Record, VolumeClaims, check_name};
use crate::directory::{make_directory, remove_tree};
use crate::error::{Error, Result};
use crate::host::Host;
use crate::images::ImageService;
use crate::live::LiveSettings;
use crate::networks::NetworkService;
use crate::plugins::Plugins;
use crate::spec::SpecService;
use crate::trace::traced;
use crate::volumes::VolumeService;
use crate::{
    Config, ContainerNetworks, ContainerState, CreateContainer, CreatedContainer, IpcMode,
    MountKind, NetworkMode, Overlay, PidMode, journal,
};
use isopod_base::times::Timestamp;
use isopod_images::Image;
use isopod_journal::{Batch, Journal};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tracing::Instrument;
use validate::root_size;

/// The parts of a new container that Docker's request lacks.
#[derive(Debug, Default)]
pub struct CreateOptions {
    /// Its place in a pod's sandbox.
    pub pod: Option<crate::PodMember>,
    /// Its settings as the container of a swarm task.
    pub task: Option<crate::TaskContainer>,
    /// A text for [`InspectService::container_memo`](crate::InspectService::container_memo).
    pub memo: String,
}

/// Creates containers: their records, snapshots and volumes.
#[derive(Debug)]
pub struct ContainerCreator {
    config: Arc<Config>,
    host: Arc<Host>,
    journal: Arc<Journal>,
    settings: Arc<LiveSettings>,
    containers: Arc<ContainerStore>,
    images: Arc<ImageService>,
    plugins: Arc<Plugins>,
    volumes: Arc<VolumeService>,
    networks: Arc<NetworkService>,
    specs: Arc<SpecService>,
}

impl ContainerCreator {
    #[expect(clippy::too_many_arguments, reason = "one for each dependency")]
    pub(crate) fn new(
        config: &Arc<Config>,
        host: &Arc<Host>,
        journal: &Arc<Journal>,
        settings: &Arc<LiveSettings>,
        containers: &Arc<ContainerStore>,
        images: &Arc<ImageService>,
        plugins: &Arc<Plugins>,
        volumes: &Arc<VolumeService>,
        networks: &Arc<NetworkService>,
        specs: &Arc<SpecService>,
    ) -> Arc<Self> {
        Arc::new(Self {
            config: Arc::clone(config),
            host: Arc::clone(host),
            journal: Arc::clone(journal),
            settings: Arc::clone(settings),
            containers: Arc::clone(containers),
            images: Arc::clone(images),
            plugins: Arc::clone(plugins),
            volumes: Arc::clone(volumes),
            networks: Arc::clone(networks),
            specs: Arc::clone(specs),
        })
    }

    /// Creates a container, in a pod or outside of any. Nothing of it runs yet.
    pub async fn create(
        self: &Arc<Self>,
        mut request: CreateContainer,
        options: CreateOptions,
    ) -> Result<CreatedContainer> {
        let CreateOptions { pod, task, memo } = options;
        let pod = pod.map(Arc::new);
        let mut warnings = self.check(&mut request)?;

        // The image supplies the defaults.
        let image =
            self.images.find_image(&request.config.image, request.platform.as_deref()).await?;
        crate::images::merge_config(&mut request.config, &image.config.config);

        // Unlike `isopod_base::path::clean`, this keeps `..`, and leaves an empty path empty.
        let working_dir = PathBuf::from_iter(Path::new(&request.config.working_dir).components());
        request.config.working_dir = working_dir.to_string_lossy().into_owned();

        let (networks, overlay) = self.resolve_references(&mut request)?;

        let shallow_read_only = request.shallow_read_only;

        // A swarm task chooses its container's ID, unless another container has that ID.
        let id = match &task {
            Some(task) if self.containers.find(&task.id).is_err() => task.id.clone(),
            _ => isopod_base::id::full(),
        };
        let name = self.take_name(request.name.take(), &id)?;

        let record = Record {
            id: id.clone(),
            name,
            created: Some(Timestamp::now()),
            image_id: image.id.to_string(),
            config: request.config,
            host: request.host,
            mounts: Vec::new(),
            inherited_volumes: Vec::new(),
            networks,
            state: ContainerState::default(),
            pod,
            plugin: None,
            overlay: task.map_or(overlay, |task| task.overlay),
            memo,
        };

        self.build_and_insert(record, &image, shallow_read_only, &mut warnings).await?;
        Ok(CreatedContainer { id, warnings })
    }

    /// Builds a container whose name is reserved, and adds it to the store. After a failure, the name
    /// is free again.
    async fn build_and_insert(
        self: &Arc<Self>,
        record: Record,
        image: &Arc<Image>,
        shallow_read_only: bool,
        warnings: &mut Vec<String>,
    ) -> Result<()> {
        let id = record.id.clone();
        let name = record.name.clone();
        let span = tracing::info_span!("container", container = %id);
        tracing::debug!(parent: &span, %name, image = %record.image_id, "creating the container");

        let claims = self.containers.volume_claims(&id);
        let building = self.build(record, &claims, image, shallow_read_only, warnings);
        let container = match traced(span.clone(), "create the container", building).await {
            Ok(container) => container,
            Err(error) => {
                self.containers.release_name(&name);
                self.roll_back(&id).instrument(span).await;
                return Err(error);
            }
        };
        self.containers.insert(Arc::clone(&container));
        self.containers.emit(&container, "create", &[]);

        // The image is recorded now: a release that fails at once may hold it only until the next
        // release begins.
        if container.look(Record::is_of_release) {
            self.images.record_released_images().await;
            self.images.request_expiry();
        }
        Ok(())
    }

    /// Resolves a request's references to other containers and to networks. Returns the planned
    /// endpoints on local networks, and the swarm networks.
    fn resolve_references(
        &self,
        request: &mut CreateContainer,
    ) -> Result<(ContainerNetworks, Overlay)> {
        if let NetworkMode::Container(other) = &request.host.network_mode
            && request.name.as_ref() == Some(other)
        {
            return Err(Error::invalid("cannot join own network namespace"));
        }
        for link in &mut request.host.links {
            *link = self.networks.resolve_link(link, &request.host.network_mode)?;
        }

        let overlay = Overlay::take_from(&mut request.networks, &request.host.network_mode)?;
        let mut networks = self.networks.plan_endpoints(
            &request.host.network_mode,
            std::mem::take(&mut request.networks),
            &request.host.links,
        )?;
        networks
            .endpoints
            .retain(|name, _| overlay.networks.iter().all(|network| network.name != *name));

        self.pin_joined(&mut request.host);
        Ok((networks, overlay))
    }

    /// Replaces the names of the containers whose namespaces are joined by IDs, since they may be
    /// renamed.
    fn pin_joined(&self, host: &mut crate::HostConfig) {
        let pin = |name: &mut String| {
            // A pod's container keeps its name when it is replaced, so that name is not pinned.
            // Neither is a name that matches no container.
            if let Ok(other) = self.containers.find(name)
                && other.look(|record| record.pod.as_ref().is_none_or(|pod| pod.is_task))
            {
                name.clone_from(&other.id);
            }
        };
        if let NetworkMode::Container(name) = &mut host.network_mode {
            pin(name);
        }
        if let IpcMode::Container(name) = &mut host.ipc_mode {
            pin(name);
        }
        if let PidMode::Container(name) = &mut host.pid_mode {
            pin(name);
        }
    }

    /// Creates a container's directory, volumes and snapshot, and commits its record.
    async fn build(
        self: &Arc<Self>,
        mut record: Record,
        claims: &VolumeClaims<'_>,
        image: &Arc<Image>,
        shallow_read_only: bool,
        warnings: &mut Vec<String>,
    ) -> Result<Arc<Container>> {
        if record.command_line().is_empty() {
            return Err(Error::invalid("no command specified"));
        }

        let size = root_size(&record.host.storage_opt)?;
        make_directory(&self.config.data_dir(&record.id), 0o710)?;
        crate::failpoint::reach("create.directory");

        let outcome =
            self.populate(&mut record, claims, image, size, shallow_read_only, warnings).await;
        if let Err(error) = outcome {
            self.discard_new_volumes(&record).await;
            return Err(error);
        }
        crate::failpoint::reach("create.recorded");
        Ok(Container::new(record))
    }

    /// Runs the steps of [`Self::build`] whose failure may leave new volumes behind.
    async fn populate(
        &self,
        record: &mut Record,
        claims: &VolumeClaims<'_>,
        image: &Arc<Image>,
        size_bytes: Option<u64>,
        shallow_read_only: bool,
        warnings: &mut Vec<String>,
    ) -> Result<()> {
        self.resolve_mounts(record, claims).await?;
        record.inherited_volumes = self.inherited_volumes(record);
        for mount in record.mounts.iter_mut().filter(|mount| mount.kind == MountKind::Bind) {
            mount.read_only_non_recursive |= shallow_read_only;
        }

        let store = Arc::clone(self.images.store());
        let image = Arc::clone(image);
        let id = record.id.clone();
        let mounts = blocking(move || {
            store.prepare_sized(&id, &image, size_bytes).map_err(|source| {
                Error::internal(format_args!("prepare the root file system of {id}"))
                    .because(source)
            })
        })
        .await?;
        crate::failpoint::reach("create.snapshot");
        tracing::debug!(mounts = record.mounts.len(), "prepared the snapshot");

        self.fill_volumes(record, mounts).await?;

        // Whatever cannot be started is refused now, as far as that can be known.
        crate::networks::wanted_ports(record)?;
        warnings.extend(self.specs.check(record)?);

        let batch = Batch::new().put(record.key(), record.to_bytes());
        let batch = self.volumes.record(&anonymous_volumes(record), batch);
        journal::commit(&self.journal, batch).await
    }

    async fn discard_new_volumes(&self, record: &Record) {
        if let Err(error) =
            self.volumes.discard_volumes(anonymous_volumes(record), Batch::new()).await
        {
            tracing::warn!(container = %record.id, error = %error.full_message(), "failed to remove the volumes of a container that was not created");
        }
    }

    /// Removes the snapshot and the directory of a creation that failed.
    async fn roll_back(&self, id: &str) {
        let store = Arc::clone(self.images.store());
        let directory = self.config.data_dir(id);
        let id = id.to_owned();
        cleanup(move || {
            // After a failed `stat`, the removal is still tried, so that its failure is logged.
            let is_absent = matches!(store.snapshots().stat(&id), Ok(None));
            if !is_absent && let Err(error) = store.snapshots().remove(&id) {
                tracing::warn!(container = %id, error = %isopod_base::chain(&error), "failed to remove the snapshot of a container that was not created");
            }
            remove_tree(&directory);
        })
        .await;
    }

    /// Reserves the requested name, or else a generated name.
    fn take_name(&self, name: Option<String>, id: &str) -> Result<String> {
        if let Some(name) = name.filter(|name| !name.is_empty()) {
            let plain = name.strip_prefix('/').unwrap_or(&name).to_owned();
            check_name(&plain)?;
            self.containers.reserve_name(&plain, id)?;
            return Ok(plain);
        }
        loop {
            let name = names::choose(|name| self.containers.has_name(name));
            // This fails only if another creation has taken the name meanwhile.
            if self.containers.reserve_name(&name, id).is_ok() {
                return Ok(name);
            }
        }
    }
}

fn anonymous_volumes(record: &Record) -> Vec<String> {
    let own =
        record.mounts.iter().filter(|mount| mount.kind == MountKind::Volume && mount.anonymous);
    own.map(|mount| mount.name.clone()).collect()
}
