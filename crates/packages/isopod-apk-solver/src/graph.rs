//! The part of a universe that a request can reach, with names and packages as small numbers.

use isopod_apk_format::{Dependency, PackageInfo, name_order};

use crate::hash::Map;
use crate::{Package, PackageId, Request, Universe};

/// An index into [`Graph::names`].
pub(crate) type NameIndex = usize;
/// An index into [`Graph::nodes`].
pub(crate) type NodeIndex = usize;

/// A dependency with its name resolved.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Edge<'a> {
    pub(crate) name: NameIndex,
    pub(crate) dependency: Dependency<'a>,
}

/// A package in the role of providing one name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Offer<'a> {
    pub(crate) node: NodeIndex,
    /// Empty for an unversioned name, which several packages may provide at once.
    pub(crate) version: &'a str,
}

#[derive(Debug, Default)]
pub(crate) struct Name<'a> {
    pub(crate) text: &'a str,
    pub(crate) offers: Vec<Offer<'a>>,
    /// The names provided by packages that depend on this one.
    pub(crate) dependents: Vec<NameIndex>,
    /// The names provided by packages whose `install_if` mentions this one.
    pub(crate) install_if_users: Vec<NameIndex>,
    /// Names are decided in descending rank, which puts dependents before their dependencies.
    pub(crate) rank: usize,
    visited: bool,
}

#[derive(Debug)]
pub(crate) struct Node<'a> {
    pub(crate) id: PackageId,
    pub(crate) package: &'a Package,
    /// Its own name first.
    pub(crate) provides: Vec<(NameIndex, &'a str)>,
    pub(crate) depends: Vec<Edge<'a>>,
    pub(crate) install_if: Vec<Edge<'a>>,
}

#[derive(Debug)]
pub(crate) struct Graph<'a> {
    pub(crate) universe: &'a Universe,
    pub(crate) names: Vec<Name<'a>>,
    pub(crate) nodes: Vec<Node<'a>>,
    /// The world, sorted by name.
    pub(crate) world: Vec<Edge<'a>>,
    pub(crate) installed: Vec<NodeIndex>,
    pub(crate) name_indexes: Map<&'a str, NameIndex>,
    node_indexes: Map<PackageId, NodeIndex>,
    next_rank: usize,
}

impl<'a> Node<'a> {
    pub(crate) fn name(&self) -> NameIndex {
        self.provides[0].0
    }

    pub(crate) fn info(&self) -> &'a PackageInfo {
        &self.package.info
    }

    pub(crate) fn is_installed(&self) -> bool {
        self.package.installed.is_some()
    }

    /// Returns the dependencies that are not conflicts.
    pub(crate) fn requires(&self) -> impl Iterator<Item = &Edge<'a>> {
        self.depends.iter().filter(|edge| !edge.dependency.conflict)
    }
}

impl<'a> Graph<'a> {
    pub(crate) fn new(universe: &'a Universe, request: &'a Request) -> Self {
        let mut graph = Self {
            universe,
            names: Vec::new(),
            nodes: Vec::new(),
            world: Vec::new(),
            installed: Vec::new(),
            name_indexes: Map::default(),
            node_indexes: Map::default(),
            next_rank: 0,
        };
        let mut world: Vec<_> = request.world.iter().map(|text| Dependency::parse(text)).collect();
        world.sort_by(|a, b| name_order(a.name, b.name));
        for dependency in world {
            let edge = graph.edge(dependency);
            graph.visit(edge.name);
            graph.world.push(edge);
        }
        for (id, package) in universe.installed() {
            let name = graph.intern(&package.info.name);
            graph.visit(name);
            graph.installed.push(graph.node_indexes[&id]);
        }
        for flags in &request.names {
            if let Some(&name) = graph.name_indexes.get(flags.name.as_str()) {
                graph.names[name].rank += graph.next_rank;
            }
        }
        graph.link();
        graph
    }

    /// Returns whether `offer`, or the absence of any, satisfies a dependency of `owner`.
    pub(crate) fn accepts(
        &self,
        owner: Option<NodeIndex>,
        edge: &Edge<'_>,
        offer: Option<Offer<'_>>,
    ) -> bool {
        let dependency = &edge.dependency;
        match offer {
            None => dependency.conflict,
            // A package may conflict with a name that it provides itself.
            Some(offer) if dependency.conflict && owner == Some(offer.node) => true,
            Some(offer) => {
                dependency.matches(offer.version, &self.nodes[offer.node].info().id)
                    != dependency.conflict
            }
        }
    }

    fn intern(&mut self, text: &'a str) -> NameIndex {
        *self.name_indexes.entry(text).or_insert_with(|| {
            self.names.push(Name { text, ..Name::default() });
            self.names.len() - 1
        })
    }

    fn edge(&mut self, dependency: Dependency<'a>) -> Edge<'a> {
        Edge { name: self.intern(dependency.name), dependency }
    }

    /// Adds the providers of a name and everything that they need, provide or trigger.
    fn visit(&mut self, name: NameIndex) {
        if std::mem::replace(&mut self.names[name].visited, true) {
            return;
        }
        let (universe, text) = (self.universe, self.names[name].text);
        for provider in universe.providers(text) {
            let node = self.add_node(provider.package);
            self.names[name].offers.push(Offer { node, version: &provider.version });
        }
        self.next_rank += 1;
        self.names[name].rank = self.next_rank;
        for &user in universe.install_if_users(text) {
            let user = self.intern(&universe[user].info.name);
            self.visit(user);
        }
        for provider in universe.providers(text) {
            let node = self.node_indexes[&provider.package];
            for index in 0..self.nodes[node].provides.len() {
                self.visit(self.nodes[node].provides[index].0);
            }
        }
    }

    fn add_node(&mut self, id: PackageId) -> NodeIndex {
        if let Some(&node) = self.node_indexes.get(&id) {
            return node;
        }
        let package = &self.universe[id];
        let info = &package.info;
        let provides =
            info.provided().map(|(name, version)| (self.intern(name), version)).collect();
        let depends = Dependency::list(&info.depends).map(|entry| self.edge(entry)).collect();
        let install_if = Dependency::list(&info.install_if).map(|entry| self.edge(entry)).collect();
        let node = self.nodes.len();
        self.nodes.push(Node { id, package, provides, depends, install_if });
        self.node_indexes.insert(id, node);
        for index in 0..self.nodes[node].depends.len() {
            self.visit(self.nodes[node].depends[index].name);
        }
        node
    }

    /// Fills in the reverse edges.
    fn link(&mut self) {
        for node in &self.nodes {
            let provided = node.provides.iter().map(|&(name, _)| name);
            for edge in &node.depends {
                self.names[edge.name].dependents.extend(provided.clone());
            }
            for edge in &node.install_if {
                self.names[edge.name].install_if_users.extend(provided.clone());
            }
        }
    }
}
