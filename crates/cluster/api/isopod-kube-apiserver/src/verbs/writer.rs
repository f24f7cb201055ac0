//! The steps that all writing verbs share, and the server's own writes.

use std::sync::Arc;

use isopod_kube_schema::FieldError;
use isopod_kube_storage::Object;
use serde_json::Value;

use super::Change;
use crate::access::Authorizer;
use crate::admission::{Admission, Operation};
use crate::call::Call;
use crate::custom::{DEFINITION, Definitions};
use crate::decode::metadata_text;
use crate::objects::Objects;
use crate::services::ServiceAllocator;
use crate::store::Store;
use crate::versions::Converter;
use crate::{ApiError, Result, notices};

/// Creates, updates and deletes objects, with admission and validation.
pub(crate) struct Writer {
    pub(crate) objects: Objects,
    pub(crate) store: Arc<Store>,
    pub(crate) converter: Arc<Converter>,
    pub(crate) admission: Arc<Admission>,
    /// Decides whether an update may create its object.
    pub(crate) authorizer: Arc<Authorizer>,
    pub(crate) allocator: ServiceAllocator,
    pub(crate) definitions: Arc<Definitions>,
}

impl Writer {
    /// The last steps of a create or an update: allocation, validation, validating admission and
    /// the write. Returns `None` if another write came first.
    pub(super) async fn finish(
        &self,
        call: &Call,
        mut object: Value,
        old: Option<(&Object, &Value)>,
    ) -> Result<Option<Arc<Object>>> {
        let served = &call.served;
        let old_value = old.map(|(_, value)| value);
        // The reservation keeps out other allocations until the Service is stored.
        let reservation = match served.is("Service") && call.subresource.is_empty() {
            true => self.allocator.allocate(&mut object, old_value, call.dry_run).await?,
            false => None,
        };

        self.validate(call, &object, old_value)?;
        let operation = if old.is_some() { Operation::Update } else { Operation::Create };
        self.admission.admit(call, operation, &object, old_value).await?;

        // Kubernetes' store makes this check, and a dry run does not reach it.
        let has_version = !matches!(metadata_text(&object, "resourceVersion"), "" | "0");
        if old.is_none() && has_version && !call.dry_run {
            let message = "resourceVersion should not be set on objects to be created";
            return Err(ApiError::new(500, "", message));
        }

        // The permit keeps a new custom object from outliving its CRD.
        let _permit = match served.builtin.is_none() && old.is_none() {
            true => Some(self.definitions.permit_creation(call).await?),
            false => None,
        };
        let allocated_at = reservation.as_ref().map(|reservation| reservation.revision);
        let stored = self.store.save(call, object, old, allocated_at).await;
        if served.is(DEFINITION) {
            self.definitions.refresh();
        }
        stored
    }

    /// Validates an object. If it is valid, adds its warnings to the call.
    pub(super) fn validate(&self, call: &Call, object: &Value, old: Option<&Value>) -> Result<()> {
        let served = &call.served;
        let mut errors = served.strategy.validate(&call.subresource, object, old);
        if call.subresource.is_empty() {
            errors.extend(new_expression_errors(&served.group, object, old));
        }

        if !errors.is_empty() {
            return Err(ApiError::invalid(
                &served.group,
                &served.kind,
                metadata_text(object, "name"),
                &errors,
            ));
        }

        self.add_warnings(call, object, old);
        Ok(())
    }

    fn add_warnings(&self, call: &Call, object: &Value, old: Option<&Value>) {
        let served = &call.served;
        if call.subresource.is_empty()
            && let Some(warning) = notices::no_effect(served)
        {
            call.warnings.add(warning);
        }
        crate::skew::warn_of_dropped_field(&self.objects, call, object);
        let warnings = match call.subresource.as_str() {
            "" | "scale" => served.strategy.warnings(object, old),
            "status" => served.strategy.status_warnings(object),
            _ => Vec::new(),
        };
        warnings.into_iter().for_each(|warning| call.warnings.add(warning));
    }

    /// Creates a built-in object as the server itself, unless it exists.
    pub(crate) async fn ensure(&self, mut object: Value) -> Result<()> {
        let call = self.objects.call_for(&object);
        if self.objects.storage.get(&call.key()).is_some() {
            return Ok(());
        }
        call.canonicalize(&mut object).map_err(ApiError::internal)?;
        match self.create(&call, object).await {
            Err(error) if error.reason != "AlreadyExists" => Err(error),
            _ => Ok(()),
        }
    }

    /// Creates or overwrites a built-in object. A refusal, as by a webhook that is down, must not
    /// keep the server from starting, so it is only logged.
    pub(crate) async fn replace(&self, mut object: Value) -> Result<()> {
        let call = self.objects.call_for(&object);
        call.canonicalize(&mut object).map_err(ApiError::internal)?;
        let result = match self.objects.storage.get(&call.key()) {
            Some(_) => self.update(&call, &Change::Replace(object)).await.map(drop),
            None => self.ensure(object).await,
        };
        if let Err(error) = result {
            tracing::warn!(%error, kind = call.served.kind, name = call.name, "cannot write a system object");
        }
        Ok(())
    }
}

/// Returns the errors in an object's CEL expressions, without those that `old` has too. As in the
/// rest of validation, an update may keep an error that is already stored.
fn new_expression_errors(group: &str, object: &Value, old: Option<&Value>) -> Vec<FieldError> {
    let check = |object: &Value| match group {
        "admissionregistration.k8s.io" => crate::policies::check_expressions(object),
        "resource.k8s.io" => crate::device_selectors::check(object),
        _ => Vec::new(),
    };

    let mut errors = check(object);
    if !errors.is_empty()
        && let Some(old) = old
    {
        let stored = check(old);
        errors.retain(|error| !stored.contains(error));
    }
    errors
}
