//! The released functions that take objects as JSON. The controller uses none of them.

#![allow(deprecated, reason = "the adapters refer to each other")]

use std::sync::Arc;

use isopod_kube_network::{Shared, decode};
use isopod_kube_types::core::{Secret, Service};
use isopod_kube_types::discovery::EndpointSlice;
use isopod_kube_types::{Json, Key};
use serde_json::Value;

use crate::{Cluster, Routes, referenced_secrets, referenced_services};

/// Access to the objects that Ingresses refer to.
#[deprecated(note = "use `Cluster`")]
pub trait Objects {
    /// Returns a Service with its EndpointSlices.
    fn service(&self, key: &Key) -> Option<(Shared, Vec<Shared>)>;
    /// Returns a Secret.
    fn secret(&self, key: &Key) -> Option<Shared>;
}

impl Routes {
    /// Builds the table. Where Ingresses conflict, the oldest wins.
    #[deprecated(note = "use `Routes::build`")]
    pub fn new(ingresses: &[Shared], objects: &dyn Objects) -> Self {
        Self::build(&Vec::from_iter(ingresses.iter().map(typed)), &Decoding(objects))
    }
}

/// Returns the Services that an Ingress refers to.
#[deprecated(note = "use `referenced_services`")]
pub fn services_of(ingress: &Value) -> impl Iterator<Item = Key> {
    referenced_services(&decode(ingress)).into_iter()
}

/// Returns the Secrets that an Ingress refers to.
#[deprecated(note = "use `referenced_secrets`")]
pub fn secrets_of(ingress: &Value) -> impl Iterator<Item = Key> {
    referenced_secrets(&decode(ingress)).into_iter()
}

struct Decoding<'a>(&'a dyn Objects);

impl Cluster for Decoding<'_> {
    fn service(&self, key: &Key) -> Option<(Arc<Service>, Vec<Arc<EndpointSlice>>)> {
        let (service, slices) = self.0.service(key)?;
        Some((typed(&service), slices.iter().map(typed).collect()))
    }

    fn secret(&self, key: &Key) -> Option<Arc<Secret>> {
        self.0.secret(key).as_ref().map(typed)
    }
}

fn typed<T: Json + Default>(json: &Shared) -> Arc<T> {
    Arc::new(decode(json))
}
