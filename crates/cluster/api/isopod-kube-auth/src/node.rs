//! The Node authorizer: a kubelet reaches its own objects, and those that its pods refer to.

use serde_json::Value;

use crate::rbac::allows;
use crate::{Attributes, Cluster, Decision, items, text};

type Verdict = Result<(), Refusal>;

/// An action that the node may not take. The reason is empty if no rule concerns the action.
#[derive(Default)]
struct Refusal {
    reason: String,
}

const LEASE_NAMESPACE: &str = "kube-node-lease";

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
            ("resource.k8s.io", "resourceslices") => self.resource_slice(action),
            ("", "nodes") => self.node_object(action),
            ("", "pods") => self.pod(action),
            _ => require(crate::defaults::node_rules().iter().any(|rule| allows(rule, action)), ""),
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

    fn related(&self, action: &Attributes<'_>) -> Verdict {
        let Attributes { resource, namespace, name, .. } = *action;
        require(!name.is_empty(), "No Object name found")?;
        let is_on_node = |kind| {
            self.cluster
                .get(kind, namespace, name)
                .is_some_and(|object| object["spec"]["nodeName"] == self.node)
        };

        let is_related = match resource {
            "pods" => is_on_node("Pod"),
            "resourceslices" => is_on_node("ResourceSlice"),
            "volumeattachments" => is_on_node("VolumeAttachment"),
            "persistentvolumes" => self
                .cluster
                .get("PersistentVolume", "", name)
                .is_some_and(|volume| self.mounts(&volume)),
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

    /// A node creates its mirror pods itself, so they grant nothing.
    fn pod_refers_to(&self, resource: &str, namespace: &str, name: &str) -> bool {
        let pods = self.cluster.pods_on(self.node, namespace);
        let mut pods = pods
            .iter()
            .filter(|pod| pod["metadata"]["annotations"]["kubernetes.io/config.mirror"].is_null());
        !namespace.is_empty()
            && pods.any(|pod| {
                pod_references(pod).iter().any(|(kind, own)| *kind == resource && own == name)
            })
    }

    fn mounts(&self, volume: &Value) -> bool {
        let claim = &volume["spec"]["claimRef"];
        self.pod_refers_to(
            "persistentvolumeclaims",
            text(&claim["namespace"]),
            text(&claim["name"]),
        )
    }

    fn volume_needs_secret(&self, namespace: &str, name: &str) -> bool {
        const FIELDS: [&str; 4] =
            ["secretRef", "nodePublishSecretRef", "nodeStageSecretRef", "nodeExpandSecretRef"];
        self.cluster.list("PersistentVolume", "").iter().any(|volume| {
            let fallback = &volume["spec"]["claimRef"]["namespace"];
            let sources = volume["spec"].as_object().into_iter().flatten();
            let mut references = sources.flat_map(|(_, source)| FIELDS.map(|field| &source[field]));
            references.any(|secret| {
                secret["name"] == name && secret.get("namespace").unwrap_or(fallback) == namespace
            }) && self.mounts(volume)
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
    let spec = &pod["spec"];
    let mut found = Vec::new();
    let mut add = |resource, name: &Value| {
        found.extend(name.as_str().map(|name| (resource, name.to_owned())))
    };

    add("serviceaccounts", &spec["serviceAccountName"]);
    items(&spec["imagePullSecrets"]).iter().for_each(|secret| add("secrets", &secret["name"]));
    let lists = ["initContainers", "containers", "ephemeralContainers"];
    for container in lists.into_iter().flat_map(|list| items(&spec[list])) {
        for source in items(&container["envFrom"]) {
            add("secrets", &source["secretRef"]["name"]);
            add("configmaps", &source["configMapRef"]["name"]);
        }
        for variable in items(&container["env"]) {
            add("secrets", &variable["valueFrom"]["secretKeyRef"]["name"]);
            add("configmaps", &variable["valueFrom"]["configMapKeyRef"]["name"]);
        }
    }

    for volume in items(&spec["volumes"]) {
        for source in [volume].into_iter().chain(items(&volume["projected"]["sources"])) {
            add("secrets", &source["secret"]["name"]);
            add("configmaps", &source["configMap"]["name"]);
        }
        for source in volume.as_object().into_iter().flat_map(|members| members.values()) {
            add("secrets", &source["secretName"]);
            add("secrets", &source["secretRef"]["name"]);
            add("secrets", &source["nodePublishSecretRef"]["name"]);
        }
        add("persistentvolumeclaims", &volume["persistentVolumeClaim"]["claimName"]);
        if !volume["ephemeral"].is_null() {
            let claim = format!("{}-{}", text(&pod["metadata"]["name"]), text(&volume["name"]));
            add("persistentvolumeclaims", &claim.into());
        }
    }

    for claim in
        items(&spec["resourceClaims"]).iter().chain(items(&pod["status"]["resourceClaimStatuses"]))
    {
        add("resourceclaims", &claim["resourceClaimName"]);
    }
    found
}
