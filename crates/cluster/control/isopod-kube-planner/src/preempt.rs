//! Makes room for a pod by choosing pods of lower priority to delete.
//!
//! The algorithm is that of kube-scheduler's plugin `DefaultPreemption`:
//!
//! 1. On each node that only other pods make unfit, remove all pods of lower priority. If the pod
//!    still does not fit, the node is no candidate.
//! 2. Put them back one by one, and keep each that leaves the pod its room. The rest are the
//!    victims. Pods that a disruption budget protects return first, then the more important ones.
//! 3. Of the candidates, take the one whose victims matter least: see [`Cost`].
//!
//! The pod is then *nominated* for that node. It is not bound until the victims are gone, but pods
//! of no higher priority already see its room as taken.

use std::cmp::Reverse;
use std::rc::Rc;

use isopod_kube_types::{Key, Meta};

use crate::Planner;
use crate::class::Class;
use crate::cluster::NodeId;
use crate::filter::{Cycle, summarize};
use crate::obstacle::NoPreemption;
use crate::volumes::Needs;

/// The search ends after this many nodes on which preemption would work.
const CANDIDATES_MAX: usize = 100;

struct Candidate {
    node: NodeId,
    victims: Vec<Rc<Key>>,
    budget_violations: usize,
}

/// The harm of a candidate. Each field breaks the ties of the one before it.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Cost {
    budget_violations: usize,
    highest_priority: Option<i64>,
    priority_sum: i64,
    victims: usize,
    /// The start of the oldest victim. The later it is, the less work is lost.
    started_s: Reverse<Option<i64>>,
}

/// A pod that may become a victim.
struct Suspect {
    key: Rc<Key>,
    /// Whether its loss, after that of the more important ones, would break a budget.
    is_protected: bool,
}

impl Planner {
    /// Nominates a node among `crowded`. Returns the victims with their UIDs.
    pub(crate) fn preempt(
        &mut self,
        key: &Rc<Key>,
        crowded: &[NodeId],
    ) -> Result<Vec<(Key, String)>, NoPreemption> {
        let class = self.class_of(key).clone();
        if !class.can_preempt {
            return Err(NoPreemption::Policy);
        }
        if self.awaits_victims(key, crowded) {
            return Err(NoPreemption::UnderWay);
        }
        self.nominations.remove(key);

        let needs = self.needs(key).unwrap_or_default();
        let count = self.cluster.live.len();
        let mut reasons =
            vec!["Preemption is not helpful for scheduling".to_owned(); count - crowded.len()];
        let mut candidates = Vec::new();
        for node in crowded {
            match self.select_victims(*node, &class, &needs) {
                Ok(candidate) => candidates.push(candidate),
                Err(causes) => reasons.extend(causes),
            }
            if candidates.len() == CANDIDATES_MAX {
                break;
            }
        }

        let best = candidates.into_iter().min_by_key(|candidate| self.cost(candidate));
        let best = best.ok_or_else(|| NoPreemption::NoCandidate(summarize(count, reasons)))?;
        self.nominations.insert(key.clone(), self.cluster.nodes[best.node].name.clone());

        let running = best.victims.iter().filter(|victim| !self.class_of(victim).is_terminating);
        Ok(running.map(|victim| (Key::clone(victim), self.pods[victim].uid.to_string())).collect())
    }

    /// Returns whether the victims of an earlier attempt may still be shutting down. Preempting
    /// again meanwhile would delete more pods than the pod needs.
    fn awaits_victims(&self, key: &Key, crowded: &[NodeId]) -> bool {
        let nominated = self.nominations.get(key).and_then(|name| self.cluster.node_ids.get(name));
        nominated.filter(|node| crowded.contains(node)).is_some_and(|node| {
            let lower = self.lower_pods(*node, self.class_of(key));
            lower.iter().any(|other| self.class_of(other).is_terminating)
        })
    }

    fn cost(&self, candidate: &Candidate) -> Cost {
        let victims = candidate.victims.iter();
        let priorities = victims.clone().map(|victim| self.class_of(victim).priority);
        Cost {
            budget_violations: candidate.budget_violations,
            highest_priority: priorities.clone().max(),
            // The offset makes every victim add to the sum, whatever its priority's sign.
            priority_sum: priorities.map(|priority| priority + (1 << 31)).sum(),
            victims: candidate.victims.len(),
            started_s: Reverse(victims.map(|victim| self.pods[victim].started_s).min()),
        }
    }

    fn class_of(&self, key: &Key) -> &Rc<Class> {
        self.cluster.class(self.pods[key].class)
    }

    /// Returns a node's pods of lower priority, the most important first.
    fn lower_pods(&self, node: NodeId, class: &Class) -> Vec<Rc<Key>> {
        // In most clusters all pods have one priority, and this spares looking at any.
        let lowest = self.cluster.priorities.keys().next();
        if lowest.is_none_or(|lowest| *lowest >= class.priority) {
            return Vec::new();
        }

        let is_lower = |key: &&Rc<Key>| self.class_of(key).priority < class.priority;
        let mut pods =
            Vec::from_iter(self.cluster.nodes[node].pods.iter().filter(is_lower).cloned());
        pods.sort_by_key(|key| {
            let class = self.class_of(key);
            (Reverse(class.priority), class.is_terminating, self.pods[key].started_s)
        });
        pods
    }

    /// Takes steps 1 and 2 for a node, or returns the reasons why it is no candidate. It changes
    /// the real state, so that the filters work unchanged, and restores that before it returns.
    fn select_victims(
        &mut self,
        node: NodeId,
        class: &Class,
        needs: &Needs,
    ) -> Result<Candidate, Vec<String>> {
        let mut suspects = self.mark_protected(self.lower_pods(node, class));
        if suspects.is_empty() {
            return Err(vec!["No preemption victims found for incoming pod".into()]);
        }
        suspects.sort_by_key(|suspect| !suspect.is_protected);

        let check = |planner: &Self| {
            let cycle = Cycle::new(&planner.cluster, class, needs);
            cycle.check(node).map_err(|rejection| cycle.explain(node, rejection))
        };
        for Suspect { key, .. } in &suspects {
            self.cluster.unplace(key, self.pods[key].class, node);
        }
        let verdict = check(self);

        let mut candidate = Candidate { node, victims: Vec::new(), budget_violations: 0 };
        for Suspect { key, is_protected } in suspects {
            self.cluster.place(&key, self.pods[&key].class, node);
            if verdict.is_ok() && check(self).is_err() {
                self.cluster.unplace(&key, self.pods[&key].class, node);
                candidate.victims.push(key);
                candidate.budget_violations += usize::from(is_protected);
            }
        }

        for key in &candidate.victims {
            self.cluster.place(key, self.pods[key].class, node);
        }
        verdict.map(|()| candidate)
    }

    fn mark_protected(&self, pods: Vec<Rc<Key>>) -> Vec<Suspect> {
        let mut suspects =
            Vec::from_iter(pods.into_iter().map(|key| Suspect { key, is_protected: false }));
        for budget in self.budgets.values() {
            let selector = budget.spec.selector.as_ref();
            let Some(selector) = selector.filter(|own| !own.is_empty()) else {
                continue;
            };

            let mut allowed = budget.status.disruptions_allowed;
            for Suspect { key, is_protected } in &mut suspects {
                // A pod whose eviction was granted has drawn on the budget already.
                if key.namespace == budget.namespace()
                    && selector.matches(&self.class_of(key).labels)
                    && !budget.status.disrupted_pods.contains_key(&key.name)
                {
                    allowed -= 1;
                    *is_protected |= allowed < 0;
                }
            }
        }
        suspects
    }
}
