//! `isopod proxy serve`: HTTP and HTTPS for the engine's containers.
//!
//! The engine starts this process, and it is a client of the engine. It turns the labels of
//! containers into routes for a confined `isopod-proxy` worker, and keeps the settings and the
//! certificates in a directory. The commands for people, such as `proxy ls`, are in `isopod-cli`.
//!
//! ```
//! assert!(isopod_proxy_cli::is_internal(&["serve".into()]));
//! assert!(!isopod_proxy_cli::is_internal(&["ls".into()]));
//! ```

mod address;
mod authorities;
mod certificates;
mod cluster;
mod control;
mod controller;
mod directory;
mod engine;
mod firewall;
mod health;
mod issued_certificates;
mod own_certificates;
mod plan;
mod ports;
mod serve;
mod settings;
mod site;
mod status;

use std::ffi::OsString;
use std::io::Write;
use std::path::Path;

use anyhow::anyhow;

const SERVE: &str = "serve";
/// The argument of the confined process.
const WORKER: &str = "worker";

/// Returns whether the words after `proxy` name one of this crate's processes.
pub fn is_internal(words: &[OsString]) -> bool {
    words.first().is_some_and(|word| word == SERVE || word == WORKER)
}

/// Runs the process, and returns its exit code.
pub fn main(arguments: Vec<OsString>) -> i32 {
    let result = match arguments.get(1..).unwrap_or_default() {
        [word] if word == WORKER => isopod_proxy::run_worker().map_err(Into::into),
        [word, data, run, rest @ ..]
            if word == SERVE && (rest.is_empty() || rest == ["rootless"]) =>
        {
            serve::main(Path::new(data), Path::new(run), !rest.is_empty())
        }
        _ => Err(anyhow!("the engine starts the proxy by itself; see `isopod proxy --help`")),
    };

    let Err(error) = result else { return 0 };
    // If standard error is closed, only the exit code is left.
    writeln!(std::io::stderr(), "isopod: {}", isopod_base::chain(error.as_ref())).ok();
    1
}
