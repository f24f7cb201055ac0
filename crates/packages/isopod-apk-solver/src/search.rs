//! A bounded backtracking search for when the greedy run fails although a solution exists.
//!
//! The search only proposes consistent sets of packages. A greedy run that is confined to a
//! proposal has the last word, so tags, `install_if` and the order of changes have one implementation.

use crate::graph::{Edge, Graph, NodeIndex, Offer};
use crate::state::State;

/// Packages that are tried before the search gives up.
const ATTEMPT_LIMIT: usize = 20_000;
/// Proposals that are checked before the search gives up.
const PROPOSAL_LIMIT: usize = 16;

struct Search<'s, 'g, 'a, F> {
    /// The facts that follow from the world alone.
    base: &'s State<'g, 'a>,
    chosen: Vec<NodeIndex>,
    is_chosen: Vec<bool>,
    constraints: Vec<(Option<NodeIndex>, Edge<'a>)>,
    attempts: usize,
    proposals: usize,
    check: F,
}

/// Calls `check` with the packages to exclude for each proposal, until it returns a result.
pub(crate) fn search<'a, T>(
    mut base: State<'_, 'a>,
    world: &[Edge<'a>],
    check: impl FnMut(&[NodeIndex]) -> Option<T>,
) -> Option<T> {
    world.iter().for_each(|edge| base.impose(None, edge));
    base.propagate();
    Search {
        base: &base,
        chosen: Vec::new(),
        is_chosen: vec![false; base.graph.nodes.len()],
        constraints: world.iter().map(|&edge| (None, edge)).collect(),
        attempts: 0,
        proposals: 0,
        check,
    }
    .extend(0)
}

impl<'g, 'a, T, F: FnMut(&[NodeIndex]) -> Option<T>> Search<'_, 'g, 'a, F> {
    fn graph(&self) -> &'g Graph<'a> {
        self.base.graph
    }

    /// Satisfies the constraints from position `from` on.
    fn extend(&mut self, from: usize) -> Option<T> {
        let is_open = |&position: &usize| {
            let (owner, edge) = &self.constraints[position];
            !edge.dependency.conflict
                && !self.present(edge).any(|offer| self.graph().accepts(*owner, edge, Some(offer)))
        };
        let Some(position) = (from..self.constraints.len()).find(is_open) else {
            self.proposals += 1;
            let rivals = self.rivals();
            return (self.check)(&rivals);
        };
        let (owner, edge) = self.constraints[position];
        let mut options = self.graph().names[edge.name].offers.clone();
        options.retain(|&offer| {
            self.base.candidates[offer.node].viable
                && self.graph().accepts(owner, &edge, Some(offer))
        });
        while self.attempts < ATTEMPT_LIMIT && self.proposals < PROPOSAL_LIMIT {
            let best = (0..options.len())
                .rev()
                .max_by(|&a, &b| self.base.compare(options[a], options[b]))?;
            let node = options.remove(best).node;
            self.attempts += 1;
            if !self.fits(node) {
                continue;
            }
            let length = self.constraints.len();
            self.constraints
                .extend(self.graph().nodes[node].depends.iter().map(|&edge| (Some(node), edge)));
            self.chosen.push(node);
            self.is_chosen[node] = true;
            if let Some(result) = self.extend(position + 1) {
                return Some(result);
            }
            self.is_chosen[node] = false;
            self.chosen.pop();
            self.constraints.truncate(length);
        }
        None
    }

    /// Returns the chosen providers of a dependency's name.
    fn present(&self, edge: &Edge<'a>) -> impl Iterator<Item = Offer<'a>> {
        self.graph().names[edge.name]
            .offers
            .iter()
            .copied()
            .filter(|offer| self.is_chosen[offer.node])
    }

    /// Returns whether a package can join the chosen ones.
    fn fits(&self, node: NodeIndex) -> bool {
        let graph = self.graph();
        let can_provide = |&(name, version): &(usize, &'a str)| {
            let can_share = |other: &Offer<'_>| {
                !self.is_chosen[other.node] || (version.is_empty() && other.version.is_empty())
            };
            let mut constraints = self.constraints.iter().filter(|(_, edge)| edge.name == name);
            graph.names[name].offers.iter().all(can_share)
                && constraints
                    .all(|(owner, edge)| graph.accepts(*owner, edge, Some(Offer { node, version })))
        };
        let tolerates = |edge: &Edge<'a>| {
            self.present(edge).all(|offer| graph.accepts(Some(node), edge, Some(offer)))
        };
        graph.nodes[node].provides.iter().all(can_provide)
            && graph.nodes[node].depends.iter().all(tolerates)
    }

    /// Returns the other providers of the names that the chosen packages provide.
    fn rivals(&self) -> Vec<NodeIndex> {
        let graph = self.graph();
        let names = self.chosen.iter().flat_map(|&node| &graph.nodes[node].provides);
        let offers = names.flat_map(|&(name, _)| &graph.names[name].offers);
        offers.map(|offer| offer.node).filter(|&node| !self.is_chosen[node]).collect()
    }
}
