//! `.terraform.lock.hcl`: the selected version of each provider, and its checksums.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;

use isopod_infra_config::Version;
use isopod_infra_language::{Constants, Diagnostic, Result, Source, evaluate, parse_file};
use isopod_infra_model::ProviderSource;
use isopod_infra_values::Value;

/// The name of the lock file.
pub const LOCK_FILE: &str = ".terraform.lock.hcl";

/// The contents of the lock file.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct LockFile {
    /// The entries.
    pub providers: BTreeMap<ProviderSource, Locked>,
}

/// The selection of one provider.
#[derive(Clone, Debug, PartialEq)]
pub struct Locked {
    /// The host as the file spells it. The two public registries serve different builds.
    pub host: String,
    /// The version.
    pub version: Version,
    /// The constraints that it was chosen under.
    pub constraints: String,
    /// `h1:` checksums of unpacked packages and `zh:` checksums of archives.
    pub hashes: BTreeSet<String>,
}

impl Locked {
    pub(crate) fn new(source: &ProviderSource, version: &Version) -> Self {
        Self {
            host: source.parts()[0].into(),
            version: version.clone(),
            constraints: String::new(),
            hashes: BTreeSet::new(),
        }
    }
}

impl LockFile {
    /// Returns the entry of a provider, or else that of its counterpart in the other public registry.
    pub fn entry(&self, source: &ProviderSource) -> Option<&Locked> {
        self.providers.get(source).or_else(|| self.providers.get(&crate::counterpart(source)?))
    }

    /// Adds a provider's entry under the host that the entry names.
    pub fn insert(&mut self, entry: Locked, source: &ProviderSource) {
        let other = crate::counterpart(source).filter(|other| other.parts()[0] == entry.host);
        self.providers.insert(other.unwrap_or_else(|| source.clone()), entry);
    }

    /// Reads the lock file of the current directory, which need not exist.
    pub fn read() -> Result<Self> {
        let text = match isopod_base::text::read(LOCK_FILE) {
            Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
            other => other.map_err(|error| {
                Diagnostic::error("Failed to read the dependency lock file", error.to_string())
            })?,
        };
        let mut providers = BTreeMap::new();
        for block in parse_file(&Source::new(LOCK_FILE, text))?
            .with_blocks(&[("provider", 1)])?
            .take_blocks("provider")
        {
            let value = |name| {
                block.body.get(name).map_or(Ok(Value::NULL), |expr| evaluate(expr, &Constants))
            };
            let (source, version) = ProviderSource::parse(&block.labels[0])
                .zip(value("version")?.as_str().and_then(Version::parse))
                .ok_or_else(|| {
                    block.span.error(
                        "Invalid provider lock",
                        "A provider block needs a source address and a version.",
                    )
                })?;
            let hashes = value("hashes")?
                .children()
                .filter_map(|hash| hash.as_str().map(Into::into))
                .collect();
            let locked = Locked {
                host: block.labels[0].split('/').next().unwrap_or_default().into(),
                version,
                constraints: value("constraints")?.as_str().unwrap_or_default().into(),
                hashes,
            };
            providers.entry(source).or_insert(locked);
        }
        Ok(Self { providers })
    }

    /// Writes the lock file of the current directory.
    pub fn write(&self) -> Result<()> {
        let mut text = String::from(
            "# This file is maintained automatically by \"tofu init\".\n# Manual edits may be \
             lost in future updates.\n",
        );
        for (source, Locked { host, version, constraints, hashes }) in &self.providers {
            let [_, namespace, name] = source.parts();
            text += &format!("\nprovider \"{host}/{namespace}/{name}\" {{\n");
            text += &if constraints.is_empty() {
                format!("  version = \"{version}\"\n")
            } else {
                format!("  version     = \"{version}\"\n  constraints = \"{constraints}\"\n")
            };
            text += &format!(
                "  hashes = [\n{}  ]\n}}\n",
                hashes
                    .iter()
                    .map(|hash| format!("    {},\n", isopod_infra_values::quote(hash)))
                    .collect::<String>()
            );
        }
        isopod_base::files::replace(
            &std::path::Path::new(".").join(LOCK_FILE),
            text.as_bytes(),
            0o644,
        )
        .map_err(|error| {
            Diagnostic::error(
                "Failed to write the dependency lock file",
                isopod_base::chain(&error).to_string(),
            )
        })
    }
}
