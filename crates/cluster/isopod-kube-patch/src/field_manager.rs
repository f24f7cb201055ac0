//! Field ownership: records who wrote which field, and implements server-side apply.

use serde_json::{Value, json};

use crate::field_set::{Changes, FieldSet};
use crate::managers::{self, Entry, Operation};
use crate::merge::{check, merge, prune};
use crate::schema::{Node, Schema};
use crate::{Conflict, PatchError};

const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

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

impl FieldManager<'_> {
    /// Updates the `managedFields` of `new` for a create, an update or a patch other than apply.
    ///
    /// Both objects are normalized and defaulted. For a create, `live` is the normalized empty
    /// object, without defaults.
    pub fn update(&self, live: &Value, new: &mut Value) {
        let sent = &new["metadata"]["managedFields"];
        let may_set = self.subresource.is_empty();
        let mut entries = match managers::read(new) {
            _ if may_set && *sent == json!([{}]) => Vec::new(),
            Some(entries) if may_set && !entries.is_empty() => entries,
            _ => managers::read(live).unwrap_or_default(),
        };
        // A stored object without entries is not tracked until somebody applies it.
        if !entries.is_empty() || live["metadata"]["uid"].is_null() {
            let changes = self.changes(live, new);
            release(&mut entries, &changes);
            if !changes.written.is_empty() {
                let mut own = self.take_own(&mut entries, Operation::Update);
                own.fields.extend(&changes.written);
                own.time = Some(self.now.to_owned());
                entries.push(own);
            }
        }
        managers::write(new, entries);
    }

    /// Returns `live` with `config` applied, and with its `managedFields`. The result still has to
    /// be normalized and defaulted. For a create, `live` is the normalized empty object.
    ///
    /// `config` is not normalized, because that would add fields that the client did not set.
    /// `canonical` normalizes the merged object before it is compared with `live`, so that
    /// `cpu: 0.5` does not conflict with `cpu: 500m`.
    pub fn apply(
        &self,
        live: &Value,
        config: &Value,
        force: bool,
        canonical: impl FnOnce(&mut Value),
    ) -> Result<Value, PatchError> {
        if !config.is_object() {
            return Err(PatchError::Malformed("the configuration must be an object".into()));
        }
        if !config["metadata"]["managedFields"].is_null() {
            return Err(PatchError::Malformed("metadata.managedFields must be nil".into()));
        }
        let node = Node::from(self.schema);
        check(node, config).map_err(PatchError::Schema)?;
        let mut entries = managers::read(live).unwrap_or_default();
        if entries.is_empty() && !live["metadata"]["uid"].is_null() {
            let first = Self { name: "before-first-apply", subresource: "", ..*self };
            let fields = first.changes(&json!({"metadata": {}}), live).written;
            entries.push(Entry { fields, ..first.take_own(&mut Vec::new(), Operation::Update) });
        }
        let mut own = self.take_own(&mut entries, Operation::Apply);
        let before = std::mem::replace(&mut own.fields, self.ownable(FieldSet::of(node, config)));

        let mut merged = live.clone();
        merge(node, &mut merged, config);
        let mut owned = FieldSet::of(node, config);
        entries.iter().for_each(|entry| owned.extend(&entry.fields));
        prune(node, &mut merged, &before, &owned);
        canonical(&mut merged);

        let mut changes = self.changes(live, &merged);
        // Normalizing may add empty fields, which the applier did not write.
        changes.written = changes.written.intersection(&own.fields);
        if !force {
            self.check_conflicts(live, &entries, &changes)?;
        }
        release(&mut entries, &changes);
        if !changes.written.is_empty() || !changes.removed.is_empty() {
            own.time = Some(self.now.to_owned());
        }
        own.api_version = self.api_version.to_owned();
        entries.push(own);
        managers::write(&mut merged, entries);
        self.update_last_applied(&mut merged, config);
        Ok(merged)
    }

    fn check_conflicts(
        &self,
        live: &Value,
        others: &[Entry],
        changes: &Changes,
    ) -> Result<(), PatchError> {
        let mut contested = changes.written.clone();
        contested.subtract(&self.client_side_fields(live));
        let mut conflicts = Vec::new();
        for other in others {
            let paths = other.fields.intersection(&contested).paths();
            conflicts.extend(
                paths.into_iter().map(|field| Conflict { manager: other.describe(), field }),
            );
        }
        conflicts.sort_by(|a, b| a.manager.cmp(&b.manager));
        if conflicts.is_empty() { Ok(()) } else { Err(PatchError::Conflicts(conflicts)) }
    }

    /// Returns the fields that kubectl's client-side apply set and nobody changed since. kubectl
    /// may take them over when it moves to server-side apply.
    fn client_side_fields(&self, live: &Value) -> FieldSet {
        let text = live["metadata"]["annotations"][LAST_APPLIED].as_str();
        let text = text.filter(|_| self.name == "kubectl").unwrap_or_default();
        let Ok(applied) = serde_json::from_str::<Value>(text) else { return FieldSet::default() };
        let mut fields = FieldSet::of(self.schema.into(), &applied);
        let changes = self.changes(&applied, live);
        fields.subtract(&changes.written);
        fields.subtract(&changes.removed);
        fields
    }

    /// Keeps kubectl's annotation current, so that the user can return to client-side apply.
    fn update_last_applied(&self, merged: &mut Value, config: &Value) {
        let pointer = format!("/metadata/annotations/{}", LAST_APPLIED.replace('/', "~1"));
        let Some(annotation) = merged.pointer_mut(&pointer).filter(|_| self.name == "kubectl")
        else {
            return;
        };
        let mut config = config.clone();
        if let Some(Value::Object(annotations)) = config.pointer_mut("/metadata/annotations") {
            annotations.remove(LAST_APPLIED);
        }
        *annotation = format!("{config}\n").into();
    }

    fn changes(&self, old: &Value, new: &Value) -> Changes {
        let changes = Changes::between(self.schema.into(), Some(old), Some(new));
        Changes { written: self.ownable(changes.written), removed: self.ownable(changes.removed) }
    }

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

/// Takes the changed fields from their owners.
fn release(entries: &mut [Entry], changes: &Changes) {
    for entry in entries {
        entry.fields.subtract(&changes.written);
        entry.fields.subtract(&changes.removed);
    }
}
