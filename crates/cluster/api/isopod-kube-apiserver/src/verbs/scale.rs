//! Writes to the scale subresource. Admission sees Scales, and the parent object is stored.

use isopod_kube_schema::FieldPath;
use serde_json::{Value, json};

use super::{Change, Writer, update};
use crate::admission::Operation;
use crate::call::Call;
use crate::{ApiError, Result};

impl Writer {
    /// Changes an object's Scale and returns the new one.
    pub(super) async fn scale(&self, call: &Call, change: &Change) -> Result<Value> {
        let strategy = &call.served.strategy;
        loop {
            let stored = self.store.load(call).await?.ok_or_else(|| call.not_found())?;
            let old = call.served.view(&stored);
            let old_scale = strategy.scale(&old)?;
            let (mut scale, mut new) = match change {
                Change::Apply { config, force } => {
                    self.apply_scale(call, &old, &old_scale, config, *force).await?
                }
                _ => (self.changed(call, change, &old_scale).await?, old.clone()),
            };
            self.admission.mutate(call, Operation::Update, &mut scale, Some(&old_scale)).await?;
            update::check_preconditions(call, &scale, &old, false)?;
            let replicas = scale["spec"]["replicas"].as_i64().unwrap_or(0);
            if replicas < 0 {
                let error = FieldPath::new("spec.replicas")
                    .invalid(replicas, "must be greater than or equal to 0");
                return Err(ApiError::invalid("autoscaling", "Scale", &call.name, &[error]));
            }
            strategy.set_replicas(&mut new, replicas);
            if !matches!(change, Change::Apply { .. }) {
                self.converter.record_ownership(call, &old, &mut new).await;
            }
            update::prepare(call, &mut new, &old);
            self.validate(call, &new, Some(&old))?;
            self.admission.admit(call, Operation::Update, &scale, Some(&old_scale)).await?;
            if let Some(result) = self.store.save(call, new, Some((&stored, &old)), None).await? {
                return strategy.scale(&call.served.view(&result));
            }
        }
    }

    /// Applies a Scale as a configuration of the parent's replica count, so that ownership and
    /// conflicts are the parent's. Returns the new Scale and the new parent.
    async fn apply_scale(
        &self,
        call: &Call,
        old: &Value,
        old_scale: &Value,
        config: &Value,
        force: bool,
    ) -> Result<(Value, Value)> {
        let mut scale = old_scale.clone();
        isopod_kube_patch::merge_patch(&mut scale, config)?;
        call.canonicalize(&mut scale).map_err(ApiError::bad_request)?;
        call.check_identity(&mut scale)?;
        let Some(replicas) = config["spec"]["replicas"].as_i64() else {
            return Ok((scale, old.clone()));
        };
        let mut parent = json!({"apiVersion": call.served.api_version, "kind": call.served.kind});
        call.served.strategy.set_replicas(&mut parent, replicas);
        Ok((scale, self.applied(call, old, &parent, force).await?))
    }
}
