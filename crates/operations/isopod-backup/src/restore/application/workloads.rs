//! A project's objects on a running cluster: what they mount, and stopping and starting them.

use std::collections::BTreeSet;
use std::fmt;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use isopod_app_cluster::backups;
use isopod_kube_client::{Key, Object, Patch, Query, Resource};
use isopod_kube_workload::{WORKLOAD_LABEL, label_value};
use serde::Deserialize;
use serde_json::{Value, json};

use super::stopped::Stopped;
use crate::cluster::{Cluster, PROJECT_LABEL, Pod};
use crate::engine::is_system_path;
use crate::lease::Lease;
use crate::output::note;
use crate::restore::{namespaces, objects};

pub(crate) const CONTROLLERS: [Resource; 4] =
    [Resource::CRON_JOBS, Resource::DAEMON_SETS, Resource::DEPLOYMENTS, Resource::JOBS];
/// The other kinds that a release consists of.
const SETTINGS: [Resource; 6] = [
    Resource::CONFIG_MAPS,
    Resource::INGRESSES,
    Resource::NETWORK_POLICIES,
    Resource::POD_DISRUPTION_BUDGETS,
    Resource::SECRETS,
    Resource::SERVICES,
];
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// A pod without a health check is ready from its start, so all must stay ready for this long.
const STEADY_TIME: Duration = Duration::from_secs(5);
const STOP_LIMIT: Duration = Duration::from_secs(600);
/// The HTTP status with which the API refuses an invalid object or update.
const UNPROCESSABLE_ENTITY: i64 = 422;

/// The place of a project on this machine's cluster.
pub(super) struct Deployed {
    pub(super) cluster: Cluster,
    pub(super) project: String,
    pub(super) namespace: String,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Storage {
    Claim(String),
    Host(PathBuf),
}

pub(crate) struct Mount {
    pub(super) service: String,
    pub(super) destination: PathBuf,
    pub(crate) storage: Storage,
    pub(super) is_writable: bool,
    /// The host name of the node that its pods are tied to, if any.
    pub(crate) hostname: Option<String>,
}

impl Mount {
    pub(crate) fn holds_data(&self) -> bool {
        match &self.storage {
            Storage::Claim(_) => true,
            Storage::Host(path) => self.is_writable && !is_runtime_path(path),
        }
    }
}

impl fmt::Display for Storage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Claim(name) => write!(f, "the claim {name}"),
            Self::Host(path) => path.display().fmt(f),
        }
    }
}

/// Returns whether a host path is `/` or a system path, such as those of devices and sockets. It
/// judges by the name alone, so the path may be on another node.
pub(crate) fn is_runtime_path(path: &std::path::Path) -> bool {
    is_system_path(path) || path.starts_with("/var/run") || path.parent().is_none()
}

pub(super) fn is_controller(object: &Value) -> bool {
    CONTROLLERS.iter().any(|resource| resource.kind == objects::kind(object))
}

pub(super) fn is_setting(object: &Value) -> bool {
    SETTINGS.iter().any(|resource| resource.kind == objects::kind(object))
}

pub(super) fn belongs_to(object: &Value, project: &str) -> bool {
    backups::ownership(project, object).is_some()
}

/// Returns the template of a controller's pods.
pub(super) fn template(controller: &Value) -> Option<&Value> {
    controller.pointer("/spec/template").or(controller.pointer("/spec/jobTemplate/spec/template"))
}

/// Returns the claims and the paths of nodes that the controllers among some objects mount.
pub(crate) fn mounts<'a>(objects: impl Iterator<Item = &'a Value>) -> Result<Vec<Mount>> {
    let mut mounts = Vec::new();
    for controller in objects.filter(|it| is_controller(it)) {
        let Some(template) = template(controller) else { continue };
        let spec = Pod::deserialize(template)?.spec;
        for container in &spec.containers {
            for mount in &container.volume_mounts {
                let volume = spec.volumes.iter().find(|volume| volume.name == mount.name);
                let storage = match volume.map(|it| (&it.persistent_volume_claim, &it.host_path)) {
                    Some((Some(claim), _)) => Storage::Claim(claim.claim_name.clone()),
                    Some((_, Some(host))) => Storage::Host(host.path.clone()),
                    _ => continue,
                };
                mounts.push(Mount {
                    service: container.name.clone(),
                    destination: mount.mount_path.clone(),
                    storage,
                    is_writable: !mount.read_only,
                    hostname: backups::required_node(controller),
                });
            }
        }
    }
    Ok(mounts)
}

impl Deployed {
    /// Looks for a project's workloads in all namespaces.
    pub(super) fn find(cluster: Cluster, project: &str) -> Result<Option<Self>> {
        // An empty namespace lists the objects of all.
        let anywhere = Self { cluster, project: project.to_owned(), namespace: String::new() };
        let objects = Stopped::of(&anywhere)?.controllers;
        let namespaces = BTreeSet::from_iter(objects.iter().map(Object::namespace));
        ensure!(namespaces.len() < 2, "it is in several namespaces");
        Ok(namespaces.first().map(|name| Self { namespace: (*name).to_owned(), ..anywhere }))
    }

    pub(super) fn controllers(&self) -> Result<Vec<Value>> {
        self.list(&CONTROLLERS)
    }

    pub(super) fn settings(&self) -> Result<Vec<Value>> {
        self.list(&SETTINGS)
    }

    /// Returns its pods that have not ended.
    pub(super) fn pods(&self) -> Result<Vec<Pod>> {
        let mut pods: Vec<Pod> = self.cluster.list(&Resource::PODS, &self.query())?;
        pods.retain(|pod| !["Succeeded", "Failed"].contains(&pod.status.phase.as_str()));
        Ok(pods)
    }

    /// Takes the project's lock, which keeps `up` and `rollback` from running.
    pub(super) fn lock(&self, limit: Duration) -> Result<Lease> {
        let key = Key::new(&self.namespace, &self.project);
        let lease = Lease::take(&self.cluster, &key, "restore", limit)?;
        lease.context("nothing was changed: another command keeps the project's lock")
    }

    /// Deletes the controllers, and waits until the pods have ended. A finished job goes too, or the
    /// next `up` would take its migration for done.
    pub(super) fn stop(&self, controllers: &[Value]) -> Result<()> {
        note(format!("Stopping {}", self.project));
        controllers.iter().try_for_each(|object| delete(&self.cluster, object))?;
        await_no_pods(&self.cluster, &self.query())
    }

    fn query(&self) -> Query {
        let labels = format!("{PROJECT_LABEL}={}", label_value(&self.project));
        Query { labels, ..Query::in_namespace(&self.namespace) }
    }

    fn list(&self, resources: &[Resource]) -> Result<Vec<Value>> {
        let mut all: Vec<Value> = Vec::new();
        for resource in resources {
            all.extend(self.cluster.list(resource, &Query::in_namespace(&self.namespace))?);
        }
        all.retain(|object| belongs_to(object, &self.project));
        Ok(all)
    }
}

/// Deletes the pods of a query until none is left.
pub(super) fn await_no_pods(cluster: &Cluster, query: &Query) -> Result<()> {
    let began = Instant::now();
    loop {
        let pods: Vec<Value> = cluster.list(&Resource::PODS, query)?;
        let Some(first) = pods.first() else { return Ok(()) };
        ensure!(
            began.elapsed() < STOP_LIMIT,
            "pod {} does not end; is its node down?",
            first.key()
        );

        pods.iter().filter(|pod| !pod.is_terminating()).try_for_each(|pod| delete(cluster, pod))?;
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Creates objects as they once were, apart from those that exist or are derived from others.
pub(super) fn create(cluster: &Cluster, earlier: &[Value]) -> Result<()> {
    for object in objects::prepare_all(earlier.to_vec()) {
        let resource = resource_of(&object)?;
        if cluster.find::<Value>(&resource, &object.key())?.is_none() {
            namespaces::create(cluster, &resource, &object)?;
            let original = earlier.iter().find(|it| is_same_object(it, &object));
            original.map_or(Ok(()), |original| restore_managers(cluster, original))?;
        }
    }
    Ok(())
}

/// Gives an object that exists its earlier content.
pub(super) fn replace(cluster: &Cluster, earlier: &Value) -> Result<()> {
    let mut object = earlier.clone();
    objects::prepare(&mut object);
    match cluster.run(cluster.client.update(&resource_of(earlier)?, &object)) {
        Ok(_) => restore_managers(cluster, earlier),
        // The object or the changed field is immutable, so the object must be created again.
        Err(error) if error.code() == UNPROCESSABLE_ENTITY => {
            delete(cluster, earlier)?;
            create(cluster, std::slice::from_ref(earlier))
        }
        Err(error) => Err(error).context(format!("cannot replace {}", namespaces::label(earlier))),
    }
}

/// Restores an object's `managedFields`. Otherwise the restore would own the fields that it has
/// written, and a later `up`, which removes only its own fields, would leave them in place.
fn restore_managers(cluster: &Cluster, earlier: &Value) -> Result<()> {
    let Some(managers) = earlier.pointer("/metadata/managedFields") else { return Ok(()) };
    let path = resource_of(earlier)?.path(&earlier.key());
    let patch = json!({"metadata": {"managedFields": managers}});
    let patched = cluster.run(cluster.client.patch(&path, Patch::Merge, &patch));
    patched.map(drop).with_context(|| format!("cannot patch {}", namespaces::label(earlier)))
}

pub(super) fn delete(cluster: &Cluster, object: &Value) -> Result<()> {
    let options = json!({"propagationPolicy": "Background"});
    match cluster.run(cluster.client.delete(&resource_of(object)?, &object.key(), &options)) {
        Err(error) if !error.is_not_found() => {
            Err(error).context(format!("cannot delete {}", namespaces::label(object)))
        }
        _ => Ok(()),
    }
}

pub(super) fn is_same_object(one: &Value, other: &Value) -> bool {
    objects::kind(one) == objects::kind(other) && one.name() == other.name()
}

/// Waits until each service has a pod that stays ready, and returns those pods.
pub(super) fn await_ready(
    cluster: &Cluster,
    namespace: &str,
    services: &BTreeSet<String>,
    limit: Duration,
) -> Result<Vec<Pod>> {
    let began = Instant::now();
    // The container IDs of the ready pods, and when they were first seen. A restart changes an ID.
    let mut steady: Option<(Vec<String>, Instant)> = None;
    loop {
        let mut all: Vec<Pod> = cluster.list(&Resource::PODS, &Query::in_namespace(namespace))?;
        all.retain(|pod| pod.metadata.deletion_timestamp.is_none());
        let ready: Result<Vec<Pod>> = services.iter().map(|it| take_ready(&mut all, it)).collect();

        match ready {
            Ok(pods) => {
                let containers = pods.iter().flat_map(|pod| pod.status.containers());
                let ids = Vec::from_iter(containers.map(|status| status.container_id.clone()));
                if let Some((earlier, since)) = &steady
                    && *earlier == ids
                {
                    if since.elapsed() >= STEADY_TIME {
                        return Ok(pods);
                    }
                } else {
                    ensure!(began.elapsed() <= limit, "a pod keeps restarting");
                    steady = Some((ids, Instant::now()));
                }
            }
            Err(problem) => {
                ensure!(began.elapsed() <= limit, "{problem}, and verify-timeout is over");
                steady = None;
            }
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Takes a ready pod of a service out of the list, or fails with the reason why there is none.
fn take_ready(pods: &mut Vec<Pod>, service: &str) -> Result<Pod> {
    let is_own =
        |pod: &mut Pod| pod.metadata.labels.get(WORKLOAD_LABEL).is_some_and(|it| it == service);
    let mut problem = "has no pod".to_owned();
    for pod in pods.extract_if(.., is_own) {
        match pod.status.problem() {
            None => return Ok(pod),
            Some(own) => problem = own,
        }
    }
    bail!("{service} {problem}")
}

fn resource_of(object: &Value) -> Result<Resource> {
    let resource = Resource::of_kind(objects::text(object, "/apiVersion"), objects::kind(object));
    resource.with_context(|| {
        format!("{} is of no kind of a compose project", namespaces::label(object))
    })
}
