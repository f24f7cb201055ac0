//! Removes the cgroups that a member's agent made.

use std::path::Path;

use isopod_cgroups::Hierarchy;

/// The groups of the QoS classes, the innermost first. Guaranteed pods are directly in the last.
const CLASSES: [&str; 3] = ["kubepods/besteffort", "kubepods/burstable", "kubepods"];
/// The top group under systemd's driver.
const SLICE: &str = "kubepods.slice";

/// Removes the groups of pods that have no processes, and then the groups above them if they are
/// empty. The kernel refuses any other, so this cannot harm a neighbour.
pub(crate) async fn remove(pod_uids: &[String]) {
    let Ok(hierarchy) = Hierarchy::detect() else { return };
    let v1 = hierarchy.v1_mounts().iter().map(|mount| mount.mountpoint.as_path());
    let mounts = Vec::from_iter(v1.chain(hierarchy.v2().map(|mount| mount.mountpoint.as_path())));

    // Most of these groups do not exist: a pod is in one class. One that is in use is meant to stay.
    for class in mounts.iter().flat_map(|mount| CLASSES.map(|class| mount.join(class))) {
        for uid in pod_uids {
            std::fs::remove_dir(class.join(format!("pod{uid}"))).ok();
        }
        std::fs::remove_dir(class).ok();
    }

    if mounts.iter().map(|mount| mount.join(SLICE)).any(|slice| is_idle(&slice)) {
        let stopped =
            tokio::process::Command::new("systemctl").args(["stop", SLICE]).status().await;
        if !stopped.is_ok_and(|status| status.success()) {
            tracing::warn!("cannot stop {SLICE}");
        }
    }
}

/// Returns whether a version 2 group exists, and has no process in or below it.
fn is_idle(group: &Path) -> bool {
    let events = std::fs::read_to_string(group.join("cgroup.events"));
    events.is_ok_and(|events| events.lines().any(|line| line == "populated 0"))
}
