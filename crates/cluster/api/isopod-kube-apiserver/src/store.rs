//! Reads and writes single objects in their stored form, below admission and validation.

use std::sync::Arc;

use isopod_kube_storage::{Object, Revision, StorageError, Write};
use serde_json::Value;

use crate::access::NodeEpochs;
use crate::call::Call;
use crate::decode::metadata_text;
use crate::metrics::{Metrics, STORE_DURATION};
use crate::objects::Objects;
use crate::versions::Converter;
use crate::{ApiError, Result};

/// The deepest object that is stored, with its `managedFields`. The margin to the JSON parser's
/// limit of 128 keeps it readable inside a list or a review.
const STORED_DEPTH_MAX: usize = 120;

/// The storage of objects in the version of a call. Every write is a compare-and-swap.
pub(crate) struct Store {
    pub(crate) objects: Objects,
    pub(crate) converter: Arc<Converter>,
    pub(crate) epochs: NodeEpochs,
    pub(crate) metrics: Arc<Metrics>,
}

impl Store {
    /// Returns the current version of the call's object.
    pub(crate) async fn load(&self, call: &Call) -> Result<Option<Arc<Object>>> {
        self.objects.storage.sync().await?;

        let mut object = self.objects.storage.get(&call.key());
        self.converter.convert_stored(&call.served, object.iter_mut().collect()).await?;
        Ok(object)
    }

    /// Changes the call's object without admission or validation.
    pub(crate) async fn edit(
        &self,
        call: &Call,
        change: impl Fn(&mut Value) -> Result<()>,
    ) -> Result<()> {
        loop {
            let stored = self.load(call).await?.ok_or_else(|| call.not_found())?;
            let old = call.served.view(&stored);
            let mut new = old.clone();
            change(&mut new)?;
            call.normalize(&mut new).map_err(ApiError::internal)?;
            if self.save(call, new, Some((&stored, &old)), None).await?.is_some() {
                return Ok(());
            }
        }
    }

    /// Writes an object, unless it is unchanged or this is a dry run. An update that removes the
    /// last finalizer of a deleted object removes the object. Returns `None` after a conflict.
    pub(crate) async fn save(
        &self,
        call: &Call,
        mut object: Value,
        old: Option<(&Object, &Value)>,
        collection_unchanged_since: Option<Revision>,
    ) -> Result<Option<Arc<Object>>> {
        let key = call.served.key(&call.namespace, metadata_text(&object, "name"));
        let expected = old.map_or(0, |(stored, _)| stored.revision);
        if old.is_some_and(|(_, old)| is_released(call, &object, old)) {
            return self.release(call, object, expected).await;
        }

        fill_null_bytes(call, &mut object);
        let is_unchanged = old.is_some_and(|(_, old)| keep_if_equivalent(&mut object, old));
        let object = self.converter.convert_for_storage(&call.served, object).await?;

        // A custom object may read the same, and yet be stored in an earlier version. Writing it
        // back unchanged is how Kubernetes migrates it.
        let is_unchanged = is_unchanged
            && (call.served.builtin.is_some()
                || self.objects.storage.get(&key).is_some_and(|stored| stored.parse() == object));
        check_depth(&object)?;

        let write =
            Write { collection_unchanged_since, ..Write::new(&key, expected, &call.user.name) };
        let detached = || Arc::new(Object::detached(&key.path, expected, &object));
        let result = match () {
            () if call.dry_run && old.is_none() && self.objects.storage.get(&key).is_some() => {
                Err(StorageError::Conflict)
            }
            // The dry run of a create echoes any `resourceVersion` that it was sent.
            () if call.dry_run && old.is_none() => {
                let sent = metadata_text(&object, "resourceVersion").parse().unwrap_or(0);
                Ok(Arc::new(Object::detached(&key.path, sent, &object)))
            }
            () if call.dry_run => Ok(detached()),
            () if is_unchanged => Ok(detached()),
            () => {
                let started = std::time::Instant::now();
                let result = self.objects.storage.put(write, &object).await;
                let labels = [
                    call.served.group.as_str(),
                    if old.is_some() { "update" } else { "create" },
                    &call.served.plural,
                ];
                self.metrics.observe(&STORE_DURATION, &labels, started.elapsed());
                result
            }
        };

        match result {
            Err(StorageError::Conflict) => Ok(None),
            result => {
                let mut stored = result?;
                self.converter.convert_stored(&call.served, vec![&mut stored]).await?;
                Ok(Some(stored))
            }
        }
    }

    /// Removes an object in place of its last update. That update is never stored, so it is
    /// returned without a round trip through the conversion webhook.
    async fn release(
        &self,
        call: &Call,
        mut object: Value,
        revision: Revision,
    ) -> Result<Option<Arc<Object>>> {
        check_depth(&object)?;
        let uid = metadata_text(&object, "uid");
        if !call.dry_run && self.remove(call, uid, revision).await?.is_none() {
            return Ok(None);
        }
        if call.served.builtin.is_some() {
            call.served.strategy.write_stored(&mut object);
        }
        Ok(Some(Arc::new(Object::detached(&call.key().path, revision, &object))))
    }

    /// Removes the call's object, which has this `uid`. Returns the revision of the removal, or
    /// `None` if the object is no longer at `revision`.
    pub(crate) async fn remove(
        &self,
        call: &Call,
        uid: &str,
        revision: Revision,
    ) -> Result<Option<Revision>> {
        self.epochs.revoke_if_node(call, uid).await?;

        match self.objects.storage.delete(Write::new(&call.key(), revision, &call.user.name)).await
        {
            Err(StorageError::Conflict) => Ok(None),
            result => Ok(Some(result?)),
        }
    }
}

/// Makes a null among a Secret's or a ConfigMap's bytes empty, as Kubernetes' stored form does.
fn fill_null_bytes(call: &Call, object: &mut Value) {
    let field = match call.served.builtin.map(|resource| resource.kind) {
        Some("Secret") => "data",
        Some("ConfigMap") => "binaryData",
        _ => return,
    };
    if let Some(Value::Object(entries)) = object.get_mut(field) {
        entries.values_mut().filter(|value| value.is_null()).for_each(|value| *value = "".into());
    }
}

/// Returns whether a finalizer keeps an object from being removed.
pub(crate) fn has_finalizers(call: &Call, object: &Value) -> bool {
    let any = |list: &Value| list.as_array().is_some_and(|list| !list.is_empty());
    any(&object["metadata"]["finalizers"])
        || (call.served.is("Namespace") && any(&object["spec"]["finalizers"]))
}

/// Whether an update removes the last thing that kept a deleted object.
pub(crate) fn is_released(call: &Call, new: &Value, old: &Value) -> bool {
    !old["metadata"]["deletionTimestamp"].is_null()
        && old["metadata"]["deletionGracePeriodSeconds"].as_i64().unwrap_or(0) == 0
        && !has_finalizers(call, new)
}

/// Returns whether an update changes nothing but the times in `managedFields`, and undoes that.
fn keep_if_equivalent(new: &mut Value, old: &Value) -> bool {
    const POINTER: &str = "/metadata/managedFields";
    let timeless = |entries: &Value| {
        let mut entries = entries.as_array().cloned().unwrap_or_default();
        entries
            .iter_mut()
            .filter_map(Value::as_object_mut)
            .for_each(|entry| drop(entry.remove("time")));
        entries.sort_by_cached_key(|entry| {
            ["manager", "operation", "subresource"].map(|name| entry[name].to_string())
        });
        entries
    };

    let (Some(entries), Some(old_entries)) = (new.pointer_mut(POINTER), old.pointer(POINTER))
    else {
        return new == old;
    };
    let entries = std::mem::replace(entries, old_entries.clone());
    let is_equivalent = new == old && timeless(&entries) == timeless(old_entries);
    if !is_equivalent {
        new["metadata"]["managedFields"] = entries;
    }
    is_equivalent
}

fn check_depth(object: &Value) -> Result<()> {
    if exceeds_depth(object, STORED_DEPTH_MAX) {
        return Err(ApiError::bad_request(format!(
            "the object is nested deeper than {STORED_DEPTH_MAX} levels"
        )));
    }
    Ok(())
}

fn exceeds_depth(value: &Value, limit: usize) -> bool {
    match value {
        Value::Array(items) => {
            limit == 0 || items.iter().any(|item| exceeds_depth(item, limit - 1))
        }
        Value::Object(members) => {
            limit == 0 || members.values().any(|member| exceeds_depth(member, limit - 1))
        }
        _ => false,
    }
}
