//! Pulls and pushes images between registries and an image store, without an engine.
//!
//! `isopod-registry` speaks the protocol and `isopod-images` keeps the content. This crate decides
//! what to move and in which order, and reports progress in Docker's words. It knows nothing of
//! containers or events.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use isopod_registry::{Client, Config, Reference};
//! use isopod_transfer::{Options, Reporter, Transfer};
//!
//! let store = isopod_images::Images::open(isopod_images::Options::new("/var/tmp/images"))?;
//! let transfer = Transfer::new(Client::new(Config::from_environment()?)?);
//! let report = Reporter::from_fn(|step| eprintln!("{} {}", step.id, step.status));
//! let alpine = Reference::parse("alpine:3")?;
//! let pulled = transfer.pull(&store, &alpine, &Options::default(), &report).await?;
//! println!("{}", pulled.image.id);
//! # Ok(()) }
//! ```

mod error;
mod plan;
mod progress;
mod pull;
mod push;
mod select;

use std::sync::Arc;

use isopod_oci::image::Platform;
use isopod_registry::{Client, Credentials, Reference};
use tokio::sync::Semaphore;

pub use error::Error;
pub use progress::{Counter, Progress, Reporter};
pub use pull::Pulled;
pub use push::{PushedImage, local_tags};

/// The largest image configuration that is read.
pub const MAX_CONFIG_BYTES: usize = 8 << 20;

/// Pulls and pushes. Clones share connections and concurrency limits.
#[derive(Debug, Clone)]
pub struct Transfer {
    client: Client,
    downloads: Arc<Semaphore>,
    uploads: Arc<Semaphore>,
}

/// Options of one pull or push.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// The platform to pull, by default the host's; or the only one to push, by default all.
    pub platform: Option<Platform>,
    /// Credentials that take precedence over those of the client's configuration.
    pub credentials: Option<Credentials>,
}

impl Transfer {
    /// Uses dockerd's default limits: three downloads and five uploads at a time.
    pub fn new(client: Client) -> Self {
        Self::with_limits(client, 3, 5)
    }

    /// Limits how many layers are downloaded and uploaded at a time, over all transfers.
    pub fn with_limits(client: Client, downloads: usize, uploads: usize) -> Self {
        let limit = |count: usize| Arc::new(Semaphore::new(count.max(1)));
        Self { client, downloads: limit(downloads), uploads: limit(uploads) }
    }

    /// Returns a transfer with another client, under the same limits.
    #[must_use]
    pub fn with_client(&self, client: Client) -> Self {
        Self { client, ..self.clone() }
    }

    /// Returns the registry client.
    pub fn client(&self) -> &Client {
        &self.client
    }
}

/// Returns the name under which the store keeps a reference, with `:latest` if it has neither tag
/// nor digest.
pub fn canonical_name(reference: &Reference) -> String {
    let full = reference.with_default_tag();
    match full.digest() {
        // A name is kept under its digest alone; the tag beside it says nothing more.
        Some(digest) => full.with_digest(digest.clone()).to_string(),
        None => full.to_string(),
    }
}
