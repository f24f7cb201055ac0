//! The kinds of objects that a Docker-style service becomes.

use isopod_kube_types::Json;
use isopod_kube_types::apps::{DaemonSet, Deployment};
use isopod_kube_types::batch::Job;
use isopod_kube_types::core::{
    ConfigMap, PersistentVolumeClaim, Pod, PodTemplateSpec, Secret, Service,
};
use isopod_kube_types::meta::ObjectMeta;
use isopod_kube_types::networking::{Ingress, NetworkPolicy};
use serde_json::Value;

macro_rules! kinds {
    ($($kind:ident),*) => {
        /// A Kubernetes object of a translation.
        #[derive(Debug, Clone, PartialEq)]
        pub enum Object {
            $(
                #[doc = concat!("A ", stringify!($kind), ".")]
                $kind(Box<$kind>),
            )*
        }

        $(impl From<$kind> for Object {
            fn from(object: $kind) -> Self {
                Self::$kind(Box::new(object))
            }
        })*

        impl Object {
            /// Returns its metadata for editing.
            pub fn metadata_mut(&mut self) -> &mut ObjectMeta {
                match self {
                    $(Self::$kind(object) => &mut object.metadata,)*
                }
            }

            /// Returns it as Go would write it. See [`Self::encode`].
            pub(crate) fn to_json(&self) -> Value {
                match self {
                    $(Self::$kind(object) => object.to_json(),)*
                }
            }
        }
    };
}

kinds!(
    ConfigMap,
    DaemonSet,
    Deployment,
    Ingress,
    Job,
    NetworkPolicy,
    PersistentVolumeClaim,
    Pod,
    Secret,
    Service
);

impl Object {
    /// Returns the pod template of a Deployment, DaemonSet or Job.
    pub fn template_mut(&mut self) -> Option<&mut PodTemplateSpec> {
        match self {
            Self::Deployment(deployment) => Some(&mut deployment.spec.template),
            Self::DaemonSet(daemon_set) => Some(&mut daemon_set.spec.template),
            Self::Job(job) => Some(&mut job.spec.template),
            _ => None,
        }
    }
}
