//! The layout of a backup, and `/manifest.json`, which describes it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use isopod_app_cluster::backups::SavedRecord;
use isopod_base::stored;
use isopod_docker_types::{ContainerInspect, NetworkInspect, Socket, Volume};
use isopod_restic::Reader;
use serde::{Deserialize, Serialize};

use crate::copied::CopiedFile;
use crate::deploy_keys::DeployKey;
use crate::links::Link;

pub(crate) const VERSION: u32 = 1;
pub(crate) const MANIFEST: &str = "/manifest.json";
pub(crate) const CLUSTER_SNAPSHOT: &str = "/cluster/snapshot";
pub(crate) const CLUSTER_TOKEN: &str = "/cluster/token";

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Manifest {
    pub(crate) version: u32,
    /// Present if the backup holds only one project.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) scope: Option<Scope>,
    /// The ID of the cluster, if the machine is one of its servers.
    pub(crate) cluster_id: Option<String>,
    /// The IDs of the applications that can be restored from this backup, by name. The ID is empty
    /// if the application has none.
    pub(crate) applications: BTreeMap<String, String>,
    /// The data roots from which isopod's own files were saved. The engine's comes first.
    pub(crate) data_roots: Vec<PathBuf>,
    pub(crate) data: Vec<Data>,
    /// Host paths that lie inside a path of `data`. They let a project be restored without the rest
    /// of the enclosing directory.
    pub(crate) nested: Vec<Data>,
    /// The bind mounts whose data is excluded, or is a gap.
    pub(crate) unsaved: Vec<Data>,
    /// The symbolic links on the way to the data.
    pub(crate) links: Vec<Link>,
    /// The compose projects of which the engine has a record.
    pub(crate) projects: BTreeMap<String, Project>,
    /// The earlier backups that retention must keep.
    pub(crate) last_copies: Vec<LastCopy>,
    /// The IDs of the images that used each volume. A restore derives them before it narrows the
    /// list of containers.
    #[serde(skip)]
    pub(crate) volume_images: BTreeMap<String, BTreeSet<String>>,
    /// The directories above the host's saved files.
    pub(crate) parents: BTreeMap<PathBuf, Ownership>,
    pub(crate) volumes: Vec<Volume>,
    pub(crate) networks: Vec<NetworkInspect>,
    pub(crate) sockets: Vec<Socket>,
    pub(crate) containers: Vec<ContainerInspect>,
    /// The paths of this node that the cluster's applications mount.
    pub(crate) pod_binds: BTreeSet<PodBind>,
    pub(crate) copied_files: Vec<CopiedFile>,
    pub(crate) images: Vec<Image>,
    pub(crate) dumps: Vec<Dump>,
    pub(crate) cluster: Option<Cluster>,
    /// The claims that other nodes save.
    pub(crate) distant: Vec<DistantData>,
    /// The backups of other nodes that belong to this one, the newest first.
    pub(crate) companions: Vec<Companion>,
    /// An ID that is shared by the backups of all machines that have paused together.
    pub(crate) joint_id: Option<String>,
    /// The reasons for which the backup is incomplete.
    pub(crate) gaps: Vec<String>,
}

/// The project that `up --backup` has saved.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Scope {
    pub(crate) project: String,
    /// Its namespace, if it is on the cluster.
    pub(crate) namespace: Option<String>,
    /// The real paths of the bind mounts to which its old or its new release can write.
    pub(crate) writable_binds: BTreeSet<PathBuf>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Ownership {
    pub(crate) uid: u32,
    pub(crate) gid: u32,
    pub(crate) mode: u32,
}

/// A bind mount of an application on the cluster. It need not have a pod at present.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct PodBind {
    pub(crate) namespace: String,
    pub(crate) project: String,
    pub(crate) source: PathBuf,
    pub(crate) is_writable: bool,
}

/// A directory or a file of the machine.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Data {
    pub(crate) owner: Owner,
    /// Its path on the machine that was backed up.
    pub(crate) path: PathBuf,
    pub(crate) outcome: Outcome,
    /// The size of its files. Earlier releases did not record it.
    #[serde(default)]
    pub(crate) size_bytes: Option<u64>,
    /// Whether it is saved without some files, which the gaps name.
    #[serde(default)]
    pub(crate) is_partial: bool,
    /// Whether `--exclude-files` has left some of its files out. Earlier releases did not record it.
    #[serde(default)]
    pub(crate) has_excluded_files: bool,
    /// The patterns that have left them out, so that a restore can spare them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) exclude_files: Vec<String>,
    /// Its path in the backup, if a restore has renamed it, so that `owner` no longer leads there.
    #[serde(skip)]
    pub(crate) source: Option<PathBuf>,
}

/// The parts of a project that exist even while it has no containers.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Project {
    pub(crate) directory: Option<PathBuf>,
    pub(crate) volumes: BTreeSet<String>,
    /// The image IDs of its latest release, and of those that are kept for a rollback.
    pub(crate) images: BTreeSet<String>,
    /// The directory to which pushes are checked out.
    pub(crate) tree: Option<PathBuf>,
    /// The state, the versions and the Git repository of its pushes.
    pub(crate) pushes: BTreeSet<PathBuf>,
    pub(crate) keys: Vec<DeployKey>,
}

/// Data that only an earlier backup has.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct LastCopy {
    pub(crate) name: String,
    pub(crate) loss: Loss,
    /// The full ID of that backup.
    pub(crate) backup: String,
    pub(crate) size_bytes: u64,
    /// The [`Dump::service`], if it is a dump.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) service: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Loss {
    /// It is not saved any more.
    Left,
    /// It has at most half its size, or some of its files cannot be read.
    Shrunk,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "camelCase")]
pub(crate) enum Owner {
    /// A volume of the engine.
    Volume { name: String },
    /// A PersistentVolume.
    Claim(Claim),
    /// The host, and the compose projects that use the path.
    Host { projects: Vec<String> },
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Claim {
    /// The claim's namespace and name, which are empty for a volume that never had one.
    pub(crate) namespace: String,
    pub(crate) name: String,
    pub(crate) volume_name: String,
    /// The whole PersistentVolume.
    pub(crate) volume: serde_json::Value,
    /// The size of its own file system, if it has one.
    pub(crate) disk_bytes: Option<u64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) enum Outcome {
    Saved,
    /// Left out on request. It comes back empty.
    Excluded,
    /// It could not be read. Nothing is started on it.
    Failed,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Companion {
    pub(crate) node: String,
    /// The full ID of its backup.
    pub(crate) backup: String,
    /// The SSH destination by which `--remote` has reached the node, if any.
    pub(crate) destination: Option<String>,
}

/// A claim on another node.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct DistantData {
    /// `claim/NAMESPACE/NAME`, or `pv/NAME`.
    pub(crate) name: String,
    pub(crate) node: Option<String>,
    /// The short ID of that node's backup at the time, if it is known.
    pub(crate) backup: Option<String>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Image {
    pub(crate) id: String,
    /// Its tags, or else its digests. Without either, it is saved by its ID.
    pub(crate) names: Vec<String>,
    /// Its names of the form `REPOSITORY@DIGEST`, by which pods have it pinned.
    #[serde(default)]
    pub(crate) digests: Vec<String>,
}

/// The output of a backup command.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Dump {
    /// `CONTAINER`, or `NAMESPACE/POD`.
    pub(crate) name: String,
    /// The compose service or the Deployment. Unlike `name`, it stays the same across releases.
    pub(crate) service: Option<String>,
    /// Earlier releases did not record it.
    pub(crate) size_bytes: Option<u64>,
    /// The new name of its container, if a restore has renamed the container.
    #[serde(skip)]
    pub(crate) renamed: Option<String>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Cluster {
    pub(crate) data_dir: PathBuf,
    /// The name of the machine's node, if it has one.
    pub(crate) node: Option<String>,
    /// That Node's UID. An earlier isopod has left it out.
    pub(crate) node_uid: Option<String>,
    /// Only a server saves the snapshot and the namespaces.
    pub(crate) has_snapshot: bool,
    pub(crate) namespaces: Vec<String>,
    /// The names of all servers and witnesses, in a backup that has the snapshot.
    pub(crate) servers: Vec<String>,
    /// The images that this node's pods name, by namespace.
    pub(crate) pod_images: BTreeMap<String, BTreeSet<String>>,
    /// The ClusterRoleBindings that name a namespace's service accounts, by namespace.
    pub(crate) role_bindings: BTreeMap<String, BTreeSet<String>>,
}

impl Manifest {
    pub(crate) fn read(reader: &Reader<'_>) -> Result<Self> {
        Self::parse(&reader.read(Path::new(MANIFEST))?)
    }

    pub(crate) fn has_containers_of(&self, project: &str) -> bool {
        self.containers_of(project).next().is_some()
    }

    pub(crate) fn containers_of<'a>(
        &'a self,
        project: &'a str,
    ) -> impl Iterator<Item = &'a ContainerInspect> {
        self.containers.iter().filter(move |it| {
            it.config.labels.get(crate::engine::PROJECT_LABEL).is_some_and(|name| name == project)
        })
    }

    /// Returns the only namespace that it holds, if a release on the cluster has made it.
    pub(crate) fn only_namespace(&self) -> Option<&str> {
        self.scope.as_ref()?.namespace.as_deref()
    }

    pub(crate) fn has_image(&self, id: &str) -> bool {
        self.images.iter().any(|image| image.id == id)
    }

    /// Returns whether a container or a kept release has an image.
    pub(crate) fn uses_image(&self, id: &str) -> bool {
        self.containers.iter().any(|container| container.image == id)
            || self.projects.values().any(|project| project.images.contains(id))
    }

    /// Returns whether data is among the [`Project::pushes`].
    pub(crate) fn is_push_history(&self, data: &Data) -> bool {
        self.projects.values().any(|project| project.pushes.contains(&data.path))
    }

    /// Returns whether data lies in a [`Project::tree`].
    pub(crate) fn is_in_pushed_tree(&self, data: &Data) -> bool {
        self.projects.values().flat_map(|it| &it.tree).any(|tree| data.path.starts_with(tree))
    }

    /// Returns whether data is the engine's record of an application.
    pub(crate) fn is_application_record(&self, data: &Data) -> bool {
        let records =
            self.data_roots.first().map(|root| root.join(isopod_client::api::apps::DIRECTORY));
        records.is_some_and(|records| data.path.parent() == Some(&records))
    }

    /// Reads the record that the saved engine had of a project.
    pub(crate) fn engine_record(&self, reader: &Reader<'_>, project: &str) -> Result<SavedRecord> {
        let Some(root) = self.data_roots.first() else { return Ok(SavedRecord::default()) };
        let directory = host_path(&root.join(isopod_client::api::apps::DIRECTORY).join(project));
        SavedRecord::of_engine(|name| {
            let path = directory.join(name);
            Ok(has_saved(reader, &path)?.then(|| reader.read(&path)).transpose()?)
        })
    }

    fn parse(json: &[u8]) -> Result<Self> {
        stored::decode(json, VERSION).context("cannot read the backup's manifest")
    }
}

impl Data {
    pub(crate) fn new(owner: Owner, path: PathBuf, outcome: Outcome) -> Self {
        Self {
            owner,
            path,
            outcome,
            size_bytes: None,
            is_partial: false,
            has_excluded_files: false,
            exclude_files: Vec::new(),
            source: None,
        }
    }

    /// Returns whether its files make a dump unnecessary. A missing file may be the database.
    pub(crate) fn replaces_dump(&self) -> bool {
        self.outcome == Outcome::Saved && !self.has_excluded_files && !self.is_partial
    }

    pub(crate) fn volume_name(&self) -> Option<&str> {
        if let Owner::Volume { name } = &self.owner { Some(name) } else { None }
    }

    /// Returns the name that messages and `--exclude` use.
    pub(crate) fn name(&self) -> String {
        match &self.owner {
            Owner::Volume { name } => format!("volume/{name}"),
            Owner::Claim(claim) => claim_name(&claim.namespace, &claim.name, &claim.volume_name),
            Owner::Host { .. } => self.path.display().to_string(),
        }
    }

    /// Returns its path in the backup.
    pub(crate) fn saved_path(&self) -> PathBuf {
        self.source.clone().unwrap_or_else(|| match &self.owner {
            Owner::Volume { name } => Path::new("/volumes").join(name),
            Owner::Claim(claim) => Path::new("/claims").join(&claim.volume_name),
            Owner::Host { .. } => host_path(&self.path),
        })
    }
}

impl LastCopy {
    pub(crate) fn advice(&self) -> String {
        let Self { name, loss, backup, size_bytes, service: _ } = self;
        let event = match loss {
            Loss::Left => "has left the backups".to_owned(),
            Loss::Shrunk => {
                format!("has shrunk from {}", isopod_base::units::human_size(*size_bytes))
            }
        };
        let id = backup.get(..8).unwrap_or(backup);
        format!("{name} {event}; its last copy is kept until you run `isopod backup prune {id}`")
    }
}

pub(crate) fn has_saved(reader: &Reader<'_>, path: &Path) -> Result<bool> {
    match reader.entry(path) {
        Ok(_) => Ok(true),
        Err(isopod_restic::Error::NotInSnapshot(_)) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// Returns the place in a backup of a path of the host.
pub(crate) fn host_path(path: &Path) -> PathBuf {
    Path::new("/files").join(path.strip_prefix("/").unwrap_or(path))
}

pub(crate) fn claim_name(namespace: &str, name: &str, volume_name: &str) -> String {
    if name.is_empty() { format!("pv/{volume_name}") } else { format!("claim/{namespace}/{name}") }
}

impl DistantData {
    /// Returns a sentence that says where its data is.
    pub(crate) fn advice(&self) -> String {
        let name = &self.name;
        let node = self.node.as_ref().map_or("another node".into(), |node| format!("node {node}"));
        match &self.backup {
            Some(id) => format!("{name} is not in this backup, but in backup {id} of {node}"),
            None => format!("{name} is not in this backup, but in those of {node}"),
        }
    }
}

impl Image {
    pub(crate) fn is_called(&self, name: &String) -> bool {
        self.names.contains(name) || self.digests.contains(name)
    }

    pub(crate) fn name(&self) -> String {
        format!("image/{}", self.names.first().unwrap_or(&self.id))
    }

    /// Returns its path in the backup. The archive holds the names as well as the image, so the path
    /// depends on both.
    pub(crate) fn saved_path(&self) -> PathBuf {
        let identity = format!("{} {}", self.id, self.names.join(" "));
        format!("/images/{}.tar", isopod_base::Digest::sha256(identity.as_bytes()).hex()).into()
    }
}

impl Dump {
    pub(crate) fn container(&self) -> &str {
        self.renamed.as_ref().unwrap_or(&self.name)
    }

    /// Returns the name that messages and `--exclude` use.
    pub(crate) fn label(&self) -> String {
        format!("dump/{}", self.name)
    }

    /// Returns its path in the backup. The slash of `NAMESPACE/POD` becomes a comma, which cannot
    /// collide with a container's name.
    pub(crate) fn saved_path(&self) -> PathBuf {
        Path::new("/dumps").join(self.name.replace('/', ","))
    }
}

/// Returns the path of the `List` with a namespace and its objects.
pub(crate) fn namespace_path(namespace: &str) -> PathBuf {
    format!("/cluster/namespaces/{namespace}.json").into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn layout_1_stays_readable() -> Result<()> {
        let manifest = Manifest::parse(
            br#"{"version": 1,
                "data": [
                  {"owner": {"kind": "volume", "name": "db"}, "path": "/v", "outcome": "saved"},
                  {"owner": {"kind": "host", "projects": []}, "path": "/srv/a", "outcome": "excluded"},
                  {"owner": {"kind": "claim", "namespace": "shop", "name": "db", "volumeName": "pvc-1",
                             "volume": {}, "diskBytes": null}, "path": "/c", "outcome": "failed"}],
                "images": [{"id": "sha256:1", "names": ["a:1", "b:1"]}],
                "dumps": [{"name": "shop/db-0"}]}"#,
        )?;

        let names: Vec<_> = manifest.data.iter().map(Data::name).collect();
        let paths: Vec<_> = manifest.data.iter().map(Data::saved_path).collect();
        assert_eq!(names, ["volume/db", "/srv/a", "claim/shop/db"]);
        assert_eq!(paths, ["/volumes/db", "/files/srv/a", "/claims/pvc-1"].map(PathBuf::from));
        assert_eq!(manifest.dumps[0].saved_path(), Path::new("/dumps/shop,db-0"));
        assert_eq!(
            manifest.images[0].saved_path(),
            Path::new(
                "/images/1feedb41bfe1048a223ed95fe27e6ec8976e0feed471426051fb5719fa5b96a4.tar"
            )
        );
        Ok(())
    }

    #[test]
    fn a_newer_layout_is_refused_as_newer() {
        let error = Manifest::parse(br#"{"version": 2, "data": 7}"#).expect_err("it is newer");
        assert!(format!("{error:#}").contains("newer isopod"), "{error}");
    }

    #[test]
    fn partly_saved_files_do_not_replace_a_dump() {
        let whole = Data::new(Owner::Volume { name: "db".into() }, "/db".into(), Outcome::Saved);
        assert!(whole.replaces_dump());
        assert!(!Data { is_partial: true, ..whole }.replaces_dump());
    }
}
