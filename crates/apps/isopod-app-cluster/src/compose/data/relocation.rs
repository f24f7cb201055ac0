//! Finds the projects' directories on a node that is drained or replaced, and redirects the projects
//! to their copies.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use isopod_app_move::transfer::plan::is_pin;
use isopod_app_move::transfer::{Directory, ProjectPaths, Projects};
use isopod_app_service::is_data_path;
use isopod_command::Parsed;
use isopod_compose_executor::data::has_data;
use isopod_docker_types::Filters;
use isopod_kube_client::{Client, Patch, Query, Resource};
use isopod_kube_compose::{DataLocation, PROJECT_LABEL};
use isopod_kube_operations::objects;
use isopod_kube_types::core::{Namespace, NodeSelector, Pod, PodPhase};
use isopod_kube_types::{Json, Meta, merge_patch};
use serde_json::Value;

use super::{ANNOTATION_PREFIX, Locations, destination, notice, read, required_node, write};
use crate::commands::delete;
use crate::compose::volumes::Deployed;
use crate::compose::{History, lock, removal, rollout, warn};
use crate::engine::Engine;
use crate::lifecycle::{Controller, ControllerKind, host_path, view};

const SELECTOR: &str =
    "/spec/template/spec/affinity/nodeAffinity/requiredDuringSchedulingIgnoredDuringExecution";

/// A project's locations on one node.
struct ProjectOnNode {
    namespace: String,
    project: String,
    locations: Vec<DataLocation>,
}

/// The projects, as a server that takes part in a transfer sees them.
pub struct ServerProjects {
    /// The server's own client.
    pub client: Client,
    /// Its node's name.
    pub node: String,
}

/// Returns the directories that can leave a node, and adds a row of the plan for each other one.
pub(crate) async fn movable(
    client: &Client,
    hostname: &str,
    rows: &mut Vec<String>,
) -> Result<Vec<ProjectPaths>> {
    let mut found = Vec::new();
    for project in projects_on_node(client, hostname).await? {
        let (paths, users) = project.describe(client, hostname).await?;

        let mut outermost = project.locations.iter().filter(|it| project.is_outermost(&it.path));
        let foreign = outermost.find(|it| !it.is_created || !destination::may_hold_data(&it.path));
        let obstacle = match foreign {
            Some(it) => {
                Some(format!("{} is no directory that `up` has created", it.path.display()))
            }
            None => users.iter().find_map(|it| other_tie(it, &paths)),
        };
        match obstacle {
            None => found.push(paths),
            Some(reason) => rows.push(format!("LEAVE\tpaths of {}\t{reason}", paths.project)),
        }
    }
    Ok(found)
}

/// Returns each project that has relative paths on a node, with all the data that their services
/// mount there, which may include absolute paths.
pub(crate) async fn stranded(
    client: &Client,
    hostname: &str,
) -> Result<Vec<(ProjectPaths, BTreeSet<PathBuf>)>> {
    let mut found = Vec::new();
    for project in projects_on_node(client, hostname).await? {
        let (paths, users) = project.describe(client, hostname).await?;
        let mut data = BTreeSet::from_iter(paths.directories.iter().map(|it| it.path.clone()));
        let mounted = users.iter().flat_map(host_paths);
        data.extend(
            mounted
                .filter(|it| is_data_path(it) && !is_in_directories(&paths, it))
                .map(PathBuf::from),
        );
        found.push((paths, data));
    }
    Ok(found)
}

impl ProjectOnNode {
    /// Returns its paths, and the controllers that mount them.
    async fn describe(
        &self,
        client: &Client,
        hostname: &str,
    ) -> Result<(ProjectPaths, Vec<Controller>)> {
        let mut outermost = BTreeSet::from_iter(self.locations.iter().map(|it| it.path.clone()));
        outermost.retain(|path| self.is_outermost(path));
        let mut paths = ProjectPaths {
            namespace: self.namespace.clone(),
            project: self.project.clone(),
            hostname: hostname.into(),
            workloads: BTreeSet::new(),
            running_jobs: BTreeSet::new(),
            directories: outermost.into_iter().map(Directory::new).collect(),
        };

        let mut users = Deployed::read(client, &query(&paths)).await?.typed_controllers();
        users.retain(|controller| mounts(controller, &paths));
        paths.workloads = users.iter().map(|it| it.workload().to_owned()).collect();
        let is_running_job = |it: &&Controller| {
            it.kind() == ControllerKind::Job && !it.has_ended() && it.spec.suspend != Some(true)
        };
        paths.running_jobs =
            users.iter().filter(is_running_job).map(|it| it.workload().to_owned()).collect();
        Ok((paths, users))
    }

    fn is_outermost(&self, path: &Path) -> bool {
        self.locations.iter().all(|other| other.path == path || !path.starts_with(&other.path))
    }
}

impl ServerProjects {
    /// Returns the paths of this machine that projects, pods and containers use, each with a
    /// description of its user.
    async fn paths_in_use(&self) -> Result<Vec<(String, PathBuf)>> {
        let mut used = Vec::new();
        for ProjectOnNode { project, locations, .. } in
            projects_on_node(&self.client, &self.node).await?
        {
            used.extend(
                locations.into_iter().map(|it| (format!("the project {project}"), it.path)),
            );
        }

        let on_node = Query::with_fields(format!("spec.nodeName={}", self.node));
        let pods: Vec<Pod> = objects::list(&self.client, &on_node).await?;
        let is_live =
            |pod: &&Pod| !matches!(pod.status.phase, Some(PodPhase::Succeeded | PodPhase::Failed));
        for pod in pods.iter().filter(is_live) {
            let paths = pod.spec.volumes.iter().filter_map(host_path);
            used.extend(paths.map(|it| (format!("the pod {}", pod.key()), it.into())));
        }

        let engine = Engine::from_flags(&Parsed::default())?;
        if engine.may_exist() {
            let containers = engine.client.containers().list(true, &Filters::default()).await;
            for container in containers.context("cannot tell which paths the engine uses")? {
                let user = format!("the container {:.12}", container.id);
                used.extend(
                    container.mounts.into_iter().map(|it| (user.clone(), it.source.into())),
                );
            }
        }
        Ok(used)
    }
}

impl Projects for ServerProjects {
    async fn is_current(&self, paths: &ProjectPaths) -> Result<bool> {
        // A command that takes the lock from here on sees the record or the notice, and gives up.
        notice::post(&self.client, &paths.project, &paths.namespace).await?;
        lock::await_free(&self.client, &paths.project, &paths.namespace).await?;
        let is_same = |now: &ProjectPaths| {
            let [old, new] = [paths, now].map(|it| it.directories.iter().map(|it| &it.path));
            now.namespace == paths.namespace
                && now.project == paths.project
                && now.workloads == paths.workloads
                && old.eq(new)
        };
        Ok(movable(&self.client, &paths.hostname, &mut Vec::new()).await?.iter().any(is_same))
    }

    async fn obstacle(&self, paths: &ProjectPaths, path: &Path) -> Result<Option<String>> {
        if let Some(link) = destination::foreign_link(path)? {
            return Ok(Some(format!("{} is a link that root does not own", link.display())));
        }
        if !destination::may_hold_data(&destination::resolve(path)) {
            return Ok(Some("it leads to a directory of the system".into()));
        }
        // While the project is down, only an editable annotation claims the path. That is not
        // enough to displace files.
        if paths.workloads.is_empty() && has_data(path) {
            return Ok(Some("it has files there, and its project is down; rename it".into()));
        }

        let used = self.paths_in_use().await?;
        let user = used.into_iter().find(|(_, other)| destination::overlaps(path, other));
        Ok(user.map(|(user, _)| format!("{user} uses it")))
    }

    async fn tie(&self, paths: &ProjectPaths, hostname: &str) -> Result<()> {
        let (client, query) = (&self.client, query(paths));
        let work = async {
            let history = edit_releases(client, &query, |it| tie(it, paths, hostname)).await?;
            tie_controllers(client, &history, paths, hostname).await?;

            // The locations change last, since a repeated command finds the project by them.
            let mut locations = read(client, &query, &paths.project).await?;
            for location in locations
                .values_mut()
                .filter(|it| it.node == paths.hostname && is_in_directories(paths, &it.path))
            {
                hostname.clone_into(&mut location.node);
            }
            // The namespace may have been deleted meanwhile.
            if !locations.is_empty() {
                write(client, &query, &paths.project, &locations).await?;
            }
            Ok(())
        };

        lock::await_free(client, &paths.project, &paths.namespace).await?;
        let done = lock::hold_if_free(client, &paths.project, &query, "drain", work).await?;
        done.with_context(|| format!("another command has the lock of {}", paths.project))
    }
}

/// Changes the controllers of the kept releases, so that no rollback returns to the old copy.
pub(crate) async fn edit_releases(
    client: &Client,
    query: &Query,
    edit: impl Fn(&mut Value),
) -> Result<History> {
    let mut history = History::read(client, query).await?;
    let mut releases = history.application.releases.clone();
    for release in releases.iter_mut().filter(|release| release.is_kept) {
        // No rollback reaches a release whose model was deleted.
        let Ok(mut services) = history.model(release.number).cloned() else { continue };
        for service in services.values_mut() {
            // A service's controller is the last of its objects.
            let Some(controller) = service.objects.last_mut() else { continue };
            edit(controller);
            if let Some(entry) = release.services.get_mut(&service.service) {
                entry.config_hash = service.summary().config_hash;
            }
        }
        history.set_model(release.number, services);
    }

    if !releases.is_empty() {
        history.application.releases = releases;
        history.save(client).await?;
    }
    Ok(history)
}

async fn tie_controllers(
    client: &Client,
    history: &History,
    paths: &ProjectPaths,
    hostname: &str,
) -> Result<()> {
    for mut object in Deployed::read(client, &history.query).await?.controllers {
        let old: Controller = view(&object);
        if mounts(&old, paths) && old.kind() != ControllerKind::Job {
            tie(&mut object, paths, hostname);
            if let Some(patch) = merge_patch(&old, &view::<Controller>(&object)) {
                client.patch(&old.resource().path(&old.key()), Patch::Merge, &patch).await?;
            }
        }
    }

    // A Job's template cannot change, and a scheduled run that waits for the old node would block
    // all later ones. Runs that have ended stay for their logs.
    for object in client.list(&Resource::JOBS, &Query::in_namespace(&paths.namespace)).await? {
        let job: Controller = view(&object);
        let is_service = job.label(PROJECT_LABEL) == Some(&paths.project);
        if mounts(&job, paths) && (is_service || !job.has_ended()) {
            delete(client, &Resource::JOBS, &object).await?;
            removal::await_absence(client, &Resource::JOBS, &Query::named(&job.key())).await?;
        }
    }

    for (name, service) in history.present() {
        if service.is_worker && paths.running_jobs.contains(&name) {
            service.check_confined_to(&paths.namespace)?;
            rollout::apply_object(client, service.controller()).await?;
        }
    }
    Ok(())
}

/// Ties a controller to another node, if it mounts one of the directories.
fn tie(controller: &mut Value, paths: &ProjectPaths, hostname: &str) {
    let typed: Controller = view(controller);
    if !mounts(&typed, paths) {
        return;
    }
    let prefix = if typed.kind() == ControllerKind::CronJob { "/spec/jobTemplate" } else { "" };
    let Some(field) = controller.pointer_mut(&format!("{prefix}{SELECTOR}")) else { return };

    let mut selector: NodeSelector = view(field);
    let rules = selector.node_selector_terms.iter_mut().flat_map(|it| &mut it.match_expressions);
    for rule in rules.filter(|rule| is_pin(rule, &paths.hostname)) {
        rule.values = vec![hostname.to_owned()];
    }
    *field = selector.to_json();
}

/// Returns the reason why a service could not follow the directories.
fn other_tie(controller: &Controller, paths: &ProjectPaths) -> Option<String> {
    let name = controller.workload();
    if let Some(path) =
        host_paths(controller).find(|it| is_data_path(it) && !is_in_directories(paths, it))
    {
        return Some(format!("{name} also mounts {}", path.display()));
    }

    let required = controller.pod().affinity.as_ref()?.node_affinity.as_ref()?.required.as_ref()?;
    let rules = required.node_selector_terms.iter().flat_map(|it| &it.match_expressions);
    // One pin is for the directories. A second comes from the service's own placement constraint.
    let is_placed = rules.filter(|rule| is_pin(rule, &paths.hostname)).count() > 1;
    (is_placed || controller.kind() == ControllerKind::DaemonSet)
        .then(|| format!("the `deploy` section of {name} keeps it here"))
}

/// Reports whether a controller is tied to the directories' node, and mounts a path in one of them.
fn mounts(controller: &Controller, paths: &ProjectPaths) -> bool {
    required_node(controller) == Some(&paths.hostname)
        && host_paths(controller).any(|it| is_in_directories(paths, it))
}

fn host_paths(controller: &Controller) -> impl Iterator<Item = &Path> {
    controller.pod().volumes.iter().filter_map(host_path).map(Path::new)
}

fn is_in_directories(paths: &ProjectPaths, path: &Path) -> bool {
    paths.directories.iter().any(|directory| path.starts_with(&directory.path))
}

fn query(paths: &ProjectPaths) -> Query {
    Query {
        labels: format!("{PROJECT_LABEL}={}", paths.project),
        ..Query::in_namespace(&paths.namespace)
    }
}

async fn projects_on_node(client: &Client, hostname: &str) -> Result<Vec<ProjectOnNode>> {
    let mut found = Vec::new();
    for namespace in objects::list::<Namespace>(client, &Query::default()).await? {
        for (key, text) in namespace.metadata.annotations.iter() {
            let Some(project) = key.strip_prefix(ANNOTATION_PREFIX) else { continue };
            // A damaged annotation must not hold up other projects. The pods of its own project
            // then count as tied to the node.
            let Ok(all) = serde_json::from_str::<Locations>(text) else {
                warn(format!(
                    "the annotation {key} of the namespace {} is damaged",
                    namespace.name()
                ));
                continue;
            };
            let locations = Vec::from_iter(all.into_values().filter(|it| it.node == hostname));
            if !locations.is_empty() {
                found.push(ProjectOnNode {
                    namespace: namespace.name().into(),
                    project: project.into(),
                    locations,
                });
            }
        }
    }
    Ok(found)
}
