//! Counts of pods in each topology domain, for pod affinity and topology spread.

use std::rc::Rc;

use crate::class::{Class, Spread, Strength};
use crate::cluster::{ClassEntry, Cluster, FitTable, NodeId, Topology};

/// A number for each domain of a topology.
pub(crate) struct Tally {
    topology: Rc<Topology>,
    counts: Vec<i32>,
}

impl Tally {
    fn new(cluster: &Cluster, key: &str) -> Self {
        let topology = cluster.topology(key);
        Self { counts: vec![0; topology.domains], topology }
    }

    /// Returns the domain's count, or `None` if the node lacks the topology's label.
    pub(crate) fn at(&self, node: NodeId) -> Option<i32> {
        let domain = self.domain(node);
        (domain != 0).then(|| self.counts[domain])
    }

    pub(crate) fn domain(&self, node: NodeId) -> usize {
        self.topology.domain_of[node] as usize
    }

    pub(crate) fn domains(&self) -> usize {
        self.counts.len()
    }

    fn add(&mut self, entry: &ClassEntry, weight: i32, is_counted: impl Fn(NodeId) -> bool) {
        for (node, count) in entry.placed.iter().filter(|(node, _)| is_counted(**node)) {
            let domain = self.domain(*node);
            self.counts[domain] += count * weight;
        }
    }
}

/// Tallies of several topologies, one for each key.
#[derive(Default)]
pub(crate) struct Tallies(Vec<(String, Tally)>);

impl Tallies {
    fn add(&mut self, cluster: &Cluster, key: &str, entry: &ClassEntry, weight: i32) {
        let index = self.0.iter().position(|(own, _)| own == key).unwrap_or_else(|| {
            self.0.push((key.into(), Tally::new(cluster, key)));
            self.0.len() - 1
        });
        self.0[index].1.add(entry, weight, |_| true);
    }

    pub(crate) fn sum(&self, node: NodeId) -> i32 {
        self.0.iter().filter_map(|(_, tally)| tally.at(node)).sum()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// The state of pod affinity for one incoming pod.
#[derive(Default)]
pub(crate) struct Affinity {
    /// For each required affinity term, the pods that match all those terms.
    pub(crate) required: Vec<Tally>,
    /// Whether no pod matches yet and the pod matches itself, so that it may start a group.
    pub(crate) is_first: bool,
    /// The pods that the incoming pod must avoid.
    pub(crate) avoided: Tallies,
    /// The pods that must avoid the incoming pod.
    pub(crate) objecting: Tallies,
    pub(crate) preferred: Tallies,
}

impl Affinity {
    pub(crate) fn new(cluster: &Cluster, class: &Class) -> Self {
        let mut affinity = Self::default();
        let required = || class.terms.iter().filter(|term| term.strength == Strength::Affinity);
        let matches_all =
            |other: &Class| required().all(|term| term.pods.selects(other, &cluster.namespaces));
        for term in &class.terms {
            let key = &term.topology_key;
            let selected = cluster.selected(&term.pods).into_iter();
            match term.strength {
                Strength::Affinity => {
                    let mut tally = Tally::new(cluster, key);
                    selected
                        .filter(|entry| matches_all(&entry.class))
                        .for_each(|entry| tally.add(entry, 1, |_| true));
                    affinity.required.push(tally);
                }
                Strength::AntiAffinity => {
                    selected.for_each(|entry| affinity.avoided.add(cluster, key, entry, 1))
                }
                Strength::Preferred(weight) => {
                    selected.for_each(|entry| affinity.preferred.add(cluster, key, entry, weight))
                }
            }
        }

        let is_unmatched = |tally: &Tally| tally.counts[1..].iter().all(|count| *count == 0);
        affinity.is_first = affinity.required.iter().all(is_unmatched) && matches_all(class);

        // The terms of the placed pods apply to the incoming one too.
        for entry in cluster
            .classes_with_terms
            .iter()
            .map(|id| cluster.entry(*id))
            .filter(|own| !own.placed.is_empty())
        {
            for term in entry
                .class
                .terms
                .iter()
                .filter(|term| term.pods.selects(class, &cluster.namespaces))
            {
                let (tallies, weight) = match term.strength {
                    Strength::AntiAffinity => (&mut affinity.objecting, 1),
                    Strength::Affinity => (&mut affinity.preferred, 1),
                    Strength::Preferred(weight) => (&mut affinity.preferred, weight),
                };
                tallies.add(cluster, &term.topology_key, entry, weight);
            }
        }
        affinity
    }
}

/// The state of one spread constraint for one incoming pod.
pub(crate) struct Skew<'a> {
    pub(crate) spread: &'a Spread,
    pub(crate) tally: Tally,
    /// The most matching pods that a domain may hold before this pod is added.
    pub(crate) limit: i32,
}

impl<'a> Skew<'a> {
    pub(crate) fn all(cluster: &Cluster, class: &'a Class, fits: &FitTable) -> Vec<Self> {
        let topologies: Vec<_> =
            class.spreads.iter().map(|own| cluster.topology(&own.topology_key)).collect();
        let skew = |spread: &'a Spread| {
            // A node counts only if it has the keys of all constraints of the same strength.
            let peers = class
                .spreads
                .iter()
                .zip(&topologies)
                .filter(|(own, _)| own.is_required == spread.is_required && !own.is_default);
            let peers: Vec<_> = peers.map(|(_, topology)| &topology.domain_of).collect();
            let is_eligible = |node: NodeId| {
                let fit = fits.get(cluster, node);
                (fit.matches_affinity || !spread.honors_affinity)
                    && !(fit.is_tainted && spread.honors_taints)
                    && peers.iter().all(|domain_of| domain_of[node] != 0)
            };
            let mut tally = Tally::new(cluster, &spread.topology_key);
            for entry in
                cluster.selected(&spread.pods).into_iter().filter(|own| !own.class.is_terminating)
            {
                tally.add(entry, 1, is_eligible);
            }

            // A domain may exceed the emptiest one by `maxSkew`. While there are fewer domains than
            // `minDomains`, the emptiest counts as 0.
            let mut limit = i32::MAX;
            if spread.is_required {
                let mut is_seen = vec![false; tally.domains()];
                for node in cluster.live.iter().filter(|node| is_eligible(**node)) {
                    is_seen[tally.domain(*node)] = true;
                }
                let counts = || {
                    tally
                        .counts
                        .iter()
                        .zip(&is_seen)
                        .filter(|(_, is_seen)| **is_seen)
                        .map(|(count, _)| *count)
                };
                let least = if counts().count() < spread.min_domains {
                    0
                } else {
                    counts().min().unwrap_or(0)
                };
                limit = least.saturating_add(spread.max_skew)
                    - i32::from(spread.pods.selects(class, &cluster.namespaces));
            }
            Self { spread, tally, limit }
        };
        class.spreads.iter().map(skew).collect()
    }
}
