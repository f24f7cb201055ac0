//! The top-level `x-isopod.rehearse`: whether each `up` runs on a fork first.

use crate::error::{ComposeError, Result};
use crate::project::Project;

impl Project {
    /// Returns whether the project asks for a rehearsal of its releases.
    pub fn is_rehearsed(&self) -> Result<bool> {
        let settings = self.extensions.iter().find(|(name, _)| name == "x-isopod");
        let Some(node) = settings.and_then(|(_, node)| node.get("rehearse")) else {
            return Ok(false);
        };
        // An interpolated value, such as `${REHEARSE:-true}`, is a string.
        node.as_bool().or_else(|| node.as_str()?.parse().ok()).ok_or_else(|| {
            ComposeError::field(&node.place, "x-isopod.rehearse", "expected true or false")
        })
    }
}
