//! Decides when a replica should leave a crowded node, as when a failed node has come back. No IO.

use std::collections::{BTreeMap, BTreeSet};

use isopod_kube_types::Meta;
use isopod_kube_types::lean::Pod;

use super::room::Room;

/// The number of a service's replicas on each node that has or could take one.
type Layout = BTreeMap<String, usize>;

/// The state that is kept for one service from round to round.
#[derive(Default)]
pub struct Spreader {
    /// The layout of the previous round, if it was uneven.
    last: Option<Layout>,
    /// The layouts that an eviction was to improve. The scheduler may put the successor in the same
    /// place, so no layout gets a second eviction.
    tried: BTreeSet<Layout>,
}

impl Spreader {
    /// Returns the replica to evict. A layout must have lasted a round, with every replica ready.
    pub fn next<'a>(&mut self, replicas: &[&'a Pod], room: &Room<'_>) -> Option<&'a Pod> {
        let before = self.last.take();
        let first = replicas.first()?;
        let is_settled = |pod: &&Pod| {
            pod.is_active() && pod.is_ready() && pod.controller() == first.controller()
        };
        // A service normally has one constraint, which spreads it over nodes. With more, such as
        // one for zones, an uneven layout may be the wanted one.
        let has_other_constraints = first.spec.topology_spread_constraints.len() > 1;
        if !replicas.iter().all(is_settled) || has_other_constraints {
            return None;
        }

        let count = |node: &str| replicas.iter().filter(|it| it.spec.node_name == node).count();
        let crowded =
            *replicas.iter().max_by_key(|it| (count(&it.spec.node_name), it.created()))?;
        let others = room.candidates(crowded);
        // A move helps only if the other node has at least two replicas fewer.
        let most = count(&crowded.spec.node_name);
        let is_balanced = others.iter().all(|node| count(node.name()) + 1 >= most);
        if is_balanced {
            self.tried.clear();
            return None;
        }

        let used = replicas.iter().map(|pod| pod.spec.node_name.as_str());
        let nodes = used.chain(others.iter().map(|node| node.name()));
        let layout = Layout::from_iter(nodes.map(|node| (node.to_owned(), count(node))));
        let is_due = before.as_ref() == Some(&layout) && !self.tried.contains(&layout);
        self.last = Some(layout);
        is_due.then_some(crowded)
    }

    /// Leaves the present layout alone from now on.
    pub fn mark_tried(&mut self) {
        self.tried.extend(self.last.take());
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::fixture::{nodes, pod};
    use super::*;

    /// A round has the node of each replica, in upper case if that is not ready. The result has the
    /// node that loses one in each round.
    #[test]
    fn a_lasting_imbalance_gets_one_eviction() {
        for (rounds, expected) in [
            ("a a", "--"),
            ("ab ab aabc aabc", "----"),
            ("aab aab abc abc", "-a--"),
            ("bbb bbb bbc bbc abc", "-b-b-"),
            ("aaB aaB aab aab", "---a"),
            ("aab aab aab aab aab", "-a---"),
            ("aab aab abc aab aab", "-a--a"),
        ] {
            let nodes = nodes();
            let mut spreader = Spreader::default();
            let mut evicted = String::new();
            for round in rounds.split(' ') {
                let replica = |node: char| {
                    let mut pod = pod(node.to_ascii_lowercase(), json!({}));
                    pod.status.conditions.0.retain(|_| node.is_lowercase());
                    pod
                };
                let pods = Vec::from_iter(round.chars().map(replica));
                let next = spreader.next(&Vec::from_iter(&pods), &Room::new(&nodes, &pods));
                evicted +=
                    next.inspect(|_| spreader.mark_tried()).map_or("-", |it| &it.spec.node_name);
            }
            assert_eq!(evicted, expected, "{rounds}");
        }
    }
}
