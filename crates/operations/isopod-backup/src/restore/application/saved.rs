//! A cluster's application as a server's backup has it, together with the backups of the other nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use isopod_app_cluster::backups::SavedRecord;
use isopod_client::api::apps::Place;
use isopod_kube_client::Object;
use isopod_kube_workload::extension::SHARED_NETWORK_PREFIX;
use isopod_kube_workload::{WORKLOAD_LABEL, label_value};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::workloads::{self, Mount, Storage};
use crate::catalog::Backup;
use crate::cluster::{PROJECT_LABEL, Pod};
use crate::manifest::{Data, Dump, Image, Manifest, Outcome, Owner, PodBind};
use crate::output::warn;
use crate::restorable::{self, Provision};
use crate::restore::{Session, objects};

pub(in crate::restore) struct SavedApplication {
    pub(in crate::restore) name: String,
    pub(super) namespace: String,
    /// All objects of the namespace, as they were saved.
    pub(super) objects: Vec<Value>,
    /// The manifest of each node, the server's first.
    manifests: Vec<InBackup<Manifest>>,
    /// Whether the server's backup is complete, and each backup that it refers to exists. Data that
    /// these backups lack was then left out on purpose.
    is_whole: bool,
}

pub(super) type DataByStorage = BTreeMap<Storage, InBackup<Data>>;

/// A saved item, together with the backup that holds it.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct InBackup<T> {
    /// The backup's ID.
    pub(super) backup: String,
    /// The node that made the backup.
    pub(super) node: Option<String>,
    pub(super) item: T,
}

/// Returns the namespaces of each project that was deployed on the cluster. `down` keeps the
/// namespace and the claims, so only a workload counts.
pub(in crate::restore) fn cluster_projects(
    session: &Session<'_>,
) -> BTreeMap<String, BTreeSet<String>> {
    let mut projects: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
    for namespace in session.manifest.cluster.iter().flat_map(|cluster| &cluster.namespaces) {
        // Damage here must not keep the other projects from coming back.
        let saved = objects::saved(session.reader, namespace).unwrap_or_else(|error| {
            warn(format!("namespace {namespace}: {error:#}"));
            Vec::new()
        });
        let controllers = saved.iter().filter(|it| workloads::is_controller(it));
        for project in controllers.filter_map(|it| it.label(PROJECT_LABEL)) {
            projects.entry(project.to_owned()).or_default().insert(namespace.clone());
        }
    }
    projects
}

/// Returns the namespace in which a project was deployed. If there are several, this fails with
/// `must_be_unique`, and otherwise returns the last by name.
pub(super) fn namespace_of(
    session: &Session<'_>,
    project: &str,
    must_be_unique: bool,
) -> Result<Option<String>> {
    let namespaces = cluster_projects(session).remove(&label_value(project));
    let mut namespaces = Vec::from_iter(namespaces.into_iter().flatten());
    ensure!(
        namespaces.len() < 2 || !must_be_unique,
        "{project} is in several namespaces; choose one with --namespace: {}",
        namespaces.join(", ")
    );
    Ok(namespaces.pop())
}

/// Refuses a project that was down on the cluster, so that only its claims were saved. The restore
/// would treat it as a project of the engine, and omit those claims.
pub(super) fn refuse_if_down(session: &Session<'_>, project: &str) -> Result<()> {
    let Some(cluster) = &session.manifest.cluster else { return Ok(()) };

    // A record that cannot be read does not show that the engine had the project.
    let was_on_engine = session.engine_record(project).is_ok_and(|it| {
        it.application.place == Place::Engine && !it.application.releases.is_empty()
    });
    if was_on_engine {
        return Ok(());
    }

    let is_own_claim = |it: &Value| {
        objects::kind(it) == "PersistentVolumeClaim" && workloads::belongs_to(it, project)
    };
    for namespace in &cluster.namespaces {
        // `cluster_projects` has warned of a damaged namespace.
        let Ok(saved) = objects::saved(session.reader, namespace) else { continue };
        ensure!(
            !saved.iter().any(is_own_claim),
            "{project} was down at the time of this backup; name an earlier one, or restore its claims \
             with --namespace {namespace}"
        );
    }
    Ok(())
}

impl SavedApplication {
    /// Reads an application from a server's backup, and the manifests of the other nodes' backups.
    pub(in crate::restore) fn read(
        session: &Session<'_>,
        backup: &Backup,
        backups: &[Backup],
        name: &str,
        namespace: &str,
    ) -> Result<Self> {
        // An earlier isopod wrote no `companions`, and named the other backups only in `distant`.
        let companions = session.manifest.companions.iter().map(|it| &it.backup);
        let ids = companions.chain(session.manifest.distant.iter().flat_map(|it| &it.backup));
        let mut related = vec![backup];
        let mut is_whole = backup.is_complete;
        for id in ids {
            match backups.iter().find(|it| it.snapshot.original_id().starts_with(id)) {
                Some(other) if related.iter().any(|known| known.id == other.id) => {}
                Some(other) => related.push(other),
                None => {
                    is_whole = false;
                    warn(format!("backup {id:.8} of another node has been deleted"));
                }
            }
        }

        let mut reader = session.repository.reader(&backup.snapshot)?;
        let mut manifests = Vec::new();
        for backup in related {
            reader.select(&backup.snapshot);
            let item =
                Manifest::read(&reader).with_context(|| format!("backup {}", backup.short_id()))?;
            let node = item.cluster.as_ref().and_then(|cluster| cluster.node.clone());
            manifests.push(InBackup { backup: backup.id.clone(), node, item });
        }

        // A server whose backup another server has started does not know the nodes' backups.
        is_whole &= session.manifest.distant.iter().all(|claim| claim.backup.is_some());

        let objects = objects::saved(session.reader, namespace)?;
        Ok(Self {
            name: name.to_owned(),
            namespace: namespace.to_owned(),
            objects,
            manifests,
            is_whole,
        })
    }

    /// Returns the other applications that were running on one of its shared networks.
    pub(in crate::restore) fn neighbours(
        &self,
        session: &Session<'_>,
        backup: &Backup,
        backups: &[Backup],
    ) -> Result<Vec<Self>> {
        let own = self.shared_networks()?;
        let mut neighbours = Vec::new();
        if own.is_empty() {
            return Ok(neighbours);
        }

        for (name, namespaces) in cluster_projects(session) {
            for namespace in &namespaces {
                if name == self.name && *namespace == self.namespace {
                    continue;
                }
                let other = Self::read(session, backup, backups, &name, namespace)?;
                if !other.shared_networks()?.is_disjoint(&own)
                    && !other.running_services()?.is_empty()
                {
                    neighbours.push(other);
                }
            }
        }
        Ok(neighbours)
    }

    fn shared_networks(&self) -> Result<BTreeSet<String>> {
        let mut labels = BTreeSet::new();
        for template in self.own_objects().filter_map(workloads::template) {
            labels.extend(Pod::deserialize(template)?.metadata.labels.into_keys());
        }
        labels.retain(|key| key.starts_with(SHARED_NETWORK_PREFIX));
        Ok(labels)
    }

    pub(super) fn record(&self) -> Result<SavedRecord> {
        SavedRecord::of_cluster(&self.name, &self.objects)
    }

    /// Returns a message for each bind mount that prevents a restore on new nodes.
    pub(super) fn unsaved_mounts(&self) -> impl Iterator<Item = String> {
        self.manifests.iter().flat_map(|InBackup { item, .. }| {
            restorable::unsaved_mounts(item, restorable::of_pods(self.binds_in(item)))
        })
    }

    /// Returns the host paths that the application only reads, with their nodes. They must exist
    /// before the pods start, because a node mounts an empty directory for a missing path.
    pub(super) fn read_paths(&self) -> Vec<(Option<&str>, PathBuf)> {
        let mut paths = Vec::new();
        for InBackup { item, node, .. } in &self.manifests {
            let is_data = |path: &Path| {
                self.binds_in(item).any(|it| it.is_writable && path.starts_with(&it.source))
            };
            let is_excluded = |path: &Path| match restorable::provision(item, path) {
                Provision::Known(data) => data.outcome == Outcome::Excluded,
                Provision::Runtime | Provision::Unsaved => false,
            };
            let needed = self
                .binds_in(item)
                .filter(|bind| !is_data(&bind.source) && !is_excluded(&bind.source));
            paths.extend(needed.map(|bind| (node.as_deref(), bind.source.clone())));
        }
        paths
    }

    fn binds_in<'a>(&'a self, manifest: &'a Manifest) -> impl Iterator<Item = &'a PodBind> {
        manifest
            .pod_binds
            .iter()
            .filter(|it| it.namespace == self.namespace && it.project == label_value(&self.name))
    }

    pub(super) fn own_objects(&self) -> impl Iterator<Item = &Value> {
        self.objects.iter().filter(|object| workloads::belongs_to(object, &self.name))
    }

    pub(super) fn controllers(&self) -> impl Iterator<Item = &Value> {
        self.own_objects().filter(|object| workloads::is_controller(object))
    }

    pub(super) fn mounts(&self) -> Result<Vec<Mount>> {
        workloads::mounts(self.own_objects())
    }

    /// Returns the services that were running, apart from jobs.
    pub(in crate::restore) fn running_services(&self) -> Result<BTreeSet<String>> {
        let mut services = BTreeSet::new();
        for object in self.own_objects().filter(|it| objects::kind(it) == "Pod") {
            let is_service = object.controller().is_some_and(|owner| objects::kind(owner) != "Job");
            if is_service
                && !object.is_terminating()
                && Pod::deserialize(object)?.status.is_running()
            {
                services.extend(object.label(WORKLOAD_LABEL).map(str::to_owned));
            }
        }
        Ok(services)
    }

    /// Returns the saved or excluded data of each storage that has any, and why others have none.
    pub(super) fn data(&self) -> Result<(DataByStorage, Vec<String>)> {
        let mounts = self.mounts()?;
        let mounted = mounts.iter().filter(|it| it.holds_data()).map(|it| it.storage.clone());
        let claims = self.own_objects().filter(|it| objects::kind(it) == "PersistentVolumeClaim");
        let claims = claims.map(|claim| Storage::Claim(claim.name().to_owned()));

        let mut found = BTreeMap::new();
        let mut gaps = Vec::new();
        for storage in BTreeSet::from_iter(mounted.chain(claims)) {
            let data = match (&storage, self.manifest_of_only_node(&storage, &mounts)) {
                (Storage::Host(path), Some(manifest)) => manifest.pick(|all| data_at(all, path)),
                (Storage::Claim(name), _) => {
                    // A claim that was never bound has no data.
                    let Some(volume) = self.volume_of(name) else { continue };
                    self.find(|manifest| claim_data(manifest, volume))
                }
                (Storage::Host(path), None) if self.is_saved_on_several_nodes(path) => {
                    gaps.push(format!(
                        "several nodes have {storage}, which needs `isopod backup extract` on each"
                    ));
                    continue;
                }
                (Storage::Host(path), None) => self.find(|all| host_data(all, &self.name, path)),
            };
            match data {
                Some(data) if data.item.outcome != Outcome::Failed => {
                    found.insert(storage, data);
                }
                None if self.is_whole => {}
                _ => gaps.push(format!("the backup lacks {storage}")),
            }
        }
        Ok((found, gaps))
    }

    /// Returns the manifest of the node to which all mounts of a storage are tied, if there is one.
    fn manifest_of_only_node(
        &self,
        storage: &Storage,
        mounts: &[Mount],
    ) -> Option<&InBackup<Manifest>> {
        let mut hostnames =
            mounts.iter().filter(|it| it.storage == *storage).map(|it| &it.hostname);
        let first = hostnames.next().filter(|it| it.is_some())?;
        if hostnames.any(|other| other != first) {
            return None;
        }
        self.manifests.iter().find(|it| it.node == *first)
    }

    fn is_saved_on_several_nodes(&self, path: &Path) -> bool {
        let has_saved = |it: &&InBackup<Manifest>| {
            host_data(&it.item, &self.name, path).is_some_and(|it| it.outcome == Outcome::Saved)
        };
        BTreeSet::from_iter(self.manifests.iter().filter(has_saved).map(|it| &it.node)).len() > 1
    }

    /// Returns whether the application has data, and all of it is in backups that other servers made
    /// on their own.
    pub(in crate::restore) fn is_saved_by_others(&self, server: &Manifest) -> Result<bool> {
        // This server answers for its own node, and for those that it has backed up over SSH.
        let led = server.companions.iter().filter(|it| it.destination.is_some());
        let own = server.cluster.iter().flat_map(|cluster| &cluster.node);
        let answered_for = BTreeSet::from_iter(led.map(|it| &it.node).chain(own));

        // Only a server's backup has a snapshot.
        let servers =
            self.manifests.iter().flat_map(|it| &it.item.cluster).filter(|it| it.has_snapshot);
        let others = &BTreeSet::from_iter(servers.flat_map(|it| &it.node)) - &answered_for;

        let (data, gaps) = self.data()?;
        let is_foreign =
            |it: &InBackup<Data>| it.node.as_ref().is_some_and(|node| others.contains(node));
        Ok(gaps.is_empty() && !data.is_empty() && data.values().all(is_foreign))
    }

    /// Returns whether none of its data was left out.
    pub(super) fn has_all_data(&self) -> Result<bool> {
        let (data, gaps) = self.data()?;
        Ok(gaps.is_empty() && data.values().all(|data| data.item.outcome == Outcome::Saved))
    }

    pub(super) fn dump_of(&self, service: &str) -> Option<InBackup<Dump>> {
        let deployment = Some(format!("deployment/{}/{service}", self.namespace));
        // The dump of a DaemonSet or a Job names only its pod. Several such pods have different data.
        let pod = self.only_pod_of(service).map(|name| format!("{}/{name}", self.namespace));
        let is_own = |dump: &&Dump| dump.service == deployment || Some(&dump.name) == pod.as_ref();
        self.find(|manifest| manifest.dumps.iter().find(is_own).cloned())
    }

    fn only_pod_of(&self, service: &str) -> Option<&str> {
        let pods = self.own_objects().filter(|it| objects::kind(it) == "Pod");
        match Vec::from_iter(pods.filter(|it| it.label(WORKLOAD_LABEL) == Some(service)))[..] {
            [pod] => Some(pod.name()),
            _ => None,
        }
    }

    /// Returns the saved images that its workloads name.
    pub(super) fn images(&self) -> Vec<InBackup<Image>> {
        let mut names = BTreeSet::new();
        self.controllers().for_each(|object| objects::collect_images(object, &mut names));

        let image =
            |name| self.find(|all| all.images.iter().find(|it| it.is_called(name)).cloned());
        names.iter().filter_map(image).collect()
    }

    /// Returns the saved image for a pod's image reference. The tag of a reference with a digest may
    /// have moved to another image, so that tag matches only a saved image without known digests.
    pub(super) fn image(&self, reference: &str) -> Option<InBackup<Image>> {
        let named = |name: &String| {
            self.find(|all| all.images.iter().find(|it| it.is_called(name)).cloned())
        };
        let [tag, exact] = objects::engine_names(reference);
        let may_be_meant =
            |image: &InBackup<Image>| !reference.contains('@') || image.item.digests.is_empty();
        named(&exact).or_else(|| named(&tag).filter(may_be_meant))
    }

    /// Returns the saved images of the releases that a rollback can reach.
    pub(super) fn kept_images(&self, record: &SavedRecord) -> Vec<InBackup<Image>> {
        let kept = record.application.releases.iter().filter(|release| release.is_kept);
        let references =
            BTreeSet::from_iter(kept.flat_map(|it| it.services.values()).map(|it| &it.image));
        references.into_iter().filter_map(|reference| self.image(reference)).collect()
    }

    /// Returns the workloads' image references for which no backup has an image.
    pub(super) fn missing_images(&self) -> Result<BTreeSet<String>> {
        let mut images = BTreeSet::new();
        for template in self.controllers().filter_map(workloads::template) {
            let containers = Pod::deserialize(template)?.spec.containers;
            images.extend(containers.into_iter().map(|container| container.image));
        }
        images.retain(|image| self.image(image).is_none());
        Ok(images)
    }

    fn volume_of(&self, claim: &str) -> Option<&str> {
        let mut claims =
            self.objects.iter().filter(|it| objects::kind(it) == "PersistentVolumeClaim");
        let claim = claims.find(|it| it.name() == claim)?;
        Some(objects::text(claim, "/spec/volumeName")).filter(|name| !name.is_empty())
    }

    fn find<T>(&self, pick: impl Fn(&Manifest) -> Option<T>) -> Option<InBackup<T>> {
        self.manifests.iter().find_map(|manifest| manifest.pick(&pick))
    }
}

impl InBackup<Manifest> {
    fn pick<T>(&self, pick: impl Fn(&Manifest) -> Option<T>) -> Option<InBackup<T>> {
        Some(InBackup {
            item: pick(&self.item)?,
            backup: self.backup.clone(),
            node: self.node.clone(),
        })
    }
}

/// Returns the data at a path of the host, which may be a part of a saved directory.
fn data_at(manifest: &Manifest, source: &Path) -> Option<Data> {
    let Provision::Known(outer) = restorable::provision(manifest, source) else { return None };
    let path = crate::links::follow(&manifest.links, source);
    matches!(outer.owner, Owner::Host { .. }).then(|| Data { path, ..outer.clone() })
}

fn claim_data(manifest: &Manifest, volume: &str) -> Option<Data> {
    let is_it = |data: &&Data| matches!(&data.owner, Owner::Claim(it) if it.volume_name == volume);
    manifest.data.iter().find(is_it).cloned()
}

/// Returns the data of a project's bind mount, which is saved under its real path.
pub(super) fn host_data(manifest: &Manifest, project: &str, source: &Path) -> Option<Data> {
    let real = crate::links::follow(&manifest.links, source);
    let is_it = |data: &&Data| {
        data.path == real
            && matches!(&data.owner, Owner::Host { projects } if projects.iter().any(|it| it == project))
    };
    if let Some(data) = manifest.data.iter().chain(&manifest.unsaved).find(is_it) {
        return Some(data.clone());
    }

    let nested = manifest.nested.iter().find(is_it)?;
    let outer = manifest.data.iter().find(|outer| real.starts_with(&outer.path))?;
    Some(Data {
        outcome: outer.outcome,
        is_partial: outer.is_partial,
        has_excluded_files: outer.has_excluded_files,
        exclude_files: outer.exclude_files.clone(),
        ..nested.clone()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn saved(kind: &str, item: Manifest) -> SavedApplication {
        let object = serde_json::json!({"kind": kind, "spec": {"volumeName": "pv"},
            "metadata": {"name": "db-x", "labels": {PROJECT_LABEL: "shop", WORKLOAD_LABEL: "db"}}});
        SavedApplication {
            name: "shop".into(),
            namespace: "shop".into(),
            objects: vec![object],
            manifests: vec![InBackup { backup: String::new(), node: None, item }],
            is_whole: false,
        }
    }

    #[test]
    fn a_dump_without_a_deployment_is_found() {
        let dumps = vec![Dump { name: "shop/db-x".into(), ..Dump::default() }];
        assert!(saved("Pod", Manifest { dumps, ..Manifest::default() }).dump_of("db").is_some());
    }

    #[test]
    fn a_missing_claim_is_data_that_was_left_out() {
        assert!(!saved("PersistentVolumeClaim", Manifest::default()).has_all_data().unwrap());
    }
}
