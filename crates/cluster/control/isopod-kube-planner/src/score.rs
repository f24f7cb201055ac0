//! Ranks the nodes that fit, with the scores and weights of kube-scheduler's default profile.

use crate::cluster::NodeId;
use crate::filter::Cycle;

/// The summed image sizes, per container, between which image locality rises from 0 to 100.
const IMAGE_BYTES_MIN: f32 = 23.0 * 1048576.0;
const IMAGE_BYTES_MAX: f32 = 1000.0 * 1048576.0;

// The indexes of the two resources that are scored.
const CPU: usize = 0;
const MEMORY: usize = 1;

// The weights of the scoring plugins. The two scores for resources have the weight 1.
const TAINT_WEIGHT: f32 = 3.0;
const NODE_AFFINITY_WEIGHT: f32 = 2.0;
const POD_AFFINITY_WEIGHT: f32 = 2.0;
const SPREAD_WEIGHT: f32 = 2.0;
const VOLUME_WEIGHT: f32 = 1.0;
const IMAGE_WEIGHT: f32 = 1.0;

impl Cycle<'_> {
    /// Returns the best of some nodes. Among equals it is the first.
    pub(crate) fn best(&self, nodes: &[NodeId]) -> Option<NodeId> {
        if nodes.len() <= 1 {
            return nodes.first().copied();
        }
        let mut totals: Vec<f32> = nodes.iter().map(|id| self.resource_score(*id)).collect();
        let mut add = |weight: f32, scores: Vec<f32>| {
            totals.iter_mut().zip(scores).for_each(|(total, score)| *total += weight * score);
        };
        let each =
            |score: &dyn Fn(NodeId) -> f32| nodes.iter().map(|id| score(*id)).collect::<Vec<f32>>();

        let fit = |id| self.fits.get(self.cluster, id);
        if nodes.iter().any(|id| fit(*id).soft_taints > 0 || fit(*id).preference > 0) {
            add(-TAINT_WEIGHT, normalized(each(&|id| fit(id).soft_taints.into()), Some(0.0)));
            add(NODE_AFFINITY_WEIGHT, normalized(each(&|id| fit(id).preference.into()), Some(0.0)));
        }
        if !self.affinity.preferred.is_empty() {
            add(
                POD_AFFINITY_WEIGHT,
                normalized(each(&|id| self.affinity.preferred.sum(id) as f32), None),
            );
        }
        if self.skews.iter().any(|skew| !skew.spread.is_required) {
            add(SPREAD_WEIGHT, self.spread_scores(nodes));
        }
        if !self.volumes.is_empty() {
            let nodes = &self.cluster.nodes;
            add(VOLUME_WEIGHT, each(&|id| self.volumes.capacity_score(&nodes[id].traits.metadata)));
        }
        if let Some(scores) = self.image_scores(nodes) {
            add(IMAGE_WEIGHT, scores);
        }

        let first_best = (0..nodes.len())
            .reduce(|best, next| if totals[next] > totals[best] { next } else { best });
        first_best.map(|index| nodes[index])
    }

    /// Returns the scores of ImageLocality, unless no node has any of the pod's images.
    fn image_scores(&self, nodes: &[NodeId]) -> Option<Vec<f32>> {
        let images: Vec<_> =
            self.class.images.iter().filter_map(|image| self.cluster.images.get(image)).collect();
        if images.is_empty() {
            return None;
        }

        // An image on few nodes counts less, so that it does not attract every pod to them.
        let share = |holders: usize| holders as f32 / self.cluster.live.len() as f32;
        let least = IMAGE_BYTES_MIN;
        let most = IMAGE_BYTES_MAX * self.class.images.len() as f32;
        let score = |id: &NodeId| {
            let sizes =
                images.iter().filter_map(|own| Some(*own.get(id)? as f32 * share(own.len())));
            let bytes: f32 = sizes.sum();
            100.0 * (bytes.clamp(least, most) - least) / (most - least)
        };
        Some(nodes.iter().map(score).collect())
    }

    /// Returns the sum of the scores LeastAllocated and BalancedAllocation.
    fn resource_score(&self, id: NodeId) -> f32 {
        let node = &self.cluster.nodes[id];
        let requests = &self.class.requests;
        let inverse =
            [CPU, MEMORY].map(|index| 1.0 / node.allocatable.standard[index].max(1) as f32);
        // The fraction of the node's CPU or memory that an amount takes.
        let share = |index: usize, amount: i64| (amount as f32 * inverse[index]).min(1.0);

        // LeastAllocated is the mean percentage that stays free.
        let used =
            |index: usize| share(index, node.requested.assumed[index] + requests.assumed[index]);
        let least_allocated = 100.0 - 50.0 * (used(CPU) + used(MEMORY));
        if requests.standard[CPU] == 0 && requests.standard[MEMORY] == 0 {
            return least_allocated;
        }

        // BalancedAllocation goes from 50 to 100, by how much closer the pod brings the two shares.
        let before = |index: usize| share(index, node.requested.standard[index]);
        let after =
            |index: usize| share(index, node.requested.standard[index] + requests.standard[index]);
        let improvement = (before(CPU) - before(MEMORY)).abs() - (after(CPU) - after(MEMORY)).abs();
        least_allocated + 75.0 + 25.0 * improvement
    }

    /// Returns the scores of PodTopologySpread, for the constraints that are only preferred.
    fn spread_scores(&self, nodes: &[NodeId]) -> Vec<f32> {
        // A node that lacks a key becomes NaN, which `min` and `max` pass over.
        let mut crowding = vec![0.0_f32; nodes.len()];
        for skew in self.skews.iter().filter(|skew| !skew.spread.is_required) {
            let mut is_seen = vec![false; skew.tally.domains()];
            for id in nodes {
                is_seen[skew.tally.domain(*id)] = true;
            }
            let domains = is_seen.iter().filter(|seen| **seen).count();

            // This is kube-scheduler's `topologyNormalizingWeight`.
            let weight = (domains as f32 + 2.0).ln();
            let missing = if skew.spread.is_default { 0.0 } else { f32::NAN };
            for (sum, id) in crowding.iter_mut().zip(nodes) {
                *sum += skew.tally.at(*id).map_or(missing, |count| {
                    count as f32 * weight + (skew.spread.max_skew - 1) as f32
                });
            }
        }

        // The least crowded node gets 100, and a node that lacks a key gets 0.
        let (least, most) = bounds(&crowding);
        let score = |sum: f32| {
            if most > 0.0 { 100.0 * (most + least - sum) / most } else { 100.0 }
        };
        crowding.into_iter().map(|sum| if sum.is_nan() { 0.0 } else { score(sum) }).collect()
    }
}

/// Returns the lowest and the highest score.
fn bounds(scores: &[f32]) -> (f32, f32) {
    scores
        .iter()
        .fold((f32::MAX, f32::MIN), |(least, most), score| (least.min(*score), most.max(*score)))
}

/// Scales scores so that the highest is 100, and `floor` or else the lowest is 0.
fn normalized(scores: Vec<f32>, floor: Option<f32>) -> Vec<f32> {
    let (least, most) = bounds(&scores);
    let least = floor.unwrap_or(least);
    let factor = if most > least { 100.0 / (most - least) } else { 0.0 };
    scores.into_iter().map(|score| (score - least) * factor).collect()
}
