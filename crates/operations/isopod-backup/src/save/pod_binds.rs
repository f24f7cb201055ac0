//! The bind mounts of the cluster's applications. A node learns of them from its pods, from the
//! records of relative data paths, and from a server, which alone may read the controllers.

use anyhow::Result;
use isopod_app_cluster::backups;
use isopod_kube_client::{Object, Query, Resource};
use isopod_kube_workload::WORKLOAD_LABEL;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::inventory::{Inventory, holds_data};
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

        for mount in
            workloads::mounts([controller].into_iter())?.into_iter().filter(|it| it.holds_data())
        {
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
        for bind in all.iter().filter(|bind| holds_data(&bind.source)) {
            // A container can make a nested one a link. One that leads away needs `--path`.
            let outer =
                all.iter().map(|it| &it.source).filter(|it| bind.source.starts_with(it)).min();
            let real = resolved(&bind.source);
            if outer.and_then(|it| it.parent()).is_some_and(|it| real.starts_with(resolved(it))) {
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
            if !has_pod
                && hostname.is_none_or(|it| it == node.hostname())
                && self.covers(&bind.namespace)
            {
                self.add_pod_bind(bind);
            }
        }
    }

    /// Adds the paths that a pod of this node mounts.
    pub(super) fn add_host_paths(&mut self, pod: &Pod) {
        let namespace = &pod.metadata.namespace;
        let name = format!("pod {namespace}/{}", pod.metadata.name);
        for path in pod.spec.written_host_paths() {
            self.add_bind(path, Some(&name), pod.project(), None);
        }

        let Some(project) = pod.project() else { return };
        for source in pod.spec.volumes.iter().flat_map(|it| &it.host_path).map(|it| it.path.clone())
        {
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
        if holds_data(&real) {
            let writer = bind.is_writable.then_some(bind.project.as_str());
            self.add_bind(&bind.source, writer, writer, None);
            self.pod_binds.extend(bind.is_writable.then_some(real));
            self.manifest.pod_binds.insert(bind);
        }
    }
}
