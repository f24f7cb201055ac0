//! Holds room for the pods that the pod scheduler cannot place.
//!
//! Tasks are often smaller than pods. The room that one task frees would be offered, and taken,
//! before there is enough for a waiting pod, so that pod would starve. It is therefore counted on
//! one node as if it ran there, which keeps that node's room out of offers until the pod fits.

use std::collections::BTreeMap;

use isopod_kube_planner::NodeRules;
use isopod_kube_types::core::PodSpec;
use isopod_kube_types::lean::Pod;
use isopod_kube_types::{Key, Meta};
use isopod_offers_allocator::Quantities;

use super::usage::Placement;
use super::{PodProgress, unschedulable};
use crate::agents::{Agent, HARD_EFFECTS};
use crate::context::Context;
use crate::state::State;

/// The most pods for which room is sought in one pass.
const SEARCHES_MAX: usize = 64;
/// A pod that does not take its room in this time is waiting for something else.
const HOLD_MS: i64 = 30_000;
const HOLD_PAUSE_MS: i64 = 300_000;
const SEARCH_PAUSE_MS: i64 = 10_000;

#[derive(Debug, Default)]
pub(crate) struct Holds {
    waiting: BTreeMap<Key, WaitingPod>,
    needs_search: bool,
}

#[derive(Debug)]
struct WaitingPod {
    rules: NodeRules,
    next_search: i64,
    has_room_since: Option<i64>,
}

impl Holds {
    /// Takes the current version of a pod that runs no task. Returns whether it waits for room.
    pub(crate) fn observe(&mut self, key: &Key, pod: Option<&Pod>) -> bool {
        let Some(pod) = pod.filter(|pod| !pod.has_ended() && !pod.is_bound() && lacks_room(pod))
        else {
            self.waiting.remove(key);
            return false;
        };

        if !self.waiting.contains_key(key) {
            let rules = NodeRules::of_template(&PodSpec {
                node_selector: pod.spec.node_selector.clone(),
                affinity: pod.spec.affinity.clone(),
                tolerations: pod.spec.tolerations.clone(),
                ..PodSpec::default()
            });
            self.waiting
                .insert(key.clone(), WaitingPod { rules, next_search: 0, has_room_since: None });
            self.needs_search = true;
        }
        true
    }

    /// Counts each waiting pod on a node where only tasks are in its way.
    pub(crate) fn search(&mut self, state: &mut State, context: &mut Context) {
        if !std::mem::take(&mut self.needs_search) || state.workloads.is_empty() {
            return;
        }

        let mut searches = 0;
        for (key, pod) in &mut self.waiting {
            let Placement { amount, node } = state.usage.placement(key);
            if pod.next_search > context.now || node.is_some() {
                continue;
            }
            let node = best_node(state, &pod.rules, amount.scalars);
            state.usage.hold(key, node, context);
            pod.next_search = context.now + SEARCH_PAUSE_MS;
            pod.has_room_since = None;

            searches += 1;
            if searches == SEARCHES_MAX {
                return;
            }
        }
    }

    /// Gives up the room that a pod has not taken, and searches again for pods without any.
    pub(crate) fn expire(&mut self, state: &mut State, context: &mut Context) {
        let now = context.now;
        self.needs_search = !self.waiting.is_empty();
        for key in self.waiting.keys().cloned().collect::<Vec<_>>() {
            let Placement { amount, node: Some(node) } = state.usage.placement(&key) else {
                continue;
            };
            let bound =
                state.usage.on_node(node).filter(|(key, _)| !self.waiting.contains_key(key));
            let used: Quantities = bound.map(|(_, amount)| amount.scalars).sum();
            let has_room = state.agents.get(node).is_none_or(|agent| {
                (agent.node.capacity - used).contains(amount.scalars) || !agent.is_active()
            });

            let pod = self.waiting.get_mut(&key).expect("it was just listed");
            pod.has_room_since = has_room.then(|| pod.has_room_since.unwrap_or(now));
            if pod.has_room_since.is_some_and(|since| now >= since + HOLD_MS) {
                pod.next_search = now + HOLD_PAUSE_MS;
                state.usage.hold(&key, None, context);
            }
        }
    }
}

/// Returns the node that could take a pod once its tasks have ended, and that lacks the least now.
fn best_node(state: &State, rules: &NodeRules, needed: Quantities) -> Option<String> {
    let is_eligible = |name: &str, agent: &Agent| {
        state.workloads.is_any_on(name)
            && agent.is_active()
            && rules.accepts(agent.node.meta())
            && rules.untolerated(&agent.node.taints, &HARD_EFFECTS).next().is_none()
    };
    let shortage = |(name, agent): (&String, &Agent)| {
        let pods = state.usage.on_node(name);
        let others = pods.filter(|(key, _)| state.workloads.of_pod(key).is_none());
        let others: Quantities = others.map(|(_, amount)| amount.scalars).sum();
        let fits = (agent.total().unreserved_part().scalars - others).contains(needed);

        let missing = needed - state.vacancy(name, agent).resources.unreserved_part().scalars;
        // The bits of a number that is not negative order as the number does.
        fits.then(|| (missing.dominant_share(agent.node.capacity).to_bits(), name.clone()))
    };

    let candidates = state.agents.iter().filter(|(name, agent)| is_eligible(name, agent));
    candidates.filter_map(shortage).min().map(|(_, name)| name)
}

fn lacks_room(pod: &Pod) -> bool {
    unschedulable(&pod.status.conditions).is_some_and(|message| {
        message.contains("Insufficient") || message.contains("Too many pods")
    })
}
