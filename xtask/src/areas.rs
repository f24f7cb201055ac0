//! Rules between areas, and for the features of third-party crates.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context, Result};

use crate::graph::{Graph, Package};

/// Areas that every other area may use.
const COMMON: [&str; 2] = ["foundation", "shared"];

/// The crates that the small client may link, beside those of the foundation.
const PORTABLE: [&str; 10] = [
    "isopod-app",
    "isopod-app-api",
    "isopod-app-checkout",
    "isopod-app-client",
    "isopod-app-commands",
    "isopod-app-init",
    "isopod-command",
    "isopod-compose",
    "isopod-compose-files",
    "isopod-dockerfile",
];

/// The areas that lie above others, and may use any crate of those.
const ABOVE: [(&str, &[&str]); 2] = [
    ("apps", &["cluster", "engine", "images"]),
    ("commands", &["apps", "cluster", "engine", "images", "store"]),
];

/// The single crates that an area may use in addition to [`COMMON`] and [`ABOVE`]. `isopod` and the
/// test tools may use any crate.
const SERVICES: &[(&str, &[&str])] = &[
    (
        "engine",
        &[
            "isopod-app",
            "isopod-cgroups",
            "isopod-images",
            "isopod-log-archive",
            "isopod-registry",
            "isopod-runtime",
            "isopod-seccomp",
            "isopod-supervisor",
            "isopod-transfer",
        ],
    ),
    ("apps", &["isopod-backup", "isopod-etcd-client", "isopod-restic"]),
    // A server asks systemd whether the whole machine is shutting down.
    ("commands", &["isopod-cgroups"]),
    // The base image has one binary for its shell and its package manager.
    ("toolbox", &["isopod-apk-cli"]),
    // Confined workers run under a seccomp filter.
    ("shared", &["isopod-seccomp"]),
    (
        "operations",
        &[
            "isopod-app-api",
            "isopod-app-client",
            "isopod-app-cluster",
            "isopod-app-service",
            "isopod-app-source",
            "isopod-cgroups",
            "isopod-client",
            "isopod-docker-types",
            "isopod-engine",
            "isopod-images",
            "isopod-kube-client",
            "isopod-kube-workload",
            "isopod-network",
            "isopod-pods",
            "isopod-runtime",
            "isopod-trash",
        ],
    ),
    (
        "dashboard",
        &[
            "isopod-app-api",
            "isopod-app-checkout",
            "isopod-app-client",
            "isopod-app-init",
            "isopod-client",
            "isopod-compose-executor",
            "isopod-compose-files",
            "isopod-kube-client",
        ],
    ),
    ("infra", &["isopod-client", "isopod-etcd-client", "isopod-kube-client"]),
    (
        "cluster",
        &[
            "isopod-app",
            "isopod-app-api",
            "isopod-cgroups",
            "isopod-cli-extension",
            "isopod-client",
            "isopod-compose",
            "isopod-compose-executor",
            "isopod-compose-files",
            "isopod-docker-types",
            "isopod-etcd-client",
            "isopod-images",
            "isopod-log-archive",
            "isopod-mvcc",
            "isopod-registry",
            "isopod-store",
            "isopod-store-peers",
            "isopod-timeline",
            "isopod-trash",
        ],
    ),
    (
        "offers",
        &[
            "isopod-client",
            "isopod-kube-client",
            "isopod-kube-planner",
            "isopod-kube-schema",
            "isopod-kube-types",
        ],
    ),
    (
        "os",
        &[
            "isopod-etcd-client",
            "isopod-images",
            "isopod-registry",
            "isopod-runtime",
            // The SSH server checks passwords with the toolbox's crypt(3).
            "isobox-accounts",
        ],
    ),
    // Build contexts are filtered by .dockerignore; `isopod registry` starts the engine.
    ("images", &["isopod-client", "isopod-dockerfile"]),
];

/// Checks that each area depends only on the common areas and on its listed services.
pub(crate) fn check_dependencies(graph: &Graph) -> Vec<String> {
    let mut findings = Vec::new();
    for (name, package) in graph.packages().filter(|(_, package)| !package.is_top_level()) {
        let area = package.folder();
        for need in &package.needs {
            let Some((_, other)) = graph.packages().find(|(name, _)| name == need) else {
                continue;
            };
            if !may_use(area, other.folder(), need) {
                findings.push(format!(
                    "{name} ({area}/) must not depend on {need} ({}/): see xtask/src/areas.rs",
                    other.folder()
                ));
            }
        }
    }
    findings
}

/// Checks that the small client links nothing of the runtime, the engine or the cluster.
pub(crate) fn check_small_client(graph: &Graph) -> Vec<String> {
    let mut linked = BTreeSet::new();
    let mut pending = vec!["isopod-remote"];
    while let Some(name) = pending.pop() {
        let needs = graph.needs_of(name).iter().map(String::as_str);
        pending.extend(needs.filter(|need| linked.insert(*need)));
    }

    let is_refused = |(name, package): &(&str, &Package)| {
        linked.contains(name) && package.folder() != "foundation" && !PORTABLE.contains(name)
    };
    let refused = graph.packages().filter(is_refused);
    refused
        .map(|(name, _)| format!("isopod-remote must not link {name}: see xtask/src/areas.rs"))
        .collect()
}

fn may_use(area: &str, other_area: &str, name: &str) -> bool {
    // The foundation lies below every other area, including `shared`.
    if area == "foundation" {
        return other_area == area;
    }
    let listed = SERVICES.iter().any(|(user, services)| *user == area && services.contains(&name));
    other_area == area || COMMON.contains(&other_area) || listed || is_above(area, other_area)
}

/// Reports whether an area lies above another.
pub(crate) fn is_above(area: &str, other_area: &str) -> bool {
    ABOVE.iter().any(|(upper, lower)| *upper == area && lower.contains(&other_area))
}

/// Checks that every build of tests enables the same features: see `isopod-features`.
///
/// Each crate must depend on `isopod-features` and inherit its third-party dependencies from the
/// workspace without adding features. `isopod-features` must name all of those dependencies.
pub(crate) fn check_features(graph: &Graph) -> Result<Vec<String>> {
    let read = |directory: &Path| {
        let path = directory.join("Cargo.toml");
        std::fs::read_to_string(&path).with_context(|| format!("read {}", path.display()))
    };
    let (_, unifier) = (graph.packages().find(|(name, _)| *name == "isopod-features"))
        .context("isopod-features is missing")?;
    let mut findings = Vec::new();
    for (name, package) in graph.packages().filter(|(name, _)| *name != "isopod-features") {
        let manifest = read(&package.directory)?;
        if !manifest.contains("\nisopod-features.workspace = true\n") {
            findings.push(format!("{name}: add isopod-features to [dev-dependencies]"));
        }
        for foreign in &package.all_foreign {
            let inherits = |line: &str| {
                line == format!("{foreign}.workspace = true")
                    || line == format!("{foreign} = {{ workspace = true, optional = true }}")
            };
            let declares = |line: &&str| line.split([' ', '.']).next() == Some(foreign);
            if !manifest.lines().filter(declares).all(inherits) {
                findings.push(format!("{name}: declare {foreign} only in the root Cargo.toml"));
            }
            if !unifier.all_foreign.contains(foreign) {
                findings.push(format!("{name}: add {foreign} to isopod-features too"));
            }
        }
    }
    Ok(findings)
}

#[cfg(test)]
mod tests {
    use super::may_use;

    #[test]
    fn an_area_uses_common_crates_and_its_listed_services() {
        assert!(may_use("store", "shared", "isopod-command"));
        assert!(may_use("engine", "runtime", "isopod-runtime"));
        assert!(!may_use("engine", "runtime", "isopod-runtime-cli"));
        assert!(!may_use("store", "engine", "isopod-client"));
        assert!(!may_use("foundation", "shared", "isopod-command"));
    }

    #[test]
    fn the_engine_and_the_cluster_know_only_the_vocabulary_of_applications() {
        for area in ["engine", "cluster"] {
            assert!(may_use("apps", area, "any"));
            assert!(may_use(area, "apps", "isopod-app"));
            for name in ["isopod-app-service", "isopod-app-cluster", "isopod-transaction"] {
                assert!(!may_use(area, "apps", name), "{area} may use {name}");
            }
        }
    }
}
