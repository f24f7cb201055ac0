//! Coordination between hosts: FleetLock, maintenance windows and discovery.
//!
//! ```no_run
//! let lock = isopod_fleet::FleetLock::new("http://10.0.0.1:3333", "default", "host-1");
//! lock.acquire()?;
//! # Ok::<(), isopod_fleet::Error>(())
//! ```

mod discovery;
mod fleetlock;
mod server;
mod window;

pub use discovery::{discover_by_dns, discover_by_token};
pub use fleetlock::FleetLock;
pub use server::LockServer;
pub use window::Window;

/// A failed exchange with another host.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// An HTTP request failed.
    #[error(transparent)]
    Http(#[from] isopod_http::Error),
    /// A request to the store failed.
    #[error(transparent)]
    Store(#[from] isopod_etcd_client::Error),
    /// The other side refused, for this reason.
    #[error("{0}")]
    Refused(String),
}
