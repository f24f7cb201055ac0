//! Runs the backups of `--remote`: before this machine's, or beside it if they hold data of its cluster.

use std::collections::BTreeSet;

use anyhow::Result;
use isopod_kube_client::{Query, Resource};
use isopod_restic::Repository;
use serde::{Deserialize, Serialize};

use super::pod_binds::{self, DeclaredBind};
use crate::catalog::Backup;
use crate::cluster::{self, Cluster, PersistentVolume, Pod};
use crate::engine::Engine;
use crate::hooks::COMMAND_KEY;
use crate::manifest::Scope;
use crate::output::{note, warn};
use crate::places;
use crate::remote::{self, Invocation, Outcome};
use crate::rendezvous::{Barrier, Party};
use crate::settings::Settings;

/// The agreement of the machines that save a cluster together.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct JointBackup {
    /// A random ID, which each of their manifests has.
    pub(super) id: String,
    /// The namespaces that all of them save at one instant, in this order.
    pub(super) namespaces: BTreeSet<String>,
    /// Present if they save only the project of a release.
    pub(super) scope: Option<Scope>,
}

/// This machine's part in a joint backup.
#[derive(Clone, Copy)]
pub(super) struct Joint<'a> {
    pub(super) backup: &'a JointBackup,
    pub(super) party: &'a Party,
}

/// The outcome of the backups of `--remote`.
#[derive(Default)]
pub(super) struct Remotes {
    /// The SSH destination and the ID of each of their backups.
    pub(super) saved: Vec<(String, String)>,
    pub(super) gaps: Vec<String>,
}

/// Waits for the other machines. Call it once this one has read its data.
pub(super) type Join<'a> = Box<dyn FnOnce() -> Remotes + 'a>;

/// Backs up each machine of `--remote`, and this one through `own`.
pub(super) fn back_up<T>(
    settings: &Settings,
    engine: &Engine,
    repository: &Repository,
    own: impl FnOnce(Option<Joint<'_>>, Join<'_>) -> Result<T>,
) -> Result<T> {
    if let Some(starter) = &settings.starter {
        let party = Party::over(starter.relay.clone());
        let joint = starter.joint.as_ref().map(|backup| Joint { backup, party: &party });
        return own(joint, Box::new(Remotes::default));
    }

    let namespaces = distant_namespaces(settings, engine).unwrap_or_else(|error| {
        warn(format!("the machines are not saved at one instant: {error:#}"));
        BTreeSet::new()
    });
    if namespaces.is_empty() {
        let remotes = one_by_one(settings, engine, repository, &[])?;
        return own(None, Box::new(|| remotes));
    }

    let backup = JointBackup { id: isopod_base::id::full(), namespaces, scope: None };
    together(
        backup,
        invocation(settings, engine, "create", &[])?,
        &settings.remotes,
        repository,
        own,
    )
}

/// Runs a joint backup on some SSH destinations, and on this machine through `own`.
pub(super) fn together<T>(
    backup: JointBackup,
    invocation: Invocation,
    destinations: &[String],
    repository: &Repository,
    own: impl FnOnce(Option<Joint<'_>>, Join<'_>) -> Result<T>,
) -> Result<T> {
    let invocation = &Invocation { joint: Some(backup.clone()), ..invocation };
    let destinations = BTreeSet::from_iter(destinations);
    std::thread::scope(|scope| {
        let (party, others) = Barrier::parties(destinations.len());
        let mut threads = Vec::new();
        for (destination, other) in destinations.into_iter().zip(others) {
            let run = move || remote::run(destination, invocation, repository, Some(&other));
            threads.push((destination, scope.spawn(run)));
        }

        let join = || {
            party.leave();
            let mut remotes = Remotes::default();
            for (destination, thread) in threads {
                let outcome = thread.join().expect("a remote backup's thread does not panic");
                remotes.add(destination, outcome);
            }
            remotes
        };
        own(Some(Joint { backup: &backup, party: &party }), Box::new(join))
    })
}

/// Backs up each machine of `--remote` in turn, with further flags.
pub(super) fn one_by_one(
    settings: &Settings,
    engine: &Engine,
    repository: &Repository,
    flags: &[&str],
) -> Result<Remotes> {
    let mut remotes = Remotes::default();
    if settings.remotes.is_empty() {
        return Ok(remotes);
    }

    let invocation = invocation(settings, engine, "create", flags)?;
    for destination in &settings.remotes {
        note(format!("On {destination}:"));
        remotes.add(destination, remote::run(destination, &invocation, repository, None));
    }
    note("On this machine:");
    Ok(remotes)
}

/// Returns the `isopod backup COMMAND` that the other machines run.
pub(super) fn invocation(
    settings: &Settings,
    engine: &Engine,
    command: &str,
    flags: &[&str],
) -> Result<Invocation> {
    let mut words = vec!["backup".to_owned(), command.to_owned()];
    words.extend(flags.iter().copied().map(str::to_owned));
    words.extend(settings.remote_flags.iter().cloned());
    words.extend(settings.exclude.iter().map(|pattern| format!("--exclude={pattern}")));
    words.extend(settings.exclude_files.iter().map(|pattern| format!("--exclude-files={pattern}")));

    let cluster_id = cluster::identity(&places::cluster_directory(settings, engine)?);
    let binds = declared_binds(settings, engine).unwrap_or_else(|error| {
        warn(format!("the other machines may miss bind mounts that no pod uses now: {error:#}"));
        Vec::new()
    });
    let verifies_own = settings.verifies_own;
    Ok(Invocation { words, cluster_id, binds, verifies_own, ..Invocation::default() })
}

/// Returns the bind mounts of the cluster's applications, if this machine is one of its servers.
fn declared_binds(settings: &Settings, engine: &Engine) -> Result<Vec<DeclaredBind>> {
    match Cluster::of_server(settings, engine)? {
        Some(server) => pod_binds::declared(&server),
        None => Ok(Vec::new()),
    }
}

/// Returns the namespaces with data on other nodes, if this is a server that backs those up. Even a
/// namespace with all its data on one node needs the server, which locks it and saves its release.
fn distant_namespaces(settings: &Settings, engine: &Engine) -> Result<BTreeSet<String>> {
    let mut namespaces = BTreeSet::new();
    if settings.remotes.is_empty() {
        return Ok(namespaces);
    }
    let Some(cluster) = Cluster::of_server(settings, engine)? else { return Ok(namespaces) };
    let own = cluster.own_node()?;
    let all = Query::default();

    for volume in cluster.list::<PersistentVolume>(&Resource::PERSISTENT_VOLUMES, &all)? {
        let is_here = own.as_ref().is_some_and(|node| volume.spec.is_on(node));
        if volume.status.phase == "Bound" && volume.spec.path().is_some() && !is_here {
            namespaces.insert(volume.spec.claim_ref.namespace);
        }
    }
    for pod in cluster.list::<Pod>(&Resource::PODS, &all)? {
        let is_here = own.as_ref().is_some_and(|node| node.metadata.name == pod.spec.node_name);
        let writes_project_bind =
            pod.project().is_some() && pod.spec.written_host_paths().next().is_some();
        let has_data = pod.metadata.annotations.contains_key(COMMAND_KEY) || writes_project_bind;
        if has_data && !is_here {
            namespaces.insert(pod.metadata.namespace);
        }
    }
    for declared in pod_binds::declared(&cluster)?.into_iter().filter(|it| !it.has_pod) {
        if declared.hostname.as_deref() != own.as_ref().map(|node| node.hostname()) {
            namespaces.insert(declared.bind.namespace);
        }
    }
    Ok(namespaces)
}

impl Remotes {
    /// Returns the SSH destination on which this run has made a backup.
    pub(super) fn destination_of(&self, backup: &Backup) -> Option<&str> {
        let (destination, _) = self.saved.iter().find(|(_, id)| *id == backup.id)?;
        Some(destination.as_str())
    }

    fn add(&mut self, destination: &str, outcome: Outcome) {
        self.saved.extend(outcome.saved.into_iter().map(|id| (destination.to_owned(), id)));
        self.gaps.extend(outcome.result.err().map(|error| format!("{error:#}")));
    }
}
