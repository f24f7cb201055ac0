//! Reads the records of earlier versions, which kept two releases of each service by itself.

use std::collections::BTreeSet;

use isopod_client::api::apps::Outcome;
use isopod_kube_workload::object_name;
use serde::Deserialize;

use super::earlier::EarlierRelease;
use super::{ServiceRelease, Services};

pub(super) const TYPE: &str = "isopod.io/release";

#[derive(Deserialize)]
pub(super) struct Record {
    current: Entry,
    /// Whether `current` has become ready.
    is_confirmed: bool,
    previous: Option<Entry>,
}

#[derive(Deserialize)]
struct Entry {
    deployed_at_ns: u64,
    #[serde(flatten)]
    release: ServiceRelease,
}

impl Record {
    /// Returns the entries that became ready, the oldest first.
    fn good(&self) -> impl Iterator<Item = &Entry> {
        self.previous.iter().chain(self.is_confirmed.then_some(&self.current))
    }
}

/// Returns a release of the project for each `up` that replaced a service, and one before those.
pub(super) fn migrate(records: &[Record]) -> Vec<EarlierRelease> {
    let named = |entry: &Entry| (object_name(&entry.release.service), corrected(&entry.release));
    let changes = records.iter().filter_map(|record| record.good().nth(1));
    let changes = BTreeSet::from_iter(changes.map(|entry| entry.deployed_at_ns));
    let first = records.iter().flat_map(Record::good).map(|entry| entry.deployed_at_ns).min();

    let mut states = Vec::new();
    for time in first.into_iter().chain(changes) {
        // The records do not say when a service was added, so each release has all of them.
        let as_of = |record: &Record| {
            let newer = record.good().nth(1).filter(|entry| entry.deployed_at_ns <= time);
            newer.or(record.good().next()).map(named)
        };
        states.push((time, Outcome::Good, Services::from_iter(records.iter().filter_map(as_of))));
    }

    let unconfirmed = records.iter().filter(|record| !record.is_confirmed);
    if let Some(time) = unconfirmed.map(|record| record.current.deployed_at_ns).max() {
        states.push((
            time,
            Outcome::Pending,
            records.iter().map(|it| named(&it.current)).collect(),
        ));
    }

    let release = |((deployed_at_ns, outcome, services), number)| EarlierRelease {
        number,
        deployed_at_ns,
        outcome,
        services,
        ..EarlierRelease::default()
    };
    states.into_iter().zip(1..).map(release).collect()
}

/// Those versions sent a start-first service's clients to pods that were not ready, or were ending.
/// A rollback must not bring that back.
fn corrected(release: &ServiceRelease) -> ServiceRelease {
    let mut release = release.clone();
    let surge = ["strategy", "updateStrategy"]
        .map(|field| &release.controller()["spec"][field]["rollingUpdate"]["maxSurge"]);
    let starts_first = surge.iter().any(|surge| !surge.is_null() && **surge != 0);

    if starts_first {
        let services = release.objects.iter_mut().filter(|object| object["kind"] == "Service");
        for spec in services.filter_map(|service| service.get_mut("spec")?.as_object_mut()) {
            spec.remove("publishNotReadyAddresses");
        }
    }
    release
}

#[cfg(test)]
mod tests {
    use isopod_kube_client::Object;
    use serde_json::{Value, json};

    use super::*;

    /// Returns a record as the last version wrote it.
    fn record(service: &str, previous: Option<u64>, current: u64, is_confirmed: bool) -> Record {
        let entry = |time: u64| {
            json!({"service": service, "deployed_at_ns": time, "stores": [["Secret", "s"]],
                "objects": [{"image": format!("{service}{time}")}]})
        };
        let record: Value = json!({"version": 1, "current": entry(current),
            "is_confirmed": is_confirmed, "previous": previous.map(entry)});
        serde_json::from_str(&record.to_string()).unwrap()
    }

    #[test]
    fn every_previous_release_of_a_service_can_still_be_reached() {
        let records = [
            record("db", None, 1, true),
            record("web", Some(1), 3, true),
            record("front", Some(1), 2, true),
            record("worker", Some(3), 4, false),
        ];
        let describe = |release: &EarlierRelease| {
            let images = release.services.values().map(|it| it.controller()["image"].text());
            format!("{} {:?} {}", release.number, release.outcome, Vec::from_iter(images).join(" "))
        };

        assert_eq!(
            Vec::from_iter(migrate(&records).iter().map(describe)),
            [
                "1 Good db1 front1 web1 worker3",
                "2 Good db1 front2 web1 worker3",
                "3 Good db1 front2 web3 worker3",
                "4 Pending db1 front2 web3 worker4",
            ]
        );
        assert!(migrate(&[]).is_empty());
    }

    #[test]
    fn only_ready_pods_serve_a_start_first_service() {
        for (strategy, publishes) in [
            (json!({"type": "Recreate"}), true),
            (json!({"rollingUpdate": {"maxSurge": 0}}), true),
            (json!({"rollingUpdate": {"maxSurge": 1}}), false),
            (json!({"rollingUpdate": {"maxSurge": "100%"}}), false),
        ] {
            let mut stored = record("web", None, 1, true);
            stored.current.release.objects = vec![
                json!({"kind": "Service", "spec": {"publishNotReadyAddresses": true}}),
                json!({"kind": "Deployment", "spec": {"strategy": strategy}}),
            ];
            let spec = &migrate(&[stored])[0].services["web"].objects[0]["spec"];
            assert_eq!(spec["publishNotReadyAddresses"] == true, publishes, "{strategy}");
        }
    }
}
