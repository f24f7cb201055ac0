//! Writes to a pod's `status` subresource.

use isopod_kube_schema::Object;
use serde_json::Value;

use super::device_status;
use crate::names;
use crate::validation::addresses;
use crate::validation::cursor::Cursor;

const LISTS: [&str; 3] =
    ["containerStatuses", "initContainerStatuses", "ephemeralContainerStatuses"];

pub(in crate::validation) fn status(pod: &Cursor<'_>, old: &Value) {
    let status = pod.get("status");
    let spec = &pod.value["spec"];

    for condition in status.get("conditions").items() {
        observed_generation(&condition);
        condition.get("type").moved(condition.path.child("Type")).check(names::qualified_name);
    }
    if let Some(node) = status.find("nominatedNodeName")
        && *node.value != old["status"]["nominatedNodeName"]
    {
        node.check(names::dns_subdomain);
        if !spec["nodeName"].text().is_empty() {
            node.forbidden("may not be set on pods that are already bound to a node");
        }
    }
    observed_generation(&status);
    status.immutable(&old["status"], &["qosClass"]);

    device_status::claims(&status, spec);
    for entry in ["podIPs", "hostIPs"].iter().flat_map(|list| status.get(list).items()) {
        entry.get("ip").moved(entry.path.clone()).check(addresses::ip);
    }
    for container in LISTS.iter().flat_map(|list| status.get(list).items()) {
        container.find("user.linux").inspect(|user| linux_user(user, spec));
    }
    device_status::health(&status, spec);
}

fn observed_generation(parent: &Cursor<'_>) {
    if let Some(generation) = parent.find("observedGeneration") {
        generation.within(0.., "must be a non-negative integer");
    }
}

fn linux_user(user: &Cursor<'_>, spec: &Value) {
    if spec["os"]["name"] == "windows" {
        return user.forbidden("cannot be set for a windows pod");
    }
    // An image may name a larger user id than a spec can.
    user.get("uid").between(0, u32::MAX.into());
    for group in [user.get("gid")].into_iter().chain(user.get("supplementalGroups").items()) {
        group.between(0, i32::MAX.into());
    }
}
