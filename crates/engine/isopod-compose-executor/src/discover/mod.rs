//! Loads a project from the disk with its stored variables, or from its stored source.

mod source;
mod stored;

use isopod_compose_files::{FoundProject, ProjectLookup};

pub use self::source::load_source;
pub use self::stored::{LoadedProject, ProjectFiles, stored_variables};
use crate::error::Result;

/// Finds and loads a project, without its stored variables.
pub fn find_project(lookup: &ProjectLookup) -> Result<FoundProject> {
    Ok(isopod_compose_files::find_project(lookup)?)
}
