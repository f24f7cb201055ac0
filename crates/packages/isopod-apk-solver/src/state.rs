//! The facts that one run of the solver has established about names and packages.

use std::collections::{BTreeSet, VecDeque};

use crate::graph::{Edge, Graph, NameIndex, NodeIndex, Offer, Rank};
use crate::{Flags, Request};

/// A set of repositories. The highest bit stands for an untagged one that need not exist, from
/// which installed packages without a tag came.
pub(crate) type Repositories = u64;
const UNTAGGED: Repositories = 1 << crate::REPOSITORY_LIMIT;

/// The progress of a package's `install_if` rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum InstallIf {
    Undecided,
    Triggered,
    Failed,
}

#[derive(Debug, Clone)]
pub(crate) struct Candidate {
    /// Whether it can still be part of a solution.
    pub(crate) viable: bool,
    /// The number of constraints that it violates.
    pub(crate) violations: usize,
    /// Whether its dependencies were counted when one of its names was last narrowed.
    pub(crate) contended: bool,
    pub(crate) install_if: InstallIf,
    pub(crate) flags: Flags,
    pub(crate) inherited_flags: Flags,
    /// The repositories that it may come from, by the tags of its dependents.
    pub(crate) allowed: Repositories,
    pub(crate) is_allowed: bool,
    pub(crate) is_preferred: bool,
    pub(crate) failed: bool,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Choice<'a> {
    pub(crate) decided: bool,
    pub(crate) offer: Option<Offer<'a>>,
    /// The number of constraints that need the name.
    pub(crate) requirers: usize,
    /// Whether an `install_if` rule needs to know if the name stays absent.
    pub(crate) awaited: bool,
    pub(crate) has_triggered: bool,
    pub(crate) has_automatic: bool,
    pub(crate) has_alternatives: bool,
    pub(crate) dependents_decided: bool,
    pub(crate) recheck_depends: bool,
    pub(crate) recheck_install_if: bool,
    pub(crate) is_dirty: bool,
    pub(crate) urgency: Option<Urgency>,
}

/// The order in which undecided names are taken: the greatest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Urgency {
    /// No provider can be chosen automatically yet.
    Waiting(Rank),
    /// There is a choice.
    Open(Rank),
    /// There is one provider and nothing can change that; first come, first served.
    Forced(std::cmp::Reverse<usize>),
}

pub(crate) struct State<'g, 'a> {
    pub(crate) graph: &'g Graph<'a>,
    pub(crate) request: &'a Request,
    pub(crate) candidates: Vec<Candidate>,
    pub(crate) choices: Vec<Choice<'a>>,
    pub(crate) dirty: VecDeque<NameIndex>,
    pub(crate) undecided: BTreeSet<(Urgency, NameIndex)>,
    pub(crate) forced_count: usize,
    pub(crate) errors: usize,
}

impl<'g, 'a> State<'g, 'a> {
    pub(crate) fn new(graph: &'g Graph<'a>, request: &'a Request) -> Self {
        let mut state = Self {
            graph,
            request,
            candidates: Vec::new(),
            choices: vec![Choice::default(); graph.names.len()],
            dirty: VecDeque::new(),
            undecided: BTreeSet::new(),
            forced_count: 0,
            errors: 0,
        };
        state.candidates = (0..graph.nodes.len()).map(|node| state.candidate(node)).collect();
        for flags in &request.names {
            let name = graph.name_indexes.get(flags.name.as_str());
            for offer in name.into_iter().flat_map(|&name| &graph.names[name].offers) {
                state.candidates[offer.node].flags |= flags.own;
                state.candidates[offer.node].inherited_flags |= flags.inherited;
            }
        }
        state
    }

    fn candidate(&self, index: NodeIndex) -> Candidate {
        let node = &self.graph.nodes[index];
        let package = node.package;
        let listed = self.request.only.as_ref().map(|only| only.contains(&node.id));
        let untagged = self.tagged("");
        let is_loose = package.cached && package.repositories == 0;
        let is_preferred = package.from_file
            || (package.info.installed_size == 0 && package.repositories == 0)
            || self.repositories(index) & untagged != 0;
        let cannot_trigger = node.install_if.is_empty()
            || (self.request.flags.has(Flags::AVAILABLE) && !self.is_available(index));
        Candidate {
            viable: listed != Some(false)
                && (node.is_installed()
                    || (!package.broken
                        && !package.foreign
                        && self.graph.universe.is_obtainable(node.id))),
            violations: 0,
            contended: false,
            install_if: if cannot_trigger { InstallIf::Failed } else { InstallIf::Undecided },
            flags: Flags::NONE,
            inherited_flags: Flags::NONE,
            allowed: untagged,
            is_allowed: is_preferred || is_loose || node.is_installed() || listed == Some(true),
            is_preferred,
            failed: false,
        }
    }

    pub(crate) fn tagged(&self, tag: &str) -> Repositories {
        self.graph.universe.repositories_tagged(tag) | if tag.is_empty() { UNTAGGED } else { 0 }
    }

    /// Returns a package's repositories. An installed one counts as being in all with its tag.
    pub(crate) fn repositories(&self, node: NodeIndex) -> Repositories {
        let package = self.graph.nodes[node].package;
        package.repositories | package.installed.as_ref().map_or(0, |tag| self.tagged(tag))
    }

    pub(crate) fn is_available(&self, node: NodeIndex) -> bool {
        let package = self.graph.nodes[node].package;
        package.from_file || package.repositories != 0
    }

    /// Returns whether a provider may be chosen although the user did not name it.
    pub(crate) fn is_automatic(&self, offer: Offer<'_>) -> bool {
        let node = &self.graph.nodes[offer.node];
        !offer.version.is_empty()
            || node.info().provider_priority > 0
            || self.choices[node.name()].requirers > 0
    }

    /// Returns whether the decision about a name satisfies a dependency of `owner`.
    pub(crate) fn satisfies(&self, owner: Option<NodeIndex>, edge: &Edge<'_>) -> bool {
        self.graph.accepts(owner, edge, self.choices[edge.name].offer)
    }

    pub(crate) fn is_ignored(&self, edge: &Edge<'_>) -> bool {
        edge.dependency.conflict && self.request.ignore_conflicts
    }

    /// Counts an error, once for each package.
    pub(crate) fn fail(&mut self, node: Option<NodeIndex>) {
        if let Some(node) = node
            && !std::mem::replace(&mut self.candidates[node].failed, true)
        {
            self.errors += 1;
        }
    }
}
