//! The CLI configuration file: installation methods, the plugin cache, and credentials.

use std::collections::BTreeMap;
use std::env::var;
use std::path::PathBuf;

use isopod_infra_language::{
    Block, Body, Constants, Diagnostic, Result, Source, evaluate, parse_file,
};
use isopod_infra_model::ProviderSource;
use isopod_infra_values::Value;

/// The settings of `~/.tofurc` or `~/.terraformrc`.
#[derive(Default)]
pub struct CliConfig {
    pub(crate) methods: Vec<Method>,
    pub(crate) plugin_cache: Option<PathBuf>,
    /// Directories that stand in for providers, without versions or checksums.
    pub dev_overrides: BTreeMap<ProviderSource, PathBuf>,
    tokens: BTreeMap<String, String>,
    /// Service URLs by host, which replace discovery.
    pub(crate) hosts: BTreeMap<String, Value>,
}

pub(crate) struct Method {
    pub origin: Origin,
    include: Vec<String>,
    exclude: Vec<String>,
}

pub(crate) enum Origin {
    Directory(PathBuf),
    NetworkMirror(String),
    Registry,
}

impl Method {
    fn new(origin: Origin) -> Self {
        Self { origin, include: Vec::new(), exclude: Vec::new() }
    }

    pub(crate) fn serves(&self, source: &ProviderSource) -> bool {
        let matches = |pattern: &String| {
            let pattern = pattern
                .to_lowercase()
                .replace(ProviderSource::ALTERNATE_HOST, ProviderSource::DEFAULT_HOST);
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

fn value(body: &Body, name: &str) -> Result<Value> {
    body.get(name).map_or(Ok(Value::NULL), |expr| evaluate(expr, &Constants))
}

impl CliConfig {
    /// Reads the file that `TF_CLI_CONFIG_FILE` names, or the one in the home directory.
    pub fn load() -> Result<Self> {
        let home = var("HOME").unwrap_or_default();
        let defaults = [
            format!("{home}/.tofurc"),
            format!("{home}/.terraformrc"),
            format!(
                "{}/opentofu/tofurc",
                var("XDG_CONFIG_HOME").unwrap_or(format!("{home}/.config"))
            ),
        ];
        let mut config = Self::default();
        if let Some(path) = var("TF_CLI_CONFIG_FILE")
            .ok()
            .filter(|path| !path.is_empty())
            .into_iter()
            .chain(defaults.into_iter().filter(|_| var("TF_CLI_CONFIG_FILE").is_err()))
            .find(|path| std::fs::exists(path).unwrap_or(true))
        {
            let text = std::fs::read_to_string(&path).map_err(|error| {
                Diagnostic::error(
                    "Unable to open CLI configuration file",
                    format!("{path}: {error}."),
                )
            })?;
            config.read(parse_file(&Source::new(path, bare_keys(&text)))?, &home)?;
        }
        let stored: serde_json::Value =
            std::fs::read(format!("{home}/.terraform.d/credentials.tfrc.json"))
                .ok()
                .and_then(|bytes| serde_json::from_slice(&bytes).ok())
                .unwrap_or_default();
        for (host, entry) in stored["credentials"].as_object().into_iter().flatten() {
            config
                .tokens
                .entry(host.clone())
                .or_insert_with(|| entry["token"].as_str().unwrap_or_default().into());
        }
        config.plugin_cache = var("TF_PLUGIN_CACHE_DIR")
            .ok()
            .filter(|path| !path.is_empty())
            .map(PathBuf::from)
            .or(config.plugin_cache);
        if config.methods.is_empty() {
            let implied = [
                "terraform.d/plugins".into(),
                format!("{home}/.terraform.d/plugins"),
                format!("{home}/.local/share/terraform/plugins"),
                "/usr/local/share/terraform/plugins".into(),
                "/usr/share/terraform/plugins".into(),
            ];
            config.use_only(&implied);
            config.methods.push(Method::new(Origin::Registry));
        }
        Ok(config)
    }

    /// Makes these directories the only sources of providers.
    pub fn use_only(&mut self, directories: &[String]) {
        self.methods =
            directories.iter().map(|path| Method::new(Origin::Directory(path.into()))).collect();
    }

    fn read(&mut self, body: Body, home: &str) -> Result<()> {
        let path =
            |value: Value| value.as_str().map(|path| PathBuf::from(path.replace("$HOME", home)));
        self.plugin_cache = path(value(&body, "plugin_cache_dir")?);
        for Block { kind, labels, body, .. } in body
            .with_blocks(&[("credentials", 1), ("host", 1), ("provider_installation", 0)])?
            .blocks
        {
            match &*kind {
                "credentials" => drop(self.tokens.insert(
                    labels[0].to_string(),
                    value(&body, "token")?.as_str().unwrap_or_default().into(),
                )),
                "host" => drop(self.hosts.insert(labels[0].to_string(), value(&body, "services")?)),
                "provider_installation" => {
                    let overrides = value(&body, "dev_overrides")?;
                    self.dev_overrides = overrides
                        .attributes()
                        .into_iter()
                        .flatten()
                        .filter_map(|(source, directory)| {
                            ProviderSource::parse(source).zip(path(directory.clone()))
                        })
                        .collect();
                    for block in body
                        .with_blocks(&[
                            ("direct", 0),
                            ("filesystem_mirror", 0),
                            ("network_mirror", 0),
                        ])?
                        .blocks
                    {
                        let origin = match &*block.kind {
                            "direct" => Some(Origin::Registry),
                            "filesystem_mirror" => {
                                path(value(&block.body, "path")?).map(Origin::Directory)
                            }
                            "network_mirror" => value(&block.body, "url")?
                                .as_str()
                                .map(|url| Origin::NetworkMirror(url.trim_end_matches('/').into())),
                            _ => None,
                        };
                        let origin = origin.ok_or_else(|| {
                            block.span.error(
                                "Unsupported provider installation method",
                                "isopod supports direct, filesystem_mirror with a path, \
                                 network_mirror with a url, and dev_overrides.",
                            )
                        })?;
                        let patterns = |name| {
                            value(&block.body, name).map(|list| {
                                list.children()
                                    .filter_map(|item| item.as_str().map(Into::into))
                                    .collect()
                            })
                        };
                        self.methods.push(Method {
                            origin,
                            include: patterns("include")?,
                            exclude: patterns("exclude")?,
                        });
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    pub(crate) fn token(&self, host: &str) -> Option<String> {
        var(format!("TF_TOKEN_{}", host.replace('-', "__").replace('.', "_")))
            .ok()
            .or_else(|| self.tokens.get(host).cloned())
    }
}

/// The file is in HCL 1, where a block may have quoted keys. Only `dev_overrides` does, so it
/// becomes an object.
fn bare_keys(text: &str) -> String {
    text.replace("dev_overrides {", "dev_overrides = {")
}
