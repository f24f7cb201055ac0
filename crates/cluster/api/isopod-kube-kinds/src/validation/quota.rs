//! LimitRanges and ResourceQuotas.

use std::collections::HashSet;

use serde_json::Value;

use super::cursor::Cursor;
use crate::names;

const COUNTED: &str = "pods services replicationcontrollers resourcequotas secrets configmaps \
    persistentvolumeclaims services.nodeports services.loadbalancers";
const MEASURED: &str = "cpu memory ephemeral-storage requests.cpu requests.memory requests.storage \
    requests.ephemeral-storage limits.cpu limits.memory limits.ephemeral-storage";
const SCOPES: &str = "Terminating NotTerminating BestEffort NotBestEffort PriorityClass \
    CrossNamespacePodAffinity VolumeAttributesClass";

fn is_in(words: &str, word: &str) -> bool {
    words.split(' ').any(|own| own == word)
}

pub(super) fn resource_quota(spec: &Cursor<'_>, old: Option<&Value>) {
    for (name, amount) in spec.get("hard").entries() {
        names::qualified_name(name).iter().for_each(|message| amount.invalid_as(name, message));
        let is_huge_pages = name.trim_start_matches("requests.").starts_with("hugepages-");
        if !(name.contains('/') || is_huge_pages || is_in(COUNTED, name) || is_in(MEASURED, name)) {
            if name != "storage" {
                amount.invalid_as(name, "must be a standard resource type or fully qualified");
            }
            amount.invalid_as(name, "must be a standard resource for quota");
        }
        amount.non_negative();
        if is_in(COUNTED, name) {
            amount.whole();
        }
    }
    let scopes = spec.get("scopes");
    if scopes.items().any(|scope| !is_in(SCOPES, scope.text())) {
        scopes.invalid("unsupported scope");
    }
    let expressions = spec.get("scopeSelector.matchExpressions");
    for expression in expressions.items().map(|own| own.moved(expressions.path.clone())) {
        if !is_in(SCOPES, expression.get("scopeName").text()) {
            expression.get("scopeName").invalid("unsupported scope");
        }
        expression.set_operator();
    }
    let applies = |scope: &str, name: &str| {
        let is_compute = ["cpu", "memory"].contains(&name.rsplit('.').next().unwrap_or(name));
        match scope {
            _ if !is_in(COUNTED, name) && !is_in(MEASURED, name) => true,
            "BestEffort" => name == "pods",
            "VolumeAttributesClass" => is_in("persistentvolumeclaims requests.storage", name),
            _ => name == "pods" || is_compute,
        }
    };
    let limited = spec.get("hard").set_fields(&[]);
    if scopes.items().any(|scope| {
        is_in(SCOPES, scope.text()) && !limited.iter().all(|name| applies(scope.text(), name))
    }) {
        scopes.invalid("unsupported scope applied to resource");
    }
    old.inspect(|old| spec.immutable(&old["spec"], &["scopes"]));
}

pub(super) fn limit_range(spec: &Cursor<'_>) {
    let mut seen = HashSet::new();
    for limit in spec.get("limits").items() {
        let kind = limit.get("type");
        kind.check(names::qualified_name);
        if !kind.text().contains('/') && !is_in("Pod Container PersistentVolumeClaim", kind.text())
        {
            kind.invalid("must be a standard limit type or fully qualified");
        }
        kind.unique(&mut seen);
        for name in ["default", "defaultRequest"].iter().filter(|_| kind.text() == "Pod") {
            limit
                .find(name)
                .inspect(|own| own.forbidden("may not be specified when `type` is 'Pod'"));
        }
        if kind.text() == "PersistentVolumeClaim"
            && limit.find("min.storage").or(limit.find("max.storage")).is_none()
        {
            limit.get("limits").missing(
                "either minimum or maximum storage value is required, but neither was provided",
            );
        }
        order(&limit);
        for (name, amount) in
            limit.set_fields(&["type"]).into_iter().flat_map(|list| limit.get(list).entries())
        {
            if is_in("Pod Container", kind.text()) {
                super::container::resource_name(name, &amount);
            } else if !name.contains('/') && name != "storage" && !is_in(MEASURED, name) {
                amount.invalid_as(name, "must be a standard resource type or fully qualified");
            }
        }
        for (_, ratio) in limit.get("maxLimitRequestRatio").entries() {
            if ratio.quantity().is_some_and(|ratio| ratio.millis() < 1000) {
                ratio.invalid(&format!("ratio {} is less than 1", ratio.text()));
            }
        }
    }
}

/// Checks that each resource has `min <= defaultRequest <= default <= max`.
fn order(limit: &Cursor<'_>) {
    // The smaller and the larger field with their nouns, then the fields whose path and value show.
    const RULES: [[&str; 6]; 6] = [
        ["min", "min", "max", "max", "min", "min"],
        ["min", "min", "defaultRequest", "default request", "defaultRequest", "defaultRequest"],
        ["defaultRequest", "default request", "max", "max", "defaultRequest", "defaultRequest"],
        [
            "defaultRequest",
            "default request",
            "default",
            "default limit",
            "defaultRequest",
            "defaultRequest",
        ],
        ["min", "min", "default", "default", "default", "min"],
        ["default", "default", "max", "max", "default", "max"],
    ];
    for [smaller, smaller_noun, larger, larger_noun, path, shown] in RULES {
        for (name, amount) in limit.get(smaller).entries() {
            let Some((own, bound)) =
                amount.quantity().zip(limit.get(larger).entry(name).quantity())
            else {
                continue;
            };
            if own > bound {
                let detail = format!(
                    "{smaller_noun} value {own} is greater than {larger_noun} value {bound}"
                );
                limit
                    .get(path)
                    .entry(name)
                    .invalid_as(limit.get(shown).entry(name).text(), &detail);
            }
        }
    }
}
