//! The site's API: one service for the applications of an engine and of its cluster.
//!
//! ```text
//! engine ──/v1──▶ site-server ──▶ site-worker ──▶ isopod-release │ isopod-app-cluster
//!                 authorize,      wait its turn,
//!                 store, stream   find the place, change
//! ```
//!
//! [`place`], [`reads`] and [`changes`] need no server. A client calls them itself for an engine or
//! a cluster that has no site, such as dockerd or another Kubernetes.

mod audit;
mod authorize;
mod backups;
pub mod changes;
pub mod checkpoints;
mod collector;
mod forks;
mod git;
mod keys;
mod operations;
mod past;
mod people;
pub mod place;
mod present;
pub mod reads;
mod routes;
mod server;
mod streams;
mod uploads;
mod worker;

use std::path::PathBuf;

use isopod_app_api::{Code, Limits, Problem};
use serde::{Deserialize, Serialize};

pub use routes::Page;
pub use server::main as server_main;
pub use worker::up::{Deployer, Deployment, Releaser};
pub use worker::{main as worker_main, waiting_text};

const LIMITS: Limits = Limits {
    request_bytes: 16 << 20,
    queued_per_application: 32,
    queued: 256,
    event_bytes: 1 << 20,
    finished: 128,
};

/// The engine that a server belongs to. Its run-time directory is the working directory.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Machine {
    data_root: PathBuf,
    /// Whether it is the system's engine. Any other says nothing about the machine's cluster.
    is_system: bool,
    /// Whether the server belongs to one user's dashboard, and not to an engine. It then has no data
    /// root, and changes only that user's cluster, or an engine that keeps no records.
    #[serde(default)]
    is_private: bool,
}

/// Describes an error for a client.
pub fn problem_of(error: &anyhow::Error) -> Problem {
    use isopod_app_service::Error as Refusal;

    if let Some(worker::up::Described(problem)) = error.downcast_ref() {
        return problem.clone();
    }
    let refusal = match error.downcast_ref() {
        Some(isopod_release::Error::Refused(refusal)) => Some(refusal),
        _ => error.downcast_ref(),
    };
    let code = match (error.downcast_ref::<Problem>(), refusal) {
        (Some(problem), _) => problem.code,
        (_, Some(refusal @ Refusal::Losses(losses))) => {
            return Problem {
                losses: losses.clone(),
                ..Problem::new(Code::Losses, refusal.to_string())
            };
        }
        (_, Some(Refusal::NoSource { .. })) => Code::NoSource,
        (_, Some(Refusal::NoOutput(_))) => Code::NotFound,
        (_, Some(Refusal::VariablesTooLarge(..) | Refusal::VariableTooLong { .. })) => {
            Code::TooLarge
        }
        _ if error.is::<isopod_app_cluster::Exit>() => {
            return Problem::new(
                Code::Reported,
                "the release has failed: its events have the cause",
            );
        }
        _ => Code::Failed,
    };
    Problem::new(code, isopod_base::chain(error.as_ref()).to_string())
}
