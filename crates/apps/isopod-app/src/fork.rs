//! The names and the description of forks: copies of an application that start from a checkpoint.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The text between an application's name and a fork's label. No preview's name has it, since a
/// branch's label has no two hyphens in a row.
const INFIX: &str = "--fork--";
/// The label of the fork on which a release is rehearsed.
pub const REHEARSAL_LABEL: &str = "rehearsal";

/// The part of a record that only a fork has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
pub struct Fork {
    /// The ID of the request that has made it.
    pub request_id: String,
    /// The instant of its data, in RFC 3339.
    pub taken: String,
    /// The time at which the server deletes it, in RFC 3339.
    pub expires: String,
}

/// The origin of the wish to run a release on a fork first, or the refusal of that.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Rehearsal {
    /// `--rehearse`
    ByFlag,
    /// The compose file, which also serves for a developer's own project and for previews.
    ByFile,
    /// `--rehearse=false`, which also skips the rehearsal of an upgrade.
    Declined,
}

/// Returns the name of an application's fork.
#[must_use]
pub fn fork_name(application: &str, label: &str) -> String {
    format!("{application}{INFIX}{label}")
}

/// Reports whether a project's name is that of a fork.
#[must_use]
pub fn is_fork(name: &str) -> bool {
    name.contains(INFIX)
}
