//! The public names of the workspace's crates, compared with those of the last release.
//!
//! `xtask/golden/released-api.txt` has one line for each exported path, followed by the public
//! methods, fields and variants of a type. A function carries its number of parameters, as in
//! `parse/1`. Items that macros or build scripts generate are not seen.

mod modules;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context, Result};

use modules::{Modules, Target};

type Api = BTreeMap<String, BTreeSet<String>>;

/// Returns the public names of the product's crates below `root`, in the golden file's format.
pub(crate) fn render(root: &Path) -> Result<String> {
    let line = |(path, members): (String, BTreeSet<String>)| {
        std::iter::once(path).chain(members).collect::<Vec<_>>().join(" ") + "\n"
    };
    Ok(collect(root)?.into_iter().map(line).collect())
}

/// Returns a finding for each released name that is gone.
pub(crate) fn check(root: &Path) -> Result<Vec<String>> {
    let path = root.join("xtask/golden/released-api.txt");
    let released = std::fs::read_to_string(&path).context("read the released API")?;
    Ok(missing(&released, &collect(root)?))
}

fn missing(released: &str, current: &Api) -> Vec<String> {
    let mut gone = Vec::new();
    for line in released.lines() {
        let mut words = line.split(' ');
        let path = words.next().unwrap_or_default();
        match current.get(path) {
            None => gone.push(path.to_owned()),
            Some(members) => gone.extend(
                words.filter(|word| !members.contains(*word)).map(|word| format!("{path}::{word}")),
            ),
        }
    }
    gone.into_iter().map(|name| format!("{name} was released: keep it, or re-export it")).collect()
}

fn collect(root: &Path) -> Result<Api> {
    let subdirectories = |path: &Path| {
        std::fs::read_dir(path).into_iter().flatten().flatten().map(|entry| entry.path())
    };
    let mut modules = Modules::default();
    for area in subdirectories(&root.join("crates")).filter(|area| !area.ends_with("testkit")) {
        for directory in subdirectories(&area).filter(|path| path.join("src/lib.rs").is_file()) {
            modules.add_crate(&directory)?;
        }
    }
    let members = modules.members();
    let mut api = Api::new();
    let mut pending: Vec<(String, usize)> = modules.crates().collect();
    while let Some((path, module)) = pending.pop() {
        for (name, target) in modules.exports(module) {
            let path = format!("{path}::{name}");
            match target {
                Target::Module(inner) => pending.push((path, inner)),
                Target::Function(arity) => drop(api.entry(format!("{path}/{arity}")).or_default()),
                item => api
                    .entry(path)
                    .or_default()
                    .extend(members.get(&item).cloned().unwrap_or_default()),
            }
        }
    }
    Ok(api)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn workspace(crates: &[(&str, &str)]) -> tempfile::TempDir {
        let root = tempfile::tempdir().expect("a directory");
        for (name, source) in crates {
            let directory = root.path().join("crates/area").join(name).join("src");
            std::fs::create_dir_all(&directory).expect("a directory");
            std::fs::write(directory.join("lib.rs"), source).expect("a file");
        }
        root
    }

    #[test]
    fn a_move_with_a_re_export_passes_and_a_removal_does_not() {
        let point = "pub struct Point { pub x: u8, y: u8 } impl Point { pub fn norm(&self) {} }";
        let released =
            format!("mod inner {{ {point} }} pub use inner::Point; pub fn add(a: u8) {{}}");
        let released = render(workspace(&[("old-crate", &released)]).path()).expect("renders");
        assert_eq!(released, "old_crate::Point norm/1 x\nold_crate::add/1\n");

        let gone = |old: &str, new: &str| {
            let root = workspace(&[("old-crate", old), ("new-crate", new)]);
            let findings = missing(&released, &collect(root.path()).expect("parses"));
            findings.iter().filter_map(|f| f.split(' ').next()).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(gone("pub use new_crate::*; pub fn add(a: u8) {}", point), "");
        assert_eq!(gone("pub type Point = new_crate::Point;", point), "old_crate::add/1");
        assert_eq!(
            gone("pub use new_crate::Point; pub fn add() {}", &point.replace("pub fn", "fn")),
            "old_crate::Point::norm/1 old_crate::add/1"
        );
    }
}
