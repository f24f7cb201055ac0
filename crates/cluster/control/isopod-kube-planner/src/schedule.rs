//! One scheduling attempt, for a pod or for its whole gang.

use std::rc::Rc;

use isopod_kube_types::Key;
use isopod_kube_types::core::AccessMode;

use crate::cluster::NodeId;
use crate::filter::{Cycle, summarize};
use crate::obstacle::Obstacle;
use crate::pod::{Gang, Pod, State};
use crate::volumes::{Needs, VolumeWrite};
use crate::{Action, Planner};

/// The time that a provisioner gets before the pod is placed again.
const VOLUME_TIMEOUT_MS: i64 = 600_000;

/// The reason why a pod has no node.
struct Refusal {
    message: String,
    /// The nodes on which removing pods might help.
    crowded: Vec<NodeId>,
}

impl Planner {
    /// Takes a pod out of the queue, and records decisions about it.
    pub(crate) fn schedule(&mut self, key: &Rc<Key>, now: i64) {
        if self.pods[key].gang.is_some() {
            return self.schedule_gang(key, now);
        }
        let nominees = self.seat_nominees(key);
        let found = self.find_node(key).map_err(|refusal| self.preempt_or_explain(key, refusal));
        self.unseat(nominees);
        match found {
            Ok((node, needs)) => {
                let writes = self.reserve(key, node, &needs, now);
                self.commit(key, writes, now);
            }
            Err(action) => self.park(key, action, now),
        }
    }

    /// Places all pending members of a gang that fit, or none if too few would have a node.
    fn schedule_gang(&mut self, key: &Rc<Key>, now: i64) {
        let gang = self.pods[key].gang.as_ref().expect("the caller checked");
        let name = gang.key.name.clone();
        let members = self.gangs[&gang.key].iter().map(|member| &self.pods[member]);
        let is_placed =
            |pod: &&Pod| pod.node().is_some() && !self.cluster.class(pod.class).is_terminating;
        let placed = members.clone().filter(is_placed).count();
        let pending: Vec<Rc<Key>> =
            members.filter(|pod| pod.is_pending()).map(|pod| pod.key.clone()).collect();

        let minimum = match self.gang_minimum(gang, placed + pending.len()) {
            Ok(minimum) => minimum,
            Err(obstacle) => return self.refuse(key, obstacle.to_string(), now),
        };

        // A gang never preempts, so its members hold no room by a nomination.
        for member in &pending {
            self.nominations.remove(member);
        }

        // Each member is reserved at once, so that the next one sees it.
        let nominees = self.seat_nominees(key);
        let mut seated = Vec::new();
        let mut refused: Vec<(Rc<Key>, String)> = Vec::new();
        for member in pending {
            match self.find_node(&member) {
                Ok((node, needs)) => {
                    seated.push((self.reserve(&member, node, &needs, now), member))
                }
                Err(refusal) => refused.push((member, refusal.message)),
            }
        }
        self.unseat(nominees);

        let fitting = placed + seated.len();
        let has_minimum = fitting >= minimum;
        for (writes, member) in seated {
            if has_minimum {
                self.commit(&member, writes, now);
            } else {
                writes.iter().for_each(|write| self.volumes.undo(write));
                // The gang has enough members, so at least one was refused. Its cause stands for all.
                let cause = refused[0].1.clone();
                refused.push((member, cause));
            }
        }
        for (member, cause) in refused {
            let shortfall =
                format!("pod group {name:?} needs {minimum} pods, and only {fitting} fit: {cause}");
            self.refuse(&member, if has_minimum { cause } else { shortfall }, now);
        }
    }

    /// Returns the number of pods that must fit, if the gang has that many members.
    fn gang_minimum(&self, gang: &Gang, known: usize) -> Result<usize, Obstacle> {
        let name = gang.key.name.clone();
        let minimum = match (&gang.minimum, self.group_sizes.get(&gang.key)) {
            (Some(labeled), _) => labeled.clone()?,
            (None, Some(size)) => *size,
            (None, None) => return Err(Obstacle::UndefinedGang(name)),
        };
        if known < minimum {
            return Err(Obstacle::IncompleteGang { name, known, minimum });
        }
        Ok(minimum)
    }

    /// Places the other pods that have preempted on their nominated nodes until [`Self::unseat`], so
    /// that this pod cannot take their room. Only pods of equal or higher priority count.
    fn seat_nominees(&mut self, key: &Key) -> Vec<(Rc<Key>, NodeId)> {
        let priority = |key: &Key| self.cluster.class(self.pods[key].class).priority;
        let others = self
            .nominations
            .iter()
            .filter(|(other, _)| ***other != *key && priority(other) >= priority(key));
        let seats: Vec<_> = others
            .filter_map(|(other, node)| Some((other.clone(), *self.cluster.node_ids.get(node)?)))
            .collect();
        for (other, node) in &seats {
            self.cluster.place(other, self.pods[other].class, *node);
        }
        seats
    }

    fn unseat(&mut self, seats: Vec<(Rc<Key>, NodeId)>) {
        for (key, node) in seats {
            self.cluster.unplace(&key, self.pods[&key].class, node);
        }
    }

    /// Returns the demands of a pod's claims on a node, or why no node can run the pod.
    pub(crate) fn needs(&self, key: &Key) -> Result<Needs, Obstacle> {
        let pod = &self.pods[key];
        self.check_devices(pod)?;

        for claim in pod.claims.iter().map(|claim| Key::new(&key.namespace, &claim.name)) {
            let stored = self.volumes.claims.get(&claim);
            let is_exclusive = stored
                .is_some_and(|own| own.spec.access_modes.contains(&AccessMode::ReadWriteOncePod));
            if is_exclusive && self.claim_users.contains_key(&claim) {
                return Err(Obstacle::ClaimInUse);
            }
        }

        let mut needs = self.volumes.needs(key, &pod.uid, &pod.claims)?;
        needs.full_nodes = self.volumes.full_nodes(&self.cluster, &key.namespace, &pod.claims);
        needs.missing_drivers =
            self.volumes.missing_drivers(&self.cluster, &key.namespace, &pod.claims);
        Ok(needs)
    }

    fn find_node(&mut self, key: &Key) -> Result<(NodeId, Needs), Refusal> {
        let cluster = &self.cluster;
        let count = cluster.live.len();
        let refusal = |message| Refusal { message, crowded: Vec::new() };
        if count == 0 {
            return Err(refusal("no nodes available to schedule pods".into()));
        }
        let needs = self
            .needs(key)
            .map_err(|cause| refusal(format!("0/{count} nodes are available: {cause}.")))?;
        let class = cluster.class(self.pods[key].class);
        let cycle = Cycle::new(cluster, class, &needs);

        // A pod of a DaemonSet, or one that has preempted, tries its own node first.
        let named =
            class.node_rules.pinned_node().or(self.nominations.get(key).map(String::as_str));
        let named = named.and_then(|name| cluster.node_ids.get(name).copied());
        let named = named.filter(|id| cluster.nodes[*id].exists && cycle.check(*id).is_ok());
        let feasible = match named {
            Some(id) => vec![id],
            None => sample_feasible_nodes(&cycle, &mut self.cursor),
        };

        if let Some(node) = cycle.best(&feasible) {
            return Ok((node, needs));
        }
        Err(explain_refusal(&cycle))
    }

    fn preempt_or_explain(&mut self, key: &Rc<Key>, refusal: Refusal) -> Action {
        if self.cluster.live.is_empty() {
            return Action::Unschedulable {
                message: refusal.message,
                nominated_node: None,
                victims: Vec::new(),
            };
        }
        let (victims, message) = match self.preempt(key, &refusal.crowded) {
            Ok(victims) => (victims, refusal.message),
            Err(cause) => (Vec::new(), format!("{} preemption: {cause}", refusal.message)),
        };
        Action::Unschedulable {
            message,
            nominated_node: self.nominations.get(key).cloned(),
            victims,
        }
    }

    /// Counts a pod on a node, and returns the writes that its claims need there.
    fn reserve(&mut self, key: &Key, node: NodeId, needs: &Needs, now: i64) -> Vec<VolumeWrite> {
        self.nominations.remove(key);
        if needs.is_empty() {
            self.set_state(key, State::Assumed(node));
            return Vec::new();
        }
        self.set_state(key, State::AwaitingVolumes(node, now + VOLUME_TIMEOUT_MS));
        self.volumes.reserve(needs, &self.cluster.nodes[node].traits.metadata)
    }

    /// Records the decision that follows [`Self::reserve`].
    fn commit(&mut self, key: &Key, writes: Vec<VolumeWrite>, now: i64) {
        match self.pods[key].state {
            State::Assumed(node) => {
                self.decide(key, Action::Bind { node: self.cluster.nodes[node].name.clone() })
            }
            _ if writes.is_empty() => self.check_volumes(key, now),
            _ => self.decide(key, Action::PrepareVolumes(writes)),
        }
    }

    fn refuse(&mut self, key: &Key, message: String, now: i64) {
        self.park(
            key,
            Action::Unschedulable { message, nominated_node: None, victims: Vec::new() },
            now,
        );
    }

    fn park(&mut self, key: &Key, action: Action, now: i64) {
        self.count_attempt(key, now);
        self.set_state(key, State::Parked);
        self.decide(key, action);
    }
}

/// Returns nodes that fit, from a cluster that has at least one node.
///
/// As upstream, a large cluster is sampled, and each search goes on at the `cursor` where the last
/// ended. The share falls from 50 % to 5 % of the nodes, and is at least 100 of them.
fn sample_feasible_nodes(cycle: &Cycle<'_>, cursor: &mut usize) -> Vec<NodeId> {
    let nodes = &cycle.cluster.live;
    let count = nodes.len();
    let percent = 50_usize.saturating_sub(count / 125).max(5);
    let wanted = (count * percent / 100).max(100);

    let (before, after) = nodes.split_at(*cursor % count);
    let mut feasible = Vec::with_capacity(wanted.min(count));
    let mut visited = 0;
    for &id in after.iter().chain(before) {
        visited += 1;
        if cycle.check(id).is_ok() {
            feasible.push(id);
            if feasible.len() == wanted {
                break;
            }
        }
    }
    *cursor = (*cursor + visited) % count;
    feasible
}

/// Sums up why each node rejects a pod.
fn explain_refusal(cycle: &Cycle<'_>) -> Refusal {
    let nodes = &cycle.cluster.live;
    let mut reasons = Vec::new();
    let mut crowded = Vec::new();
    for &id in nodes {
        let Err(rejection) = cycle.check(id) else { continue };
        reasons.extend(cycle.explain(id, rejection));
        if rejection.is_due_to_pods() && !cycle.exceeds(id) {
            crowded.push(id);
        }
    }
    Refusal { message: summarize(nodes.len(), reasons), crowded }
}
