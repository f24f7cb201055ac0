//! The CLI configuration: installation methods, the plugin cache, and credentials.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use isopod_infra_language::{Diagnostic, Result};
use isopod_infra_model::ProviderSource;

use crate::InstallError;
use crate::credentials::{Credentials, Helper};
use crate::hcl1::{self, Node};

const DEFAULT_REGISTRY_RETRIES: u32 = 1;
const DEFAULT_DOWNLOAD_RETRIES: u32 = 2;

/// The settings of `~/.tofurc` or `~/.terraformrc`, and of the `*.tfrc` files in `~/.terraform.d`.
#[derive(Default)]
pub struct CliConfig {
    pub(crate) methods: Vec<Method>,
    pub(crate) plugin_cache: Option<PathBuf>,
    /// A cached package may be used although the lock file has no checksum for it.
    pub(crate) cache_may_break_lock_file: bool,
    /// Directories that stand in for providers, without versions or checksums.
    pub dev_overrides: BTreeMap<ProviderSource, PathBuf>,
    pub(crate) credentials: Credentials,
    /// The URL of each service by host, which replaces discovery.
    pub(crate) hosts: BTreeMap<String, BTreeMap<String, String>>,
    pub(crate) request_timeout: Option<Duration>,
    registry_retries: Option<u32>,
    download_retries: Option<u32>,
}

pub(crate) struct Method {
    pub origin: Origin,
    include: Vec<String>,
    exclude: Vec<String>,
}

pub(crate) enum Origin {
    Directory(PathBuf),
    NetworkMirror {
        url: String,
        /// Whether the lock file gets the checksums that the mirror lists for other platforms.
        trusts_all_hashes: bool,
    },
    Registry,
}

impl Method {
    fn new(origin: Origin) -> Self {
        Self { origin, include: Vec::new(), exclude: Vec::new() }
    }

    pub(crate) fn serves(&self, source: &ProviderSource) -> bool {
        let matches = |pattern: &String| {
            let mut pattern = pattern.to_lowercase();
            // A mirror that was made for Terraform also serves addresses that name no host.
            if source.parts()[0] == ProviderSource::DEFAULT_HOST {
                pattern =
                    pattern.replace(ProviderSource::ALTERNATE_HOST, ProviderSource::DEFAULT_HOST);
            }
            let parts = pattern.rsplit('/').chain([ProviderSource::DEFAULT_HOST]);
            source
                .parts()
                .iter()
                .rev()
                .zip(parts)
                .all(|(part, wanted)| wanted == "*" || wanted == *part)
        };
        (self.include.is_empty() || self.include.iter().any(matches))
            && !self.exclude.iter().any(matches)
    }
}

/// Returns an environment variable that is set and not empty.
pub(crate) fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

pub(crate) fn home() -> PathBuf {
    variable("HOME").unwrap_or_default().into()
}

/// Returns the directory of further configuration files, stored tokens and credentials helpers.
pub(crate) fn config_directory() -> PathBuf {
    let traditional = home().join(".terraform.d");
    match variable("XDG_CONFIG_HOME") {
        Some(base) if !traditional.exists() => Path::new(&base).join("opentofu"),
        _ => traditional,
    }
}

/// Lists the configuration files that exist, the strongest first.
fn config_files() -> Vec<PathBuf> {
    let directory = config_directory();
    let mut files = Vec::new();
    if let Some(path) = variable("TF_CLI_CONFIG_FILE").or_else(|| variable("TERRAFORM_CONFIG")) {
        // OpenTofu reads its configuration before it acts on `-chdir`.
        let path = isopod_infra_config::starting_directory().unwrap_or_default().join(path);
        files.extend([path, directory.join(crate::credentials::STORE_FILE)]);
    } else {
        let base =
            variable("XDG_CONFIG_HOME").map_or_else(|| home().join(".config"), PathBuf::from);
        let candidates =
            [home().join(".tofurc"), home().join(".terraformrc"), base.join("opentofu/tofurc")];
        let main = candidates.into_iter().find(|path| path.exists());

        files.extend(
            std::fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path()),
        );
        files.retain(|path| path.to_string_lossy().trim_end_matches(".json").ends_with(".tfrc"));
        files.sort();
        files.splice(..0, main);
    }
    files.retain(|path| path.exists());
    files
}

/// Replaces `$NAME` and `${NAME}` by environment variables, as Go's `os.ExpandEnv` does.
fn expand_variables(text: &str) -> String {
    let mut pieces = text.split('$');
    let mut expanded = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let end =
            piece.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(piece.len());
        let braced = piece.strip_prefix('{').and_then(|rest| rest.split_once('}'));
        let (name, rest) = braced.unwrap_or_else(|| piece.split_at(end));
        expanded += &if name.is_empty() { "$".into() } else { variable(name).unwrap_or_default() };
        expanded += rest;
    }
    expanded
}

fn count(block: &Node, key: &str) -> Result<Option<u32>, InstallError> {
    let parsed = block.text(key).map(str::parse).transpose();
    parsed.map_err(|_| InstallError::NotNumber(key.to_string()))
}

impl CliConfig {
    /// Reads the file that `TF_CLI_CONFIG_FILE` names, or those in the home directory.
    pub fn load() -> Result<Self> {
        let mut config = Self::default();
        for path in config_files() {
            config.read_file(&path).map_err(|why| {
                Diagnostic::error(
                    "Unable to read CLI configuration file",
                    format!("{}: {why}.", path.display()),
                )
            })?;
        }

        let number = |name| variable(name).and_then(|text| text.parse::<u32>().ok());
        let timeout = number("TF_REGISTRY_CLIENT_TIMEOUT").filter(|seconds| *seconds > 0);
        config.request_timeout =
            timeout.map(|seconds| Duration::from_secs(seconds.into())).or(config.request_timeout);
        config.registry_retries = number("TF_REGISTRY_DISCOVERY_RETRY").or(config.registry_retries);
        config.download_retries = config.download_retries.or(number("TF_PROVIDER_DOWNLOAD_RETRY"));
        config.plugin_cache =
            variable("TF_PLUGIN_CACHE_DIR").map(PathBuf::from).or(config.plugin_cache);
        config.cache_may_break_lock_file |=
            variable("TF_PLUGIN_CACHE_MAY_BREAK_DEPENDENCY_LOCK_FILE")
                .is_some_and(|value| value != "0");

        if config.methods.is_empty() {
            let data_home = variable("XDG_DATA_HOME")
                .map_or_else(|| home().join(".local/share"), PathBuf::from);
            let implied = [
                "terraform.d/plugins".into(),
                home().join(".terraform.d/plugins"),
                data_home.join("opentofu/plugins"),
                data_home.join("terraform/plugins"),
                "/usr/local/share/terraform/plugins".into(),
                "/usr/share/terraform/plugins".into(),
            ];
            config.methods.extend(implied.map(Origin::Directory).map(Method::new));
            config.methods.push(Method::new(Origin::Registry));
        }
        Ok(config)
    }

    /// Makes these directories the only sources of providers.
    pub fn use_only(&mut self, directories: &[String]) {
        self.methods =
            directories.iter().map(|path| Method::new(Origin::Directory(path.into()))).collect();
    }

    /// Makes a network mirror, or else each provider's own registry, the only source of providers.
    pub fn use_only_network(&mut self, mirror: Option<&str>) {
        let origin = mirror.map_or(Origin::Registry, |url| Origin::NetworkMirror {
            url: url.trim_end_matches('/').into(),
            trusts_all_hashes: false,
        });
        self.methods = vec![Method::new(origin)];
    }

    /// Returns the directory that stands in for a provider of either public registry.
    pub fn dev_override(&self, source: &ProviderSource) -> Option<&PathBuf> {
        self.dev_overrides
            .get(source)
            .or_else(|| self.dev_overrides.get(&crate::counterpart(source)?))
    }

    pub(crate) fn registry_retries(&self) -> u32 {
        self.registry_retries.unwrap_or(DEFAULT_REGISTRY_RETRIES)
    }

    pub(crate) fn download_retries(&self) -> u32 {
        self.download_retries.unwrap_or(DEFAULT_DOWNLOAD_RETRIES)
    }

    /// Adds the settings of a file to those of the stronger files before it.
    fn read_file(&mut self, path: &Path) -> Result<(), InstallError> {
        let file = hcl1::parse(&isopod_base::text::read(path)?)?;
        if let Some(directory) = file.text("plugin_cache_dir").filter(|path| !path.is_empty()) {
            self.plugin_cache.get_or_insert_with(|| expand_variables(directory).into());
        }
        self.cache_may_break_lock_file |=
            file.text("plugin_cache_may_break_dependency_lock_file") == Some("true");

        // As in OpenTofu, other keys are skipped: one file serves several tools and versions.
        for (key, node) in file.entries() {
            match key {
                "provider_installation" => self.read_installation(node)?,
                "registry_protocols" => {
                    let timeout = count(node, "request_timeout_seconds")?;
                    self.request_timeout = self
                        .request_timeout
                        .or(timeout.map(|seconds| Duration::from_secs(seconds.into())));
                    self.registry_retries = self.registry_retries.or(count(node, "retry_count")?);
                }
                _ => node
                    .entries()
                    .into_iter()
                    .for_each(|(label, block)| self.read_labelled(key, label, block)),
            }
        }
        Ok(())
    }

    fn read_labelled(&mut self, kind: &str, label: &str, block: &Node) {
        match (kind, block.text("token")) {
            ("credentials", Some(token)) => {
                self.credentials.tokens.entry(label.to_lowercase()).or_insert_with(|| token.into());
            }
            ("credentials_helper", _) => {
                self.credentials
                    .helper
                    .get_or_insert_with(|| Helper::new(label, block.texts("args")));
            }
            ("host", _) => {
                let services = block.get("services").map(Node::entries).unwrap_or_default();
                let urls = services
                    .into_iter()
                    .filter_map(|(name, url)| Some((name.into(), url.as_text()?.into())));
                self.hosts.entry(label.to_lowercase()).or_insert_with(|| urls.collect());
            }
            _ => {}
        }
    }

    fn read_installation(&mut self, installation: &Node) -> Result<(), InstallError> {
        for (kind, node) in installation.entries() {
            if kind == "dev_overrides" {
                for (address, directory) in node.entries() {
                    let (source, directory) = ProviderSource::parse(address)
                        .zip(directory.as_text())
                        .ok_or_else(|| InstallError::InvalidOverride(address.to_string()))?;
                    self.dev_overrides.insert(source, expand_variables(directory).into());
                }
                continue;
            }

            for block in node.blocks() {
                let origin = match (kind, block.text("path"), block.text("url")) {
                    ("direct", ..) => Origin::Registry,
                    ("filesystem_mirror", Some(path), _) => {
                        Origin::Directory(expand_variables(path).into())
                    }
                    ("network_mirror", _, Some(url)) => Origin::NetworkMirror {
                        url: url.trim_end_matches('/').into(),
                        trusts_all_hashes: block.text("trust_all_hashes") == Some("true"),
                    },
                    _ => {
                        return Err(InstallError::UnsupportedMethod(kind.to_string()));
                    }
                };
                self.download_retries =
                    self.download_retries.max(count(block, "download_retry_count")?);
                self.methods.push(Method {
                    origin,
                    include: block.texts("include"),
                    exclude: block.texts("exclude"),
                });
            }
        }
        Ok(())
    }
}
