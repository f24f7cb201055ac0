//! Images as users see them: names in docker's short form, pulls and pushes with progress,
//! archives, lists, removal. The store and the registry client do the work. This module
//! calls them, and reports progress and errors in Docker's wording.

mod archives;
mod budget;
mod builds;
mod details;
mod expiry;
mod failures;
mod files;
mod holds;
mod limited;
mod list;
mod merge;
mod names;
mod origin;
pub(crate) mod progress;
mod prune;
mod pull;
mod push;
mod registry;
mod remove;
mod snapshots;
mod tenancy;
mod uses;

pub(crate) use budget::GRACE as EVICTION_GRACE;
pub(crate) use builds::{canonical_name, find_image, registry_of};
pub use files::ImageFiles;
pub(crate) use merge::merge as merge_config;

use crate::config::Config;
use crate::container_store::ContainerStore;
use crate::events::EventService;
use crate::live::LiveSettings;
use isopod_images::Images;
use isopod_journal::Journal;
use std::sync::Arc;

/// Pulls, pushes, lists and removes images, and owns the store of their layers.
#[derive(Debug)]
pub struct ImageService {
    config: Arc<Config>,
    journal: Arc<Journal>,
    events: Arc<EventService>,
    settings: Arc<LiveSettings>,
    containers: Arc<ContainerStore>,

    store: Arc<Images>,
}

impl ImageService {
    pub(crate) fn new(
        config: &Arc<Config>,
        journal: &Arc<Journal>,
        events: &Arc<EventService>,
        settings: &Arc<LiveSettings>,
        containers: &Arc<ContainerStore>,
        store: Images,
    ) -> Arc<Self> {
        Arc::new(Self {
            config: Arc::clone(config),
            journal: Arc::clone(journal),
            events: Arc::clone(events),
            settings: Arc::clone(settings),
            containers: Arc::clone(containers),
            store: Arc::new(store),
        })
    }

    /// The store of images and snapshots. Its methods block.
    pub fn store(&self) -> &Arc<Images> {
        &self.store
    }
}
