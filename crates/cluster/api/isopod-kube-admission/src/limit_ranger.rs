//! The LimitRanger plugin: a namespace's defaults and bounds for requests and limits.

use isopod_kube_schema::Quantity;
use serde_json::Value;

use crate::{Request, Verdict, forbid, items, items_mut, members, quantity, text};

const CLAIM: &str = "PersistentVolumeClaim";

/// Fills in the requests and limits that a new pod's containers leave out.
pub(crate) fn mutate(request: &Request<'_>, pod: &mut Value) -> Verdict {
    if !request.creates("Pod") {
        return Ok(());
    }
    for range in request.context.list("LimitRange", request.namespace) {
        let mut notes = Vec::new();
        for limit in items(&range["spec"]["limits"])
            .iter()
            .rev()
            .filter(|limit| limit["type"] == "Container")
        {
            for (list, noun) in [("containers", "container"), ("initContainers", "init container")]
            {
                for container in items_mut(&mut pod["spec"], list) {
                    notes.extend(set_defaults(container, limit, noun));
                }
            }
        }
        if !notes.is_empty() {
            let note = format!("LimitRanger plugin set: {}", notes.join("; "));
            pod["metadata"]["annotations"]["kubernetes.io/limit-ranger"] = note.into();
        }
    }
    Ok(())
}

/// Checks pods and claims against the bounds.
pub(crate) fn validate(request: &Request<'_>, object: &Value) -> Verdict {
    let is_claim = request.writes(CLAIM) && request.old["metadata"]["deletionTimestamp"].is_null();
    if !(is_claim || request.creates("Pod") || request.updates("Pod", "resize")) {
        return Ok(());
    }
    let spec = &object["spec"];
    for range in request.context.list("LimitRange", request.namespace) {
        let mut errors = Vec::new();
        for limit in items(&range["spec"]["limits"]) {
            match (text(&limit["type"]), is_claim) {
                ("Container", false) => {
                    for container in
                        items(&spec["containers"]).iter().chain(items(&spec["initContainers"]))
                    {
                        errors.extend(check(limit, |list, resource| {
                            quantity(&container["resources"][list][resource])
                        }));
                    }
                }
                ("Pod", false) => {
                    errors.extend(check(limit, |list, resource| pod_total(spec, list, resource)))
                }
                (CLAIM, true) => errors.extend(check(limit, |list, resource| {
                    quantity(&spec["resources"][list][resource]).filter(|_| list == "requests")
                })),
                _ => {}
            }
        }
        errors.dedup();
        match &errors[..] {
            [] => {}
            [error] => return forbid(error),
            _ => return forbid(format!("[{}]", errors.join(", "))),
        }
    }
    Ok(())
}

/// Returns a note for each list that was extended.
fn set_defaults(container: &mut Value, limit: &Value, noun: &str) -> Vec<String> {
    let mut notes = Vec::new();
    for (defaults, list, word) in
        [("defaultRequest", "requests", "request"), ("default", "limits", "limit")]
    {
        let mut added = Vec::new();
        for (resource, amount) in members(&limit[defaults]) {
            if container["resources"][list][resource].is_null() {
                container["resources"][list][resource] = amount.clone();
                added.push(resource.as_str());
            }
        }
        if !added.is_empty() {
            notes.push(format!(
                "{} {word} for {noun} {}",
                added.join(", "),
                text(&container["name"])
            ));
        }
    }
    notes
}

/// Returns the violations of one item of a LimitRange. `amount` takes `requests` or `limits`, and
/// the resource.
fn check(item: &Value, amount: impl Fn(&str, &str) -> Option<Quantity>) -> Vec<String> {
    let scope = text(&item["type"]);
    let mut errors = Vec::new();
    for bound in ["min", "max", "maxLimitRequestRatio"] {
        for (resource, enforced) in
            members(&item[bound]).filter_map(|(name, value)| Some((name, quantity(value)?)))
        {
            let request = ("request", amount("requests", resource));
            let limit = ("limit", amount("limits", resource));
            let (subject, violation) = match bound {
                "min" => (
                    format!("minimum {resource} usage"),
                    outside(request, limit, |given| given < enforced),
                ),
                "max" => {
                    let (required, other) =
                        if scope == CLAIM { (request, limit) } else { (limit, request) };
                    (
                        format!("maximum {resource} usage"),
                        outside(required, other, |given| given > enforced),
                    )
                }
                _ => (
                    format!("{resource} max limit to request ratio"),
                    excess_ratio(request.1, limit.1, enforced),
                ),
            };
            errors.extend(
                violation
                    .map(|violation| format!("{subject} per {scope} is {enforced}{violation}")),
            );
        }
    }
    errors
}

/// The word for an amount in a message, and the amount.
type Amount = (&'static str, Option<Quantity>);

fn outside(
    required: Amount,
    other: Amount,
    is_outside: impl Fn(Quantity) -> bool,
) -> Option<String> {
    if required.1.is_none() {
        return Some(format!(".  No {} is specified", required.0));
    }
    [required, other].into_iter().find_map(|(word, given)| {
        given.filter(|given| is_outside(*given)).map(|given| format!(", but {word} is {given}"))
    })
}

fn excess_ratio(
    request: Option<Quantity>,
    limit: Option<Quantity>,
    enforced: Quantity,
) -> Option<String> {
    let [request, limit] = [request, limit].map(|amount| amount.unwrap_or_default().millis());
    let ratio = limit as f64 / request as f64;
    match (request, limit) {
        (0, _) => Some(", but no request is specified or request is 0".into()),
        (_, 0) => Some(", but no limit is specified or limit is 0".into()),
        _ => (ratio * 1000.0 > enforced.millis() as f64)
            .then(|| format!(", but provided ratio is {ratio:.6}")),
    }
}

/// Returns the most that a pod needs at one time: sidecars run beside all later containers.
pub(crate) fn pod_total(spec: &Value, list: &str, resource: &str) -> Option<Quantity> {
    let amount = |holder: &Value| quantity(&holder["resources"][list][resource]);
    let add =
        |a: Option<Quantity>, b: Option<Quantity>| a.into_iter().chain(b).reduce(|a, b| a + b);
    let mut sidecars = None;
    let mut peak = None;
    for container in items(&spec["initContainers"]) {
        let running = add(sidecars, amount(container));
        peak = peak.max(running);
        if container["restartPolicy"] == "Always" {
            sidecars = running;
        }
    }
    amount(spec).or(items(&spec["containers"]).iter().map(amount).fold(sidecars, add).max(peak))
}
