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
pub mod extension;
mod model;
mod names;
mod network;
mod omission;
mod placement;
mod pod;
mod storage;

use serde_json::{Value, json};

pub use model::{
    Attachment, Container, Dns, EndpointMode, File, HealthCheck, InitContainer, Mode, Mount,
    MountSource, Pairs, Placement, Port, Protocol, PublishMode, PullPolicy, Resources,
    RestartCondition, RestartPolicy, Security, Store, UpdatePolicy, Workload,
};
pub use names::{
    WORKLOAD_LABEL, digest, is_resolvable, label_value, network_label, node_label, object_name,
};
pub use network::{dns_names, network_domain, port_name, published_service_name};
pub use omission::{Field, Omission};
pub use placement::{Constraint, MANAGER_LABEL, NODE_ID_LABEL};
pub use storage::{DATA_KEY, STORE_LIMIT_BYTES, claim};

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
    let mut omissions = Vec::new();
    let template = pod::template(workload, &mut omissions);
    let mut objects = network::objects(workload, &mut omissions);
    objects.extend(controller::objects(workload, template, &mut omissions));
    objects.iter_mut().for_each(remove_unset);
    Translation { objects, omissions }
}

/// Returns an object of a workload.
fn object(workload: &Workload, api_version: &str, kind: &str, name: &str, spec: Value) -> Value {
    let metadata =
        json!({"name": name, "namespace": workload.namespace, "labels": labels(workload)});
    let mut object = json!({"apiVersion": api_version, "kind": kind, "metadata": metadata});
    object["spec"] = spec;
    object
}

fn labels(workload: &Workload) -> Pairs {
    let mut labels = workload.labels.clone();
    labels.insert(WORKLOAD_LABEL.to_owned(), workload.object_name.clone());
    labels
}

fn selector(workload: &Workload) -> Value {
    json!({WORKLOAD_LABEL: workload.object_name})
}

/// Returns a value, or null if it is its type's default.
fn unless_default<T: Default + PartialEq + Into<Value>>(value: T) -> Value {
    if value == T::default() { Value::Null } else { value.into() }
}

/// Removes the fields that are null or empty. In `emptyDir` the presence is the value.
fn remove_unset(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(remove_unset),
        Value::Object(fields) => fields.retain(|name, field| {
            remove_unset(field);
            match field {
                Value::Null => false,
                Value::Array(items) => !items.is_empty(),
                Value::Object(fields) => !fields.is_empty() || name == "emptyDir",
                _ => true,
            }
        }),
        _ => {}
    }
}
