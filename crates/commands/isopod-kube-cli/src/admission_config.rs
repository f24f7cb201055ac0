//! kube-apiserver's `--admission-control-config-file`.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use isopod_kube_apiserver::{EventLimit, Hardening};
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Value;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct AdmissionConfiguration {
    #[serde(rename = "apiVersion")]
    _api_version: IgnoredAny,
    kind: String,
    #[serde(default)]
    plugins: Vec<Plugin>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Plugin {
    name: String,
    /// The file with the configuration, relative to the one that names it.
    #[serde(default)]
    path: PathBuf,
    configuration: Option<Value>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct EventRateLimit {
    #[serde(rename = "apiVersion")]
    _api_version: IgnoredAny,
    #[serde(rename = "kind")]
    _kind: IgnoredAny,
    limits: Vec<EventLimit>,
}

/// Reads the configurations of the plugins. Any that is not understood is refused.
pub(crate) fn apply(file: &Path, hardening: &mut Hardening) -> Result<()> {
    let AdmissionConfiguration { kind, plugins, .. } = read(file)?;
    ensure!(kind == "AdmissionConfiguration", "kind is {kind:?}; expected AdmissionConfiguration");

    let mut configured = BTreeSet::new();
    for plugin in plugins {
        let name = plugin.name.clone();
        // kube-apiserver uses a plugin's first entry.
        if !configured.insert(name.clone()) {
            tracing::warn!("{}: ignoring a further entry for the plugin {name}", file.display());
            continue;
        }
        configure(plugin, file, hardening).with_context(|| format!("plugin {name}"))?;
    }
    Ok(())
}

fn configure(plugin: Plugin, file: &Path, hardening: &mut Hardening) -> Result<()> {
    let Plugin { name, path, configuration } = plugin;
    let configuration = match configuration {
        Some(inline) => inline,
        None if path.as_os_str().is_empty() => return Ok(()),
        None => read(&file.parent().unwrap_or(file).join(path))?,
    };

    match name.as_str() {
        "PodSecurity" => hardening.pod_security = serde_json::from_value(configuration)?,
        "EventRateLimit" => {
            let EventRateLimit { limits, .. } = serde_json::from_value(configuration)?;
            hardening.event_limits = limits;
        }
        _ if configuration.get("staticManifestsDir").is_some() => {
            bail!("staticManifestsDir is not supported; create these objects through the API")
        }
        _ => bail!("only PodSecurity and EventRateLimit can be configured"),
    }
    Ok(())
}

fn read<T: DeserializeOwned>(file: &Path) -> Result<T> {
    let context = || format!("cannot read {}", file.display());
    let text = isopod_base::text::read(file).with_context(context)?;
    isopod_yaml::from_str(&text).with_context(context)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_first_entry_of_a_plugin_counts() -> Result<()> {
        let entry = |limits: Value| {
            let configuration = json!({"apiVersion": "v", "kind": "k", "limits": limits});
            json!({"name": "EventRateLimit", "configuration": configuration})
        };
        let plugins = [json!([{"type": "Server", "qps": 1, "burst": 1}]), json!([])].map(entry);
        let text = json!({"apiVersion": "v", "kind": "AdmissionConfiguration", "plugins": plugins});
        let directory = isopod_testkit::temp_dir("admission")?;
        let file = directory.path().join("admission.yaml");
        std::fs::write(&file, format!("{text:#}"))?;

        let mut hardening = Hardening::default();
        apply(&file, &mut hardening)?;
        assert_eq!(hardening.event_limits.len(), 1);
        Ok(())
    }
}
