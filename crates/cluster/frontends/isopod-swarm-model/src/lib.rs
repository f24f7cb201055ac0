//! Docker's swarm objects on Kubernetes objects: validation, translation and plans, without IO.
//!
//! ```
//! use isopod_swarm_model::{Kind, Record, Service, check_service, decode, translate};
//!
//! let body = br#"{"Name": "web", "TaskTemplate": {"ContainerSpec": {"Image": "nginx"}}}"#;
//! let spec = decode(body, "ServiceSpec")?;
//! check_service(&spec)?;
//! let record = Record::new(Kind::Service, "web", "id", spec, Default::default());
//! let objects = translate(Service(&record), &[], &[], 0)?;
//! assert!(objects.iter().any(|object| object["kind"] == "Deployment"));
//! # Ok::<(), isopod_swarm_model::Error>(())
//! ```

pub mod assignment;
pub mod attachment;
pub mod cluster;
mod container;
pub mod document;
mod engine_settings;
mod error;
pub mod file;
mod filters;
pub mod json;
pub mod labels;
pub mod leases;
pub mod network;
mod node;
mod placement;
pub mod plugins;
mod pod;
mod record;
pub mod rollout;
mod schema;
pub mod service;
pub mod slots;
pub mod spec;
mod status;
pub mod subnets;
mod task;
mod translate;
mod validation;

pub use error::{Error, Result};
pub use filters::Filters;
pub use node::{Node, node_id};
pub use node::{NodeView, has_wireguard, registration_labels};
pub use record::{Kind, Record, derive_id, select};
pub use schema::decode;
pub use service::{Mode, Service};
pub use task::{Observed, Task};
pub use translate::{credentials_name, translate};
pub use validation::check_files;
pub use validation::check_service;
