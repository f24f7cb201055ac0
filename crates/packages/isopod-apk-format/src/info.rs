//! The metadata of a package, whichever format it comes from.

use std::fmt;

use isopod_base::hex;
use isopod_tar::Entry;

use crate::{Checksum, Dependency, Error, Text, version};

/// The metadata that an index has of a package. Lists are separated by spaces.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PackageInfo {
    /// The name.
    pub name: Text,
    /// The version.
    pub version: Text,
    /// The checksum of the signed metadata, which identifies the package.
    pub id: Checksum,
    /// A description in one line.
    pub description: Text,
    /// The architecture, or `noarch`.
    pub arch: Text,
    /// The licence, usually an SPDX expression.
    pub license: Text,
    /// The name of the source package.
    pub origin: Text,
    /// The maintainer.
    pub maintainer: Text,
    /// The home page.
    pub url: Text,
    /// The commit of the recipe.
    pub commit: Text,
    /// The build time in seconds since 1970.
    pub build_time: u64,
    /// Bytes on disk. Zero marks a package that consists of its metadata.
    pub installed_size: u64,
    /// Bytes of the package file.
    pub file_size: u64,
    /// The rank among the providers of an unversioned name; zero is never chosen automatically.
    pub provider_priority: u64,
    /// Dependencies and conflicts.
    pub depends: Text,
    /// Further names.
    pub provides: Text,
    /// Packages whose files this one may overwrite.
    pub replaces: Text,
    /// Conditions under which the package is installed automatically.
    pub install_if: Text,
    /// Recommended packages, which apk only displays.
    pub recommends: Text,
    /// The database layer: 0 for the root, 1 for OpenWrt's volumes.
    pub layer: u64,
    /// The vendor's tags.
    pub tags: Text,
}

impl PackageInfo {
    /// Returns whether a dependency has a repository tag, which only the world may use.
    #[must_use]
    pub fn has_broken_dependencies(&self) -> bool {
        [&self.depends, &self.provides, &self.install_if].iter().any(|list| list.contains('@'))
    }

    /// Returns whether a dependency has an invalid version, which is compared as far as it is valid.
    #[must_use]
    pub fn has_invalid_versions(&self) -> bool {
        [&self.depends, &self.provides, &self.install_if].iter().any(|list| {
            list.contains(['=', '<', '>', '~'])
                && Dependency::list(list).any(|entry| !entry.is_valid())
        })
    }

    /// Checks the fields that become file names or lines of the database.
    pub fn check(&self) -> Result<(), Error> {
        let is_word = |text: &str| !text.contains(|c: char| c == '/' || c <= ' ');
        if self.name.is_empty() || !is_word(&self.name) {
            return Err(Error::invalid(format!("invalid package name {:?}", self.name)));
        }
        if self.version.is_empty() || !is_word(&self.version) || !is_word(&self.arch) {
            return Err(Error::invalid(format!("{}: invalid version or architecture", self.name)));
        }
        Ok(())
    }

    /// Returns the names that the package provides with their versions, its own first.
    pub fn provided(&self) -> impl Iterator<Item = (&str, &str)> {
        let others = Dependency::list(&self.provides).map(|entry| (entry.name, entry.version));
        std::iter::once((&*self.name, &*self.version)).chain(others)
    }

    /// Returns whether the package matches a dependency, by its name or a provided one.
    #[must_use]
    pub fn satisfies(&self, dependency: &Dependency<'_>) -> bool {
        self.provided()
            .any(|(name, version)| name == dependency.name && dependency.matches(version, &self.id))
    }

    /// Orders packages for display: by name without regard to case, then by version.
    #[must_use]
    pub fn display_order(&self, other: &Self) -> std::cmp::Ordering {
        name_order(&self.name, &other.name)
            .then_with(|| version::compare(&self.version, &other.version))
    }

    /// Expands `${name}`, `${version}`, `${arch}` and `${hash}`, each with an optional `:LENGTH`.
    pub fn expand(&self, template: &str) -> Result<String, String> {
        crate::repositories::substitute(template, &|variable| {
            let (variable, length) = match variable.split_once(':') {
                Some((variable, length)) => (variable, length.parse().ok()?),
                None => (variable, usize::MAX),
            };
            let value = match variable {
                "name" => self.name.to_string(),
                "version" => self.version.to_string(),
                "arch" => self.arch.to_string(),
                "hash" => hex::encode(self.id.bytes()),
                _ => return None,
            };
            Some(value.chars().take(length).collect())
        })
    }
}

/// `name-version`.
impl fmt::Display for PackageInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.name, self.version)
    }
}

/// Orders names for display: without regard to case first.
#[must_use]
pub fn name_order(a: &str, b: &str) -> std::cmp::Ordering {
    let lower = |byte: u8| byte.to_ascii_lowercase();
    a.bytes().map(lower).cmp(b.bytes().map(lower)).then_with(|| a.cmp(b))
}

/// The occasion on which a script runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[allow(missing_docs, reason = "the names are those of apk-package(5)")]
pub enum Script {
    PreInstall,
    PostInstall,
    PreDeinstall,
    PostDeinstall,
    PreUpgrade,
    PostUpgrade,
    Trigger,
}

impl Script {
    /// All scripts, in the order of the v3 format's slots.
    pub const ALL: [Self; 7] = [
        Self::Trigger,
        Self::PreInstall,
        Self::PostInstall,
        Self::PreDeinstall,
        Self::PostDeinstall,
        Self::PreUpgrade,
        Self::PostUpgrade,
    ];

    /// Returns the name, such as `pre-install`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::PreInstall => "pre-install",
            Self::PostInstall => "post-install",
            Self::PreDeinstall => "pre-deinstall",
            Self::PostDeinstall => "post-deinstall",
            Self::PreUpgrade => "pre-upgrade",
            Self::PostUpgrade => "post-upgrade",
            Self::Trigger => "trigger",
        }
    }

    /// Returns the script of this name.
    #[must_use]
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|script| script.name() == name)
    }
}

/// The metadata in a package file, apart from its list of files.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Control {
    /// The part that indexes have too.
    pub info: PackageInfo,
    /// The scripts.
    pub scripts: std::collections::BTreeMap<Script, Vec<u8>>,
    /// Globs of the directories whose changes run the trigger script.
    pub triggers: Vec<String>,
    /// The rank among packages that replace each other's files.
    pub replaces_priority: u64,
    /// Whether the checksums of files are SHA-256, as in v3, rather than SHA-1.
    pub sha256: bool,
}

/// A file or directory of a package.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PackageFile {
    /// The attributes. The path is relative and has no `.`, `..` or empty component.
    pub entry: Entry,
    /// The checksum of the data, or of the target of a symbolic link.
    pub checksum: Checksum,
}

/// A repository's index.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Index {
    /// The description.
    pub description: String,
    /// The template of a package's URL (v3 only), or empty.
    pub name_template: String,
    /// The packages.
    pub packages: Vec<PackageInfo>,
    /// Whether a record has a required field that this version does not know.
    pub has_unknown_fields: bool,
}

/// Returns the name that Alpine has for this machine's architecture.
#[must_use]
pub fn host_arch() -> &'static str {
    match std::env::consts::ARCH {
        "arm" => "armv7",
        "powerpc64" => "ppc64le",
        other => other,
    }
}
