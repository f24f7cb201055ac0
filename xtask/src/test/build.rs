//! Compiles crates with clippy as the compiler, and collects what cargo reports.
//!
//! `clippy-driver` is rustc with more lints, and it generates code as well. One pass therefore
//! gives both the test executables and the lints, where `cargo clippy` would check every crate
//! and every dependency a second time.

use std::collections::BTreeSet;
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

/// An executable that cargo built.
pub(super) struct Executable {
    pub(super) path: PathBuf,
    pub(super) name: String,
    pub(super) is_test: bool,
    /// Cargo's kind of target, such as `lib`, `bin` or `test`.
    pub(super) kind: String,
    /// The folder of its crate.
    pub(super) directory: PathBuf,
}

impl Executable {
    /// Returns the name of its crate, which is that of the folder.
    pub(super) fn package(&self) -> &str {
        self.directory.file_name().and_then(|name| name.to_str()).unwrap_or_default()
    }
}

/// The results of one or more cargo calls.
#[derive(Default)]
pub(super) struct Build {
    pub(super) executables: Vec<Executable>,
    /// Crate names with their `.rlib` files.
    pub(super) libraries: BTreeSet<(String, PathBuf)>,
    /// Rendered warnings. Cargo repeats those of a crate that is up to date.
    pub(super) warnings: BTreeSet<String>,
}

impl Build {
    /// Runs `cargo build` with its progress and diagnostics on the terminal.
    pub(super) fn run(&mut self, root: &Path, arguments: &[&str]) -> Result<()> {
        let mut command = cargo(root, &["build", "--locked", "--message-format=json"]);
        // With this crate selected, every build enables the same features of third-party crates.
        command.args(["-p", "isopod-features"]).args(arguments);
        command.env("RUSTC_WORKSPACE_WRAPPER", tool("clippy-driver")?);
        let mut child = command.stdout(Stdio::piped()).spawn().context("run cargo")?;

        let messages = BufReader::new(child.stdout.take().context("cargo's output is piped")?);
        for line in messages.lines() {
            // Procedural macros may print lines of their own.
            if let Ok(message) = serde_json::from_str(&line.context("read cargo's output")?) {
                self.record(&message);
            }
        }
        ensure!(child.wait().context("wait for cargo")?.success(), "the build failed");
        Ok(())
    }

    /// Gives each test executable a second name, so that a build during a long run does not replace
    /// it. The link is in the same folder, where some tests keep their caches.
    pub(super) fn pin_tests(&mut self) -> Result<()> {
        for executable in self.executables.iter_mut().filter(|it| it.is_test) {
            let pinned = executable.path.with_extension("pinned");
            // An earlier run's link is in the way. If it stays, linking reports it.
            fs::remove_file(&pinned).ok();
            fs::hard_link(&executable.path, &pinned)
                .with_context(|| format!("link {}", pinned.display()))?;
            executable.path = pinned;
        }
        Ok(())
    }

    fn record(&mut self, message: &Value) {
        if let Some(text) = message["message"]["rendered"].as_str() {
            // A library and its unit tests report the same warnings.
            let is_repeated =
                message["message"]["level"] == "warning" && !self.warnings.insert(text.to_owned());
            if !is_repeated {
                // A closed stderr changes no result: cargo's status and `warnings` decide.
                std::io::stderr().write_all(text.as_bytes()).ok();
            }
        }
        self.executables.extend(executable(message));
        self.libraries.extend(library(message));
    }
}

fn executable(message: &Value) -> Option<Executable> {
    Some(Executable {
        path: message["executable"].as_str()?.into(),
        name: message["target"]["name"].as_str()?.to_owned(),
        is_test: message["profile"]["test"].as_bool()?,
        kind: message["target"]["kind"][0].as_str()?.to_owned(),
        directory: Path::new(message["manifest_path"].as_str()?).parent()?.to_owned(),
    })
}

fn library(message: &Value) -> Option<(String, PathBuf)> {
    // The `.rlib` of a selected crate is reported under its link beside `deps/`, which the next
    // build may replace. The `.rmeta` always has the lasting name.
    let files = message["filenames"].as_array()?.iter().filter_map(Value::as_str);
    let metadata = files.map(Path::new).find(|file| file.extension() == Some("rmeta".as_ref()))?;
    let name = message["target"]["name"].as_str()?.replace('-', "_");
    Some((name, metadata.with_extension("rlib")))
}

/// Finds a program of the Rust toolchain on `PATH`. Like a shell, it passes over directories that
/// cannot be searched.
pub(super) fn tool(name: &str) -> Result<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let found = std::env::split_paths(&path).map(|dir| dir.join(name)).find(|file| file.is_file());
    found.with_context(|| format!("{name} is not on PATH: run `rustup component add clippy`"))
}

/// Returns a command for the cargo that built xtask.
pub(super) fn cargo(root: &Path, arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO"));
    clear_crate_variables(&mut command);
    command.current_dir(root).args(arguments);
    command
}

/// Removes the variables that `cargo run` set for xtask. Build scripts that watch them would run again.
pub(super) fn clear_crate_variables(command: &mut Command) {
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            command.env_remove(name);
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_later_build_does_not_replace_a_pinned_test() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("suite-12");
        for version in ["first", "second"] {
            fs::write(&path, version).unwrap();
            let mut build = Build::default();
            build.record(&json!({
                "executable": path,
                "target": {"name": "suite", "kind": ["test"]},
                "profile": {"test": true},
                "manifest_path": "/a/Cargo.toml",
            }));
            build.pin_tests().unwrap();

            fs::remove_file(&path).unwrap();
            assert_eq!(fs::read_to_string(&build.executables[0].path).unwrap(), version);
        }
    }

    #[test]
    fn warnings_are_kept_once_and_libraries_under_their_lasting_names() {
        let mut build = Build::default();
        let warning = json!({"message": {"level": "warning", "rendered": "warning: unused\n"}});
        build.record(&warning);
        build.record(&warning);
        build.record(&json!({
            "target": {"name": "a-b"},
            "filenames": ["/t/liba_b.rlib", "/t/deps/liba_b-12.rmeta"],
        }));

        assert_eq!(Vec::from_iter(&build.warnings), ["warning: unused\n"]);
        let library = ("a_b".to_owned(), PathBuf::from("/t/deps/liba_b-12.rlib"));
        assert_eq!(build.libraries, [library].into());
        assert!(build.executables.is_empty());
    }
}
