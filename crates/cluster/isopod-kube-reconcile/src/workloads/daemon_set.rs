//! DaemonSets: one pod on each node that suits it.

use std::collections::BTreeMap;

use isopod_kube_planner::{matches_node_affinity, pinned_node, untolerated};
use serde_json::{Value, json};

use super::replica_set::BURST;
use super::revisions::{History, REVISION_LABEL};
use crate::controller::{Change, Controller, keys};
use crate::object::{Fields, Object, SECOND, push, scaled};
use crate::plan::Plan;
use crate::{Cache, Key, pods};

pub(crate) const DAEMON_SET: Controller =
    Controller::new("daemonset-controller", "DaemonSet", reconcile).triggered_by(triggers);

const TOLERATED: [(&str, &str); 7] = [
    ("not-ready", "NoExecute"),
    ("unreachable", "NoExecute"),
    ("disk-pressure", "NoSchedule"),
    ("memory-pressure", "NoSchedule"),
    ("pid-pressure", "NoSchedule"),
    ("unschedulable", "NoSchedule"),
    ("network-unavailable", "NoSchedule"),
];

/// One node and the set's pods on it, oldest first.
#[derive(Default)]
struct Slot<'a> {
    should_run: bool,
    may_stay: bool,
    pods: Vec<&'a Value>,
}

type Slots<'a> = BTreeMap<&'a str, Slot<'a>>;

fn triggers(cache: &Cache, change: &Change<'_>) -> Vec<Key> {
    match change.kind() {
        "Pod" | "ControllerRevision" => change.controllers(cache, "DaemonSet"),
        "Node"
            if ["/metadata/uid", "/metadata/labels", "/spec/taints"]
                .iter()
                .any(|own| change.affects(own)) =>
        {
            keys(cache.all("DaemonSet"))
        }
        _ => Vec::new(),
    }
}

fn reconcile<'a>(plan: &mut Plan<'a>, set: &'a Value) {
    let Some(mut owned) = pods::claim(plan, set, "Pod") else { return };
    let Some(history) = History::sync(plan, set, REVISION_LABEL) else { return };
    let hash = history.latest.label(REVISION_LABEL);
    let template = pod_template(set, hash);
    let mut slots = Slots::new();
    for node in plan.cache.all("Node") {
        let spec = &template["spec"];
        let is_selected = spec["nodeName"].as_str().is_none_or(|name| name == node.name())
            && matches_node_affinity(spec, node);
        let tolerates = |effect| untolerated(spec, node, &[effect]).next().is_none();
        let may_stay = is_selected && tolerates("NoExecute");
        slots.insert(
            node.name(),
            Slot { should_run: may_stay && tolerates("NoSchedule"), may_stay, pods: Vec::new() },
        );
    }
    owned.sort_by_key(|pod| (pods::node_name(pod).is_empty(), pod.created()));
    for pod in owned.iter().filter(|pod| !(pod.is_terminating() && pods::is_terminal(pod))) {
        let node = pod["spec"]["nodeName"].as_str().or(pinned_node(&pod["spec"]));
        slots.entry(node.unwrap_or_default()).or_default().pods.push(pod);
    }
    if !set.is_terminating() {
        let (mut missing, surplus) = changes(plan, set, &slots, hash);
        surplus.into_iter().for_each(|pod| pods::delete(plan, pod));
        missing.truncate(BURST as usize);
        for node in missing {
            let mut pod = pods::from_template(set, &template);
            let term = json!({"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node]}]});
            pod["spec"]["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"] =
                json!({"nodeSelectorTerms": [term]});
            pods::create(plan, pod);
        }
        history.truncate(plan, set, |own| {
            owned.iter().any(|pod| pod.label(REVISION_LABEL) == own.label(REVISION_LABEL))
        });
    }
    let desired = slots.values().filter(|slot| slot.should_run).count() as i64;
    let first = |should_run| {
        slots
            .values()
            .filter(move |slot| slot.should_run == should_run)
            .filter_map(|slot| slot.pods.first().copied())
    };
    let running: Vec<&Value> = first(true).collect();
    let available = pods::count(&running, |pod| pods::is_available(plan, pod, set));
    let mut status = set["status"].clone();
    status["observedGeneration"] = set.metadata("generation").clone();
    status["desiredNumberScheduled"] = desired.into();
    status["currentNumberScheduled"] = running.len().into();
    status["numberMisscheduled"] = first(false).count().into();
    status["numberReady"] = pods::count(&running, pods::is_ready).into();
    status["updatedNumberScheduled"] =
        pods::count(&running, |pod| pod.label(REVISION_LABEL) == hash).into();
    status["numberAvailable"] = available.into();
    status["numberUnavailable"] = (desired - available).into();
    plan.set_status(set, status);
}

fn pod_template(set: &Value, hash: Option<&str>) -> Value {
    let mut template = set["spec"]["template"].clone();
    template["metadata"]["labels"][REVISION_LABEL] = hash.into();
    if let Some(generation) = set.annotation("deprecated.daemonset.template.generation") {
        template["metadata"]["labels"]["pod-template-generation"] = generation.into();
    }
    let spec = &mut template["spec"];
    for (key, effect) in &TOLERATED[..TOLERATED.len() - usize::from(spec["hostNetwork"] != true)] {
        let toleration = json!({"key": format!("node.kubernetes.io/{key}"), "operator": "Exists", "effect": effect});
        if !spec["tolerations"].items().contains(&toleration) {
            push(&mut spec["tolerations"], toleration);
        }
    }
    template
}

/// Returns the nodes that get a pod, and the pods to delete.
fn changes<'a>(
    plan: &mut Plan<'_>,
    set: &Value,
    slots: &Slots<'a>,
    hash: Option<&str>,
) -> (Vec<&'a str>, Vec<&'a Value>) {
    let (strategy, desired) = (
        &set["spec"]["updateStrategy"],
        slots.values().filter(|slot| slot.should_run).count() as i64,
    );
    let is_rolling = strategy["type"] != "OnDelete";
    let surge =
        if is_rolling { scaled(&strategy["rollingUpdate"]["maxSurge"], desired, true) } else { 0 };
    // The nodes that may be in the middle of an update.
    let mut budget = if surge > 0 {
        surge
    } else {
        scaled(&strategy["rollingUpdate"]["maxUnavailable"], desired, true).max(1)
    };
    let (mut missing, mut surplus, mut outdated) = (Vec::new(), Vec::new(), Vec::new());
    for (node, slot) in slots {
        let live = slot.pods.iter().copied().filter(|pod| !pod.is_terminating());
        if !slot.may_stay {
            surplus.extend(live);
            continue;
        }
        let (ended, live): (Vec<_>, Vec<_>) = live.partition(|pod| pods::is_terminal(pod));
        // A pod that its node rejects at once would otherwise be replaced without pause.
        surplus.extend(ended.into_iter().filter(|pod| plan.has_passed(pod.created() + 5 * SECOND)));
        let (new, old): (Vec<_>, Vec<_>) =
            live.into_iter().partition(|pod| !is_rolling || pod.label(REVISION_LABEL) == hash);
        surplus.extend(new.iter().skip(1).chain(old.iter().skip(1)));
        let mut is_available = |pod| pods::is_available(plan, pod, set);
        match (new.first().copied(), old.first().copied()) {
            (None, None) if slot.should_run => {
                missing.extend(
                    (slot.pods.is_empty()
                        || surge > 0 && slot.pods.iter().all(|pod| pod.is_terminating()))
                    .then_some(*node),
                );
                budget -= i64::from(surge == 0);
            }
            (None, None) => {}
            (Some(new), None) => budget -= i64::from(surge == 0 && !is_available(new)),
            (Some(new), Some(old)) if surge == 0 || is_available(new) || !pods::is_ready(old) => {
                surplus.push(old)
            }
            (Some(_), Some(_)) => budget -= 1,
            (None, Some(old)) => {
                outdated.push((is_available(old), *node, old, surge > 0 && slot.should_run))
            }
        }
    }
    outdated.sort_by_key(|(is_available, ..)| *is_available);
    for (is_available, node, old, surges) in outdated {
        if is_available && budget <= 0 {
            break;
        }
        budget -= 1;
        if surges { missing.push(node) } else { surplus.push(old) }
    }
    (missing, surplus)
}
