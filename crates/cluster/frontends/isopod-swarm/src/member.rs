//! This machine's membership, and where its files are.

use std::fs::File;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsRawFd;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;

use isopod_swarm_model::{Error, Result};
use serde::{Deserialize, Serialize};

const FORMAT: u32 = 1;
/// Docker stops no task and deletes no image when a node is short of memory or disk, and has no
/// limit of tasks. The one here is the number of addresses in a node's /24.
const AGENT_DEFAULTS: [&str; 3] = ["eviction-hard=", "image-gc-high-threshold=100", "max-pods=253"];
/// Docker replaces a lost node's tasks after about 15 seconds, and Kubernetes would wait for 50. This
/// is the least that lets a node miss one of its heartbeats, which are 10 seconds apart.
const CONTROLLER_DEFAULTS: [&str; 1] = ["node-monitor-grace-period=25s"];

/// The engine's directories.
#[derive(Debug, Clone)]
pub(crate) struct Paths {
    pub(crate) data_root: PathBuf,
    pub(crate) exec_root: PathBuf,
}

/// The content of `member.json`. The engine's CRI server reads `node_id`.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Member {
    pub(crate) format: u32,
    pub(crate) node_id: String,
    /// The name of the Kubernetes Node.
    pub(crate) node_name: String,
    pub(crate) is_manager: bool,
    /// The address that it listens on as a manager.
    pub(crate) listen: SocketAddr,
    pub(crate) advertise: IpAddr,
    pub(crate) data_path: IpAddr,
    /// The labels that it registers its Node with.
    pub(crate) labels: Vec<String>,
    /// The range of pod addresses, if this member created the swarm with one.
    pub(crate) pod_range: Option<String>,
    /// The manager and the token that it joins with. A manager drops them once it has joined.
    pub(crate) invitation: Option<Invitation>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Invitation {
    /// `HOST:PORT`.
    pub(crate) manager: String,
    pub(crate) token: String,
}

/// The part of `member.json` that every version has.
#[derive(Deserialize)]
struct Header {
    format: Option<u32>,
}

/// The part of `server.yaml` or `agent.yaml` that the member's own flags would hide.
/// Each is one value, or a list.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
struct Configuration {
    kubelet_arg: serde_json::Value,
    kube_controller_manager_arg: serde_json::Value,
}

impl Paths {
    /// Returns the directory whose existence tells the engine that it is in a swarm.
    pub(crate) fn state(&self) -> PathBuf {
        self.data_root.join("swarm")
    }

    /// Returns the cluster's data directory, which is where `isopod kubectl` looks by default.
    pub(crate) fn cluster(&self) -> PathBuf {
        self.data_root.join("cluster")
    }

    pub(crate) fn runtime(&self) -> PathBuf {
        self.exec_root.join("swarm")
    }

    /// Returns the kubeconfig of a manager's administrator, or of a worker's node.
    pub(crate) fn kubeconfig(&self, is_manager: bool) -> PathBuf {
        let name = if is_manager { "server/cred/admin" } else { "agent/cred/node" };
        self.cluster().join(name).with_extension("kubeconfig")
    }

    /// Returns a socket's path by way of its open directory, since such paths end at 107 bytes.
    pub(crate) fn socket(&self, name: &str) -> io::Result<(File, PathBuf)> {
        let directory = File::open(self.runtime())?;
        let path = format!("/proc/self/fd/{}/{name}", directory.as_raw_fd());
        Ok((directory, path.into()))
    }

    fn member_file(&self) -> PathBuf {
        self.state().join("member.json")
    }
}

impl Member {
    /// Creates the membership of a node with a new name.
    pub(crate) fn new(hostname: &str, listen: SocketAddr, advertise: IpAddr) -> Self {
        // Unlike Kubernetes, a swarm allows equal host names, and a node that joins again is new.
        let stem = isopod_kube_workload::object_name(&hostname.to_lowercase());
        let node_name = format!("{stem}-{}", &crate::new_id()[..5]);
        Self {
            format: FORMAT,
            node_id: isopod_swarm_model::node_id(&node_name),
            node_name,
            is_manager: true,
            listen,
            advertise,
            data_path: advertise,
            labels: Vec::new(),
            pod_range: None,
            invitation: None,
        }
    }

    pub(crate) fn load(paths: &Paths) -> Result<Option<Self>> {
        let path = paths.member_file();
        let action = format!("read {}", path.display());
        let bytes = match std::fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            bytes => bytes.map_err(|error| Error::internal(&action, &error))?,
        };

        let unreadable = |error| Error::internal(&action, &error);
        let Header { format } = serde_json::from_slice(&bytes).map_err(unreadable)?;
        if format != Some(FORMAT) {
            return Err(Error::new(500, format_args!("cannot {action}: it needs a newer isopod")));
        }
        serde_json::from_slice(&bytes).map_err(unreadable)
    }

    pub(crate) fn save(&self, paths: &Paths) -> Result<()> {
        const ACTION: &str = "store the membership";
        let bytes = serde_json::to_vec(self).map_err(|error| Error::internal(ACTION, &error))?;
        let created = std::fs::DirBuilder::new().recursive(true).mode(0o700).create(paths.state());
        created.map_err(|error| Error::internal(ACTION, &error))?;

        isopod_base::files::replace(&paths.member_file(), &bytes, 0o600)
            .map_err(|error| Error::internal(ACTION, &error))?;
        isopod_base::files::sync_directory(&paths.data_root)
            .map_err(|error| Error::internal(ACTION, &error))
    }

    /// Returns the command line of its server or agent, without the program.
    pub(crate) fn arguments(&self, paths: &Paths) -> Vec<String> {
        let command = if self.is_manager { "server" } else { "agent" };
        let mut flags = vec![
            ("data-dir", paths.cluster().display().to_string()),
            ("container-runtime-endpoint", paths.exec_root.join("cri.sock").display().to_string()),
            ("node-name", self.node_name.clone()),
            ("node-ip", self.data_path.to_string()),
        ];

        // A flag on the command line hides the same key of the file, and the last value wins.
        let file = isopod_base::text::read(format!("/etc/isopod/{command}.yaml"));
        let configured = Configuration::parse(&file.unwrap_or_default());
        let arguments = after_defaults(&AGENT_DEFAULTS, &configured.kubelet_arg);
        flags.extend(arguments.map(|argument| ("kubelet-arg", argument)));
        if self.is_manager {
            let arguments =
                after_defaults(&CONTROLLER_DEFAULTS, &configured.kube_controller_manager_arg);
            flags.extend(arguments.map(|argument| ("kube-controller-manager-arg", argument)));
        }

        // Leaving the swarm then erases nothing outside the cluster's directory.
        for (name, directory) in [("root-dir", "agent/kubelet"), ("pod-logs-dir", "agent/log/pods")]
        {
            flags.push((
                "kubelet-arg",
                format!("{name}={}", paths.cluster().join(directory).display()),
            ));
        }
        flags.extend(self.labels.iter().map(|label| ("node-label", label.clone())));
        flags
            .extend(self.invitation.iter().map(|it| ("server", format!("https://{}", it.manager))));
        if self.is_manager {
            flags.extend([
                ("bind-address", self.listen.ip().to_string()),
                ("https-listen-port", self.listen.port().to_string()),
                ("advertise-address", self.advertise.to_string()),
                ("write-kubeconfig", paths.kubeconfig(true).display().to_string()),
            ]);
            flags.extend(self.pod_range.clone().map(|range| ("cluster-cidr", range)));
            if crate::encryption::is_required(paths) {
                flags.push(("flannel-backend", "wireguard-native".to_owned()));
            }
        }
        let flags = flags.into_iter().map(|(name, value)| format!("--{name}={value}"));
        [command.to_owned()].into_iter().chain(flags).collect()
    }
}

impl Configuration {
    /// The server or agent reads the file too, and reports its mistakes.
    fn parse(text: &str) -> Self {
        let document = isopod_yaml::parse_one(text, &isopod_yaml::Options::kubernetes());
        let document = document.ok().and_then(|node| node.to_json().ok());
        let document = document.filter(serde_json::Value::is_object).unwrap_or_default();
        isopod_swarm_model::json::view(&document)
    }
}

/// Returns a flag's defaults, and then the configured values, which override them.
fn after_defaults<'a>(
    defaults: &'a [&'a str],
    configured: &'a serde_json::Value,
) -> impl Iterator<Item = String> + 'a {
    let items = configured.as_array().map_or(std::slice::from_ref(configured), Vec::as_slice);
    let values = items.iter().filter_map(serde_json::Value::as_str);
    defaults.iter().copied().chain(values).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_overrides_the_defaults() {
        let kubelet = |text: &str| -> Vec<String> {
            after_defaults(&["d=1"], &Configuration::parse(text).kubelet_arg).collect()
        };
        assert_eq!(kubelet("kubelet-arg: [max-pods=9, a=b]"), ["d=1", "max-pods=9", "a=b"]);
        assert_eq!(kubelet("kubelet-arg: max-pods=9"), ["d=1", "max-pods=9"]);
        for text in ["", "debug: true", "[", "- a"] {
            assert_eq!(kubelet(text), ["d=1"], "{text}");
        }

        let file = Configuration::parse("kube-controller-manager-arg: a=b");
        assert_eq!(file.kube_controller_manager_arg, "a=b");
    }
}
