//! Update and patch: read, change, compare and swap, and again after a conflict.

use std::sync::Arc;

use isopod_kube_schema::FieldPath;
use isopod_kube_storage::Object;
use serde_json::Value;

use super::owners::{self, Stage};
use super::{Change, Writer};
use crate::admission::Operation;
use crate::call::Call;
use crate::decode::{metadata_text, set_metadata};
use crate::request::RequestInfo;
use crate::{ApiError, Result};

const MODIFIED: &str =
    "the object has been modified; please apply your changes to the latest version and try again";

impl Writer {
    /// Changes the call's object. Returns the result, and whether it was created.
    pub(crate) async fn update(&self, call: &Call, change: &Change) -> Result<(Arc<Object>, bool)> {
        loop {
            let Some(stored) = self.store.load(call).await? else {
                match self.create_on_update(call, change).await {
                    Err(error) if error.reason == "AlreadyExists" => continue,
                    result => return Ok((result?, true)),
                }
            };
            let old = call.served.view(&stored);
            let mut new = self.changed(call, change, &old).await?;
            if !matches!(change, Change::Apply { .. }) {
                self.converter.record_ownership(call, &old, &mut new).await;
            }
            if let Err(refusal) =
                self.admission.mutate(call, Operation::Update, &mut new, Some(&old)).await
            {
                // A stale object seems to undo newer changes; its sender should read it again.
                check_preconditions(call, &new, &old, false)?;
                return Err(refusal);
            }
            owners::drop_duplicates(call, &mut new, Stage::Mutated);
            call.check_identity(&mut new)?;
            let needs_version = matches!(change, Change::Replace(_))
                && !call.served.builtin.is_some_and(|resource| resource.unconditional_update);
            if !matches!(change, Change::Replace(_)) {
                check_patched_uid(call, &new, &old)?;
            }
            check_preconditions(call, &new, &old, needs_version)?;
            prepare(call, &mut new, &old);
            if let Some(result) = self.finish(call, new, Some((&stored, &old))).await? {
                return Ok((result, false));
            }
        }
    }

    async fn create_on_update(&self, call: &Call, change: &Change) -> Result<Arc<Object>> {
        let is_allowed = match change {
            Change::Replace(_) => {
                call.served.builtin.is_some_and(|resource| resource.create_on_update)
            }
            Change::Apply { .. } => true,
            Change::Patch { .. } => false,
        };

        if !is_allowed || !call.subresource.is_empty() {
            return Err(call.not_found());
        }
        let creation = RequestInfo {
            verb: "create",
            group: call.served.group.clone(),
            version: call.served.version.clone(),
            resource: call.served.plural.clone(),
            namespace: call.namespace.clone(),
            name: call.name.clone(),
            ..RequestInfo::default()
        };

        self.authorizer.authorize(&call.user, &creation)?;
        let mut object = self.changed(call, change, &call.empty_object()).await?;
        let uid = metadata_text(&object, "uid");
        if !uid.is_empty() {
            return Err(call.conflict(&format!(
                "uid mismatch: the provided object specified uid {uid}, \
                 and no existing object was found"
            )));
        }

        set_metadata(&mut object, "resourceVersion", Value::Null);
        match change {
            Change::Apply { .. } => self.create_owned(call, object).await,
            _ => self.create(call, object).await,
        }
    }
}

/// In a patch, unlike in a replacement, another `uid` is an invalid change and no conflict.
fn check_patched_uid(call: &Call, new: &Value, old: &Value) -> Result<()> {
    let uid = metadata_text(new, "uid");
    if uid.is_empty() || uid == metadata_text(old, "uid") {
        return Ok(());
    }
    let error = FieldPath::new("metadata.uid").invalid(uid, "field is immutable");
    Err(ApiError::invalid(&call.served.group, &call.served.kind, &call.name, &[error]))
}

/// Checks the `uid` and `resourceVersion` that the client sent.
pub(super) fn check_preconditions(
    call: &Call,
    new: &Value,
    old: &Value,
    needs_version: bool,
) -> Result<()> {
    let uid = metadata_text(new, "uid");
    let stored_uid = metadata_text(old, "uid");
    if !uid.is_empty() && uid != stored_uid {
        return Err(call.conflict(&format!(
            "Precondition failed: UID in precondition: {uid}, UID in object meta: {stored_uid}"
        )));
    }

    match metadata_text(new, "resourceVersion") {
        "" | "0" if needs_version => {
            let error = FieldPath::new("metadata.resourceVersion")
                .invalid(0, "must be specified for an update");
            Err(ApiError::invalid(&call.served.group, &call.served.plural, &call.name, &[error]))
        }
        "" | "0" => Ok(()),
        version if version == metadata_text(old, "resourceVersion") => Ok(()),
        _ => Err(call.conflict(MODIFIED)),
    }
}

/// Restores what a client cannot change, in the metadata and by the resource's own rules.
pub(super) fn prepare(call: &Call, new: &mut Value, old: &Value) {
    for name in ["uid", "resourceVersion", "creationTimestamp", "generation", "selfLink"] {
        set_metadata(new, name, old["metadata"][name].clone());
    }
    if !old["metadata"]["deletionTimestamp"].is_null() {
        set_metadata(new, "deletionTimestamp", old["metadata"]["deletionTimestamp"].clone());
    }
    if new["metadata"].get("deletionGracePeriodSeconds").is_none() {
        set_metadata(
            new,
            "deletionGracePeriodSeconds",
            old["metadata"]["deletionGracePeriodSeconds"].clone(),
        );
    }
    call.served.strategy.prepare_update(&call.subresource, new, old);
}
