//! A change of one object, and the other objects that it concerns.

use crate::object::{Object, Typed};
use crate::selector::Selecting;
use crate::{Cache, Key};

/// A change that the cache has just taken.
pub(crate) struct Change<'a> {
    pub(crate) key: &'a Key,
    pub(crate) old: Option<&'a dyn Object>,
    pub(crate) new: Option<&'a dyn Object>,
}

impl<'a> Change<'a> {
    pub(crate) fn is<K: Typed>(&self) -> bool {
        self.key.kind == K::KIND
    }

    pub(crate) fn namespace(&self) -> &'a str {
        &self.key.namespace
    }

    pub(crate) fn name(&self) -> &'a str {
        &self.key.name
    }

    /// Returns the object before and after the change, where it existed.
    pub(crate) fn versions(&self) -> impl Iterator<Item = &'a dyn Object> + use<'a> {
        self.old.into_iter().chain(self.new)
    }

    /// Returns the versions, if the object has this kind.
    pub(crate) fn versions_of<K: Typed>(&self) -> impl Iterator<Item = &'a K> + use<'a, K> {
        self.versions().filter_map(|version| version.downcast())
    }

    /// Returns the new version, if there is one of this kind.
    pub(crate) fn current<K: Typed>(&self) -> Option<&'a K> {
        self.new?.downcast()
    }

    /// Returns whether the object has this kind, and has appeared, gone, or changed in `part`.
    pub(crate) fn affects<K: Typed, T: PartialEq>(&self, part: impl Fn(&'a K) -> T) -> bool {
        let part = |version: Option<&'a dyn Object>| version?.downcast::<K>().map(&part);
        self.is::<K>() && part(self.old) != part(self.new)
    }

    /// Returns the object's controller, before and after, if it has this kind.
    pub(crate) fn owners<K: Typed>(&self) -> Vec<Key> {
        let owners = self.versions().filter_map(|version| version.controller());
        let owners = owners.filter(|owner| owner.kind == K::KIND);
        owners.map(|owner| K::key_of(self.namespace(), &owner.name)).collect()
    }

    /// Returns the object's controller if it has this kind, or else those that might adopt it.
    pub(crate) fn controllers<K: Selecting>(&self, cache: &Cache) -> Vec<Key> {
        let mut keys = self.owners::<K>();
        if self.new.is_some_and(|new| new.controller().is_none()) {
            keys.extend(self.selected_by::<K>(cache));
        }
        keys
    }

    /// Returns the objects of a kind whose selector matches the object, before or after.
    pub(crate) fn selected_by<K: Selecting>(&self, cache: &Cache) -> Vec<Key> {
        let selects = |candidate: &&K| self.versions().any(|own| candidate.selects(own.meta()));
        keys(cache.in_namespace::<K>(self.namespace()).filter(selects))
    }
}

pub(crate) fn keys<'a, O: Object + ?Sized>(objects: impl IntoIterator<Item = &'a O>) -> Vec<Key> {
    objects.into_iter().map(Object::cache_key).collect()
}
