//! The nodes and pods that a rotation of the CA must wait for.

use std::collections::BTreeMap;

use isopod_kube_join::ca::agents;
use isopod_kube_operations::simulate::SIMULATED;
use isopod_kube_storage::{Key, Object, Storage};
use isopod_kube_types::core::{ConfigMap, Namespace, Node, Pod, Volume};
use isopod_kube_types::{ConditionType, Json};

use super::{Result, failed};

const ROOT_CA: &str = "kube-root-ca.crt";

/// Returns the machines that run pods, each with whether it is known to be down.
pub(super) fn nodes(storage: &Storage) -> Result<BTreeMap<String, bool>> {
    let mut nodes =
        BTreeMap::from_iter(agents::joined(storage).into_iter().map(|name| (name, false)));
    for stored in storage.all("nodes", "").iter().filter(|node| node.label(SIMULATED).is_none()) {
        let node: Node = decode(stored)?;
        nodes.insert(
            stored.name().to_owned(),
            !node.status.conditions.is_true(ConditionType::Ready),
        );
    }
    Ok(nodes)
}

/// Returns a namespace whose pods have not been given a CA yet.
pub(super) fn namespace_without(storage: &Storage, ca: &str) -> Result<Option<String>> {
    for stored in storage.all("namespaces", "") {
        let name = stored.name();
        let key = Key::new("configmaps", name, ROOT_CA);
        let Some(published) = storage.get(&key) else { continue };

        let namespace: Namespace = decode(&stored)?;
        let published: ConfigMap = decode(&published)?;
        let has_ca = published.data.get_str("ca.crt").is_some_and(|bundle| bundle.contains(ca));
        // The controller leaves a namespace alone while that is being deleted.
        if !has_ca && namespace.metadata.deletion_timestamp.is_none() {
            return Ok(Some(name.to_owned()));
        }
    }
    Ok(None)
}

/// Returns the pods, as `NAMESPACE/NAME`, that mount the CA and have run since a time or longer.
/// client-go, like most clients, reads that file only once.
pub(super) fn pods_since(storage: &Storage, time_s: i64) -> Result<Vec<String>> {
    let mut names = Vec::new();
    for stored in storage.all("pods", "") {
        let pod: Pod = decode(&stored)?;
        let statuses =
            pod.status.init_container_statuses.iter().chain(&pod.status.container_statuses);
        let mut running = statuses.filter_map(|status| status.state.running.as_ref());
        let is_old = running.any(|it| it.started_at.is_none_or(|start| start.seconds() <= time_s));
        if is_old && pod.spec.volumes.iter().any(holds_ca) {
            names.push(format!("{}/{}", stored.namespace(), stored.name()));
        }
    }
    Ok(names)
}

fn holds_ca(volume: &Volume) -> bool {
    let sources = volume.projected.iter().flat_map(|projected| &projected.sources);
    let mut projected = sources.filter_map(|source| source.config_map.as_ref());
    projected.any(|source| source.name == ROOT_CA)
        || volume.config_map.as_ref().is_some_and(|source| source.name == ROOT_CA)
}

fn decode<T: Json>(stored: &Object) -> Result<T> {
    T::from_json(&stored.parse()).map_err(failed)
}
