//! Borrowed, typed views of JSON objects.
//!
//! Every request is authorized against the cached roles and bindings, so nothing is decoded or
//! copied: a view is a reference, and each method reads one field. A test compares each field's
//! name with the schema. A value that is missing or has another type reads as empty, which grants
//! nothing. The one list for which empty means "all" needs [`List::is_unset`].

use std::marker::PhantomData;

use isopod_yaml::lenient::{items, members, text};
use serde_json::Value;

/// A type that a field can be read as.
pub(crate) trait View<'a> {
    fn new(value: &'a Value) -> Self;
}

impl<'a> View<'a> for &'a Value {
    fn new(value: &'a Value) -> Self {
        value
    }
}

impl<'a> View<'a> for &'a str {
    fn new(value: &'a Value) -> Self {
        text(value)
    }
}

impl<'a, T: View<'a>> View<'a> for Option<T> {
    fn new(value: &'a Value) -> Self {
        (!value.is_null()).then(|| T::new(value))
    }
}

/// A list of views.
#[derive(Clone, Copy)]
pub(crate) struct List<'a, T>(&'a Value, PhantomData<T>);

pub(crate) type Strings<'a> = List<'a, &'a str>;

impl<'a, T> View<'a> for List<'a, T> {
    fn new(value: &'a Value) -> Self {
        Self(value, PhantomData)
    }
}

impl<'a, T: View<'a>> List<'a, T> {
    pub(crate) fn iter(self) -> impl Iterator<Item = T> {
        self.json().iter().map(T::new)
    }

    pub(crate) fn json(self) -> &'a [Value] {
        items(self.0)
    }

    /// Returns whether the list is missing or empty. A value of another type is neither.
    pub(crate) fn is_unset(&self) -> bool {
        self.0.is_null() || self.0.as_array().is_some_and(Vec::is_empty)
    }
}

/// A map of strings, such as labels.
#[derive(Clone, Copy)]
pub(crate) struct StringMap<'a>(&'a Value);

impl<'a> View<'a> for StringMap<'a> {
    fn new(value: &'a Value) -> Self {
        Self(value)
    }
}

impl<'a> StringMap<'a> {
    pub(crate) fn get(self, key: &str) -> Option<&'a str> {
        View::new(&self.0[key])
    }

    pub(crate) fn iter(self) -> impl Iterator<Item = (&'a str, &'a str)> {
        members(self.0).map(|(key, value)| (key.as_str(), text(value)))
    }
}

/// Defines views, each with some of the fields `of` a message of the schema. A name after a slash
/// is a function that returns the field of an object for writing.
macro_rules! views {
    ($(
        $(#[$doc:meta])*
        $name:ident $(of $message:literal)? {
            $($field:ident $(/ $field_mut:ident)?: $type:ty = $json:literal,)*
        }
    )*) => {
        $(
            $(#[$doc])*
            #[derive(Clone, Copy)]
            pub(crate) struct $name<'a>(pub(crate) &'a Value);

            impl<'a> View<'a> for $name<'a> {
                fn new(value: &'a Value) -> Self {
                    Self(value)
                }
            }

            impl<'a> $name<'a> {
                $(
                    pub(crate) fn $field(self) -> $type {
                        View::new(&self.0[$json])
                    }

                    $(pub(crate) fn $field_mut(object: &mut Value) -> &mut Value {
                        &mut object[$json]
                    })?
                )*
            }
        )*

        #[cfg(test)]
        const FIELDS: &[(&[&str], &[&str])] = &[$((&[$($message)?], &[$($json),*])),*];
    };
}

views! {
    /// An object of any kind.
    Object of "core.v1.Pod" {
        kind: &'a str = "kind",
        metadata / metadata_mut: Metadata<'a> = "metadata",
    }
    Metadata of "meta.v1.ObjectMeta" {
        name: &'a str = "name",
        namespace / namespace_mut: &'a str = "namespace",
        uid: &'a str = "uid",
        deletion_timestamp: Option<&'a str> = "deletionTimestamp",
        labels / labels_mut: StringMap<'a> = "labels",
        annotations: StringMap<'a> = "annotations",
    }

    /// A Role or a ClusterRole.
    Role of "rbac.v1.ClusterRole" {
        rules / rules_mut: List<'a, Rule<'a>> = "rules",
        aggregation / aggregation_mut: Aggregation<'a> = "aggregationRule",
    }
    Aggregation of "rbac.v1.AggregationRule" {
        selectors / selectors_mut: List<'a, &'a Value> = "clusterRoleSelectors",
    }
    Rule of "rbac.v1.PolicyRule" {
        verbs: Strings<'a> = "verbs",
        groups: Strings<'a> = "apiGroups",
        resources: Strings<'a> = "resources",
        names / names_mut: Strings<'a> = "resourceNames",
        urls: Strings<'a> = "nonResourceURLs",
    }
    /// A RoleBinding or a ClusterRoleBinding.
    Binding of "rbac.v1.RoleBinding" {
        kind: &'a str = "kind",
        metadata: Metadata<'a> = "metadata",
        subjects / subjects_mut: List<'a, Subject<'a>> = "subjects",
        role / role_mut: RoleRef<'a> = "roleRef",
    }
    RoleRef of "rbac.v1.RoleRef" {
        kind: &'a str = "kind",
        name: &'a str = "name",
    }
    Subject of "rbac.v1.Subject" {
        kind: &'a str = "kind",
        name: &'a str = "name",
        namespace: &'a str = "namespace",
    }

    Secret of "core.v1.Secret" {
        metadata: Metadata<'a> = "metadata",
        secret_type: &'a str = "type",
        data: StringMap<'a> = "data",
    }
    /// A reference to an object, or a source of data that has its name.
    Reference of "core.v1.ObjectReference" {
        name: Option<&'a str> = "name",
        namespace: Option<&'a str> = "namespace",
    }

    Ingress of "networking.v1.Ingress" {
        metadata: Metadata<'a> = "metadata",
        spec: IngressSpec<'a> = "spec",
    }
    IngressSpec of "networking.v1.IngressSpec" {
        class: Option<&'a str> = "ingressClassName",
        tls: List<'a, IngressTls<'a>> = "tls",
    }
    IngressTls of "networking.v1.IngressTLS" {
        secret_name: &'a str = "secretName",
    }
    IngressClass of "networking.v1.IngressClass" {
        spec: IngressClassSpec<'a> = "spec",
    }
    IngressClassSpec of "networking.v1.IngressClassSpec" {
        controller: &'a str = "controller",
    }

    GatewayClass {
        spec: GatewayClassSpec<'a> = "spec",
    }
    GatewayClassSpec {
        controller: &'a str = "controllerName",
    }
    Gateway {
        metadata: Metadata<'a> = "metadata",
        spec: GatewaySpec<'a> = "spec",
    }
    GatewaySpec {
        class: &'a str = "gatewayClassName",
        listeners: List<'a, Listener<'a>> = "listeners",
    }
    Listener {
        tls: ListenerTls<'a> = "tls",
    }
    ListenerTls {
        certificates: List<'a, GatewayReference<'a>> = "certificateRefs",
    }
    ReferenceGrant {
        spec: ReferenceGrantSpec<'a> = "spec",
    }
    ReferenceGrantSpec {
        sources: List<'a, GatewayReference<'a>> = "from",
        targets: List<'a, GatewayReference<'a>> = "to",
    }
    /// A certificate's reference, or either side of a ReferenceGrant.
    GatewayReference {
        group: &'a str = "group",
        kind: &'a str = "kind",
        namespace: Option<&'a str> = "namespace",
        name: Option<&'a str> = "name",
    }

    /// A Pod, a ResourceSlice or a VolumeAttachment.
    NodeBound of "storage.v1.VolumeAttachment" {
        spec: NodeBoundSpec<'a> = "spec",
    }
    NodeBoundSpec of "storage.v1.VolumeAttachmentSpec" {
        node_name: Option<&'a str> = "nodeName",
    }

    Pod of "core.v1.Pod" {
        metadata: Metadata<'a> = "metadata",
        spec: PodSpec<'a> = "spec",
        status: PodStatus<'a> = "status",
    }
    PodSpec of "core.v1.PodSpec" {
        service_account_name: Option<&'a str> = "serviceAccountName",
        image_pull_secrets: List<'a, Reference<'a>> = "imagePullSecrets",
        init_containers: List<'a, Container<'a>> = "initContainers",
        containers: List<'a, Container<'a>> = "containers",
        ephemeral_containers: List<'a, Container<'a>> = "ephemeralContainers",
        volumes: List<'a, Volume<'a>> = "volumes",
        resource_claims: List<'a, PodClaim<'a>> = "resourceClaims",
    }
    PodStatus of "core.v1.PodStatus" {
        resource_claims: List<'a, PodClaim<'a>> = "resourceClaimStatuses",
        extended_claim: ExtendedClaim<'a> = "extendedResourceClaimStatus",
    }
    ExtendedClaim of "core.v1.PodExtendedResourceClaimStatus" {
        claim_name: Option<&'a str> = "resourceClaimName",
    }
    PodClaim of "core.v1.PodResourceClaim" {
        claim_name: Option<&'a str> = "resourceClaimName",
    }
    Container of "core.v1.Container" {
        env: List<'a, EnvVar<'a>> = "env",
        env_from: List<'a, EnvFrom<'a>> = "envFrom",
    }
    EnvFrom of "core.v1.EnvFromSource" {
        secret: Reference<'a> = "secretRef",
        config_map: Reference<'a> = "configMapRef",
    }
    EnvVar of "core.v1.EnvVar" {
        source: EnvVarSource<'a> = "valueFrom",
    }
    EnvVarSource of "core.v1.EnvVarSource" {
        secret: Reference<'a> = "secretKeyRef",
        config_map: Reference<'a> = "configMapKeyRef",
    }
    Volume of "core.v1.Volume" {
        name: &'a str = "name",
        secret: SecretSource<'a> = "secret",
        azure_file: SecretSource<'a> = "azureFile",
        config_map: Reference<'a> = "configMap",
        projected: Projected<'a> = "projected",
        csi: CsiSource<'a> = "csi",
        claim: ClaimSource<'a> = "persistentVolumeClaim",
        ephemeral: Option<&'a Value> = "ephemeral",
    }
    SecretSource of "core.v1.SecretVolumeSource" {
        secret_name: Option<&'a str> = "secretName",
    }
    ClaimSource of "core.v1.PersistentVolumeClaimVolumeSource" {
        claim_name: Option<&'a str> = "claimName",
    }
    Projected of "core.v1.ProjectedVolumeSource" {
        sources: List<'a, Projection<'a>> = "sources",
    }
    Projection of "core.v1.VolumeProjection" {
        secret: Reference<'a> = "secret",
        config_map: Reference<'a> = "configMap",
    }
    /// A CSI source, without the secrets that only its controller may read.
    CsiSource of "core.v1.CSIPersistentVolumeSource" {
        node_publish_secret: Reference<'a> = "nodePublishSecretRef",
        node_stage_secret: Reference<'a> = "nodeStageSecretRef",
        node_expand_secret: Reference<'a> = "nodeExpandSecretRef",
    }
    /// An in-tree source, such as `rbd` or `iscsi`.
    InTreeSource of "core.v1.RBDVolumeSource" {
        secret: Reference<'a> = "secretRef",
    }

    PersistentVolume of "core.v1.PersistentVolume" {
        spec: PersistentVolumeSpec<'a> = "spec",
    }
    PersistentVolumeSpec of "core.v1.PersistentVolumeSpec" {
        claim: Reference<'a> = "claimRef",
        csi: CsiSource<'a> = "csi",
    }

    /// The claims of a JSON Web Token (RFC 7519), with those of OpenID Connect and Kubernetes.
    Claims {
        issuer: Option<&'a str> = "iss",
        audience: &'a Value = "aud",
        id: &'a str = "jti",
        issued_s: &'a Value = "iat",
        not_before_s: &'a Value = "nbf",
        expires_s: &'a Value = "exp",
        kubernetes: KubernetesClaims<'a> = "kubernetes.io",
        legacy_namespace: &'a str = "kubernetes.io/serviceaccount/namespace",
        legacy_secret: &'a str = "kubernetes.io/serviceaccount/secret.name",
        legacy_account: &'a str = "kubernetes.io/serviceaccount/service-account.name",
        legacy_account_uid: &'a str = "kubernetes.io/serviceaccount/service-account.uid",
    }
    KubernetesClaims {
        namespace: &'a str = "namespace",
        account: ObjectClaim<'a> = "serviceaccount",
        pod: Option<ObjectClaim<'a>> = "pod",
        secret: Option<ObjectClaim<'a>> = "secret",
        node: Option<ObjectClaim<'a>> = "node",
    }
    ObjectClaim {
        name: &'a str = "name",
        uid: &'a str = "uid",
    }
}

/// Returns the `secretRef` of each source in a volume, or in a PersistentVolume's spec.
pub(crate) fn in_tree_secrets(sources: &Value) -> impl Iterator<Item = Reference<'_>> {
    members(sources).map(|(_, source)| InTreeSource(source).secret())
}

#[cfg(test)]
mod tests {
    use isopod_kube_schema::Message;

    #[test]
    fn every_field_of_an_api_object_is_in_the_schema() {
        for (messages, fields) in super::FIELDS {
            let Some(name) = messages.first() else { continue };
            let message = Message::named(name).expect(name);
            for field in *fields {
                let is_implied = message.is_kind && *field == "kind";
                assert!(is_implied || message.field(field).is_some(), "{name} has no {field}");
            }
        }
    }
}
