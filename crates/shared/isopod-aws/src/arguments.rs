//! The caller's settings, under the names that OpenTofu's `s3` backend gives them.

use std::collections::BTreeMap;
use std::path::PathBuf;

use crate::Failure;

/// A source of settings such as `region` and `access_key`. Each is asked for at most once.
///
/// Only [`Arguments::text`] is required; a source without lists, maps and objects has none.
pub trait Arguments: Sized {
    /// Takes an argument, or else the first of the environment variables that is set.
    fn text(&mut self, name: &str, variables: &[&str]) -> Option<String>;

    /// Takes an argument that has no effect.
    fn ignore(&mut self, _name: &str) {}

    /// Takes an argument that must be set.
    fn required(&mut self, name: &str, variables: &[&str]) -> Result<String, Failure> {
        self.text(name, variables)
            .ok_or_else(|| format!("the argument \"{name}\" is required").into())
    }

    /// Takes a boolean.
    fn optional_flag(&mut self, name: &str, variables: &[&str]) -> Option<bool> {
        self.text(name, variables).map(|text| text.eq_ignore_ascii_case("true"))
    }

    /// Takes a boolean that is false unless it is set.
    fn flag(&mut self, name: &str, variables: &[&str]) -> bool {
        self.optional_flag(name, variables).unwrap_or(false)
    }

    /// Takes a whole number.
    fn number(&mut self, name: &str, variables: &[&str]) -> Result<Option<u32>, Failure> {
        let number = self.text(name, variables).map(|text| text.parse()).transpose();
        number.map_err(|_| format!("the argument \"{name}\" must be a whole number").into())
    }

    /// Takes a list of strings.
    fn list(&mut self, _name: &str) -> Vec<String> {
        Vec::new()
    }

    /// Takes a map of strings.
    fn map(&mut self, _name: &str) -> BTreeMap<String, String> {
        BTreeMap::new()
    }

    /// Reads an object with `read`, which must take all of its attributes.
    fn nested<T>(
        &mut self,
        _name: &str,
        _read: impl FnOnce(&mut Self) -> Result<T, Failure>,
    ) -> Result<Option<T>, Failure> {
        Ok(None)
    }
}

/// Returns an environment variable that is set and not empty.
pub fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

/// Replaces a leading `~` by the home directory.
pub fn expand_home(path: &str) -> PathBuf {
    match path.strip_prefix("~/") {
        Some(rest) => PathBuf::from(variable("HOME").unwrap_or_default()).join(rest),
        None => path.into(),
    }
}

/// Reads a file whose path may start with `~`.
pub fn read_text(path: &str) -> Result<String, Failure> {
    isopod_base::text::read(expand_home(path))
        .map_err(|error| format!("cannot read {path}: {error}").into())
}
