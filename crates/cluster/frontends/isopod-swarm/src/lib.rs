//! Serves Docker's swarm API as a front end of the cluster.
//!
//! The engine runs this as `isopod swarm-member` while it belongs to a swarm, and forwards the routes
//! that [`is_lifecycle`] and [`is_served`] name. The process keeps `isopod server` or `isopod agent`
//! running. The rules of swarm's objects are in `isopod-swarm-model`.
//!
//! ```
//! assert!(isopod_swarm::is_lifecycle("POST", "/swarm/init"));
//! assert!(isopod_swarm::is_served("GET", "/services"));
//! assert!(!isopod_swarm::is_served("GET", "/images/json"));
//! ```

mod addresses;
mod attachments;
mod autolock;
mod cgroups;
mod cleanup;
mod daemon;
mod encryption;
mod engine;
mod events;
mod grants;
mod http;
mod leases;
mod member;
mod membership;
mod plugins;
mod process;
mod reconciler;
mod roles;
mod routes;
mod store;
mod tokens;

use std::ffi::OsString;
use std::io::Write;

use isopod_base::lock;
use isopod_daemon::log;

pub use routes::{is_lifecycle, is_served};

/// Runs `isopod swarm-member DATA_ROOT EXEC_ROOT` until its standard input ends.
pub fn main(arguments: Vec<OsString>) -> i32 {
    let [_, data_root, exec_root] = &arguments[..] else {
        let text = "isopod: the engine starts swarm-member by itself; see isopod swarm --help";
        // The exit code says the same if the stream is closed.
        writeln!(std::io::stderr(), "{text}").ok();
        return 125;
    };
    log::to_stderr(log::LevelFilter::INFO, false).follow_requests();

    // The input ends, or fails, with the engine. The cluster's process stays, and the next member
    // adopts it.
    std::thread::spawn(|| {
        std::io::copy(&mut std::io::stdin(), &mut std::io::sink()).ok();
        std::process::exit(0);
    });
    let paths = member::Paths { data_root: data_root.into(), exec_root: exec_root.into() };
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    let Err(error) = runtime.and_then(|runtime| runtime.block_on(daemon::run(paths)));
    tracing::error!("cannot serve the swarm API: {error}");
    1
}

/// Returns a random ID in Docker's form.
fn new_id() -> String {
    isopod_swarm_model::derive_id(&isopod_base::id::random_bytes::<32>())
}
