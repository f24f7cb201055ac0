//! The containers of pods, as the CRI server sees them.

use super::InspectService;
use crate::PodContainer;
use crate::container_store::Record;
use crate::error::{Error, Result};
use isopod_base::times::Timestamp;

impl InspectService {
    /// Lists the containers of all pods.
    pub fn pod_containers(&self) -> Vec<PodContainer> {
        let all = self.containers.all();
        all.iter().filter_map(|container| container.look(PodContainer::of)).collect()
    }

    /// Finds a pod's container by its id or a unique prefix of it.
    pub fn pod_container(&self, id: &str) -> Result<PodContainer> {
        let container = self.containers.find(id)?;
        let mut found = container.look(PodContainer::of).ok_or_else(|| Error::no_container(id))?;
        found.state.health = container.health_now();
        Ok(found)
    }
}

impl PodContainer {
    fn of(record: &Record) -> Option<Self> {
        let member = record.pod.clone()?;
        Some(Self {
            id: record.id.clone(),
            created: record.created.unwrap_or_else(Timestamp::now),
            image_id: record.image_id.clone(),
            stop_signal: record.config.stop_signal.clone(),
            oom_score_adj: record.host.oom_score_adj,
            state: record.state.clone(),
            member,
        })
    }
}
