//! Judges whether a group's nodes could run its pods, which a failover needs besides a current copy.

use std::sync::Arc;

use isopod_kube_client::{Client, Query, Resource};
use isopod_kube_planner::NodeRules;
use isopod_kube_types::Meta;
use isopod_kube_types::core::{Node, PersistentVolumeClaim, TaintEffect};
use isopod_kube_types::lean::Pod;
use isopod_replication::{Health, State};

use crate::group::{Obstacle, Record};
use crate::report::health;
use crate::{Group, Result, decode, shutdown};

/// Returns the pods that have not ended, and use one of the named claims.
pub(crate) fn users(mut pods: Vec<Arc<Pod>>, is_chosen: impl Fn(&str) -> bool) -> Vec<Arc<Pod>> {
    pods.retain(|pod| !pod.is_terminal() && pod.claims().any(|claim| is_chosen(&claim.name)));
    pods
}

/// Returns a pod whose constraints or tolerations keep it off a node.
pub(crate) fn excluded<'a>(node: &Node, pods: &'a [Arc<Pod>]) -> Option<&'a Arc<Pod>> {
    let effects = [TaintEffect::NoSchedule, TaintEffect::NoExecute];
    // A terminating pod has the constraints of an earlier release.
    pods.iter().filter(|pod| !pod.is_terminating()).find(|pod| {
        let rules = NodeRules::of_pod(&pod.spec);
        !rules.accepts(&node.metadata)
            || rules.untolerated(&node.spec.taints, &effects).next().is_some()
    })
}

impl Group {
    /// Returns [`Self::problems`], in the light of the nodes' health and the pods' constraints.
    pub async fn examine(&self, client: &Client) -> Result<Vec<String>> {
        let (nodes, pods) = self.nodes_and_pods(client).await?;
        Ok(self.problems_among(&nodes, &pods))
    }

    /// Returns why the standby could not take over now.
    pub async fn handover_obstacle(&self, client: &Client) -> Result<Option<String>> {
        if self.record.roles.state != State::Current {
            return Ok(Some(self.problems().join("; ")));
        }
        let (nodes, pods) = self.nodes_and_pods(client).await?;
        Ok(self.unfit_standby(&nodes, &pods))
    }

    /// Returns all nodes, and the pods that use the group's volumes.
    async fn nodes_and_pods(&self, client: &Client) -> Result<(Vec<Node>, Vec<Arc<Pod>>)> {
        let nodes = client.list(&Resource::NODES, &Query::default()).await?;
        let nodes: Vec<Node> = nodes.into_iter().map(decode).collect();

        let query = Query::in_namespace(self.namespace());
        let claims = client.list(&Resource::PERSISTENT_VOLUME_CLAIMS, &query).await?;
        let mut claims: Vec<PersistentVolumeClaim> = claims.into_iter().map(decode).collect();
        claims.retain(|claim| self.has_volume(&claim.spec.volume_name));

        let pods = client.list(&Resource::PODS, &query).await?;
        let pods = pods.into_iter().map(|pod| Arc::new(decode(pod))).collect();
        let pods = users(pods, |name| claims.iter().any(|claim| claim.name() == name));
        Ok((nodes, pods))
    }

    /// Records why the standby could not start the pods, as for a lack of room or of an image, and a
    /// `replacement` that could.
    pub async fn set_standby_obstacle(
        &self,
        client: &Client,
        reason: Option<String>,
        replacement: Option<String>,
    ) -> Result<()> {
        let standby_obstacle =
            reason.map(|reason| Obstacle { node: self.standby().into(), reason, replacement });
        if standby_obstacle != self.record.standby_obstacle {
            self.swap(client, Record { standby_obstacle, ..self.record.clone() }).await?;
        }
        Ok(())
    }

    /// Reports whether a node could get a copy in place of the standby.
    #[must_use]
    pub fn is_spare(&self, node: &Node) -> bool {
        self.record.roles.member(node.name()).is_none() && crate::report::obstacle(node).is_none()
    }

    /// Returns the recorded obstacle, if it concerns the present standby.
    pub(crate) fn standby_obstacle(&self) -> Option<&Obstacle> {
        self.record.standby_obstacle.as_ref().filter(|it| it.node == self.standby())
    }

    /// Reports whether a member's copy cannot serve, or has lately lost its role for that reason.
    pub(crate) fn is_failing(&self, node: &str) -> bool {
        self.record.reports.get(node).is_some_and(|report| report.is_failing)
    }

    fn problems_among(&self, nodes: &[Node], pods: &[Arc<Pod>]) -> Vec<String> {
        let find = |name: &str| nodes.iter().find(|node| node.name() == name);
        let is_primary_lost =
            matches!(health(find(self.primary())), Health::Down | Health::Removed);
        if is_primary_lost && matches!(self.record.roles.state, State::Stale | State::Syncing) {
            return vec![self.lost_only_copy()];
        }

        let mut problems = self.problems();
        problems.extend(self.unfit_standby(nodes, pods));
        problems
    }

    fn unfit_standby(&self, nodes: &[Node], pods: &[Arc<Pod>]) -> Option<String> {
        let name = self.standby();
        let found = obstacle(name, nodes.iter().find(|node| node.name() == name), pods);
        let obstacle = found.or_else(|| Some(self.standby_obstacle()?.reason.clone()))?;
        Some(format!("the volumes of {} are at risk: {obstacle}", self.title()))
    }

    fn lost_only_copy(&self) -> String {
        let title = self.title();
        let [primary, standby] = [self.primary(), self.standby()];
        let last_resort = match self.loss_by_promoting(standby) {
            Ok(_) => format!(
                "`isopod cluster volumes promote {title} {standby}` goes on with the older copy there"
            ),
            Err(_) => format!("restore a backup, since the copy on {standby} is incomplete"),
        };
        format!(
            "the volumes of {title} have one copy, on {primary}, which is lost; start it, or if it \
             is gone for good, {last_resort}"
        )
    }
}

/// Returns why the pods could not follow to a standby. A node that is down is reported as such.
fn obstacle(name: &str, standby: Option<&Node>, pods: &[Arc<Pod>]) -> Option<String> {
    match health(standby) {
        Health::Down | Health::Removed => None,
        Health::Cordoned if standby.is_some_and(shutdown::is_announced) => {
            Some(format!("their standby {name} is shutting down"))
        }
        Health::Cordoned => {
            Some(format!("their standby {name} is cordoned; run `isopod kubectl uncordon {name}`"))
        }
        Health::Open => {
            let pod = excluded(standby?, pods)?.name();
            Some(format!(
                "the pod {pod} may not run on their standby {name}; change its placement, or that \
                 node's labels or taints"
            ))
        }
    }
}

#[cfg(test)]
mod tests {
    use isopod_replication::Roles;
    use serde_json::{Value, json};

    use super::*;
    use crate::group::Report;

    fn node(name: &str, state: &str) -> Node {
        let ready = if state == "down" { "Unknown" } else { "True" };
        let taints = Value::from_iter(
            (state == "tainted").then(|| json!({"key": "k", "effect": "NoSchedule"})),
        );
        let disk = if state == "slow" { "hdd" } else { "ssd" };
        let annotation = if state == "stopping" { shutdown::ANNOTATION } else { "other" };
        decode(json!({
            "metadata": {"name": name, "labels": {"disk": disk}, "annotations": {annotation: "true"}},
            "spec": {"unschedulable": state == "cordoned", "taints": taints},
            "status": {"conditions": [{"type": "Ready", "status": ready}]}}))
    }

    #[test]
    fn a_recorded_obstacle_ends_with_its_nodes_role() {
        let nodes = [node("a", "up"), node("b", "up")];
        for (name, count) in [("b", 1), ("a", 0), ("c", 0)] {
            let roles = Roles { state: State::Current, ..Roles::new("a", "b") };
            let mut record = Record::new("shop", "", 7700, roles, 100);
            record.standby_obstacle =
                Some(Obstacle { node: name.into(), reason: "no room".into(), replacement: None });
            assert_eq!(Group::new(record, "uid").problems_among(&nodes, &[]).len(), count);
        }
    }

    #[test]
    fn a_report_names_what_stops_a_failover() {
        let pod = json!({"metadata": {"name": "db"}, "spec": {"nodeSelector": {"disk": "ssd"}}});
        let pods = [Arc::new(decode::<Pod>(pod))];
        for (state, primary, standby, expected) in [
            (State::Current, "up", "up", None),
            (State::Current, "cordoned", "up", None),
            (State::Current, "down", "up", None),
            (State::Current, "up", "cordoned", Some("uncordon b")),
            (State::Current, "up", "stopping", Some("b is shutting down")),
            (State::Current, "up", "slow", Some("the pod db may not run on their standby b")),
            (State::Current, "up", "tainted", Some("the pod db may not run on their standby b")),
            (State::Stale, "up", "down", Some("on a: b is not connected")),
            (State::Stale, "down", "up", Some("`isopod cluster volumes promote shop b`")),
            (State::Syncing, "down", "up", Some("restore a backup")),
        ] {
            let roles = Roles { state, ..Roles::new("a", "b") };
            let mut record = Record::new("shop", "", 7700, roles, 100);
            record.reports.insert("b".into(), Report { is_complete: true, ..Report::default() });
            let nodes = [node("a", primary), node("b", standby)];

            let problems = Group::new(record, "uid").problems_among(&nodes, &pods);
            assert_eq!(problems.len(), usize::from(expected.is_some()), "{problems:?}");
            assert!(problems.concat().contains(expected.unwrap_or_default()), "{problems:?}");
        }
    }
}
