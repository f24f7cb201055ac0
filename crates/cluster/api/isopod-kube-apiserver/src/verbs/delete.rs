//! Delete: preconditions, graceful deletion, finalizers and the garbage collector's policies.

use std::sync::Arc;

use futures_util::{StreamExt, stream};
use isopod_kube_schema::{FieldError, FieldPath, Message, format_time, normalize, parse_time};
use isopod_kube_storage::Object;
use isopod_yaml::lenient::items;
use serde_json::{Value, json};

use super::{Writer, unsafe_delete};
use crate::admission::Operation;
use crate::call::Call;
use crate::decode::{Input, metadata_text, set_metadata};
use crate::request::Query;
use crate::status::{details, success};
use crate::store::{has_finalizers, is_released};
use crate::{ApiError, Result};

const ORPHAN: &str = "orphan";
const FOREGROUND: &str = "foregroundDeletion";
/// The deletions of a collection that run at once, and so share a disk sync.
const PARALLEL_DELETIONS: usize = 16;
/// The `deletionTimestamp` for a deadline that RFC 3339 cannot express.
const LATEST_TIME: &str = "9999-12-31T23:59:59Z";

#[derive(Debug, Clone, Default)]
pub(crate) struct DeleteOptions {
    pub(crate) grace_period_s: Option<i64>,
    pub(crate) orphan_dependents: Option<bool>,
    pub(crate) propagation_policy: Option<String>,
    pub(crate) uid: Option<String>,
    pub(crate) resource_version: Option<String>,
}

/// The outcome of a deletion, with the object's last state.
pub(crate) enum Deletion {
    /// The object is gone, or would be without the dry run.
    Complete(Arc<Object>),
    /// The object is marked, and stays until its grace period and its finalizers end.
    Pending(Arc<Object>),
}

impl DeleteOptions {
    /// Reads the options from the body, or from the query if there is none.
    pub(super) fn from_request(call: Call, query: &Query, input: &Input) -> Result<(Call, Self)> {
        if input.bytes.is_empty() {
            let first = |name| query.all(name).first().copied();
            let mut options = json!({
                "gracePeriodSeconds": query.integer("gracePeriodSeconds")?,
                "orphanDependents": query.boolean("orphanDependents"),
                "propagationPolicy": first("propagationPolicy"),
            });
            if let Some(is_unsafe) = query.boolean(unsafe_delete::OPTION) {
                options[unsafe_delete::OPTION] = is_unsafe.into();
            }
            // For a collection, `resourceVersion` belongs to the list.
            if !call.name.is_empty() {
                for name in ["uid", "resourceVersion"] {
                    if let Some(expected) = first(name).filter(|expected| !expected.is_empty()) {
                        options["preconditions"][name] = expected.into();
                    }
                }
            }
            return Self::from_json(call, &options);
        }

        let mut options = input.parse()?;
        normalize(Message::of_kind("v1", "DeleteOptions").expect("built in"), &mut options)
            .map_err(ApiError::bad_request)?;
        Self::from_json(call, &options)
    }

    /// Reads normalized options. They may make the call a dry run.
    pub(super) fn from_json(mut call: Call, json: &Value) -> Result<(Call, Self)> {
        let string = |value: &Value| value.as_str().map(str::to_owned);
        let options = Self {
            grace_period_s: json["gracePeriodSeconds"].as_i64(),
            orphan_dependents: json["orphanDependents"].as_bool(),
            propagation_policy: string(&json["propagationPolicy"]),
            uid: string(&json["preconditions"]["uid"]),
            resource_version: string(&json["preconditions"]["resourceVersion"]),
        };

        let stages = json["dryRun"].as_array().map_or(&[][..], Vec::as_slice);
        if let Some(error) = options.first_error(stages) {
            return Err(ApiError::invalid_option("DeleteOptions", error));
        }

        call.dry_run |= !stages.is_empty();
        call.options = json.as_object().cloned().unwrap_or_default();
        Ok((call, options))
    }

    /// Returns the first invalid option, if there is one.
    fn first_error(&self, dry_run_stages: &[Value]) -> Option<FieldError> {
        if dry_run_stages.iter().any(|stage| stage != "All") {
            return Some(FieldPath::new("dryRun").not_supported(dry_run_stages, &["All"]));
        }

        let policy = self.propagation_policy.as_deref()?;
        let path = FieldPath::new("propagationPolicy");
        if self.orphan_dependents.is_some() {
            let detail = "orphanDependents and deletionPropagation cannot be both set";
            return Some(path.invalid(policy, detail));
        }
        if matches!(policy, "Foreground" | "Background" | "Orphan") {
            return None;
        }
        Some(path.not_supported(policy, &["Foreground", "Background", "Orphan", "nil"]))
    }

    /// Returns the requested grace period. A negative one counts as one second.
    fn requested_grace_s(&self) -> Option<i64> {
        self.grace_period_s.map(|grace_s| if grace_s < 0 { 1 } else { grace_s })
    }

    /// Warns that a Job's default policy, unlike that of other workloads, keeps its pods.
    pub(super) fn warn_of_orphans(&self, call: &Call) {
        if call.served.is("Job")
            && self.propagation_policy.is_none()
            && self.orphan_dependents.is_none()
        {
            call.warnings.add(
                "child pods are preserved by default when jobs are deleted; set \
                 propagationPolicy=Background to remove them or set propagationPolicy=Orphan to \
                 suppress this warning",
            );
        }
    }

    /// Refuses an object whose UID or resource version is not the expected one. The wording
    /// differs by kind, as in Kubernetes.
    pub(super) fn check_preconditions(&self, call: &Call, object: &Value) -> Result<()> {
        for (label, expected, name, hint) in [
            ("UID", &self.uid, "uid", "deleted and then recreated"),
            ("ResourceVersion", &self.resource_version, "resourceVersion", "modified"),
        ] {
            let found = metadata_text(object, name);
            if let Some(expected) = expected.as_ref().filter(|expected| *expected != found) {
                let mismatch =
                    format!("{label} in precondition: {expected}, {label} in object meta: {found}");
                if call.served.is("Namespace") {
                    return Err(call.conflict(&format!("Precondition failed: {mismatch}")));
                }
                if call.served.is(crate::custom::DEFINITION) {
                    return Err(call.conflict(&format!("precondition failed: {mismatch}")));
                }

                let cause = format!(
                    "the {label} in the precondition ({expected}) does not match the {label} in record ({found}). \
                     The object might have been {hint}"
                );
                return Err(ApiError::conflict(
                    &call.served.group,
                    &call.served.kind,
                    &call.name,
                    &cause,
                ));
            }
        }
        Ok(())
    }
}

impl Writer {
    /// Deletes the call's object or marks it for deletion.
    pub(crate) async fn delete(&self, call: &Call, options: &DeleteOptions) -> Result<Deletion> {
        self.remove(call, options, true).await
    }

    /// Like [`Self::delete`], for a request that passed admission in another form: an eviction.
    pub(super) async fn delete_admitted(
        &self,
        call: &Call,
        options: &DeleteOptions,
    ) -> Result<Deletion> {
        self.remove(call, options, false).await
    }

    /// Marks the object, and removes it if nothing delays that. Starts again whenever another
    /// write comes first.
    async fn remove(
        &self,
        call: &Call,
        options: &DeleteOptions,
        needs_admission: bool,
    ) -> Result<Deletion> {
        let mut last_marked = None;

        loop {
            let Some(mut stored) = self.store.load(call).await? else {
                // A kubelet that saw the mark may have finished the deletion first.
                return last_marked.map(Deletion::Complete).ok_or_else(|| call.not_found());
            };
            let old = call.served.view(&stored);
            options.check_preconditions(call, &old)?;
            if is_pending(call, &old, options) {
                return Ok(Deletion::Pending(stored));
            }

            if needs_admission {
                self.admit_deletion(call, options, &old).await?;
            }

            if let Some(marked) = mark(call, &old, options) {
                let stays = has_finalizers(call, &marked) || stored_grace_s(&marked) > 0;
                // A pod is marked even if it goes at once, so that watchers see why it went. The
                // write is skipped only if an earlier mark has nothing left to wait for.
                let needs_write = stays || !is_released(call, &marked, &old);
                if needs_write {
                    let Some(saved) =
                        self.store.save(call, marked, Some((&stored, &old)), None).await?
                    else {
                        continue;
                    };
                    last_marked = Some(Arc::clone(&saved));
                    stored = saved;
                }
                if stays {
                    return Ok(Deletion::Pending(stored));
                }
            }

            if call.dry_run {
                return Ok(Deletion::Complete(stored));
            }
            if let Some(revision) =
                self.store.remove(call, metadata_text(&old, "uid"), stored.revision).await?
            {
                return Ok(Deletion::Complete(Arc::new(stored.at_revision(revision))));
            }
        }
    }

    /// Runs mutating and then validating admission for the deletion of `old`.
    async fn admit_deletion(
        &self,
        call: &Call,
        options: &DeleteOptions,
        old: &Value,
    ) -> Result<()> {
        let call = &with_effective_options(call, options, old);
        self.admission.mutate(call, Operation::Delete, &mut Value::Null, Some(old)).await?;
        self.admission.admit(call, Operation::Delete, &Value::Null, Some(old)).await?;
        Ok(())
    }

    /// Deletes objects of the call's resource. One that is already gone is no error.
    pub(crate) async fn delete_all(
        &self,
        call: &Call,
        objects: &[Arc<Object>],
        options: &DeleteOptions,
    ) -> Result<()> {
        let calls: Vec<Call> = (objects.iter())
            .map(|object| Call {
                namespace: object.namespace().into(),
                name: object.name().into(),
                is_batch: true,
                ..call.clone()
            })
            .collect();
        let deletions: Vec<_> = calls.iter().map(|call| self.delete(call, options)).collect();
        let mut results = stream::iter(deletions).buffer_unordered(PARALLEL_DELETIONS);

        while let Some(result) = results.next().await {
            if let Some(error) = result.err().filter(|error| error.code != 404) {
                return Err(error);
            }
        }
        Ok(())
    }
}

/// Returns the grace period that an object is marked with, or 0 if it has none.
fn stored_grace_s(object: &Value) -> i64 {
    object["metadata"]["deletionGracePeriodSeconds"].as_i64().unwrap_or(0)
}

/// Returns whether a deletion is under way that this request cannot change. Admission does not see
/// such a request, and its propagation policy has no effect.
fn is_pending(call: &Call, old: &Value, options: &DeleteOptions) -> bool {
    if metadata_text(old, "deletionTimestamp").is_empty() {
        return false;
    }
    if call.served.is("Namespace") {
        return !items(&old["spec"]["finalizers"]).is_empty();
    }

    let current_s = stored_grace_s(old);
    let is_shorter = options.requested_grace_s().is_some_and(|grace_s| grace_s < current_s);
    call.served.is("Pod") && current_s > 0 && !is_shorter
}

/// Returns the call with the options that admission sees. Kubernetes has by then filled in a pod's
/// grace period, and tied the deletion of a Namespace to its UID. When it deletes a collection,
/// admission sees the options as they were sent.
fn with_effective_options(call: &Call, options: &DeleteOptions, old: &Value) -> Call {
    let mut call = call.clone();
    if call.is_batch {
        return call;
    }

    if metadata_text(old, "deletionTimestamp").is_empty()
        && let Some(resource) = call.served.builtin
        && let Some(grace_s) = resource.grace_period(old, options.grace_period_s)
    {
        call.options.insert("gracePeriodSeconds".into(), grace_s.into());
    }
    if call.served.is("Namespace") {
        let preconditions = call.options.entry("preconditions").or_insert(Value::Null);
        preconditions["uid"] = metadata_text(old, "uid").into();
    }
    call
}

/// Returns the object marked for deletion, or `None` if nothing delays its removal.
fn mark(call: &Call, old: &Value, options: &DeleteOptions) -> Option<Value> {
    let mut object = old.clone();
    set_policy_finalizer(call, &mut object, options);
    if call.served.is(crate::custom::DEFINITION)
        && metadata_text(old, "deletionTimestamp").is_empty()
    {
        isopod_kube_crd::mark_terminating(&mut object, &call.now);
    }

    let grace_s =
        call.served.builtin.and_then(|resource| resource.grace_period(old, options.grace_period_s));
    if grace_s.is_none() && !has_finalizers(call, &object) {
        return None;
    }

    let is_graceful = grace_s.is_some();
    let mut grace_s = grace_s.unwrap_or(0);
    let deadline_s = match parse_time(metadata_text(old, "deletionTimestamp")) {
        None => {
            if let Some(generation) = old["metadata"]["generation"].as_i64() {
                set_metadata(&mut object, "generation", generation.saturating_add(1));
            }
            call.now_s.saturating_add(grace_s)
        }
        // A later request may only shorten the grace period.
        Some((deadline_s, _)) => {
            let current_s = stored_grace_s(old);
            match options.requested_grace_s() {
                Some(shorter_s) if is_graceful && shorter_s < current_s => grace_s = shorter_s,
                _ => return Some(object),
            }
            deadline_s.saturating_sub(current_s - grace_s)
        }
    };

    set_metadata(
        &mut object,
        "deletionTimestamp",
        format_time(deadline_s).unwrap_or_else(|| LATEST_TIME.into()),
    );
    if call.served.is("Namespace") {
        object["status"]["phase"] = "Terminating".into();
    } else {
        set_metadata(&mut object, "deletionGracePeriodSeconds", grace_s);
    }
    Some(object)
}

/// Adds or removes the finalizers by which the garbage collector learns the propagation policy.
fn set_policy_finalizer(call: &Call, object: &mut Value, options: &DeleteOptions) {
    // As in Kubernetes, Events take no part in garbage collection.
    if call.served.is("Event") {
        return;
    }

    let mut finalizers =
        object["metadata"].get("finalizers").and_then(Value::as_array).cloned().unwrap_or_default();
    let is_policy = |finalizer: &Value| finalizer == ORPHAN || finalizer == FOREGROUND;
    let orphans_by_default = call.served.is("Job") || call.served.is("ReplicationController");
    let wanted = match (options.orphan_dependents, options.propagation_policy.as_deref()) {
        (Some(true), _) | (_, Some("Orphan")) => Some(ORPHAN),
        (_, Some("Foreground")) => Some(FOREGROUND),
        // A request without a policy leaves the object's own in place.
        (None, None) if finalizers.iter().any(is_policy) => return,
        (None, None) if orphans_by_default => Some(ORPHAN),
        _ => None,
    };

    if wanted.is_some_and(|wanted| finalizers.iter().any(|finalizer| finalizer == wanted)) {
        return;
    }
    finalizers.retain(|finalizer| !is_policy(finalizer));
    finalizers.extend(wanted.map(Value::from));
    set_metadata(object, "finalizers", Some(finalizers).filter(|all| !all.is_empty()));
}

/// Returns the Status that answers a completed deletion.
pub(super) fn status(call: &Call, object: &Object) -> Value {
    let mut status = success();
    status["details"] = details(&call.served.group, &call.served.plural, &call.name);
    status["details"]["uid"] = metadata_text(&object.parse(), "uid").into();
    status
}
