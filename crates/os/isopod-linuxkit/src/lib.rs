//! LinuxKit's YAML and image label, and the OCI bundles that they describe. This crate does no IO.
//!
//! ```
//! let mut config = isopod_linuxkit::Config::default();
//! config.append("os.yml", "services: [{name: web, image: nginx}]")?;
//! assert_eq!(config.services[0].image(), "nginx");
//! let error = config.append("more.yml", "\nservice: []").unwrap_err();
//! assert!(error.to_string().starts_with("more.yml:2:1: unknown key \"service\""));
//! # Ok::<(), isopod_linuxkit::Error>(())
//! ```

mod bundle;
mod config;
mod error;
mod schema;
mod unit;
mod values;

pub use bundle::{Bundle, ImageDefaults};
pub use config::{Config, Error, Item, Package};
pub use error::SettingError;
pub use unit::service_unit;

/// The image label that holds a package's container settings.
pub const CONFIG_LABEL: &str = "org.mobyproject.config";
