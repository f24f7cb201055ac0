//! The part of a universe that a request can reach, with names and packages as small numbers.

use isopod_apk_format::{Dependency, PackageInfo, name_order};

use crate::hash::Map;
use crate::{Flags, Package, PackageId, Request, Universe};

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

/// The order in which open names are decided: the greatest first.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Rank {
    /// Whether the request has preferences for the name.
    has_flags: bool,
    /// Whether a provider has a version. Virtual names wait, since another decision may settle them.
    is_concrete: bool,
    /// The position in a post-order walk, which puts dependents before their dependencies.
    position: usize,
}

#[derive(Debug, Default)]
pub(crate) struct Name<'a> {
    pub(crate) text: &'a str,
    pub(crate) offers: Vec<Offer<'a>>,
    /// The names provided by packages that depend on this one.
    pub(crate) dependents: Vec<NameIndex>,
    /// The names provided by packages whose `install_if` mentions this one.
    pub(crate) install_if_users: Vec<NameIndex>,
    pub(crate) rank: Rank,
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
        isopod_sort::sort_by(&mut world, |a, b| name_order(a.name, b.name));
        graph.world = world.into_iter().map(|dependency| graph.edge(dependency)).collect();
        for position in 0..graph.world.len() {
            graph.visit(graph.world[position].name);
        }
        for (id, package) in universe.installed() {
            let name = graph.intern(&package.info.name);
            graph.visit(name);
            graph.installed.push(graph.node_indexes[&id]);
        }
        for flags in request.names.iter().filter(|flags| flags.own != Flags::NONE) {
            if let Some(&name) = graph.name_indexes.get(flags.name.as_str()) {
                graph.names[name].rank.has_flags = true;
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
        let universe = self.universe;
        let text = self.names[name].text;
        for provider in universe.providers(text) {
            let node = self.add_node(provider.package);
            self.names[name].offers.push(Offer { node, version: &provider.version });
        }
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
        self.next_rank += 1;
        let is_concrete = self.names[name].offers.iter().any(|offer| !offer.version.is_empty());
        self.names[name].rank = Rank { has_flags: false, is_concrete, position: self.next_rank };
    }

    fn add_node(&mut self, id: PackageId) -> NodeIndex {
        if let Some(&node) = self.node_indexes.get(&id) {
            return node;
        }
        let package = &self.universe[id];
        let info = &package.info;
        let provides =
            info.provided().map(|(name, version)| (self.intern(name), version)).collect();
        // A dependency with a tag makes its package uninstallable, and is not followed.
        let depends = Dependency::list(&info.depends)
            .filter(|entry| entry.tag.is_empty())
            .map(|entry| self.edge(entry))
            .collect();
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
        let mut nodes: Vec<_> = self.nodes.iter().collect();
        isopod_sort::sort_by(&mut nodes, |a, b| name_order(&a.info().name, &b.info().name));
        for node in nodes {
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
