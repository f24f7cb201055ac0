//! The networks that a running container joins or leaves. Only a person's command does that.

use std::collections::{BTreeMap, BTreeSet};

use isopod_app_api::timeline::{TimelineEvent, TimelineEventKind};
use isopod_compose::labels;
use isopod_compose_executor::Labeled;
use isopod_docker_types::ContainerSummary;
use isopod_timeline::Batch;

/// The networks of each container at the last sample, by its ID.
#[derive(Default)]
pub(super) struct Watch(BTreeMap<String, BTreeSet<String>>);

impl Watch {
    /// Adds an event for each change since the last look.
    pub(super) fn look(&mut self, containers: &[ContainerSummary], time_s: i64, batch: &mut Batch) {
        let earlier = std::mem::take(&mut self.0);
        for container in containers {
            let now = BTreeSet::from_iter(container.network_settings.networks.keys().cloned());
            let before = earlier.get(&container.id).unwrap_or(&now);

            let service = container.service();
            for network in before.symmetric_difference(&now) {
                let verb = if now.contains(network) { "joined" } else { "left" };
                let event = TimelineEvent {
                    time_s,
                    kind: TimelineEventKind::Action,
                    text: format!("{service}-{} {verb} the network {network}", container.number()),
                    service: Some(service.to_owned()),
                    ..TimelineEvent::default()
                };
                batch.push_event(container.label(labels::PROJECT), event);
            }
            self.0.insert(container.id.clone(), now);
        }
    }
}
