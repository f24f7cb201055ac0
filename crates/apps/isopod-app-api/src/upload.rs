//! A project's files on their way to the server, and the terms of `up`.
//!
//! A path has `/` between its names, and is relative to the top of the manifest. A digest is a
//! SHA-256 in lower-case hexadecimal digits.

use std::collections::{BTreeMap, BTreeSet};

use isopod_app::Commit;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::Promotion;

/// The most entries that a manifest has.
pub const FILES_MAX: usize = 200_000;
/// The size of the largest file.
pub const FILE_BYTES_MAX: u64 = 1 << 30;
/// The size of all files of a manifest.
pub const SOURCE_BYTES_MAX: u64 = 4 << 30;

/// The name of the server's cache of uploads, in the data root.
pub const UPLOADS_DIRECTORY: &str = "uploads-v1";

/// The files of a project, by their paths. As JSON it is a blob itself, whose digest names the source.
pub type Manifest = BTreeMap<String, Entry>;

/// One path of a [`Manifest`]. The directories above it are implied.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Entry {
    /// A file, with its digest.
    File(String),
    /// The same with the execute bits.
    Executable(String),
    /// A symbolic link, with its target.
    Link(String),
    /// A directory, which may be empty.
    Directory,
}

/// The blobs of a source that the server lacks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Missing {
    /// Their digests. While the manifest is missing, it is the only one.
    pub blobs: BTreeSet<String>,
}

/// The terms of `up`. The server loads, checks, builds and releases the project.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Up {
    /// The digest of the manifest.
    pub source: String,
    /// The choice among its files.
    pub project: ProjectChoice,
    /// The facts that only the sender's checkout has.
    pub origin: Origin,
    /// The images of another application, which are released in place of any build.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub promotion: Option<Promotion>,
    /// The services, or none for all.
    pub services: Vec<String>,
    /// The numbers of replicas, by service.
    pub scale: BTreeMap<String, u32>,
    /// Whether the operation ends without a check of the services.
    pub detach: bool,
    /// The seconds that the services get to become ready.
    pub wait_timeout_s: Option<u64>,
    /// The seconds that a container gets to stop.
    pub stop_timeout_s: Option<i64>,
    /// Whether images are built even if they exist. The default is `true`.
    pub build: Option<bool>,
    /// Whether even missing images are not built.
    pub no_build: bool,
    /// The pull policy: `always`, `missing` or `never`.
    pub pull: Option<String>,
    /// Whether the output of builds is left out.
    pub quiet_build: bool,
    /// Whether the progress of pulls is left out.
    pub quiet_pull: bool,
    /// Whether unchanged containers are replaced too.
    pub force_recreate: bool,
    /// Whether the containers of dependencies are.
    pub always_recreate_deps: bool,
    /// Whether changed containers stay.
    pub no_recreate: bool,
    /// Whether new containers get new anonymous volumes.
    pub renew_anon_volumes: bool,
    /// Whether dependencies are left alone.
    pub no_deps: bool,
    /// Whether services that the files lack are removed. The default is `COMPOSE_REMOVE_ORPHANS`.
    pub remove_orphans: Option<bool>,
    /// Whether the application is saved in the server's backup repository first.
    pub backup: bool,
    /// Whether the release runs on a fork first. The default is the project's `x-isopod.rehearse`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rehearse: Option<bool>,
    /// The CA that the proxy gets certificates from. Naming it accepts its terms.
    pub acme_server: Option<String>,
    /// The contact address of the account there.
    pub acme_email: Option<String>,
    /// On a cluster: whether data may be left behind on the engine.
    pub leave_data: bool,
    /// On a cluster: the prefix below which built images are pushed.
    pub registry: Option<String>,
    /// On a cluster: the storage class of new volumes.
    pub storage_class: Option<String>,
    /// On a cluster: the size of new volumes.
    pub volume_size: Option<String>,
}

/// The flags and the surroundings that select a project among the files of a manifest.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ProjectChoice {
    /// The working directory.
    pub working_directory: String,
    /// Without `files`: the directory from which they are searched, if that is another.
    pub start_directory: Option<String>,
    /// `--project-directory`
    pub project_directory: Option<String>,
    /// `-f`
    pub files: Vec<String>,
    /// `--env-file`
    pub env_files: Vec<String>,
    /// `--profile`
    pub profiles: Vec<String>,
    /// The variables of the sender's shell that the files mention. Those of the server never count.
    pub variables: BTreeMap<String, String>,
}

/// The facts about a checkout that the review compares.
#[derive(Clone, Default, Serialize, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
#[schema(as = CheckoutOrigin)]
pub struct Origin {
    /// The project's directory, as its user knows it.
    pub checkout: String,
    /// The commit of the files.
    pub commit: Option<Commit>,
    /// The short IDs of that commit and its recent ancestors.
    pub ancestors: Vec<String>,
    /// The compose and environment files that the commit lacks.
    pub untracked: BTreeSet<String>,
    /// The environment files that Git ignores. No copy of a mounted directory has them.
    pub ignored: BTreeSet<String>,
    /// The sources of writable mounts that have committed files, which are not sent.
    pub tracked_mounts: BTreeSet<String>,
    /// The sources of writable mounts that are files, and no directories.
    pub file_mounts: BTreeSet<String>,
}

impl Entry {
    /// Returns the digest of its content, if it is a file.
    #[must_use]
    pub fn blob(&self) -> Option<&str> {
        match self {
            Self::File(digest) | Self::Executable(digest) => Some(digest),
            Self::Link(_) | Self::Directory => None,
        }
    }
}
