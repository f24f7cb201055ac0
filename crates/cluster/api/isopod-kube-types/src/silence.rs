//! The taint with which isopod marks a node long before it counts as not ready.

use crate::core::Node;

impl Node {
    /// The key of the taint of a node whose Lease has expired. It keeps replacements off the node.
    pub const SILENT_TAINT: &'static str = "isopod.io/silent";

    /// Reports whether the node has that taint.
    #[must_use]
    pub fn is_silent(&self) -> bool {
        self.spec.taints.iter().any(|taint| taint.key == Self::SILENT_TAINT)
    }
}
