//! Applications on a cluster: the cluster as a runtime of the application service, and `isopod move`.
//!
//! It reaches the cluster only through the Kubernetes API. Apart from [`names_manifests`], its items
//! are plumbing between isopod's crates.
//!
//! ```
//! assert!(isopod_app_cluster::names_manifests(&["--cluster".into()]));
//! ```

mod causes;
mod commands;
mod compose;
mod engine;
mod follow;
mod images;
mod jobs;
mod lifecycle;
mod logs;
mod manifests;
mod moving;
mod one_off;
mod pods;
mod readiness;
mod server;
mod transfers;
mod tunnel;
mod visit;

use std::io::Write;
use std::time::Duration;

use anyhow::{Context, Result};
use isopod_command::{Command, Parsed};
use isopod_kube_client::Client;

use commands::FLAGS;
pub use commands::names_manifests;
#[doc(hidden)]
pub use commands::{DOWN, UP};
#[doc(hidden)]
pub use compose::release::run_releases;
#[doc(hidden)]
pub use follow::COMMANDS as PROJECT_COMMANDS;
#[doc(hidden)]
pub use moving::{MOVE, run_moves};
use server::Policy;
#[doc(hidden)]
pub use transfers::{changed_secrets, mark_stop_order};

type Action = Command<(), Result<()>>;

/// The exit code of a command that has printed its own message.
#[doc(hidden)]
#[derive(Debug, thiserror::Error)]
#[error("exit status {0}")]
pub struct Exit(pub i32);

const MANAGER: &str = "isopod-up";

/// Connects to the cluster of the machine that `--host` names.
#[doc(hidden)]
pub async fn connect_by_host(flags: &Parsed) -> Result<Client> {
    Ok(server::connect(flags, Policy::Running).await?.client)
}

fn block_on(command: impl Future<Output = Result<()>>) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let result = runtime.block_on(command);
    // A thread that waits for input is not waited for.
    runtime.shutdown_background();
    result
}

/// Asks a question on the terminal, and returns whether the answer is yes.
fn confirm(question: &str) -> Result<bool> {
    write!(std::io::stderr(), "{question} [y/N] ")?;
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer).context("cannot read the answer")?;
    Ok(matches!(answer.trim().to_ascii_lowercase().as_str(), "y" | "yes"))
}

fn wait_timeout(flags: &Parsed) -> Duration {
    Duration::from_secs(flags.int("wait-timeout").unwrap_or(300).unsigned_abs())
}
