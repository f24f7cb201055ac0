//! Keeps a reboot from taking the only current copy of replicated volumes away.

use isopod_kube_client::{Client, Error};
use isopod_kube_replicas::Group;

/// Returns why replicated volumes of the node cannot switch to their standby yet. That one may have
/// had its own reboot just before.
pub(super) async fn missing_standby(client: &Client, name: &str) -> Result<Option<String>, Error> {
    let groups = match Group::list(client).await {
        Ok(groups) => groups,
        Err(isopod_kube_replicas::Error::Api(error)) => return Err(error),
        Err(error) => return Ok(Some(error.to_string())),
    };
    let lone = groups.iter().find(|group| group.primary() == name && group.copies() == 1);
    Ok(lone.map(|group| group.problems().join("; ")))
}
