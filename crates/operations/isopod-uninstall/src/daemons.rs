//! The installation's daemons: the engine, the cluster's processes and the proxy.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use isopod_runtime::host::apparmor;

use crate::cluster::Cluster;
use crate::installation::Installation;
use crate::phase::Step;
use crate::processes::Process;

const GRACE_PERIOD: Duration = Duration::from_secs(30);
/// The parts that restart others, in an order in which none restarts one that has been stopped.
const SUPERVISING: [&str; 8] = [
    "backup",
    "restore",
    "engine-keeper",
    "engine",
    "site-agent",
    "swarm-member",
    "server",
    "agent",
];
const REMOVE_PROFILE: &str = "/sys/kernel/security/apparmor/.remove";

/// Stops the daemons. Containers outlive them.
pub(crate) fn survey(installation: &Installation) -> Result<Vec<Step>> {
    let all = Process::all();
    let mut ours = Vec::from_iter(all.iter().filter(|it| is_ours(installation, it, &all)).cloned());
    ours.sort_by_key(|process| {
        SUPERVISING.iter().position(|part| *part == process.part).unwrap_or(SUPERVISING.len())
    });

    let step = |process: Process| {
        let exec_root =
            if process.part == "engine" { installation.exec_root.clone() } else { None };
        Step::new(format!("stop {process}"), move || {
            process.stop(GRACE_PERIOD)?;
            exec_root.as_deref().map_or(Ok(()), stop_dns_holder)
        })
    };
    Ok(ours.into_iter().map(step).collect())
}

/// Stops the process that an engine starts as it ends, and that the survey therefore cannot see.
fn stop_dns_holder(exec_root: &Path) -> Result<()> {
    let is_holder = |process: &Process| process.part == "dns-holder" && process.has_open(exec_root);
    Process::all().into_iter().filter(is_holder).try_for_each(|holder| holder.stop(GRACE_PERIOD))
}

/// Returns whether a process is one of this installation's daemons.
fn is_ours(installation: &Installation, process: &Process, all: &[Process]) -> bool {
    let mut children = all.iter().filter(|other| other.parent == process.pid);

    match process.part.as_str() {
        "engine" => installation.is_engine(process),
        "engine-keeper" => children.any(|child| installation.is_engine(child)),
        "dns-holder" => installation.exec_root.iter().any(|root| process.has_open(root)),
        "site-agent" => {
            installation.exec_root.iter().any(|root| process.has_open(&root.join("site")))
        }
        "swarm-member" => process.names_file_in(&installation.data_root),
        "server" | "agent" => {
            installation.clusters.iter().any(|cluster| runs_cluster(process, cluster, all))
        }
        // A backup or a restore would start the engine again.
        "backup" | "restore" => is_our_backup(installation, process),
        // Only a user starts this command, although it may name one of our kubeconfigs.
        "kube-apiserver" => false,
        part if part == "proxy" || part.starts_with("kube-") => {
            is_our_proxy_or_cluster_part(installation, process, all)
        }
        _ => false,
    }
}

/// Returns whether a backup or a restore works on this installation's engine.
fn is_our_backup(installation: &Installation, process: &Process) -> bool {
    let has_same_defaults =
        installation.is_default && process.is_callers() && process.shares("mnt");
    let names_engine =
        ["ISOPOD_HOST", "DOCKER_HOST"].iter().any(|it| process.variable(it).is_some());
    (has_same_defaults && !names_engine) || process.has_open(&installation.data_root.join("backup"))
}

/// Returns whether a process uses this installation's files, or is the child of one of its daemons.
fn is_our_proxy_or_cluster_part(
    installation: &Installation,
    process: &Process,
    all: &[Process],
) -> bool {
    let uses = |place: &PathBuf| process.names_file_in(place) || process.has_open(place);
    let parent = all.iter().find(|other| other.pid == process.parent);
    proxy_and_cluster_directories(installation).iter().any(uses)
        || parent.is_some_and(|parent| is_ours(installation, parent, all))
}

/// Returns the directories whose files show that a proxy or a part of a cluster is this installation's.
fn proxy_and_cluster_directories(installation: &Installation) -> Vec<PathBuf> {
    let mut directories = vec![installation.data_root.join("proxy")];
    directories.extend(installation.exec_root.iter().map(|root| root.join("proxy")));
    for cluster in &installation.clusters {
        if cluster.is_default && installation.is_default {
            directories.push(cluster.directory.with_file_name("proxy"));
        }
        directories.push(cluster.directory.clone());
    }
    directories
}

/// Returns whether a server or an agent uses a cluster's data directory. Other flags do not count:
/// a second server on this machine may name the first one's token file.
fn runs_cluster(process: &Process, cluster: &Cluster, all: &[Process]) -> bool {
    let directory = &cluster.directory;
    let names_directory = |process: &Process| {
        process.flag("data-dir").pop().is_some_and(|path| process.path(&path) == *directory)
    };
    // The data directory may be in a settings file. The children then have it as a flag.
    let mut children = all.iter().filter(|it| it.parent == process.pid && !it.part.is_empty());
    let holds_lock = || {
        let mut files = process.open_files().into_iter();
        files.any(|file| file.starts_with(directory) && is_lock(&file))
    };
    let uses_defaults = cluster.is_default && process.arguments.is_empty() && process.is_callers();

    let uses_directory = names_directory(process)
        || children.any(|child| !child.flag("pid-file").is_empty() && names_directory(child))
        || holds_lock()
        || (uses_defaults && process.shares("mnt"));
    uses_directory && process.sees(directory)
}

fn is_lock(file: &Path) -> bool {
    file.ends_with("lock") || file.extension().is_some_and(|end| end == "pid" || end == "lock")
}

/// Lists the daemons of every installation. After the uninstall, those are the other installations'.
pub(crate) fn others() -> Vec<Process> {
    let parts = ["engine", "server", "agent", "store", "registry", "dashboard", "proxy"];
    let mut all = Process::all();
    all.retain(|process| parts.contains(&process.part.as_str()));
    all
}

/// Returns whether another installation has an engine or containers, which share the host's
/// AppArmor profile and the cgroup `isopod` with this one.
pub(crate) fn has_other_engine(installation: &Installation) -> bool {
    Process::all().iter().filter(|it| it.is_callers()).any(|process| match process.exec_root() {
        Some(exec_root) => Some(exec_root) != installation.exec_root,
        None => process.part == "engine" && !installation.is_engine(process),
    })
}

/// Unloads the containers' AppArmor profile.
pub(crate) fn survey_profile(installation: &Installation) -> Result<Vec<Step>> {
    let name = apparmor::DEFAULT_PROFILE;
    // Unloading a profile frees the processes that it confines.
    let is_unused = installation.is_system()
        && apparmor::is_loaded(name)
        && !has_other_engine(installation)
        && !confines_others(installation, name);
    if !is_unused {
        return Ok(Vec::new());
    }

    let unload = move || Ok(fs::write(REMOVE_PROFILE, name)?);
    Ok(vec![Step::new(format!("unload AppArmor profile {name}"), unload)])
}

/// Returns whether the profile confines a process that is not this installation's. While the
/// installation still has containers, as when the plan is printed, it assumes that there is none.
fn confines_others(installation: &Installation, profile: &str) -> bool {
    let is_confined = |process: &Process| {
        // Only root gets here, so a label that cannot be read is that of a process that has ended.
        let label = fs::read_to_string(format!("/proc/{}/attr/current", process.pid));
        label.is_ok_and(|label| label.split(' ').next() == Some(profile))
    };
    crate::containers::running(installation).is_empty() && Process::all().iter().any(is_confined)
}
