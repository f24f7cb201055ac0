//! Decides what becomes of a node's volumes and pods. Only [`Survey::read`] does IO.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use isopod_kube_client::{Client, Key, Query};
use isopod_kube_operations::objects;
use isopod_kube_operations::relocation::{ScheduledRuns, admits, is_open, probe};
use isopod_kube_operations::status::{Members, Role};
use isopod_kube_replicas::Group;
use isopod_kube_types::core::{
    Node, NodeSelectorOperator, NodeSelectorRequirement, PersistentVolume, PersistentVolumeClaim,
    VolumePhase,
};
use isopod_kube_types::lean::Pod;
use isopod_kube_types::storage::StorageClass;
use isopod_kube_types::{Meta, Time};
use isopod_kube_volumes::provisioned::DATA;

use super::record::Volume;
use super::{Error, ProjectPaths, Result};

/// The annotation of a volume of the local provisioner that names its node.
pub const VOLUME_NODE: &str = "local.path.provisioner/selected-node";
/// The label by which pods and volumes are tied to a node.
pub const HOSTNAME_LABEL: &str = "kubernetes.io/hostname";
/// The annotation of a node whose isopod can read a transfer with paths.
const TAKES_PATHS: &str = "isopod.io/takes-data-paths";

/// The objects that a plan depends on.
#[derive(Default)]
pub struct Survey {
    /// The servers.
    pub members: Members,
    /// The nodes.
    pub nodes: Vec<Node>,
    volumes: Vec<PersistentVolume>,
    claims: Vec<PersistentVolumeClaim>,
    classes: Vec<StorageClass>,
    replica_groups: Vec<Group>,
    runs: ScheduledRuns,
    /// The pods of all nodes.
    pub pods: Vec<Pod>,
    paths: Vec<ProjectPaths>,
}

/// Everything that a node holds.
pub struct Inventory {
    /// The volumes that can move.
    pub volumes: Vec<Volume>,
    /// The directories of projects that can move.
    pub paths: Vec<ProjectPaths>,
    /// The names of its other volumes, which are released, or not the local provisioner's.
    pub fixed_volumes: Vec<String>,
    /// The pods that get a successor on another node.
    pub pods: Vec<Pod>,
    /// The runs of schedules that are under way.
    pub runs: Vec<Pod>,
    /// The other pods, each with the reason. Those of DaemonSets and static ones belong to the node.
    pub stuck_pods: Vec<(Pod, &'static str)>,
}

/// Reports whether a rule ties a pod to one node.
pub fn is_pin(rule: &NodeSelectorRequirement, hostname: &str) -> bool {
    rule.key == HOSTNAME_LABEL
        && rule.operator == Some(NodeSelectorOperator::In)
        && rule.values == [hostname]
}

/// Reports whether a pod has not ended, and mounts one of the volumes.
pub fn uses(pod: &Pod, volumes: &[Volume]) -> bool {
    let mut claims = pod.claims().map(|claim| Key::new(pod.namespace(), &claim.name));
    !pod.is_terminal() && claims.any(|claim| volumes.iter().any(|it| it.claim() == claim))
}

impl Inventory {
    /// Reports whether anything is to be copied.
    pub fn has_data(&self) -> bool {
        !self.volumes.is_empty() || !self.paths.is_empty()
    }

    /// Reports whether a pod has not ended, and mounts data that moves.
    pub fn is_used_by(&self, pod: &Pod) -> bool {
        uses(pod, &self.volumes) || self.paths.iter().any(|it| it.is_used_by(pod))
    }
}

impl Survey {
    /// Reads it.
    pub async fn read(client: &Client) -> Result<Self> {
        let all = Query::default();
        let members = Members::fetch(client).await?;
        if !members.has_quorum {
            let advice = "start the other servers, or see `isopod cluster recover --help`";
            return Err(Error::Refused(format!("the store has no quorum; {advice}")));
        }

        let replica_groups = match Group::list(client).await {
            // Their volumes then count as tied to their node, and the plan says so.
            Err(isopod_kube_replicas::Error::Api(error)) if error.code() == 403 => Vec::new(),
            Err(isopod_kube_replicas::Error::Api(error)) => return Err(error.into()),
            listed => listed.map_err(|error| Error::Refused(error.to_string()))?,
        };
        Ok(Self {
            members,
            replica_groups,
            paths: Vec::new(),
            nodes: objects::list(client, &all).await?,
            volumes: objects::list(client, &all).await?,
            claims: objects::list(client, &all).await?,
            classes: objects::list(client, &all).await?,
            pods: objects::list(client, &all).await?,
            // After the pods, so that the Job of each is known.
            runs: ScheduledRuns::read(client).await?,
        })
    }

    /// Adds directories of the source to its inventory. They then no longer tie their pods to it.
    pub fn carry(&mut self, paths: ProjectPaths) {
        for pod in self.pods.iter_mut().filter(|pod| paths.is_used_by(pod)) {
            let required = pod
                .spec
                .affinity
                .as_mut()
                .and_then(|it| it.node_affinity.as_mut()?.required.as_mut());
            let terms = required.into_iter().flat_map(|it| &mut it.node_selector_terms);
            for rule in terms.flat_map(|term| &mut term.match_expressions) {
                if is_pin(rule, &paths.hostname) {
                    rule.operator = Some(NodeSelectorOperator::Exists);
                    rule.values.clear();
                }
            }
        }
        self.paths.push(paths);
    }

    /// Returns a node.
    pub fn node(&self, name: &str) -> Option<&Node> {
        self.nodes.iter().find(|node| node.name() == name)
    }

    /// Returns the time at which a volume's claim was created. Its object may be younger.
    pub fn claim_created(&self, volume: &Volume) -> Time {
        let claim = self.claims.iter().find(|claim| claim.key() == volume.claim());
        claim.map_or(volume.object.created(), Meta::created)
    }

    /// Reports whether a machine is a server that answers.
    pub fn is_running_server(&self, name: &str) -> bool {
        let mut servers = self.members.servers.iter();
        servers.any(|it| it.name == name && it.healthy && it.role != Role::Witness)
    }

    /// Returns the volumes and pods of a node, which may have been deleted.
    pub fn inventory(&self, source: &str) -> Inventory {
        let (movable, fixed): (Vec<_>, Vec<_>) = self
            .volumes
            .iter()
            .filter(|it| self.is_only_on(it, source))
            .partition(|it| can_move(it));
        let volumes = Vec::from_iter(movable.into_iter().map(|it| self.describe(it)));
        let fixed = Vec::from_iter(fixed.into_iter().map(|it| self.describe(it)));

        let mut pods = Vec::new();
        let mut runs = Vec::new();
        let mut stuck_pods = Vec::new();
        for pod in self.pods.iter().filter(|it| it.spec.node_name == source && it.is_active()) {
            let owner = pod.controller().map(|owner| owner.kind.as_str());
            let mut others = self.nodes.iter().filter(|node| node.name() != source);
            let reason = match owner {
                Some("DaemonSet" | "Node") if !uses(pod, &volumes) => continue,
                Some("DaemonSet" | "Node") => "it belongs to this node, and mounts a volume",
                _ if self.runs.includes(pod) => {
                    runs.push(pod.clone());
                    continue;
                }
                None if pod.label(probe::LABEL).is_some() => continue,
                None => "no controller would replace it",
                _ if uses(pod, &fixed) => "it mounts a volume that stays",
                _ if !others.any(|node| admits(node, pod)) => "no other node can take it",
                _ => {
                    pods.push(pod.clone());
                    continue;
                }
            };
            stuck_pods.push((pod.clone(), reason));
        }

        let fixed_volumes = fixed.iter().map(|it| it.object.name().to_owned()).collect();
        Inventory { volumes, paths: self.paths.clone(), fixed_volumes, pods, runs, stuck_pods }
    }

    /// Returns the server for an inventory's volumes: the `wanted` one, or else the one that has
    /// most volumes of the same namespaces, and otherwise the fewest.
    pub fn target(
        &self,
        source: &str,
        inventory: &Inventory,
        wanted: Option<&str>,
    ) -> Result<String> {
        let is_candidate = |node: &&Node| {
            node.name() != source
                && wanted.is_none_or(|name| name == node.name())
                && is_open(node)
                && self.is_running_server(node.name())
        };
        let mut candidates = Vec::from_iter(self.nodes.iter().filter(is_candidate));
        if candidates.is_empty() {
            // Without data the target only drives the transfer, for which it needs no node.
            let mut servers = self.members.servers.iter().map(|server| server.name.as_str());
            let driver = servers.find(|name| {
                *name != source && self.is_running_server(name) && self.node(name).is_none()
            });
            if let Some(driver) = driver.filter(|_| wanted.is_none() && !inventory.has_data()) {
                return Ok(driver.to_owned());
            }
            return Err(Error::Refused(match wanted {
                Some(name) => format!("{name} is not another server that is ready for pods"),
                None => "no other server is ready for pods".into(),
            }));
        }

        // Any server may have to finish the transfer.
        let is_old =
            |it: &&Node| self.is_running_server(it.name()) && it.annotation(TAKES_PATHS).is_none();
        if let Some(old) = self.nodes.iter().find(is_old).filter(|_| !inventory.paths.is_empty()) {
            return Err(Error::Refused(format!(
                "{} is too old to move a project's directories: run `isopod cluster upgrade`",
                old.name()
            )));
        }

        for pod in inventory.pods.iter().filter(|pod| inventory.is_used_by(pod)) {
            let names = Vec::from_iter(candidates.iter().map(|node| node.name())).join(" or ");
            candidates.retain(|node| admits(node, pod));
            // A standby that is no candidate must not keep the node's other volumes from moving.
            if let Some(standby) = self.standby_of(pod)
                && candidates.iter().any(|node| node.name() == standby)
            {
                candidates.retain(|node| node.name() == standby);
            }
            if candidates.is_empty() {
                let pod = pod.key();
                return Err(Error::Refused(format!(
                    "the volumes move to one server, and the pod {pod} may not run on {names}"
                )));
            }
        }

        let namespaces =
            BTreeSet::from_iter(inventory.volumes.iter().map(|it| it.claim().namespace));
        let rank = |node: &&Node| {
            let own =
                self.volumes.iter().filter(|it| it.annotation(VOLUME_NODE) == Some(node.name()));
            let claims = own.clone().filter_map(|volume| volume.spec.claim_ref.as_ref());
            (Reverse(claims.filter(|it| namespaces.contains(&it.namespace)).count()), own.count())
        };
        Ok(candidates.into_iter().min_by_key(rank).map_or("", Meta::name).to_owned())
    }

    /// Returns the node with the other copy of a pod's replicated volumes. It is the only one to
    /// which the pod can move.
    pub fn standby_of(&self, pod: &Pod) -> Option<&str> {
        let is_mounted = |volume: &&PersistentVolume| {
            let Some(owner) = &volume.spec.claim_ref else { return false };
            owner.namespace == pod.namespace()
                && pod.claims().any(|claim| *claim.name == *owner.name)
        };
        let mounted = Vec::from_iter(self.volumes.iter().filter(is_mounted));

        let mut led_here =
            self.replica_groups.iter().filter(|it| it.primary() == pod.spec.node_name);
        let group = led_here.find(|group| mounted.iter().any(|it| group.has_volume(it.name())))?;
        Some(group.standby())
    }

    fn is_only_on(&self, volume: &PersistentVolume, source: &str) -> bool {
        if let Some(node) = volume.annotation(VOLUME_NODE) {
            return node == source;
        }
        // A current standby takes over by itself when the pods are evicted.
        if let Some(group) = self.replica_groups.iter().find(|it| it.has_volume(volume.name())) {
            let can_switch = group.copies() == 2 && self.node(group.standby()).is_some_and(is_open);
            return group.primary() == source && !can_switch;
        }
        let required = volume.spec.node_affinity.as_ref().and_then(|it| it.required.as_ref());
        let Some(selector) = required else { return false };
        let nodes = self.nodes.iter().filter(|node| selector.matches(&node.metadata));
        nodes.map(Meta::name).eq([source])
    }

    fn describe(&self, volume: &PersistentVolume) -> Volume {
        let class = self.classes.iter().find(|it| it.name() == volume.spec.storage_class_name);
        let is_sized = class.is_some_and(|it| it.parameters.get_str("enforceSize") == Some("true"));
        let size = volume.spec.capacity.get("storage").filter(|_| is_sized);
        Volume {
            object: volume.clone(),
            size_bytes: size.and_then(|size| u64::try_from(size.units()).ok()),
            backup: None,
            backup_bytes: 0,
            directory: None,
        }
    }
}

/// Reports whether a volume is bound, and lies where the local provisioner puts it.
fn can_move(volume: &PersistentVolume) -> bool {
    let place = format!("/{}/{DATA}", volume.name());
    volume.annotation(VOLUME_NODE).is_some()
        && volume.status.phase == Some(VolumePhase::Bound)
        && !volume.is_terminating()
        && volume.spec.local.as_ref().is_some_and(|local| local.path.ends_with(&place))
}

#[cfg(test)]
mod tests {
    use isopod_kube_types::Json;
    use serde_json::{Value, json};

    use super::*;
    use isopod_kube_operations::status::Server;

    fn volume(name: &str, node: &str, namespace: &str, path: &str) -> PersistentVolume {
        let object = json!({"metadata": {"name": name, "annotations": {VOLUME_NODE: node}},
            "spec": {"local": {"path": path}, "claimRef": {"namespace": namespace, "name": name}},
            "status": {"phase": "Bound"}});
        PersistentVolume::from_json(&object).unwrap()
    }

    fn pod(name: &str, owner: &str, claim: &str, selector: Value) -> Pod {
        let owners = json!([{"kind": owner, "uid": name, "controller": !owner.is_empty()}]);
        let volumes = json!([{"name": "v", "persistentVolumeClaim": {"claimName": claim}}]);
        let object = json!({"metadata": {"namespace": "shop", "name": name, "ownerReferences": owners},
            "spec": {"nodeName": "a", "nodeSelector": selector, "volumes": volumes}});
        Pod::from_json(&object).unwrap()
    }

    /// Returns the servers `a` to `c` and the agent `d`. `a` has the volume `db`.
    fn survey(pods: Vec<Pod>, more: Vec<PersistentVolume>) -> Survey {
        let node = |name: &str| {
            let object = json!({"metadata": {"name": name, "labels": {"host": name}},
                "status": {"conditions": [{"type": "Ready", "status": "True"}]}});
            Node::from_json(&object).unwrap()
        };
        let server = |name: &str| Server {
            name: name.into(),
            role: Role::Follower,
            address: String::new(),
            version: String::new(),
            healthy: true,
        };
        Survey {
            members: Members { servers: ["a", "b", "c"].map(server).into(), has_quorum: true },
            nodes: ["a", "b", "c", "d"].map(node).into(),
            volumes: [vec![volume("db", "a", "shop", "/s/db/mount/data")], more].concat(),
            claims: Vec::new(),
            classes: Vec::new(),
            replica_groups: Vec::new(),
            paths: Vec::new(),
            runs: ScheduledRuns(["invoices".into()].into()),
            pods,
        }
    }

    #[test]
    fn every_pod_and_volume_either_moves_or_is_named() {
        let pods = vec![
            pod("db", "ReplicaSet", "db", json!({})),
            pod("logs", "DaemonSet", "other", json!({})),
            pod("writer", "DaemonSet", "db", json!({})),
            pod("invoices", "Job", "db", json!({})),
            pod("worker", "Job", "other", json!({})),
            pod("bare", "", "other", json!({})),
            pod("pinned", "ReplicaSet", "other", json!({"host": "a"})),
            pod("tied", "StatefulSet", "odd", json!({})),
        ];
        let inventory = survey(pods, vec![volume("odd", "a", "shop", "/mnt/odd")]).inventory("a");

        assert!(inventory.volumes.iter().map(Volume::backup_path).eq(["claim/shop/db"]));
        assert_eq!(inventory.fixed_volumes, ["odd"]);
        assert!(inventory.pods.iter().map(Meta::name).eq(["db", "worker"]));
        assert!(inventory.runs.iter().map(Meta::name).eq(["invoices"]));
        let stuck = Vec::from_iter(inventory.stuck_pods.iter().map(|(pod, _)| pod.name()));
        assert_eq!(stuck, ["writer", "bare", "pinned", "tied"]);
    }

    #[test]
    fn the_target_is_a_server_that_the_pods_admit() {
        let other = |node, namespace| vec![volume("x", node, namespace, "/s/x/mount/data")];
        for (selector, more, wanted, expected) in [
            (json!({}), vec![], None, "b"),
            (json!({}), other("b", "blog"), None, "c"),
            (json!({}), other("c", "shop"), None, "c"),
            (json!({}), vec![], Some("c"), "c"),
            (json!({"host": "c"}), vec![], None, "c"),
            (json!({"host": "d"}), vec![], None, "may not run on b or c"),
            (json!({}), vec![], Some("d"), "is not another server"),
            (json!({}), vec![], Some("a"), "is not another server"),
        ] {
            let survey = survey(vec![pod("db", "ReplicaSet", "db", selector)], more);
            match survey.target("a", &survey.inventory("a"), wanted) {
                Ok(target) => assert_eq!(target, expected),
                Err(error) => {
                    assert!(expected.len() > 1 && error.to_string().contains(expected), "{error}");
                }
            }
        }
    }
}
