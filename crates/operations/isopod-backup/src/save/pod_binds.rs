//! The bind mounts of the cluster's applications. A node learns of them from its pods, from the
//! records of relative data paths, and from a server, which alone may read the controllers.

use std::path::{Path, PathBuf};

use anyhow::Result;
use isopod_app_cluster::backups;
use isopod_kube_client::{Object, Query, Resource};
use isopod_kube_workload::WORKLOAD_LABEL;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::inventory::{Inventory, may_hold_data};
use super::projects::BindUser;
use crate::cluster::{Cluster, Node, PROJECT_LABEL, Pod};
use crate::engine::resolved;
use crate::manifest::PodBind;
use crate::restore::application::workloads::{self, CONTROLLERS, Storage};

/// A writable bind mount in a controller's template.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct DeclaredBind {
    pub(super) bind: PodBind,
    /// The host name of the node that it is tied to, if any.
    pub(super) hostname: Option<String>,
    /// Whether a pod of the controller is scheduled to a node.
    pub(super) has_pod: bool,
}

/// Asks a server for the bind mounts of all applications.
pub(super) fn declared(cluster: &Cluster) -> Result<Vec<DeclaredBind>> {
    let of_projects = Query { labels: PROJECT_LABEL.to_owned(), ..Query::default() };
    let pods: Vec<Value> = cluster.list(&Resource::PODS, &of_projects)?;
    let mut controllers: Vec<Value> = Vec::new();
    for resource in &CONTROLLERS {
        controllers.extend(cluster.list(resource, &of_projects)?);
    }

    let mut all = Vec::new();
    for controller in &controllers {
        let is_own = |pod: &Value| {
            pod.namespace() == controller.namespace()
                && pod.label(WORKLOAD_LABEL) == controller.label(WORKLOAD_LABEL)
        };
        let has_pod = pods.iter().any(|pod| is_own(pod) && pod.pointer("/spec/nodeName").is_some());

        let mounts = workloads::mounts([controller].into_iter())?;
        for mount in mounts.into_iter().filter(|it| it.holds_data()) {
            let Storage::Host(source) = mount.storage else { continue };
            let project = controller.label(PROJECT_LABEL).unwrap_or_default().to_owned();
            let bind = PodBind {
                namespace: controller.namespace().to_owned(),
                project,
                source,
                is_writable: true,
            };
            all.push(DeclaredBind { bind, hostname: mount.hostname, has_pod });
        }
    }
    Ok(all)
}

impl Inventory {
    /// Saves the relative data paths that applications have on this node, even those that are down.
    pub(super) fn add_data_locations(&mut self, cluster: &Cluster, node: &Node) -> Result<()> {
        let all = self.data_locations(cluster, node)?;
        let locations = Vec::from_iter(all.iter().map(|bind| bind.source.as_path()));
        for bind in all.iter().filter(|bind| may_hold_data(&bind.source)) {
            if let Some(real) = real_path_in_project(&bind.source, &locations) {
                self.add_path(real, Some(&bind.project));
            }
            self.add_pod_bind(bind.clone());
        }
        Ok(())
    }

    /// Returns the relative data paths that applications have on a node.
    pub(super) fn data_locations(
        &mut self,
        cluster: &Cluster,
        node: &Node,
    ) -> Result<Vec<PodBind>> {
        let mut namespaces: Vec<Value> = cluster.list(&Resource::NAMESPACES, &Query::default())?;
        namespaces.retain(|it| self.covers(it.name()));

        let mut all = Vec::new();
        for object in &namespaces {
            let locations =
                backups::data_locations(object, node.hostname()).unwrap_or_else(|error| {
                    self.add_gap(&format!("namespace/{}", object.name()), format!("{error:#}"));
                    Default::default()
                });
            all.extend(locations.into_iter().map(|(source, project)| PodBind {
                namespace: object.name().to_owned(),
                project,
                source,
                is_writable: true,
            }));
        }
        Ok(all)
    }

    /// Adds those of [`Inventory::declared_binds`] that may be on this node, and that no pod shows.
    pub(super) fn add_idle_binds(&mut self, node: &Node) {
        for DeclaredBind { bind, hostname, has_pod } in self.declared_binds.clone() {
            let may_be_here = hostname.is_none_or(|it| it == node.hostname());
            if !has_pod && may_be_here && self.covers(&bind.namespace) {
                self.add_pod_bind(bind);
            }
        }
    }

    /// Adds the paths that a pod of this node mounts.
    pub(super) fn add_host_paths(&mut self, pod: &Pod) {
        let namespace = &pod.metadata.namespace;
        let name = format!("pod {namespace}/{}", pod.metadata.name);
        for path in pod.spec.written_host_paths() {
            let user = BindUser { writer: Some(&name), project: pod.project(), directory: None };
            self.add_bind(path, user);
        }

        let Some(project) = pod.project() else { return };
        for host_path in pod.spec.volumes.iter().flat_map(|it| &it.host_path) {
            let source = host_path.path.clone();
            let is_writable = pod.spec.written_host_paths().any(|path| path == source);
            self.add_pod_bind(PodBind {
                namespace: namespace.clone(),
                project: project.to_owned(),
                source,
                is_writable,
            });
        }
    }

    fn add_pod_bind(&mut self, bind: PodBind) {
        let real = resolved(&bind.source);
        if may_hold_data(&real) {
            if bind.is_writable {
                // The application may have no pod, so messages name the project as the writer.
                let project = Some(bind.project.as_str());
                self.add_bind(&bind.source, BindUser { writer: project, project, directory: None });
                self.pod_binds.insert(real);
            } else {
                // A path that a project only reads is not part of its data.
                self.add_bind(&bind.source, BindUser::default());
            }
            self.manifest.pod_binds.insert(bind);
        }
    }
}

/// Returns the real path of one of the data `locations`, unless a symbolic link leads it away from
/// its project. Such a location is saved only with `--path`.
///
/// Take `/srv/shop/data` and `/srv/shop/data/logs`. A container that mounts the first can replace
/// `logs` with a link to `/etc`, which a backup would then save and a restore replace. It cannot
/// change the directory above the outermost location, `/srv/shop`, so the path must stay in that.
fn real_path_in_project(location: &Path, locations: &[&Path]) -> Option<PathBuf> {
    let outermost = location.ancestors().filter(|it| locations.contains(it)).last()?;
    let boundary = resolved(outermost.parent()?);

    let real = resolved(location);
    real.starts_with(boundary).then_some(real)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn a_link_does_not_lead_a_data_path_out_of_its_project() -> Result<()> {
        let directory = tempfile::tempdir()?;
        let root = directory.path().canonicalize()?;
        for name in ["shop/data/plain", "shop/other", "outside/inner"] {
            std::fs::create_dir_all(root.join(name))?;
        }
        symlink("../other", root.join("shop/data/near"))?;
        symlink("../../outside", root.join("shop/data/far"))?;

        let data = root.join("shop/data");
        for (name, expected) in [
            ("plain", Some("shop/data/plain")),
            ("near", Some("shop/other")),
            ("far", None),
            ("far/inner", None),
        ] {
            let location = data.join(name);
            let real = real_path_in_project(&location, &[&location, &data]);
            assert_eq!(real, expected.map(|it| root.join(it)), "{name}");
        }
        Ok(())
    }
}
