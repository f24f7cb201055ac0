//! Finds a compose project's files as docker compose does, and loads it. It knows no engine, and
//! builds for macOS and Windows too.
//!
//! ```
//! use isopod_compose_files::{ProjectLookup, find_project};
//!
//! let lookup = ProjectLookup { files: vec!["no-such-file.yaml".into()], ..Default::default() };
//! assert!(find_project(&lookup).is_err());
//! ```

mod disk;
mod find;
mod private;

use std::collections::BTreeMap;
use std::path::PathBuf;

pub use disk::{Disk, current_directory, read_env_files};
pub use find::{
    FoundProject, Location, ProjectLookup, Shell, find_in, find_project, regular_files,
};
use isopod_compose::{ComposeError, FILE_NAMES};
pub use private::{IGNORED_LIST, is_private};

/// The variables that count although no file mentions them, beside those of `COMPOSE_*`.
const IMPLICIT_VARIABLES: [&str; 2] = ["DOCKER_DEFAULT_PLATFORM", "HOME"];
/// The files that only keep an empty directory in a repository.
const PLACEHOLDERS: [&str; 3] = [".gitignore", ".gitkeep", ".keep"];

/// A project cannot be found or loaded.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The project is invalid.
    #[error(transparent)]
    Compose(#[from] ComposeError),
    /// There is no project in a directory or its parents.
    #[error("no configuration file provided: not found: {} or Dockerfile in {} or its parents", FILE_NAMES.join(", "), directory.display())]
    NoComposeFile {
        /// The directory where the search started.
        directory: PathBuf,
        /// The project name that was given, by which its containers can still be found.
        name: Option<String>,
    },
    /// The working directory is gone.
    #[error("find the current directory")]
    NoDirectory(#[source] std::io::Error),
}

type Result<T> = std::result::Result<T, Error>;

/// Keeps the variables that loading these files may use. The rest of a shell may hold the user's own
/// secrets, and stays on her machine.
pub fn keep_mentioned(variables: &mut BTreeMap<String, String>, texts: &BTreeMap<PathBuf, String>) {
    variables.retain(|name, _| is_mentioned(name, texts) || IMPLICIT_VARIABLES.contains(&&**name));
}

/// Reports whether loading may use a variable: a file has its name as a whole word.
#[must_use]
pub fn is_mentioned(name: &str, texts: &BTreeMap<PathBuf, String>) -> bool {
    let is_in_name = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let has_word = |text: &String| {
        text.match_indices(name).any(|(start, _)| {
            !text[..start].ends_with(is_in_name)
                && !text[start + name.len()..].starts_with(is_in_name)
        })
    };
    name.starts_with("COMPOSE_") || texts.values().any(has_word)
}

/// Reports whether a file with this name only keeps an empty directory in a repository.
#[must_use]
pub fn is_placeholder(name: &str) -> bool {
    PLACEHOLDERS.contains(&name)
}
