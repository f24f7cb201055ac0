//! The second step of server-side apply: removes what the applier no longer sets.
//!
//! A field goes if the applier owned it before, and nobody owns it now. Owning anything inside a
//! struct counts as owning the struct, so a struct goes with its last owned field, and takes its
//! defaults along. This is the algorithm of `Updater.prune` in structured-merge-diff 6.3:
//!
//! 1. Remove all that the applier owned, in the version that it used then.
//! 2. In each version that has managers, put back what they own. That includes the applier's new
//!    configuration.
//! 3. Of what is still missing, remove only what the applier did own. The rest was lost in a
//!    conversion, or had no owner.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use crate::Schema;
use crate::field_set::FieldSet;
use crate::managers::Entry;
use crate::schema::Node;
use crate::versions::{Versioned, Versions};

/// Returns `merged` without what only `before` owned. `owners` includes the applier's new entry.
pub(crate) async fn prune<V: Versions>(
    versions: &V,
    merged: Versioned<'_>,
    before: &Entry,
    owners: &[Entry],
) -> Result<Value, V::Error> {
    let Some(schema) = versions.schema(&before.api_version).filter(|_| !before.fields.is_empty())
    else {
        return Ok(merged.object);
    };

    let own_version = merged.api_version;
    let node = Node::from(schema);
    let mut abandoned = before.fields.with_named_fields(node);
    // A conversion webhook needs the object's name. kube-apiserver removes it here, and then fails.
    if let Some(metadata) = abandoned.children.get_mut("f:metadata") {
        metadata.is_member = false;
    }

    let mut result = merged.clone().convert(versions, &before.api_version).await?;
    let mut pruned = result.clone();
    remove(node, &mut pruned.object, &abandoned);

    let mut whole = result.clone();
    for (version, owned) in by_version(owners, &before.api_version) {
        let Some(node) = versions.schema(version).map(Node::from) else { continue };
        whole = whole.convert(versions, version).await?;
        pruned = pruned.convert(versions, version).await?;

        let mut unowned = missing(node, &whole.object, &pruned.object);
        unowned.subtract(&owned.with_named_fields(node));
        pruned = whole.clone();
        remove(node, &mut pruned.object, &unowned);
    }

    let pruned = pruned.convert(versions, &before.api_version).await?;
    let removed = missing(node, &result.object, &pruned.object).intersection(&abandoned);
    remove(node, &mut result.object, &removed);

    let mut result = result.convert(versions, own_version).await?.object;
    if let Some(schema @ Schema::Custom(_)) = versions.schema(own_version) {
        keep_emptied(schema.into(), &mut result, &merged.object);
    }
    Ok(result)
}

/// Turns the nulls that pruning made back into empty maps and lists, where validation would refuse
/// them. kube-apiserver does refuse such an apply, although its sender wrote no null.
fn keep_emptied(node: Node<'_>, pruned: &mut Value, whole: &Value) {
    let Some(parts) = node.children(whole) else { return };
    let parts: BTreeMap<_, _> = parts.iter().map(|part| (part.step.as_str(), part)).collect();
    let descend = |step: String, value: &mut Value| {
        if let Some(part) = parts.get(step.as_str()) {
            keep_emptied(part.node, value, part.value);
        }
    };

    match pruned {
        Value::Null if node.refuses_null() && whole.is_array() => {
            *pruned = Value::Array(Vec::new())
        }
        Value::Null if node.refuses_null() => *pruned = Value::Object(Map::new()),
        Value::Object(entries) => {
            entries.iter_mut().for_each(|(name, value)| descend(format!("f:{name}"), value));
        }
        Value::Array(elements) => {
            let Some((element, keys)) = node.list() else { return };
            elements.iter_mut().for_each(|value| descend(element.step_of(&keys, value), value));
        }
        _ => {}
    }
}

/// Returns the owned fields of each version. `first` leads, since a conversion from it may need a
/// field that is put back there.
fn by_version<'a>(owners: &'a [Entry], first: &str) -> Vec<(&'a str, FieldSet)> {
    let mut owned: BTreeMap<&str, FieldSet> = BTreeMap::new();
    for owner in owners {
        owned.entry(&owner.api_version).or_default().extend(&owner.fields);
    }

    let mut owned = Vec::from_iter(owned);
    owned.sort_by_key(|(version, _)| *version != first);
    owned
}

/// Returns the fields of `whole` that `part` lacks.
fn missing(node: Node<'_>, whole: &Value, part: &Value) -> FieldSet {
    let mut fields = FieldSet::of(node, whole).with_named_fields(node);
    fields.subtract(&FieldSet::of(node, part).with_named_fields(node));
    fields
}

/// Removes the members of `fields`. A map or a list that loses its last entry becomes null.
fn remove(node: Node<'_>, value: &mut Value, fields: &FieldSet) {
    if fields.children.is_empty() {
        return;
    }
    let Some(children) = node.children(value) else { return };
    let children: Vec<_> = children.into_iter().map(|child| (child.step, child.node)).collect();

    let mut children = children.into_iter();
    let mut keep = |value: &mut Value| {
        let Some((step, node)) = children.next() else { return true };
        let Some(inner) = fields.children.get(&step) else { return true };
        if !inner.is_member {
            remove(node, value, inner);
        }
        !inner.is_member
    };

    let is_emptied = match value {
        Value::Object(entries) => {
            entries.retain(|_, value| keep(value));
            entries.is_empty()
        }
        Value::Array(elements) => {
            elements.retain_mut(keep);
            elements.is_empty()
        }
        _ => false,
    };

    if is_emptied {
        *value = Value::Null;
    }
}
