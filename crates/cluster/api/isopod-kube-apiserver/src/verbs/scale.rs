//! The scale subresource. Admission sees Scales, and the parent object is stored.

use isopod_kube_patch::ScaleOwnership;
use isopod_kube_schema::FieldPath;
use isopod_kube_storage::Object;
use serde_json::{Value, json};

use super::{Change, Writer, update};
use crate::admission::Operation;
use crate::call::Call;
use crate::{ApiError, Result};

/// The count in the Scale of a custom object that has none, which a write must replace.
const UNSET_REPLICAS: i64 = i32::MIN as i64;

/// Returns an object's Scale. Without a count it has none, since a zero would read as "stopped".
pub(super) fn read(call: &Call, stored: &Object) -> Result<Value> {
    let object = call.served.view(stored);
    match call.served.strategy.missing_replicas(&object) {
        Some(path) => {
            Err(ApiError::internal(format!("the spec replicas field {path:?} does not exist")))
        }
        None => call.served.strategy.scale(&object),
    }
}

impl Writer {
    /// Changes an object's Scale and returns the new one.
    pub(super) async fn scale(&self, call: &Call, change: &Change) -> Result<Value> {
        let strategy = &call.served.strategy;
        let versions = self.converter.versions_of(&call.served).into_iter().filter_map(|version| {
            version.subresource("scale")?;
            let mut replicas = json!({});
            version.strategy.set_replicas(&mut replicas, 0);
            Some((version.api_version.clone(), replicas))
        });
        let ownership = ScaleOwnership::new(versions);

        loop {
            let stored = self.store.load(call).await?.ok_or_else(|| call.not_found())?;
            let old = call.served.view(&stored);
            let old_scale = strategy.scale(&old)?;
            let mut owned_scale = old_scale.clone();
            let missing = strategy.missing_replicas(&old);
            if missing.is_some() {
                owned_scale["spec"]["replicas"] = UNSET_REPLICAS.into();
            }
            ownership.lend(&old, &mut owned_scale);

            let mut scale = self.changed(call, change, &owned_scale).await?;
            if !matches!(change, Change::Apply { .. }) {
                call.field_manager().update(&owned_scale, &mut scale);
            }
            self.admission.mutate(call, Operation::Update, &mut scale, Some(&owned_scale)).await?;

            update::check_preconditions(call, &scale, &old, false)?;
            let replicas = scale["spec"]["replicas"].as_i64().unwrap_or(0);
            if let Some(path) = missing.filter(|_| replicas == UNSET_REPLICAS) {
                let message = format!("the spec replicas field {path:?} cannot be empty");
                return Err(ApiError::bad_request(message));
            }
            // A custom object's own validation refuses this, under the path of its field.
            if replicas < 0 && call.served.builtin.is_some() {
                let error = FieldPath::new("spec.replicas")
                    .invalid(replicas, "must be greater than or equal to 0");
                return Err(ApiError::invalid("autoscaling", "Scale", &call.name, &[error]));
            }

            let mut new = old.clone();
            strategy.set_replicas(&mut new, replicas);
            ownership.restore(&scale, &mut new);
            update::prepare(call, &mut new, &old);
            self.validate(call, &new, Some(&old))?;

            let scale = strategy.scale(&new)?;
            self.admission.admit(call, Operation::Update, &scale, Some(&old_scale)).await?;
            if let Some(result) = self.store.save(call, new, Some((&stored, &old)), None).await? {
                return strategy.scale(&call.served.view(&result));
            }
        }
    }
}
