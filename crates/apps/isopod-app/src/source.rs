//! A project as it was sent, before interpolation.
//!
//! It is all that loading the project has read. A server can therefore load it again with other
//! variables, whatever has become of the client's checkout.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::variables::StoredVariables;

/// The locations on the server of the paths that hold data, by their paths within the project.
pub type DataPaths = BTreeMap<PathBuf, PathBuf>;

/// The inputs of a project. They may hold secrets, so the record only names a source by its ID.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Source {
    /// The project's name.
    pub name: String,
    /// The project's directory on the machine that has loaded it.
    pub directory: PathBuf,
    /// That directory as its user knows it, if the server has loaded the project from an upload.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub checkout: Option<PathBuf>,
    /// The directory whose `.env` is read first, since it may name the compose files.
    pub start_directory: PathBuf,
    /// The compose files, in the order of merging.
    pub compose_files: Vec<PathBuf>,
    /// `--env-file`
    pub env_files: Vec<PathBuf>,
    /// `--profile`
    pub profiles: Vec<String>,
    /// The services that the command named, which enables their profiles.
    pub services: Vec<String>,
    /// The text of each file that was read.
    pub texts: BTreeMap<PathBuf, String>,
    /// The optional files that were looked for and not found.
    pub absent: BTreeSet<PathBuf>,
    /// The files among those that lay in a Git checkout, and were not part of its commit.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub untracked: BTreeSet<PathBuf>,
    /// The variables of the client's shell that the files mention.
    pub shell: BTreeMap<String, String>,
    /// The stored variables with which it was released.
    pub stored: StoredVariables,
    /// The locations that its data had.
    pub data: DataPaths,
    /// On a server: the ports of databases and guarded services that stay open to the network without
    /// an address. The others are published on the loopback address.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub open_ports: Option<BTreeSet<String>>,
    /// Whatever else the runtime needs in order to translate the project again.
    pub runtime_inputs: serde_json::Value,
}

impl fmt::Debug for Source {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Source").field("files", &self.compose_files).finish_non_exhaustive()
    }
}
