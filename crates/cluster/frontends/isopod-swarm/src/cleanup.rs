//! Removes a membership from the machine: its processes, tasks, cgroups, rules and files.

use std::io;
use std::path::Path;

use isopod_base::path::from_mount_table;
use isopod_cri::v1;
use isopod_swarm_model::{Error, Result};
use rustix::mount::{UnmountFlags, unmount};

use crate::member::Paths;
use crate::{autolock, cgroups, process};

pub(crate) const SERVICE_RANGE: &str = "10.43.0.0/16";
const CLUSTER_DNS: [u8; 4] = [10, 43, 0, 10];

/// Returns the IDs of the engine's pod sandboxes.
pub(crate) async fn sandboxes(paths: &Paths) -> Result<Vec<String>> {
    let listed = cri(paths).list_pod_sandbox(v1::ListPodSandboxRequest::default()).await;
    let listed = listed.map_err(|status| Error::internal("list the engine's pods", &status))?;
    Ok(listed.into_inner().items.into_iter().map(|sandbox| sandbox.id).collect())
}

/// Erases everything but volumes. The membership goes last, so an interrupted call can be repeated.
pub(crate) async fn erase(paths: &Paths) -> Result<()> {
    process::stop_all(paths, rustix::process::Signal::KILL).await;
    let remove = async |pod_sandbox_id| {
        cri(paths).remove_pod_sandbox(v1::RemovePodSandboxRequest { pod_sandbox_id }).await
    };
    for outcome in
        futures_util::future::join_all(sandboxes(paths).await?.into_iter().map(remove)).await
    {
        outcome.map_err(|status| Error::internal("remove a task", &status))?;
    }

    // The agent has a directory for each pod, named by its UID.
    let pods = std::fs::read_dir(paths.cluster().join("agent/kubelet/pods"));
    let uids = pods.into_iter().flatten().flatten().flat_map(|it| it.file_name().into_string());
    cgroups::remove(&Vec::from_iter(uids)).await;

    let range = SERVICE_RANGE.parse().expect("the constant is a subnet");
    if let Err(error) = isopod_kube_addons::reset_host(range, CLUSTER_DNS.into()) {
        tracing::warn!("cannot remove the cluster's rules: {}", isopod_base::chain(&*error));
    }
    autolock::forget_keys(paths);
    let entries = std::fs::read_dir(paths.cluster()).into_iter().flatten().flatten();
    let doomed = entries.filter(|entry| entry.file_name() != "storage").map(|entry| entry.path());
    for path in doomed.chain([paths.state()]) {
        remove_tree(&path)
            .map_err(|error| Error::internal(format!("remove {}", path.display()), &error))?;
    }
    // It stays if it holds volumes.
    std::fs::remove_dir(paths.cluster()).ok();
    Ok(())
}

/// Removes a file or a directory. It unmounts first, so that no volume loses its content.
pub(crate) fn remove_tree(path: &Path) -> io::Result<()> {
    match std::fs::symlink_metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Ok(metadata) if metadata.is_dir() => {}
        _ => return std::fs::remove_file(path),
    }
    let real = path.canonicalize()?;
    let mounted = || {
        let table = std::fs::read("/proc/self/mounts")?;
        let table = String::from_utf8_lossy(&table);
        let fields = table.lines().filter_map(|line| line.split(' ').nth(1));
        let points = fields.map(|field| from_mount_table(field.as_bytes()));
        io::Result::Ok(Vec::from_iter(points.filter(|point| point.starts_with(&real))))
    };
    for point in mounted()?.iter().rev() {
        // A mount may have gone with its peer. Any that is left is reported below.
        unmount(point, UnmountFlags::DETACH).ok();
    }
    if let Some(point) = mounted()?.first() {
        return Err(io::Error::other(format!("{} is still mounted", point.display())));
    }
    std::fs::remove_dir_all(path)
}

fn cri(paths: &Paths) -> isopod_cri::RuntimeClient {
    isopod_cri::Client::new(paths.exec_root.join("cri.sock")).runtime()
}
