//! The Node authorizer: a kubelet reaches its own objects, and those that its pods refer to.
//!
//! The rules and messages follow Kubernetes' `plugin/pkg/auth/authorizer/node`.

use serde_json::Value;

use crate::rbac::allows;
use crate::views::{NodeBound, PersistentVolume, Pod, Reference, Volume, in_tree_secrets};
use crate::{Attributes, Cluster, Decision};

type Verdict = Result<(), Refusal>;

/// An action that the node may not take. The reason is empty if no rule concerns the action.
#[derive(Default)]
struct Refusal {
    reason: String,
}

const LEASE_NAMESPACE: &str = "kube-node-lease";
const MIRROR_ANNOTATION: &str = "kubernetes.io/config.mirror";

/// The permissions of one node.
pub struct NodeAuthorizer<'a> {
    cluster: &'a dyn Cluster,
    node: &'a str,
}

impl<'a> NodeAuthorizer<'a> {
    /// Returns the view of the node that [`crate::User::node`] names.
    pub fn new(cluster: &'a dyn Cluster, node: &'a str) -> Self {
        Self { cluster, node }
    }

    /// Decides whether the node may take an action.
    pub fn authorize(&self, action: &Attributes<'_>) -> Decision {
        match self.check(action) {
            Ok(()) => Decision { allowed: true, reason: String::new() },
            Err(Refusal { reason }) => Decision { allowed: false, reason },
        }
    }

    fn check(&self, action: &Attributes<'_>) -> Verdict {
        require(!self.node.is_empty(), "unknown node for user \"system:node:\"")?;

        let Attributes { verb, subresource, .. } = *action;
        match (action.group, action.resource) {
            ("", "secrets" | "configmaps") => {
                require(
                    matches!(verb, "get" | "list" | "watch"),
                    "can only read resources of this type",
                )?;
                require(subresource.is_empty(), "cannot read subresource")?;
                require(
                    !action.namespace.is_empty(),
                    "can only read namespaced object of this type",
                )?;
                self.related(action)
            }
            ("", "persistentvolumeclaims") if subresource == "status" => {
                require(matches!(verb, "update" | "patch"), "can only get/update/patch this type")?;
                self.related(action)
            }
            ("", "persistentvolumeclaims" | "persistentvolumes")
            | ("resource.k8s.io", "resourceclaims")
            | ("storage.k8s.io", "volumeattachments") => {
                require(verb == "get", "can only get individual resources of this type")?;
                require(subresource.is_empty(), "cannot get subresource")?;
                self.related(action)
            }
            ("", "serviceaccounts") if verb == "get" && subresource.is_empty() => {
                self.related(action)
            }
            ("", "serviceaccounts") => {
                let is_creation = verb == "create" && !action.name.is_empty();
                require(is_creation, "can only create tokens for individual service accounts")?;
                require(
                    subresource == "token",
                    "can only create token subresource of serviceaccount",
                )?;
                self.related(action)
            }
            ("coordination.k8s.io", "leases") => {
                let reason =
                    format!("can only access leases in the {LEASE_NAMESPACE:?} system namespace");
                require(action.namespace == LEASE_NAMESPACE, &reason)?;
                self.own_object(action, "node lease")
            }
            ("storage.k8s.io", "csinodes") => self.own_object(action, "CSINode"),
            ("certificates.k8s.io", "podcertificaterequests") => self.certificate_request(action),
            ("resource.k8s.io", "resourceslices") => self.resource_slice(action),
            ("", "nodes") => self.node_object(action),
            ("", "pods") => self.pod(action),
            _ => require(crate::defaults::node_rules().any(|rule| allows(rule, action)), ""),
        }
    }

    /// A create has no name yet, so NodeRestriction checks it.
    fn own_object(&self, action: &Attributes<'_>, kind: &str) -> Verdict {
        let is_single = matches!(action.verb, "get" | "create" | "update" | "patch" | "delete");
        require(
            is_single && action.subresource.is_empty(),
            &format!("can only get, create, update, patch, or delete a {kind}"),
        )?;
        require(
            action.verb == "create" || action.name == self.node,
            &format!("can only access {kind} with the same name as the requesting node"),
        )
    }

    fn resource_slice(&self, action: &Attributes<'_>) -> Verdict {
        require(action.subresource.is_empty(), "cannot authorize ResourceSlice subresources")?;
        match action.verb {
            "create" => Ok(()),
            "get" | "update" | "patch" | "delete" => self.related(action),
            verb => require(
                matches!(verb, "list" | "watch" | "deletecollection")
                    && action.selected_node == self.node,
                "can only list/watch/deletecollection resourceslices with nodeName field selector",
            ),
        }
    }

    /// NodeRestriction confines a new request to the node's own pods.
    fn certificate_request(&self, action: &Attributes<'_>) -> Verdict {
        require(
            action.subresource.is_empty(),
            "nodes may not access the status subresource of PodCertificateRequests",
        )?;
        match action.verb {
            "create" => Ok(()),
            "get" => self.related(action),
            "list" | "watch" => require(
                action.selected_node == self.node,
                "can only list/watch podcertificaterequests with nodeName field selector",
            ),
            verb => refuse(&format!("nodes may not {verb} podcertificaterequests")),
        }
    }

    /// NodeRestriction confines the writes to the node's own object.
    fn node_object(&self, action: &Attributes<'_>) -> Verdict {
        let node = self.node;
        match (action.verb, action.subresource, action.name) {
            ("create", "", _) | ("update" | "patch", "" | "status", _) => Ok(()),
            ("get" | "list" | "watch", "", "") => {
                refuse(&format!("node '{node}' cannot read all nodes, only its own Node object"))
            }
            ("get" | "list" | "watch", "", name) => require(
                name == node,
                &format!("node '{node}' cannot read '{name}', only its own Node object"),
            ),
            _ => Err(Refusal::default()),
        }
    }

    /// NodeRestriction confines the writes to the node's own pods.
    fn pod(&self, action: &Attributes<'_>) -> Verdict {
        match (action.verb, action.subresource) {
            ("create" | "delete", "") | ("update" | "patch", "status") | ("create", "eviction") => {
                Ok(())
            }
            ("list" | "watch", "") if action.selected_node == self.node => Ok(()),
            ("list" | "watch", "") if action.name.is_empty() => {
                refuse("can only list/watch pods with spec.nodeName field selector")
            }
            ("get" | "list" | "watch", "") => self.related(action),
            _ => Err(Refusal::default()),
        }
    }

    /// Allows an object that is bound to the node, or that one of its pods needs.
    fn related(&self, action: &Attributes<'_>) -> Verdict {
        let Attributes { resource, namespace, name, .. } = *action;
        require(!name.is_empty(), "No Object name found")?;
        let is_on_node = |kind| {
            self.cluster
                .get(kind, namespace, name)
                .is_some_and(|object| NodeBound(&object).spec().node_name() == Some(self.node))
        };

        let is_related = match resource {
            "pods" => is_on_node("Pod"),
            "podcertificaterequests" => is_on_node("PodCertificateRequest"),
            "resourceslices" => is_on_node("ResourceSlice"),
            "volumeattachments" => is_on_node("VolumeAttachment"),
            "persistentvolumes" => self
                .cluster
                .get("PersistentVolume", "", name)
                .is_some_and(|volume| self.mounts(PersistentVolume(&volume))),
            "secrets" => {
                self.pod_refers_to(resource, namespace, name)
                    || self.volume_needs_secret(namespace, name)
            }
            _ => self.pod_refers_to(resource, namespace, name),
        };

        require(
            is_related,
            &format!("no relationship found between node '{}' and this object", self.node),
        )
    }

    /// Returns whether a pod on the node refers to an object.
    fn pod_refers_to(&self, resource: &str, namespace: &str, name: &str) -> bool {
        // An empty namespace would select the pods of all.
        if namespace.is_empty() {
            return false;
        }

        // A node creates its mirror pods itself, so they grant nothing.
        let is_mirror =
            |pod: &Value| Pod(pod).metadata().annotations().get(MIRROR_ANNOTATION).is_some();
        let pods = self.cluster.pods_on(self.node, namespace);
        let mut references =
            pods.iter().filter(|pod| !is_mirror(pod)).flat_map(|pod| pod_references(pod));
        references.any(|(kind, own)| kind == resource && own == name)
    }

    /// Returns whether a pod on the node mounts the claim that a volume is bound to.
    fn mounts(&self, volume: PersistentVolume<'_>) -> bool {
        let claim = volume.spec().claim();
        let namespace = claim.namespace().unwrap_or_default();
        self.pod_refers_to("persistentvolumeclaims", namespace, claim.name().unwrap_or_default())
    }

    /// Returns whether the node hands a secret to the driver of a volume that it mounts.
    fn volume_needs_secret(&self, namespace: &str, name: &str) -> bool {
        self.cluster.list("PersistentVolume", "").iter().any(|stored| {
            let volume = PersistentVolume(stored);
            let spec = volume.spec();
            let csi = spec.csi();
            let csi_secrets =
                [csi.node_publish_secret(), csi.node_stage_secret(), csi.node_expand_secret()];

            // A reference without a namespace means that of the claim.
            let is_the_secret = |secret: Reference<'_>| {
                secret.name() == Some(name)
                    && secret.namespace().or(spec.claim().namespace()) == Some(namespace)
            };
            in_tree_secrets(spec.0).chain(csi_secrets).any(is_the_secret) && self.mounts(volume)
        })
    }
}

fn require(condition: bool, reason: &str) -> Verdict {
    if condition { Ok(()) } else { refuse(reason) }
}

fn refuse(reason: &str) -> Verdict {
    Err(Refusal { reason: reason.to_owned() })
}

/// Returns the resource and the name of each object in its namespace that a pod refers to.
pub fn pod_references(pod: &Value) -> Vec<(&'static str, String)> {
    let pod = Pod(pod);
    let spec = pod.spec();
    let mut references = References::default();

    references.add("serviceaccounts", spec.service_account_name());
    for secret in spec.image_pull_secrets().iter() {
        references.add("secrets", secret.name());
    }

    let lists = [spec.init_containers(), spec.containers(), spec.ephemeral_containers()];
    for container in lists.into_iter().flat_map(|list| list.iter()) {
        for source in container.env_from().iter() {
            references.add("secrets", source.secret().name());
            references.add("configmaps", source.config_map().name());
        }
        for variable in container.env().iter() {
            references.add("secrets", variable.source().secret().name());
            references.add("configmaps", variable.source().config_map().name());
        }
    }

    for volume in spec.volumes().iter() {
        references.add_volume(pod, volume);
    }

    // The status names the claims that were made from templates.
    for claim in spec.resource_claims().iter().chain(pod.status().resource_claims().iter()) {
        references.add("resourceclaims", claim.claim_name());
    }
    references.add("resourceclaims", pod.status().extended_claim().claim_name());
    references.0
}

/// Objects by resource and name.
#[derive(Default)]
struct References(Vec<(&'static str, String)>);

impl References {
    fn add(&mut self, resource: &'static str, name: Option<&str>) {
        self.0.extend(name.map(|name| (resource, name.to_owned())));
    }

    fn add_volume(&mut self, pod: Pod<'_>, volume: Volume<'_>) {
        self.add("configmaps", volume.config_map().name());
        for source in volume.projected().sources().iter() {
            self.add("secrets", source.secret().name());
            self.add("configmaps", source.config_map().name());
        }

        self.add("secrets", volume.secret().secret_name());
        self.add("secrets", volume.azure_file().secret_name());
        self.add("secrets", volume.csi().node_publish_secret().name());
        for secret in in_tree_secrets(volume.0) {
            self.add("secrets", secret.name());
        }

        self.add("persistentvolumeclaims", volume.claim().claim_name());
        if volume.ephemeral().is_some() {
            let claim = format!("{}-{}", pod.metadata().name(), volume.name());
            self.add("persistentvolumeclaims", Some(&claim));
        }
    }
}
