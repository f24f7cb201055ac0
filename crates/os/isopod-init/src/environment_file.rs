//! Reads the files of `EnvironmentFile=`, in the syntax of systemd.exec(5).

use std::io::{self, ErrorKind, Write};

use anyhow::{Context, Result};
use isopod_environment_file::{Content, parse};

/// Returns a file's assignments in order. As in systemd, the prefix `-` skips a file that cannot be
/// read, for whatever reason.
pub(crate) fn read(setting: &str) -> Result<Vec<(String, String)>> {
    let optional_path = setting.strip_prefix('-');
    let path = optional_path.unwrap_or(setting);
    match std::fs::read(path).and_then(assignments) {
        Err(error) if optional_path.is_some() => {
            if error.kind() != ErrorKind::NotFound {
                // A warning that cannot be written must not stop the unit.
                writeln!(io::stderr(), "the environment file {path} is skipped: {error}").ok();
            }
            Ok(Vec::new())
        }
        outcome => outcome.with_context(|| format!("cannot read {path}")),
    }
}

/// Returns the assignments, and skips all other lines as systemd does.
fn assignments(file: Vec<u8>) -> io::Result<Vec<(String, String)>> {
    let entries = parse(&file).map_err(|error| io::Error::new(ErrorKind::InvalidData, error))?;
    let assignments = entries.into_iter().filter_map(|entry| match entry.content {
        Content::Assignment { name, value } => Some((name, value)),
        Content::Comment | Content::Stray => None,
    });
    Ok(assignments.collect())
}
