//! Warnings about pods and the kinds that have a pod template, and which updates repeat them.

use isopod_kube_schema::Object;
use serde_json::Value;

use super::{Place, claim, pod};
use crate::names;
use crate::strategy::template_generation;

/// Returns the warnings for a prepared object. The list is empty for a kind without pods.
pub(super) fn warnings(kind: &str, new: &Value, old: Option<&Value>) -> Vec<String> {
    let root = Place::root(new);
    let mut out = Vec::new();

    match old {
        None => {
            out.extend(name(kind, new));
            template(kind, &root, &mut out);
        }
        Some(old) if !repeats_warnings(kind, new, old) => {}
        // Kubernetes examines the template that is being replaced, for this kind alone.
        Some(old) if kind == "ReplicationController" => {
            template(kind, &Place::root(old), &mut out);
        }
        Some(_) => template(kind, &root, &mut out),
    }

    if kind == "StatefulSet" {
        // Kubernetes appends `.Spec` to this path in an update, and nothing on creation.
        let suffix = if old.is_some() { ".Spec" } else { "" };
        for Place { path, value: template } in root.all("spec.volumeClaimTemplates.*") {
            claim(&Place { path: path + suffix, value: &template["spec"] }, &mut out);
        }
        if new["spec"]["revisionHistoryLimit"].int() < 0 {
            out.push("spec.revisionHistoryLimit: a negative value retains all historical revisions; a value >= 0 is recommended".into());
        }
    }
    out
}

/// Returns whether an update gets the warnings about its template.
fn repeats_warnings(kind: &str, new: &Value, old: &Value) -> bool {
    match kind {
        "Pod" => false,
        "DaemonSet" => template_generation(new) != template_generation(old),
        _ => new["metadata"]["generation"] != old["metadata"]["generation"],
    }
}

/// Warns of a name that becomes part of a host name but is not a DNS label.
fn name(kind: &str, object: &Value) -> Option<String> {
    let place = match kind {
        "Pod" => "the Pod's hostname",
        "CronJob" | "Deployment" | "Job" | "ReplicaSet" | "ReplicationController" => {
            "Pod names and hostnames"
        }
        _ => return None,
    };
    let problems = names::dns_label(object["metadata"]["name"].text());
    (!problems.is_empty()).then(|| format!(
        "metadata.name: this is used in {place}, which can result in surprising behavior; a DNS label is recommended: [{}]",
        problems.join(" ")
    ))
}

fn template(kind: &str, root: &Place<'_>, out: &mut Vec<String>) {
    match kind {
        "Pod" => pod::warn(root, out),
        "PodTemplate" => root.all("template").iter().for_each(|own| pod::warn(own, out)),
        "Job" => root.all("spec").iter().for_each(|spec| job(spec, out)),
        "CronJob" => root.all("spec.jobTemplate.spec").iter().for_each(|spec| job(spec, out)),
        _ => root.all("spec.template").iter().for_each(|own| pod::warn(own, out)),
    }
}

fn job(place @ Place { path, value: spec }: &Place<'_>, out: &mut Vec<String>) {
    let is_large = spec["completions"].int() > 100_000 && spec["parallelism"].int() > 10_000;
    if spec["completionMode"] == "Indexed" && is_large {
        out.push(format!(
            "{path}: In Indexed Jobs with a number of completions higher than 10^5 and a parallelism higher \
             than 10^4, Kubernetes might not be able to track completedIndexes when a big number of indexes fail"
        ));
    }
    place.all("template").iter().for_each(|own| pod::warn(own, out));
}
