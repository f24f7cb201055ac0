//! Shows that a node's pods can start elsewhere, before any of them is stopped.

use anyhow::{Result, ensure};
use isopod_app_move::transfer::plan::{Inventory, Survey};
use isopod_kube_client::{Client, Key};
use isopod_kube_operations::relocation::ImageCheck;
use isopod_kube_operations::relocation::room::Room;
use isopod_kube_types::Meta;
use isopod_kube_types::core::PodPhase;
use isopod_kube_types::lean::Pod;

use super::{Request, print_plan, say};

/// The reason why a pod could not start on another node.
struct Obstacle {
    pod: Key,
    reason: String,
    /// Whether a node has failed to get its image.
    may_need_login: bool,
}

/// Fails if a pod would lack room or an image. With `--force`, such a pod counts as stuck instead.
/// `target` is the server that gets the volumes.
pub(super) async fn check(
    client: &Client,
    request: &Request,
    survey: &Survey,
    inventory: &mut Inventory,
    target: Option<&str>,
) -> Result<()> {
    // A pod with data can start only on the server that gets the volumes, or that has their copy.
    let only_node =
        |pod: &Pod| if inventory.is_used_by(pod) { target } else { survey.standby_of(pod) };
    // A pod that has never started loses nothing. Those that are tied to a node get their room first.
    let mut pods = Vec::from_iter(inventory.pods.iter().filter(|pod| pod.is_in(PodPhase::Running)));
    pods.sort_by_key(|pod| only_node(pod).is_none());
    if !pods.is_empty() {
        say("Fetching the pods' images on their new nodes")?;
    }

    let mut room = Room::new(&survey.nodes, &survey.pods);
    let mut images = ImageCheck::new(client, request.wait_timeout);
    let mut obstacles = Vec::new();
    for pod in pods {
        let mut nodes = room.candidates(pod);
        nodes.retain(|node| only_node(pod).is_none_or(|name| name == node.name()));
        let Some(first) = nodes.first() else {
            let place = only_node(pod).unwrap_or("every other node");
            let reason = format!(
                "{place} lacks the processors or memory, is at its limit of pods, or has a pod that excludes it"
            );
            obstacles.push(Obstacle { pod: pod.key(), reason, may_need_login: false });
            continue;
        };
        room.reserve(first.name(), pod);
        let (reason, may_need_login) = match images.obstacle(pod, &nodes).await {
            Ok(None) => continue,
            Ok(Some(reason)) => (reason, true),
            // A webhook that admits pods may have run on the lost node, so `--force` covers this.
            Err(error) => (format!("its images cannot be checked: {error}"), false),
        };
        obstacles.push(Obstacle { pod: pod.key(), reason, may_need_login });
    }
    images.warnings.iter().try_for_each(|warning| say(&format!("Warning: {warning}")))?;
    if obstacles.is_empty() {
        return Ok(());
    }

    let rows = obstacles.iter().map(|it| format!("STOP\tpod {}\t{}", it.pod, it.reason));
    print_plan("These could not start elsewhere:", &Vec::from_iter(rows))?;
    ensure!(request.is_forced, refusal(&obstacles));
    let stuck = inventory.pods.extract_if(.., |pod| obstacles.iter().any(|it| it.pod == pod.key()));
    inventory.stuck_pods.extend(stuck.map(|pod| (pod, "it cannot start elsewhere")));
    Ok(())
}

fn refusal(obstacles: &[Obstacle]) -> String {
    let mut text = "nothing was changed, since the pods that are marked STOP would stay down; \
                    --force accepts that"
        .to_owned();
    if obstacles.iter().any(|it| it.may_need_login) {
        text += "\nA compose project gets a registry's login from `isopod login` and `isopod up`.";
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_is_advised_only_for_a_missing_image() {
        let obstacle = |may_need_login| Obstacle {
            pod: Key::new("shop", "web"),
            reason: String::new(),
            may_need_login,
        };
        assert!(!refusal(&[obstacle(false)]).contains("isopod login"));
        assert!(refusal(&[obstacle(false), obstacle(true)]).contains("isopod login"));
    }
}
