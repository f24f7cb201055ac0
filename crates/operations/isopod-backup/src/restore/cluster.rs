//! The cluster's share of a restore: all of it on a stopped server, or namespaces on a running one.

use std::fs::{self, DirBuilder, File, Permissions};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use isopod_images::Disk;

use super::files::refuse_if_in_use;
use super::namespaces::NamespacePlan;
use super::selection::{Selection, ServerMode};
use super::transfer::Transfer;
use super::{Outline, Session};
use crate::cluster::{REPLICAS_DIRECTORY, volume_directory};
use crate::engine::{is_mounted, resolved};
use crate::manifest::{self, CLUSTER_SNAPSHOT, CLUSTER_TOKEN, Claim, Data, Outcome, Owner};
use crate::output::{note, say};

/// The marker file in the server's directory that keeps `isopod server` from beginning a new cluster.
const MUST_JOIN: &str = "must-join";

pub(super) enum ClusterPlan<'a> {
    Nothing,
    Whole { cluster: &'a manifest::Cluster, claims: Vec<ClaimStep<'a>>, rejoins: bool },
    Namespaces(NamespacePlan<'a>),
}

/// The data of a claim, and the directory that gets it.
pub(super) struct ClaimStep<'a> {
    data: &'a Data,
    claim: &'a Claim,
    target: PathBuf,
}

impl<'a> ClusterPlan<'a> {
    pub(super) fn new(
        session: &Session<'a>,
        selection: &Selection,
        kubeconfig: Option<&str>,
        outline: &mut Outline,
    ) -> Result<Self> {
        if selection.has_cluster_part() {
            return Ok(Self::Namespaces(NamespacePlan::new(
                session, selection, kubeconfig, outline,
            )?));
        }
        let saved =
            if selection.is_everything() { session.manifest.cluster.as_ref() } else { None };
        check_server_mode(selection.server_mode, saved)?;
        let Some(cluster) = saved else { return Ok(Self::Nothing) };

        let data_dir = &cluster.data_dir;
        let given_dir = session.settings.data_dir.as_ref();
        if given_dir.is_some_and(|given| resolved(given) != resolved(data_dir)) {
            outline.obstacles.push(format!(
                "cluster: its volumes name {}, so it cannot move to another --data-dir; make that \
                 path a symbolic link",
                data_dir.display()
            ));
        }

        let mut claims = Vec::new();
        for (data, claim) in saved_claims(session) {
            if was_replicated(claim) {
                let message = format!("{} is not restored: {REPLICATED_ADVICE}", data.name());
                crate::output::warn(message);
                continue;
            }
            claims.extend(ClaimStep::plan(session, data, claim, &data.path, outline)?);
        }

        plan_snapshot(session, cluster, selection.server_mode, outline);
        let rejoins = selection.server_mode == Some(ServerMode::Rejoin);
        Ok(Self::Whole { cluster, claims, rejoins })
    }

    /// Creates the claims' volumes, and returns the data to write.
    pub(super) fn prepare(&self) -> Result<Vec<Transfer<'a>>> {
        let claims = match self {
            Self::Nothing => return Ok(Vec::new()),
            Self::Namespaces(plan) => &plan.claims,
            Self::Whole { claims, .. } => claims,
        };
        if let Self::Whole { cluster, rejoins: true, .. } = self {
            require_joining(&cluster.data_dir).context("cannot mark the server for joining")?;
        }
        claims.iter().filter_map(|claim| claim.prepare().transpose()).collect()
    }

    /// Restores the objects once the data is in place. Returns those that could not be created.
    pub(super) fn finish(
        &self,
        session: &Session<'_>,
        flawed: &[Transfer<'_>],
    ) -> Result<Vec<String>> {
        let (cluster, rejoins) = match self {
            Self::Nothing => return Ok(Vec::new()),
            Self::Namespaces(plan) => return plan.run(session, flawed),
            Self::Whole { cluster, rejoins, .. } => (cluster, *rejoins),
        };

        if cluster.has_snapshot && !rejoins {
            note("Restoring the cluster's objects and keys");
            restore_snapshot(session, &cluster.data_dir, "--yes")
                .context("cannot restore the cluster")?;
        }

        next_steps(cluster, rejoins).iter().for_each(say);
        Ok(Vec::new())
    }
}

/// Refuses `--cluster-reset` or `--rejoin` for a backup that it does not apply to.
fn check_server_mode(mode: Option<ServerMode>, saved: Option<&manifest::Cluster>) -> Result<()> {
    match mode {
        Some(ServerMode::Reset) => ensure!(
            saved.is_some_and(|it| it.has_snapshot),
            "--cluster-reset needs a server's backup, and this one has no snapshot"
        ),
        Some(ServerMode::Rejoin) => ensure!(
            saved.is_some_and(|it| it.servers.len() > 1),
            "--rejoin needs the backup of one of several servers"
        ),
        None => {}
    }
    Ok(())
}

/// Describes what becomes of the cluster's objects and keys.
fn plan_snapshot(
    session: &Session<'_>,
    cluster: &manifest::Cluster,
    mode: Option<ServerMode>,
    outline: &mut Outline,
) {
    if mode == Some(ServerMode::Rejoin) {
        outline.step("skip", "cluster: its objects and keys come from the other servers");
        return;
    }
    if !cluster.has_snapshot {
        return;
    }

    if cluster.servers.len() > 1 && mode.is_none() {
        // Each restored server would be a cluster of its own, and the nodes would trust them all.
        outline.obstacles.push(format!(
            "cluster: it had the servers {}. If any of them is left, pass --rejoin; without a \
             majority, run `isopod cluster recover` on it first. To begin again from this \
             backup, stop them all and pass --cluster-reset",
            cluster.servers.join(", ")
        ));
    } else if may_have_store(&cluster.data_dir) {
        outline.replace("cluster: its objects and keys");
        if let Err(error) = restore_snapshot(session, &cluster.data_dir, "--dry-run") {
            outline.obstacles.push(format!("cluster: {error:#}"));
        }
    } else {
        outline.step("restore", "cluster: its objects and keys");
    }
}

/// Returns whether a server has a store. If that cannot be determined, the store counts as present,
/// so that the user is asked before it is replaced.
fn may_have_store(data_dir: &Path) -> bool {
    data_dir.join("server/store").try_exists().unwrap_or(true)
}

/// Writes [`MUST_JOIN`]. The settings of a cluster's first server name no server to join, so without
/// the marker it would begin a new cluster around the restored claims.
fn require_joining(data_dir: &Path) -> Result<()> {
    let directory = data_dir.join("server");
    DirBuilder::new().recursive(true).mode(0o700).create(&directory)?;
    Ok(isopod_base::files::replace(&directory.join(MUST_JOIN), b"", 0o600)?)
}

/// Returns the sentences that tell how to bring the machine back into its cluster.
fn next_steps(cluster: &manifest::Cluster, rejoins: bool) -> Vec<String> {
    let name = cluster.node.as_ref().map(|node| format!(", as node {node} (--node-name)"));
    let name = name.unwrap_or_default();
    if cluster.servers.is_empty() {
        return vec![format!("Start `isopod agent` with --server and --token{name}.")];
    }
    if !rejoins {
        let mut steps = vec![format!("Start `isopod server` with its earlier flags{name}.")];
        if cluster.servers.len() > 1 {
            steps.push("On each other server, pass --rejoin to `isopod restore`.".to_owned());
        }
        return steps;
    }

    let store = cluster.data_dir.join("server/store");
    let mut steps = vec![format!(
        "If `isopod cluster status` still lists this server, run `isopod cluster remove {}` on another.",
        cluster.node.as_deref().unwrap_or("NAME")
    )];
    if may_have_store(&cluster.data_dir) {
        steps.push(format!("Once another server runs, delete the old store, {}.", store.display()));
    }
    steps.push(format!("Start `isopod server` with --server and --token{name}."));
    steps
}

const REPLICATED_ADVICE: &str = "a replicated volume must be mounted first; deploy the \
    application, stop it, and restore the claim on the primary that `isopod cluster volumes list` names";

fn was_replicated(claim: &Claim) -> bool {
    Path::new(super::objects::text(&claim.volume, "/spec/local/path"))
        .starts_with(REPLICAS_DIRECTORY)
}

pub(super) fn saved_claims<'a>(
    session: &Session<'a>,
) -> impl Iterator<Item = (&'a Data, &'a Claim)> {
    session.manifest.data.iter().filter_map(|data| match &data.owner {
        Owner::Claim(claim) => Some((data, claim)),
        _ => None,
    })
}

impl<'a> ClaimStep<'a> {
    pub(super) fn new(data: &'a Data, claim: &'a Claim, target: &Path) -> Self {
        Self { data, claim, target: resolved(target) }
    }

    /// Describes the restore of a claim's data. Returns `None` if there is nothing to do.
    pub(super) fn plan(
        session: &Session<'_>,
        data: &'a Data,
        claim: &'a Claim,
        target: &Path,
        outline: &mut Outline,
    ) -> Result<Option<Self>> {
        let step = Self::new(data, claim, target);
        if step.is_unmounted_replica() {
            outline.obstacles.push(format!("{}: {REPLICATED_ADVICE}", data.name()));
            return Ok(None);
        }
        // While its own file system is not mounted, the data cannot be compared with the backup.
        let is_hidden = step.disk()?.is_some_and(|mount| !is_mounted(&mount));

        let is_needed = if is_hidden && data.outcome == Outcome::Saved {
            outline.replace(data.name());
            outline.occupied.insert(step.target.clone());
            true
        } else {
            let must_write = session.plan_files(data, Some(&step.target), outline)?;
            // An excluded claim whose directory is missing comes back empty. If the directory only
            // cannot be inspected, creating it later reports the error and deletes nothing.
            let needs_empty_directory =
                data.outcome == Outcome::Excluded && !is_hidden && !step.target.exists();
            must_write || needs_empty_directory
        };
        if !is_needed {
            return Ok(None);
        }
        if let Err(error) = refuse_if_in_use(data, &step.target) {
            outline.obstacles.push(error.to_string());
        }
        Ok(Some(step))
    }

    /// Returns whether the target belongs to a replicated volume that is not mounted here. Data
    /// written there would end up on the node's own disk or in its memory. A target that cannot be
    /// inspected counts as not mounted, which refuses the restore.
    fn is_unmounted_replica(&self) -> bool {
        let is_old_place = was_replicated(self.claim) && self.target == self.data.path;
        (is_old_place || self.target.starts_with(REPLICAS_DIRECTORY)) && !self.target.is_dir()
    }

    /// Returns the mount point of the volume's own file system, if one exists.
    fn disk(&self) -> Result<Option<PathBuf>> {
        let Some(directory) = volume_directory(&self.target) else { return Ok(None) };
        let image = directory.join("disk.img");
        let has_image =
            image.try_exists().with_context(|| format!("cannot read {}", image.display()))?;
        Ok(has_image.then(|| directory.join("mount")))
    }

    /// Creates the claim's volume. Returns the data to write, or `None` if the volume stays empty.
    pub(super) fn prepare(&self) -> Result<Option<Transfer<'a>>> {
        ensure!(!self.is_unmounted_replica(), "{}: {REPLICATED_ADVICE}", self.data.name());
        let context = || format!("cannot create the volume of {}", self.data.name());
        self.create_volume().with_context(context)?;
        if self.data.outcome == Outcome::Saved {
            return Ok(Some(Transfer { data: self.data, target: self.target.clone() }));
        }

        // No owner was saved, and the pods may run as any user.
        fs::create_dir_all(&self.target).with_context(context)?;
        fs::set_permissions(&self.target, Permissions::from_mode(0o777)).with_context(context)?;
        Ok(None)
    }

    /// Prepares a volume's directory as the provisioner does, but without `data`: until that is
    /// there, no pod can start on it.
    fn create_volume(&self) -> Result<()> {
        let Some(directory) = volume_directory(&self.target) else { return Ok(()) };
        if !directory.try_exists()? {
            let temporary = directory.with_extension("new");
            if temporary.try_exists()? {
                fs::remove_dir_all(&temporary)?;
            }
            DirBuilder::new().recursive(true).mode(0o700).create(temporary.join("mount"))?;

            if let Some(bytes) = self.claim.disk_bytes {
                let created = Disk::at(temporary.join("mount")).create_reserved(bytes);
                // If this cleanup fails, the next attempt repeats it above.
                let root = created.inspect_err(|_| drop(fs::remove_dir_all(&temporary)))?;
                fs::rename(&temporary, directory)?;
                Disk::at(directory.join("mount")).attach(root)?;
            } else {
                fs::rename(&temporary, directory)?;
            }
            rustix::fs::syncfs(File::open(directory)?)?;
        }
        if let Some(mount) = self.disk()? {
            Disk::at(mount).mount()?;
        }
        Ok(())
    }
}

/// Runs `isopod cluster restore`, which verifies the snapshot and refuses a running server.
fn restore_snapshot(session: &Session<'_>, data_dir: &Path, mode: &str) -> Result<()> {
    // Files without a name leave no keys behind if the restore is killed.
    let extract = |path: &str| -> Result<(File, String)> {
        let mut file = File::from(rustix::fs::memfd_create(path, rustix::fs::MemfdFlags::empty())?);
        session.reader.copy(Path::new(path), &mut file)?;
        let inherited = format!("/proc/self/fd/{}", file.as_raw_fd());
        Ok((file, inherited))
    };
    let (_token, token_path) = extract(CLUSTER_TOKEN)?;
    let (_snapshot, snapshot_path) = extract(CLUSTER_SNAPSHOT)?;

    let output = Command::new("/proc/self/exe")
        .arg0("isopod")
        .args(["cluster", "restore", mode, "--token-file", &token_path, "--data-dir"])
        .arg(data_dir)
        .arg(snapshot_path)
        .stdin(Stdio::null())
        .output()?;
    let message = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{}", message.trim().trim_start_matches("isopod: "));
    Ok(())
}
