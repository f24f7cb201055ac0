//! The description of a controller, and the changes that trigger it.

use serde_json::Value;

use crate::object::{Fields, Object, selector};
use crate::plan::Plan;
use crate::{Cache, Key};

pub(crate) struct Controller {
    /// The component in its Events.
    pub(crate) name: &'static str,
    /// The kind that it reconciles. Each change of such an object runs it.
    pub(crate) kind: &'static str,
    /// Whether an object needs any work. It keeps the queue short for kinds with many objects.
    pub(crate) applies: fn(&Cache, &Value) -> bool,
    pub(crate) reconcile: for<'a> fn(&mut Plan<'a>, &'a Value),
    /// Returns the objects to reconcile after any change.
    pub(crate) triggers: fn(&Cache, &Change<'_>) -> Vec<Key>,
}

impl Controller {
    pub(crate) const fn new(
        name: &'static str,
        kind: &'static str,
        reconcile: for<'a> fn(&mut Plan<'a>, &'a Value),
    ) -> Self {
        Self { name, kind, applies: |_, _| true, reconcile, triggers: |_, _| Vec::new() }
    }

    pub(crate) const fn only(self, applies: fn(&Cache, &Value) -> bool) -> Self {
        Self { applies, ..self }
    }

    pub(crate) const fn triggered_by(self, triggers: fn(&Cache, &Change<'_>) -> Vec<Key>) -> Self {
        Self { triggers, ..self }
    }
}

/// A change that the cache has just taken. A side is null if the object did not exist.
pub(crate) struct Change<'a> {
    pub(crate) key: &'a Key,
    pub(crate) old: &'a Value,
    pub(crate) new: &'a Value,
}

impl<'a> Change<'a> {
    pub(crate) fn kind(&self) -> &'a str {
        &self.key.kind
    }

    pub(crate) fn namespace(&self) -> &'a str {
        &self.key.namespace
    }

    pub(crate) fn versions(&self) -> impl Iterator<Item = &'a Value> + use<'a> {
        [self.old, self.new].into_iter().filter(|version| !version.is_null())
    }

    /// Whether the value at a JSON pointer differs.
    pub(crate) fn affects(&self, pointer: &str) -> bool {
        self.old.pointer(pointer) != self.new.pointer(pointer)
    }

    /// Returns the object's controller, before and after, if it has this kind.
    pub(crate) fn owners(&self, kind: &str) -> Vec<Key> {
        let owners = self.versions().filter_map(Object::controller);
        let key = |owner: &Value| Key::new(kind, self.namespace(), owner["name"].text());
        owners.filter(|owner| owner["kind"] == kind).map(key).collect()
    }

    /// Returns the object's controller if it has this kind, or else those that might adopt it.
    pub(crate) fn controllers(&self, cache: &Cache, kind: &str) -> Vec<Key> {
        let mut keys = self.owners(kind);
        if !self.new.is_null() && self.new.controller().is_none() {
            keys.extend(self.selected_by(cache, kind));
        }
        keys
    }

    /// Returns the objects of a kind whose selector matches the object, before or after.
    pub(crate) fn selected_by(&self, cache: &Cache, kind: &str) -> Vec<Key> {
        let selects = |candidate: &&Value| {
            let plain = &candidate["spec"]["selector"];
            let plain = plain.get("matchLabels").unwrap_or(plain);
            // Most candidates fail on a plain label, which spares parsing their selector.
            let might = |version: &Value| {
                let mut pairs = plain.members().filter(|(_, value)| value.is_string());
                pairs.all(|(key, value)| version.label(key) == value.as_str())
            };
            self.versions().filter(|version| might(version)).any(|version| {
                selector(candidate).is_some_and(|own| own.matches_json(version.metadata("labels")))
            })
        };
        keys(cache.list(kind, self.namespace()).filter(selects))
    }
}

pub(crate) fn keys<'a>(objects: impl IntoIterator<Item = &'a Value>) -> Vec<Key> {
    objects.into_iter().map(Key::of).collect()
}
