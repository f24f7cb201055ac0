//! Keeps a reboot from taking the only current copy of replicated volumes away.

use isopod_kube_client::{Client, Error};
use isopod_kube_replicas::Group;

/// Returns why replicated volumes of the node cannot switch to their standby yet. The standby may
/// still be catching up after its own reboot.
pub(super) async fn missing_standby(client: &Client, name: &str) -> Result<Option<String>, Error> {
    find_problem(client, name, |group| {
        let is_standby_behind = group.copies() == 1;
        is_standby_behind.then(|| group.problems().join("; "))
    })
    .await
}

/// Returns replicated volumes that the drained node has yet to hand over to their standby.
pub(super) async fn pending_handover(client: &Client, name: &str) -> Result<Option<String>, Error> {
    find_problem(client, name, |group| {
        let is_standby_current = group.copies() == 2;
        is_standby_current.then(|| {
            format!("the volumes of {} have not switched to {}", group.title(), group.standby())
        })
    })
    .await
}

/// Returns the first problem of a group whose primary is the node.
async fn find_problem(
    client: &Client,
    name: &str,
    problem: impl Fn(&Group) -> Option<String>,
) -> Result<Option<String>, Error> {
    let groups = match Group::list(client).await {
        Ok(groups) => groups,
        Err(isopod_kube_replicas::Error::Api(error)) => return Err(error),
        Err(error) => return Ok(Some(error.to_string())),
    };
    Ok(groups.iter().filter(|group| group.primary() == name).find_map(problem))
}
