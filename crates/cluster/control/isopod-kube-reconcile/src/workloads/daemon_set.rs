//! DaemonSets: one pod on each node that suits it.
//!
//! A rolling update has a budget of nodes that may be in the middle of it. Without `maxSurge`, a
//! node's old pod is deleted first, and the node draws on `maxUnavailable` until the new pod is
//! available. With it, the new pod starts beside the old one, which goes once the new one is
//! available. An old pod that is not available serves nobody, so it is replaced beyond the budget.

use std::collections::BTreeMap;

use isopod_kube_planner::{NodeRules, pinned_node};
use isopod_kube_types::apps::{ControllerRevision, DaemonSet, DaemonSetStatus, UpdateStrategyType};
use isopod_kube_types::core::{
    self, Node, NodeSelector, NodeSelectorOperator, NodeSelectorRequirement, NodeSelectorTerm,
    PodTemplateSpec, TaintEffect, Toleration, TolerationOperator,
};
use isopod_kube_types::lean::Pod;
use isopod_kube_types::{IntOrString, Meta, Rounding};

use super::revisions::{History, REVISION_LABEL};
use crate::change::{Change, keys};
use crate::controller::Controller;
use crate::plan::Plan;
use crate::pods::{self, BURST};
use crate::selector::claim;
use crate::{Cache, Key, Millis, SECOND};

pub(crate) const DAEMON_SET: Controller<DaemonSet> =
    Controller::new("daemonset-controller", reconcile).triggered_by(triggers);

/// The taints below `node.kubernetes.io/` that every daemon tolerates.
const TOLERATED: [(&str, TaintEffect); 6] = [
    ("not-ready", TaintEffect::NoExecute),
    ("unreachable", TaintEffect::NoExecute),
    ("disk-pressure", TaintEffect::NoSchedule),
    ("memory-pressure", TaintEffect::NoSchedule),
    ("pid-pressure", TaintEffect::NoSchedule),
    ("unschedulable", TaintEffect::NoSchedule),
];
/// A pod that its node rejects at once would otherwise be replaced without pause.
const REPLACEMENT_DELAY: Millis = 5 * SECOND;

/// One node and the set's pods on it, oldest first.
#[derive(Default)]
struct Slot<'a> {
    should_run: bool,
    /// A `NoSchedule` taint keeps new pods away, but lets running ones stay.
    may_stay: bool,
    pods: Vec<&'a Pod>,
}

type Slots<'a> = BTreeMap<&'a str, Slot<'a>>;

#[derive(Default)]
struct Changes<'a> {
    /// The nodes that get a pod.
    missing: Vec<&'a str>,
    surplus: Vec<&'a Pod>,
}

/// A set's `updateStrategy`, with its percentages as numbers of nodes.
struct Strategy {
    is_rolling: bool,
    surge: i64,
    /// The nodes that may be in the middle of an update.
    budget: i64,
}

/// A node that has only a pod of an earlier revision.
struct Outdated<'a> {
    node: &'a str,
    pod: &'a Pod,
    is_available: bool,
    /// Whether the new pod starts before the old one is deleted.
    surges: bool,
}

fn triggers(cache: &Cache, change: &Change<'_>) -> Vec<Key> {
    if change.is::<Pod>() || change.is::<ControllerRevision>() {
        change.controllers::<DaemonSet>(cache)
    } else if change.affects(|node: &Node| (node.uid(), &node.metadata.labels, &node.spec.taints)) {
        keys(cache.every::<DaemonSet>())
    } else {
        Vec::new()
    }
}

fn reconcile<'a>(plan: &mut Plan<'a>, set: &'a DaemonSet) {
    let Some(owned) = claim::<Pod>(plan, set) else {
        return;
    };
    let Some(history) = History::sync(plan, set) else {
        return;
    };
    let hash = history.latest.label(REVISION_LABEL);
    let template = pod_template(set, hash);
    let slots = slots(plan.cache, &template, owned.clone());

    if !set.is_terminating() {
        let Changes { missing, surplus } = changes(plan, set, &slots, hash);
        for pod in surplus {
            pods::delete(plan, pod);
        }
        for node in missing.into_iter().take(BURST) {
            pods::create(plan, &pod_for(set, &template, node));
        }
        history.truncate(plan, set, |own| {
            owned.iter().any(|pod| pod.label(REVISION_LABEL) == own.label(REVISION_LABEL))
        });
    }

    let status = status(plan, set, &slots, hash);
    plan.set_status(set, &status);
}

fn pod_template(set: &DaemonSet, hash: Option<&str>) -> PodTemplateSpec {
    let mut template = set.spec.template.clone();
    let labels = &mut template.metadata.labels;
    labels.extend(hash.map(|hash| (REVISION_LABEL, hash)));
    if let Some(generation) = set.annotation("deprecated.daemonset.template.generation") {
        labels.insert("pod-template-generation", generation);
    }

    // A daemon in the host's network may be the one that sets up the network of pods.
    let spec = &mut template.spec;
    let network = spec.host_network.then_some(("network-unavailable", TaintEffect::NoSchedule));
    for (key, effect) in TOLERATED.into_iter().chain(network) {
        let toleration = Toleration {
            key: format!("node.kubernetes.io/{key}"),
            operator: Some(TolerationOperator::Exists),
            effect: Some(effect),
            ..Toleration::default()
        };
        // The first toleration that matches decides, so the template's own must not run out.
        for own in &mut spec.tolerations {
            let unlimited = Toleration { toleration_seconds: None, ..own.clone() };
            if unlimited == toleration {
                *own = unlimited;
            }
        }
        if !spec.tolerations.contains(&toleration) {
            spec.tolerations.push(toleration);
        }
    }
    template
}

/// The pod gets an affinity and not a `nodeName`, so that the scheduler can preempt for it.
fn pod_for(set: &DaemonSet, template: &PodTemplateSpec, node: &str) -> core::Pod {
    let name = NodeSelectorRequirement {
        key: "metadata.name".to_owned(),
        operator: Some(NodeSelectorOperator::In),
        values: vec![node.to_owned()],
        ..NodeSelectorRequirement::default()
    };
    let term = NodeSelectorTerm { match_fields: vec![name], ..NodeSelectorTerm::default() };
    let selector = NodeSelector { node_selector_terms: vec![term], ..NodeSelector::default() };

    let mut pod = pods::from_template(set, template);
    let affinity = pod.spec.affinity.get_or_insert_default().node_affinity.get_or_insert_default();
    affinity.required = Some(Box::new(selector));
    pod
}

fn slots<'a>(cache: &'a Cache, template: &PodTemplateSpec, mut owned: Vec<&'a Pod>) -> Slots<'a> {
    let rules = NodeRules::of_template(&template.spec);
    let named_node = &template.spec.node_name;
    let mut slots = Slots::new();
    for node in cache.every::<Node>() {
        let is_selected =
            (named_node.is_empty() || named_node == node.name()) && rules.accepts(&node.metadata);
        let tolerates = |effect| rules.untolerated(&node.spec.taints, &[effect]).next().is_none();
        let may_stay = is_selected && tolerates(TaintEffect::NoExecute);
        let should_run = may_stay && tolerates(TaintEffect::NoSchedule);
        slots.insert(node.name(), Slot { should_run, may_stay, pods: Vec::new() });
    }

    owned.retain(|pod| !(pod.is_terminating() && pod.is_terminal()));
    owned.sort_by_key(|pod| (pod.node_name().is_none(), pod.created()));
    for pod in owned {
        let pinned = || pinned_node(pod.spec.affinity.as_ref()?.node_affinity.as_ref()?);
        let node = pod.node_name().or_else(pinned).unwrap_or_default();
        // A Node that could not be decoded has no slot yet. It still exists, so its pod stays.
        let unlisted = || Slot { may_stay: cache.has::<Node>("", node), ..Slot::default() };
        slots.entry(node).or_insert_with(unlisted).pods.push(pod);
    }
    slots
}

fn desired(slots: &Slots<'_>) -> i64 {
    slots.values().filter(|slot| slot.should_run).count() as i64
}

fn strategy(set: &DaemonSet, slots: &Slots<'_>) -> Strategy {
    let strategy = &set.spec.update_strategy;
    let is_rolling = strategy.r#type != Some(UpdateStrategyType::OnDelete);
    let limits = strategy.rolling_update.as_deref().cloned().unwrap_or_default();
    let scaled =
        |limit: Option<IntOrString>| limit.unwrap_or_default().scaled(desired(slots), Rounding::Up);
    let surge = if is_rolling { scaled(limits.max_surge) } else { 0 };
    let budget = if surge > 0 { surge } else { scaled(limits.max_unavailable).max(1) };
    Strategy { is_rolling, surge, budget }
}

fn changes<'a>(
    plan: &mut Plan<'_>,
    set: &DaemonSet,
    slots: &Slots<'a>,
    hash: Option<&str>,
) -> Changes<'a> {
    let Strategy { is_rolling, surge, mut budget } = strategy(set, slots);

    let mut changes = Changes::default();
    let mut outdated = Vec::new();
    for (&node, slot) in slots {
        if !slot.may_stay {
            changes.surplus.extend(slot.pods.iter().copied().filter(|pod| !pod.is_terminating()));
            continue;
        }

        let live = changes.remove_ended(plan, slot);
        let (new, old): (Vec<&Pod>, Vec<&Pod>) =
            live.into_iter().partition(|pod| !is_rolling || pod.label(REVISION_LABEL) == hash);
        // A node keeps at most one new pod and one old pod.
        changes.surplus.extend(new.iter().skip(1).chain(old.iter().skip(1)));

        // A node in the middle of an update draws on the budget: without a surge while it has no
        // available pod, and with a surge while it has two pods.
        let mut is_available = |pod| pods::is_available(plan, pod, set.spec.min_ready_seconds);
        let is_mid_update = match (new.first().copied(), old.first().copied()) {
            (None, None) => {
                let may_overlap = surge > 0 && slot.pods.iter().all(|pod| pod.is_terminating());
                if slot.should_run && (slot.pods.is_empty() || may_overlap) {
                    changes.missing.push(node);
                }
                slot.should_run && surge == 0
            }
            (Some(new), None) => surge == 0 && !is_available(new),
            (Some(new), Some(old)) => {
                let is_superseded = surge == 0 || is_available(new) || !old.is_ready();
                if is_superseded {
                    changes.surplus.push(old);
                }
                !is_superseded
            }
            (None, Some(pod)) => {
                let surges = surge > 0 && slot.should_run;
                outdated.push(Outdated { node, pod, is_available: is_available(pod), surges });
                false
            }
        };
        if is_mid_update {
            budget -= 1;
        }
    }

    changes.replace_outdated(outdated, budget);
    changes
}

impl<'a> Changes<'a> {
    /// Marks a node's ended pods as surplus once [`REPLACEMENT_DELAY`] has passed. Returns the pods
    /// that have neither ended nor been deleted.
    fn remove_ended(&mut self, plan: &mut Plan<'_>, slot: &Slot<'a>) -> Vec<&'a Pod> {
        let undeleted = slot.pods.iter().copied().filter(|pod| !pod.is_terminating());
        let (mut ended, live): (Vec<&Pod>, Vec<&Pod>) =
            undeleted.partition(|pod| pod.is_terminal());
        ended.retain(|pod| plan.has_date_passed(pod.created().millis() + REPLACEMENT_DELAY));
        self.surplus.extend(ended);
        live
    }

    /// Replaces all outdated pods that are unavailable, and then others while the budget lasts.
    fn replace_outdated(&mut self, mut outdated: Vec<Outdated<'a>>, mut budget: i64) {
        outdated.sort_by_key(|own| own.is_available);
        for Outdated { node, pod, is_available, surges } in outdated {
            if is_available && budget <= 0 {
                break;
            }
            budget -= 1;
            if surges { self.missing.push(node) } else { self.surplus.push(pod) }
        }
    }
}

/// Each node counts once, by its oldest pod.
fn status(
    plan: &mut Plan<'_>,
    set: &DaemonSet,
    slots: &Slots<'_>,
    hash: Option<&str>,
) -> DaemonSetStatus {
    let oldest_pods = |should_run: bool| -> Vec<&Pod> {
        let slots = slots.values().filter(|slot| slot.should_run == should_run);
        slots.filter_map(|slot| slot.pods.first().copied()).collect()
    };
    let running = oldest_pods(true);
    let available =
        pods::count(&running, |pod| pods::is_available(plan, pod, set.spec.min_ready_seconds));

    DaemonSetStatus {
        observed_generation: set.metadata.generation,
        desired_number_scheduled: desired(slots),
        current_number_scheduled: running.len() as i64,
        number_misscheduled: oldest_pods(false).len() as i64,
        number_ready: pods::count(&running, Pod::is_ready),
        updated_number_scheduled: pods::count(&running, |pod| pod.label(REVISION_LABEL) == hash),
        number_available: available,
        number_unavailable: desired(slots) - available,
        ..set.status.clone()
    }
}
