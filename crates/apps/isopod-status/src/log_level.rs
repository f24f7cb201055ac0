//! `isopod log-level`: shows, sets or withdraws the level that overrides every daemon's own.

use std::io::{ErrorKind, Write};
use std::path::Path;

use anyhow::{Context, Result, anyhow};
use isopod_base::files::FileError;
use isopod_command::Operands;
use isopod_command::output::stdout;
use isopod_daemon::log::{parse_level, request};

use crate::Action;

/// The word for no request: each daemon logs at the level of its own configuration.
const DEFAULT: &str = "default";

pub(crate) static COMMAND: Action = Action {
    names: &["log-level"],
    usage: "[debug|info|warn|error|default]",
    summary: "Show or change the log level of this machine's daemons, without a restart",
    details: "Within a second, the level reaches the engine, the proxy, releases, the cluster, the store and the \
              registry. It overrides their own settings until `default` or the next boot. Root reaches the \
              system's daemons, and any other user only their own rootless ones.",
    examples: &[
        ("log-level debug", "Log every decision"),
        ("log-level", "Show the level that was set"),
        ("log-level default", "Return each daemon to its own level"),
    ],
    operands: Operands::AtMost(1),
    run: |(), flags| {
        let level = run(&request::file(), flags.operands.first().map(String::as_str))?;
        writeln!(stdout(), "{level}")?;
        warn_about_system_daemons();
        Ok(0)
    },
    ..Action::DEFAULT
};

/// Makes the change that `word` names, if any, and returns the level that the file then holds.
fn run(file: &Path, word: Option<&str>) -> Result<String> {
    match word {
        None => {}
        Some(DEFAULT) => request::remove(file).map_err(explain)?,
        Some(name) => {
            let level = parse_level(name).with_context(|| {
                format!("invalid level {name:?}: expected debug, info, warn, error or default")
            })?;
            request::write(file, level).map_err(explain)?;
        }
    }

    let text = match std::fs::read_to_string(file) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(DEFAULT.to_owned()),
        text => text.map_err(FileError::at("read", file))?,
    };
    let level = parse_level(text.trim()).with_context(|| {
        format!("{} names no level, and is ignored: run `isopod log-level default`", file.display())
    })?;
    Ok(level.to_string())
}

fn explain(error: FileError) -> anyhow::Error {
    let advice = match error.source.kind() {
        ErrorKind::PermissionDenied => ": run this as the user of the daemons, such as with sudo",
        _ => "",
    };
    anyhow!("cannot change the log level: {}{advice}", isopod_base::chain(&error))
}

/// A user who may use the system's engine would otherwise take her request to reach it.
fn warn_about_system_daemons() {
    let is_user = !rustix::process::geteuid().is_root();
    let has_own_file = std::env::var_os(request::FILE_VARIABLE).is_some();
    if is_user && !has_own_file && Path::new("/run/isopod").exists() {
        let text = "this is the level of your rootless daemons; for the system's, use sudo";
        // The level is set whether or not anyone reads this.
        writeln!(std::io::stderr(), "warning: {text}").ok();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_level_is_shown_set_and_withdrawn() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("isopod/log-level");
        for (word, expected) in [
            (None, Some("default")),
            (Some("default"), Some("default")),
            (Some("DEBUG"), Some("debug")),
            (Some("loud"), None),
            (None, Some("debug")),
            (Some("warning"), Some("warn")),
            (Some("default"), Some("default")),
        ] {
            assert_eq!(run(&file, word).ok().as_deref(), expected, "{word:?}");
        }
        assert!(!file.exists());
    }

    #[test]
    fn a_file_that_cannot_be_used_is_named() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("log-level");
        std::fs::write(&file, "loud").unwrap();
        assert!(run(&file, None).unwrap_err().to_string().contains("log-level names no level"));

        let error = run(&file.join("below"), Some("debug")).unwrap_err().to_string();
        assert!(error.starts_with("cannot change the log level: create /"), "{error}");
    }
}
