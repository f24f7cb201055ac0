//! Writes to the `status` subresource.

use serde_json::Value;

use super::cursor::Cursor;
use super::{
    addresses, certificates, cluster, conditions, csi, devices, migration, pod, pod_certificate,
};
use crate::names;

pub(super) fn validate(kind: &str, subresource: &str, object: &Cursor<'_>, old: &Value) {
    let status = object.get("status");
    match kind {
        "Deployment" | "ReplicaSet" | "ReplicationController" | "StatefulSet" => {
            counters(&status);
            replicas(&status, kind);
        }
        "DaemonSet" | "Job" | "PodDisruptionBudget" => counters(&status),
        "HorizontalPodAutoscaler" => {
            counters(&status);
            for condition in status.get("conditions").items() {
                condition.get("observedGeneration").non_negative();
            }
        }
        "Node" => cluster::declared_features(&status),
        "VolumeAttachment" => csi::attachment_status(&status),
        "Pod" => pod::status(object, old),
        "Service" | "Ingress" => load_balancers(kind, object, &old["status"]),
        "Namespace" => namespace_phase(object),
        "ResourceClaim" => devices::claim_status(object, &old["status"]),
        "DeviceTaintRule" => devices::rule_status(&status),
        "PodCertificateRequest" => pod_certificate::status(object, &old["status"]),
        "StorageVersionMigration" => migration::status(&status, &old["status"]),
        "ValidatingAdmissionPolicy" => conditions::validate(&status.get("conditions")),
        "APIService" => {
            for condition in status.get("conditions").items() {
                condition.get("status").required_one_of("True False Unknown");
            }
        }
        "CertificateSigningRequest" => certificates::status(&status, subresource, &old["status"]),
        _ => {}
    }
}

/// Checks that no number in a status is negative. Fields of other types pass.
fn counters(status: &Cursor<'_>) {
    for (name, _) in status.entries() {
        // `get` gives the path `status.NAME`, where the entry's own cursor has `status[NAME]`.
        status.get(name).non_negative();
    }
}

fn load_balancers(kind: &str, object: &Cursor<'_>, old_status: &Value) {
    let entries = object.get("status").get("loadBalancer.ingress");
    if kind == "Service" && entries.is_set() && object.get("spec.type").text() != "LoadBalancer" {
        return entries.forbidden("may only be used when `spec.type` is 'LoadBalancer'");
    }
    entries.items().for_each(|entry| load_balancer(&entry, old_status));
}

fn namespace_phase(namespace: &Cursor<'_>) {
    let status = namespace.get("status");
    // Kubernetes capitalizes this path.
    let phase = status.get("phase").moved(status.path.child("Phase"));
    let (expected, when) = match namespace.find("metadata.deletionTimestamp") {
        Some(_) => ("Terminating", "not empty"),
        None => ("Active", "empty"),
    };
    if phase.text() != expected {
        phase.invalid(&format!("may only be '{expected}' if `deletionTimestamp` is {when}"));
    }
}

/// Returns whether a stored list has an entry's `ip`, which may then keep an ambiguous form.
fn is_stored(entry: &Cursor<'_>, list: &Value) -> bool {
    list.as_array().into_iter().flatten().any(|stored| stored["ip"] == entry.value["ip"])
}

fn replicas(status: &Cursor<'_>, kind: &str) {
    let at_most = |name: &str, bound: &str, label: &str| {
        let count = status.get(name);
        if count.int() > status.get(bound).int() {
            count.invalid_as(count.int(), &format!("cannot be greater than {label}"));
        }
    };
    let own: &[&str] = match kind {
        "Deployment" => &["updatedReplicas"],
        "StatefulSet" => &["currentReplicas", "updatedReplicas"],
        _ => &["fullyLabeledReplicas"],
    };
    for name in own.iter().chain(&["readyReplicas", "availableReplicas"]) {
        at_most(name, "replicas", "status.replicas");
    }
    let label = if kind == "StatefulSet" { "status.readyReplicas" } else { "readyReplicas" };
    at_most("availableReplicas", "readyReplicas", label);
}

fn load_balancer(entry: &Cursor<'_>, old_status: &Value) {
    let hostname = entry.get("hostname");
    if !is_stored(entry, &old_status["loadBalancer"]["ingress"]) {
        entry.get("ip").name(addresses::ip);
    }
    entry.get("ipMode").one_of("Proxy VIP");
    hostname.name(names::dns_subdomain);
    if addresses::parse(hostname.text()).is_some() {
        hostname.invalid("must be a DNS name, not an IP address");
    }
}
