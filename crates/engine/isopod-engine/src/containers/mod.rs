//! Changes to containers that exist: their names, limits and ports, and their removal.

mod prune;
mod remove;
mod rename;
mod update;

use crate::container_store::ContainerStore;
use crate::events::EventService;
use crate::host::Host;
use crate::images::ImageService;
use crate::networks::NetworkService;
use crate::removal::ContainerRemover;
use crate::runtime::RuntimeService;
use crate::spec::SpecService;
use crate::tasks::TaskService;
use std::sync::Arc;

/// Renames, updates, removes and prunes containers.
#[derive(Debug)]
pub struct ContainerService {
    host: Arc<Host>,
    events: Arc<EventService>,
    containers: Arc<ContainerStore>,
    runtime: Arc<RuntimeService>,
    images: Arc<ImageService>,
    networks: Arc<NetworkService>,
    specs: Arc<SpecService>,
    remover: Arc<ContainerRemover>,
    tasks: Arc<TaskService>,
}

impl ContainerService {
    #[expect(clippy::too_many_arguments, reason = "one for each dependency")]
    pub(crate) fn new(
        host: &Arc<Host>,
        events: &Arc<EventService>,
        containers: &Arc<ContainerStore>,
        runtime: &Arc<RuntimeService>,
        images: &Arc<ImageService>,
        networks: &Arc<NetworkService>,
        specs: &Arc<SpecService>,
        remover: &Arc<ContainerRemover>,
        tasks: &Arc<TaskService>,
    ) -> Arc<Self> {
        Arc::new(Self {
            host: Arc::clone(host),
            events: Arc::clone(events),
            containers: Arc::clone(containers),
            runtime: Arc::clone(runtime),
            images: Arc::clone(images),
            networks: Arc::clone(networks),
            specs: Arc::clone(specs),
            remover: Arc::clone(remover),
            tasks: Arc::clone(tasks),
        })
    }
}
