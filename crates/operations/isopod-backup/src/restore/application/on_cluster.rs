//! Returns an application on a cluster to a backup: its data on all nodes, its release and its record.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use isopod_app_cluster::backups::{self, Ownership, SavedRecord};
use isopod_client::api::apps::Variables;
use isopod_kube_client::{Key, Object, Resource};
use serde_json::Value;

use super::Request;
use super::order::Item;
use super::saved::{InBackup, SavedApplication};
use super::stopped::Stopped;
use super::transfers::{self, Nodes, Transfers};
use super::workloads::{self, Deployed, Storage, is_same_object};
use crate::cluster::{Cluster, Node, REPLICAS_DIRECTORY};
use crate::hooks::LOAD_KEY;
use crate::manifest::{Data, Dump, Owner};
use crate::output::{note, warn};
use crate::restore::namespaces::{NamespacePlan, label};
use crate::restore::{Outline, Session, objects, passwords};

/// The differences between the present release and the saved one, apart from the controllers.
#[derive(Default)]
struct Changes {
    to_create: Vec<Value>,
    to_replace: Vec<Value>,
    to_delete: Vec<Value>,
    variables: Option<Variables>,
}

/// The directory that gets some saved data.
struct Destination<'a> {
    node: &'a Node,
    path: PathBuf,
    /// Whether it may hold data now, which the restore then replaces.
    exists: bool,
}

/// Restores an application's data and, without `--keep-containers`, its release and variables.
pub(super) fn restore(request: &Request<'_>, saved: &SavedApplication) -> Result<()> {
    let session = request.session;
    let project = &saved.name;
    let cluster = &super::server(session, project)?;
    let nodes = Nodes::list(session, cluster)?;
    let deployed = place_of(saved, cluster);
    let lease = request.lock(&deployed)?;

    let mut outline = Outline::default();
    let mut volumes = NamespacePlan::empty(cluster.clone());
    let mut transfers = plan_data(session, saved, &nodes, &mut volumes, &mut outline)?;
    let mut changes = Changes::of_claims(saved, &deployed, &mut outline)?;

    let stopped = Stopped::of(&deployed)?;
    let present = &stopped.controllers;
    let record = saved.record().unwrap_or_else(|error| {
        warn(format!("the stored variables stay as they are: {error:#}"));
        SavedRecord::default()
    });
    let controllers = if session.options.keeps_containers {
        refuse_moved_binds(saved, &deployed, &mut outline)?;
        if present.is_empty() {
            outline.obstacles.push(format!("{project} is down; leave out --keep-containers"));
        }
        present.clone()
    } else {
        changes.add_settings(saved, deployed.settings()?, &mut outline);
        let has_record = !record.application.name.is_empty();
        changes.variables = has_record.then(|| record.variables.clone());
        plan_release(saved, &record, &nodes, &mut transfers, &mut outline)?;
        Vec::from_iter(saved.controllers().cloned())
    };
    describe_controllers(present, &controllers, &mut outline);

    let loads = plan_loads(saved, &mut outline)?;
    refuse_unloadable(loads.keys(), &controllers, &mut outline);
    for loss in transfers.beyond_the_trash().filter(|_| !session.options.erases_now) {
        outline.obstacles.push(format!("{loss}; run `isopod backup --pin`, and then add --now"));
    }
    let Some(state) = request.agree_with_pushes(project, outline)? else { return Ok(()) };

    transfers.keep_replaced(&nodes, &deployed);
    let stop = || stopped.stop(&deployed, lease.as_ref());
    let damage = transfers.run(session, state, project, stop, || stopped.resume(&deployed))?;

    let finish = || {
        let failures = volumes.run(session, &[])?;
        ensure!(failures.is_empty(), "{}", failures.join("; "));
        changes.apply(&deployed)?;
        load_dumps(&deployed, &nodes, &controllers, loads)?;
        workloads::create(cluster, &controllers)
    };
    finish().with_context(|| format!("{project} is half restored; fix this and run it again"))?;
    state.end_restore(&transfers::parts(project));
    stopped.remove()?;
    drop(lease);

    if session.options.keeps_containers {
        let has_all_data = saved.has_all_data()?;
        passwords::restore_on_cluster(cluster, project, &saved.namespace, &record, has_all_data)?;
    }

    let mut services = saved.running_services()?;
    services.retain(|name| controllers.iter().any(|it| it.name() == name));
    await_services(session, &deployed, &services)?;
    damage.report()
}

/// Restores the data for `rollback --data`. That command holds the application's lock, and applies
/// the release afterwards.
pub(super) fn roll_back(request: &Request<'_>, saved: &SavedApplication) -> Result<()> {
    let session = request.session;
    let project = &saved.name;
    let cluster = &super::server(session, project)?;
    let nodes = Nodes::list(session, cluster)?;
    let deployed = place_of(saved, cluster);

    let mut outline = Outline::default();
    let mut volumes = NamespacePlan::empty(cluster.clone());
    let mut transfers = plan_data(session, saved, &nodes, &mut volumes, &mut outline)?;
    transfers.images = saved.images();
    let claims = Changes::of_claims(saved, &deployed, &mut outline)?;
    let stopped = Stopped::of(&deployed)?;
    let controllers = Vec::from_iter(saved.controllers().cloned());
    describe_controllers(&stopped.controllers, &controllers, &mut outline);
    let loads = plan_loads(saved, &mut outline)?;
    transfers.beyond_the_trash().for_each(|loss| outline.step("note", loss));
    let Some(state) = request.agree(&outline)? else { return Ok(()) };

    transfers.keep_replaced(&nodes, &deployed);
    let damage = transfers.run(
        session,
        state,
        project,
        || stopped.stop(&deployed, None),
        || stopped.resume(&deployed),
    )?;
    let failures = volumes.run(session, &[])?;
    ensure!(failures.is_empty(), "{}", failures.join("; "));
    claims.apply(&deployed)?;
    load_dumps(&deployed, &nodes, &controllers, loads)?;
    state.end_restore(&transfers::parts(project));
    stopped.remove()?;
    damage.report()
}

fn place_of(saved: &SavedApplication, cluster: &Cluster) -> Deployed {
    Deployed {
        cluster: cluster.clone(),
        project: saved.name.clone(),
        namespace: saved.namespace.clone(),
    }
}

/// Plans what the saved release needs on the nodes: its images, and the paths that it only reads.
fn plan_release(
    saved: &SavedApplication,
    record: &SavedRecord,
    nodes: &Nodes<'_>,
    transfers: &mut Transfers,
    outline: &mut Outline,
) -> Result<()> {
    transfers.images = [saved.kept_images(record), saved.images()].concat();
    for (node, path) in saved.read_paths() {
        if let Some(node) = nodes.named(node) {
            transfers.require(nodes.host(node), path);
        }
    }
    for image in saved.missing_images()? {
        outline.step("note", format!("image/{image}: a node that lacks it must pull it"));
    }
    Ok(())
}

/// Returns the dumps to load, by service.
pub(super) fn plan_loads(
    saved: &SavedApplication,
    outline: &mut Outline,
) -> Result<BTreeMap<String, InBackup<Dump>>> {
    let loads = transfers::loads(saved)?;
    for (service, dump) in &loads {
        outline.replace(format!("the data of {service}: {} is loaded into it", dump.item.label()));
    }
    super::crossing::note_dumps(saved, |service| !loads.contains_key(service), outline);
    Ok(loads)
}

/// Adds an obstacle for each service to which `controllers` give no load command, as a release kept
/// by `--keep-containers` may. The load would fail only after the other data has been replaced.
fn refuse_unloadable<'a>(
    services: impl Iterator<Item = &'a String>,
    controllers: &[Value],
    outline: &mut Outline,
) {
    for service in services {
        let own = controllers.iter().filter(|it| it.name() == service.as_str());
        let can_load =
            own.filter_map(workloads::template).any(|it| it.annotation(LOAD_KEY).is_some());
        if !can_load {
            outline.obstacles.push(format!(
                "the deployed release has no {LOAD_KEY} for {service}; leave out --keep-containers"
            ));
        }
    }
}

/// Adds an obstacle for each bind mount whose pod is now on another node. The data returns to the
/// node that saved it, so that pod would not see it.
fn refuse_moved_binds(
    saved: &SavedApplication,
    deployed: &Deployed,
    outline: &mut Outline,
) -> Result<()> {
    let (data, _) = saved.data()?;
    for pod in deployed.pods()? {
        let node = &pod.spec.node_name;
        for storage in pod.spec.written_host_paths().map(|path| Storage::Host(path.to_owned())) {
            if data.get(&storage).is_some_and(|it| it.node.as_ref() != Some(node)) {
                outline
                    .obstacles
                    .push(format!("{storage} was not saved on node {node}, which uses it now"));
            }
        }
    }
    Ok(())
}

pub(super) fn await_services(
    session: &Session<'_>,
    deployed: &Deployed,
    services: &BTreeSet<String>,
) -> Result<()> {
    let Deployed { cluster, project, namespace } = deployed;
    note(format!("Waiting for {project}"));
    let ready =
        workloads::await_ready(cluster, namespace, services, session.settings.verify_timeout);
    ready.map(drop).with_context(|| format!("{project} is restored, but does not run"))
}

fn plan_data(
    session: &Session<'_>,
    saved: &SavedApplication,
    nodes: &Nodes<'_>,
    volumes: &mut NamespacePlan<'_>,
    outline: &mut Outline,
) -> Result<Transfers> {
    let mut transfers = Transfers::default();
    for data in whole_data(session, saved, outline)?.into_values() {
        let name = data.item.name();
        match locate(session, &data, nodes, volumes, outline) {
            Ok(Destination { node, path, exists }) => {
                transfers.add(nodes.host(node), Item { data, target: path }, &name, exists, outline)
            }
            Err(error) => outline.obstacles.push(format!("{name}: {error:#}")),
        }
    }
    Ok(transfers)
}

/// Finds the destination of a bind mount or a claim, and plans the volume that a claim needs.
fn locate<'a>(
    session: &Session<'_>,
    data: &InBackup<Data>,
    nodes: &'a Nodes<'_>,
    volumes: &mut NamespacePlan<'_>,
    outline: &mut Outline,
) -> Result<Destination<'a>> {
    let saved_node = nodes.named(data.node.as_deref());
    let Owner::Claim(claim) = &data.item.owner else {
        let node = saved_node.context("its node is not in the cluster; restore that first")?;
        return Ok(Destination { node, path: data.item.path.clone(), exists: true });
    };

    let holder = nodes.holder(&Key::new(&claim.namespace, &claim.name))?.map(|(node, _)| node);
    let saved_path = objects::text(&claim.volume, "/spec/local/path");
    ensure!(
        holder.is_some() || !saved_path.starts_with(REPLICAS_DIRECTORY),
        "it is replicated, and only `isopod up` can create its copies; run that first"
    );

    // The data goes to the node that has the claim, or else had it. If that is lost, it comes here.
    let node = holder.or(saved_node).or(nodes.own.as_ref());
    let node = node.context("its node is not in the cluster, and this server has none")?;
    let has_old_volume = volumes.has_volume(&claim.volume_name)?;
    let path = volumes.place(session, &data.item, claim, node, outline)?;
    Ok(Destination { node, path, exists: holder.is_some() || has_old_volume })
}

/// Returns an application's saved data. A gap is an obstacle without `--accept-damage`, because the
/// missing part would keep its present state while the rest goes back in time.
pub(super) fn whole_data(
    session: &Session<'_>,
    saved: &SavedApplication,
    outline: &mut Outline,
) -> Result<BTreeMap<Storage, InBackup<Data>>> {
    let (data, gaps) = saved.data()?;
    for mount in saved.mounts()? {
        if mount.holds_data() && !data.contains_key(&mount.storage) {
            outline.step("note", format!("{} of {} is not restored", mount.storage, mount.service));
        }
    }
    for gap in gaps {
        if session.options.accepts_damage {
            outline.step("skip", gap);
        } else {
            outline.obstacles.push(format!(
                "{gap}; take another backup, or pass --accept-damage to restore the rest"
            ));
        }
    }
    Ok(data)
}

fn describe_controllers(present: &[Value], wanted: &[Value], outline: &mut Outline) {
    let [present, wanted] = [present, wanted].map(|all| objects::prepare_all(all.to_vec()));
    for object in &wanted {
        match present.iter().find(|it| is_same_object(it, object)) {
            None => outline.step("create", label(object)),
            Some(it) if it.get("spec") == object.get("spec") => {
                outline.step("restart", label(object))
            }
            Some(_) => outline
                .replace(format!("{}: it is of another release than the backup's", label(object))),
        }
    }
    for object in present.iter().filter(|it| !wanted.iter().any(|own| is_same_object(it, own))) {
        outline.remove(format!("{}: the backup's release has none", label(object)));
    }
}

/// Starts each service that gets a dump, while the others stay stopped.
fn load_dumps(
    deployed: &Deployed,
    nodes: &Nodes<'_>,
    controllers: &[Value],
    loads: BTreeMap<String, InBackup<Dump>>,
) -> Result<()> {
    for (service, dump) in loads {
        let own = Vec::from_iter(controllers.iter().filter(|it| it.name() == service).cloned());
        workloads::create(&deployed.cluster, &own)?;
        let loaded = nodes.load(&deployed.project, &deployed.namespace, &service, dump);
        loaded.with_context(|| format!("cannot load the dump of {service}"))?;
    }
    Ok(())
}

impl Changes {
    /// Plans the namespace and the claims, which are never replaced or deleted.
    fn of_claims(
        saved: &SavedApplication,
        deployed: &Deployed,
        outline: &mut Outline,
    ) -> Result<Self> {
        let mounted = Vec::from_iter(saved.mounts()?.into_iter().map(|mount| mount.storage));
        let mut changes = Self::default();
        for object in &saved.objects {
            let is_used = workloads::belongs_to(object, &saved.name)
                || mounted.contains(&Storage::Claim(object.name().to_owned()));
            let resource = match objects::kind(object) {
                "Namespace" => Resource::NAMESPACES,
                "PersistentVolumeClaim" if is_used => Resource::PERSISTENT_VOLUME_CLAIMS,
                _ => continue,
            };

            match deployed.cluster.find::<Value>(&resource, &object.key())? {
                Some(present) if present.is_terminating() => {
                    outline.obstacles.push(format!(
                        "{}: it is being deleted; wait until it is gone",
                        label(object)
                    ));
                }
                Some(_) => {}
                None => {
                    outline.step("create", label(object));
                    changes.to_create.push(object.clone());
                }
            }
        }
        Ok(changes)
    }

    /// Plans the changes that turn the `present` settings into the saved ones.
    fn add_settings(
        &mut self,
        saved: &SavedApplication,
        mut present: Vec<Value>,
        outline: &mut Outline,
    ) {
        let role = |object: &Value| backups::ownership(&saved.name, object);
        let content = |object: &Value| objects::prepare_all(vec![object.clone()]);
        for object in saved.own_objects().filter(|it| workloads::is_setting(it)) {
            match present.extract_if(.., |it| is_same_object(it, object)).next() {
                Some(it) if content(&it) == content(object) => {}
                // The present credentials stay, so that a revoked login or key does not come back.
                Some(_) if role(object) == Some(Ownership::Credentials) => {}
                // `apply` brings these back through `restore_variables`.
                Some(_) if role(object) == Some(Ownership::Variables) => {
                    outline.replace(label(object))
                }
                Some(_) => {
                    outline.replace(label(object));
                    self.to_replace.push(object.clone());
                }
                None => {
                    outline.step("create", label(object));
                    self.to_create.push(object.clone());
                }
            }
        }

        // The backup lacks the remaining objects. Only those that belong to a release are deleted.
        present.retain(|object| role(object) == Some(Ownership::Release));
        for object in &present {
            outline.remove(format!("{}: the backup has none", label(object)));
        }
        self.to_delete = present;
    }

    fn apply(&self, Deployed { cluster, project, namespace }: &Deployed) -> Result<()> {
        self.to_delete.iter().try_for_each(|object| workloads::delete(cluster, object))?;
        workloads::create(cluster, &self.to_create)?;
        self.to_replace.iter().try_for_each(|object| workloads::replace(cluster, object))?;

        for object in &self.to_create {
            if backups::ownership(project, object) == Some(Ownership::Credentials) {
                cluster.run(backups::enable_credentials(&cluster.client, object))?;
            }
        }
        let Some(saved) = &self.variables else { return Ok(()) };
        cluster.run(backups::restore_variables(&cluster.client, project, namespace, saved))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_dump_needs_a_service_with_a_load_command() {
        let template = json!({"metadata": {"annotations": {LOAD_KEY: "psql"}}});
        let controllers = [
            json!({"metadata": {"name": "db"}, "spec": {"template": template}}),
            json!({"metadata": {"name": "plain"}, "spec": {"template": {}}}),
        ];
        for (service, obstacle_count) in [("db", 0), ("plain", 1), ("gone", 1)] {
            let mut outline = Outline::default();
            refuse_unloadable([service.to_owned()].iter(), &controllers, &mut outline);
            assert_eq!(outline.obstacles.len(), obstacle_count, "{service}");
        }
    }
}
