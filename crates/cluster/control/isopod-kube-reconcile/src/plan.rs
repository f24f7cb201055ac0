//! The inputs of one run of a reconciler, and the actions that it collects.

use isopod_kube_types::core::Namespace;
use isopod_kube_types::meta::{DeleteOptions, DeletionPropagation, ObjectMeta, Preconditions};
use isopod_kube_types::{HasStatus, Json, Meta, PartialObject, Time, merge_patch};
use serde_json::{Value, json};

use crate::action::{Answer, Event, Failure, Query, Verb, Write};
use crate::object::{Object, Typed};
use crate::{Cache, HelmOptions, Key, Limits, Millis, SECOND, Settings};

/// The pause after a read that failed.
const READ_RETRY: Millis = 5 * SECOND;
const STATUS: &str = "status";

pub(crate) struct Plan<'a> {
    pub(crate) cache: &'a Cache,
    pub(crate) settings: &'a Settings,
    pub(crate) limits: &'a Limits,
    /// The settings of the Helm controller, unless it is disabled.
    pub(crate) helm: Option<&'a HelmOptions>,
    /// The time on the monotonic clock, which measures durations. It is no date: see [`Plan::time`].
    pub(crate) now: Millis,
    /// The wall clock's lead over the monotonic one.
    pub(crate) clock_offset: Millis,
    /// The object that is reconciled.
    pub(crate) subject: &'a dyn Object,
    /// The write that failed in the previous run, unless that was a lost race.
    pub(crate) last_failure: Option<&'a (Verb, Failure)>,
    pub(crate) answers: &'a [(Query, Answer)],
    pub(crate) queries: Vec<Query>,
    pub(crate) writes: Vec<Write>,
    pub(crate) events: Vec<Event>,
    pub(crate) wake_at: Option<Millis>,
}

/// An object as the API server has it now.
pub(crate) enum Live<T> {
    Found(T),
    Missing,
    /// The answer is outstanding, or the read failed. The reconciler will run again.
    Unknown,
}

impl<T> Live<T> {
    pub(crate) fn is_missing(&self) -> bool {
        matches!(self, Self::Missing)
    }
}

/// The write that was just planned, if one was needed.
pub(crate) struct Planned<'p> {
    write: Option<&'p mut Write>,
    cache: &'p Cache,
    subject: &'p dyn Object,
}

impl Planned<'_> {
    pub(crate) fn is_needed(&self) -> bool {
        self.write.is_some()
    }

    /// Records a normal Event if the write succeeds.
    pub(crate) fn report(mut self, reason: &'static str, message: impl Into<String>) -> Self {
        if let Some(write) = &mut self.write {
            write.on_success = Some(event(self.cache, self.subject, reason, message.into()));
        }
        self
    }

    /// Records a warning if the write succeeds.
    pub(crate) fn report_warning(mut self, reason: &'static str, message: &str) -> Self {
        if let Some(write) = &mut self.write {
            write.on_success = Some(warning(self.cache, self.subject, reason, message.into()));
        }
        self
    }

    /// Records a warning if the write fails.
    pub(crate) fn or_warn(mut self, reason: &'static str, message: impl Into<String>) -> Self {
        if let Some(write) = &mut self.write {
            write.on_failure = Some(warning(self.cache, self.subject, reason, message.into()));
        }
        self
    }

    /// Makes the write even if an earlier write of the plan has failed.
    pub(crate) fn even_after_failure(mut self) -> Self {
        if let Some(write) = &mut self.write {
            write.needs_success = false;
        }
        self
    }

    /// Skips the write if an earlier write fails. That is the default, except for the status of
    /// an object other than a pod.
    pub(crate) fn after_success(mut self) -> Self {
        if let Some(write) = &mut self.write {
            write.needs_success = true;
        }
        self
    }
}

/// Time, reads and Events.
impl<'a> Plan<'a> {
    /// Returns the time of this run, as objects record it.
    pub(crate) fn time(&self) -> Time {
        Time::from_millis(self.date())
    }

    /// Returns the time on the wall clock.
    pub(crate) fn date(&self) -> Millis {
        self.now + self.clock_offset
    }

    /// Like [`Self::wake`], for a time on the wall clock.
    pub(crate) fn wake_on(&mut self, date: Millis) {
        self.wake(date.saturating_sub(self.clock_offset));
    }

    /// Like [`Self::has_passed`], for a time on the wall clock, such as one from an object.
    pub(crate) fn has_date_passed(&mut self, date: Millis) -> bool {
        self.has_passed(date.saturating_sub(self.clock_offset))
    }

    /// Runs the reconciler again at this monotonic time, unless something runs it earlier.
    pub(crate) fn wake(&mut self, time: Millis) {
        self.wake_at = Some(self.wake_at.map_or(time, |earlier| earlier.min(time)));
    }

    /// Whether a monotonic time has come. If not, the reconciler runs again then.
    pub(crate) fn has_passed(&mut self, time: Millis) -> bool {
        if time > self.now {
            self.wake(time);
        }
        time <= self.now
    }

    /// Returns the answer, or `None` if it is outstanding. A run with an outstanding query has no
    /// other effect. An answer that does not decode as `T` counts as a failure.
    pub(crate) fn ask<T: Json>(&mut self, query: Query) -> Option<Result<T, Failure>> {
        let decode = |answer: &Value| {
            let malformed = |error| Failure { code: 0, message: format!("in the answer, {error}") };
            T::from_json(answer).map_err(malformed)
        };
        Some(self.answer(query)?.as_ref().map_err(Failure::clone).and_then(decode))
    }

    fn answer(&mut self, query: Query) -> Option<&'a Answer> {
        let answer = self.answers.iter().find(|(asked, _)| *asked == query);
        if answer.is_none() && !self.queries.contains(&query) {
            self.queries.push(query);
        }
        answer.map(|(_, answer)| answer)
    }

    /// Reads an object from the API server, past the cache.
    pub(crate) fn read<K: Typed>(&mut self, namespace: &str, name: &str) -> Live<K> {
        self.read_as(&K::key_of(namespace, name))
    }

    /// Reads the metadata of an object of any kind from the API server.
    pub(crate) fn read_metadata(&mut self, key: &Key) -> Live<PartialObject> {
        self.read_as(key)
    }

    fn read_as<T: Json>(&mut self, key: &Key) -> Live<T> {
        let Some(collection) = self.cache.collection(&key.kind) else {
            return Live::Unknown;
        };
        match self.ask(Query::Get(collection.path(&key.namespace, &key.name))) {
            Some(Ok(object)) => Live::Found(object),
            // A server that lacks the kind answers 404 even for an object that exists.
            Some(Err(failure)) if failure.code == 404 && self.cache.is_served(&key.kind) => {
                Live::Missing
            }
            Some(Err(failure)) => {
                tracing::debug!("cannot read {} {}: {}", key.kind, key.name, failure.message);
                self.wake(self.now + READ_RETRY);
                Live::Unknown
            }
            None => Live::Unknown,
        }
    }

    pub(crate) fn report(&mut self, reason: &'static str, message: impl Into<String>) {
        self.events.push(event(self.cache, self.subject, reason, message.into()));
    }

    pub(crate) fn warn(&mut self, reason: &'static str, message: impl Into<String>) {
        self.warn_about(self.subject, reason, message.into());
    }

    /// Records a warning about another object than the subject.
    pub(crate) fn warn_about(
        &mut self,
        object: &dyn Object,
        reason: &'static str,
        message: String,
    ) {
        self.events.push(warning(self.cache, object, reason, message));
    }
}

/// Writes. Each change of an object is a merge patch of what differs, so it keeps the fields that
/// the type does not know. It succeeds only if the cached version is the current one.
impl Plan<'_> {
    /// Creates an object, unless its namespace is being deleted.
    pub(crate) fn create(&mut self, object: &impl Typed) -> Planned<'_> {
        let namespace = self.cache.object::<Namespace>("", object.namespace());
        if namespace.is_some_and(Meta::is_terminating) {
            return self.nothing();
        }
        self.write(Verb::Create, object.cache_key(), "", object.to_json())
    }

    pub(crate) fn update<K: Typed>(&mut self, old: &K, edit: impl FnOnce(&mut K)) -> Planned<'_> {
        let mut new = old.clone();
        edit(&mut new);
        if new == *old {
            return self.nothing();
        }

        // Clearing the old `resourceVersion` puts it into the patch, where it is a precondition.
        let mut unversioned = old.clone();
        unversioned.meta_mut().resource_version.clear();
        match merge_patch(&unversioned, &new) {
            Some(patch) => self.write(Verb::Patch, old.cache_key(), "", patch),
            None => self.nothing(),
        }
    }

    pub(crate) fn update_metadata(
        &mut self,
        object: &dyn Object,
        edit: impl FnOnce(&mut ObjectMeta),
    ) -> Planned<'_> {
        let mut new = object.meta().clone();
        edit(&mut new);
        self.patch_metadata(object, "", &new)
    }

    /// Sets an annotation through the status subresource, which leaves the generation as it is.
    pub(crate) fn annotate_through_status(&mut self, object: &dyn Object, key: &str, value: &str) {
        let mut new = object.meta().clone();
        new.annotations.insert(key, value);
        self.patch_metadata(object, STATUS, &new).after_success();
    }

    pub(crate) fn remove_finalizer(&mut self, object: &dyn Object, finalizer: &str) -> Planned<'_> {
        self.update_metadata(object, |new| new.finalizers.retain(|own| own != finalizer))
    }

    fn patch_metadata(
        &mut self,
        object: &dyn Object,
        subresource: &'static str,
        new: &ObjectMeta,
    ) -> Planned<'_> {
        if new == object.meta() {
            return self.nothing();
        }
        let unversioned = ObjectMeta { resource_version: String::new(), ..object.meta().clone() };
        let patch = json!({"metadata": merge_patch(&unversioned, new)});
        self.write(Verb::Patch, object.cache_key(), subresource, patch)
    }

    pub(crate) fn set_status<K>(&mut self, object: &K, status: &K::Status) -> Planned<'_>
    where
        K: Typed + HasStatus,
    {
        if status == object.status() {
            return self.nothing();
        }
        let Some(patch) = merge_patch(object.status(), status) else {
            return self.nothing();
        };
        let version = &object.meta().resource_version;
        let patch = json!({"metadata": {"resourceVersion": version}, STATUS: patch});
        self.write(Verb::Patch, object.cache_key(), STATUS, patch)
    }

    /// Deletes this object, and no successor of the same name. Its dependents follow later.
    pub(crate) fn delete(&mut self, object: &dyn Object) -> Planned<'_> {
        self.delete_with(object, None, DeleteOptions::default())
    }

    /// Deletes a pod without waiting for its node.
    pub(crate) fn delete_at_once(&mut self, pod: &dyn Object) -> Planned<'_> {
        let options = DeleteOptions { grace_period_seconds: Some(0), ..DeleteOptions::default() };
        self.delete_with(pod, None, options)
    }

    /// Deletes an object on condition that the cached version is the current one.
    pub(crate) fn delete_unchanged(
        &mut self,
        object: &dyn Object,
        propagation: DeletionPropagation,
    ) -> Planned<'_> {
        let version = object.meta().resource_version.clone();
        let options = DeleteOptions { propagation_policy: Some(propagation), ..Default::default() };
        self.delete_with(object, Some(version), options)
    }

    fn delete_with(
        &mut self,
        object: &dyn Object,
        resource_version: Option<String>,
        mut options: DeleteOptions,
    ) -> Planned<'_> {
        let uid = Some(object.uid().to_owned());
        let preconditions = Preconditions { uid, resource_version, ..Preconditions::default() };
        options.preconditions = Some(Box::new(preconditions));
        options.propagation_policy.get_or_insert(DeletionPropagation::Background);
        self.write(Verb::Delete, object.cache_key(), "", options.to_json())
    }

    /// Plans a request. An empty `subresource` means the object itself.
    pub(crate) fn write(
        &mut self,
        verb: Verb,
        key: Key,
        subresource: &'static str,
        body: Value,
    ) -> Planned<'_> {
        let Some(collection) = self.cache.collection(&key.kind) else {
            tracing::debug!("cannot write {} {}: the kind is unknown", key.kind, key.name);
            return self.nothing();
        };
        let name = if verb == Verb::Create { "" } else { &key.name };
        let mut path = collection.path(&key.namespace, name);
        if !subresource.is_empty() {
            path = format!("{path}/{subresource}");
        }

        // An owner's status must show a failure, so it is written after one too. A pod's status is
        // no such report: the controllers write it as a step, for example before a deletion.
        let reports_outcome = subresource == STATUS && key.kind != "Pod";
        let needs_success = !reports_outcome;
        self.writes.push(Write {
            verb,
            key,
            subresource,
            path,
            body,
            needs_success,
            on_success: None,
            on_failure: None,
        });
        Planned { write: self.writes.last_mut(), cache: self.cache, subject: self.subject }
    }

    fn nothing(&self) -> Planned<'_> {
        Planned { write: None, cache: self.cache, subject: self.subject }
    }
}

fn event(cache: &Cache, object: &dyn Object, reason: &'static str, message: String) -> Event {
    let mut regarding = PartialObject::default();
    if let Some(collection) = cache.collection(object.kind_name()) {
        regarding.api_version.clone_from(&collection.api_version);
        regarding.kind.clone_from(&collection.kind);
    }
    regarding.metadata = ObjectMeta::named(object.namespace(), object.name());
    regarding.metadata.uid = object.uid().to_owned();
    Event { regarding: regarding.to_json(), is_warning: false, reason, message }
}

fn warning(cache: &Cache, object: &dyn Object, reason: &'static str, message: String) -> Event {
    Event { is_warning: true, ..event(cache, object, reason, message) }
}
