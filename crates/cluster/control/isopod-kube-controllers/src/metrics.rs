//! The metrics of the controllers' queues, under the names of client-go's work queues.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::Duration;

use isopod_base::lock;
use isopod_daemon::metrics::{Family, Registry, Text};
use isopod_kube_reconcile::QueueEvent;

static ADDS: Family = Family::new("workqueue_adds_total", "name", "Objects that were queued.");
static WAIT: Family =
    Family::new("workqueue_queue_duration_seconds", "name", "Time that an object was queued.");

/// The metrics of the controllers. They change only while this process leads.
#[derive(Debug, Default)]
pub struct Metrics {
    series: Registry,
    /// The length of each queue, or `None` while another process leads.
    depths: Mutex<Option<BTreeMap<&'static str, u64>>>,
}

impl Metrics {
    /// Adds the metrics to a page.
    pub fn write(&self, text: &mut Text) {
        self.series.write(text);

        let depths = lock(&self.depths);
        text.family("workqueue_depth", "gauge", "Objects that are queued.");
        for (name, depth) in depths.iter().flatten() {
            text.labelled("workqueue_depth", &[("name", name)], depth);
        }

        let family = "leader_election_master_status";
        text.family(family, "gauge", "1 while this process holds the Lease.");
        text.labelled(family, &[("name", "kube-controller-manager")], u8::from(depths.is_some()));
    }

    /// Each term of a leader starts with empty queues.
    pub(crate) fn set_leading(&self, is_leading: bool) {
        *lock(&self.depths) = is_leading.then(BTreeMap::new);
    }

    pub(crate) fn record(&self, events: Vec<QueueEvent>) {
        let mut depths = lock(&self.depths);
        let Some(depths) = depths.as_mut() else { return };
        for QueueEvent { controller, waited_ms, .. } in events {
            let name = controller.trim_end_matches("-controller");
            let depth = depths.entry(name).or_default();
            match waited_ms {
                None => {
                    *depth += 1;
                    self.series.count(&ADDS, &[name]);
                }
                Some(waited_ms) => {
                    *depth = depth.saturating_sub(1);
                    self.series.observe(&WAIT, &[name], Duration::from_millis(waited_ms));
                }
            }
        }
    }
}
