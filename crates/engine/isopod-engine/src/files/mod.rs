//! The files of containers: copies in and out, exports, changes and commits.

mod archive;
mod changes;
mod commit;

use crate::container_store::ContainerStore;
use crate::host::Host;
use crate::images::ImageService;
use crate::networks::NetworkService;
use crate::runtime::RuntimeService;
use crate::spec::SpecService;
use crate::volumes::VolumeService;
use std::sync::Arc;

/// Reads and writes containers' root file systems.
#[derive(Debug)]
pub struct FileService {
    host: Arc<Host>,
    containers: Arc<ContainerStore>,
    runtime: Arc<RuntimeService>,
    images: Arc<ImageService>,
    volumes: Arc<VolumeService>,
    networks: Arc<NetworkService>,
    specs: Arc<SpecService>,
}

impl FileService {
    pub(crate) fn new(
        host: &Arc<Host>,
        containers: &Arc<ContainerStore>,
        runtime: &Arc<RuntimeService>,
        images: &Arc<ImageService>,
        volumes: &Arc<VolumeService>,
        networks: &Arc<NetworkService>,
        specs: &Arc<SpecService>,
    ) -> Arc<Self> {
        Arc::new(Self {
            host: Arc::clone(host),
            containers: Arc::clone(containers),
            runtime: Arc::clone(runtime),
            images: Arc::clone(images),
            volumes: Arc::clone(volumes),
            networks: Arc::clone(networks),
            specs: Arc::clone(specs),
        })
    }
}
