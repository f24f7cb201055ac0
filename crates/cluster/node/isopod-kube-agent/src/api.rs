//! Typed requests to the API server. Objects are JSON only on the wire.

use isopod_kube_client::{Client, Key, Object, Patch, Resource};
use isopod_kube_types::meta::{DeleteOptions, Preconditions};
use isopod_kube_types::{DecodeError, Json, Kind, decode_lossy, merge_patch};
use serde_json::Value;

/// A request that failed, or whose answer does not fit its type.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error(transparent)]
    Request(#[from] isopod_kube_client::Error),
    #[error(transparent)]
    Decode(#[from] DecodeError),
}

/// Reads an object that the agent must keep track of, without the values that do not fit.
pub(crate) fn decode<T: Kind>(json: Value) -> T {
    let (object, errors) = decode_lossy::<T>(&json);
    for error in errors {
        tracing::warn!(kind = T::KIND, object = %json.key(), "ignoring a value: {error}");
    }
    object
}

pub(crate) async fn get<T: Kind>(
    client: &Client,
    resource: &Resource,
    key: &Key,
) -> Result<T, Error> {
    Ok(T::from_json(&client.get(resource, key).await?)?)
}

/// Like [`get`], for an object that may be missing.
pub(crate) async fn find<T: Kind>(
    client: &Client,
    resource: &Resource,
    key: &Key,
) -> Result<Option<T>, Error> {
    Ok(client.find(resource, key).await?.as_ref().map(T::from_json).transpose()?)
}

/// Returns whether the server has answered with an error, other than a conflict.
pub(crate) fn is_refusal(error: &isopod_kube_client::Error) -> bool {
    let has_answer = error.code() != 0;
    has_answer && !error.is_conflict()
}

/// Merges an object into the stored one, or creates it.
pub(crate) async fn merge_or_create(
    client: &Client,
    resource: &Resource,
    object: &impl Kind,
) -> Result<(), isopod_kube_client::Error> {
    let json = object.to_json();
    match client.patch(&resource.path(&object.key()), Patch::Merge, &json).await {
        Err(error) if error.is_not_found() => client.create(resource, &json).await.map(drop),
        patched => patched.map(drop),
    }
}

/// Writes the changes in `new`'s status, unless the stored object is no longer `old`. Returns the
/// result for an informer.
pub(crate) async fn patch_status<T: Kind>(
    client: &Client,
    resource: &Resource,
    old: &T,
    new: &T,
) -> Result<Value, isopod_kube_client::Error> {
    let path = resource.path(&old.key()) + "/status";
    client.patch(&path, Patch::Merge, &conditional_patch(old, new)).await
}

/// Returns a merge patch that names the object's version, which the server takes as a precondition.
fn conditional_patch<T: Kind>(old: &T, new: &T) -> Value {
    let mut unversioned = old.clone();
    unversioned.meta_mut().resource_version.clear();
    merge_patch(&unversioned, new).unwrap_or_default()
}

/// Deletes a pod without a grace period, unless another has taken its name.
pub(crate) async fn delete_pod(
    client: &Client,
    key: &Key,
    uid: &str,
) -> Result<(), isopod_kube_client::Error> {
    let preconditions = Preconditions { uid: Some(uid.to_owned()), ..Preconditions::default() };
    let options = DeleteOptions {
        grace_period_seconds: Some(0),
        preconditions: Some(Box::new(preconditions)),
        ..DeleteOptions::default()
    };
    match client.delete(&Resource::PODS, key, &options.to_json()).await {
        // A conflict means that the name belongs to another pod, so this one is gone too.
        Err(error) if !error.is_not_found() && !error.is_conflict() => Err(error),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use isopod_kube_types::Quantity;
    use isopod_kube_types::core::Node;
    use serde_json::json;

    use super::*;

    #[test]
    fn a_status_patch_has_a_precondition_and_leaves_odd_values_alone() {
        let status = json!({"capacity": {"example.org/huge": "1e40", "pods": "1"}, "later": 1});
        let old: Node = decode(json!({"metadata": {"resourceVersion": "7"}, "status": status}));
        let mut new = old.clone();
        new.status.capacity.insert("pods", Quantity::from_units(2));

        assert_eq!(
            conditional_patch(&old, &new),
            json!({"metadata": {"resourceVersion": "7"}, "status": {"capacity": {"pods": "2"}}})
        );
    }
}
