//! The LimitRanger plugin: a namespace's defaults and bounds for requests and limits.

use isopod_kube_types::core::{Container, PersistentVolumeClaim, PodSpec};
use isopod_kube_types::{Map, Quantity};

use crate::kinds::{LimitRange, LimitRangeItem, LimitType};
use crate::object::{Candidate, Draft, decode, metadata};
use crate::pods::{self, Amounts};
use crate::{Request, Verdict, forbid};

/// The annotation that lists the amounts that were filled in.
const ANNOTATION: &str = "kubernetes.io/limit-ranger";

/// Fills in the requests and limits that a new pod's containers leave out.
pub(crate) fn mutate(request: &Request<'_>, draft: &mut Draft<'_>) -> Verdict {
    if !request.creates("Pod") {
        return Ok(());
    }

    for range in request.list::<LimitRange>(request.namespace)? {
        let pod = draft.pod()?;
        let mut notes = Vec::new();
        // Of several defaults for a resource the last one wins, so it is applied first.
        let items = range.spec.limits.iter().rev();
        for item in items.filter(|item| item.scope == Some(LimitType::Container)) {
            for container in &mut pod.spec.containers {
                notes.extend(set_defaults(container, item, "container"));
            }
            for container in &mut pod.spec.init_containers {
                notes.extend(set_defaults(container, item, "init container"));
            }
        }

        if !notes.is_empty() {
            let note = format!("LimitRanger plugin set: {}", notes.join("; "));
            pod.metadata.annotations.insert(ANNOTATION, note);
        }
    }
    Ok(())
}

/// Checks pods and claims against the bounds.
pub(crate) fn validate(request: &Request<'_>, object: &Candidate<'_>) -> Verdict {
    // Any other update leaves a pod's amounts as they are.
    if request.creates("Pod") || request.updates("Pod", "resize") {
        let spec = &object.pod()?.spec;
        return check_ranges(request, |item| pod_violations(item, spec));
    }

    // A claim that is being deleted must be able to lose its finalizers.
    if request.writes("PersistentVolumeClaim")
        && metadata(request.old)?.deletion_timestamp.is_none()
    {
        let claim: PersistentVolumeClaim = decode(object.json)?;
        return check_ranges(request, |item| claim_violations(item, &claim));
    }
    Ok(())
}

/// Returns a note for each list that was extended.
fn set_defaults(container: &mut Container, item: &LimitRangeItem, noun: &str) -> Vec<String> {
    let fill = |list: Amounts, amounts: &mut Map<Quantity>, defaults: &Map<Quantity>| {
        let mut added = Vec::new();
        for (resource, amount) in defaults.iter() {
            if !amounts.contains_key(resource) {
                amounts.insert(resource, *amount);
                added.push(resource);
            }
        }
        (!added.is_empty()).then(|| format!("{} {}", added.join(", "), list.noun()))
    };

    let resources = &mut container.resources;
    let requests = fill(Amounts::Requests, &mut resources.requests, &item.default_request);
    let limits = fill(Amounts::Limits, &mut resources.limits, &item.default_limit);
    let added = requests.into_iter().chain(limits);
    added.map(|added| format!("{added} for {noun} {}", container.name)).collect()
}

/// Refuses a write with all violations of the first LimitRange that it breaks.
fn check_ranges(
    request: &Request<'_>,
    violations: impl Fn(&LimitRangeItem) -> Vec<String>,
) -> Verdict {
    for range in request.list::<LimitRange>(request.namespace)? {
        let mut errors = Vec::from_iter(range.spec.limits.iter().flat_map(&violations));
        errors.dedup();
        match &errors[..] {
            [] => {}
            [error] => return forbid(error),
            _ => return forbid(format!("[{}]", errors.join(", "))),
        }
    }
    Ok(())
}

fn pod_violations(item: &LimitRangeItem, spec: &PodSpec) -> Vec<String> {
    match &item.scope {
        Some(scope @ LimitType::Container) => {
            let check = |container: &Container| {
                violations(item, scope, |list, resource| {
                    list.of(&container.resources).get(resource).copied()
                })
            };
            spec.containers.iter().chain(&spec.init_containers).flat_map(check).collect()
        }
        Some(scope @ LimitType::Pod) => {
            violations(item, scope, |list, resource| pods::total(spec, list, resource))
        }
        _ => Vec::new(),
    }
}

fn claim_violations(item: &LimitRangeItem, claim: &PersistentVolumeClaim) -> Vec<String> {
    let Some(scope @ LimitType::Claim) = &item.scope else { return Vec::new() };
    violations(item, scope, |list, resource| match list {
        Amounts::Requests => claim.spec.resources.requests.get(resource).copied(),
        Amounts::Limits => None,
    })
}

/// Returns the violations of one item of a LimitRange.
fn violations(
    item: &LimitRangeItem,
    scope: &LimitType,
    amount: impl Fn(Amounts, &str) -> Option<Quantity>,
) -> Vec<String> {
    // One of the two amounts must be given. The other is checked only if it is.
    let outside = |resource: &str, lists: [Amounts; 2], is_outside: &dyn Fn(Quantity) -> bool| {
        let [required, _] = lists;
        if amount(required, resource).is_none() {
            return Some(format!(".  No {} is specified", required.noun()));
        }
        lists.into_iter().find_map(|list| {
            let given = amount(list, resource).filter(|given| is_outside(*given))?;
            Some(format!(", but {} is {given}", list.noun()))
        })
    };
    let needs_request = [Amounts::Requests, Amounts::Limits];
    let needs_limit = [Amounts::Limits, Amounts::Requests];
    let mut errors = Vec::new();

    for (resource, min) in item.min.iter() {
        if let Some(excess) = outside(resource, needs_request, &|given| given < *min) {
            errors.push(format!("minimum {resource} usage per {scope} is {min}{excess}"));
        }
    }

    // A claim's size is its request.
    let lists = if *scope == LimitType::Claim { needs_request } else { needs_limit };
    for (resource, max) in item.max.iter() {
        if let Some(excess) = outside(resource, lists, &|given| given > *max) {
            errors.push(format!("maximum {resource} usage per {scope} is {max}{excess}"));
        }
    }

    for (resource, max) in item.max_ratio.iter() {
        let request = amount(Amounts::Requests, resource).unwrap_or_default();
        let limit = amount(Amounts::Limits, resource).unwrap_or_default();
        if let Some(excess) = excess_ratio(request, limit, *max) {
            errors.push(format!(
                "{resource} max limit to request ratio per {scope} is {max}{excess}"
            ));
        }
    }
    errors
}

fn excess_ratio(request: Quantity, limit: Quantity, max: Quantity) -> Option<String> {
    match (request.millis(), limit.millis()) {
        (0, _) => Some(", but no request is specified or request is 0".into()),
        (_, 0) => Some(", but no limit is specified or limit is 0".into()),
        (request, limit) => {
            let ratio = limit as f64 / request as f64;
            (ratio * 1000.0 > max.millis() as f64)
                .then(|| format!(", but provided ratio is {ratio:.6}"))
        }
    }
}
