//! Lets a project run on a cordoned node that has its only current copy.
//!
//! A drained node stays the standby, so the loss of the other node makes it the primary. If its
//! cordon held then, the application would be down until a person came.

use std::time::Duration;

use isopod_kube_client::{Key, Patch, Resource};
use isopod_kube_types::core::{Taint, TaintEffect, Toleration, TolerationOperator};
use isopod_kube_types::lean::Pod;
use isopod_kube_types::{ConditionType, Meta};
use serde_json::json;

use super::{Controller, Degradation};
use crate::{Group, Result};

const CORDON_TAINT: &str = "node.kubernetes.io/unschedulable";
/// The time for which the standby must have been out of touch. A link that breaks for a moment in a
/// drain must not send the pods back.
const OVERRIDE_AFTER: Duration = Duration::from_secs(5);

impl Controller<'_> {
    /// Gives the waiting pods of the group's namespace a toleration of cordons, while the primary is
    /// cordoned and no other copy can serve. That includes pods without a volume, for which no other node
    /// may be left.
    pub(super) async fn override_cordon(&self, group: &Group) -> Result<()> {
        let is_alone = match self.degraded_since.get(group.id()) {
            Some((Degradation::OutOfTouch(_), since)) => since.elapsed() >= OVERRIDE_AFTER,
            Some((Degradation::Unfit(_), _)) | None => false,
        };
        let is_only_usable = is_alone || group.is_failing(group.standby());
        let primary = self.nodes.get(&Key::new("", group.primary()));
        if !is_only_usable || !primary.is_some_and(|node| node.spec.unschedulable) {
            return Ok(());
        }

        for pod in self.pods.list_in(group.namespace()) {
            let Some(tolerations) = tolerations_for_cordon(&pod) else { continue };
            let patch =
                json!({"metadata": {"uid": pod.uid()}, "spec": {"tolerations": tolerations}});
            let path = Resource::PODS.path(&pod.key());
            self.pods.observe(self.client.patch(&path, Patch::Merge, &patch).await?);
            tracing::info!(pod = %pod.key(), "the pod may run on the cordoned {}", group.primary());
        }
        Ok(())
    }
}

/// Returns the new tolerations of a pod for which the scheduler has found no node, unless it
/// tolerates a cordon already.
fn tolerations_for_cordon(pod: &Pod) -> Option<Vec<Toleration>> {
    let effect = Some(TaintEffect::NoSchedule);
    let taint = Taint { key: CORDON_TAINT.into(), effect, ..Taint::default() };
    let scheduled = pod.status.conditions.get(ConditionType::PodScheduled)?;
    if scheduled.is_true() || pod.spec.tolerations.iter().any(|it| it.tolerates(&taint)) {
        return None;
    }

    let mut tolerations = pod.spec.tolerations.clone();
    tolerations.push(Toleration {
        key: taint.key,
        operator: Some(TolerationOperator::Exists),
        effect: taint.effect,
        ..Toleration::default()
    });
    Some(tolerations)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_pod_without_a_node_gets_the_toleration_and_only_once() {
        let pod = |scheduled: &str| -> Pod {
            crate::decode(json!({"spec": {"tolerations": [{"key": "own", "operator": "Exists"}]},
                "status": {"conditions": [{"type": "PodScheduled", "status": scheduled}]}}))
        };
        assert_eq!(tolerations_for_cordon(&pod("True")), None);
        assert_eq!(tolerations_for_cordon(&Pod::default()), None);

        let mut waiting = pod("False");
        waiting.spec.tolerations = tolerations_for_cordon(&waiting).unwrap();
        let keys = Vec::from_iter(waiting.spec.tolerations.iter().map(|it| it.key.as_str()));
        assert_eq!(keys, ["own", CORDON_TAINT]);
        assert_eq!(tolerations_for_cordon(&waiting), None);
    }
}
