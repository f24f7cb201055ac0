//! The sources of a Kubernetes release, which Go downloads and verifies as modules.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::str::FromStr;

use anyhow::{Context, Result, bail};
use serde_json::Value;

const RELEASE_FILE: &str = "crates/cluster/api/isopod-kube-kinds/src/release.rs";
/// The modules below `k8s.io/` that hold the API's types.
const MODULES: [&str; 4] = ["api", "apimachinery", "apiextensions-apiserver", "kube-aggregator"];

/// A release of Kubernetes 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Release {
    pub(super) minor: u32,
    patch: u32,
}

impl Release {
    /// Returns the release that the checkout implements.
    pub(super) fn implemented(root: &Path) -> Result<Self> {
        let text = std::fs::read_to_string(root.join(RELEASE_FILE))
            .with_context(|| format!("read {RELEASE_FILE}"))?;
        let value = text.lines().find_map(|line| line.strip_prefix("pub const VERSION: &str = \""));
        let version = value.and_then(|value| value.split('+').next());
        version.with_context(|| format!("{RELEASE_FILE} has no constant VERSION"))?.parse()
    }

    /// Returns the directory of the module `k8s.io/NAME` in Go's cache.
    pub(super) fn download(self, name: &str) -> Result<PathBuf> {
        // The libraries of Kubernetes 1.x.y are published as 0.x.y.
        let major = if name == "kubernetes" { "v1" } else { "v0" };
        let module = format!("k8s.io/{name}@{major}.{}.{}", self.minor, self.patch);
        let output = Command::new("go")
            .args(["mod", "download", "-json", &module])
            // Inside a module, Go would edit its go.sum.
            .current_dir("/")
            .output()
            .context("cannot run `go`, which downloads Kubernetes; install Go")?;

        let answer: Value = serde_json::from_slice(&output.stdout).with_context(|| {
            format!("download {module}: {}", String::from_utf8_lossy(&output.stderr).trim())
        })?;
        if let Some(error) = answer["Error"].as_str() {
            bail!("download Kubernetes {self}: {error}");
        }
        let directory = answer["Dir"].as_str().map(PathBuf::from);
        directory.with_context(|| format!("`go mod download` named no directory for {module}"))
    }
}

impl FromStr for Release {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Self> {
        let parse = || {
            let numbers = text.strip_prefix('v').unwrap_or(text).strip_prefix("1.")?;
            let (minor, patch) = numbers.split_once('.')?;
            Some(Self { minor: minor.parse().ok()?, patch: patch.parse().ok()? })
        };
        parse().with_context(|| format!("{text:?} is not a release of Kubernetes, such as 1.37.3"))
    }
}

impl fmt::Display for Release {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "1.{}.{}", self.minor, self.patch)
    }
}

/// The directory of each of [`MODULES`].
pub(super) struct Sources(BTreeMap<&'static str, PathBuf>);

impl Sources {
    pub(super) fn of_release(release: Release) -> Result<Self> {
        let modules = MODULES.into_iter().map(|name| Ok((name, release.download(name)?)));
        modules.collect::<Result<_>>().map(Self)
    }

    pub(super) fn of_checkouts(directory: &Path) -> Self {
        Self(MODULES.map(|name| (name, directory.join(name))).into())
    }

    /// Returns the directory of a package, such as `api/core/v1`. Panics unless the path starts
    /// with one of [`MODULES`].
    pub(super) fn package(&self, path: &str) -> PathBuf {
        let (module, rest) = path.split_once('/').unwrap_or((path, ""));
        self.0[module].join(rest)
    }

    /// Returns the packages of the module `api` whose version is neither alpha nor beta.
    pub(super) fn stable_packages(&self) -> Result<Vec<String>> {
        let is_stable =
            |name: &str| name.strip_prefix('v').is_some_and(|it| it.parse::<u32>().is_ok());
        let api = self.package("api");
        let mut packages = Vec::new();
        for group in subdirectories(&api)? {
            let versions = subdirectories(&api.join(&group))?.into_iter();
            packages
                .extend(versions.filter(|it| is_stable(it)).map(|it| format!("api/{group}/{it}")));
        }
        packages.sort();
        Ok(packages)
    }
}

fn subdirectories(directory: &Path) -> Result<Vec<String>> {
    let context = || format!("read {}", directory.display());
    let mut names = Vec::new();
    for entry in std::fs::read_dir(directory).with_context(context)? {
        let entry = entry.with_context(context)?;
        if std::fs::metadata(entry.path()).with_context(context)?.is_dir() {
            names.push(entry.file_name().to_string_lossy().into_owned());
        }
    }
    Ok(names)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_release_has_three_numbers() {
        assert_eq!("v1.37.3".parse::<Release>().unwrap(), Release { minor: 37, patch: 3 });
        for text in ["", "1.37", "0.37.3", "1.37.3-rc.1", "latest"] {
            assert!(text.parse::<Release>().is_err(), "{text}");
        }
        Release::implemented(&crate::root()).unwrap();
    }
}
