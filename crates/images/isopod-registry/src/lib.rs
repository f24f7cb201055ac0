//! A client of the OCI distribution protocol: resolve, pull, push, authentication, mirrors.
//!
//! Speaks distribution-spec 1.1 and what docker's registries did before it, through
//! `isopod-http`. It knows nothing of where content is stored: blobs leave it
//! as chunks ([`BlobReader`]) and enter it through [`BlobSource`].
//!
//! ```no_run
//! # async fn pull() -> Result<(), isopod_registry::Error> {
//! use isopod_registry::{Client, Config, Reference};
//! let client = Client::new(Config::from_environment()?)?;
//! let nginx = Reference::parse("nginx").expect("valid").with_default_tag();
//! let repository = client.repository(&nginx, None);
//! let document = repository.manifest(&nginx).await?;
//! let manifest = isopod_oci::image::Manifest::parse(&document.bytes).expect("an image");
//! for layer in &manifest.layers {
//!     let mut reader = repository.open_blob(layer, 0).await?;
//!     while let Some(chunk) = reader.chunk().await? {
//!         let _ = chunk; // hash, decompress, unpack
//!     }
//! }
//! # Ok(()) }
//! ```

mod answer;
mod auth;
mod blob;
mod call;
mod challenge;
mod client;
mod config;
mod credentials;
mod docker_config;
mod download;
mod endpoint;
mod error;
mod helper;
mod list;
mod manifest;
mod reference;
mod referrers;
mod registries;
mod upload;

pub use answer::Answer;
pub use blob::BlobReader;
pub use client::{Client, Login, Repository};
pub use config::{Config, InsecureRegistry, Mirror, ParallelDownload};
pub use credentials::{AuthConfig, Credentials};
pub use docker_config::{DockerConfig, DockerConfigError};
pub use download::Download;
pub use error::Error;
pub use helper::HelperError;
pub use isopod_http::{
    BlobSource, ConfigError, ProxySettings, RequestError, Scheme, Timeouts, Url, UrlError,
};
pub use manifest::Document;
pub use reference::{DEFAULT_DOMAIN, DEFAULT_TAG, Reference, ReferenceError};
pub use registries::Registries;
pub use upload::{PushProgress, Pushed};
