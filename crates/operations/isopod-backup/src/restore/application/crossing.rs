//! Restores the data that an engine has saved into a cluster's deployment of the project, and back.
//!
//! Volumes and claims have different names, so the two are matched by where a service mounts them.
//! With `--keep-containers` the release that is deployed stays. Otherwise see [`redeploy`](super::redeploy).

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use isopod_app_cluster::backups::Location;
use isopod_client::api::apps;
use isopod_docker_types::{ContainerSummary, MountPoint};
use isopod_kube_client::{Key, Object};
use isopod_kube_workload::{WORKLOAD_LABEL, object_name};

use super::on_cluster::{await_services, whole_data};
use super::order::Item;
use super::saved::{InBackup, SavedApplication, host_data};
use super::stopped::Stopped;
use super::transfers::{self, Host, Nodes, Transfers};
use super::workloads::{self, Deployed, Mount, Storage};
use super::{Request, containers_of};
use crate::cluster::Pod;
use crate::engine::{Engine, SERVICE_LABEL, summary_name};
use crate::manifest::{Data, Dump, Outcome};
use crate::output::note;
use crate::restore::engine::directory_of;
use crate::restore::release::is_up;
use crate::restore::{Outline, objects, passwords};

/// A service, by its name on a cluster, and a path in its containers.
pub(super) type Slot = (String, PathBuf);

/// A directory that the deployed project mounts.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Target {
    host: Host,
    path: PathBuf,
    name: String,
}

/// Restores the data that a cluster has saved into the project's containers on the engine.
pub(super) fn to_engine(request: &Request<'_>, saved: &SavedApplication) -> Result<()> {
    let session = request.session;
    let engine = session.engine;
    let project = &saved.name;
    let lock = lock_on_engine(request, project)?;

    let mut outline = Outline::default();
    let mut containers = containers_of(engine, project)?;
    let target_of = |slot: &Slot| Target::in_containers(engine, &containers, slot);
    let transfers = pair(cluster_sources(request, saved, &mut outline)?, target_of, &mut outline);

    // The containers to restart are those that run, and those that an interrupted restore has
    // stopped. They start in the order of their creation, and stop in the reverse order.
    let mut stopped = Stopped::read(project)?;
    containers.retain(|it| is_up(it) || stopped.container_ids.contains(&it.id));
    stopped.container_ids = containers.iter().map(|it| it.id.clone()).collect();
    containers.sort_by_key(|container| container.created);
    containers
        .iter()
        .for_each(|it| outline.step("restart", format!("container/{}", summary_name(it))));
    note_dumps(saved, |_| true, &mut outline);
    let Some(state) = request.agree(&outline)? else { return Ok(()) };

    let api = || engine.client.containers();
    let stop = || {
        stopped.write()?;
        containers.iter().rev().try_for_each(|it| Ok(engine.run(api().stop(&it.id, None))?))
    };
    let start = || {
        containers.iter().try_for_each(|it| engine.run(api().start(&it.id)))?;
        stopped.remove()
    };
    let damage = transfers.run(session, state, project, stop, start)?;
    state.end_restore(&transfers::parts(project));
    start().with_context(|| format!("the data is restored, but {project} does not start"))?;
    drop(lock);
    passwords::restore_on_engine(
        request.session,
        project,
        &saved.record()?,
        saved.has_all_data()?,
    )?;
    damage.report()
}

/// Restores the data that an engine has saved into the project's workloads on the cluster.
pub(super) fn to_cluster(request: &Request<'_>, deployed: &Deployed) -> Result<()> {
    let session = request.session;
    let Deployed { cluster, project, namespace } = deployed;
    let nodes = Nodes::list(session, cluster)?;
    let lease = request.lock(deployed)?;

    let stopped = Stopped::of(deployed)?;
    let controllers = &stopped.controllers;
    let mounts = workloads::mounts(controllers.iter())?;
    let pods = deployed.pods()?;
    let target_of = |slot: &Slot| Target::on_cluster(&nodes, namespace, &mounts, &pods, slot);

    let mut outline = Outline::default();
    let sources = engine_sources(request, project, &mut outline);
    let transfers = pair(sources, target_of, &mut outline);
    engine_dumps(request, project)
        .for_each(|(_, dump)| note_dump(dump, &request.backup.id, &mut outline));
    let services =
        controllers.iter().filter(|it| !objects::kind(it).ends_with("Job")).map(Object::name);
    let running =
        services.filter(|name| pod_of(&pods, name).is_some_and(|pod| pod.status.is_running()));
    let running = BTreeSet::from_iter(running.map(str::to_owned));
    running.iter().for_each(|service| outline.step("restart", service));
    let Some(state) = request.agree(&outline)? else { return Ok(()) };

    let start = || stopped.resume(deployed);
    let stop = || stopped.stop(deployed, lease.as_ref());
    let damage = transfers.run(session, state, project, stop, start)?;
    state.end_restore(&transfers::parts(project));
    start().context("the data is restored; `isopod up` starts the project")?;
    drop(lease);
    passwords::restore_on_cluster(
        cluster,
        project,
        namespace,
        &session.engine_record(project)?,
        session.has_all_data(project),
    )?;
    await_services(session, deployed, &running)?;
    damage.report()
}

/// Takes the application's lock, unless this is a dry run.
pub(super) fn lock_on_engine(request: &Request<'_>, project: &str) -> Result<Option<apps::Lock>> {
    let Some(state) = request.state else { return Ok(None) };
    let engine = request.session.engine;
    let on_wait = |holder: &apps::Author| {
        note(format!("Waiting for `{}` of {}", holder.command, holder.name))
    };
    Ok(state.yield_to_releases(|| {
        engine.run(engine.client.apps().lock(project, "restore", on_wait))
    })??)
}

impl Target {
    pub(super) fn on_engine(engine: &Engine, location: Location) -> Result<Self> {
        let (name, path) = match location {
            Location::Path(path) => (path.display().to_string(), path),
            Location::Volume(name) => {
                let volume = engine.run(engine.client.volumes().inspect(&name))?;
                (format!("volume/{name}"), directory_of(&volume)?)
            }
        };
        Ok(Self { host: Host::Local, path, name })
    }

    /// Returns the directory that one of `containers` mounts in a slot.
    fn in_containers(
        engine: &Engine,
        containers: &[ContainerSummary],
        wanted: &Slot,
    ) -> Result<Option<Self>> {
        let mut mounts = containers.iter().flat_map(|it| slots(&it.labels, &it.mounts));
        let Some((_, mount)) = mounts.find(|(slot, _)| slot == wanted) else { return Ok(None) };
        let location = match mount.kind.as_str() {
            "bind" => Location::Path(mount.source.clone().into()),
            _ => Location::Volume(mount.name.clone()),
        };
        Self::on_engine(engine, location).map(Some)
    }

    /// Returns the directory that one of `mounts` gives a slot.
    pub(super) fn on_cluster(
        nodes: &Nodes<'_>,
        namespace: &str,
        mounts: &[Mount],
        pods: &[Pod],
        (service, destination): &Slot,
    ) -> Result<Option<Self>> {
        let mount =
            mounts.iter().find(|it| it.service == *service && it.destination == *destination);
        let Some(mount) = mount.filter(|mount| mount.holds_data()) else { return Ok(None) };
        let unplaced = || format!("{} is on no node; start {service} first", mount.storage);

        let (node, path) = match &mount.storage {
            Storage::Claim(name) => {
                let (node, volume) =
                    nodes.holder(&Key::new(namespace, name))?.with_context(unplaced)?;
                (node, volume.spec.path().context("its claim is on a storage system")?.to_owned())
            }
            Storage::Host(path) => {
                let pod_node = pod_of(pods, service).map(|pod| pod.spec.node_name.as_str());
                let node = nodes.named(mount.hostname.as_deref()).or(nodes.named(pod_node));
                (node.with_context(unplaced)?, path.clone())
            }
        };
        Ok(Some(Self { host: nodes.host(node), path, name: mount.storage.to_string() }))
    }
}

fn pod_of<'a>(pods: &'a [Pod], service: &str) -> Option<&'a Pod> {
    pods.iter().find(|it| it.metadata.labels.get(WORKLOAD_LABEL).is_some_and(|it| it == service))
}

/// Returns the data that an application's saved workloads could write to.
pub(super) fn cluster_sources(
    request: &Request<'_>,
    saved: &SavedApplication,
    outline: &mut Outline,
) -> Result<Vec<(Slot, InBackup<Data>)>> {
    let data = whole_data(request.session, saved, outline)?;
    let written = saved.mounts()?.into_iter().filter(|mount| mount.is_writable);
    Ok(written
        .filter_map(|it| Some(((it.service, it.destination), data.get(&it.storage)?.clone())))
        .collect())
}

/// Returns the dumps of a project's saved containers, each with its service.
pub(super) fn engine_dumps<'a>(
    request: &'a Request<'_>,
    project: &'a str,
) -> impl Iterator<Item = (&'a String, &'a Dump)> {
    let manifest = request.session.manifest;
    manifest.containers_of(project).filter_map(|container| {
        let dump =
            manifest.dumps.iter().find(|dump| dump.name == crate::engine::name_of(container))?;
        Some((container.config.labels.get(SERVICE_LABEL)?, dump))
    })
}

/// Returns the data that a project's saved containers could write to.
pub(super) fn engine_sources(
    request: &Request<'_>,
    project: &str,
    outline: &mut Outline,
) -> Vec<(Slot, InBackup<Data>)> {
    let manifest = request.session.manifest;
    let backup = &request.backup.id;
    let mut sources = Vec::new();
    for container in manifest.containers_of(project) {
        let labels = &container.config.labels;

        for (slot, mount) in slots(labels, &container.mounts) {
            let data = match mount.kind.as_str() {
                "bind" => host_data(manifest, project, Path::new(&mount.source)),
                _ => manifest.data.iter().find(|it| it.volume_name() == Some(&mount.name)).cloned(),
            };
            match data {
                Some(item) => {
                    sources.push((slot, InBackup { backup: backup.clone(), node: None, item }))
                }
                None => outline
                    .step("skip", format!("{} of {}: it is not saved", mount.destination, slot.0)),
            }
        }
    }
    sources
}

/// Returns the writable mounts of a container that hold data, each with its slot.
fn slots<'a>(
    labels: &'a BTreeMap<String, String>,
    mounts: &'a [MountPoint],
) -> impl Iterator<Item = (Slot, &'a MountPoint)> {
    let holds_data = |mount: &&MountPoint| match mount.kind.as_str() {
        "bind" => mount.rw && !workloads::is_runtime_path(Path::new(&mount.source)),
        kind => mount.rw && kind == "volume",
    };
    mounts.iter().filter(holds_data).filter_map(|mount| {
        Some(((object_name(labels.get(SERVICE_LABEL)?), mount.destination.clone().into()), mount))
    })
}

/// Pairs each saved directory with the target that is now mounted in its slot. A directory without a
/// target, or two directories with the same target, become obstacles in the outline.
pub(super) fn pair(
    sources: Vec<(Slot, InBackup<Data>)>,
    target_of: impl Fn(&Slot) -> Result<Option<Target>>,
    outline: &mut Outline,
) -> Transfers {
    let mut pairs: BTreeMap<Target, InBackup<Data>> = BTreeMap::new();
    let mut unplaced = BTreeMap::new();
    for (slot, data) in sources {
        let name = data.item.name();
        match target_of(&slot) {
            _ if data.item.outcome == Outcome::Failed => {
                outline.obstacles.push(format!("the backup lacks {name}"))
            }
            Ok(Some(target)) => {
                let rival = pairs.insert(target.clone(), data).map(|other| other.item.name());
                if let Some(rival) = rival.filter(|rival| *rival != name) {
                    outline
                        .obstacles
                        .push(format!("{} would get both {rival} and {name}", target.name));
                }
            }
            Ok(None) if data.item.outcome == Outcome::Excluded => {}
            Ok(None) => {
                unplaced.insert(name, slot);
            }
            Err(error) => outline.obstacles.push(format!("{name}: {error:#}")),
        }
    }

    let mut transfers = Transfers::default();
    for (Target { host, path, name }, data) in pairs {
        // Data that several services shared needs a target in only one of them.
        unplaced.remove(&data.item.name());
        let name = format!("{name}, from {}", data.item.name());
        transfers.add(host, Item { data, target: path }, &name, true, outline);
    }
    for (name, (service, path)) in unplaced {
        outline.obstacles.push(format!(
            "{name} has no place: {service} has no volume at {} here; deploy one",
            path.display()
        ));
    }
    transfers
}

/// Adds a note for each dump that the user must load. `is_left` selects the services.
pub(super) fn note_dumps(
    saved: &SavedApplication,
    is_left: impl Fn(&str) -> bool,
    outline: &mut Outline,
) {
    let services = saved.controllers().map(Object::name);
    for dump in services.filter(|name| is_left(name)).filter_map(|name| saved.dump_of(name)) {
        note_dump(&dump.item, &dump.backup, outline);
    }
}

pub(super) fn note_dump(dump: &Dump, backup: &str, outline: &mut Outline) {
    let command = format!("isopod backup dump {} {backup:.8}", dump.name);
    let text = format!(
        "{} is needed only if the backup lacks its service's files; `{command}` prints it",
        dump.label()
    );
    outline.step("note", text);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::Owner;

    /// Each word is `SERVICE=VOLUME`.
    fn plan(saved: &str, deployed: &str) -> String {
        let source = |(service, name): (&str, &str)| {
            let item =
                Data::new(Owner::Volume { name: name.into() }, PathBuf::new(), Outcome::Saved);
            (
                (service.to_owned(), "/data".into()),
                InBackup { backup: String::new(), node: None, item },
            )
        };
        let target_of = |(service, _): &Slot| {
            let name =
                deployed.split(' ').find_map(|word| word.strip_prefix(&format!("{service}=")));
            Ok(name.map(|name| Target { host: Host::Local, path: name.into(), name: name.into() }))
        };

        let mut outline = Outline::default();
        pair(
            saved.split(' ').filter_map(|it| it.split_once('=')).map(source).collect(),
            target_of,
            &mut outline,
        );
        if outline.obstacles.is_empty() { outline.steps } else { outline.obstacles }.join("; ")
    }

    #[test]
    fn each_directory_needs_a_place_of_its_own() {
        assert_eq!(plan("db=a job=a", "db=x"), "REPLACE  x, from volume/a");
        assert_eq!(plan("db=a web=a", "db=x web=x"), "REPLACE  x, from volume/a");
        assert_eq!(plan("db=a web=b", "db=x web=x"), "x would get both volume/a and volume/b");
        assert_eq!(
            plan("db=a", "pg=x"),
            "volume/a has no place: db has no volume at /data here; deploy one"
        );
    }
}
