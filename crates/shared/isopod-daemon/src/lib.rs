//! Logging, signals, `sd_notify` and Prometheus metrics for daemons. It binds no socket and knows
//! no daemon's flags.
//!
//! ```no_run
//! # async fn example() -> std::io::Result<()> {
//! use isopod_daemon::{log, notify, signals};
//!
//! log::to_stderr(log::LevelFilter::INFO, true);
//! let stop = signals::stop()?;
//! notify::send("READY=1");
//! tracing::info!(signal = stop.await.name(), "shutting down");
//! notify::send("STOPPING=1");
//! # Ok(()) }
//! ```

pub mod log;
pub mod metrics;
pub mod notify;
pub mod signals;
