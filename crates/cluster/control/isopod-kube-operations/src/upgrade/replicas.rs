//! Keeps a reboot from taking replicated volumes away from their pods.

use isopod_kube_client::{Client, Error};
use isopod_kube_replicas::Group;

type Checked = Result<Option<String>, isopod_kube_replicas::Error>;

/// Returns why replicated volumes of the node cannot switch to their standby yet. The standby may
/// still be catching up after its own reboot, or be unfit for the pods.
pub(super) async fn missing_standby(client: &Client, name: &str) -> Result<Option<String>, Error> {
    let check = async || -> Checked {
        for group in led_by(client, name).await? {
            if let Some(obstacle) = group.handover_obstacle(client).await? {
                return Ok(Some(obstacle));
            }
        }
        Ok(None)
    };
    as_obstacle(check().await)
}

/// Returns replicated volumes that the drained node has yet to hand over to their standby.
pub(super) async fn pending_handover(client: &Client, name: &str) -> Result<Option<String>, Error> {
    let describe = |group: &Group| {
        format!("the volumes of {} have not switched to {}", group.title(), group.standby())
    };
    as_obstacle(led_by(client, name).await.map(|groups| groups.first().map(describe)))
}

/// Returns the groups whose primary is the node, except those that have never had data.
async fn led_by(client: &Client, name: &str) -> Result<Vec<Group>, isopod_kube_replicas::Error> {
    let mut groups = Group::list(client).await?;
    groups.retain(|group| group.primary() == name && group.copies() > 0);
    Ok(groups)
}

/// Counts a record that cannot be read as an obstacle.
fn as_obstacle(checked: Checked) -> Result<Option<String>, Error> {
    match checked {
        Err(isopod_kube_replicas::Error::Api(error)) => Err(error),
        checked => Ok(checked.unwrap_or_else(|error| Some(error.to_string()))),
    }
}
