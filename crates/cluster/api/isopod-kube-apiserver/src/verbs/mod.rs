//! The verbs. Each takes a routed [`Call`] and returns objects; only this file and the two that
//! read collections build responses.

mod create;
mod delete;
mod list;
mod patch;
mod pods;
mod scale;
mod update;
mod watch;

use std::sync::Arc;

use isopod_kube_storage::{Object, Revision, StorageError, Write};
use serde_json::Value;

pub(crate) use self::create::{generate_name, new_uid};
pub(crate) use self::delete::DeleteOptions;
pub(crate) use self::patch::Change;
use crate::admission::Operation;
use crate::call::Call;
use crate::decode::{Input, text};
use crate::encode::{Encoder, Response};
use crate::request::RequestInfo;
use crate::{ApiError, Result, Server, notices, services};

/// The deepest object that is stored, with its `managedFields`. The margin to the JSON parser's
/// limit of 128 keeps it readable inside a list or a review.
const STORED_DEPTH_MAX: usize = 120;

impl Server {
    pub(crate) async fn dispatch(
        self: &Arc<Self>,
        call: Call,
        info: &RequestInfo,
        input: &Input,
        encoder: Encoder,
    ) -> Result<Response> {
        let (query, is_stored) = (&info.query, call.served.verbs.contains(&"watch"));
        if let Some(warning) = notices::deprecation(&call.served) {
            call.warnings.add(warning);
        }
        Ok(match (info.verb, call.subresource.as_str()) {
            ("list", _) => self.list(&call, query, &encoder).await?,
            ("watch", _) => self.watch(&call, query, encoder).await?,
            ("get", subresource) => {
                self.reach(list::resource_version(query)?).await?;
                let object = self.cached(&call).await?.ok_or_else(|| call.not_found())?;
                match subresource {
                    "scale" => {
                        encoder.value(200, &call.served.strategy.scale(&call.served.view(&object))?)
                    }
                    _ => encoder.object(200, &object),
                }
            }
            ("create", "eviction") => {
                encoder.value(201, &self.evict(&call, call.decode(input)?).await?)
            }
            ("create", subresource) if subresource == "binding" || call.served.is("Binding") => {
                encoder.value(201, &self.bind(&call, call.decode(input)?).await?)
            }
            ("create", "") if is_stored => {
                // Admission must see a namespace or a quota that another server has just stored.
                self.storage.sync().await?;
                encoder.object(201, &*self.create(&call, call.decode(input)?).await?)
            }
            ("create", _) => encoder.value(201, &self.review(&call, call.decode(input)?).await?),
            ("update" | "patch", subresource) => {
                let change = match info.verb {
                    "update" => Change::Replace(call.decode(input)?),
                    _ => Change::from_patch(&call, query, input)?,
                };
                if subresource == "scale" {
                    return Ok(encoder.value(200, &self.scale(&call, &change).await?));
                }
                let (object, is_new) = self.update(&call, &change).await?;
                encoder.object(if is_new { 201 } else { 200 }, &object)
            }
            ("delete", _) => {
                let (call, options) = DeleteOptions::from_request(call, query, input)?;
                let (object, is_gone) = self.delete(&call, &options).await?;
                if is_gone
                    && !call.served.builtin.is_some_and(|resource| resource.returns_deleted_object)
                {
                    return Ok(encoder.value(200, &delete::status(&call, &object)));
                }
                encoder.object(
                    if !is_gone && options.orphan_dependents == Some(false) { 202 } else { 200 },
                    &object,
                )
            }
            ("deletecollection", _) => {
                let (call, options) = DeleteOptions::from_request(call, query, input)?;
                let (objects, metadata) = self.select(&call, query).await?;
                self.delete_all(&call, &objects, &options).await?;
                encoder.list(&objects, metadata)
            }
            _ => return Err(ApiError::method_not_allowed()),
        })
    }

    /// Returns the current version of the call's object.
    async fn load(&self, call: &Call) -> Result<Option<Arc<Object>>> {
        self.storage.sync().await?;
        self.cached(call).await
    }

    async fn cached(&self, call: &Call) -> Result<Option<Arc<Object>>> {
        let mut object = self.storage.get(&call.key());
        self.convert_stored(&call.served, object.iter_mut().collect()).await?;
        Ok(object)
    }

    /// The last steps of a create or an update: allocation, validation, validating admission and
    /// the write. Returns `None` if another write came first.
    async fn finish(
        &self,
        call: &Call,
        mut object: Value,
        old: Option<(&Object, &Value)>,
    ) -> Result<Option<Arc<Object>>> {
        let (served, old_value) = (&call.served, old.map(|(_, value)| value));
        let (mut allocation, mut allocated_at) = (None, None);
        if served.is("Service")
            && call.subresource.is_empty()
            && !old_value
                .is_some_and(|old| services::keep_allocation(&self.config, &mut object, old))
        {
            allocation = Some(self.allocation.lock().await);
            self.storage.sync().await?;
            allocated_at = Some(self.storage.revision());
            let state = services::State {
                services: &self.storage.all(&served.collection, ""),
                added_ranges: &self.added_service_ranges(),
                is_dry_run: call.dry_run,
            };
            services::allocate(&self.config, state, &mut object, old_value)?;
        }
        self.validate(call, &object, old_value)?;
        let operation = if old.is_some() { Operation::Update } else { Operation::Create };
        self.admit(call, operation, &object, old_value).await?;
        let _permit = match served.builtin.is_none() && old.is_none() {
            true => Some(self.permit_creation(call).await?),
            false => None,
        };
        let stored = self.save(call, object, old, allocated_at).await;
        if served.is(crate::custom::DEFINITION) {
            self.refresh_custom_resources();
        }
        drop(allocation);
        stored
    }

    fn validate(&self, call: &Call, object: &Value, old: Option<&Value>) -> Result<()> {
        let served = &call.served;
        let mut errors = served.strategy.validate(&call.subresource, object, old);
        if served.group == "admissionregistration.k8s.io" && call.subresource.is_empty() {
            errors.extend(self.programs.check(object));
        }
        if !errors.is_empty() {
            return Err(ApiError::invalid(
                &served.group,
                &served.kind,
                text(object, "name"),
                &errors,
            ));
        }
        if call.subresource.is_empty() {
            if let Some(warning) = notices::no_effect(served) {
                call.warnings.add(warning);
            }
            served
                .strategy
                .warnings(object, old)
                .into_iter()
                .for_each(|warning| call.warnings.add(warning));
        }
        Ok(())
    }

    /// Writes an object, unless it is unchanged or this is a dry run. An update that removes the
    /// last finalizer of a deleted object removes the object. Returns `None` after a conflict.
    async fn save(
        &self,
        call: &Call,
        mut object: Value,
        old: Option<(&Object, &Value)>,
        collection_unchanged_since: Option<Revision>,
    ) -> Result<Option<Arc<Object>>> {
        let key = call.served.key(&call.namespace, text(&object, "name"));
        let expected = old.map_or(0, |(stored, _)| stored.revision);
        let is_released = old.is_some_and(|(_, old)| delete::is_released(call, &object, old));
        let is_unchanged = old.is_some_and(|(_, old)| update::keep_if_equivalent(&mut object, old));
        let object = self.convert_for_storage(&call.served, object).await?;
        // A custom object may read the same, and yet be stored in an earlier version. Writing it
        // back unchanged is how Kubernetes migrates it.
        let is_unchanged = is_unchanged
            && (call.served.builtin.is_some()
                || self.storage.get(&key).is_some_and(|stored| stored.parse() == object));
        if exceeds_depth(&object, STORED_DEPTH_MAX) {
            return Err(ApiError::bad_request(format!(
                "the object is nested deeper than {STORED_DEPTH_MAX} levels"
            )));
        }
        let write =
            Write { collection_unchanged_since, ..Write::new(&key, expected, &call.user.name) };
        let detached = || Arc::new(Object::detached(&key.path, expected, &object));
        let result = match () {
            () if call.dry_run && old.is_none() && self.storage.get(&key).is_some() => {
                Err(StorageError::Conflict)
            }
            () if call.dry_run => Ok(detached()),
            () if is_released => {
                self.revoke_if_node(call, text(&object, "uid")).await?;
                self.storage.delete(write).await.map(|_| detached())
            }
            () if is_unchanged => Ok(detached()),
            () => {
                let started = std::time::Instant::now();
                let result = self.storage.put(write, &object).await;
                let labels = [
                    call.served.group.as_str(),
                    if old.is_some() { "update" } else { "create" },
                    &call.served.plural,
                ];
                self.metrics.observe(&crate::metrics::STORE_DURATION, &labels, started.elapsed());
                result
            }
        };
        match result {
            Err(StorageError::Conflict) => Ok(None),
            result => {
                let mut stored = result?;
                self.convert_stored(&call.served, vec![&mut stored]).await?;
                Ok(Some(stored))
            }
        }
    }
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
