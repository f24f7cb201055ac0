//! The installation's files: those of run time, which always go, and its data.
//!
//! A directory that the user has chosen may hold other things, so only the entries that isopod
//! creates are deleted, by name. The entry that marks a directory as isopod's goes last.

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::FileTypeExt;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use isopod_base::files::list;
use isopod_client::api::apps::Application;

use crate::cluster::{Cluster, PURGE_MARK};
use crate::files::{self, entries, resolve};
use crate::installation::{ENGINE_LOCK, EXEC_ROOT_OWNER, Installation};
use crate::phase::Step;
use crate::{mounts, say, warn};

/// The entries that the engine creates in its exec root.
const EXEC_ROOT: [&str; 18] = [
    "apps",
    "containers",
    "cri.sock",
    "engine.pid",
    "ingress-v1.sock",
    "ingress-v1.sock.new",
    "network",
    "node-lease.json",
    "plugins",
    "pod-network",
    "pods",
    "proxy",
    "runtime",
    "site",
    "sockets",
    "swarm",
    "volumes",
    EXEC_ROOT_OWNER,
];
/// The entries that isopod creates in a data root.
const DATA_ROOT: &[&str] = &[
    "access",
    "alerts",
    "applications",
    "apps",
    "audit",
    // `backup` is not deleted as a whole, because the user may keep a repository in it.
    "backup/cache",
    "backup/command",
    "backup/files",
    "backup/hold.json",
    "backup/hold.new",
    "backup/lock",
    "backup/paused.json",
    "backup/repository-locks",
    "backup/restored-from",
    "backup/restores",
    "backup/restoring",
    "backup/status.json",
    "backup/verify",
    "build",
    "checkpoints",
    "containers",
    "images",
    "init",
    "logs-v2",
    "plugins",
    "proxy",
    "site",
    "swarm",
    "timeline-v1",
    "trash",
    "uploads-v1",
    "volumes",
    "image-holds",
    "journal",
    "engine-id",
    ENGINE_LOCK,
];
const CLUSTER: [&str; 8] = [
    "agent",
    "kubeconfig",
    "node-password",
    "pushes",
    "server",
    "server.log",
    "storage",
    "upgrade",
];
/// The backup's settings and password stay: without them the backups cannot be read.
const SETTINGS: [&str; 11] = [
    "acme-ca.crt",
    "agent.env",
    "agent.yaml",
    "agent.yaml.d",
    "cni",
    "registries.yaml",
    "server.env",
    "server.yaml",
    "server.yaml.d",
    "tls",
    "daemon.json",
];

/// The installation's entries in one directory.
pub(crate) struct Folder {
    pub(crate) root: PathBuf,
    /// A description for the user.
    pub(crate) content: String,
    entries: Vec<PathBuf>,
    kind: Kind,
}

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    /// A directory of isopod's, in which anything that stays is reported.
    Own,
    /// A cluster's data directory. The files that identify it are inside its entries, so
    /// [`PURGE_MARK`] stands in for them during the deletion, in case that is interrupted.
    Cluster,
    /// A directory that other software has entries in, which need no mention.
    Shared,
}

impl Folder {
    fn new(root: &Path, content: impl Into<String>, kind: Kind, mut entries: Vec<PathBuf>) -> Self {
        entries.retain(|entry| is_present(entry));
        Self { root: root.to_owned(), content: content.into(), entries, kind }
    }

    pub(crate) fn is_cluster(&self) -> bool {
        self.kind == Kind::Cluster
    }

    pub(crate) fn size_bytes(&self) -> u64 {
        // The size is only shown. Without the mount table it includes what is mounted below.
        let mount_points = mount_points().unwrap_or_default();
        self.entries.iter().map(|entry| files::size_bytes(entry, &mount_points)).sum()
    }

    fn delete(&self) -> Result<()> {
        let mount_points = mount_points()?;
        let mark = self.root.join(PURGE_MARK);
        if self.kind == Kind::Cluster {
            // A full disk must not prevent the deletion.
            fs::write(&mark, "").ok();
        }

        for entry in &self.entries {
            if self.kind == Kind::Shared {
                files::remove(entry, &mount_points)?;
            } else {
                self.delete_own_entry(entry, &mount_points)?;
            }
        }
        if self.kind == Kind::Cluster {
            files::remove(&mark, &mount_points)?;
        }

        let is_removed = fs::remove_dir(&self.root).is_ok();
        if !is_removed && self.kind != Kind::Shared {
            self.report_kept_entries(&mount_points);
        }
        Ok(())
    }

    /// Deletes an entry, and the subdirectory that held it if that is now empty.
    fn delete_own_entry(&self, entry: &Path, mount_points: &[PathBuf]) -> Result<()> {
        if entry.is_symlink() && entry.is_dir() {
            say(format_args!("kept {}, to which a link led", resolve(entry).display()));
        }
        files::remove(entry, mount_points)?;

        if let Some(parent) = entry.parent().filter(|parent| *parent != self.root) {
            // This fails while the parent holds anything else, which must stay.
            fs::remove_dir(parent).ok();
        }
        Ok(())
    }

    fn report_kept_entries(&self, mount_points: &[PathBuf]) {
        for entry in entries(&self.root) {
            match mount_points.iter().find(|point| point.starts_with(&entry)) {
                Some(point) => say(format_args!("kept {}: it is mounted", point.display())),
                None if is_backup_setting(&entry) => {
                    say(format_args!("kept {}: it has the backups' settings", entry.display()));
                }
                None => say(format_args!("kept {}", entry.display())),
            }
        }
    }
}

/// Returns whether a file has the repository's address, its password, or other settings of backups.
fn is_backup_setting(entry: &Path) -> bool {
    let name = entry.file_name().unwrap_or_default().to_string_lossy();
    let beginnings =
        ["backup.env", "backup.password", "backup.yaml", "site.json", "site-own-backup"];
    beginnings.iter().any(|beginning| name.starts_with(beginning))
}

/// Returns whether an entry exists. One that cannot be examined is left alone, with a warning.
fn is_present(entry: &Path) -> bool {
    let Err(error) = entry.symlink_metadata() else { return true };
    if !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) {
        warn(format_args!("cannot examine {}, so it is left alone: {error}", entry.display()));
    }
    false
}

/// Returns whether nothing listens on a socket. One that we may not connect to could be in use.
fn has_no_listener(socket: &Path) -> bool {
    UnixStream::connect(socket).is_err_and(|error| error.kind() != ErrorKind::PermissionDenied)
}

fn mount_points() -> Result<Vec<PathBuf>> {
    Ok(mounts::table()?.into_iter().map(|mount| mount.point).collect())
}

fn join_all(root: &Path, names: &[&str]) -> Vec<PathBuf> {
    names.iter().map(|name| root.join(name)).collect()
}

/// Returns the paths in a data root that isopod creates.
fn data_root_entries(root: &Path) -> Vec<PathBuf> {
    // An interrupted restore leaves `stopped-PROJECT.json`, with the project's workloads.
    let is_note = |name: &str| name.starts_with("stopped-") && name.ends_with(".json");
    let mut paths = entries(&root.join("backup"));
    paths.retain(|path| is_note(&path.file_name().unwrap_or_default().to_string_lossy()));

    paths.extend(join_all(root, DATA_ROOT));
    paths
}

/// Returns the paths in the exec root that the engine creates.
pub(crate) fn exec_root_entries(installation: &Installation) -> Vec<PathBuf> {
    let Some(root) = &installation.exec_root else { return Vec::new() };
    // An exec root that is the data root too has the volumes' data under the same name.
    let is_data = |name: &str| *root == installation.data_root && DATA_ROOT.contains(&name);
    EXEC_ROOT.iter().filter(|name| !is_data(name)).map(|name| root.join(name)).collect()
}

/// Deletes the exec root, the socket, and the files beside the socket.
pub(crate) fn run_time_files(installation: &Installation) -> Result<Vec<Step>> {
    let mut steps = Vec::new();
    if let Some(root) = &installation.exec_root {
        let folder = Folder::new(root, "", Kind::Shared, exec_root_entries(installation));
        if !folder.entries.is_empty() {
            steps.push(Step::new(format!("delete {}", root.display()), move || folder.delete()));
        }
    }

    // Connecting starts an engine whose socket belongs to systemd, so the socket is probed only
    // once the units are known to be stopped.
    let is_stopped = || crate::units::survey(installation).is_ok_and(|steps| steps.is_empty());
    let is_abandoned = |socket: &&PathBuf| is_stopped() && has_no_listener(socket);
    if let Some(socket) = installation.socket.as_ref().filter(is_abandoned) {
        let stem = socket.file_stem().unwrap_or_default().to_string_lossy();
        let beside =
            ["log", "start.lock"].map(|end| socket.with_file_name(format!("{stem}-engine.{end}")));
        let is_socket = socket.symlink_metadata().is_ok_and(|it| it.file_type().is_socket());

        // Only what is known to be a socket or a regular file is deleted.
        let files = beside.into_iter().filter(|file| file.is_file());
        for file in files.chain(is_socket.then(|| socket.clone())) {
            let description = format!("delete {}", file.display());
            steps.push(Step::new(description, move || Ok(fs::remove_file(&file)?)));
        }
    }
    Ok(steps)
}

/// Fails if the node serves replicated volumes. Without its agent they would freeze for good as
/// soon as the standby takes over, and `sync` and the shutdown would hang.
fn refuse_primary(cluster: &Cluster) -> Result<()> {
    let replicas = cluster.storage.join("replicas");
    let is_group = |point: &PathBuf| point.starts_with(&replicas) && point.ends_with("mount");
    if let Some(point) = mount_points()?.into_iter().find(is_group) {
        bail!(
            "{} holds replicated volumes: drain this node, or stop isopod and unmount it",
            point.display()
        );
    }
    Ok(())
}

/// Lists the data in the order of its deletion: a folder goes before the one whose files are needed
/// to find it, so that an interrupted purge can be repeated.
pub(crate) fn survey(installation: &Installation, to_delete: bool) -> Result<Vec<Folder>> {
    let root = &installation.data_root;
    if to_delete && let Some(engine) = isopod_engine::foreign_engine(root) {
        bail!("{} holds data of {engine}: run this without --purge", root.display());
    }
    // Nothing is deleted from a root that is not ours.
    if !installation.owns_data_root && !list(root)?.is_empty() {
        bail!("{} is not the data root of an isopod engine; nothing was changed", root.display());
    }

    let mut folders = Vec::new();
    for cluster in &installation.clusters {
        refuse_primary(cluster)?;
        folders.extend(node_folders(installation, cluster));

        let claims = list(&cluster.directory.join("storage"))?.len();
        let content = format!("the cluster's objects and keys, and claims ({claims})");
        let mut paths = join_all(&cluster.directory, &CLUSTER);
        paths.push(cluster.directory.join(PURGE_MARK));
        folders.push(Folder::new(&cluster.directory, content, Kind::Cluster, paths));
    }

    if installation.owns_data_root {
        let is_volume = |path: &&PathBuf| path.join("_data").exists();
        let volumes = list(&root.join("volumes"))?.iter().filter(is_volume).count();
        let mut content = format!("images, containers and volumes ({volumes})");
        if let count @ 1.. = list(&root.join("applications"))?.len() {
            content += &format!(", and the dashboard's applications with their files ({count})");
        }
        folders.push(Folder::new(root, content, Kind::Own, data_root_entries(root)));
    }
    if let Some(directory) = installation.settings_directory.as_deref().map(resolve) {
        folders.push(Folder::new(
            &directory,
            "settings (those of backups always stay)",
            Kind::Own,
            join_all(&directory, &SETTINGS),
        ));
    }

    folders.retain(|folder| !folder.entries.is_empty());
    Ok(folders)
}

/// Returns the directories outside `folders` that the engine's applications mount for writing. They
/// are the user's, and are only named.
pub(crate) fn mounted_directories(
    installation: &Installation,
    folders: &[Folder],
) -> BTreeSet<PathBuf> {
    // A record that cannot be read costs only its names.
    let read = |directory: PathBuf| {
        let text = fs::read(directory.join("record.json")).ok()?;
        serde_json::from_slice::<Application>(&text).ok()
    };
    let mut paths = BTreeSet::new();
    for record in entries(&installation.data_root.join("apps")).into_iter().filter_map(read) {
        paths.extend(record.inventory.data_paths().into_values());
        let written = record.inventory.binds.into_iter().filter(|bind| bind.is_writable);
        paths.extend(written.map(|bind| bind.source));
    }

    let own = Vec::from_iter(folders.iter().flat_map(|folder| &folder.entries));
    paths.retain(|path| path.is_dir() && !own.iter().any(|entry| resolve(path).starts_with(entry)));
    paths
}

/// Returns the pods' logs and directories, unless they are inside the cluster's data directory.
fn node_folders(installation: &Installation, cluster: &Cluster) -> Vec<Folder> {
    if !cluster.has_node(installation) {
        return Vec::new();
    }

    // A pod's logs are in NAMESPACE_NAME_UID.
    let uids = cluster.pod_uids(installation);
    let mut logs = entries(&cluster.pod_logs);
    logs.retain(|path| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        name.rsplit_once('_').is_some_and(|(_, uid)| uids.contains(uid))
    });

    let collected = cluster.pod_logs.with_file_name("containers");
    let mut links = entries(&collected);
    links.retain(|link| {
        fs::read_link(link).is_ok_and(|target| logs.iter().any(|logs| target.starts_with(logs)))
    });

    let kind = if cluster.shares_kubelet_root() { Kind::Shared } else { Kind::Own };
    let pods = cluster.kubelet_entries(installation);
    let mut folders = vec![
        Folder::new(&collected, "links to the pods' logs", Kind::Shared, links),
        Folder::new(&cluster.pod_logs, "the pods' logs", Kind::Shared, logs),
        Folder::new(&cluster.kubelet_root, "the pods' temporary volumes", kind, pods),
    ];
    folders.retain(|folder| !folder.root.starts_with(cluster.directory.join("agent")));
    folders
}

/// Deletes the data. Nothing may run any more.
pub(crate) fn purge(installation: &Installation, folders: &[Folder]) -> Result<()> {
    if folders.is_empty() {
        return Ok(());
    }

    // The files of containers belong to subordinate IDs, so the user can delete them only from
    // inside the engine's user namespace.
    if installation.is_rootless && installation.data_root.join("engine-id").exists() {
        let exec_root = installation.exec_root.as_ref().unwrap_or(&installation.data_root);
        if let Err(error) = isopod_engine::rootless::enter(exec_root) {
            warn(isopod_base::chain(&error));
        }
    }

    let own_logs = installation
        .clusters
        .iter()
        .filter(|cluster| cluster.has_node(installation) && !cluster.shares_kubelet_root());
    let own_logs = Vec::from_iter(own_logs.map(|cluster| &cluster.pod_logs));
    for folder in folders {
        say(format_args!("delete {}: {}", folder.root.display(), folder.content));
        folder.delete().with_context(|| format!("cannot purge {}", folder.root.display()))?;
    }

    // These go only if they are empty.
    for logs in own_logs {
        fs::remove_dir(logs).ok();
        if logs.ends_with("pods") {
            fs::remove_dir(logs.with_file_name("containers")).ok();
        }
    }
    if installation.owns_data_root {
        // A user without a login session has the run-time directory there.
        if installation.is_rootless {
            fs::remove_dir(installation.data_root.join("run")).ok();
        }
        fs::remove_dir(&installation.data_root).ok();
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_note_of_an_interrupted_restore_goes_and_a_repository_stays() -> Result<()> {
        let root = tempfile::tempdir()?;
        let [note, config] =
            ["backup/stopped-shop.json", "backup/config"].map(|it| root.path().join(it));
        fs::create_dir(root.path().join("backup"))?;
        fs::write(&note, "")?;
        fs::write(&config, "")?;

        let paths = data_root_entries(root.path());
        assert!(paths.contains(&note) && !paths.contains(&config));
        Ok(())
    }
}
