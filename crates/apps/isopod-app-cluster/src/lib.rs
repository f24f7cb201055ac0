//! Applications on a cluster: the cluster as a runtime of the application service, and `isopod move`.
//!
//! It reaches the cluster only through the Kubernetes API.
//!
//! ```
//! assert!(!isopod_app_cluster::names_manifests(&["web".into(), "db".into()]));
//! ```

mod address;
mod causes;
mod commands;
mod compose;
mod conceal;
pub mod console;
mod deployed;
mod engine;
mod exec;
mod firewall;
mod gateway_api;
mod image_name;
mod images;
mod inspection;
mod jobs;
mod lifecycle;
mod logs;
pub mod maintenance;
mod manifests;
mod moving;
mod one_off;
mod pods;
mod processes;
mod readiness;
mod server;
#[cfg(test)]
mod stand_in;
mod tunnel;
mod visit;

use std::io::Write;
use std::time::Duration;

use anyhow::{Context, Result};
use isopod_command::{Command, Parsed};
use isopod_kube_client::Client;

pub use address::Address;
use commands::FLAGS;
pub use commands::{MANIFEST_FLAGS, apply_manifests, down, names_manifests};
pub use compose::backups;
pub use compose::copies::run_migrations;
pub use compose::pushes::share_pushes;
pub use compose::release::{Overview, Rollback, Server, WorkloadVerdict, run_releases};
pub use compose::removal::{Removal, Volumes};
pub use compose::timeline;
pub use compose::trash;
pub use compose::upkeep::run_upkeep;
pub use compose::visitors;
pub use compose::{Builder, Built, UpRequest, deploy, names_project};
pub use conceal::{PastValues, PathMasks, conceal};
pub use deployed::{Deployed, Reach, Survey};
pub use exec::Exec;
pub use firewall::BlockedIngress;
pub use lifecycle::Selection;
pub use logs::{LogRequest, print as print_logs, read as read_logs};
pub use moving::machines::safeguards::{Safeguards, SiteAccess, set_site_access};
pub use moving::{MOVE, ask, nodes, run_moves};
pub use one_off::{Overrides, run as run_one_off};
pub use processes::COMMANDS as PROJECT_COMMANDS;
use server::Policy;

type Action = Command<(), Result<()>>;

/// The exit code of a command that has printed its own message.
#[derive(Debug, thiserror::Error)]
#[error("exit status {0}")]
pub struct Exit(pub i32);

const MANAGER: &str = "isopod-up";
const DEFAULT_WAIT_TIMEOUT: Duration = Duration::from_secs(300);

/// Connects to the cluster of the machine that `--host` names.
pub async fn connect_by_host(flags: &Parsed) -> Result<Client> {
    Ok(server::connect(&Address::from_flags(flags)?, Policy::Running).await?.client)
}

/// Connects to a cluster. If it is this machine's own and does not run, it is started with its node.
pub async fn start(address: &Address) -> Result<()> {
    server::connect(address, Policy::StartNode).await.map(drop)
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
    given_wait_timeout(flags).unwrap_or(DEFAULT_WAIT_TIMEOUT)
}

/// Reads `--wait-timeout`.
pub fn given_wait_timeout(flags: &Parsed) -> Option<Duration> {
    // Zero is Compose's default, and means that no time is given.
    let seconds = flags.int("wait-timeout").filter(|seconds| *seconds > 0)?;
    // The limit keeps deadlines from overflowing.
    Some(Duration::from_secs(seconds.unsigned_abs().min(u32::MAX.into())))
}
