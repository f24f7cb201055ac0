//! Says which files each test depends on, without building anything.
//!
//! Files are gathered into units, and a test depends on units. `--changed` runs the tests that depend
//! on a changed unit, and the ledger hashes the units of each entry. Where in doubt, a file counts for
//! more tests rather than for fewer.

pub(super) mod git;
mod manifests;
mod programs;
mod references;
mod rules;
mod snapshot;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context, Result, ensure};

use super::plan::matches;
use crate::graph::Graph;
use references::{References, folders_above};
pub(super) use rules::Rules;
pub(super) use snapshot::Snapshot;

/// The crate of the main program. It needs nearly every crate, so its dependencies are not followed.
/// The `covers` lines of the test plan say which crates each of its tests exercises.
const PRODUCT: &str = "isopod";

/// A set of files that the same tests depend on.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Unit {
    /// Files that every test depends on, and files of which nothing is known.
    Everything,
    /// The files that are compiled into a crate, and so into its dependents.
    Code(String),
    /// The files that only the tests with this pattern use.
    Tests(String),
}

/// The units that one test depends on.
pub(super) struct Dependencies<'a> {
    crates: BTreeSet<&'a str>,
    /// Its own id, and for a step also the patterns of the tests that it runs.
    ids: Vec<String>,
    /// Whether it is an end-to-end test that does not say what it exercises.
    pub(super) is_undeclared: bool,
}

impl Dependencies<'_> {
    pub(super) fn includes(&self, unit: &Unit) -> bool {
        match unit {
            Unit::Everything => true,
            Unit::Code(name) => self.crates.contains(name.as_str()),
            Unit::Tests(pattern) => {
                // The ids of a step are patterns too, so either side may be the wider one.
                self.ids.iter().any(|id| matches(pattern, id) || matches(id, pattern))
            }
        }
    }
}

/// The tests of a crate that run the product's programs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum EndToEnd {
    IntegrationTests,
    AllTests,
}

/// The dependencies of all tests of a checkout.
pub(super) struct Inputs<'a> {
    graph: &'a Graph,
    rules: &'a Rules,
    /// Crates by their folders, relative to the root.
    folders: BTreeMap<&'a str, &'a str>,
    references: References,
    end_to_end: BTreeMap<&'a str, EndToEnd>,
}

impl<'a> Inputs<'a> {
    pub(super) fn load(root: &Path, graph: &'a Graph, rules: &'a Rules) -> Result<Self> {
        check_rules(graph, rules)?;

        let mut folders = BTreeMap::new();
        for (name, package) in graph.packages() {
            let folder = package.directory.strip_prefix(root).ok().and_then(Path::to_str);
            let outside = || format!("{name} lies outside {}", root.display());
            folders.insert(folder.with_context(outside)?, name);
        }
        let references = References::find(root, |path| Some(locate(&folders, path)?.folder))?;

        let mut end_to_end = BTreeMap::from([(PRODUCT, EndToEnd::AllTests)]);
        for path in programs::callers(root)? {
            let Some(place) = locate(&folders, &path) else { continue };
            let is_integration = path[place.folder.len()..].starts_with("/tests/");
            let tests =
                if is_integration { EndToEnd::IntegrationTests } else { EndToEnd::AllTests };
            let known = end_to_end.entry(place.name).or_insert(tests);
            *known = tests.max(*known);
        }
        Ok(Self { graph, rules, folders, references, end_to_end })
    }

    /// Returns the units that a file belongs to. There are none if only the checks read it.
    pub(super) fn units_of(&self, path: &str) -> BTreeSet<Unit> {
        let mut units = self.own_units(path);

        // A file that another includes reaches whatever that one reaches.
        let mut seen = BTreeSet::new();
        let mut pending = Vec::from_iter(self.references.to(path));
        while let Some(referrer) = pending.pop() {
            if !seen.insert(referrer) {
                continue;
            }
            let inherited = match locate(&self.folders, &referrer.path) {
                Some(place) if referrer.is_unit_test => Some([place.tests()].into()),
                _ => {
                    pending.extend(self.references.to(&referrer.path));
                    self.own_units(&referrer.path)
                }
            };
            if let Some(inherited) = inherited {
                units.get_or_insert_default().extend(inherited);
            }
        }
        units.unwrap_or_else(|| [Unit::Everything].into())
    }

    /// Returns the units that a file's place and the plan give it. The result is `None` if nothing is
    /// known about the file, and an empty set if it is inert.
    fn own_units(&self, path: &str) -> Option<BTreeSet<Unit>> {
        if let Some(name) = manifests::crate_of_part(path) {
            return Some([Unit::Code(name.into())].into());
        }

        let mut units = BTreeSet::from_iter(self.rules.owners(path).into_iter().map(Unit::Tests));
        let is_inert = self.rules.is_inert(path);
        // An `only` or `inert` line takes the file out of its crate.
        if units.is_empty() && !is_inert {
            units.extend(self.rules.embedders(path).into_iter().map(Unit::Code));
            units.extend(locate(&self.folders, path).map(|place| place.unit_of(path)));
        }
        units.extend(self.rules.readers(path).into_iter().map(Unit::Tests));

        (is_inert || !units.is_empty()).then_some(units)
    }

    /// Returns what a test depends on.
    pub(super) fn of(&self, id: &str) -> Dependencies<'a> {
        let mut parts = id.split('/');
        let name = parts.next().unwrap_or_default();
        let is_unit_test = parts.next() == Some("lib");
        let declared = self.rules.covered_by(id);
        let is_end_to_end = match self.end_to_end.get(name) {
            Some(EndToEnd::AllTests) => true,
            Some(EndToEnd::IntegrationTests) => !is_unit_test,
            None => !is_unit_test && !declared.is_empty(),
        };

        let mut crates = self.compiled_for_tests_of(name);
        if is_end_to_end {
            crates.extend(self.exercised(&declared));
        }
        Dependencies {
            crates,
            ids: vec![id.into()],
            is_undeclared: is_end_to_end && declared.is_empty(),
        }
    }

    /// Returns what a step of `scripts/long.sh` depends on. One that declares nothing depends on the
    /// whole product, and a fuzz target on the crates that it names.
    pub(super) fn of_step(&self, root: &Path, id: &str) -> Result<Dependencies<'a>> {
        let declared = self.rules.covered_by(id);
        let tests = self.rules.run_by(id);
        let mut crates = match id.strip_prefix("fuzz/") {
            Some(target) => self.fuzzed_by(root, target)?,
            // The step depends only on the tests that it runs, whose crates are added below.
            None if declared.is_empty() && !tests.is_empty() => BTreeSet::new(),
            None => self.exercised(&declared),
        };

        let mut ids = vec![id.to_owned()];
        for pattern in tests {
            crates.extend(self.of(pattern).crates);
            ids.push(pattern.into());
        }
        Ok(Dependencies { crates, ids, is_undeclared: false })
    }

    /// Returns the crates that a fuzz target's source names, with their dependencies.
    fn fuzzed_by(&self, root: &Path, target: &str) -> Result<BTreeSet<&'a str>> {
        let path = format!("fuzz/fuzz_targets/{target}.rs");
        let text =
            std::fs::read_to_string(root.join(&path)).with_context(|| format!("read {path}"))?;
        let words = text.split(|character: char| !character.is_alphanumeric() && character != '_');
        let names = BTreeSet::from_iter(words.map(|word| word.replace('_', "-")));

        let crates = self.graph.packages().map(|(name, _)| name);
        Ok(self.with_needs(crates.filter(|name| names.contains(*name)).collect()))
    }

    /// Returns the crates that are compiled into a crate's tests. The dev-dependencies of its
    /// dependencies are not among them.
    pub(super) fn compiled_for_tests_of(&self, name: &str) -> BTreeSet<&'a str> {
        let own = self.graph.packages().filter(|(own, _)| *own == name);
        let roots = own.flat_map(|(name, package)| {
            package.test_needs.iter().map(String::as_str).chain([name])
        });
        self.with_needs(roots.collect())
    }

    /// Returns the crates that run when a test exercises these areas, or all if it names none.
    fn exercised(&self, areas: &[&str]) -> BTreeSet<&'a str> {
        let mut roots = vec![PRODUCT];
        for (name, package) in self.graph.packages() {
            let is_named = areas.contains(&name) || areas.contains(&package.tested_area());
            if is_named || (areas.is_empty() && !package.is_top_level()) {
                roots.push(name);
            }
        }
        self.with_needs(roots)
    }

    /// Returns these crates and all that they need, except for the dependencies of [`PRODUCT`].
    fn with_needs(&self, mut pending: Vec<&'a str>) -> BTreeSet<&'a str> {
        let mut crates = BTreeSet::new();
        while let Some(name) = pending.pop() {
            if crates.insert(name) && name != PRODUCT {
                pending.extend(self.graph.needs_of(name).iter().map(String::as_str));
            }
        }
        crates
    }

    /// Returns the patterns of the `covers` lines, each with the crates that it exercises.
    pub(super) fn declarations(&self) -> BTreeMap<&'a str, BTreeSet<&'a str>> {
        let mut areas = BTreeMap::<&str, Vec<&str>>::new();
        for (pattern, area) in &self.rules.covers {
            areas.entry(pattern).or_default().push(area);
        }
        areas.into_iter().map(|(pattern, areas)| (pattern, self.exercised(&areas))).collect()
    }
}

/// Fails if a line names an area or a crate that does not exist: it would select nothing.
pub(super) fn check_rules(graph: &Graph, rules: &Rules) -> Result<()> {
    for (pattern, area) in &rules.covers {
        // `exercised` goes by the tested area too, so a folder such as `commands` is not an area.
        let exists = graph.packages().any(|(name, own)| name == area || own.tested_area() == area);
        ensure!(exists, "xtask/test-plan.txt: `covers {pattern}`: {area} is no area and no crate");
    }
    for (step, pattern) in &rules.runs {
        let name = pattern.split('/').next().unwrap_or(pattern);
        graph.directory_of(name).with_context(|| format!("xtask/test-plan.txt: `runs {step}`"))?;
    }
    for (name, _) in &rules.embeds {
        graph
            .directory_of(name)
            .with_context(|| format!("xtask/test-plan.txt: `embeds {name}`"))?;
    }
    Ok(())
}

/// The crate that holds a file.
struct Place<'a> {
    name: &'a str,
    folder: &'a str,
}

impl Place<'_> {
    fn tests(&self) -> Unit {
        Unit::Tests(format!("{}/*", self.name))
    }

    fn unit_of(&self, path: &str) -> Unit {
        let inside = &path[self.folder.len()..];
        let is_target = ["/examples/", "/benches/"].iter().any(|top| inside.starts_with(top));
        if is_target || inside.contains("/tests/") || inside.ends_with("/tests.rs") {
            return self.tests();
        }
        Unit::Code(self.name.into())
    }
}

/// Returns the innermost crate whose folder holds a file.
fn locate<'a>(folders: &BTreeMap<&'a str, &'a str>, path: &str) -> Option<Place<'a>> {
    let (folder, name) = folders_above(path).find_map(|folder| folders.get_key_value(folder))?;
    Some(Place { name, folder })
}
