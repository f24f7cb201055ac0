//! Reads the standard input of `env set` with the parser of `--env-file`. No error quotes the text.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use anyhow::{Result, bail};
use isopod_compose::{LoadOptions, Source, load_environment};

/// A file without a shell around it.
struct Input<'a>(&'a str);

/// Returns the variables of an environment file.
///
/// # Errors
/// It takes a value from the shell. Compose would read `pa$word` as `pa`, and store that.
pub(super) fn parse(text: &str) -> Result<BTreeMap<String, String>> {
    let options =
        LoadOptions { env_files: vec!["/standard input".into()], ..LoadOptions::default() };
    let Ok((values, warnings)) = load_environment(&Input(text), &options) else {
        bail!(
            "standard input is no environment file: check its quotes, and write each line as NAME=VALUE"
        );
    };

    // A name alone passes the shell's value on, unless it is a line of a quoted value.
    let is_bare = |line: &str| {
        let name = line.trim().trim_start_matches("export ");
        isopod_app_api::is_variable_name(name) && !values.values().any(|it| it.contains(name))
    };
    let warned =
        warnings.first().map(|warning| warning.place.as_ref().map_or(1, |place| place.line));
    if let Some(number) = text.lines().position(is_bare).map(|index| index + 1).or(warned) {
        bail!(
            "line {number} has no value, or names a variable that the file does not set: put a value \
             with `$` between single quotes"
        );
    }
    Ok(values)
}

impl Source for Input<'_> {
    fn read(&self, _: &Path) -> io::Result<String> {
        Ok(self.0.to_owned())
    }

    fn exists(&self, _: &Path) -> bool {
        true
    }

    fn variable(&self, _: &str) -> Option<String> {
        None
    }

    fn variables(&self) -> BTreeMap<String, String> {
        BTreeMap::new()
    }
}
