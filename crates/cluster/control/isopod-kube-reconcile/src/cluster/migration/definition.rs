//! A migration's part in a CustomResourceDefinition: `StorageMigrating` and `storedVersions`.

use isopod_kube_types::lean::CustomResourceDefinition as Definition;
use isopod_kube_types::{Condition, Conditions, Json, Meta, message};
use serde_json::json;

use super::Migration;
use crate::Cache;
use crate::action::Verb;
use crate::object::Object;
use crate::plan::Plan;

const MIGRATING: &str = "StorageMigrating";

message! {
    struct StatusPatch {
        conditions: Conditions = always("conditions"),
        stored_versions: Vec<String> = omit_empty("storedVersions"),
    }
}

/// Records the generation of the definition, if the resource has one.
pub(super) fn begin(plan: &mut Plan<'_>, migration: &Migration) {
    let Some(definition) = find(plan.cache, migration) else { return };
    let message = running_message(migration);
    let condition = Condition::new(MIGRATING.into(), true, "MigrationRunning", &message);
    patch_status(plan, definition, condition, Vec::new());
}

/// Drops the old stored versions, unless the storage version may have changed since [`begin`].
pub(super) fn end(plan: &mut Plan<'_>, migration: &Migration, has_succeeded: bool) {
    let Some(definition) = find(plan.cache, migration) else { return };
    let Some(begun) = definition.status.conditions.get(MIGRATING.into()) else { return };
    // The message names the migration that has set the condition.
    if begun.message != running_message(migration) {
        return;
    }

    let mut stored_versions = Vec::new();
    let message = if !has_succeeded {
        "The migration has failed"
    } else if begun.observed_generation == definition.metadata.generation {
        let storage = definition.spec.versions.iter().find(|version| version.storage);
        stored_versions.extend(storage.map(|version| version.name.clone()));
        "The migration has succeeded and the stored versions have been updated"
    } else {
        "The migration has succeeded but the stored versions have not been updated due to a \
         generation mismatch"
    };

    let reason = if has_succeeded { "MigrationSucceeded" } else { "MigrationFailed" };
    let condition = Condition::new(MIGRATING.into(), false, reason, message);
    patch_status(plan, definition, condition, stored_versions);
}

fn find<'a>(cache: &'a Cache, migration: &Migration) -> Option<&'a Definition> {
    let resource = &migration.spec.resource;
    cache.object("", &format!("{}.{}", resource.resource, resource.group))
}

fn running_message(migration: &Migration) -> String {
    format!("Migration {} is running", migration.name())
}

/// With no `stored_versions`, the definition keeps those that it has.
fn patch_status(
    plan: &mut Plan<'_>,
    definition: &Definition,
    mut condition: Condition,
    stored_versions: Vec<String>,
) {
    condition.observed_generation = definition.metadata.generation;
    let mut conditions = definition.status.conditions.clone();
    conditions.set(condition, plan.time());

    let status = StatusPatch { conditions, stored_versions }.to_json();
    let version = &definition.metadata.resource_version;
    let patch = json!({"metadata": {"resourceVersion": version}, "status": status});
    plan.write(Verb::Patch, definition.cache_key(), "status", patch);
}
