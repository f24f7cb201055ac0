//! Client for provider plugins, protocols 5 and 6.
//!
//! The two protocols differ only in some method names and two field numbers, so one set of
//! messages serves both. Schemas of resource types stay encoded until they are asked for.
//!
//! ```no_run
//! use isopod_infra_model::Provider;
//!
//! let plugin = isopod_infra_plugin::Plugin::start("./terraform-provider-null".as_ref(), None)?;
//! println!("{:?}", plugin.resource_types(isopod_infra_model::Mode::Managed));
//! # Ok::<(), isopod_infra_language::Diagnostic>(())
//! ```

mod error;
mod identity;
mod log;
mod messages;
mod process;
mod provider;
mod schema;
mod tls;

pub use provider::Plugin;
