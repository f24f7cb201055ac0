//! The top-level `x-isopod.copies`: the number of machines that hold the project's data.

use crate::error::{ComposeError, Result};
use crate::project::Project;

impl Project {
    /// Returns whether the project asks for two copies of its data.
    pub fn is_replicated(&self) -> Result<bool> {
        let settings = self.extensions.iter().find(|(name, _)| name == "x-isopod");
        let Some(node) = settings.and_then(|(_, node)| node.get("copies")) else {
            return Ok(false);
        };
        // An interpolated value, such as `${COPIES:-2}`, is a string.
        match node.as_int().or_else(|| node.as_str()?.parse().ok()) {
            Some(1) => Ok(false),
            Some(2) => Ok(true),
            _ => Err(ComposeError::Field {
                place: node.place.clone(),
                field: "x-isopod.copies".into(),
                reason: "expected 1 or 2".into(),
            }),
        }
    }
}

/// Fails for a project that would run with fewer copies than it asks for.
pub(crate) fn check_one_machine(project: &Project) -> Result<()> {
    if !project.is_replicated()? {
        return Ok(());
    }
    Err(ComposeError::Project(
        "x-isopod.copies is 2, and an engine keeps one copy: use `isopod up --cluster`, or write \
         `copies: ${COPIES:-2}` and set COPIES=1 here"
            .into(),
    ))
}
