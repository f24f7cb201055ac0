//! The node's engine: it owns containers, images, volumes and events, in memory over a small
//! journal, and speaks no wire format.
//!
//! Containers outlive it: each has a supervisor process of its own, and an engine that starts
//! again takes up what runs. `DESIGN.md` tells what is durable, in which order it is written, and
//! what a restart does with operations that a crash cut in half.
//!
//! ```no_run
//! # async fn example() -> isopod_engine::Result<()> {
//! use isopod_engine::{Config, CreateContainer, CreateOptions, Engine, OpenOptions, WaitCondition};
//!
//! let engine = Engine::open(Config::for_host()?, OpenOptions::default()).await?;
//! let mut request = CreateContainer::default();
//! request.config.image = "debian".into();
//! request.config.cmd = Some(vec!["true".into()]);
//! let id = engine.creator.create(request, CreateOptions::default()).await?.id;
//! let exit = engine.tasks.wait_container(&id, WaitCondition::NextExit).await?;
//! engine.tasks.start_container(&id).await?;
//! assert_eq!(exit.result().await.exit_code, 0);
//! # Ok(())
//! # }
//! ```

mod access;
mod app_defaults;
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

pub use access::{CreateSocket, Permission, Scope, Socket, SocketService};
pub use budgets::BudgetService;
pub use builds::{BuildImage, BuildOptions, BuildProgress, BuildStream, CacheBounds, Keychain};
pub use builds::{BuildPurpose, BuildService, ClientContexts, ContextTransfer, Entitlement};
pub use config::{Config, Proxies};
pub use containers::ContainerService;
pub use creation::{ContainerCreator, CreateOptions};
pub use data_root::{check_data_root, foreign_engine};
pub use engine::{Engine, OpenOptions};
pub use error::{Error, ErrorKind, Result};
pub use events::EventService;
pub use exec::ExecService;
pub use files::FileService;
pub use health::HealthService;
pub use images::{ImageFiles, ImageService};
pub use inspect::InspectService;
pub use isopod_network::pools::Pool as AddressPool;
pub use isopod_network::{FirewallMode, Subnet};
pub use live::{Budgets, LiveConfig, LiveSettings};
pub use logs::LogService;
pub use model::*;
pub use networks::{NetworkOptions, TakeOver, network_names, predefined_network_id};
pub use networks::{NetworkService, OverlayDriver};
pub use plugins::PluginService;
pub use spec::{SpecService, apparmor_profile};
pub use streams::{Attached, InputSink, OutputStream};
pub use system::SystemService;
pub use tasks::{ContainerWait, TaskService};
pub use times::parse as parse_time;
pub use volumes::VolumeService;
pub use {isopod_oci::runtime::IdMapping, spec::IdMappings};
