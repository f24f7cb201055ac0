//! Translates Docker-style services into Kubernetes objects, without IO.
//!
//! Compose files and swarm's `ServiceSpec` each convert into a [`Workload`]. The objects are valid
//! on any Kubernetes. Docker behaviour that Kubernetes cannot express is in [`extension`].
//!
//! ```
//! use isopod_kube_workload::{Attachment, Container, Workload, object_name, translate};
//!
//! let translation = translate(&Workload {
//!     name: "shop_web".into(),
//!     object_name: object_name("shop_web"),
//!     namespace: "default".into(),
//!     container: Container { image: "nginx".into(), ..Container::default() },
//!     networks: vec![Attachment { network: "front".into(), ..Attachment::default() }],
//!     ..Workload::default()
//! });
//! assert_eq!(translation.objects.last().unwrap()["kind"], "Deployment");
//! assert!(translation.omissions.is_empty());
//! ```

mod container;
mod controller;
mod encoding;
pub mod extension;
mod model;
mod names;
mod network;
mod object;
mod omission;
mod placement;
mod pod;
mod storage;

use isopod_kube_types::Map;
use isopod_kube_types::meta::{LabelSelector, ObjectMeta};
use serde_json::Value;

pub use model::{
    Attachment, Container, Dns, EndpointMode, File, HealthCheck, InitContainer, Mode, Mount,
    MountSource, Pairs, Placement, Port, Protocol, PublishMode, PullPolicy, Resources,
    RestartCondition, RestartPolicy, Security, Store, UpdatePolicy, Workload,
};
pub use names::{
    WORKLOAD_LABEL, digest, is_resolvable, label_value, network_label, node_label, object_name,
};
pub use network::{
    dns_names, network_domain, policy_port, port_name, published_service_name, system_peer,
};
pub use object::Object;
pub use omission::{Field, Omission};
pub use placement::{Constraint, ConstraintError, MANAGER_LABEL, NODE_ID_LABEL};
pub use storage::{DATA_KEY, STORE_LIMIT_BYTES};

/// The result of [`translate`].
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Translation {
    /// The objects, in the order in which to apply them. Each has [`WORKLOAD_LABEL`]: delete the
    /// objects of an earlier translation that are no longer listed.
    pub objects: Vec<Value>,
    /// The fields that the objects do not honour.
    pub omissions: Vec<Omission>,
}

/// Returns a workload's NetworkPolicy, its Services, and its Deployment, DaemonSet or Jobs.
#[must_use]
pub fn translate(workload: &Workload) -> Translation {
    let (objects, omissions) = objects(workload);
    Translation { objects: objects.into_iter().map(Object::encode).collect(), omissions }
}

/// Returns the parts of a [`Translation`], with the objects as types.
#[must_use]
pub fn objects(workload: &Workload) -> (Vec<Object>, Vec<Omission>) {
    let mut omissions = Vec::new();
    let template = pod::template(workload, &mut omissions);
    let mut objects = network::objects(workload, &mut omissions);
    objects.extend(controller::objects(workload, template, &mut omissions));
    (objects, omissions)
}

impl Workload {
    /// Returns the metadata for one of its objects.
    #[must_use]
    pub fn metadata(&self, name: &str) -> ObjectMeta {
        let mut metadata = ObjectMeta::named(&self.namespace, name);
        metadata.labels.extend(&self.labels);
        metadata.labels.insert(WORKLOAD_LABEL, &self.object_name);
        metadata
    }

    /// Returns the selector of its pods.
    #[must_use]
    pub fn selector(&self) -> LabelSelector {
        selector(WORKLOAD_LABEL, &self.object_name)
    }
}

/// Returns the selector of the objects that have one label.
#[must_use]
pub fn selector(label: &str, value: &str) -> LabelSelector {
    LabelSelector { match_labels: Map::from([(label, value)]), ..LabelSelector::default() }
}

/// Returns a value for a field that is a pointer in Go, or `None` if the value states nothing.
fn stated<T: Default + PartialEq>(value: T) -> Option<Box<T>> {
    (value != T::default()).then(|| Box::new(value))
}
