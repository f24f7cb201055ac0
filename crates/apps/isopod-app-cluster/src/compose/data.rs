//! The location of a project's data on a cluster: the node and path that `./data` got at first.
//!
//! The controllers that run have the last word, and an annotation of the namespace keeps the
//! locations while the project is down. Neither ties a project to a machine that has left.

mod annotation;
mod destination;
mod guard;
pub(crate) mod notice;
pub(crate) mod relocation;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use isopod_app_checkout::Upload;
use isopod_app_move::transfer::plan::HOSTNAME_LABEL;
use isopod_app_service::is_data_path;
use isopod_client::api::apps::DataPaths;
use isopod_compose::{Node, Project};
use isopod_compose_executor::data::{self, Checkout};
use isopod_kube_client::{Client, Key, Object, Patch, Query, Resource};
use isopod_kube_compose::{Application, DataLocation, Target, claim_of_path};
use isopod_kube_operations::status::Members;
use isopod_kube_types::Meta;
use isopod_kube_types::core::{self, HostPathType, NodeSelectorOperator, Volume};
use isopod_kube_workload::object_name;
use serde_json::json;

pub(crate) use self::annotation::read;
use self::annotation::{ANNOTATION_PREFIX, write};
pub(super) use self::annotation::{all_locations, forget};
pub(crate) use self::guard::{
    Mounts, check, claim_source, compare, foreign_writers, written_sources,
};
use super::volumes::Deployed;
use super::{data_node, data_node_annotation, placement, rollout, warn};
use crate::lifecycle::{Controller, host_path, view};

/// The locations by their paths within the project.
pub(crate) type Locations = BTreeMap<PathBuf, DataLocation>;

/// Redirects a project's relative paths to its data, and tells the conversion which nodes have it.
pub(crate) async fn place(
    client: &Client,
    query: &Query,
    deployed: &Deployed,
    upload: Option<&Upload>,
    project: &mut Project,
    target: &mut Target,
) -> Result<DataPaths> {
    let nodes = placement::list_if_allowed(client, &Query::default()).await?;
    let controllers = deployed.typed_controllers();
    release_first_machine(client, project, &nodes, &controllers, target).await?;

    if !data::has_relative_data(project) {
        return Ok(DataPaths::new());
    }
    let mut known = read(client, query, &project.name).await?;
    known.extend(mounted(project, &DataPaths::new(), &controllers));

    let is_here = known.values().all(|it| Some(&it.node) == target.local_node.as_ref());
    let checkout = match upload {
        Some(upload) if target.local_node.is_some() => Checkout::Uploaded(&upload.data_home),
        None if is_here => Checkout::Local { is_running: !deployed.controllers.is_empty() },
        Some(_) | None => Checkout::Remote,
    };
    let recorded = known.iter().map(|(relative, it)| (relative.clone(), it.path.clone())).collect();
    let paths = data::place_data(project, &recorded, checkout)?;

    known.retain(|relative, location| paths.get(relative) == Some(&location.path));
    add_parents(&mut known, &paths)?;
    // The conversion ties a new path to this node only if it lies in the project's directory.
    if let (Some(upload), Some(node)) = (upload, &target.local_node) {
        for (relative, path) in paths.iter().filter(|(_, path)| path.starts_with(&upload.data_home))
        {
            let is_directory = !upload.file_mounts.contains(&project.directory.join(relative));
            let above = known.values().find(|it| path.starts_with(&it.path));
            let location =
                DataLocation::new(path.clone(), above.map_or(node, |it| &it.node), is_directory);
            known.entry(relative.clone()).or_insert(location);
        }
    }
    ensure_no_lost_location(client, project, &nodes, &known).await?;
    target.data_locations = known.into_values().collect();
    Ok(paths)
}

/// Ties each new path to the node that has the data below it.
fn add_parents(known: &mut Locations, paths: &DataPaths) -> Result<()> {
    for (relative, path) in paths {
        if known.contains_key(relative) {
            continue;
        }
        let mut below = known.values().filter(|location| location.path.starts_with(path));
        let Some(first) = below.next() else { continue };
        if let Some(other) = below.find(|location| location.node != first.node) {
            let (relative, one, other) = (relative.display(), &first.node, &other.node);
            bail!("./{relative} has data on both {one} and {other}: mount each part by itself");
        }
        known.insert(relative.clone(), DataLocation::new(path.clone(), &first.node, true));
    }
    Ok(())
}

/// Clears [`Target::data_node`], the machine from whose engine the project came, if that is obsolete.
async fn release_first_machine(
    client: &Client,
    project: &Project,
    nodes: &[core::Node],
    controllers: &[Controller],
    target: &mut Target,
) -> Result<()> {
    let Some(name) = target.data_node.clone() else { return Ok(()) };
    let mut mounts = project.services.values().flat_map(|service| service.items("volumes"));
    let has_binds = mounts.any(|it| it.get("type").and_then(Node::as_str) == Some("bind"));
    if has_binds && has_left(&name, nodes) {
        ensure_no_member(client, &name).await?;
    }

    // A project that is down has no controllers that would show which paths it uses there.
    let is_use_known = !controllers.is_empty() || !has_binds;
    let is_local = target.local_node.is_some();
    if is_use_known && is_obsolete(&name, nodes, controllers, is_local) {
        target.data_node = None;
        // The project's own paths have moved with its data, and every node has a time zone.
        let is_elsewhere =
            |path: &Path| !path.starts_with(&project.directory) && is_data_path(path);
        let sources = BTreeSet::from_iter(data::binds(project).into_iter().map(|bind| bind.source));
        for source in sources.iter().filter(|source| is_elsewhere(source)) {
            warn(format!(
                "{name} is drained or gone, so {} no longer means the path on that machine",
                source.display()
            ));
        }
    }
    Ok(())
}

/// Fails if the project mounts data whose node has left the cluster.
///
/// Files at the same path here may be the copy that a drain has left behind, so only the user can
/// say that they are the data.
async fn ensure_no_lost_location(
    client: &Client,
    project: &Project,
    nodes: &[core::Node],
    known: &Locations,
) -> Result<()> {
    let binds = data::binds(project);
    for DataLocation { path, node, .. } in known.values() {
        let is_mounted = binds.iter().any(|bind| bind.source.starts_with(path));
        if is_mounted && has_left(node, nodes) {
            ensure_no_member(client, node).await?;
            bail!(
                "{} was on {node}, which has left the cluster: `isopod cluster replace {node}` restores \
                 it from a backup, or with --adopt takes the files that a server has at that path",
                path.display()
            );
        }
    }
    Ok(())
}

/// Returns the paths within a project that have a location: all those on a node, and those of
/// `candidates` that are claims.
pub(crate) async fn paths(
    client: &Client,
    query: &Query,
    project: &str,
    candidates: &[PathBuf],
) -> Result<Vec<PathBuf>> {
    let mut paths = Vec::from_iter(read(client, query, project).await?.into_keys());
    if data_node(client, project, query).await?.is_none() {
        let claims = client.list(&Resource::PERSISTENT_VOLUME_CLAIMS, query).await?;
        let has_claim = |path: &&PathBuf| {
            let name = claim_of_path(path);
            claims.iter().any(|claim| claim.name() == name)
        };
        paths.extend(candidates.iter().filter(has_claim).cloned());
    }
    Ok(paths)
}

/// Fails if a machine without a Node object is still a server. A server registers again, and brings
/// the real data back. An agent cannot, since deleting its Node revokes its certificate.
async fn ensure_no_member(client: &Client, name: &str) -> Result<()> {
    let servers = match Members::fetch(client).await {
        // The cluster is not isopod's.
        Err(error) if error.is_not_found() => return Ok(()),
        members => members.with_context(|| format!("cannot tell whether {name} has left"))?.servers,
    };
    ensure!(
        servers.iter().all(|server| server.name != name),
        "{name} has the project's data and is still a server, but its Node was deleted: restart \
         isopod there, or run `isopod cluster replace {name}` if the machine is gone"
    );
    Ok(())
}

/// Reports whether a cluster no longer has a node. A user who may not list them sees none.
fn has_left(hostname: &str, nodes: &[core::Node]) -> bool {
    !nodes.is_empty() && nodes.iter().all(|node| node.label(HOSTNAME_LABEL) != Some(hostname))
}

/// Reports whether a project no longer needs the machine from whose engine it came. Either that is
/// drained and no service mounts its paths, or it has left and those paths are restored here.
fn is_obsolete(
    hostname: &str,
    nodes: &[core::Node],
    controllers: &[Controller],
    is_local: bool,
) -> bool {
    let tied = controllers.iter().filter(|it| required_node(it) == Some(hostname));
    let mut paths = tied.flat_map(|it| &it.pod().volumes).filter_map(host_path);
    if has_left(hostname, nodes) {
        // `has_data` alone also accepts a path that cannot be examined.
        let is_restored = |path: &Path| path.metadata().is_ok() && data::has_data(path);
        return paths.all(|path| is_local && is_restored(Path::new(path)));
    }

    let is_drained =
        nodes.iter().any(|it| it.label(HOSTNAME_LABEL) == Some(hostname) && it.spec.unschedulable);
    is_drained && paths.next().is_none()
}

/// Forgets the project's first machine if [`place`] has found it obsolete. Otherwise its return
/// would take over the paths that services have got elsewhere since.
pub(crate) async fn record_node(
    client: &Client,
    query: &Query,
    project: &str,
    target: &Target,
) -> Result<()> {
    if target.data_node.is_some() || data_node(client, project, query).await?.is_none() {
        return Ok(());
    }
    let patch = json!({"metadata": {"annotations": {data_node_annotation(project): null}}});
    let path = Resource::NAMESPACES.path(&Key::new("", &query.namespace));
    let patched = client.patch(&path, Patch::Merge, &patch).await;
    patched.map(drop).context("cannot record that the project has left its first machine")
}

/// Tells the conversion which nodes have the data of a project whose paths are redirected already.
pub(crate) async fn pin(
    client: &Client,
    query: &Query,
    deployed: &Deployed,
    project: &Project,
    target: &mut Target,
) -> Result<()> {
    let mut known = read(client, query, &project.name).await?;
    let paths = known.iter().map(|(relative, it)| (relative.clone(), it.path.clone())).collect();
    known.extend(mounted(project, &paths, &deployed.typed_controllers()));
    target.data_locations = known.into_values().collect();
    Ok(())
}

/// Records the locations that a conversion has given to the data.
pub(crate) async fn record(
    client: &Client,
    query: &Query,
    project: &Project,
    paths: &DataPaths,
    application: &Application,
) -> Result<()> {
    let new = mounted(project, paths, &controllers(application));
    if new.is_empty() {
        return Ok(());
    }
    let mut all = read(client, query, &project.name).await?;
    all.extend(new);
    write(client, query, &project.name, &all).await
}

/// Fails unless a path of this machine is a directory that root may read for a project.
pub(super) fn ensure_own_directory(path: &Path) -> Result<()> {
    let shown = path.display();
    if let Some(link) = destination::foreign_link(path)? {
        bail!("{} is a link that root does not own", link.display());
    }
    // `foreign_link` has reported a path that cannot be examined.
    ensure!(path.is_dir(), "{shown} is missing, or is no directory");
    let is_own = destination::may_hold_data(&destination::resolve(path));
    ensure!(is_own, "{shown} is a directory of the system");
    Ok(())
}

fn controllers(application: &Application) -> Vec<Controller> {
    application.services.iter().map(rollout::controller).map(view).collect()
}

/// Returns the volumes that a service's container can write to, each with its path there.
fn written_mounts(controller: &Controller) -> impl Iterator<Item = (&Path, &Volume)> {
    let mounts = controller.container().into_iter().flat_map(|it| &it.volume_mounts);
    mounts.filter(|mount| !mount.read_only).filter_map(|mount| {
        let volume = controller.pod().volumes.iter().find(|it| it.name == mount.name)?;
        Some((Path::new(&mount.mount_path), volume))
    })
}

/// Returns the node's paths that controllers mount for the project's relative paths. Those in
/// `paths` have been redirected already.
fn mounted(project: &Project, paths: &DataPaths, controllers: &[Controller]) -> Locations {
    let mut locations = Locations::new();
    for service in project.services.values() {
        let is_own = |it: &&Controller| it.workload() == object_name(&service.name);
        let Some(controller) = controllers.iter().find(is_own) else { continue };
        let Some(node) = required_node(controller) else { continue };

        for mount in service.items("volumes") {
            let text =
                |field| Path::new(mount.get(field).and_then(Node::as_str).unwrap_or_default());
            let Some(relative) = relative_source(project, paths, text("source")) else { continue };

            let found = written_mounts(controller).find(|(target, _)| *target == text("target"));
            let source = found.and_then(|(_, volume)| volume.host_path.as_ref());
            if let Some(source) = source.filter(|it| Path::new(&it.path).ends_with(relative)) {
                let is_created = source.r#type == Some(HostPathType::DirectoryOrCreate);
                let location = DataLocation::new(source.path.clone().into(), node, is_created);
                locations.insert(relative.to_owned(), location);
            }
        }
    }
    locations
}

/// Returns the path within the project for which a mount's source stands. The project's own
/// directory and paths outside it have none.
fn relative_source<'a>(
    project: &Project,
    paths: &'a DataPaths,
    source: &'a Path,
) -> Option<&'a Path> {
    let redirected = paths.iter().find(|(_, path)| *path == source).map(|(it, _)| it.as_path());
    let relative = redirected.or(source.strip_prefix(&project.directory).ok());
    relative.filter(|it| it.file_name().is_some())
}

/// Returns the host name of the one node to which a controller's pods are tied.
pub(crate) fn required_node(controller: &Controller) -> Option<&str> {
    let affinity = controller.pod().affinity.as_ref()?.node_affinity.as_ref()?;
    let terms = &affinity.required.as_ref()?.node_selector_terms;
    terms.iter().flat_map(|term| &term.match_expressions).find_map(|it| match &it.values[..] {
        [node] if it.key == HOSTNAME_LABEL && it.operator == Some(NodeSelectorOperator::In) => {
            Some(node.as_str())
        }
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_machine_is_forgotten_only_when_it_has_no_data() {
        let rule = json!({"key": HOSTNAME_LABEL, "operator": "In", "values": ["a"]});
        let required = json!({"nodeSelectorTerms": [{"matchExpressions": [rule]}]});
        let tied = |path: &str| -> Controller {
            view(&json!({"spec": {"template": {"spec": {"volumes": [{"hostPath": {"path": path}}],
                "affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": required}}}}}}))
        };

        for (only_node, is_cordoned, controller, expected) in [
            ("a", false, Some(Controller::default()), false),
            ("a", true, Some(Controller::default()), true),
            ("a", true, Some(tied("/")), false),
            ("b", false, Some(tied("/dev/null")), false),
            ("b", false, Some(tied("/")), true),
            ("b", false, Some(tied("/not/restored")), false),
            ("b", false, Some(tied(&"too-long-to-examine".repeat(20))), false),
        ] {
            let node = view(&json!({"metadata": {"labels": {HOSTNAME_LABEL: only_node}},
                "spec": {"unschedulable": is_cordoned}}));
            let found = is_obsolete("a", &[node], controller.as_slice(), true);
            assert_eq!(found, expected, "{only_node} {is_cordoned} {controller:?}");
        }
    }

    #[test]
    fn a_new_parent_is_on_the_node_of_its_data() {
        let db = DataLocation::new("/shop/data/db".into(), "b", true);
        let mut known = Locations::from([("data/db".into(), db)]);
        add_parents(&mut known, &[("data".into(), "/shop/data".into())].into()).unwrap();
        assert_eq!(known[Path::new("data")].node, "b");
    }
}
