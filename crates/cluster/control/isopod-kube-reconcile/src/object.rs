//! A cached object of any kind, and how it is decoded from JSON.

use std::any::Any;
use std::fmt::Debug;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;

use isopod_base::Digest;
use isopod_kube_kinds::Resource;
use isopod_kube_schema::Object as _;
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::{
    DecodeError, Json, Kind, Meta, apps, autoscaling, batch, certificates, coordination, core,
    discovery, lean, networking, policy, storage, storagemigration,
};
use serde_json::{Value, json};

use crate::Key;
use crate::cluster::accounts::{ROOT_CA_NAME, TOKEN_TYPE};
use crate::cluster::device_taints::DeviceTaintRule;
use crate::cluster::quota::ResourceClaim;
use crate::cluster::trust_bundle;
use crate::helm::{HelmChart, HelmChartConfig};
use crate::storage::attribute_classes::VolumeAttributesClass;

/// The bounds of a value that the manager holds behind `dyn`.
pub(crate) trait Data: Any + Debug + Send + Sync + UnwindSafe + RefUnwindSafe {}

impl<T: Any + Debug + Send + Sync + UnwindSafe + RefUnwindSafe> Data for T {}

/// An object of any kind.
pub(crate) trait Object: Meta + Data {
    /// Returns the kind, as a [`Key`] names it.
    fn kind_name(&self) -> &str;

    fn equals(&self, other: &dyn Object) -> bool;

    fn cache_key(&self) -> Key {
        Key::new(self.kind_name(), self.namespace(), self.name())
    }
}

/// A built-in kind that has a type.
pub(crate) trait Typed: Kind + Data {
    fn key_of(namespace: &str, name: &str) -> Key {
        Key::new(Self::KIND, namespace, name)
    }
}

impl<K: Kind + Data> Typed for K {}

impl<K: Typed> Object for K {
    fn kind_name(&self) -> &str {
        K::KIND
    }

    fn equals(&self, other: &dyn Object) -> bool {
        other.downcast() == Some(self)
    }
}

impl dyn Object {
    pub(crate) fn downcast<T: Any>(&self) -> Option<&T> {
        (self as &dyn Any).downcast_ref()
    }
}

/// An object of which only the metadata is kept. That is all that the garbage collector, namespace
/// deletion and object counts need.
#[derive(Debug, PartialEq)]
struct Opaque {
    kind: String,
    metadata: ObjectMeta,
}

impl Meta for Opaque {
    fn meta(&self) -> &ObjectMeta {
        &self.metadata
    }
}

impl Object for Opaque {
    fn kind_name(&self) -> &str {
        &self.kind
    }

    fn equals(&self, other: &dyn Object) -> bool {
        other.downcast() == Some(self)
    }
}

/// One version of an object, in the form in which the controllers cache it.
#[derive(Debug, Clone)]
pub struct Observed {
    pub(crate) object: Arc<dyn Object>,
    /// The digest of a ConfigMap's or Secret's data.
    pub(crate) digest: Option<Box<str>>,
}

impl Observed {
    /// Decodes an object that has its `kind` and `apiVersion`. One that does not fit its type is
    /// logged and kept as metadata: its own controller skips it, but it still exists for the others.
    pub fn decode(json: &Value) -> Self {
        let key = Key::of(json);
        let typed = decode_typed(&key, json).unwrap_or_else(|error| {
            let object = json.key();
            tracing::error!(kind = key.kind, %object, "the controllers ignore this version: {error}");
            None
        });
        let digest = has_digest(&key.kind).then(|| content_digest(json).into());
        let object = typed.unwrap_or_else(|| Arc::new(Opaque::decode(key, json)));
        Self { object, digest }
    }

    /// Takes a pod that is already decoded.
    pub fn of_pod(pod: Arc<lean::Pod>) -> Self {
        Self { object: pod, digest: None }
    }

    pub(crate) fn equals(&self, other: &Self) -> bool {
        self.object.equals(&*other.object) && self.digest == other.digest
    }
}

impl Opaque {
    fn decode(key: Key, json: &Value) -> Self {
        let metadata = ObjectMeta::from_json(member(json, "metadata"));
        let metadata = metadata.unwrap_or_else(|error| {
            let object = json.key();
            tracing::warn!(kind = key.kind, %object, "ignoring most metadata: {error}");
            ObjectMeta {
                uid: json.uid().to_owned(),
                resource_version: json.revision().to_string(),
                ..ObjectMeta::named(&key.namespace, &key.name)
            }
        });
        Self { kind: key.kind, metadata }
    }
}

/// Returns `None` for an object whose content no controller reads.
fn decode_typed(key: &Key, json: &Value) -> Result<Option<Arc<dyn Object>>, DecodeError> {
    macro_rules! decode_one_of {
        ($($kind:ty),*) => {
            $(if key.kind == <$kind>::KIND {
                return Ok(Some(Arc::new(<$kind>::from_json(json)?)));
            })*
        };
    }

    decode_one_of!(
        lean::Pod,
        lean::ValidatingAdmissionPolicy,
        apps::ControllerRevision,
        apps::DaemonSet,
        apps::Deployment,
        apps::ReplicaSet,
        apps::StatefulSet,
        autoscaling::HorizontalPodAutoscaler,
        batch::CronJob,
        batch::Job,
        certificates::CertificateSigningRequest,
        coordination::Lease,
        core::Endpoints,
        core::Namespace,
        core::PersistentVolume,
        core::PersistentVolumeClaim,
        core::ReplicationController,
        core::ResourceQuota,
        core::Service,
        discovery::EndpointSlice,
        networking::ServiceCIDR,
        policy::PodDisruptionBudget,
        storage::CSIDriver,
        storage::StorageClass,
        storage::VolumeAttachment,
        storagemigration::StorageVersionMigration,
        DeviceTaintRule,
        ResourceClaim,
        VolumeAttributesClass
    );

    // Of these kinds, the large parts stay out of the cache.
    Ok(Some(match key.kind.as_str() {
        core::Node::KIND => {
            let mut node = core::Node::from_json(json)?;
            node.status.images = Vec::new();
            Arc::new(node)
        }
        lean::CustomResourceDefinition::KIND => {
            let mut definition = lean::CustomResourceDefinition::from_json(json)?;
            definition.spec.versions.iter_mut().for_each(|version| version.schema = None);
            Arc::new(definition)
        }
        core::ConfigMap::KIND if key.name == ROOT_CA_NAME => {
            Arc::new(core::ConfigMap::from_json(json)?)
        }
        core::Secret::KIND if member(json, "type") == TOKEN_TYPE => {
            Arc::new(core::Secret::from_json(json)?)
        }
        certificates::ClusterTrustBundle::KIND
            if key.name.starts_with(trust_bundle::NAME_PREFIX) =>
        {
            Arc::new(certificates::ClusterTrustBundle::from_json(json)?)
        }
        HelmChart::KIND_NAME => Arc::new(HelmChart::from_json(json)?),
        HelmChartConfig::KIND_NAME => Arc::new(HelmChartConfig::from_json(json)?),
        _ => return Ok(None),
    }))
}

fn has_digest(kind: &str) -> bool {
    kind == core::ConfigMap::KIND || kind == core::Secret::KIND
}

/// Returns the digest of a ConfigMap's or Secret's data.
///
/// Workloads store this digest, so a change of the formula would roll them all out.
fn content_digest(json: &Value) -> String {
    // The UID salts the digest, which ends up in a pod template that more users can read.
    let content = json!([json.uid(), member(json, "data"), member(json, "binaryData")]);
    Digest::sha256(content.to_string().as_bytes()).hex()[..16].to_owned()
}

/// Returns a top-level member of an object whose type is not chosen yet.
pub(crate) fn member<'a>(json: &'a Value, name: &str) -> &'a Value {
    json.get(name).unwrap_or(&Value::Null)
}

/// Returns the name under which a kind is cached: `Pod`, or `Widget.example.com` if it is not
/// built in.
pub(crate) fn kind_name(api_version: &str, kind: &str) -> String {
    let group = api_version.split_once('/').map_or("", |(group, _)| group);
    let is_builtin = Resource::all().iter().any(|own| own.kind == kind && own.group == group);
    if is_builtin { kind.to_owned() } else { format!("{kind}.{group}") }
}
