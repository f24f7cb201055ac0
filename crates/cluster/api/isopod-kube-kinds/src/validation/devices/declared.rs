//! The rules that Kubernetes declares on the types of `resource.k8s.io`, with `+k8s:` tags.
//!
//! Their errors follow all others, in the order of the fields, and have a wording of their own.

use std::collections::HashSet;

use isopod_kube_schema::{Field, Message, Reason, Shape, Type};
use serde_json::Value;

use super::{
    ADDRESSES_MAX, BINDING_CONDITIONS_MAX, CONSUMERS_MAX, CONSUMPTIONS_MAX, COUNTER_SETS_MAX,
    ITEMS_MAX, SUBREQUESTS_MAX,
};
use super::{formats, ordered_json};
use crate::names;
use crate::validation::cursor::Cursor;
use Rule::{Enum, Format, Immutable, MaxBytes, MaxItems, Required, SetOnce, Unique};

#[derive(Clone, Copy)]
enum Rule {
    Required,
    Immutable,
    /// The field may be set and cleared, but not modified.
    SetOnce,
    MaxItems(usize),
    MaxBytes(usize),
    /// The items differ in these fields. Without fields, they are compared whole.
    Unique(&'static [&'static str]),
    Enum(&'static str),
    Format(fn(&Cursor<'_>)),
}

/// Returns a field's rules, in the order in which they are checked. The first matching arm wins.
fn rules(type_name: &str, field: &str) -> &'static [Rule] {
    const EFFECT: Rule = Enum("NoExecute NoSchedule None");
    const RESULT: &str = "DeviceRequestAllocationResult";
    match (type_name, field) {
        ("ResourceClaim", "spec") => &[Immutable],
        ("DeviceClaim", "requests") => &[MaxItems(ITEMS_MAX), Unique(&["name"])],
        (
            "DeviceConstraint" | "DeviceClaimConfiguration" | "DeviceAllocationConfiguration",
            "requests",
        ) => &[MaxItems(ITEMS_MAX), Unique(&[])],
        ("DeviceAllocationResult", "config") => &[MaxItems(2 * ITEMS_MAX)],
        (_, "config" | "constraints" | "selectors" | "results") => &[MaxItems(ITEMS_MAX)],
        (_, "firstAvailable") => &[MaxItems(SUBREQUESTS_MAX), Unique(&["name"])],
        ("DeviceSubRequest", "deviceClassName") => &[Required, Format(formats::class_name)],
        (_, "allocationMode") => &[Enum("All ExactCount")],
        (_, "matchAttribute" | "distinctAttribute") => &[Format(formats::qualified_attribute)],
        (_, "extendedResourceName") => &[Format(formats::extended_resource)],

        ("DeviceTaint", "effect") => &[Required, EFFECT],
        ("DeviceToleration", "effect") => &[EFFECT],
        ("DeviceToleration", "key") => &[Format(label_key)],
        ("DeviceToleration", "operator") => &[Required, Enum("Equal Exists")],

        (_, "allocation") => &[SetOnce],
        (_, "reservedFor") => &[MaxItems(CONSUMERS_MAX), Unique(&["uid"])],
        ("ResourceClaimStatus", "devices") => &[Unique(&["driver", "pool", "device", "shareID"])],
        (RESULT | "OpaqueDeviceConfiguration", "driver") => &[Required, Format(formats::driver)],
        (RESULT, "pool") => &[Required, Format(formats::pool)],
        (_, "shareID") => &[Format(formats::uuid)],
        (_, "source") => &[Required, Enum("FromClaim FromClass")],
        (_, "interfaceName") => &[MaxBytes(256)],
        (_, "hardwareAddress") => &[MaxBytes(128)],
        (_, "ips") => &[MaxItems(ADDRESSES_MAX), Unique(&[])],

        (_, "attributes") => &[Format(formats::attribute_values)],
        (_, "bindingConditions" | "bindingFailureConditions") => {
            &[MaxItems(BINDING_CONDITIONS_MAX)]
        }
        (_, "sharedCounters") => &[MaxItems(COUNTER_SETS_MAX), Unique(&["name"])],
        (_, "consumesCounters") => &[MaxItems(CONSUMPTIONS_MAX), Unique(&["counterSet"])],
        ("CounterSet", "name") | (_, "counterSet") => &[Required, Format(formats::short_name)],
        (_, "counters") => &[Required, Format(formats::counter_names)],
        _ => &[],
    }
}

fn label_key(key: &Cursor<'_>) {
    key.name(names::qualified_name);
}

/// Checks the fields of `parent` that differ from those of `old`.
pub(in crate::validation) fn declared(message: &Message, parent: &Cursor<'_>, old: Option<&Value>) {
    for field in &message.fields {
        let own = parent.get(field.name);
        let old = old.map(|old| &old[field.name]).filter(|old| !old.is_null());
        if old == Some(own.value) {
            continue;
        }
        // `all` stops at the first rule whose failure makes the later rules pointless.
        let goes_on =
            rules(message.name, field.name).iter().all(|rule| rule.check(field, &own, old));

        let Type::Message(id) = field.element else { continue };
        // The rules cover only this API group's types, and not shared types such as metadata.
        let is_foreign = id.get().package != message.package;
        if !goes_on || own.value.is_null() || is_foreign {
            continue;
        }
        match field.shape {
            Shape::List => own.items().for_each(|item| declared(id.get(), &item, None)),
            Shape::Map => {}
            _ => declared(id.get(), &own, old),
        }
    }
}

impl Rule {
    /// Reports a fault, and returns whether the field's other rules and its content are checked.
    fn check(self, field: &Field, own: &Cursor<'_>, old: Option<&Value>) -> bool {
        let refuse_change = |rule: &str| {
            if old.is_some() {
                own.invalid_as(Value::Null, rule);
            }
            old.is_none()
        };
        match self {
            Required => return own.need(""),
            Immutable => return refuse_change("field is immutable"),
            // The rules below apply only to a field that is present.
            _ if own.value.is_null() => {}
            SetOnce => return refuse_change("field cannot be modified once set"),
            MaxItems(most) => return own.passes(|| own.at_most(most)),
            MaxBytes(most) => own.no_longer_than(most),
            Unique(keys) => unique(field, own, keys),
            Enum(words) => own.one_of(words),
            Format(check) => check(own),
        }
        true
    }
}

fn unique(field: &Field, list: &Cursor<'_>, keys: &[&str]) {
    let mut seen = HashSet::new();
    for item in list.items() {
        let key = match keys {
            [] => vec![item.value],
            _ => keys.iter().map(|key| &item.value[key]).collect(),
        };
        if !seen.insert(key) {
            let shown = ordered_json::render(field.element, item.value);
            item.report([item.path.error(Reason::Duplicate, shown)]);
        }
    }
}
