//! Shortens the outage when a machine is lost or shuts down. `DESIGN.md` has the rules.
//!
//! Nothing here decides which copy of a replicated volume may write.

mod detector;
mod endpoints;
mod reachability;
mod shutdown;

use isopod_kube_client::{Client, Error, Key, Leadership};

pub use self::detector::{DetectorOptions, detect_losses};
pub use self::shutdown::{hand_over_volumes, release_leases};

/// The Lease of the controllers, in `kube-system`.
pub const CONTROLLERS_LEASE: &str = "kube-controller-manager";
/// The Lease of the scheduler.
pub const SCHEDULER_LEASE: &str = "kube-scheduler";

/// Gives those of the `leases` that a server holds to `successor`, or to any if that is empty.
async fn pass_leases_on(
    client: &Client,
    leases: &[&str],
    server: &str,
    successor: &str,
) -> Result<(), Error> {
    for lease in leases {
        if Leadership::pass_on(client, &Key::new("kube-system", lease), server, successor).await? {
            tracing::info!(lease, server, "passed a Lease on before its expiry");
        }
    }
    Ok(())
}
