//! Device taints, their tolerations, and the DeviceTaintRules that add them.

use super::{CONDITIONS_MAX, pool_name};
use crate::names;
use crate::validation::conditions;
use crate::validation::csi::driver_name;
use crate::validation::cursor::Cursor;

pub(in crate::validation) fn rule(spec: &Cursor<'_>) {
    // An absent field selects everything, and an empty one is a fault.
    let selector = spec.get("deviceSelector");
    selector.present("driver").inspect(driver_name);
    selector.present("pool").inspect(pool_name);
    selector.present("device").inspect(|device| device.check(names::dns_label));
    taint(&spec.get("taint"));
}

pub(in crate::validation) fn rule_status(status: &Cursor<'_>) {
    let list = status.get("conditions");
    conditions::validate(&list);
    list.at_most(CONDITIONS_MAX);
}

pub(super) fn taint(taint: &Cursor<'_>) {
    taint.get("key").check(names::qualified_name);
    taint.get("value").name(names::label_value);
}

pub(super) fn tolerations(parent: &Cursor<'_>) {
    for toleration in parent.get("tolerations").items() {
        let value = toleration.get("value");
        match toleration.get("operator").text() {
            "Exists" if value.is_set() => value.invalid("must be empty for operator `Exists`"),
            "Equal" => value.name(names::label_value),
            _ => {}
        }
    }
}
