//! Rolls a workload out when a ConfigMap or Secret that it uses changes.

use std::collections::{BTreeMap, BTreeSet};

use isopod_kube_types::Kind;
use isopod_kube_types::apps::{DaemonSet, Deployment, StatefulSet};
use isopod_kube_types::core::{ConfigMap, PodSpec, PodTemplateSpec, Secret};
use serde_json::json;

use super::name_hash;
use crate::change::{Change, keys};
use crate::controller::Controller;
use crate::object::Typed;
use crate::plan::Plan;
use crate::{Cache, Key};

pub(crate) const DEPLOYMENTS: Controller<Deployment> = controller();
pub(crate) const STATEFUL_SETS: Controller<StatefulSet> = controller();
pub(crate) const DAEMON_SETS: Controller<DaemonSet> = controller();

/// The annotations that turn it on. The second is Reloader's, which many charts already set.
const SWITCHES: [&str; 2] = ["isopod/reload", "reloader.stakater.com/auto"];
/// On the workload: [`Digests`] as JSON.
const SEEN: &str = "isopod/reload-sources";
/// On the pod template, so that a change starts a rollout.
const STAMP: &str = "isopod/config-hash";

/// The digest of each source when it was last seen, by `KIND/NAME`.
type Digests = BTreeMap<String, Option<String>>;

trait Workload: Typed {
    fn template(&self) -> &PodTemplateSpec;

    fn template_mut(&mut self) -> &mut PodTemplateSpec;
}

macro_rules! workloads {
    ($($kind:ty),*) => {
        $(impl Workload for $kind {
            fn template(&self) -> &PodTemplateSpec {
                &self.spec.template
            }

            fn template_mut(&mut self) -> &mut PodTemplateSpec {
                &mut self.spec.template
            }
        })*
    };
}

workloads!(Deployment, StatefulSet, DaemonSet);

const fn controller<K: Workload>() -> Controller<K> {
    Controller::new("reload-controller", reconcile::<K>)
        .only(|_, workload| SWITCHES.iter().any(|key| workload.annotation(key) == Some("true")))
        .triggered_by(triggers::<K>)
}

fn triggers<K: Workload>(cache: &Cache, change: &Change<'_>) -> Vec<Key> {
    if change.is::<ConfigMap>() || change.is::<Secret>() {
        keys(cache.in_namespace::<K>(change.namespace()))
    } else {
        Vec::new()
    }
}

fn reconcile<'a, K: Workload>(plan: &mut Plan<'a>, workload: &'a K) {
    let seen = workload.annotation(SEEN).and_then(|text| serde_json::from_str(text).ok());
    let mut seen: Digests = seen.unwrap_or_default();
    let mut digests = Digests::new();
    let mut changed = Vec::new();
    for (kind, name) in sources(&workload.template().spec) {
        let id = format!("{kind}/{name}");
        let before = seen.remove(&id).flatten();
        let source = plan.cache.entry(kind, workload.namespace(), name);
        let now = source.and_then(|source| source.digest.as_deref()).map(str::to_owned);

        // Neither a deletion nor a first sighting restarts anything.
        if before.is_some() && now.is_some() && before != now {
            changed.push(id.clone());
        }
        digests.insert(id, now.or(before));
    }

    let digests = json!(digests);
    let update = plan.update(workload, |new| {
        new.meta_mut().annotations.insert(SEEN, digests.to_string());
        if !changed.is_empty() {
            let stamp = name_hash(&digests, workload.meta().generation);
            new.template_mut().metadata.annotations.insert(STAMP, stamp);
        }
    });
    if !changed.is_empty() {
        update.report("Reloaded", format!("Rolling out because {} changed", changed.join(", ")));
    }
}

/// Returns the kind and name of each object in the pod's environment or volumes.
fn sources(spec: &PodSpec) -> BTreeSet<(&'static str, &str)> {
    let mut config_maps: Vec<&String> = Vec::new();
    let mut secrets: Vec<&String> = Vec::new();
    for container in spec.containers.iter().chain(&spec.init_containers) {
        for source in container.env.iter().filter_map(|variable| variable.value_from.as_ref()) {
            config_maps.extend(source.config_map_key_ref.as_ref().map(|own| &own.name));
            secrets.extend(source.secret_key_ref.as_ref().map(|own| &own.name));
        }
        for source in &container.env_from {
            config_maps.extend(source.config_map_ref.as_ref().map(|own| &own.name));
            secrets.extend(source.secret_ref.as_ref().map(|own| &own.name));
        }
    }

    for volume in &spec.volumes {
        config_maps.extend(volume.config_map.as_ref().map(|own| &own.name));
        secrets.extend(volume.secret.as_ref().map(|own| &own.secret_name));
        for source in volume.projected.iter().flat_map(|projected| &projected.sources) {
            config_maps.extend(source.config_map.as_ref().map(|own| &own.name));
            secrets.extend(source.secret.as_ref().map(|own| &own.name));
        }
    }

    let config_maps = config_maps.into_iter().map(|name| (ConfigMap::KIND, name.as_str()));
    config_maps.chain(secrets.into_iter().map(|name| (Secret::KIND, name.as_str()))).collect()
}
