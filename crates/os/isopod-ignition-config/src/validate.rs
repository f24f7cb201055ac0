//! The specification's rules beyond types and duplicates. Findings have the paths that
//! `ignition-validate` gives them.

mod devices;
mod nodes;
mod resources;
mod units;

use crate::report::Report;
use crate::types::Config;

struct Validator<'a> {
    minor: u8,
    report: &'a mut Report,
}

pub(crate) fn validate(config: &Config, minor: u8, report: &mut Report) {
    let mut validator = Validator { minor, report };
    validator.ignition(&config.ignition);
    validator.devices(&config.storage);
    validator.nodes(&config.storage);
    validator.units(&config.systemd.units, &config.storage);
}

impl Validator<'_> {
    /// Reports an error at `path.key` if `broken`.
    fn refuse(&mut self, broken: bool, path: &str, key: &str, message: &str) {
        if broken {
            self.report.error(join(path, key), message);
        }
    }

    fn absolute_path(&mut self, value: &str, path: &str, key: &str) {
        let message = if value.is_empty() {
            "a path is required".into()
        } else if !value.starts_with('/') {
            format!("{value:?} is not an absolute path")
        } else if clean(value) != value {
            format!("{value:?} is not in its simplest form: write {:?}", clean(value))
        } else {
            return;
        };
        self.report.error(join(path, key), message);
    }
}

fn join(path: &str, key: &str) -> String {
    if key.is_empty() { path.into() } else { format!("{path}.{key}") }
}

/// Pairs each item with its path in the configuration.
fn each<'a, T>(path: &str, items: &'a [T]) -> Vec<(String, &'a T)> {
    items.iter().enumerate().map(|(index, item)| (format!("{path}.{index}"), item)).collect()
}

fn is_set(text: &Option<String>) -> bool {
    text.as_ref().is_some_and(|text| !text.is_empty())
}

/// Simplifies a path, which counts from the root, without looking at any file system.
pub(crate) fn clean(path: &str) -> String {
    isopod_base::path::resolve("/", path)
}
