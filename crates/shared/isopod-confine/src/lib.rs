//! Unprivileged worker processes, and the channel that feeds them.
//!
//! A privileged parent keeps the credentials and binds the ports. It sends sockets and settings to a
//! worker, which parses what the network sends and can open no file. The crate knows no protocol.
//!
//! ```
//! use isopod_confine::{Channel, Launch, Worker};
//!
//! async fn serve(mut channel: Channel) -> std::io::Result<()> {
//!     while let Some(text) = channel.receive::<String>().await? {
//!         assert_eq!(text, "hello");
//!         channel.acknowledge().await?;
//!     }
//!     Ok(())
//! }
//!
//! tokio::runtime::Runtime::new()?.block_on(async {
//!     Worker::start(Launch::Task, serve).await?.call(&"hello", &[]).await
//! })?;
//! # Ok::<(), std::io::Error>(())
//! ```

mod channel;
mod log_level;
mod sandbox;
mod syscalls;
mod worker;

pub use channel::Channel;
pub use worker::{Launch, Worker, run_worker};
