//! The clusters whose node runs on the engine, and the directories that they use.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use serde::Deserialize;

use crate::files::{entries, resolve};
use crate::installation::Installation;
use crate::processes::Process;

/// The file that only isopod's agent creates in the kubelet's directory.
pub(crate) const AGENT_LOCK: &str = "agent.lock";
/// The file that identifies a data directory while its content is being deleted.
pub(crate) const PURGE_MARK: &str = ".purging";
/// A file that every kubelet creates in its directory, and isopod's agent does not.
const KUBELET_STATE: &str = "cpu_manager_state";

/// A server's or an agent's files on this machine.
pub(crate) struct Cluster {
    pub(crate) directory: PathBuf,
    /// Whether this is the directory of a server or agent that names none.
    pub(crate) is_default: bool,
    pub(crate) kubelet_root: PathBuf,
    pub(crate) pod_logs: PathBuf,
    pub(crate) storage: PathBuf,
    /// The cgroup in which `kubepods` is, relative to the hierarchy's root.
    pub(crate) cgroup_root: PathBuf,
}

/// The flags that move a cluster's files, from a settings file or a command line.
#[derive(Default)]
struct Settings {
    data_dir: Option<PathBuf>,
    storage: Option<PathBuf>,
    kubelet_args: Vec<String>,
}

/// A value in k3s's settings format.
#[derive(Deserialize)]
#[serde(untagged)]
enum Setting {
    One(String),
    Several(Vec<String>),
    Other(serde::de::IgnoredAny),
}

/// A file in `DATA_ROOT/image-holds`, which each cluster writes for the engine of its node.
#[derive(Deserialize)]
struct ImageHold {
    owner: PathBuf,
}

/// Returns the clusters of an installation, and those that the user has `named`.
pub(crate) fn find(
    installation: &Installation,
    default_directory: &Path,
    named: &[PathBuf],
    processes: &[Process],
) -> Result<Vec<Cluster>> {
    // A swarm's directory, and the default one, are isopod's by their place.
    let mut directories = BTreeSet::new();
    if installation.owns_data_root {
        directories.insert(resolve(&installation.data_root.join("cluster")));
    }
    if installation.is_default {
        directories.insert(default_directory.to_owned());
    }

    let mut settings = Vec::new();
    for directory in installation.settings_directory.iter().filter(|_| !installation.is_rootless) {
        settings.push(Settings::read(&directory.join("server.yaml"))?);
        settings.push(Settings::read(&directory.join("agent.yaml"))?);
    }
    let configured = settings.iter().filter_map(|settings| settings.data_dir.clone());
    let candidates = configured.chain(image_holders(&installation.data_root));
    directories.extend(candidates.map(|path| resolve(&path)).filter(|path| is_cluster(path)));

    for path in named {
        ensure!(
            is_cluster(path) || isopod_base::files::list(path)?.is_empty(),
            "{} is not the data directory of an isopod server or agent",
            path.display()
        );
        directories.insert(resolve(path));
    }

    let children =
        processes.iter().filter(|it| matches!(it.part.as_str(), "agent" | "kube-network"));
    settings.extend(children.filter_map(Settings::of_process));
    let cluster = |directory: PathBuf| {
        let applies = |settings: &&Settings| {
            settings.data_dir.as_deref().map_or(default_directory.to_owned(), resolve) == directory
        };
        let settings = Vec::from_iter(settings.iter().filter(applies));
        Cluster::new(&directory, directory == default_directory, &settings)
    };
    Ok(directories.into_iter().map(cluster).collect())
}

fn image_holders(data_root: &Path) -> impl Iterator<Item = PathBuf> {
    let read = |file: PathBuf| serde_json::from_slice::<ImageHold>(&fs::read(file).ok()?).ok();
    entries(&data_root.join("image-holds")).into_iter().filter_map(read).map(|hold| hold.owner)
}

/// Returns whether a directory has isopod's keys. k3s keeps its own in `server/tls`.
fn is_cluster(directory: &Path) -> bool {
    let has = |name: &str| directory.join(name).exists();
    (has("server/pki") || has("agent/pki") || has(PURGE_MARK)) && !has("server/db")
}

impl Cluster {
    fn new(directory: &Path, is_default: bool, settings: &[&Settings]) -> Self {
        let kubelet_flag = |name: &str| {
            let mut flags = settings.iter().flat_map(|settings| &settings.kubelet_args).rev();
            let value = flags.find_map(|flag| {
                flag.trim_start_matches('-').strip_prefix(name)?.strip_prefix('=')
            });
            value.map(PathBuf::from)
        };
        let place = |flag: &str, usual: &str, own: &str| {
            let default = if is_default { usual.into() } else { directory.join(own) };
            resolve(&kubelet_flag(flag).filter(|path| path.is_absolute()).unwrap_or(default))
        };
        let storage = settings.iter().rev().find_map(|settings| settings.storage.clone());
        let cgroup_root = kubelet_flag("cgroup-root").unwrap_or_default();

        Self {
            directory: directory.to_owned(),
            is_default,
            kubelet_root: place("root-dir", "/var/lib/kubelet", "agent/kubelet"),
            pod_logs: place("pod-logs-dir", "/var/log/pods", "agent/log/pods"),
            storage: resolve(&storage.unwrap_or_else(|| directory.join("storage"))),
            cgroup_root: cgroup_root.strip_prefix("/").unwrap_or(&cgroup_root).to_owned(),
        }
    }

    /// Returns whether isopod's agent has run pods for it. Only root's can.
    pub(crate) fn has_node(&self, installation: &Installation) -> bool {
        !installation.is_rootless && self.kubelet_root.join(AGENT_LOCK).is_file()
    }

    /// Returns whether a kubelet has used the same directory, as k3s and kubeadm do by default.
    pub(crate) fn shares_kubelet_root(&self) -> bool {
        self.kubelet_root.join(KUBELET_STATE).exists()
    }

    /// Returns the UIDs of its pods. In a shared directory only the engine's records tell.
    pub(crate) fn pod_uids(&self, installation: &Installation) -> BTreeSet<String> {
        let recorded = installation.pods.sandboxes.iter().map(|it| it.config.uid.clone());
        let mut uids = BTreeSet::from_iter(recorded);
        if !self.shares_kubelet_root() {
            let pods = entries(&self.kubelet_root.join("pods"));
            uids.extend(pods.iter().filter_map(|pod| Some(pod.file_name()?.to_str()?.to_owned())));
        }
        uids
    }

    /// Returns the entries of the kubelet's directory that are this node's, its mark last.
    pub(crate) fn kubelet_entries(&self, installation: &Installation) -> Vec<PathBuf> {
        if !self.has_node(installation) {
            return Vec::new();
        }

        let mut paths = if self.shares_kubelet_root() {
            let uids = self.pod_uids(installation);
            let mut pods = entries(&self.kubelet_root.join("pods"));
            pods.retain(|pod| uids.iter().any(|uid| pod.file_name() == Some(uid.as_ref())));
            pods
        } else {
            let names = ["pods", "plugins", "plugins_registry", "device-plugins"];
            names.map(|name| self.kubelet_root.join(name)).into()
        };
        let own = [
            "pulled-images-v1",
            "device-resources-v1",
            "log-archive-v1",
            "log-archive-v2",
            AGENT_LOCK,
        ];
        paths.extend(own.map(|name| self.kubelet_root.join(name)));
        paths
    }

    /// Returns the directory of the claims, if the user has moved it out of the data directory.
    pub(crate) fn outside_storage(&self) -> Option<&Path> {
        let is_outside = !self.storage.starts_with(&self.directory) && self.storage.exists();
        is_outside.then_some(&self.storage)
    }
}

impl Settings {
    /// Reads a settings file and its drop-ins, which need not exist.
    fn read(file: &Path) -> Result<Self> {
        let mut files = entries(&file.with_extension("yaml.d"));
        files.retain(|file| file.extension().is_some_and(|end| end == "yaml" || end == "yml"));

        let mut settings = Self::default();
        for file in std::iter::once(file.to_owned()).chain(files).filter(|file| file.exists()) {
            let read = isopod_base::text::read(&file).map_err(Into::into);
            let merged = read.and_then(|text| settings.merge(&text));
            merged.with_context(|| {
                format!("cannot read the data directory from {}", file.display())
            })?;
        }
        Ok(settings)
    }

    fn merge(&mut self, text: &str) -> Result<()> {
        let document = isopod_yaml::parse_one(text, &isopod_yaml::Options::kubernetes())?;
        let keys: Option<BTreeMap<String, Setting>> = serde_json::from_value(document.to_json()?)?;

        for (key, setting) in keys.unwrap_or_default() {
            let mut values = match setting {
                Setting::One(value) => vec![value],
                Setting::Several(values) => values,
                Setting::Other(_) => continue,
            };
            match key.as_str() {
                "data-dir" => self.data_dir = values.pop().map(PathBuf::from),
                "default-local-storage-path" => self.storage = values.pop().map(PathBuf::from),
                "kubelet-arg" => self.kubelet_args = values,
                "kubelet-arg+" => self.kubelet_args.append(&mut values),
                _ => {}
            }
        }
        Ok(())
    }

    /// Reads the flags of a server's or an agent's child, which always names its data directory.
    fn of_process(process: &Process) -> Option<Self> {
        let path = |flag| process.flag(flag).pop().map(|value| process.path(&value));
        let data_dir = path("data-dir").filter(|directory| process.sees(directory))?;
        Some(Self {
            data_dir: Some(data_dir),
            storage: path("default-local-storage-path"),
            kubelet_args: process.flag("kubelet-arg"),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_and_their_drop_ins_move_the_directories() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("server.yaml");
        fs::write(&file, "data-dir: /none/a\ndebug: true\nkubelet-arg: [root-dir=/none/k]")
            .unwrap();
        fs::create_dir(file.with_extension("yaml.d")).unwrap();
        let drop_in = "data-dir: /none/b\nkubelet-arg+: cgroup-root=/team";
        fs::write(directory.path().join("server.yaml.d/1.yml"), drop_in).unwrap();

        let settings = Settings::read(&file).unwrap();
        assert_eq!(settings.data_dir.as_deref(), Some(Path::new("/none/b")));

        let cluster = Cluster::new(Path::new("/none/b"), false, &[&settings]);
        assert_eq!(cluster.kubelet_root, Path::new("/none/k"));
        assert_eq!(cluster.pod_logs, Path::new("/none/b/agent/log/pods"));
        assert_eq!(cluster.cgroup_root, Path::new("team"));
    }

    #[test]
    fn only_isopods_data_directories_are_recognised() {
        for (names, expected) in [
            (&["server/pki"][..], true),
            (&["agent/pki"], true),
            (&[PURGE_MARK, "storage"], true),
            (&["server/tls", "server/cred", "server/db", "agent", "storage"], false),
            (&["server/pki", "server/db"], false),
            (&["storage", "photos"], false),
        ] {
            let directory = tempfile::tempdir().unwrap();
            names.iter().for_each(|name| fs::create_dir_all(directory.path().join(name)).unwrap());
            assert_eq!(is_cluster(directory.path()), expected, "{names:?}");
        }
    }
}
