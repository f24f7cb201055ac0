//! Validates, plans and applies a configuration.
//!
//! All three are walks over one dependency graph whose nodes are blocks, not instances, so the
//! graph stays as small as the configuration. An apply adds a task for each change of its plan.
//! The engine does no IO of its own: providers, provisioners, progress and the journal are traits
//! in [`Context`]. A [`Plan`] is plain data.
//!
//! ```no_run
//! # fn example(context: &isopod_infra_engine::Context<'_>) {
//! let (plan, diagnostics) = context.plan(&Default::default(), Default::default());
//! println!("{} changes, {} diagnostics", plan.changes.len(), diagnostics.len());
//! # }
//! ```

mod ancestry;
mod apply;
mod checks;
mod declarations;
mod decode;
mod deferral;
mod deprecation;
mod destroy;
mod diff;
mod ephemeral;
mod execute;
mod graph;
mod instances;
mod moves;
mod operations;
mod order;
mod plan;
mod proposed;
mod providers;
mod provisioners;
mod relevant;
mod schedule;
mod scope;
mod targets;
mod values;
mod walk;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use isopod_base::lock;
use isopod_infra_config::Config;
use isopod_infra_language::Result;
#[cfg(doc)]
use isopod_infra_model::Plan;
use isopod_infra_model::{Object, ObjectId, Providers, Provisioners};
use isopod_infra_values::Value;

pub use decode::decode;
pub use moves::relocate;
pub use operations::Inspector;

/// The configuration and the connections to the outside that every operation needs.
#[derive(Clone, Copy)]
pub struct Context<'a> {
    /// The modules.
    pub config: &'a Config,
    /// Starts providers.
    pub providers: &'a dyn Providers,
    /// Runs provisioners.
    pub provisioners: &'a dyn Provisioners,
    /// Whether a provisioner's output is shown although its arguments are sensitive.
    pub shows_sensitive: bool,
    /// Receives progress.
    pub progress: &'a (dyn Fn(&ObjectId, Event<'_>) + Sync),
    /// The name of the workspace.
    pub workspace: &'a str,
    /// The number of operations that may run at once.
    pub parallelism: usize,
    /// Once set, no further operation starts.
    pub interrupted: &'a AtomicBool,
}

/// Progress on one object.
#[derive(Clone, Copy)]
pub enum Event<'a> {
    /// An operation begins on an object with these attributes.
    Started(Operation, &'a Value),
    /// An operation ended with these attributes, or failed.
    Finished(Operation, Option<&'a Value>),
    /// A provisioner of this type begins.
    Provisioning(&'a str),
    /// A provisioner of this type printed a line.
    Output(&'a str, &'a str),
}

/// A call to a provider that users see.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the variants name the calls")]
pub enum Operation {
    Refresh,
    Import,
    Read,
    Open,
    Close,
    Create,
    Update,
    Delete,
}

/// Keeps the results of an apply as they arrive. With `sync`, a call returns only once its record
/// is on the disk.
pub trait Journal: Sync {
    /// Notes that a provider is about to change an object.
    fn begin(&self, id: &ObjectId, operation: Operation, sync: bool) -> Result<()>;

    /// Stores or removes objects, all or none, which ends the operations on them.
    fn record(&self, objects: &[(ObjectId, Option<Arc<Object>>)], sync: bool) -> Result<()>;
}
