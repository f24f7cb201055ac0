//! Resources, and the paths and queries that address them.

use std::borrow::Cow;

use isopod_http::encode;

use crate::Key;

/// A resource in one API version.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Resource {
    /// The `apiVersion`: `v1`, `apps/v1`.
    pub api_version: Cow<'static, str>,
    /// The kind: `Deployment`.
    pub kind: Cow<'static, str>,
    /// The name in URLs: `deployments`.
    pub plural: Cow<'static, str>,
    /// Whether its objects live in namespaces.
    pub namespaced: bool,
}

macro_rules! builtin {
    ($($name:ident: $version:literal $kind:literal $plural:literal $namespaced:literal,)*) => {
        impl Resource {
            $(
                #[doc = concat!("`", $plural, "` in `", $version, "`.")]
                pub const $name: Self = Self::fixed($version, $kind, $plural, $namespaced);
            )*

            /// Returns the resource of a kind that has a constant here. Discovery knows the rest.
            pub fn of_kind(api_version: &str, kind: &str) -> Option<Self> {
                match (api_version, kind) {
                    $(($version, $kind) => Some(Self::$name),)*
                    _ => None,
                }
            }
        }
    };
}

builtin! {
    CONFIG_MAPS: "v1" "ConfigMap" "configmaps" true,
    ENDPOINTS: "v1" "Endpoints" "endpoints" true,
    EVENTS: "v1" "Event" "events" true,
    LIMIT_RANGES: "v1" "LimitRange" "limitranges" true,
    NAMESPACES: "v1" "Namespace" "namespaces" false,
    NODES: "v1" "Node" "nodes" false,
    PERSISTENT_VOLUME_CLAIMS: "v1" "PersistentVolumeClaim" "persistentvolumeclaims" true,
    PERSISTENT_VOLUMES: "v1" "PersistentVolume" "persistentvolumes" false,
    PODS: "v1" "Pod" "pods" true,
    REPLICATION_CONTROLLERS: "v1" "ReplicationController" "replicationcontrollers" true,
    RESOURCE_QUOTAS: "v1" "ResourceQuota" "resourcequotas" true,
    SECRETS: "v1" "Secret" "secrets" true,
    SERVICE_ACCOUNTS: "v1" "ServiceAccount" "serviceaccounts" true,
    SERVICES: "v1" "Service" "services" true,
    CUSTOM_RESOURCE_DEFINITIONS: "apiextensions.k8s.io/v1" "CustomResourceDefinition" "customresourcedefinitions" false,
    API_SERVICES: "apiregistration.k8s.io/v1" "APIService" "apiservices" false,
    CONTROLLER_REVISIONS: "apps/v1" "ControllerRevision" "controllerrevisions" true,
    DAEMON_SETS: "apps/v1" "DaemonSet" "daemonsets" true,
    DEPLOYMENTS: "apps/v1" "Deployment" "deployments" true,
    REPLICA_SETS: "apps/v1" "ReplicaSet" "replicasets" true,
    STATEFUL_SETS: "apps/v1" "StatefulSet" "statefulsets" true,
    TOKEN_REVIEWS: "authentication.k8s.io/v1" "TokenReview" "tokenreviews" false,
    SUBJECT_ACCESS_REVIEWS: "authorization.k8s.io/v1" "SubjectAccessReview" "subjectaccessreviews" false,
    HORIZONTAL_POD_AUTOSCALERS: "autoscaling/v2" "HorizontalPodAutoscaler" "horizontalpodautoscalers" true,
    CRON_JOBS: "batch/v1" "CronJob" "cronjobs" true,
    JOBS: "batch/v1" "Job" "jobs" true,
    CERTIFICATE_SIGNING_REQUESTS: "certificates.k8s.io/v1" "CertificateSigningRequest" "certificatesigningrequests" false,
    LEASES: "coordination.k8s.io/v1" "Lease" "leases" true,
    ENDPOINT_SLICES: "discovery.k8s.io/v1" "EndpointSlice" "endpointslices" true,
    INGRESS_CLASSES: "networking.k8s.io/v1" "IngressClass" "ingressclasses" false,
    INGRESSES: "networking.k8s.io/v1" "Ingress" "ingresses" true,
    NETWORK_POLICIES: "networking.k8s.io/v1" "NetworkPolicy" "networkpolicies" true,
    RUNTIME_CLASSES: "node.k8s.io/v1" "RuntimeClass" "runtimeclasses" false,
    POD_DISRUPTION_BUDGETS: "policy/v1" "PodDisruptionBudget" "poddisruptionbudgets" true,
    CLUSTER_ROLE_BINDINGS: "rbac.authorization.k8s.io/v1" "ClusterRoleBinding" "clusterrolebindings" false,
    CLUSTER_ROLES: "rbac.authorization.k8s.io/v1" "ClusterRole" "clusterroles" false,
    PRIORITY_CLASSES: "scheduling.k8s.io/v1" "PriorityClass" "priorityclasses" false,
    CSI_DRIVERS: "storage.k8s.io/v1" "CSIDriver" "csidrivers" false,
    CSI_NODES: "storage.k8s.io/v1" "CSINode" "csinodes" false,
    STORAGE_CLASSES: "storage.k8s.io/v1" "StorageClass" "storageclasses" false,
    VOLUME_ATTACHMENTS: "storage.k8s.io/v1" "VolumeAttachment" "volumeattachments" false,
}

impl Resource {
    /// Creates a resource from constants.
    pub const fn fixed(
        api_version: &'static str,
        kind: &'static str,
        plural: &'static str,
        namespaced: bool,
    ) -> Self {
        Self {
            api_version: Cow::Borrowed(api_version),
            kind: Cow::Borrowed(kind),
            plural: Cow::Borrowed(plural),
            namespaced,
        }
    }

    /// Returns the API group, which is empty for the core group.
    pub fn group(&self) -> &str {
        self.api_version.split_once('/').map_or("", |(group, _)| group)
    }

    /// Returns the path of the collection in a namespace, or in all if that is empty.
    pub fn collection_path(&self, namespace: &str) -> String {
        let root = if self.group().is_empty() { "api" } else { "apis" };
        let Self { api_version, plural, .. } = self;
        if self.namespaced && !namespace.is_empty() {
            format!("/{root}/{api_version}/namespaces/{}/{plural}", encode(namespace))
        } else {
            format!("/{root}/{api_version}/{plural}")
        }
    }

    /// Returns the path of an object. Append `/status` and the like for a subresource.
    pub fn path(&self, key: &Key) -> String {
        format!("{}/{}", self.collection_path(&key.namespace), encode(&key.name))
    }
}

/// The objects that a list or watch covers. The default is all of them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Query {
    /// The namespace, or empty for all.
    pub namespace: String,
    /// A label selector.
    pub labels: String,
    /// A field selector.
    pub fields: String,
}

impl Query {
    /// Covers one namespace.
    pub fn in_namespace(namespace: &str) -> Self {
        Self { namespace: namespace.to_owned(), ..Self::default() }
    }

    /// Covers the objects that match a field selector.
    pub fn with_fields(fields: String) -> Self {
        Self { fields, ..Self::default() }
    }

    /// Covers one object.
    pub fn named(key: &Key) -> Self {
        Self { fields: format!("metadata.name={}", key.name), ..Self::in_namespace(&key.namespace) }
    }

    /// Returns the collection's path with the selectors and those `parameters` that have a value.
    pub fn path(&self, resource: &Resource, parameters: &[(&str, &str)]) -> String {
        let selectors = [("labelSelector", &*self.labels), ("fieldSelector", &*self.fields)];
        let pairs = selectors.iter().chain(parameters).filter(|(_, value)| !value.is_empty());
        let pairs: Vec<_> =
            pairs.map(|(name, value)| format!("{name}={}", encode(value))).collect();
        format!("{}?{}", resource.collection_path(&self.namespace), pairs.join("&"))
    }
}
