//! The objects that the planner follows, decoded from JSON.

use std::sync::Arc;

use isopod_kube_schema::Object;
use isopod_kube_types::core::{Namespace, Node, PersistentVolume, PersistentVolumeClaim};
use isopod_kube_types::lean::Pod;
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::policy::PodDisruptionBudget;
use isopod_kube_types::storage::{CSIDriver, CSINode, StorageClass};
use isopod_kube_types::{DecodeError, Json, Key, Kind, Meta, Time, message};
use serde_json::Value;

use crate::csi::StorageCapacity;
use crate::devices::DeviceClass;
use crate::{POD_GROUP_LABEL, WatchedPod};

message! {
    /// A gang, as the coscheduling plugin defines it.
    pub(crate) struct PodGroup is "scheduling.x-k8s.io/v1alpha1" "PodGroup" {
        metadata: ObjectMeta = always("metadata"),
        spec: PodGroupSpec = always("spec"),
    }
}

message! {
    pub(crate) struct PodGroupSpec {
        min_member: i64 = omit_empty("minMember"),
    }
}

/// One version of an object.
#[derive(Debug)]
pub struct Observed {
    pub(crate) key: Key,
    /// `None` if it cannot be decoded, or has a kind that the planner does not read.
    pub(crate) state: Option<ObjectState>,
}

/// An object of some kind, or `None` after its deletion.
#[derive(Debug)]
pub(crate) enum ObjectState {
    Pod(Option<Arc<WatchedPod>>),
    Node(Option<Box<Node>>),
    Namespace(Option<Box<Namespace>>),
    Claim(Option<Box<PersistentVolumeClaim>>),
    Volume(Option<Box<PersistentVolume>>),
    StorageClass(Option<Box<StorageClass>>),
    CsiNode(Option<Box<CSINode>>),
    CsiDriver(Option<Box<CSIDriver>>),
    Capacity(Option<Box<StorageCapacity>>),
    Budget(Option<Box<PodDisruptionBudget>>),
    DeviceClass(Option<Box<DeviceClass>>),
    PodGroup(Option<Box<PodGroup>>),
}

impl Observed {
    /// Decodes an object that has its `kind`. One that does not fit its type is logged, and the
    /// planner keeps its previous version, so that a running pod's room stays taken.
    pub fn decode(object: &Value) -> Self {
        let kind = object.get("kind").map_or("", Object::text);
        Self::new(kind, object.key(), object)
    }

    /// Takes a pod that is already decoded.
    pub fn of_pod(pod: Arc<WatchedPod>) -> Self {
        let key = Key::new(pod.pod.namespace(), pod.pod.name());
        Self { key, state: Some(ObjectState::Pod(Some(pod))) }
    }

    /// Returns the object's namespace and name.
    pub fn key(&self) -> &Key {
        &self.key
    }

    /// Returns the deletion of an object.
    pub(crate) fn deleted(kind: &str, key: Key) -> Self {
        Self::new(kind, key, &Value::Null)
    }

    fn new(kind: &str, key: Key, object: &Value) -> Self {
        let state = ObjectState::decode(kind, object).unwrap_or_else(|error| {
            tracing::error!(kind, object = %key, "the scheduler ignores this version: {error}");
            None
        });
        Self { key, state }
    }

    /// Returns the time at which it was created, if it is a pod.
    pub fn pod_created(&self) -> Option<Time> {
        self.pod().map(Meta::created)
    }

    /// Returns whether it is a pod that names a `PodGroup`.
    pub fn names_pod_group(&self) -> bool {
        self.pod().is_some_and(|pod| pod.label(POD_GROUP_LABEL).is_some())
    }

    fn pod(&self) -> Option<&Pod> {
        match &self.state {
            Some(ObjectState::Pod(pod)) => pod.as_ref().map(|watched| &*watched.pod),
            _ => None,
        }
    }
}

impl ObjectState {
    fn decode(kind: &str, object: &Value) -> Result<Option<Self>, DecodeError> {
        Ok(Some(match kind {
            Pod::KIND => Self::Pod(Option::<WatchedPod>::from_json(object)?.map(Arc::new)),
            Node::KIND => Self::Node(Json::from_json(object)?),
            Namespace::KIND => Self::Namespace(Json::from_json(object)?),
            PersistentVolumeClaim::KIND => Self::Claim(Json::from_json(object)?),
            PersistentVolume::KIND => Self::Volume(Json::from_json(object)?),
            StorageClass::KIND => Self::StorageClass(Json::from_json(object)?),
            CSINode::KIND => Self::CsiNode(Json::from_json(object)?),
            CSIDriver::KIND => Self::CsiDriver(Json::from_json(object)?),
            StorageCapacity::KIND => Self::Capacity(Json::from_json(object)?),
            PodDisruptionBudget::KIND => Self::Budget(Json::from_json(object)?),
            DeviceClass::KIND => Self::DeviceClass(Json::from_json(object)?),
            PodGroup::KIND => Self::PodGroup(Json::from_json(object)?),
            _ => return Ok(None),
        }))
    }
}
