//! The handover of a node's volumes before its machine shuts down.
//!
//! A node may read no record. So it asks by an annotation of its Node, and follows its labels.

use isopod_kube_types::Meta;
use isopod_kube_types::core::Node;

use crate::group::{LEAVING, PRIMARY_LABEL_PREFIX};

/// The annotation of a Node whose machine shuts down. Its next start removes it.
pub const ANNOTATION: &str = "isopod.io/shutting-down";

/// The progress of a node's handover.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// It is the primary of no group.
    Done,
    /// A group is being handed over.
    UnderWay,
    /// None of its groups is being handed over: not yet, or no standby can take them.
    Stalled,
}

impl Progress {
    /// Reads it from the Node's labels.
    pub fn of(node: &Node) -> Self {
        let labels = node.metadata.labels.iter();
        let mut own = labels.filter(|(key, _)| key.starts_with(PRIMARY_LABEL_PREFIX)).peekable();
        if own.peek().is_none() {
            return Self::Done;
        }
        if own.any(|(_, value)| value == LEAVING) { Self::UnderWay } else { Self::Stalled }
    }
}

pub(crate) fn is_announced(node: &Node) -> bool {
    node.annotation(ANNOTATION).is_some()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_handover_lasts_while_any_group_is_leaving() {
        for (labels, expected) in [
            (json!({"disk": "leaving"}), Progress::Done),
            (json!({"replicas.isopod.io/1": "primary"}), Progress::Stalled),
            (
                json!({"replicas.isopod.io/1": "primary", "replicas.isopod.io/2": "leaving"}),
                Progress::UnderWay,
            ),
        ] {
            let node = crate::decode(json!({"metadata": {"labels": labels}}));
            assert_eq!(Progress::of(&node), expected, "{labels}");
        }
    }
}
