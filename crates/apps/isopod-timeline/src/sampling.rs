//! The bookkeeping that the engine's and the nodes' collectors share. No IO.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::{Duration, Instant};

use isopod_app_api::timeline::{TimelineEvent, TimelineEventKind};
use isopod_base::times::Timestamp;

use crate::{Batch, Sample, Usage};

const MINUTE: Duration = Duration::from_secs(60);
const WALK_PAUSE_MIN: Duration = Duration::from_secs(10 * 60);
const WALK_PAUSE_MAX: Duration = Duration::from_secs(4 * 3600);
/// A volume rests this many times as long as its walk has taken.
const WALK_PAUSE_FACTOR: u32 = 10_000;

/// The state of one running container.
pub struct Reading {
    /// Its ID.
    pub id: String,
    /// The name of its application, and that of its service.
    pub service: (String, String),
    /// Its CPU time since its start in nanoseconds and its memory in bytes, unless they are unknown.
    pub use_so_far: Option<(u64, u64)>,
}

/// The CPU time of each container at the last sample, in nanoseconds.
#[derive(Default)]
pub struct Meter(Option<HashMap<String, u64>>);

/// The time of the next walk of each volume. Its size takes a walk of all its files.
#[derive(Default)]
pub struct Walks(BTreeMap<String, Instant>);

/// The applications that show the maintenance page, once they are known.
#[derive(Default)]
pub struct MaintenancePages(Option<BTreeSet<String>>);

/// Returns the wait for the next sample.
#[must_use]
pub fn rest_of_minute(now: Timestamp) -> Duration {
    let elapsed_ns = now.nanos().rem_euclid(MINUTE.as_nanos().cast_signed());
    MINUTE - Duration::from_nanos(elapsed_ns as u64)
}

/// Returns the time of a sample of the `span` up to now. It lies in the minute that the sample describes,
/// even if that is taken late.
#[must_use]
pub fn middle_of(span: Duration, now: Timestamp) -> i64 {
    Timestamp::from_nanos(now.nanos() - span.min(MINUTE).as_nanos().cast_signed() / 2).seconds()
}

impl Meter {
    /// Adds the use of each service that runs or has restarted, in the `span` since the last call. An
    /// application that is down causes no writes.
    pub fn push(
        &mut self,
        batch: &mut Batch,
        (time_s, span): (i64, Duration),
        readings: Vec<Reading>,
        restarts: BTreeMap<(String, String), u64>,
    ) {
        // The first reading has no earlier one to subtract.
        let earlier = self.0.take();
        let span_ms = if earlier.is_some() { span.as_millis() as u64 } else { 0 };
        let totals = self.0.insert(HashMap::new());
        let mut services = BTreeMap::<_, Usage>::new();

        for Reading { id, service, use_so_far } in readings {
            let before_ns = earlier.as_ref().map(|it| it.get(&id).copied().unwrap_or(0));
            let Some((total_ns, memory_bytes)) = use_so_far else {
                totals.extend(before_ns.map(|total_ns| (id, total_ns)));
                continue;
            };
            totals.insert(id, total_ns);

            let usage = services.entry(service).or_insert(Usage { span_ms, ..Usage::default() });
            // A restart begins a new count.
            let used_ns = before_ns.map_or(0, |it| total_ns.checked_sub(it).unwrap_or(total_ns));
            usage.cpu_ms += used_ns / 1_000_000;
            usage.memory_kib += memory_bytes / 1024;
        }
        for (service, count) in restarts {
            services.entry(service).or_default().restarts = count;
        }

        for name in BTreeSet::from_iter(services.keys().map(|(name, _)| name)) {
            batch.push(name, time_s, &Sample::Counted);
        }
        for ((name, service), usage) in &services {
            batch.push(name, time_s, &Sample::Usage(service, *usage));
        }
    }
}

impl Walks {
    /// Reports whether a volume should be measured.
    #[must_use]
    pub fn is_due(&self, volume: &str, now: Instant) -> bool {
        self.0.get(volume).is_none_or(|due| *due <= now)
    }

    /// Notes the walk of a volume.
    pub fn note(&mut self, volume: String, began: Instant, now: Instant) {
        let pause = ((now - began) * WALK_PAUSE_FACTOR).clamp(WALK_PAUSE_MIN, WALK_PAUSE_MAX);
        self.0.retain(|_, due| *due > now);
        self.0.insert(volume, now + pause);
    }
}

impl MaintenancePages {
    /// Adds an event for each application whose page has come or gone.
    pub fn push(&mut self, batch: &mut Batch, time_s: i64, present: &BTreeSet<String>) {
        let Some(earlier) = self.0.replace(present.clone()) else { return };
        for name in earlier.symmetric_difference(present) {
            let state = if present.contains(name) { "on" } else { "off" };
            let event = TimelineEvent {
                time_s,
                kind: TimelineEventKind::Maintenance,
                text: format!("the maintenance page is {state}"),
                ..TimelineEvent::default()
            };
            batch.push_event(name, event);
        }
    }
}
