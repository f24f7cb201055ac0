//! The status of a ResourceClaim: its allocation, its consumers, and what drivers report.

use std::collections::HashSet;

use isopod_kube_schema::{Object, Reason};
use serde_json::Value;

use super::claim::RequestNames;
use super::taints::tolerations;
use super::{
    ADDRESSES_MAX, CONDITIONS_MAX, CONSUMERS_MAX, ITEMS_MAX, binding_conditions, configuration,
    driver_data, fitting, pool_name,
};
use crate::names;
use crate::validation::csi::driver_name;
use crate::validation::cursor::Cursor;
use crate::validation::scheduling::strict_node_selector;
use crate::validation::{addresses, conditions};

/// Checks a claim's status. `old` is the stored status.
pub(in crate::validation) fn claim_status(claim: &Cursor<'_>, old: &Value) {
    let status = claim.get("status");
    for consumer in fitting(&status, "reservedFor", CONSUMERS_MAX) {
        consumer.require_all(&["resource", "name", "uid"]);
    }
    let allocated = allocated_devices(status.value);
    status.get("devices").items().for_each(|own| device_report(&own, &allocated));
    consumers(claim, old);

    // An allocation is checked only in the write that adds it.
    if old["allocation"].is_null()
        && let Some(own) = status.find("allocation")
    {
        allocation(&own, &RequestNames::of(&claim.get("spec.devices")));
    }
}

/// Returns the devices in the allocation of a claim's status.
pub(crate) fn allocated_devices(status: &Value) -> HashSet<[&str; 4]> {
    status["allocation"]["devices"]["results"].items().iter().map(device_id).collect()
}

/// Returns the identity of an allocated device, or of the device that a report is about.
pub(crate) fn device_id(device: &Value) -> [&str; 4] {
    ["driver", "pool", "device", "shareID"].map(|name| device[name].text())
}

/// Checks that only an allocated claim is reserved, and that a deleted claim gains no consumer.
fn consumers(claim: &Cursor<'_>, old: &Value) {
    let Some(list) = claim.find("status.reservedFor") else { return };
    let before: HashSet<&Value> = old["reservedFor"].items().iter().collect();
    let has_grown = list.items().any(|consumer| !before.contains(consumer.value));
    if !claim.get("status.allocation").is_set() {
        list.forbidden("may not be specified when `allocated` is not set");
    } else if has_grown && claim.get("metadata.deletionTimestamp").is_set() {
        list.forbidden(
            "new entries may not be added while `deallocationRequested` or `deletionTimestamp` are set",
        );
    }
}

fn allocation(allocation: &Cursor<'_>, requests: &RequestNames) {
    for result in fitting(allocation, "devices.results", ITEMS_MAX) {
        requests.check(&result.get("request"));
        result.get("device").check(names::dns_label);
        binding_conditions(&result);
        tolerations(&result);
    }
    // The class and the claim each contribute their configurations.
    for own in fitting(allocation, "devices.config", 2 * ITEMS_MAX) {
        requests.check_list(&own);
        configuration(&own);
    }
    allocation.find("nodeSelector").inspect(strict_node_selector);
}

fn device_report(report: &Cursor<'_>, allocated: &HashSet<[&str; 4]>) {
    driver_name(&report.get("driver"));
    pool_name(&report.get("pool"));
    report.get("device").check(names::dns_label);
    let id = device_id(report.value);
    if !allocated.contains(&id) {
        let [driver, pool, device, share] = id.map(Value::from);
        let shown =
            format!(r#"{{"Driver":{driver},"Pool":{pool},"Device":{device},"ShareID":{share}}}"#);
        let detail = format!("{shown}: must be an allocated device in the claim");
        report.report([report.path.error(Reason::Invalid, detail)]);
    }

    report.get("conditions").at_most(CONDITIONS_MAX);
    conditions::validate(&report.get("conditions"));
    report.find("data").inspect(driver_data);
    for address in fitting(report, "networkData.ips", ADDRESSES_MAX) {
        address.check(addresses::interface_address);
    }
}
