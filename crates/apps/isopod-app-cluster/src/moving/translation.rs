//! Keeps a history comparable when it moves between an engine and a cluster.
//!
//! Each runtime identifies a service's definition by a hash of its own, and only the kept releases
//! can be converted. If the others kept their old hashes, `releases` would show every service as
//! changed next to them, and a rollback to one would miss the kept release that equals it.

use std::collections::BTreeMap;

use isopod_client::api::apps::{Release, ServiceSummary};

/// The new identities of the definitions that have been converted.
#[derive(Default)]
pub(super) struct Translation(Vec<Converted>);

struct Converted {
    service: String,
    old: ServiceSummary,
    new: ServiceSummary,
}

impl Translation {
    /// Adds the services of a release, with what they have become.
    pub(super) fn learn(&mut self, old: &Release, new: &BTreeMap<String, ServiceSummary>) {
        for (service, old) in &old.services {
            let Some(new) = new.get(service) else { continue };
            self.0.push(Converted { service: service.clone(), old: old.clone(), new: new.clone() });
        }
    }

    /// Gives each service of a release that was not converted the identity of its converted twin.
    pub(super) fn apply(&self, release: &mut Release) {
        for (service, summary) in &mut release.services {
            let twin = self.0.iter().rfind(|it| it.service == *service && it.old.is_same(summary));
            if let Some(Converted { new, .. }) = twin {
                summary.config_hash.clone_from(&new.config_hash);
                summary.image_id.clone_from(&new.image_id);
            }
        }
    }
}
