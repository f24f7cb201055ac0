//! ReferenceGrants, by which a namespace lets the objects of another use its own.

use std::sync::Arc;

use isopod_kube_types::{Key, Kind, Meta};

use super::types::{GROUP, Reference, ReferenceGrant};
use super::verdict::Objection;

/// Fails unless `source` may refer to an object of the core group.
pub(super) fn require_grant<K: Kind>(
    grants: &[Arc<ReferenceGrant>],
    source: &K,
    kind: &str,
    target: &Key,
) -> Result<(), Objection> {
    let is = |side: &Reference, group: &str, kind: &str| {
        side.group.as_deref().unwrap_or_default() == group
            && side.kind.as_deref() == Some(kind)
            // An unknown field may narrow the grant.
            && side.other.is_empty()
    };
    let is_source = |from: &Reference| {
        is(from, GROUP, K::KIND) && from.namespace.as_deref() == Some(source.namespace())
    };
    let is_target =
        |to: &Reference| is(to, "", kind) && to.name.as_ref().is_none_or(|it| *it == target.name);
    let permits = |grant: &Arc<ReferenceGrant>| {
        grant.namespace() == target.namespace
            && grant.spec.other.is_empty()
            && grant.spec.from.iter().any(is_source)
            && grant.spec.to.iter().any(is_target)
    };

    if target.namespace == source.namespace() || grants.iter().any(permits) {
        return Ok(());
    }
    let message = format!(
        "No ReferenceGrant in {} lets a {} of {} use the {kind} {}",
        target.namespace,
        K::KIND,
        source.namespace(),
        target.name,
    );
    Err(Objection::new("RefNotPermitted", message))
}
