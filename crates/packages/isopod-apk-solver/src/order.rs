//! Turns decisions into an ordered list of changes: dependencies are installed before their
//! dependents and removed after them.

use crate::graph::{Edge, NameIndex, NodeIndex};
use crate::state::State;
use crate::{Change, Flags};

/// An old and a new package.
pub(crate) type Step = (Option<NodeIndex>, Option<NodeIndex>);

struct Ordering<'s, 'g, 'a> {
    state: &'s mut State<'g, 'a>,
    steps: Vec<Step>,
    /// For each name, the installed package that has it or provides it with a version.
    owners: Vec<Option<NodeIndex>>,
    /// For each name, the number of packages that need it at this point of the list.
    users: Vec<usize>,
    name_done: Vec<bool>,
    node_done: Vec<bool>,
}

/// Returns the steps, including the packages that stay, and counts unsatisfied dependencies.
pub(crate) fn steps<'a>(state: &mut State<'_, 'a>, world: &[Edge<'a>]) -> Vec<Step> {
    let graph = state.graph;
    let mut ordering = Ordering {
        state,
        steps: Vec::new(),
        owners: vec![None; graph.names.len()],
        users: vec![0; graph.names.len()],
        name_done: vec![false; graph.names.len()],
        node_done: vec![false; graph.nodes.len()],
    };
    for &node in &graph.installed {
        for &(name, _) in
            graph.nodes[node].provides.iter().filter(|(_, version)| !version.is_empty())
        {
            ordering.owners[name] = Some(node);
        }
    }
    for (users, choice) in ordering.users.iter_mut().zip(&ordering.state.choices) {
        *users = choice.requirers;
    }
    graph.installed.iter().for_each(|&node| ordering.retain_dependencies(node));
    for &node in &graph.installed {
        let name = graph.nodes[node].name();
        if ordering.users[name] == 0 && ordering.chosen(name).is_none() {
            ordering.remove(node);
        }
    }
    world.iter().for_each(|edge| ordering.satisfy(None, edge));
    graph.installed.iter().for_each(|&node| ordering.settle(graph.nodes[node].name()));
    ordering.steps
}

/// Returns the public form of a step.
pub(crate) fn change(state: &State<'_, '_>, (old, new): Step) -> Change {
    let graph = state.graph;
    let tag = new.and_then(|node| {
        let usable = state.repositories(node) & state.candidates[node].allowed;
        let mut sources = graph.universe.sources.iter().enumerate();
        let (_, source) = sources.find(|(index, _)| usable & 1 << index != 0)?;
        (usable & state.tagged("") == 0).then(|| source.tag.clone())
    });
    Change {
        old: old.map(|node| graph.nodes[node].id),
        new: new.map(|node| graph.nodes[node].id),
        tag: tag.unwrap_or_default(),
        reinstall: new.is_some_and(|node| state.candidates[node].flags.has(Flags::REINSTALL)),
    }
}

impl<'a> Ordering<'_, '_, 'a> {
    fn chosen(&self, name: NameIndex) -> Option<NodeIndex> {
        self.state.choices[name].offer.map(|offer| offer.node)
    }

    /// Returns the installed package whose own name is `name`.
    fn installed(&self, name: NameIndex) -> Option<NodeIndex> {
        let graph = self.state.graph;
        let mut nodes = graph.names[name].offers.iter().map(|offer| offer.node);
        nodes.find(|&node| graph.nodes[node].is_installed() && graph.nodes[node].name() == name)
    }

    fn satisfy(&mut self, owner: Option<NodeIndex>, edge: &Edge<'a>) {
        if self.state.is_ignored(edge) {
            return;
        }
        if !self.state.satisfies(owner, edge) {
            self.state.fail(owner);
            self.state.errors = self.state.errors.max(1);
        }
        self.settle(edge.name);
    }

    /// Brings a name into its final state.
    fn settle(&mut self, name: NameIndex) {
        if self.name_done[name] {
            return;
        }
        self.vacate(name);
        let Some(new) = self.chosen(name).filter(|&node| !self.node_done[node]) else {
            return;
        };
        self.node_done[new] = true;
        let graph = self.state.graph;
        let node = &graph.nodes[new];
        node.provides.iter().for_each(|&(provided, _)| self.vacate(provided));
        let old = self.installed(node.name());
        let install_if_users = &graph.names[node.name()].install_if_users;
        if old.is_some() {
            install_if_users.iter().for_each(|&user| self.remove_if_untriggered(user));
        }
        node.depends.iter().for_each(|edge| self.satisfy(Some(new), edge));
        self.steps.push((old, Some(new)));
        for &(provided, _) in &node.provides {
            graph.names[provided]
                .install_if_users
                .iter()
                .for_each(|&user| self.settle_if_triggered(user));
        }
        self.retain_dependencies(new);
        if let Some(old) = old {
            self.release_dependencies(old);
        }
    }

    /// Removes the installed package that holds a name, if it has no successor.
    fn vacate(&mut self, name: NameIndex) {
        if !std::mem::replace(&mut self.name_done[name], true) {
            for holder in [self.installed(name), self.owners[name]].into_iter().flatten() {
                self.remove(holder);
            }
        }
    }

    /// Removes a package, after its dependents, unless another version replaces it.
    fn remove(&mut self, old: NodeIndex) {
        let graph = self.state.graph;
        let node = &graph.nodes[old];
        let has_successor =
            self.chosen(node.name()).is_some_and(|new| graph.nodes[new].name() == node.name());
        if has_successor || std::mem::replace(&mut self.node_done[old], true) {
            return;
        }
        if self.chosen(node.name()).is_none() {
            self.name_done[node.name()] = true;
        }
        for &(provided, _) in &node.provides {
            for &dependent in &graph.names[provided].dependents {
                let needs_it = |&dependent: &NodeIndex| {
                    graph.nodes[dependent].requires().any(|edge| {
                        edge.name == provided && node.info().satisfies(&edge.dependency)
                    })
                };
                if let Some(dependent) = self.installed(dependent).filter(needs_it) {
                    self.remove(dependent);
                }
            }
        }
        graph.names[node.name()]
            .install_if_users
            .iter()
            .for_each(|&user| self.remove_if_untriggered(user));
        self.steps.push((Some(old), None));
        self.release_dependencies(old);
    }

    fn settle_if_triggered(&mut self, name: NameIndex) {
        let Some(node) = self.chosen(name) else {
            return;
        };
        let conditions = &self.state.graph.nodes[node].install_if;
        let is_met = |edge: &Edge<'_>| {
            (edge.dependency.conflict || self.name_done[edge.name])
                && self.state.satisfies(Some(node), edge)
        };
        if conditions.iter().all(is_met) {
            self.settle(name);
        }
    }

    fn remove_if_untriggered(&mut self, name: NameIndex) {
        let is_gone =
            |edge: &Edge<'_>| self.name_done[edge.name] && self.chosen(edge.name).is_none();
        if let Some(old) = self.installed(name)
            && self.chosen(name).is_none()
            && self.state.graph.nodes[old].install_if.iter().any(is_gone)
        {
            self.remove(old);
        }
    }

    fn retain_dependencies(&mut self, node: NodeIndex) {
        let graph = self.state.graph;
        for owner in graph.nodes[node].requires().filter_map(|edge| self.owners[edge.name]) {
            self.users[graph.nodes[owner].name()] += 1;
        }
    }

    fn release_dependencies(&mut self, node: NodeIndex) {
        let graph = self.state.graph;
        for edge in graph.nodes[node].requires() {
            if let Some(owner) = self.owners[edge.name] {
                let users = &mut self.users[graph.nodes[owner].name()];
                *users = users.saturating_sub(1);
                if *users == 0 {
                    self.remove(owner);
                }
            }
        }
    }
}
