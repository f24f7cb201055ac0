//! The node's engine: it owns containers, images, volumes and events, in memory over a small
//! journal, and speaks no wire format.
//!
//! Containers outlive it: each has a supervisor process of its own, and an engine that starts
//! again takes up what runs. `DESIGN.md` tells what is durable, in which order it is written, and
//! what a restart does with operations that a crash cut in half.
//!
//! ```no_run
//! # async fn example() -> isopod_engine::Result<()> {
//! use isopod_engine::{Config, CreateContainer, Engine, WaitCondition};
//!
//! let engine = Engine::open(Config::for_host()?).await?;
//! let mut request = CreateContainer::default();
//! request.config.image = "debian".into();
//! request.config.cmd = Some(vec!["true".into()]);
//! let id = engine.create_container(request).await?.id;
//! let exit = engine.wait_container(&id, WaitCondition::NextExit).await?;
//! engine.start_container(&id).await?;
//! assert_eq!(exit.result().await.exit_code, 0);
//! # Ok(())
//! # }
//! ```

mod access;
mod app_holds;
mod background;
mod budgets;
mod builds;
mod byte_stream;
mod config;
mod container_store;
mod containers;
mod creation;
mod data_root;
mod directory;
mod engine;
mod error;
mod events;
mod exec;
pub mod failpoint;
mod files;
mod filters;
mod health;
mod host;
mod images;
mod inspect;
mod journal;
mod live;
mod logs;
mod model;
mod mount_request;
mod networks;
mod pattern;
mod plugins;
mod readiness;
mod removal;
mod reserve;
pub mod rootless;
mod runtime;
mod signal;
mod spec;
mod streams;
mod supervision;
mod system;
mod tasks;
mod times;
mod trace;
mod tree;
mod volumes;

pub use access::{CreateSocket, Permission, Scope, Socket};
pub use builds::{BuildImage, BuildOptions, BuildProgress, BuildStream, CacheBounds, Keychain};
pub use builds::{ClientContexts, ContextTransfer};
pub use config::{Config, Proxies};
pub use data_root::{check_data_root, foreign_engine};
pub use engine::Engine;
pub use engine::OpenOptions;
pub use error::{Error, ErrorKind, Result};
pub use images::ImageFiles;
pub use isopod_network::pools::Pool as AddressPool;
pub use isopod_network::{FirewallMode, Subnet};
pub use live::{Budgets, LiveConfig};
pub use model::*;
pub use networks::OverlayDriver;
pub use networks::{NetworkOptions, TakeOver, network_names, predefined_network_id};
pub use spec::apparmor_profile;
pub use streams::{Attached, InputSink, OutputStream};
pub use tasks::ContainerWait;
pub use times::parse as parse_time;
pub use {isopod_oci::runtime::IdMapping, spec::IdMappings};
