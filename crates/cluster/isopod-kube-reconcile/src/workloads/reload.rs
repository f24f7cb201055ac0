//! Rolls a workload out when a ConfigMap or Secret that it uses changes.

use std::collections::BTreeSet;

use serde_json::{Map, Value};

use crate::controller::{Change, Controller, keys};
use crate::object::{Fields, Object, name_hash};
use crate::plan::Plan;
use crate::trim::DIGEST;
use crate::{Cache, Key};

pub(crate) const DEPLOYMENTS: Controller =
    controller("Deployment").triggered_by(|cache, change| users(cache, change, "Deployment"));
pub(crate) const STATEFUL_SETS: Controller =
    controller("StatefulSet").triggered_by(|cache, change| users(cache, change, "StatefulSet"));
pub(crate) const DAEMON_SETS: Controller =
    controller("DaemonSet").triggered_by(|cache, change| users(cache, change, "DaemonSet"));

/// The annotations that turn it on. The second is Reloader's, which many charts already set.
const SWITCHES: [&str; 2] = ["isopod/reload", "reloader.stakater.com/auto"];
/// On the workload: the digest of each source as it was last seen.
const SEEN: &str = "isopod/reload-sources";
/// On the pod template, so that a change starts a rollout.
const STAMP: &str = "isopod/config-hash";

const fn controller(kind: &'static str) -> Controller {
    Controller::new("reload-controller", kind, reconcile)
        .only(|_, workload| SWITCHES.iter().any(|key| workload.annotation(key) == Some("true")))
}

fn users(cache: &Cache, change: &Change<'_>, kind: &str) -> Vec<Key> {
    if matches!(change.kind(), "ConfigMap" | "Secret") {
        keys(cache.list(kind, change.namespace()))
    } else {
        Vec::new()
    }
}

fn reconcile<'a>(plan: &mut Plan<'a>, workload: &'a Value) {
    let seen: Value = workload
        .annotation(SEEN)
        .and_then(|text| serde_json::from_str(text).ok())
        .unwrap_or_default();
    let (mut digests, mut changed) = (Map::new(), Vec::new());
    for (kind, name) in sources(&workload["spec"]["template"]["spec"]) {
        let id = format!("{kind}/{name}");
        // Neither a deletion nor a first sighting restarts anything.
        let digest = plan
            .cache
            .get(kind, workload.namespace(), name)
            .map_or(&seen[&id], |source| &source[DIGEST]);
        if !seen[&id].is_null() && seen[&id] != *digest {
            changed.push(id.clone());
        }
        digests.insert(id, digest.clone());
    }
    let digests = Value::from(digests);
    let update = plan.update(workload, |new| {
        new["metadata"]["annotations"][SEEN] = digests.to_string().into();
        if !changed.is_empty() {
            let stamp = name_hash(&digests, workload.metadata("generation").int());
            new["spec"]["template"]["metadata"]["annotations"][STAMP] = stamp.into();
        }
    });
    if !changed.is_empty() {
        update.report("Reloaded", format!("Rolling out because {} changed", changed.join(", ")));
    }
}

fn sources(spec: &Value) -> BTreeSet<(&'static str, &str)> {
    let containers = spec["containers"].items().iter().chain(spec["initContainers"].items());
    let environment = containers.flat_map(|own| {
        own["env"]
            .items()
            .iter()
            .map(|variable| &variable["valueFrom"])
            .chain(own["envFrom"].items())
    });
    let volumes = spec["volumes"]
        .items()
        .iter()
        .flat_map(|own| own["projected"]["sources"].items().iter().chain([own]));
    let references =
        environment.chain(volumes).flat_map(Fields::members).filter_map(|(field, reference)| {
            let kind = [("configMap", "ConfigMap"), ("secret", "Secret")]
                .into_iter()
                .find(|(prefix, _)| field.starts_with(prefix))?
                .1;
            Some((kind, reference["name"].as_str().or(reference["secretName"].as_str())?))
        });
    references.collect()
}
