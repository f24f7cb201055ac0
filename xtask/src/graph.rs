//! The workspace's crates, their layers, and their dependencies.
//!
//! Each crate states its layer under `[package.metadata.isopod]`:
//! 4 binary and test tools, 3 front ends, 2 services, 1 pure cores, 0 vocabulary.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};
use serde_json::Value;

use crate::sources::RustFile;

/// The layers that must not depend on an async runtime: vocabulary and pure cores.
const PURE_LAYERS: [u64; 2] = [0, 1];
/// The layers whose crates must not depend on each other: pure cores and front ends.
const INDEPENDENT_LAYERS: [u64; 2] = [1, 3];

/// A crate of the workspace.
pub(crate) struct Package {
    layer: u64,
    pub(crate) directory: PathBuf,
    /// Crates of the workspace that it needs to be built, without those for its tests.
    pub(crate) needs: Vec<String>,
    /// Crates of the workspace that only its tests and examples need.
    pub(crate) test_needs: Vec<String>,
    /// Its direct third-party dependencies, without those for its tests.
    foreign: Vec<String>,
    /// Its direct third-party dependencies, including those for its tests.
    pub(crate) all_foreign: Vec<String>,
    features: Vec<String>,
    /// Whether cargo builds the library's unit tests; `None` without a library.
    tests_library: Option<bool>,
}

impl Package {
    /// Returns the folder of `crates/` that holds the crate, directly or in a group. For a crate
    /// outside the areas, such as `isopod`, it returns the name of the parent folder.
    pub(crate) fn folder(&self) -> &str {
        let is_area = |path: &&Path| path.parent().is_some_and(|parent| parent.ends_with("crates"));
        let area = self.directory.ancestors().skip(1).take(2).find(is_area);
        let folder = area.or(self.directory.parent()).and_then(Path::file_name);
        folder.and_then(|name| name.to_str()).unwrap_or_default()
    }

    /// Returns the area whose tests exercise the crate. A crate in `commands/` counts for the area
    /// that its commands control.
    pub(crate) fn tested_area(&self) -> &str {
        match self.folder() {
            "commands" if self.directory.ends_with("isopod-kube-cli") => "cluster",
            "commands" if self.directory.ends_with("isopod-remote") => "apps",
            "commands" => "engine",
            folder => folder,
        }
    }

    /// Whether it is `isopod`, `xtask` or a test tool, which belong to no area of the product.
    pub(crate) fn is_top_level(&self) -> bool {
        self.directory.ends_with("xtask") || ["crates", "testkit"].contains(&self.folder())
    }
}

/// Every crate of the workspace by name, and the folder of its builds.
pub(crate) struct Graph {
    packages: BTreeMap<String, Package>,
    target_directory: PathBuf,
}

impl Graph {
    /// Reads the graph from `cargo metadata`.
    pub(crate) fn load(root: &Path) -> Result<Self> {
        let output = Command::new(env!("CARGO"))
            .args(["metadata", "--format-version=1", "--no-deps", "--offline"])
            .current_dir(root)
            .output()
            .context("run cargo metadata")?;
        if !output.status.success() {
            bail!("cargo metadata: {}", String::from_utf8_lossy(&output.stderr).trim());
        }
        let metadata: Value =
            serde_json::from_slice(&output.stdout).context("read cargo metadata")?;
        let packages = metadata["packages"].as_array().context("cargo metadata has no packages")?;
        let names: Vec<&str> = packages.iter().filter_map(|p| p["name"].as_str()).collect();
        let parsed = packages.iter().map(|package| parse(package, &names));
        let target = metadata["target_directory"].as_str().context("no target directory")?;
        Ok(Self { packages: parsed.collect::<Result<_>>()?, target_directory: target.into() })
    }

    pub(crate) fn packages(&self) -> impl Iterator<Item = (&str, &Package)> {
        self.packages.iter().map(|(name, package)| (name.as_str(), package))
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.packages.contains_key(name)
    }

    /// Returns the crates of the workspace that a crate needs to be built.
    pub(crate) fn needs_of(&self, name: &str) -> &[String] {
        self.packages.get(name).map_or(&[], |package| &package.needs)
    }

    pub(crate) fn target_directory(&self) -> &Path {
        &self.target_directory
    }

    /// Whether `isopod` has a cargo feature of this name.
    pub(crate) fn is_feature(&self, name: &str) -> bool {
        self.packages.get("isopod").is_some_and(|isopod| isopod.features.iter().any(|f| f == name))
    }

    /// Returns the crates that `scripts/test AREA` tests. An area's suite in `testkit/` counts as
    /// part of it, `e2e` is the `isopod` crate, and `tools` are the remaining test tools.
    pub(crate) fn packages_of(&self, area: &str) -> Result<Vec<&str>> {
        let mut areas: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for (name, package) in self.packages() {
            let suite = name.strip_prefix("isopod-").and_then(|name| name.strip_suffix("-suite"));
            let area = match suite {
                Some("app") => "apps",
                Some(area) => area,
                None if name == "isopod" => "e2e",
                None if package.is_top_level() => "tools",
                None => package.tested_area(),
            };
            areas.entry(area).or_default().push(name);
        }
        let known = areas.keys().copied().collect::<Vec<_>>().join(", ");
        areas.remove(area).with_context(|| format!("unknown area {area}: choose one of {known}"))
    }

    pub(crate) fn directory_of(&self, name: &str) -> Result<&Path> {
        let package = self.packages.get(name);
        let unknown = || format!("unknown crate {name}: a crate has the name of its folder");
        Ok(&package.with_context(unknown)?.directory)
    }

    /// Checks that no library with `test = false` has unit tests, which would never run. A library
    /// without unit tests sets that to save being compiled twice.
    pub(crate) fn check_unit_tests(&self, root: &Path, files: &[RustFile]) -> Vec<String> {
        let mut findings = Vec::new();
        for (name, package) in &self.packages {
            if package.tests_library != Some(false) {
                continue;
            }
            let sources = package.directory.join("src");
            let own = files.iter().filter(|file| root.join(&file.path).starts_with(&sources));
            findings.extend(own.filter(|file| file.has_tests()).map(|file| {
                let path = file.path.display();
                format!(
                    "{path}: its tests do not run: remove `test = false` from {name}'s Cargo.toml"
                )
            }));
        }
        findings
    }

    pub(crate) fn len(&self) -> usize {
        self.packages.len()
    }

    /// Checks that dependencies point down, or sideways where the layer allows it.
    pub(crate) fn check_layers(&self) -> Vec<String> {
        let mut findings = Vec::new();
        for (name, package) in &self.packages {
            for need in &package.needs {
                let Some(below) = self.packages.get(need) else { continue };
                // Within a layer, a crate may still use one of a lower area, as `apps` uses `engine`.
                let builds_on = crate::areas::is_above(package.folder(), below.folder());
                let is_upward = below.layer > package.layer;
                let is_sideways = package.layer == below.layer && !builds_on;
                if is_upward || (is_sideways && INDEPENDENT_LAYERS.contains(&package.layer)) {
                    findings.push(format!(
                        "{name} (layer {}) must not depend on {need} (layer {})",
                        package.layer, below.layer
                    ));
                }
            }
            let asynchronous = package.foreign.iter().any(|f| f == "tokio" || f == "hyper");
            if PURE_LAYERS.contains(&package.layer) && asynchronous {
                findings.push(format!(
                    "{name} (layer {}) must do without an async runtime",
                    package.layer
                ));
            }
        }
        findings
    }

    /// Checks that each crate has the name of its folder.
    pub(crate) fn check_names(&self) -> Vec<String> {
        let misnamed = self.packages.iter().filter(|(name, p)| !p.directory.ends_with(name));
        misnamed.map(|(name, p)| format!("{name} lives in {}", p.directory.display())).collect()
    }

    /// Compares the graph with the golden file, or rewrites the file if `UPDATE_EXPECT` is set.
    pub(crate) fn check_golden(&self, root: &Path) -> Result<Option<String>> {
        let path = root.join("xtask/golden/dependencies.txt");
        let text = self.render();
        if std::env::var_os("UPDATE_EXPECT").is_some() {
            std::fs::write(&path, text).with_context(|| format!("write {}", path.display()))?;
            return Ok(None);
        }
        let golden = match std::fs::read_to_string(&path) {
            Ok(golden) => golden,
            // The finding below says how to create the file.
            Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
            Err(error) => return Err(error).with_context(|| format!("read {}", path.display())),
        };
        let difference = first_difference(&golden, &text);
        Ok(difference.map(|line| {
            format!("xtask/golden/dependencies.txt differs: {line}; UPDATE_EXPECT=1 cargo xtask tidy rewrites it for review")
        }))
    }

    fn render(&self) -> String {
        let mut text = String::from(
            "# Crates by layer: what each needs of the workspace | and from elsewhere.\n",
        );
        for layer in (0..=4).rev() {
            text.push_str(&format!("\nlayer {layer}\n"));
            for (name, package) in self.packages.iter().filter(|(_, p)| p.layer == layer) {
                let (needs, foreign) = (package.needs.join(" "), package.foreign.join(" "));
                text.push_str(format!("{name}: {needs} | {foreign}").trim_end());
                text.push('\n');
            }
        }
        text
    }
}

/// Reads one package of `cargo metadata`. `names` are the workspace's crates.
fn parse(package: &Value, names: &[&str]) -> Result<(String, Package)> {
    let name = package["name"].as_str().context("a package without a name")?.to_owned();
    let layer = package["metadata"]["isopod"]["layer"]
        .as_u64()
        .filter(|layer| *layer <= 4)
        .with_context(|| format!("{name}: [package.metadata.isopod] layer must be 0 to 4"))?;
    let manifest = package["manifest_path"].as_str().map(Path::new);
    let manifest = manifest.with_context(|| format!("{name} has no manifest path"))?;
    let directory = manifest.parent().unwrap_or(manifest).to_path_buf();

    let dependencies = package["dependencies"].as_array().map(Vec::as_slice).unwrap_or_default();
    let built = dependencies.iter().filter(|d| d["kind"].as_str() != Some("dev"));
    let mut used: Vec<&str> = built.filter_map(|d| d["name"].as_str()).collect();
    used.sort_unstable();
    used.dedup();
    let (needs, foreign) =
        used.into_iter().map(str::to_owned).partition(|n| names.contains(&n.as_str()));

    let for_tests = dependencies.iter().filter(|d| d["kind"].as_str() == Some("dev"));
    let for_tests = for_tests.filter_map(|d| d["name"].as_str());
    let test_needs = for_tests.filter(|name| names.contains(name)).map(str::to_owned).collect();
    let all = dependencies.iter().filter_map(|d| d["name"].as_str());
    let all_foreign = all.filter(|name| !names.contains(name)).map(str::to_owned).collect();

    let features = package["features"].as_object().into_iter().flat_map(|f| f.keys().cloned());
    let features = features.collect();
    let mut targets = package["targets"].as_array().into_iter().flatten();
    let library = targets.find(|target| target["kind"][0] == "lib");
    let tests_library = library.map(|target| target["test"] == true);
    Ok((
        name,
        Package {
            layer,
            directory,
            needs,
            test_needs,
            foreign,
            all_foreign,
            features,
            tests_library,
        },
    ))
}

fn first_difference(golden: &str, text: &str) -> Option<String> {
    let (mut old, mut new) = (golden.lines(), text.lines());
    loop {
        match (old.next(), new.next()) {
            (None, None) => return None,
            (old, new) if old == new => {}
            (old, new) => {
                return Some(format!(
                    "expected {:?}, found {:?}",
                    old.unwrap_or(""),
                    new.unwrap_or("")
                ));
            }
        }
    }
}
