//! Compose files: reading, merging, checking, and planning what must change.
//!
//! The crate does no IO. It reads through a [`Source`], compares the project with an [`Observed`]
//! state, and returns a printable [`Plan`]. `isopod-compose-executor` runs plans.
//!
//! ```
//! use std::path::Path;
//! use isopod_compose::{LoadOptions, Observed, Source, UpOptions, load, up};
//!
//! struct One;
//! impl Source for One {
//!     fn read(&self, _: &Path) -> std::io::Result<String> {
//!         Ok("services: {web: {image: nginx}}".to_owned())
//!     }
//!     fn exists(&self, path: &Path) -> bool {
//!         path.ends_with("compose.yaml")
//!     }
//!     fn variable(&self, _: &str) -> Option<String> {
//!         None
//!     }
//!     fn variables(&self) -> std::collections::BTreeMap<String, String> {
//!         Default::default()
//!     }
//! }
//!
//! let options = LoadOptions {
//!     directory: "/srv/shop".into(),
//!     files: vec!["/srv/shop/compose.yaml".into()],
//!     ..LoadOptions::default()
//! };
//! let (project, _warnings) = load(&One, &options)?;
//! let plan = up(&project, &Observed::default(), &UpOptions::default())?;
//! assert_eq!(plan.to_string().lines().next(), Some("  1  create network shop_default"));
//! # Ok::<(), isopod_compose::ComposeError>(())
//! ```

mod check;
mod command;
mod context;
mod copies;
mod emit;
mod env_file;
mod error;
mod interpolate;
pub mod jobs;
mod load;
mod merge;
mod node;
mod paths;
mod plan;
mod project;
mod rehearsal;
mod resolve;
mod schema;
mod shape;
mod short;
mod stored;
mod wal;
mod yaml;

pub use check::{MAX_SCALE, check_build_platform, check_deployable, check_runnable};
pub use command::{SplitCommand, split_command};
pub use error::{ComposeError, Warning};
pub use interpolate::{Variable, find_variables};
pub use load::{
    FILE_NAMES, LoadOptions, Skip, Source, is_true, load, load_environment, load_partly,
    normalize_name,
};
pub use node::{Kind, Node, Place, Tag};
pub use paths::{is_remote_context, join_path};
pub use plan::SCALED_DOWN;
pub use plan::{
    Drift, Observed, ObservedContainer, Plan, Step, UpOptions, build_order, config_hash,
    container_name, down, down_services, labels, ordered, reconcile, restart, service_of, start,
    stop, up,
};
pub use project::{Condition, Dependency, Project, Service};
pub use schema::field_paths;
pub use shape::parse_duration;
pub use stored::is_secret_variable;
pub use wal::KEEP_WAL_LABEL;
pub use yaml::{FILE_LIMIT_BYTES, parse as parse_yaml};
