//! Finds the cluster's data directory, which need not lie in the engine's data root.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;
use isopod_base::files;
use serde::Deserialize;

use crate::cluster::is_member;
use crate::engine::{Engine, resolved};
use crate::output::warn;
use crate::settings::{Settings, config_directory};

/// `server.yaml`, `agent.yaml`, or one of their drop-ins.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct NodeSettings {
    data_dir: Option<PathBuf>,
}

/// A file in `DATA-ROOT/image-holds`, which each cluster writes for the engine of its node.
#[derive(Deserialize)]
struct ImageHold {
    owner: PathBuf,
}

/// Returns the data directory of this machine's server or agent. Without one, it does not exist.
pub(crate) fn cluster_directory(settings: &Settings, engine: &Engine) -> Result<PathBuf> {
    if let Some(given) = &settings.data_dir {
        return Ok(given.clone());
    }
    let data_root = resolved(engine.info()?.docker_root_dir);
    let settings_directory = engine.is_default().then(config_directory);

    let mut found = members(&data_root, settings_directory.as_deref()).into_iter();
    let chosen = found.next().unwrap_or_else(|| data_root.join("cluster"));
    for other in found {
        let [chosen, other] = [&chosen, &other].map(|path| path.display());
        warn(format!("using the cluster in {chosen}, not the one in {other}; see --data-dir"));
    }
    Ok(chosen)
}

/// Lists the data directories that hold a server or an agent, the likeliest first. Only the default
/// engine has a directory of settings.
fn members(data_root: &Path, settings_directory: Option<&Path>) -> Vec<PathBuf> {
    let mut candidates = Vec::new();
    if let Some(directory) = settings_directory {
        let files = ["server.yaml", "agent.yaml"].map(|name| directory.join(name));
        candidates.extend(files.iter().filter_map(|file| configured(file)));
    }
    candidates.push(data_root.join("cluster"));
    // The server's default stays where it is when daemon.json moves the engine's data root.
    candidates.extend(settings_directory.map(|_| isopod_kube_client::default_data_directory()));

    let holds = entries(&data_root.join("image-holds"));
    candidates.extend(holds.iter().filter_map(|file| owner(file)));

    let mut seen = BTreeSet::new();
    candidates.retain(|path| path.is_absolute() && is_member(path) && seen.insert(resolved(path)));
    candidates
}

/// Returns the data directory of the cluster that has written an [`ImageHold`].
fn owner(file: &Path) -> Option<PathBuf> {
    // A cluster writes a temporary file first.
    file.extension().filter(|end| *end == "json")?;
    let read = || -> Result<ImageHold> { Ok(serde_json::from_slice(&fs::read(file)?)?) };
    let unread =
        |error: &_| warn(format!("cannot look for a cluster in {}: {error:#}", file.display()));
    Some(read().inspect_err(unread).ok()?.owner)
}

/// Returns the `data-dir` of a settings file, or of the last drop-in that has one.
fn configured(file: &Path) -> Option<PathBuf> {
    let mut files = entries(&file.with_extension("yaml.d"));
    files.retain(|file| file.extension().is_some_and(|end| end == "yaml" || end == "yml"));
    files.insert(0, file.to_owned());

    files.iter().rev().find_map(|file| {
        // Passing over a file in silence could leave a whole cluster out of the backup.
        let read = || -> Result<Option<NodeSettings>> {
            let Some(text) = files::optional(isopod_base::text::read(file))? else {
                return Ok(None);
            };
            Ok(isopod_yaml::from_str(&text)?)
        };
        let unread =
            |error: &_| warn(format!("cannot read data-dir in {}: {error:#}", file.display()));
        read().inspect_err(unread).ok()??.data_dir
    })
}

/// Lists a directory in order. One that cannot be read may hide a cluster, so that gives a warning.
fn entries(directory: &Path) -> Vec<PathBuf> {
    let mut paths = crate::directories::list(directory).unwrap_or_else(|error| {
        warn(format!("cannot look for a cluster in {}: {error}", directory.display()));
        Vec::new()
    });
    paths.sort();
    paths
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_outside_the_data_root_is_found() -> Result<()> {
        let directory = tempfile::tempdir()?;
        let path = |name: &str| directory.path().join(name);
        for name in ["root/image-holds", "etc/server.yaml.d", "a/server/store", "b/server/store"] {
            fs::create_dir_all(path(name))?;
        }
        assert!(members(&path("root"), None).is_empty());

        let hold = serde_json::json!({"owner": path("a"), "images": null});
        fs::write(path("root/image-holds/1.json"), hold.to_string())?;
        assert_eq!(members(&path("root"), None), [path("a")]);

        fs::write(path("etc/server.yaml"), "debug: true\ndata-dir: /none")?;
        fs::write(path("etc/server.yaml.d/1.yaml"), format!("data-dir: {}", path("b").display()))?;
        fs::write(path("etc/server.yaml.d/2.yaml"), "debug: false")?;
        assert_eq!(members(&path("root"), Some(&path("etc"))).first(), Some(&path("b")));
        Ok(())
    }
}
