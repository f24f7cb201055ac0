//! The resources of a whole pod, and their relation to those of its containers.

use super::container;
use super::cursor::Cursor;
use crate::defaults::container_total;

pub(super) fn validate(resources: &Cursor<'_>, spec: &Cursor<'_>) {
    if spec.get("os.name").text() == "windows" {
        return resources.forbidden("may not be set for a windows pod");
    }

    resources
        .find("claims")
        .inspect(|claims| claims.forbidden("claims may not be set for Resources at pod-level"));
    container::claims(spec, spec);

    for (name, amount) in
        resources.get("limits").entries().chain(resources.get("requests").entries())
    {
        resource_name(name, &amount);
        amount.non_negative();
    }

    container::requests_within_limits(resources);
    container::huge_pages(resources);
    totals_within_pod(resources, spec);
    limits_within_pod(resources, spec);
}

/// Checks that a resource is CPU, memory or huge pages, the only ones allowed at pod level.
fn resource_name(name: &str, amount: &Cursor<'_>) {
    if ["cpu", "memory"].contains(&name) || name.starts_with("hugepages-") {
        return;
    }

    let is_valid_name = name.contains('/') || ["ephemeral-storage", "storage"].contains(&name);
    if is_valid_name {
        amount.report([amount.path.not_supported(name, &["cpu", "hugepages-", "memory"])]);
    } else {
        amount.invalid_as(name, "must be a standard resource type or fully qualified");
    }
}

/// The containers together may request no more than the pod. Their limits may add up to more,
/// except for huge pages, which cannot be overcommitted.
fn totals_within_pod(resources: &Cursor<'_>, spec: &Cursor<'_>) {
    for list in ["requests", "limits"] {
        for (name, amount) in resources.get(list).entries() {
            if list == "limits" && !name.starts_with("hugepages-") {
                continue;
            }
            if let Some(total) = container_total(spec.value, list, name)
                && amount.quantity().is_some_and(|own| total > own)
            {
                amount.invalid(&format!(
                    "must be greater than or equal to aggregate container {list} of {total}"
                ));
            }
        }
    }
}

fn limits_within_pod(resources: &Cursor<'_>, spec: &Cursor<'_>) {
    let pod_limits = resources.get("limits");
    for (index, container) in spec.get("containers").items().enumerate() {
        for (name, limit) in container.get("resources.limits").entries() {
            if let Some(most) = pod_limits.entry(name).quantity()
                && limit.quantity().is_some_and(|own| own > most)
            {
                // kube-apiserver reports this path, although a pod has no such field.
                let path = resources.path.child("containers").at(index).at(name).child("limits");
                let detail = format!("must be less than or equal to pod limits of {most}");
                limit.moved(path).invalid(&detail);
            }
        }
    }
}
