//! Field ownership across the versions of a resource.
//!
//! A manager's fields are paths in the version that it used, and a field may have another path in
//! another version. So paths are never translated: the objects are converted, and compared there.

use std::collections::BTreeSet;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use serde_json::Value;

use crate::field_set::{Changes, FieldSet};
use crate::managers::Entry;
use crate::merge::{Unowned, prune};
use crate::{PatchError, Schema};

/// The versions of one resource. The implementation may call a webhook; this crate only awaits it.
pub trait Versions: Sync {
    /// A failed conversion, or a failed patch.
    type Error: From<PatchError> + Send;

    /// Returns the schema of an `apiVersion`, or `None` if the resource no longer has it.
    fn schema(&self, api_version: &str) -> Option<Schema<'_>>;

    /// Returns an object in a version that has a schema, normalized and without new defaults.
    fn convert(
        &self,
        object: &Value,
        api_version: &str,
    ) -> impl Future<Output = Result<Value, Self::Error>> + Send;
}

/// A resource whose versions all have the same fields.
pub(crate) struct Uniform<'a>(pub(crate) Schema<'a>);

impl Versions for Uniform<'_> {
    type Error = PatchError;

    fn schema(&self, _: &str) -> Option<Schema<'_>> {
        Some(self.0)
    }

    async fn convert(&self, object: &Value, _: &str) -> Result<Value, PatchError> {
        Ok(object.clone())
    }
}

/// Returns the result of a future that awaits only [`Uniform`].
pub(crate) fn finish_now<T>(future: impl Future<Output = T>) -> T {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(result) => result,
        Poll::Pending => unreachable!("a uniform conversion never waits"),
    }
}

/// Returns the versions other than `own` in which some manager has fields.
pub(crate) fn others<'a>(entries: &'a [Entry], own: &str) -> BTreeSet<&'a str> {
    entries.iter().map(|entry| entry.api_version.as_str()).filter(|other| *other != own).collect()
}

/// Removes from `merged` what the applier owned `before`, and nobody owns now in any version.
/// `owners` includes the applier's new configuration, in the version `own` of `merged`.
pub(crate) async fn prune_across<V: Versions>(
    versions: &V,
    merged: &mut Value,
    own: &str,
    before: &Entry,
    owners: &[Entry],
) -> Result<(), V::Error> {
    let remove = |object: &mut Value, version: &str, abandoned: &FieldSet| {
        let Some(schema) = versions.schema(version) else { return };
        let mut owned = FieldSet::default();
        for owner in owners.iter().filter(|owner| owner.api_version == version) {
            owned.extend(&owner.fields);
        }
        prune(schema.into(), object, abandoned, &owned, Unowned::Keep);
    };

    let mut whole = versions.convert(merged, &before.api_version).await?;
    let mut pruned = whole.clone();
    remove(&mut pruned, &before.api_version, &before.fields);

    // Each further version restores what its managers own. Comparing two objects that went the
    // same way cancels out whatever a conversion itself drops.
    let mut route = Vec::from_iter(others(owners, own));
    route.retain(|version| *version != before.api_version);
    route.push(own);
    let mut abandoned = FieldSet::default();
    for version in route {
        if pruned == whole {
            return Ok(());
        }
        let Some(schema) = versions.schema(version) else { continue };
        whole = versions.convert(&whole, version).await?;
        pruned = versions.convert(&pruned, version).await?;
        abandoned = Changes::between(schema.into(), Some(&whole), Some(&pruned)).removed;

        pruned = whole.clone();
        remove(&mut pruned, version, &abandoned);
    }

    remove(merged, own, &abandoned);
    Ok(())
}
