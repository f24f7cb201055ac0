//! Takes a node's local volumes to a server: from the node itself, or from backups if it is lost.
//!
//! A command makes a [`plan`] and stores it as a [`Transfer`]. From then on the servers do the work:
//! [`protocol`] decides each step, and [`driver`] carries it out. `DESIGN.md` has the promises.

mod copies;
mod driver;
mod paths;
mod pipe;
pub mod plan;
mod protocol;
mod record;
mod returned;
#[cfg(test)]
mod simulation;

pub use copies::backup_command;
pub use driver::{DEPENDENCY_DEPTH, Options, Projects, run};
pub use paths::{Directory, ProjectPaths};
pub use pipe::Source;
pub use record::{Transfer, Volume};
pub use returned::stop_pods_if_replaced;

/// The failure of a plan or of a step.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A request has failed.
    #[error(transparent)]
    Api(#[from] isopod_kube_client::Error),
    /// A server's own credentials cannot be used.
    #[error(transparent)]
    Config(#[from] isopod_kube_client::ConfigError),
    /// A volume's files cannot be read or written.
    #[error("the volumes cannot be copied")]
    File(#[from] isopod_base::files::FileError),
    /// The thread that copies has ended.
    #[error(transparent)]
    Panic(#[from] tokio::task::JoinError),
    /// A pod may not be evicted now.
    #[error("a disruption budget does not allow the eviction of the pod {0}")]
    Budget(isopod_kube_client::Key),
    /// The cluster is not as the transfer needs it.
    #[error("{0}")]
    Refused(String),
}

impl Error {
    /// Reports whether another attempt would fail in the same way.
    fn is_permanent(&self) -> bool {
        match self {
            Self::File(error) => error.source.kind() == std::io::ErrorKind::StorageFull,
            Self::Refused(_) => true,
            Self::Api(_) | Self::Config(_) | Self::Panic(_) | Self::Budget(_) => false,
        }
    }
}

type Result<T> = std::result::Result<T, Error>;
