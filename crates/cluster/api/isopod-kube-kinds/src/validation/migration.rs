//! StorageVersionMigrations.

use serde_json::Value;

use super::conditions::{self, is_true};
use super::cursor::Cursor;
use crate::{NameCheck, names};

pub(super) fn validate(migration: &Cursor<'_>, old: Option<&Value>) {
    let resource = migration.get("spec.resource.resource");
    resource.need("resource is required to be set");
    name(&resource, names::dns_1035_label);
    name(&migration.get("spec.resource.group"), names::dns_subdomain);
    if let Some(old) = old {
        migration
            .get("spec")
            .immutable_struct("storagemigration.v1.StorageVersionMigrationSpec", &old["spec"]);
    }
}

/// Checks a name that is set, and reports all its faults as one.
fn name(name: &Cursor<'_>, check: NameCheck) {
    let messages = check(name.text());
    if name.is_set() && !messages.is_empty() {
        name.invalid(&messages.join(","));
    }
}

/// Checks that a migration keeps its starting point and its outcome. `old` is the stored status.
pub(super) fn status(status: &Cursor<'_>, old: &Value) {
    let version = status.get("resourceVersion");
    let digits = version.text();
    if digits.starts_with('0') || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        version.invalid(&format!("resource version is not well formed: {digits}"));
    }
    let list = status.get("conditions");
    conditions::validate(&list);
    if old.get("resourceVersion").is_some_and(|before| before != version.value) {
        version.invalid("field is immutable");
    }

    let refuse = |rule: &str| list.invalid_struct("meta.v1.Condition", list.value, rule);
    if is_true(status.value, "Succeeded") && is_true(status.value, "Failed") {
        refuse("Both success and failed conditions cannot be true at the same time");
    }
    for (kind, noun) in [("Succeeded", "Success"), ("Failed", "Failed")] {
        if is_true(old, kind) && !is_true(status.value, kind) {
            let rule = format!("{noun} condition cannot be set to false once it is true");
            refuse(&rule);
        }
    }
}
