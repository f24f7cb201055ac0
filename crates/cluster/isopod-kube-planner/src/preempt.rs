//! Makes room for a pod by choosing pods of lower priority to delete.

use std::cmp::Reverse;
use std::rc::Rc;

use isopod_kube_schema::{Key, LabelSelector, Object};

use crate::Planner;
use crate::class::Class;
use crate::cluster::NodeId;
use crate::filter::{Cycle, summarize};
use crate::volumes::Needs;

/// The search ends after this many nodes on which preemption would work.
const CANDIDATES_MAX: usize = 100;

struct Candidate {
    node: NodeId,
    victims: Vec<Rc<Key>>,
    budget_violations: usize,
}

impl Planner {
    /// Nominates a node among `crowded`. Returns the victims with their UIDs, or why there are none.
    pub(crate) fn preempt(
        &mut self,
        key: &Rc<Key>,
        crowded: &[NodeId],
    ) -> Result<Vec<(Key, String)>, String> {
        let class = self.class_of(key).clone();
        if !class.can_preempt {
            return Err("not eligible due to preemptionPolicy=Never.".into());
        }
        let nominated = self.nominations.get(key).and_then(|name| self.cluster.node_ids.get(name));
        if let Some(node) = nominated.filter(|node| crowded.contains(node))
            && self
                .lower_pods(*node, &class)
                .iter()
                .any(|other| self.class_of(other).is_terminating)
        {
            return Err("not eligible due to a terminating pod on the nominated node.".into());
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
        let cost = |candidate: &Candidate| {
            let priorities =
                || candidate.victims.iter().map(|victim| self.class_of(victim).priority);
            // The offset makes every victim add to the sum, whatever its priority's sign.
            let sum: i64 = priorities().map(|priority| priority + (1 << 31)).sum();
            let started = candidate.victims.iter().map(|victim| self.pods[victim].started_s).min();
            (
                candidate.budget_violations,
                priorities().max(),
                sum,
                candidate.victims.len(),
                Reverse(started),
            )
        };
        let best =
            candidates.into_iter().min_by_key(cost).ok_or_else(|| summarize(count, reasons))?;
        self.nominations.insert(key.clone(), self.cluster.nodes[best.node].name.clone());
        let running = best.victims.iter().filter(|victim| !self.class_of(victim).is_terminating);
        Ok(running.map(|victim| (Key::clone(victim), self.pods[victim].uid.to_string())).collect())
    }

    fn class_of(&self, key: &Key) -> &Rc<Class> {
        self.cluster.class(self.pods[key].class)
    }

    /// Returns a node's pods of lower priority, the most important first.
    fn lower_pods(&self, node: NodeId, class: &Class) -> Vec<Rc<Key>> {
        if self
            .cluster
            .priorities
            .first_key_value()
            .is_none_or(|(lowest, _)| *lowest >= class.priority)
        {
            return Vec::new();
        }
        let is_lower = |key: &&Rc<Key>| self.class_of(key).priority < class.priority;
        let mut pods: Vec<_> =
            self.cluster.nodes[node].pods.iter().filter(is_lower).cloned().collect();
        pods.sort_by_key(|key| {
            (
                Reverse(self.class_of(key).priority),
                self.class_of(key).is_terminating,
                self.pods[key].started_s,
            )
        });
        pods
    }

    /// Removes all lower pods, and then spares each one that still leaves room.
    fn select_victims(
        &mut self,
        node: NodeId,
        class: &Class,
        needs: &Needs,
    ) -> Result<Candidate, Vec<String>> {
        let lower = self.lower_pods(node, class);
        if lower.is_empty() {
            return Err(vec!["No preemption victims found for incoming pod".into()]);
        }
        let mut lower = self.mark_protected(lower);
        lower.sort_by_key(|(_, is_protected)| !is_protected);
        for (key, _) in &lower {
            self.cluster.unplace(key, self.pods[key].class, node);
        }
        let check = |planner: &Self| {
            let cycle = Cycle::new(&planner.cluster, class, needs);
            cycle.check(node).map_err(|rejection| cycle.explain(node, rejection))
        };
        let verdict = check(self);
        let mut candidate = Candidate { node, victims: Vec::new(), budget_violations: 0 };
        for (key, is_protected) in lower {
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

    /// Pairs each pod with whether its loss, after that of the earlier ones, would break a budget.
    fn mark_protected(&self, pods: Vec<Rc<Key>>) -> Vec<(Rc<Key>, bool)> {
        let mut marked: Vec<_> = pods.into_iter().map(|key| (key, false)).collect();
        for budget in self.budgets.values() {
            let selector =
                LabelSelector::from_json(&budget["spec"]["selector"]).unwrap_or_default();
            let mut allowed = budget["status"]["disruptionsAllowed"].int();
            for (key, is_protected) in
                marked.iter_mut().filter(|(key, _)| key.namespace == budget.namespace())
            {
                let labels = &self.class_of(key).labels;
                if !selector.is_empty()
                    && selector.matches(|name| labels.get(name).map(String::as_str))
                {
                    allowed -= 1;
                    *is_protected |= allowed < 0;
                }
            }
        }
        marked
    }
}
