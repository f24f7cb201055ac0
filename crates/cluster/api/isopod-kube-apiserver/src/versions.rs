//! Conversion between the versions of a resource. Storage, admission and field ownership all
//! convert through this module.

use std::sync::Arc;

use isopod_kube_patch::{PatchError, Schema, Versions};
use isopod_kube_storage::Object;
use serde_json::Value;

use crate::call::Call;
use crate::custom::Definitions;
use crate::outbound::ServiceResolver;
use crate::registry::{Registry, Served};
use crate::{ApiError, Result};

const OBJECTS_PER_REVIEW: usize = 100;

/// Converts objects between versions, with a webhook where a definition names one.
pub(crate) struct Converter {
    pub(crate) registry: Arc<Registry>,
    pub(crate) definitions: Arc<Definitions>,
    pub(crate) resolver: ServiceResolver,
}

impl Converter {
    /// Returns all versions of a resource, `served` first. Those of a custom resource include the
    /// ones that are not served, since webhooks and field managers may still name them.
    pub(crate) fn versions_of(&self, served: &Arc<Served>) -> Vec<Arc<Served>> {
        let mut versions = match served.builtin {
            Some(_) => self.registry.sharing(&served.collection),
            None => self.definitions.versions(&served.collection),
        };
        versions.retain(|other| other.api_version != served.api_version);
        versions.insert(0, Arc::clone(served));
        versions
    }

    /// Converts a normalized object. A custom object is not pruned, so that it can be converted
    /// back without loss.
    pub(crate) async fn convert(
        &self,
        mut object: Value,
        from: &Served,
        to: &Served,
    ) -> Result<Value> {
        if from.api_version == to.api_version {
            return Ok(object);
        }

        match &from.conversion {
            Some(conversion) => {
                return conversion.convert_one(&self.resolver, object, &to.api_version).await;
            }
            None if from.builtin.is_none() => object["apiVersion"] = to.api_version.as_str().into(),
            None => {
                from.strategy.write_stored(&mut object);
                to.strategy.read_stored(&mut object);
            }
        }
        Ok(object)
    }

    /// Converts the object of a call. A subresource's own kind, such as Scale, has one version.
    pub(crate) async fn convert_body(
        &self,
        call: &Call,
        object: Value,
        from: &Served,
        to: &Served,
    ) -> Result<Value> {
        if object.is_null() || from.body_kind(&call.subresource) == to.body_kind(&call.subresource)
        {
            return Ok(object);
        }
        self.convert(object, from, to).await
    }

    /// Converts an object of the served version to its stored form.
    pub(crate) async fn convert_for_storage(
        &self,
        served: &Served,
        mut object: Value,
    ) -> Result<Value> {
        if let Some(conversion) = &served.conversion
            && conversion.stored_version != served.api_version
        {
            object =
                conversion.convert_one(&self.resolver, object, &conversion.stored_version).await?;
        }
        served.strategy.write_stored(&mut object);
        Ok(object)
    }

    /// Replaces the stored objects that need a conversion webhook with copies in the served
    /// version. [`Served::view`] alone would prune the fields that the webhook renames.
    pub(crate) async fn convert_stored(
        &self,
        served: &Arc<Served>,
        mut objects: Vec<&mut Arc<Object>>,
    ) -> Result<()> {
        let Some(conversion) = &served.conversion else { return Ok(()) };
        objects.retain(|object| object.parse()["apiVersion"] != served.api_version);

        let versions = self.versions_of(served);
        for chunk in objects.chunks_mut(OBJECTS_PER_REVIEW) {
            let sources = chunk.iter().map(|object| with_defaults(&versions, object)).collect();
            let converted =
                conversion.convert_all(&self.resolver, sources, &served.api_version).await?;
            for (object, value) in chunk.iter_mut().zip(converted) {
                **object = Arc::new(Object::detached(object.path(), object.revision, &value));
            }
        }
        Ok(())
    }

    /// Returns the versions of a call's resource, for its field manager.
    pub(crate) fn for_call(&self, call: &Call) -> ResourceVersions<'_> {
        ResourceVersions { converter: self, versions: self.versions_of(&call.served) }
    }

    /// Updates the `managedFields` of `new`, for any write but an apply.
    pub(crate) async fn record_ownership(&self, call: &Call, old: &Value, new: &mut Value) {
        if let Some(resource) = call.served.builtin.filter(|_| call.subresource.is_empty()) {
            resource.prepare_ownership(new);
        }
        call.field_manager().update_across(&self.for_call(call), old, new).await;
    }
}

/// Returns a stored object in its own version, with that version's current defaults.
fn with_defaults(versions: &[Arc<Served>], object: &Object) -> Value {
    let mut value = object.parse();
    if let Some(own) = versions.iter().find(|own| value["apiVersion"] == own.api_version) {
        own.strategy.read_stored(&mut value);
    }
    value
}

/// A failed server-side apply.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ApplyError {
    #[error(transparent)]
    Patch(#[from] PatchError),
    #[error(transparent)]
    Conversion(#[from] ApiError),
}

/// The versions of one resource, as field ownership needs them.
pub(crate) struct ResourceVersions<'a> {
    converter: &'a Converter,
    versions: Vec<Arc<Served>>,
}

impl ResourceVersions<'_> {
    fn find(&self, api_version: &str) -> Option<&Served> {
        self.versions.iter().find(|version| version.api_version == api_version).map(Arc::as_ref)
    }
}

impl Versions for ResourceVersions<'_> {
    type Error = ApplyError;

    fn schema(&self, api_version: &str) -> Option<Schema<'_>> {
        self.find(api_version).map(|version| version.strategy.schema())
    }

    async fn convert(
        &self,
        object: &Value,
        api_version: &str,
    ) -> std::result::Result<Value, ApplyError> {
        let source = object["apiVersion"].as_str().unwrap_or_default();
        let (Some(from), Some(to)) = (self.find(source), self.find(api_version)) else {
            let cause = format!("cannot convert {source} to {api_version}");
            return Err(ApiError::internal(cause).into());
        };

        // An applied configuration has been merged, but not yet checked for its types.
        let mut object = object.clone();
        from.strategy.prune_unknown(&mut object).map_err(ApiError::internal)?;
        let mut converted = self.converter.convert(object, from, to).await?;
        to.strategy.prune_unknown(&mut converted).map_err(ApiError::internal)?;
        Ok(converted)
    }
}
