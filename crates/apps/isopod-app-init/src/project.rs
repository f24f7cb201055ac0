//! The result of examining a repository or converting a template.

use std::collections::BTreeMap;

use isopod_compose::FILE_NAMES;

/// The only file of a new project that may exist already. Its new text includes the old one.
pub const IGNORE_FILE: &str = ".dockerignore";

/// The files of a new project. None is written yet.
#[derive(Debug, Default)]
pub struct NewProject {
    /// The origin of the files, such as `Python` or `the template ghost`.
    pub origin: String,
    /// The text of `compose.yaml`, without a `name`.
    pub compose: String,
    /// The other files, by their relative paths.
    pub others: BTreeMap<String, String>,
    /// The things that only a person can decide.
    pub notes: Vec<String>,
}

impl NewProject {
    /// Returns every file's relative path and text.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        let others = self.others.iter().map(|(path, text)| (path.as_str(), text.as_str()));
        others.chain([(FILE_NAMES[0], self.compose.as_str())])
    }
}
