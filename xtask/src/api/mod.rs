//! The public items of the workspace's crates, compared with those of the last release.
//!
//! `xtask/golden/released-api.txt` has one line for each exported path, followed by the public
//! methods, fields and variants of a type, separated by tabs. Functions and fields carry their
//! types. Generated items, bounds and trait implementations are not seen: `scripts/test --long`
//! runs `cargo semver-checks` for those, which in turn compares no types.

mod modules;
mod signature;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context, Result};

use modules::{Modules, Scope, Target};

type Api = BTreeMap<String, BTreeSet<String>>;

/// This crate follows Kubernetes' schema, so a release does not fix its items.
const KUBE_TYPES: &str = "isopod_kube_types::";

/// Returns the items that a release of the checkout `root` promises, in the golden file's format.
pub(crate) fn render(root: &Path) -> Result<String> {
    let line = |(path, members): (String, BTreeSet<String>)| {
        std::iter::once(path).chain(members).collect::<Vec<_>>().join("\t") + "\n"
    };
    let items = collect(root, Scope::Documented)?.into_iter();
    Ok(items.filter(|(path, _)| !path.starts_with(KUBE_TYPES)).map(line).collect())
}

/// Returns a finding for each released item that is gone or has changed.
pub(crate) fn check(root: &Path) -> Result<Vec<String>> {
    let path = root.join("xtask/golden/released-api.txt");
    let released = std::fs::read_to_string(&path).context("read the released API")?;
    let finding = |item| format!("{item} was released: keep it, re-export it or add an adapter");
    Ok(missing(&released, &collect(root, Scope::All)?).into_iter().map(finding).collect())
}

fn missing(released: &str, current: &Api) -> Vec<String> {
    let mut gone = Vec::new();
    for line in released.lines() {
        let mut words = line.split('\t');
        let path = words.next().unwrap_or_default();
        match current.get(path) {
            None => gone.push(path.to_owned()),
            Some(members) => gone.extend(
                words.filter(|word| !members.contains(*word)).map(|word| format!("{path}::{word}")),
            ),
        }
    }
    gone
}

fn collect(root: &Path, scope: Scope) -> Result<Api> {
    let subdirectories = |path: &Path| {
        std::fs::read_dir(path).into_iter().flatten().flatten().map(|entry| entry.path())
    };
    let mut modules = Modules::new(scope);
    for area in subdirectories(&root.join("crates")).filter(|area| !area.ends_with("testkit")) {
        // A large area sorts its crates into groups.
        let groups = subdirectories(&area).filter(|path| !path.join("Cargo.toml").exists());
        let grouped = groups.flat_map(|group| subdirectories(&group));
        let candidates = subdirectories(&area).chain(grouped);
        for directory in candidates.filter(|path| path.join("src/lib.rs").is_file()) {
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
                Target::Function(signature) => drop(api.entry(path + &signature).or_default()),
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

    /// Returns the released items of `old_crate` that are gone from the two new sources.
    fn gone(released: &str, old_crate: &str, new_crate: &str) -> Vec<String> {
        let released = render(workspace(&[("old-crate", released)]).path()).expect("renders");
        let root = workspace(&[("old-crate", old_crate), ("new-crate", new_crate)]);
        missing(&released, &collect(root.path(), Scope::All).expect("parses"))
    }

    #[test]
    fn a_move_with_a_re_export_passes_and_a_removal_does_not() {
        let point = "pub struct Point { pub x: u8, y: u8 } impl Point { pub fn norm(&self) {} }";
        let old = format!("mod inner {{ {point} }} pub use inner::Point; pub fn add(a: u8) {{}}");

        assert!(gone(&old, "pub use new_crate::*; pub fn add(b: u8) {}", point).is_empty());
        assert_eq!(gone(&old, "pub type Point = new_crate::Point;", point), ["old_crate::add(u8)"]);
        assert_eq!(
            gone(&old, "pub use new_crate::Point; pub fn add() {}", &point.replace("pub fn", "fn")),
            ["old_crate::Point::norm(&self)", "old_crate::add(u8)"]
        );
    }

    #[test]
    fn changed_types_and_additions_to_exhaustive_types_are_breaks() {
        for (released, current, expected) in [
            ("pub fn f(a: &Value) {}", "pub fn f(a: &Pod) {}", "old_crate::f(&Value)"),
            ("pub fn f(a: &Value) {}", "pub fn f<'a>(b: &'a json::Value) {}", ""),
            ("pub fn f() -> Vec<u8> {}", "pub fn f() -> Vec<u16> {}", "old_crate::f() -> Vec<u8>"),
            ("pub enum E { A }", "pub enum E { A, B }", "old_crate::E::[exactly 1 variants]"),
            ("pub enum E { A(u8) }", "pub enum E { A(u8, u8) }", "old_crate::E::A(u8)"),
            ("#[non_exhaustive] pub enum E { A }", "#[non_exhaustive] pub enum E { A, B }", ""),
            ("pub struct S {}", "pub struct S { a: u8 }", "old_crate::S::[exactly 0 fields]"),
            ("pub struct S { a: u8 }", "pub struct S { a: u8, pub b: u8 }", ""),
            ("pub trait T {}", "pub trait T { fn f() {} }", ""),
            ("mod m { #[doc(hidden)] pub struct S {} } pub use m::S;", "", ""),
            ("pub enum E {} impl E { #[doc(hidden)] pub fn f() {} }", "pub enum E {}", ""),
            (
                "pub trait T {}",
                "pub trait T { fn f(); }",
                "old_crate::T::[exactly 0 required methods]",
            ),
        ] {
            assert_eq!(gone(released, current, "").join(" "), expected, "{current}");
        }
    }
}
