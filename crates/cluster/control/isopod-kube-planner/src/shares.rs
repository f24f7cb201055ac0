//! The queue of pending pods, and its order by weighted dominant resource fairness between namespaces.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::rc::Rc;

use isopod_kube_types::core::Namespace;
use isopod_kube_types::{Key, Meta};

use crate::pod::Rank;
use crate::resources::{PODS, Resources};

/// The annotation with a namespace's weight. Once any namespace has it, the others weigh 1.
pub const WEIGHT_ANNOTATION: &str = "scheduling.isopod.io/weight";

/// CPU, memory and ephemeral storage. Sums over a cluster do not fit 64 bits.
type Amounts = [i128; PODS];

/// The part of the cluster that each namespace's placed pods request.
#[derive(Debug, Default)]
pub(crate) struct Shares {
    weights: HashMap<String, f64>,
    requested: HashMap<String, Amounts>,
    capacity: Amounts,
}

impl Shares {
    pub(crate) fn is_enabled(&self) -> bool {
        !self.weights.is_empty()
    }

    /// Takes a Namespace, or `None` for one that was deleted.
    pub(crate) fn set_weight(&mut self, name: &str, namespace: Option<&Namespace>) {
        let weight = namespace.and_then(|own| own.annotation(WEIGHT_ANNOTATION)?.parse().ok());
        match weight.filter(|weight: &f64| *weight > 0.0) {
            Some(weight) => self.weights.insert(name.to_owned(), weight),
            None => self.weights.remove(name),
        };
    }

    /// Takes a change of a node's allocatable resources.
    pub(crate) fn resize(&mut self, old: &Resources, new: &Resources) {
        add(&mut self.capacity, old, -1);
        add(&mut self.capacity, new, 1);
    }

    /// Adds a pod's requests, or subtracts them if `sign` is -1.
    pub(crate) fn charge(&mut self, namespace: &str, requests: &Resources, sign: i128) {
        let (name, mut amounts) = self
            .requested
            .remove_entry(namespace)
            .unwrap_or_else(|| (namespace.to_owned(), Amounts::default()));
        add(&mut amounts, requests, sign);
        self.requested.extend((amounts != Amounts::default()).then_some((name, amounts)));
    }

    /// Returns the bits of a namespace's weighted dominant share, which order as the number does.
    fn of(&self, namespace: &str) -> u64 {
        let requested = self.requested.get(namespace).into_iter().flatten();
        let fractions = requested.zip(self.capacity).filter(|(_, all)| *all > 0);
        let dominant = fractions.map(|(own, all)| *own as f64 / all as f64).fold(0.0, f64::max);
        (dominant / self.weights.get(namespace).unwrap_or(&1.0)).to_bits()
    }
}

fn add(amounts: &mut Amounts, resources: &Resources, sign: i128) {
    for (own, amount) in amounts.iter_mut().zip(resources.standard) {
        *own += i128::from(amount) * sign;
    }
}

/// The pods that are due for an attempt.
#[derive(Debug, Default)]
pub(crate) struct Queue {
    all: BTreeSet<Rank>,
    by_namespace: BTreeMap<String, BTreeSet<Rank>>,
}

impl Queue {
    pub(crate) fn mark(&mut self, rank: Rank, is_present: bool) {
        let namespace = rank.2.namespace.clone();
        let own = self.by_namespace.entry(namespace.clone()).or_default();
        if is_present {
            own.insert(rank.clone());
            self.all.insert(rank);
        } else if self.all.remove(&rank) && own.remove(&rank) && own.is_empty() {
            self.by_namespace.remove(&namespace);
        }
    }

    /// Returns the pod whose turn it is: by priority, then by share, then by arrival.
    pub(crate) fn next(&self, shares: &Shares) -> Option<Rc<Key>> {
        let first = if shares.is_enabled() {
            let heads = self.by_namespace.values().filter_map(BTreeSet::first);
            heads.min_by_key(|(priority, arrival, key)| {
                (*priority, shares.of(&key.namespace), *arrival)
            })
        } else {
            self.all.first()
        };
        first.map(|(_, _, key)| key.clone())
    }
}
