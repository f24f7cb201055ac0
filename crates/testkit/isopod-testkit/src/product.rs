//! The product's binaries for tests of other crates: always present and never stale.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::OnceLock;

use serde_json::Value;

/// Set by `scripts/test -p CRATE`, which skips the tests that need a binary of another crate.
const NO_BUILD: &str = "ISOPOD_TEST_NO_BUILD";

/// Returns the `isopod` binary under test: the one that `ISOPOD_BIN` names, or else one that
/// cargo brings up to date first.
///
/// # Panics
/// If the binary does not build.
#[must_use]
pub fn isopod() -> PathBuf {
    static BUILT: OnceLock<PathBuf> = OnceLock::new();
    BUILT.get_or_init(|| named_or_built("ISOPOD_BIN", "isopod")).clone()
}

/// Returns the `isobox` binary under test, as [`isopod`] does, by `ISOBOX_BIN`.
///
/// # Panics
/// If the binary does not build.
#[must_use]
pub fn isobox() -> PathBuf {
    static BUILT: OnceLock<PathBuf> = OnceLock::new();
    BUILT.get_or_init(|| named_or_built("ISOBOX_BIN", "isobox")).clone()
}

/// Returns the `isopod-init` binary under test, as [`isopod`] does, by `ISOPOD_INIT_BIN`.
///
/// # Panics
/// If the binary does not build.
#[must_use]
pub fn init() -> PathBuf {
    static BUILT: OnceLock<PathBuf> = OnceLock::new();
    BUILT.get_or_init(|| named_or_built("ISOPOD_INIT_BIN", "isopod-init")).clone()
}

/// Returns the small client under test, as [`isopod`] does, by `ISOPOD_REMOTE_BIN`.
///
/// # Panics
/// If the binary does not build.
#[must_use]
pub fn small_client() -> PathBuf {
    named_or_built("ISOPOD_REMOTE_BIN", "isopod-remote")
}

fn named_or_built(variable: &str, package: &str) -> PathBuf {
    if let Some(path) = std::env::var_os(variable) {
        return path.into();
    }
    if std::env::var_os(NO_BUILD).is_some() {
        let test = std::thread::current().name().unwrap_or("a test").to_owned();
        crate::skip(&test, &format!("needs {package}; run scripts/test AREA, or set {variable}"));
        // The runner gives each test a process of its own, so this ends no other test.
        std::process::exit(0);
    }
    let mut cargo = Command::new(env!("CARGO"));
    // Build scripts watch these variables, which cargo also sets for a running test.
    for (name, _) in std::env::vars_os() {
        let prefixes = ["CARGO_PKG_", "CARGO_MANIFEST_", "OUT_DIR"];
        if prefixes.iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
            cargo.env_remove(name);
        }
    }
    let output = cargo
        .args(["build", "--quiet", "--locked", "--message-format=json-render-diagnostics"])
        .args(["--package", package, "--package", "isopod-features"])
        .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")))
        .stderr(Stdio::inherit())
        .output()
        .expect("cargo runs");
    assert!(output.status.success(), "{package} does not build");
    let messages = serde_json::Deserializer::from_slice(&output.stdout).into_iter::<Value>();
    messages
        .map_while(Result::ok)
        .filter(|message| message["target"]["name"] == package)
        .find_map(|message| message["executable"].as_str().map(PathBuf::from))
        .expect("cargo names the binary")
}
