//! The errors of the `isopod` provider and of the provisioners.

use std::io;

#[derive(Debug, thiserror::Error)]
pub(crate) enum BuiltinError {
    #[error("{0}")]
    InvalidArgument(&'static str),
    #[error("{0}")]
    Unsupported(&'static str),
    #[error("the provider is not configured")]
    NotConfigured,
    #[error("{0} already exists; import it to manage it")]
    Exists(String),

    // Containers.
    #[error("the port \"{0}\" is not [[ADDRESS:]HOST_PORT:]PORT[/PROTOCOL]")]
    ContainerPort(String),

    // Manifests.
    #[error("the manifest has no {0}")]
    ManifestLacks(String),
    #[error("the manifest names {path}, not {old}; use -replace")]
    OtherObject { path: String, old: String },
    #[error("{0} is still being deleted; look at its finalizers")]
    StillDeleting(String),
    #[error("the cluster has no kind {kind} in {version}")]
    UnknownKind { kind: String, version: String },

    // Machines.
    #[error("a machine named {name} already exists in {project}")]
    MachineExists { name: String, project: &'static str },
    #[error("the name {0:?} must be letters, digits and hyphens")]
    MachineName(String),
    #[error("the port {0:?} is not HOST_PORT:PORT")]
    MachinePort(String),
    /// The error that `isopod devbox` printed.
    #[error("{0}")]
    Devbox(String),

    // Provisioners, whose messages are sentences as in OpenTofu.
    #[error("stopped by an interrupt")]
    Interrupted,
    #[error("the provisioner crashed")]
    Crashed,
    #[error("Error running command '{script}': {cause}")]
    Command { script: String, cause: Box<Self> },
    #[error("{status}. Output: {output}")]
    Failed { status: String, output: String },
    #[error("The {0} of the connection is not a port number.")]
    SshPort(String),
    #[error("isopod does not support {name} = {value:?}, only {}.", supported.join(" or "))]
    ConnectionValue { name: &'static str, value: String, supported: &'static [&'static str] },
    #[error("timeout - last error: {0}")]
    SshTimeout(isopod_ssh::Error),
    #[error("Failed to upload script: {0}")]
    Upload(String),
    #[error("Cannot read {path}: {cause}")]
    Unreadable { path: String, cause: io::Error },

    // The errors of libraries, which need no further words.
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error(transparent)]
    Write(#[from] isopod_base::files::FileError),
    #[error(transparent)]
    Yaml(#[from] isopod_yaml::Error),
    #[error(transparent)]
    Engine(#[from] isopod_client::ClientError),
    #[error(transparent)]
    Cluster(#[from] isopod_kube_client::Error),
    #[error(transparent)]
    Kubeconfig(#[from] isopod_kube_client::ConfigError),
    #[error(transparent)]
    Ssh(#[from] isopod_ssh::Error),
}
