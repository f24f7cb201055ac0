//! How a member that is to join learns of the cluster.

use isopod_store::Membership;

use crate::PeerError;
use crate::address::Address;
use crate::connection::{Hello, Purpose, connect, read_frame};
use crate::tls::PeerTls;

/// No peer returned the membership.
#[derive(Debug, thiserror::Error)]
#[error("could not retrieve cluster information from the given URLs")]
pub struct JoinError {
    /// The error from the last member asked.
    #[source]
    pub source: Option<PeerError>,
}

/// Asks the members at these addresses for the membership, until one answers.
pub async fn find_cluster(addresses: &[Address], tls: &PeerTls) -> Result<Membership, JoinError> {
    let mut source = None;
    for address in addresses {
        match ask(address, tls).await {
            Ok(membership) => return Ok(membership),
            Err(error) => {
                let reason = isopod_base::chain(&error).to_string();
                tracing::warn!(%address, error = reason, "cannot fetch the member list from a peer");
                source = Some(error);
            }
        }
    }
    Err(JoinError { source })
}

async fn ask(address: &Address, tls: &PeerTls) -> Result<Membership, PeerError> {
    let hello = Hello { purpose: Purpose::Members, cluster_id: 0, from: 0, to: 0 };
    let mut stream = connect(address, tls, hello).await?;
    let members = read_frame(&mut stream).await?;
    Membership::from_bytes(&members).ok_or(PeerError::Protocol("no list of members"))
}
