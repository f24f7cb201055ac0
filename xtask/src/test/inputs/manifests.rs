//! Splits the root's `Cargo.toml` and `Cargo.lock` into a part for each crate.
//!
//! Both files change whenever a crate or a dependency is added. Taken whole, each such change would
//! reach every test. A part has the path `FILE#CRATE`.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;

const MANIFEST: &str = "Cargo.toml";
const LOCK_FILE: &str = "Cargo.lock";

/// The crate that names every third-party crate and has no code. It gets no part of the lock file,
/// since that part would change with every dependency.
const UNIFIER: &str = "isopod-features";

/// Replaces the two files by their parts. `read` returns a file's text.
pub(super) fn split(
    files: &mut BTreeMap<String, String>,
    read: impl Fn(&str) -> Result<String>,
) -> Result<()> {
    if !files.contains_key(MANIFEST) || !files.contains_key(LOCK_FILE) {
        return Ok(());
    }
    let lock_file = read(LOCK_FILE)?;
    let packages = Vec::from_iter(lock_file.split("[[package]]\n").skip(1).map(Locked::parse));
    let members = Vec::from_iter(packages.iter().filter(|package| package.is_member()));
    // A file that cannot be understood stays whole, and so reaches everything.
    if members.is_empty() {
        return Ok(());
    }

    let mut by_name = BTreeMap::<&str, Vec<&Locked<'_>>>::new();
    for package in packages.iter().filter(|package| !package.is_member()) {
        by_name.entry(package.name).or_default().push(package);
    }
    files.remove(LOCK_FILE);
    for member in members.iter().filter(|member| member.name != UNIFIER) {
        files.insert(format!("{LOCK_FILE}#{}", member.name), third_parties(member, &by_name));
    }

    let names = BTreeSet::from_iter(members.iter().map(|member| member.name));
    files.extend(split_manifest(&read(MANIFEST)?, &names));
    Ok(())
}

/// Returns the crate that a part belongs to, or `None` for the path of a whole file.
pub(super) fn crate_of_part(path: &str) -> Option<&str> {
    let (file, name) = path.split_once('#')?;
    [MANIFEST, LOCK_FILE].contains(&file).then_some(name)
}

/// A `[[package]]` of the lock file, which cargo writes in one fixed form.
#[derive(Default)]
struct Locked<'a> {
    name: &'a str,
    version: &'a str,
    source: &'a str,
    checksum: &'a str,
    /// `NAME`, followed by the version where the name alone is ambiguous.
    dependencies: Vec<&'a str>,
}

impl<'a> Locked<'a> {
    fn parse(text: &'a str) -> Self {
        let mut package = Self::default();
        for line in text.lines() {
            let value = line.split('"').nth(1).unwrap_or_default();
            match line.split(' ').next() {
                Some("name") => package.name = value,
                Some("version") => package.version = value,
                Some("source") => package.source = value,
                Some("checksum") => package.checksum = value,
                // Only the items of `dependencies` are indented.
                Some("") if !value.is_empty() => package.dependencies.push(value),
                _ => {}
            }
        }
        package
    }

    fn is_member(&self) -> bool {
        self.source.is_empty()
    }
}

/// Lists the third-party packages that a member needs, directly or through each other.
fn third_parties(member: &Locked<'_>, by_name: &BTreeMap<&str, Vec<&Locked<'_>>>) -> String {
    let mut found = BTreeSet::new();
    let mut pending = member.dependencies.clone();
    while let Some(dependency) = pending.pop() {
        let mut words = dependency.split(' ');
        let name = words.next().unwrap_or_default();
        let version = words.next();

        for package in by_name.get(name).into_iter().flatten() {
            let is_meant = version.is_none_or(|version| version == package.version);
            // A registry's package has a checksum. One from Git has its commit in the source.
            let content =
                if package.checksum.is_empty() { package.source } else { package.checksum };
            if is_meant && found.insert([package.name, package.version, content]) {
                pending.extend(&package.dependencies);
            }
        }
    }
    Vec::from_iter(found.into_iter().flatten()).join(" ")
}

/// Gives each member the lines that have its name as their key: its path and its profiles.
/// All other lines form the common part, which keeps the path `Cargo.toml`.
fn split_manifest(text: &str, members: &BTreeSet<&str>) -> BTreeMap<String, String> {
    let mut parts = BTreeMap::<String, String>::new();
    let mut table = "";
    for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        if line.starts_with('[') {
            table = line;
        }
        let key = line.split([' ', '.']).next().unwrap_or_default();
        // An inline table that spans lines stays in the common part, which reaches every test.
        let has_balanced_braces = line.matches('{').count() == line.matches('}').count();
        let path = if members.contains(key) && has_balanced_braces {
            format!("{MANIFEST}#{key}")
        } else {
            MANIFEST.to_owned()
        };
        parts.entry(path).or_default().push_str(&format!("{table} {line}\n"));
    }
    parts
}
