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
        let value: serde_json::Value =
            serde_json::from_slice(&bytes).map_err(|error| Error::internal(&action, &error))?;
        if value["format"] != FORMAT {
            return Err(Error::new(500, format_args!("cannot {action}: it needs a newer isopod")));
        }
        serde_json::from_value(value).map_err(|error| Error::internal(&action, &error))
    }

    pub(crate) fn save(&self, paths: &Paths) -> Result<()> {
        let write = || -> std::result::Result<(), Box<dyn std::error::Error>> {
            std::fs::DirBuilder::new().recursive(true).mode(0o700).create(paths.state())?;
            isopod_base::files::replace(&paths.member_file(), &serde_json::to_vec(self)?, 0o600)?;
            Ok(isopod_base::files::sync_directory(&paths.data_root)?)
        };
        write().map_err(|error| Error::internal("store the membership", &*error))
    }

    /// Returns the command line of its server or agent, without the program.
    pub(crate) fn arguments(&self, paths: &Paths) -> Vec<String> {
        let mut flags = vec![
            ("data-dir", paths.cluster().display().to_string()),
            ("container-runtime-endpoint", paths.exec_root.join("cri.sock").display().to_string()),
            ("node-name", self.node_name.clone()),
            ("node-ip", self.data_path.to_string()),
        ];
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
        }
        let command = if self.is_manager { "server" } else { "agent" };
        let flags = flags.into_iter().map(|(name, value)| format!("--{name}={value}"));
        [command.to_owned()].into_iter().chain(flags).collect()
    }
}
