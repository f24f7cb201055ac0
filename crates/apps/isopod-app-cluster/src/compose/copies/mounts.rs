//! Redirects the services that mount a directory of a node to the claim that has taken it over.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result};
use isopod_app_move::transfer::plan::is_pin;
use isopod_kube_client::{Client, Patch, Query, Resource};
use isopod_kube_types::core::{PersistentVolumeClaimVolumeSource, PodSpec, Volume};
use isopod_kube_types::{Json, Meta, merge_patch};
use serde_json::Value;

use super::record::Migration;
use crate::commands::delete;
use crate::compose::volumes::Deployed;
use crate::compose::{History, data, removal, rollout};
use crate::lifecycle::{Controller, ControllerKind, host_path, view};

/// Reports whether a pod mounts one of the directories, or a part of one.
pub(super) fn has_directory(migration: &Migration, pod: &PodSpec) -> bool {
    let mut paths = pod.volumes.iter().filter_map(host_path).map(Path::new);
    paths.any(|path| migration.directories().any(|(directory, _)| path.starts_with(directory)))
}

/// Changes the stopped services, and the kept releases, so that no rollback returns to old files.
pub(super) async fn switch(client: &Client, migration: &Migration) -> Result<()> {
    let directories = Vec::from_iter(migration.directories());
    if directories.is_empty() {
        return Ok(());
    }
    let query = migration.query();
    let redirect = |pod: &mut PodSpec| {
        if has_directory(migration, pod) {
            mount_claims(pod, &directories);
            unpin(pod, &migration.hostname);
        }
    };
    let history =
        data::relocation::edit_releases(client, &query, |it| edit_pod(it, redirect)).await?;

    for object in Deployed::read(client, &query).await?.controllers {
        if has_directory(migration, view::<Controller>(&object).pod()) {
            redefine(client, migration, &history, object).await?;
        }
    }
    let paths = Vec::from_iter(directories.iter().map(|(path, _)| *path));
    data::forget(client, &query, &migration.project, &paths).await
}

/// Gives a controller its definition in the present release, and keeps it stopped.
async fn redefine(
    client: &Client,
    migration: &Migration,
    history: &History,
    mut object: Value,
) -> Result<()> {
    let old: Controller = view(&object);
    // A Job's template cannot change. One that was running is created again at the start.
    if old.kind() == ControllerKind::Job {
        delete(client, &Resource::JOBS, &object).await?;
        return removal::await_absence(client, &Resource::JOBS, &Query::named(&old.key())).await;
    }

    // A drain may have patched the pin, and an apply would then not take it away.
    edit_pod(&mut object, |pod| unpin(pod, &migration.hostname));
    if let Some(patch) = merge_patch(&old, &view::<Controller>(&object)) {
        client.patch(&old.resource().path(&old.key()), Patch::Merge, &patch).await?;
    }

    let service = history.present().remove(old.workload()).context("a service has no release")?;
    service.check_confined_to(&migration.namespace)?;
    let mut new = service.scaled(Some(0)).controller().clone();
    if old.kind() == ControllerKind::CronJob {
        new["spec"]["suspend"] = true.into();
    }
    rollout::apply_object(client, &new).await
}

fn edit_pod(controller: &mut Value, edit: impl Fn(&mut PodSpec)) {
    let is_scheduled = view::<Controller>(controller).kind() == ControllerKind::CronJob;
    let prefix = if is_scheduled { "/spec/jobTemplate" } else { "" };
    let Some(field) = controller.pointer_mut(&format!("{prefix}/spec/template/spec")) else {
        return;
    };

    let old: PodSpec = view(field);
    let mut new = old.clone();
    edit(&mut new);
    if new != old {
        *field = new.to_json();
    }
}

/// Replaces paths by claims. A pod may name a claim only once, so a part of one becomes a subpath.
fn mount_claims(pod: &mut PodSpec, directories: &[(&Path, &str)]) {
    let mut volume_of_claim = BTreeMap::new();
    for volume in std::mem::take(&mut pod.volumes) {
        let found = directories.iter().find_map(|(directory, claim)| {
            Some((*claim, Path::new(host_path(&volume)?).strip_prefix(directory).ok()?))
        });
        let Some((claim, subpath)) = found else {
            pod.volumes.push(volume);
            continue;
        };

        let name = volume_of_claim.entry(claim).or_insert_with(|| {
            let source = PersistentVolumeClaimVolumeSource {
                claim_name: claim.into(),
                ..Default::default()
            };
            let persistent_volume_claim = Some(source.into());
            let name = volume.name.clone();
            pod.volumes.push(Volume { name, persistent_volume_claim, ..Volume::default() });
            volume.name.clone()
        });
        let containers = pod.containers.iter_mut().chain(&mut pod.init_containers);
        let mounts = containers.flat_map(|container| &mut container.volume_mounts);
        for mount in mounts.filter(|mount| mount.name == volume.name) {
            mount.name.clone_from(name);
            mount.sub_path = subpath.to_string_lossy().into_owned();
        }
    }
}

/// Lets a pod run on other nodes than this one.
fn unpin(pod: &mut PodSpec, hostname: &str) {
    let Some(affinity) = &mut pod.affinity else { return };
    let Some(nodes) = &mut affinity.node_affinity else { return };
    for term in nodes.required.iter_mut().flat_map(|it| &mut it.node_selector_terms) {
        term.match_expressions.retain(|rule| !is_pin(rule, hostname));
    }

    // An empty term would match no node.
    nodes.required.take_if(|it| it.node_selector_terms.contains(&Default::default()));
    affinity.node_affinity.take_if(|it| *it == Default::default());
    pod.affinity.take_if(|it| *it == Default::default());
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_directory_and_its_parts_become_one_claim_on_any_node() {
        let path = |name, path| json!({"name": name, "hostPath": {"path": path}});
        let pin = json!({"key": "kubernetes.io/hostname", "operator": "In", "values": ["a"]});
        let required = json!({"nodeSelectorTerms": [{"matchExpressions": [pin]}]});
        let mut pod: PodSpec = view(&json!({
            "affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": required}},
            "volumes": [path("a", "/s/data/up"), path("b", "/s/data"), path("c", "/s/data2")],
            "containers": [{"volumeMounts": [{"name": "a"}, {"name": "b"}, {"name": "c"}]}]}));

        mount_claims(&mut pod, &[(Path::new("/s/data"), "data")]);
        unpin(&mut pod, "a");

        let claim = json!({"name": "a", "persistentVolumeClaim": {"claimName": "data"}});
        let mounts = json!([{"name": "a", "subPath": "up"}, {"name": "a"}, {"name": "c"}]);
        let expected = json!({"volumes": [claim, path("c", "/s/data2")], "containers": [{"volumeMounts": mounts}]});
        assert_eq!(pod, view(&expected));
    }
}
