//! The label by which a service asks its server to keep PostgreSQL's write-ahead log.

use crate::error::{ComposeError, Result};
use crate::project::Service;

/// The label, whose value is `true` or `false`.
pub const KEEP_WAL_LABEL: &str = "isopod.io/keep-wal";

impl Service {
    /// Returns whether it asks for its log to be kept.
    pub fn keeps_wal(&self) -> Result<bool> {
        let Some(value) = self.labels("labels").remove(KEEP_WAL_LABEL) else { return Ok(false) };
        value.parse().map_err(|_| {
            let field = format!("services.{}.labels.{KEEP_WAL_LABEL}", self.name);
            ComposeError::field(&self.node.place, &field, "expected true or false")
        })
    }
}
