//! A client of the Kubernetes API, with informers, work queues and leader election.
//!
//! Objects are `serde_json::Value`s. [`Object`], [`Key`] and [`LabelSelector`] come from
//! `isopod-kube-schema`, so pure crates can use them too.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use isopod_kube_client::{Client, Config, Informer, Object, Query, Resource, WorkQueue};
//!
//! let client = Client::new(&Config::load(None, None)?, "example")?;
//! let pods = Informer::start(&client, &Resource::PODS, Query::default());
//! let queue = WorkQueue::new();
//! let changed = queue.clone();
//! pods.on_change(move |change| changed.add(change.object().key()));
//! pods.synced().await;
//! loop {
//!     let key = queue.next().await;
//!     println!("{key}: {:?}", pods.get(&key).map(|pod| pod["status"]["phase"].clone()));
//!     queue.done(&key);
//! }
//! # }
//! ```

mod beat;
mod cache;
mod client;
mod config;
mod credential_plugin;
mod dialer;
mod discovery;
mod election;
mod error;
mod failover;
mod informer;
pub mod kubeconfig;
mod label_keys;
mod packed;
mod page;
mod queue;
mod recorder;
mod reflector;
mod resource;
mod shared;
mod token;
mod transport;
mod typed;
mod watch;

use isopod_base::lock;

pub use beat::until_beat;
pub use cache::TypedChange;
pub use client::{Client, Patch};
pub use config::{
    Config, ConfigError, SERVERS_EXTENSION, Source, default_data_directory, home_kubeconfig,
};
pub use discovery::{Discovered, Discovery};
pub use election::{Leadership, LeaseTerm};
pub use error::Error;
pub use informer::{Change, Informer};
pub use isopod_kube_schema::{Key, LabelSelector, Object};
pub use label_keys::unmerge_label_keys;
pub use packed::PackedList;
pub use queue::WorkQueue;
pub use recorder::Recorder;
pub use reflector::reflect_unmanaged;
pub use reflector::{Update, reflect};
pub use resource::{Query, Resource};
pub use shared::{Decoded, SharedReflector, SharedUpdate, Subscription};
pub use transport::{Body, Upgraded};
pub use typed::TypedInformer;
pub use watch::{Event, Watch};

/// Returns the current time as the API writes it.
pub fn now() -> String {
    isopod_kube_schema::format_time(isopod_base::times::Timestamp::now().seconds())
        .unwrap_or_default()
}

/// Returns the current time with microseconds, as Leases have it.
pub fn now_micro() -> String {
    let now = isopod_base::times::Timestamp::now();
    let nanos = now.nanos().rem_euclid(1_000_000_000) as u32;
    isopod_kube_schema::format_micro_time(now.seconds(), nanos).unwrap_or_default()
}
