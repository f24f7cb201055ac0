//! Explains a failed run in apk's words: what each chosen package breaks, and which names are missing.

use isopod_apk_format::Dependency;

use crate::graph::{Edge, NameIndex, NodeIndex};
use crate::order::Step;
use crate::state::State;

/// The column before which a list is wrapped.
const WIDTH: usize = 50;

struct Report<'s, 'g, 'a> {
    state: &'s State<'g, 'a>,
    world: &'s [Edge<'a>],
    /// The chosen packages in the order of installation.
    chosen: Vec<NodeIndex>,
    is_chosen: Vec<bool>,
    lines: Vec<String>,
}

pub(crate) fn explain<'a>(
    state: &State<'_, 'a>,
    world: &[Edge<'a>],
    steps: &[Step],
) -> Vec<String> {
    let graph = state.graph;
    let chosen: Vec<_> = steps.iter().filter_map(|&(_, new)| new).collect();
    let mut is_chosen = vec![false; graph.nodes.len()];
    chosen.iter().for_each(|&node| is_chosen[node] = true);
    let mut report = Report { state, world, chosen: chosen.clone(), is_chosen, lines: Vec::new() };
    let mut reported = vec![false; graph.names.len()];
    let mut missing = |report: &mut Report<'_, '_, 'a>, edges: &[Edge<'a>]| {
        for edge in edges.iter().filter(|edge| !edge.dependency.conflict) {
            if !std::mem::replace(&mut reported[edge.name], true) {
                report.missing_name(edge.name);
            }
        }
    };
    missing(&mut report, world);
    for node in chosen {
        report.package(node);
        missing(&mut report, &graph.nodes[node].depends);
    }
    if report.lines.is_empty() {
        report.lines.push("  no combination of the packages satisfies all constraints".to_owned());
    }
    report.lines
}

impl<'a> Report<'_, '_, 'a> {
    fn package(&mut self, index: NodeIndex) {
        let node = &self.state.graph.nodes[index];
        let mut sections = self.availability(index);
        sections.push(("conflicts:", self.conflicts(index)));
        sections.push(("breaks:", self.constraints(index, false)));
        if sections.iter().any(|(_, items)| !items.is_empty()) {
            sections.push(("satisfies:", self.constraints(index, true)));
            self.print(&node.info().to_string(), &sections);
        }
    }

    /// Returns the reasons for which a package cannot be had.
    fn availability(&self, index: NodeIndex) -> Vec<(&'static str, Vec<String>)> {
        let state = self.state;
        let universe = self.state.graph.universe;
        let node = &state.graph.nodes[index];
        let package = node.package;
        let mut masks = Vec::new();
        if state.request.only.as_ref().is_some_and(|only| !only.contains(&node.id)) {
            masks.push("lock file".to_owned());
        } else if node.is_installed() || package.from_file {
        } else if package.broken || package.foreign {
            let arch = Vec::from_iter(package.foreign.then(|| package.info.arch.to_string()));
            return vec![("error:", vec!["uninstallable".to_owned()]), ("arch:", arch)];
        } else if !universe.is_obtainable(node.id) {
            masks.push("--no-network".to_owned());
        } else if package.repositories == 0 {
            masks.push("cache".to_owned());
        } else if !state.candidates[index].is_allowed {
            for (bit, source) in universe.sources.iter().enumerate() {
                let tag = format!("@{}", source.tag);
                if package.repositories & 1 << bit != 0 && !masks.contains(&tag) {
                    masks.push(tag);
                }
            }
        }
        vec![("masked in:", masks)]
    }

    /// Returns the chosen packages that claim one of a package's names.
    fn conflicts(&self, index: NodeIndex) -> Vec<String> {
        let graph = self.state.graph;
        let mut items = Vec::new();
        for (position, &(name, version)) in graph.nodes[index].provides.iter().enumerate() {
            let mut own_claim_seen = false;
            for offer in graph.names[name].offers.iter().filter(|offer| self.is_chosen[offer.node])
            {
                let is_own_claim = offer.node == index
                    && (position == 0
                        || (offer.version == version
                            && !std::mem::replace(&mut own_claim_seen, true)));
                if is_own_claim || (version.is_empty() && offer.version.is_empty()) {
                    continue;
                }
                let rival = graph.nodes[offer.node].info();
                let name = graph.names[name].text;
                items.push(match (position, version) {
                    (0, _) => rival.to_string(),
                    (_, "") => format!("{rival}[{name}]"),
                    _ => format!("{rival}[{name}={version}]"),
                });
            }
        }
        items
    }

    /// Returns the constraints of the world and of chosen packages that a package satisfies, or
    /// those that it breaks.
    fn constraints(&self, index: NodeIndex, satisfied: bool) -> Vec<String> {
        let graph = self.state.graph;
        let node = &graph.nodes[index];
        let verdict = |owner, edge: &Edge<'_>| {
            let offer = graph.names[edge.name].offers.iter().find(|offer| offer.node == index)?;
            Some(graph.accepts(owner, edge, Some(*offer)))
        };
        let world = self.world.iter().filter(|edge| verdict(None, edge) == Some(satisfied));
        let mut items: Vec<_> = world.map(|edge| format!("world[{}]", edge.dependency)).collect();
        let mut owners = self.chosen.clone();
        isopod_sort::sort_by_key(&mut owners, |&owner| graph.nodes[owner].id);
        for &(name, _) in &node.provides {
            for &owner in &owners {
                for edge in graph.nodes[owner].depends.iter().filter(|edge| edge.name == name) {
                    if verdict(Some(owner), edge) == Some(satisfied) {
                        let item = self.constraint_text(owner, &edge.dependency);
                        if !items.contains(&item) {
                            items.push(item);
                        }
                    }
                }
            }
        }
        items
    }

    fn constraint_text(&self, owner: NodeIndex, dependency: &Dependency<'_>) -> String {
        format!("{}[{dependency}]", self.state.graph.nodes[owner].info())
    }

    fn missing_name(&mut self, index: NameIndex) {
        let graph = self.state.graph;
        let name = &graph.names[index];
        if name
            .offers
            .iter()
            .any(|&offer| self.is_chosen[offer.node] && self.state.is_automatic(offer))
        {
            return;
        }
        let needs_it = |edge: &&Edge<'a>| edge.name == index && !edge.dependency.conflict;
        let world = self.world.iter().filter(needs_it);
        let mut required_by: Vec<_> =
            world.map(|edge| format!("world[{}]", edge.dependency)).collect();
        let mut owners = self.chosen.clone();
        isopod_sort::sort_by_key(&mut owners, |&owner| graph.nodes[owner].id);
        for owner in owners {
            let edges = graph.nodes[owner].depends.iter().filter(needs_it);
            required_by.extend(edges.map(|edge| self.constraint_text(owner, &edge.dependency)));
        }
        if name.offers.is_empty() {
            return self.print(
                &format!("{} (no such package)", name.text),
                &[("required by:", required_by)],
            );
        }
        let mut providers: Vec<_> =
            name.offers.iter().map(|offer| self.provider_text(index, offer.node)).collect();
        providers.dedup();
        let note = "please select one of the 'provided by' packages explicitly";
        let sections = [
            ("note:", note.split(' ').map(String::from).collect()),
            ("provided by:", providers),
            ("required by:", required_by),
        ];
        self.print(&format!("{} (virtual)", name.text), &sections);
    }

    /// Names a provider, with its version only if another version does not provide `name`.
    fn provider_text(&self, name: NameIndex, node: NodeIndex) -> String {
        let graph = self.state.graph;
        let mut versions = graph.names[graph.nodes[node].name()].offers.iter();
        let info = graph.nodes[node].info();
        match versions
            .all(|offer| graph.nodes[offer.node].provides.iter().any(|&(other, _)| other == name))
        {
            true => info.name.to_string(),
            false => info.to_string(),
        }
    }

    fn print(&mut self, heading: &str, sections: &[(&str, Vec<String>)]) {
        self.lines.push(format!("  {heading}:"));
        for (label, items) in sections.iter().filter(|(_, items)| !items.is_empty()) {
            let mut line = format!("    {label}");
            let indent = line.len();
            for item in items {
                if line.len() > indent && line.len() + item.len() >= WIDTH {
                    self.lines.push(std::mem::replace(&mut line, " ".repeat(indent)));
                }
                line = format!("{line} {item}");
            }
            self.lines.push(line);
        }
    }
}
