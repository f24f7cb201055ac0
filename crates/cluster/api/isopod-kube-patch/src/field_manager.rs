//! Field ownership: records who wrote which field, and implements server-side apply.
//!
//! Each manager has a set of fields in `metadata.managedFields`. The rules are those of KEP-555 and
//! of the structured-merge-diff library:
//!
//! - An **update** (a create, a replacement, or any other patch) takes the fields whose values it
//!   changes from their owners. It never conflicts, since its sender may know nothing of owners.
//! - An **apply** states all that its manager wants to own. The configuration is merged into the
//!   object ([`crate::merge`]), and what the manager no longer sets is removed ([`crate::prune`]).
//!   Changing a field that another manager owns is a conflict, unless it is forced, so that two
//!   controllers cannot undo each other unnoticed. Setting the same value shares the field.
//!
//! Both run before defaults are added to an applied object, and before admission. So nobody owns
//! those fields, and the next apply leaves them alone.

use std::collections::BTreeMap;

use isopod_kube_schema::normalize;
use serde_json::{Value, json};

use crate::check::check;
use crate::field_set::{Changes, FieldSet};
use crate::managers::{self, Entry, Operation};
use crate::merge::merge;
use crate::prune::prune;
use crate::schema::{Node, Schema};
use crate::versions::{self, Uniform, Versioned, Versions, finish_now};
use crate::{Conflict, PatchError};

const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";
/// The total size of the keys and values of annotations that validation allows.
const ANNOTATIONS_BYTES_MAX: usize = 256 << 10;

/// Fields that the server sets, and that nobody owns.
const UNOWNED: [&str; 10] = [
    "apiVersion",
    "kind",
    "metadata.name",
    "metadata.namespace",
    "metadata.creationTimestamp",
    "metadata.selfLink",
    "metadata.uid",
    "metadata.generation",
    "metadata.managedFields",
    "metadata.resourceVersion",
];

/// The writer of one request.
#[derive(Debug, Clone, Copy)]
pub struct FieldManager<'a> {
    /// The schema of the objects.
    pub schema: Schema<'a>,
    /// The request's `fieldManager`, or the start of its user agent.
    pub name: &'a str,
    /// The request's `apiVersion`.
    pub api_version: &'a str,
    /// The request's subresource; empty for the object itself.
    pub subresource: &'a str,
    /// The dotted paths whose changes the server discards in this request: `status` for the
    /// object itself, `spec` for its status.
    pub reset_fields: &'a [&'a str],
    /// The request's time in RFC 3339.
    pub now: &'a str,
}

/// The changes of one write, in each version that a manager uses.
struct Write {
    /// The changes in the request's version.
    own: Changes,
    others: BTreeMap<String, Changes>,
}

impl Write {
    fn seen_by(&self, entry: &Entry) -> &Changes {
        self.others.get(&entry.api_version).unwrap_or(&self.own)
    }

    /// Takes the changed fields from their owners.
    fn release(&self, entries: &mut [Entry]) {
        for entry in entries {
            let changes = self.seen_by(entry);
            entry.fields.subtract(&changes.written);
            entry.fields.subtract(&changes.removed);
        }
    }
}

impl FieldManager<'_> {
    /// Updates the `managedFields` of `new` for a create, an update or a patch other than apply.
    ///
    /// Both objects are normalized and defaulted. For a create, `live` is the normalized empty
    /// object, without defaults.
    pub fn update(&self, live: &Value, new: &mut Value) {
        finish_now(self.update_across(&Uniform(self.schema), live, new));
    }

    /// Works like [`Self::update`], for a resource whose versions have different schemas.
    pub async fn update_across(&self, versions: &impl Versions, live: &Value, new: &mut Value) {
        let mut entries = self.entries_before_update(live, new);

        // A stored object without entries is not tracked until somebody applies it.
        let is_create = live["metadata"]["uid"].is_null();
        if is_create || !entries.is_empty() {
            follow_schemas(versions, &mut entries);
            // Ownership must not block an update. If a conversion fails, the changes in the
            // request's version are applied to the managers of every version.
            let others = self.changes_elsewhere(versions, &entries, live, new).await;
            let write = Write { own: self.changes(live, new), others: others.unwrap_or_default() };
            write.release(&mut entries);

            let was_keyless = Node::from(self.schema).list_without_key(live).is_some();
            if was_keyless || write.own.written.has_keyless_element() {
                // No path can name a list element that lacks its key fields. Kubernetes then leaves
                // the managers as they were.
                entries = stored_entries(live);
            } else if !write.own.written.is_empty() {
                let mut own = self.take_own(&mut entries, Operation::Update);
                own.fields.extend(&write.own.written);
                own.time = Some(self.now.to_owned());
                entries.push(own);
            }
        }
        managers::write(new, entries);
    }

    /// Returns the entries from which an update starts.
    ///
    /// A request for the object itself may replace them, or clear them by sending `[{}]`. If it
    /// sends none, or malformed ones, the stored entries stay.
    fn entries_before_update(&self, live: &Value, new: &Value) -> Vec<Entry> {
        if !self.subresource.is_empty() {
            return stored_entries(live);
        }
        if new["metadata"]["managedFields"] == json!([{}]) {
            return Vec::new();
        }
        match managers::read(new) {
            Some(sent) if !sent.is_empty() => sent,
            _ => stored_entries(live),
        }
    }

    /// Returns `live` with `config` applied, and with its `managedFields`. The result still has to
    /// be normalized and defaulted. For a create, `live` is the normalized empty object.
    ///
    /// `config` is not normalized, because that would add fields that the client did not set.
    /// As in Kubernetes, it is compared as it is spelled: `cpu: 0.5` conflicts with another owner's
    /// `cpu: 500m`. `canonical` normalizes the result.
    pub fn apply(
        &self,
        live: &Value,
        config: &Value,
        force: bool,
        canonical: impl FnOnce(&mut Value),
    ) -> Result<Value, PatchError> {
        let mut merged = finish_now(self.apply_across(&Uniform(self.schema), live, config, force))?;
        canonical(&mut merged);
        Ok(merged)
    }

    /// Works like [`Self::apply`], for a resource whose versions have different schemas. As in
    /// Kubernetes, the managers of a version that no longer exists are dropped.
    pub async fn apply_across<V: Versions>(
        &self,
        versions: &V,
        live: &Value,
        config: &Value,
        force: bool,
    ) -> Result<Value, V::Error> {
        let node = Node::from(self.schema);
        check_configuration(self.schema, config)?;
        let mut entries = self.owners_of(live)?;
        follow_schemas(versions, &mut entries);

        let before = self.take_own(&mut entries, Operation::Apply);
        let own_fields = self.ownable(FieldSet::of(node, config));
        let mut own = Entry {
            api_version: self.api_version.to_owned(),
            fields: own_fields,
            ..before.clone()
        };

        let mut merged = live.clone();
        merge(node, &mut merged, config);

        let mut owners = entries.clone();
        owners.push(own.clone());
        let merged = Versioned { api_version: self.api_version, object: merged };
        let mut merged = prune(versions, merged, &before, &owners).await?;

        let others = self.changes_elsewhere(versions, &entries, live, &merged).await?;
        let write = Write { own: self.changes(live, &merged), others };
        if !force {
            self.check_conflicts(live, &entries, &write)?;
        }

        write.release(&mut entries);
        if merged != *live {
            own.time = Some(self.now.to_owned());
        }
        entries.push(own);
        managers::write(&mut merged, entries);
        self.update_last_applied(&mut merged, config);
        Ok(merged)
    }

    /// Returns an object's managers. An untracked object gets the manager `before-first-apply`,
    /// which stands for all earlier writes.
    fn owners_of(&self, live: &Value) -> Result<Vec<Entry>, PatchError> {
        if let Some(list) = Node::from(self.schema).list_without_key(live) {
            return Err(PatchError::Failed(format!(
                "failed to create typed live object: {list}: an element omits all key fields; \
                 repair it with an update or another kind of patch"
            )));
        }

        let mut entries = stored_entries(live);
        if entries.is_empty() && !live["metadata"]["uid"].is_null() {
            let mut empty = json!({"metadata": {}});
            if let Schema::Builtin(message) = self.schema {
                // An object without fields has none of the wrong type.
                normalize(message, &mut empty).ok();
            }

            let first = Self { name: "before-first-apply", ..*self };
            let mut entry = first.take_own(&mut entries, Operation::Update);
            entry.fields = first.changes(&empty, live).written;
            entry.time = Some(self.now.to_owned());
            entries.push(entry);
        }
        Ok(entries)
    }

    /// Compares two objects in each version, other than the request's, that one of `entries` has.
    async fn changes_elsewhere<V: Versions>(
        &self,
        versions: &V,
        entries: &[Entry],
        old: &Value,
        new: &Value,
    ) -> Result<BTreeMap<String, Changes>, V::Error> {
        let mut changes = BTreeMap::new();
        if old == new {
            return Ok(changes);
        }

        for version in versions::others(entries, self.api_version) {
            let Some(schema) = versions.schema(version) else { continue };
            let old = versions.convert(old, version).await?;
            let new = versions.convert(new, version).await?;

            // Kubernetes knows the discarded fields of a custom resource only in the request's version.
            let reset_fields =
                if matches!(schema, Schema::Custom(_)) { &[] } else { self.reset_fields };
            let there = FieldManager { schema, reset_fields, ..*self };
            changes.insert(version.to_owned(), there.changes(&old, &new));
        }
        Ok(changes)
    }

    fn check_conflicts(
        &self,
        live: &Value,
        others: &[Entry],
        write: &Write,
    ) -> Result<(), PatchError> {
        let client_side = self.client_side_fields(live);
        let mut conflicts = Vec::new();
        for other in others {
            let mut contested = other.fields.intersection(&write.seen_by(other).written);
            contested.subtract(&client_side);
            let paths = contested.paths().into_iter();
            conflicts.extend(paths.map(|field| Conflict { manager: other.describe(), field }));
        }
        conflicts.sort_by(|a, b| a.manager.cmp(&b.manager));
        if conflicts.is_empty() { Ok(()) } else { Err(PatchError::Conflicts(conflicts)) }
    }

    /// Returns the fields that kubectl's client-side apply set and nobody changed since. kubectl
    /// may take them over when it moves to server-side apply.
    fn client_side_fields(&self, live: &Value) -> FieldSet {
        if !self.is_kubectl() {
            return FieldSet::default();
        }
        let text = live["metadata"]["annotations"][LAST_APPLIED].as_str().unwrap_or_default();
        let Ok(applied) = serde_json::from_str::<Value>(text) else { return FieldSet::default() };
        let mut fields = FieldSet::of(self.schema.into(), &applied);
        let changes = self.changes(&applied, live);
        fields.subtract(&changes.written);
        fields.subtract(&changes.removed);
        fields
    }

    /// Keeps kubectl's annotation current, so that the user can return to client-side apply.
    fn update_last_applied(&self, merged: &mut Value, config: &Value) {
        if !self.is_kubectl() {
            return;
        }
        let pointer = format!("/metadata/annotations/{}", LAST_APPLIED.replace('/', "~1"));
        let Some(annotation) = merged.pointer_mut(&pointer) else { return };

        let mut config = config.clone();
        if let Some(Value::Object(annotations)) = config.pointer_mut("/metadata/annotations") {
            annotations.remove(LAST_APPLIED);
        }
        *annotation = format!("{config}\n").into();

        // As in Kubernetes, an annotation that would make the object invalid is given up.
        if let Some(Value::Object(annotations)) = merged.pointer_mut("/metadata/annotations") {
            let sizes =
                annotations.iter().map(|(key, it)| key.len() + it.as_str().map_or(0, str::len));
            if sizes.sum::<usize>() > ANNOTATIONS_BYTES_MAX {
                annotations.remove(LAST_APPLIED);
            }
        }
    }

    fn is_kubectl(&self) -> bool {
        self.name == "kubectl"
    }

    fn changes(&self, old: &Value, new: &Value) -> Changes {
        let changes = Changes::between(self.schema.into(), Some(old), Some(new));
        Changes { written: self.ownable(changes.written), removed: self.ownable(changes.removed) }
    }

    /// Removes the fields that nobody may own: `metadata` itself, [`UNOWNED`] and the reset fields.
    fn ownable(&self, mut fields: FieldSet) -> FieldSet {
        if let Some(metadata) = fields.children.get_mut("f:metadata") {
            metadata.is_member = false;
        }
        UNOWNED.iter().chain(self.reset_fields).for_each(|path| fields.remove_tree(path));
        fields.children.retain(|_, child| !child.is_empty());
        fields
    }

    /// Takes this manager's entry out of `entries`, or returns an empty one.
    fn take_own(&self, entries: &mut Vec<Entry>, operation: Operation) -> Entry {
        let empty = Entry {
            operation,
            time: None,
            manager: self.name.to_owned(),
            api_version: self.api_version.to_owned(),
            subresource: self.subresource.to_owned(),
            fields: FieldSet::default(),
        };
        let position = entries.iter().position(|entry| entry.is_same_manager(&empty));
        position.map_or(empty, |position| entries.remove(position))
    }
}

/// Returns the entries of a stored object.
///
/// If one is malformed, the object counts as untracked, so that it can still be written. The next
/// apply then gives all its fields to `before-first-apply`, and so still meets conflicts.
fn stored_entries(live: &Value) -> Vec<Entry> {
    managers::read(live).unwrap_or_default()
}

/// Drops the managers of versions that no longer exist, and adapts the others to their schemas.
fn follow_schemas(versions: &impl Versions, entries: &mut Vec<Entry>) {
    entries.retain_mut(|entry| {
        let Some(schema) = versions.schema(&entry.api_version) else { return false };
        entry.fields.follow_schema(schema.into());
        true
    });
}

fn check_configuration(schema: Schema<'_>, config: &Value) -> Result<(), PatchError> {
    if !config.is_object() {
        return Err(PatchError::Malformed("the configuration must be an object".into()));
    }
    if !config["metadata"]["managedFields"].is_null() {
        return Err(PatchError::Malformed("metadata.managedFields must be nil".into()));
    }
    check(schema, config)
}
