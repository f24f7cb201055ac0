//! Evicts a pod through the Eviction API, which respects its disruption budget.

use http::Method;
use isopod_kube_client::{Client, Error, Resource};
use isopod_kube_types::lean::Pod;
use isopod_kube_types::meta::{DeleteOptions, ObjectMeta, Preconditions};
use isopod_kube_types::policy::Eviction;
use isopod_kube_types::{Json, Meta};

/// Evicts a pod. Returns `false` if its disruption budget does not allow that now.
pub async fn evict(client: &Client, pod: &Pod) -> Result<bool, Error> {
    let eviction = Eviction {
        metadata: ObjectMeta::named(pod.namespace(), pod.name()),
        delete_options: Some(Box::new(only(pod))),
        ..Eviction::default()
    };
    let path = format!("{}/eviction", Resource::PODS.path(&pod.key()));
    match client.send(Method::POST, &path, &eviction.to_json()).await {
        Err(error) if error.code() == 429 => Ok(false),
        // It is gone, or another pod has its name.
        Err(error) if matches!(error.code(), 404 | 409) => Ok(true),
        sent => sent.map(|_| true),
    }
}

/// Returns the options that delete an object, and no later one of its name.
pub fn only(object: &impl Meta) -> DeleteOptions {
    let same = Preconditions { uid: Some(object.uid().into()), ..Preconditions::default() };
    DeleteOptions { preconditions: Some(Box::new(same)), ..DeleteOptions::default() }
}
