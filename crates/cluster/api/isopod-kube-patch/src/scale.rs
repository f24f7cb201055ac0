//! Field ownership through the `scale` subresource.
//!
//! A Scale is not stored. It borrows the owners of its parent's replica count, is written like any
//! object, and hands the owners back. So an autoscaler and an applier of the parent conflict.

use serde_json::{Value, json};

use crate::field_set::FieldSet;
use crate::managers::{self, Entry};
use crate::schema::Node;

const SCALE_VERSION: &str = "autoscaling/v1";

/// Translates between the `managedFields` of an object and those of its Scale.
pub struct ScaleOwnership {
    /// The field of the replica count, in each version of the parent.
    paths: Vec<(String, FieldSet)>,
}

impl ScaleOwnership {
    /// Takes each `apiVersion` of the parent, with an object that has only the replica count.
    pub fn new(versions: impl IntoIterator<Item = (String, Value)>) -> Self {
        let paths = versions.into_iter().map(|(version, object)| (version, leaves(&object)));
        Self { paths: paths.collect() }
    }

    /// Gives `scale` the managers that own the replica count of `parent`.
    pub fn lend(&self, parent: &Value, scale: &mut Value) {
        let mut entries = managers::read(parent).unwrap_or_default();
        entries.retain(|entry| self.owns_replicas(entry));
        for entry in &mut entries {
            entry.api_version = SCALE_VERSION.into();
            entry.fields = scale_replicas();
        }
        managers::write(scale, entries);
    }

    /// Makes the managers of `scale` the owners of the replica count of `parent`.
    pub fn restore(&self, scale: &Value, parent: &mut Value) {
        let mut owners = managers::read(scale).unwrap_or_default();
        owners.retain(|owner| !owner.fields.intersection(&scale_replicas()).is_empty());
        let mut entries = managers::read(parent).unwrap_or_default();

        for entry in entries.iter_mut().filter(|entry| self.owns_replicas(entry)) {
            // As upstream, an updater is another manager in the Scale's version. One that keeps the
            // count therefore gets a second entry.
            match owners.iter().position(|owner| owner.is_same_manager(entry)) {
                Some(index) => drop(owners.remove(index)),
                None => entry.fields.subtract(&self.path(&entry.api_version)),
            }
        }

        let version = parent["apiVersion"].as_str().unwrap_or_default();
        // As upstream, an entry that comes from a Scale has no time.
        entries.extend(owners.into_iter().map(|owner| Entry {
            api_version: version.into(),
            fields: self.path(version),
            time: None,
            ..owner
        }));
        managers::write(parent, entries);
    }

    fn path(&self, api_version: &str) -> FieldSet {
        let found = self.paths.iter().find(|(version, _)| version == api_version);
        found.map(|(_, path)| path.clone()).unwrap_or_default()
    }

    fn owns_replicas(&self, entry: &Entry) -> bool {
        !entry.fields.intersection(&self.path(&entry.api_version)).is_empty()
    }
}

fn scale_replicas() -> FieldSet {
    leaves(&json!({"spec": {"replicas": 0}}))
}

/// Returns an object's scalar fields, without the maps above them.
fn leaves(object: &Value) -> FieldSet {
    let Some(children) = Node::Deduced.children(object) else {
        return FieldSet { is_member: true, ..FieldSet::default() };
    };
    let children = children.into_iter().map(|child| (child.step, leaves(child.value)));
    FieldSet { is_member: false, children: children.collect() }
}
