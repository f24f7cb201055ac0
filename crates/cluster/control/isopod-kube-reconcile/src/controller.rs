//! The description of a controller: the kind that it reconciles, and when it runs.

use std::any::Any;

use crate::change::Change;
use crate::object::{Data, Object, Typed};
use crate::plan::Plan;
use crate::{Cache, Key};

/// A controller of the kind `K`, which remembers an `S` about each object.
pub(crate) struct Controller<K: ?Sized, S = ()> {
    name: &'static str,
    reconciler: Reconciler<K, S>,
    applies: fn(&Cache, &K) -> bool,
    triggers: fn(&Cache, &Change<'_>) -> Vec<Key>,
}

enum Reconciler<K: ?Sized, S> {
    Stateless(for<'a> fn(&mut Plan<'a>, &'a K)),
    Stateful(for<'a> fn(&mut Plan<'a>, &'a K, &mut S)),
}

impl<K: ?Sized> Controller<K> {
    /// `name` is the component in its Events. Each change of an object of the kind runs it.
    pub(crate) const fn new(
        name: &'static str,
        reconcile: for<'a> fn(&mut Plan<'a>, &'a K),
    ) -> Self {
        Self::with(name, Reconciler::Stateless(reconcile))
    }
}

impl<K: ?Sized, S> Controller<K, S> {
    /// The state starts as its default. It is lost with the object, when the controller no longer
    /// applies to the object, and at a restart.
    pub(crate) const fn stateful(
        name: &'static str,
        reconcile: for<'a> fn(&mut Plan<'a>, &'a K, &mut S),
    ) -> Self {
        Self::with(name, Reconciler::Stateful(reconcile))
    }

    const fn with(name: &'static str, reconciler: Reconciler<K, S>) -> Self {
        Self { name, reconciler, applies: |_, _| true, triggers: |_, _| Vec::new() }
    }

    /// Skips the objects that need no work, which keeps the queue short for a large kind.
    pub(crate) const fn only(mut self, applies: fn(&Cache, &K) -> bool) -> Self {
        self.applies = applies;
        self
    }

    /// `triggers` returns the objects to reconcile after a change of any other object.
    pub(crate) const fn triggered_by(
        mut self,
        triggers: fn(&Cache, &Change<'_>) -> Vec<Key>,
    ) -> Self {
        self.triggers = triggers;
        self
    }
}

/// The objects that a controller can take: those of one kind, or all.
pub(crate) trait Subject {
    fn cast(object: &dyn Object) -> Option<&Self>;

    fn includes(kind: &str) -> bool;
}

impl<K: Typed> Subject for K {
    fn cast(object: &dyn Object) -> Option<&Self> {
        object.downcast()
    }

    fn includes(kind: &str) -> bool {
        kind == K::KIND
    }
}

impl Subject for dyn Object {
    fn cast(object: &dyn Object) -> Option<&Self> {
        Some(object)
    }

    fn includes(_: &str) -> bool {
        true
    }
}

/// A [`Controller`] without its types, as the manager runs it.
pub(crate) trait AnyController: Sync {
    fn name(&self) -> &'static str;

    fn applies(&self, cache: &Cache, object: &dyn Object) -> bool;

    /// Returns the objects that a change concerns.
    fn affected(&self, cache: &Cache, change: &Change<'_>) -> Vec<Key>;

    /// Reconciles the plan's subject. Returns the next state, unless that is the default.
    fn reconcile(&self, plan: &mut Plan<'_>, state: Option<&dyn Data>) -> Option<Box<dyn Data>>;
}

impl<K, S> AnyController for Controller<K, S>
where
    K: Subject + ?Sized + 'static,
    S: Data + Clone + Default + PartialEq,
{
    fn name(&self) -> &'static str {
        self.name
    }

    fn applies(&self, cache: &Cache, object: &dyn Object) -> bool {
        K::cast(object).is_some_and(|object| (self.applies)(cache, object))
    }

    fn affected(&self, cache: &Cache, change: &Change<'_>) -> Vec<Key> {
        let mut keys = (self.triggers)(cache, change);
        if K::includes(&change.key.kind) {
            keys.push(change.key.clone());
        }
        keys
    }

    fn reconcile(&self, plan: &mut Plan<'_>, state: Option<&dyn Data>) -> Option<Box<dyn Data>> {
        let subject = K::cast(plan.subject)?;
        let state = state.and_then(|state| (state as &dyn Any).downcast_ref::<S>());
        let mut state = state.cloned().unwrap_or_default();
        match self.reconciler {
            Reconciler::Stateless(reconcile) => reconcile(plan, subject),
            Reconciler::Stateful(reconcile) => reconcile(plan, subject, &mut state),
        }
        if state == S::default() { None } else { Some(Box::new(state)) }
    }
}
