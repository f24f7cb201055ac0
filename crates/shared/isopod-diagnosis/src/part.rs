//! The account that a part of isopod gives `isopod status` of itself.

use serde::Serialize;

/// The state of a part that runs.
#[derive(Debug, Default)]
pub struct PartStatus {
    /// One line.
    pub summary: String,
    /// Further lines.
    pub findings: Vec<Finding>,
    /// The same facts for programs.
    pub details: serde_json::Value,
}

/// Something that a user should know about a part.
#[derive(Debug, Serialize)]
pub struct Finding {
    /// Its identity, which stays the same while the cause changes, so that it is alerted once.
    pub key: String,
    /// Its effect on the part's state.
    pub severity: Severity,
    /// The fact, and a remedy if it needs one.
    pub message: String,
}

/// The effect of a finding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// The part is degraded.
    Fault,
    /// The part works as it is set up, or recovers by itself.
    Note,
    /// Some of the part could not be examined.
    Unchecked,
}

impl Severity {
    /// Returns a finding of this severity.
    pub fn of(self, key: impl Into<String>, message: impl Into<String>) -> Finding {
        Finding { key: key.into(), severity: self, message: message.into() }
    }
}
