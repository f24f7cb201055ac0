//! The status of a ResourceClaim: its allocation, its consumers, and what drivers report.

use std::collections::HashSet;

use isopod_kube_schema::Object;
use serde_json::{Value, json};

use super::claim::RequestNames;
use super::{ITEMS_MAX, bounded, configuration, distinct, driver_data, pool_name};
use crate::names;
use crate::validation::addresses;
use crate::validation::csi::driver_name;
use crate::validation::cursor::Cursor;
use crate::validation::scheduling::strict_node_selector;

/// Checks a claim's status. `old` is the stored status.
pub(in crate::validation) fn claim_status(claim: &Cursor<'_>, old: &Value) {
    let status = claim.get("status");
    consumers(claim, old);

    let allocated = allocated_devices(status.value);
    let mut seen = HashSet::new();
    for device in status.get("devices").items() {
        device_names(&device);
        let id = device_id(device.value);
        let shown = json!({"Driver": id[0], "Pool": id[1], "Device": id[2]});
        if !allocated.contains(&id) {
            device.invalid_as(shown.clone(), "must be an allocated device in the claim");
        }
        if !seen.insert(id) {
            device.report([device.path.child("deviceID").duplicate(shown)]);
        }
        conditions(&device);
        device.find("data").inspect(driver_data);
        network_data(&device.get("networkData"));
    }

    match status.find("allocation") {
        Some(_) if !old["allocation"].is_null() => status.immutable(old, &["allocation"]),
        Some(own) => allocation(&own, &RequestNames::of(&claim.get("spec.devices"))),
        None => {}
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

fn consumers(claim: &Cursor<'_>, old: &Value) {
    let mut seen = HashSet::new();
    for consumer in bounded(claim, "status.reservedFor", 256) {
        consumer.require_all(&["resource", "name", "uid"]);
        distinct(&consumer.get("uid"), &mut seen);
    }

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
    for result in bounded(allocation, "devices.results", ITEMS_MAX) {
        requests.check(&result.get("request"));
        device_names(&result);
    }
    // The class and the claim each contribute their configurations.
    for own in bounded(allocation, "devices.config", 2 * ITEMS_MAX) {
        own.get("source").required().inspect(|source| source.one_of("FromClaim FromClass"));
        requests.check_list(&own);
        configuration(&own);
    }
    allocation.find("nodeSelector").inspect(strict_node_selector);
}

fn device_names(device: &Cursor<'_>) {
    driver_name(&device.get("driver"));
    pool_name(&device.get("pool"));
    device.get("device").check(names::dns_label);
}

fn conditions(device: &Cursor<'_>) {
    let mut seen = HashSet::new();
    for condition in bounded(device, "conditions", 8) {
        distinct(&condition.get("type"), &mut seen);
        condition.get("type").check(names::qualified_name);
        condition.get("status").required_one_of("False True Unknown");
        condition.get("observedGeneration").within(0.., "must be greater than or equal to zero");
        condition.require_all(&["lastTransitionTime"]);
        condition.get("reason").required_name(condition_reason);
        condition.get("reason").no_longer_than(1024);
        condition.get("message").no_longer_than(32 * 1024);
    }
}

fn condition_reason(text: &str) -> Vec<String> {
    const RULE: &str = "a condition reason must start with alphabetic character, optionally followed by a \
        string of alphanumeric characters or '_,:', and must end with an alphanumeric character or '_' \
        (e.g. 'my_name',  or 'MY_NAME',  or 'MyName',  or 'ReasonA,ReasonB',  or 'ReasonA:ReasonB', \
        regex used for validation is '[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?')";
    let is_valid = text.starts_with(|c: char| c.is_ascii_alphabetic())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "_,:".contains(c))
        && !text.ends_with([',', ':']);
    if is_valid { Vec::new() } else { vec![RULE.to_owned()] }
}

fn network_data(data: &Cursor<'_>) {
    data.get("interfaceName").no_longer_than(256);
    data.get("hardwareAddress").no_longer_than(128);
    let mut seen = HashSet::new();
    for address in bounded(data, "ips", 16) {
        address.check(addresses::interface_address);
        distinct(&address, &mut seen);
    }
}
