//! The Docker Engine API (1.24 to 1.53) over [`isopod_engine::Engine`]: wire format only.
//!
//! Requests become the engine's domain types at this edge and its answers become documents of
//! `isopod_docker_types`; what a container *is* is decided below. The crate also holds the
//! daemon's outside: its command line (dockerd's flags), sockets and signals.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use isopod_docker_api::{Listener, Owner, serve};
//! use isopod_engine::{Config, Engine, OpenOptions};
//!
//! let engine = Engine::open(Config::for_host()?, OpenOptions::default()).await?;
//! let listener = Listener::bind("/run/isopod.sock".as_ref(), Owner::default())?;
//! serve(engine, vec![listener], &[], std::future::pending()).await;
//! # Ok(())
//! # }
//! ```

// BuildKit's handlers nest the futures of the engine, the registry and HTTP more than 128 deep.
#![recursion_limit = "256"]

mod api;
mod apps;
mod audit;
mod body;
mod buildkit;
mod call;
mod connection;
mod convert;
mod daemon;
mod delegate;
mod detach;
mod error;
mod extension;
mod frame;
pub mod fuzzing;
mod gate;
mod hijack;
mod jobs;
mod listen;
mod log_archive;
mod masks;
mod proxy;
mod query;
mod router;
mod routes;
mod server;
mod upgrade;
mod variables;
mod version;
mod withheld;

pub use daemon::{Additions, engine_main};
pub use delegate::{Claim, Delegate};
pub use extension::{Extension, FrontEnd, Serving};
pub use listen::{ListenError, Listener, Owner};
pub use server::serve;
