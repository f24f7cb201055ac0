//! Pod sandboxes: their records, namespaces, files and networks.
//!
//! A sandbox has no process: its namespaces are pinned by bind mounts in the exec root. Its
//! containers are the engine's. Every call blocks. `DESIGN.md` has the order of writes.
//!
//! ```no_run
//! # fn example(engine: std::sync::Arc<isopod_engine::Engine>) -> isopod_engine::Result<()> {
//! let pods = isopod_pods::Pods::open(engine)?;
//! let node = vec!["10.42.0.0/24".parse().expect("a CIDR")];
//! pods.configure_network(isopod_pods::NetworkConfig { node, ..Default::default() })?;
//! let id = pods.run(isopod_pods::SandboxConfig::default(), Default::default(), None)?;
//! println!("{:?}", pods.find(&id)?.addresses);
//! # Ok(()) }
//! ```

mod cni;
mod groups;
mod init;
mod namespaces;
mod network;
mod pods;
mod resolver;
mod sandbox;
mod subnets;
mod swarm;
mod user_namespace;

pub use init::init_main;
pub use network::NetworkConfig;
pub use pods::Pods;
pub use sandbox::{Dns, PidScope, PortMapping, Sandbox, SandboxConfig};
pub use subnets::Claim;
pub use swarm::{EmbeddedDns, Loan, SwarmOptions, Upstream};
pub use user_namespace::check_user_namespaces;

use isopod_engine::{Error, ErrorKind};

/// Returns a function that wraps a failed system call in the action that needed it.
fn failed<E: Into<std::io::Error>>(action: impl std::fmt::Display) -> impl FnOnce(E) -> Error {
    move |source| Error::new(ErrorKind::Internal, action).because(source.into())
}
