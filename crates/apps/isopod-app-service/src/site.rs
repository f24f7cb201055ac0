//! The two things that the service needs of a site: a store for documents, and a runtime.
//!
//! A value of either trait stands for one application, whose lock the caller holds. An error means
//! that the site was lost or that the operation is refused, and says nothing of a release. An open
//! transaction then stays open, and a later [`conclude`](crate::conclude) continues it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use isopod_app::verdict::{Instance, Observation};
use isopod_app::{
    Application, Patience, PendingVariables, Plan, Policy, Source, StoredVariables,
    VariableChanges, Variables,
};
use isopod_transaction::baseline::RuntimeLimits;
use isopod_transaction::plan::EarlierJournal;

use crate::begin::Proposal;
use crate::checkpoint::{Capture, Order};
use crate::conclusion::Conclusion;
use crate::error::Error;
use crate::revision::Revision;

/// The documents of an application. Once [`Store::save`] returns, the record is durable, and so is
/// every document that was stored before it.
#[allow(async_fn_in_trait, reason = "an operation runs on one thread")]
pub trait Store {
    /// The loss of the site, or a refusal.
    type Error: From<Error>;
    /// The definitions of a release's services, in the runtime's form.
    type Model;
    /// The runtime's instructions for the open transaction.
    type Work;

    /// The most that an application's variables may take, as JSON.
    const VARIABLES_BYTES_MAX: usize;

    /// Stores the record durably. Documents that it no longer names may be deleted.
    async fn save(&mut self, application: &Application) -> Result<(), Self::Error>;

    /// Returns the model of a kept release.
    fn model(&self, number: u64) -> Result<Self::Model, Self::Error>;

    /// Stores the model of a release.
    fn set_model(&mut self, number: u64, model: Self::Model) -> Result<(), Self::Error>;

    /// Stores the instructions for the transaction that is about to open.
    fn set_work(&mut self, work: Self::Work) -> Result<(), Self::Error>;

    /// Reads the instructions that an earlier isopod has stored for the open transaction.
    fn earlier_journal(&self) -> EarlierJournal;

    /// Returns a source, if the store has it.
    async fn source(&self, id: &str) -> Result<Option<Source>, Self::Error>;

    /// Stores a source. Returns `false` if it cannot be kept, and has then warned of that.
    async fn add_source(&mut self, id: &str, source: &Source) -> Result<bool, Self::Error>;

    /// Returns the application's variables.
    async fn variables(&self) -> Result<Variables, Self::Error>;

    /// Returns the variables that a preview gets from its application, or none if this is no preview.
    async fn inherited_variables(&self) -> Result<StoredVariables, Self::Error>;

    /// Changes the application's variables durably.
    async fn change_variables(&mut self, changes: &VariableChanges) -> Result<(), Self::Error>;

    /// Returns the changes that wait for the outcome of their release.
    async fn pending(&self) -> Result<Option<PendingVariables>, Self::Error>;

    /// Stores the pending changes durably, or deletes them if `pending` is `None`.
    async fn set_pending(&mut self, pending: Option<PendingVariables>) -> Result<(), Self::Error>;
}

/// The place where an application runs.
#[allow(async_fn_in_trait, reason = "an operation runs on one thread")]
pub trait Runtime: Store {
    /// The word for an instance, such as `container`.
    const INSTANCE: &'static str;
    /// The limits that follow from its health checks.
    const LIMITS: RuntimeLimits;
    /// Whether exit code 0 proves that an instance has ended by itself. On an engine it does not:
    /// a container that a shutdown has stopped may show that code too.
    const TELLS_EXIT_FROM_STOP: bool;

    /// Returns the application's instances.
    async fn observe(&self) -> Result<Observation, Self::Error>;

    /// Returns the number of replicas of each service, where it is known. For a stopped service,
    /// this is the number that a start would give it.
    async fn replicas(&self) -> Result<BTreeMap<String, u32>, Self::Error>;

    /// Sends a request through each route of a service, as a visitor would.
    async fn probe(&self, service: &str, instances: &[Instance]) -> Result<Probe, Self::Error>;

    /// Returns what else is known of a failed instance, such as its last output, as the end of a
    /// sentence. It may hold secrets.
    async fn explain(&self, service: &str, instance: &Instance) -> String;

    /// Reports whether the open transaction waits for its services to work.
    fn is_verified(&self) -> bool;

    /// Takes a checkpoint of the application's data, with its [`State`](crate::checkpoint::State). A
    /// failure that leaves the site as it was is no error.
    async fn take_checkpoint(
        &mut self,
        application: &Application,
        order: &Order<'_>,
    ) -> Result<Capture, Self::Error>;

    /// Restores the data that the open transaction still lacks. A failure closes the transaction.
    async fn restore_data(
        &mut self,
        application: &mut Application,
    ) -> Result<StepResult, Self::Error>;

    /// Brings the services to the last release. Waits only for services that others depend on.
    async fn apply(
        &mut self,
        application: &Application,
        guidance: &Guidance,
    ) -> Result<StepResult, Self::Error>;

    /// Does the steps of the last release that only follow its success.
    async fn complete(&mut self, application: &Application) -> Result<StepResult, Self::Error>;

    /// Removes the instances of services, and waits until they are gone.
    async fn remove(&mut self, services: &BTreeSet<String>) -> Result<StepResult, Self::Error>;

    /// Brings the services of a plan back to the release `fallback`.
    async fn revert(
        &mut self,
        fallback: u64,
        plan: &Plan,
        guidance: &Guidance,
    ) -> Result<StepResult, Self::Error>;

    /// Returns `model` with the definitions that some `services` have in `other`.
    fn mix(model: Self::Model, other: &Self::Model, services: &BTreeSet<String>) -> Self::Model;

    /// Translates a release that differs from the `current` one only by these revisions, and its `plan`,
    /// into the runtime's form. It builds nothing.
    async fn translate(
        &mut self,
        application: &Application,
        current: u64,
        revisions: &[Revision],
        plan: &Plan,
    ) -> Result<Proposal<Self::Model, Self::Work>, Self::Error>;

    /// Adds what the runtime records of a release that has succeeded.
    fn commit(&self, application: &mut Application);

    /// Deletes what an ended transaction has made needless. A failure is only a warning.
    async fn clean_up(&mut self, application: &Application, conclusion: &Conclusion);

    /// Reports whether `rollback --cancel` has named this request.
    async fn is_canceled(&self, request_id: &str) -> bool;

    /// Returns the time since some instant in the past, by a monotonic clock.
    fn now(&self) -> Duration;

    /// Waits.
    async fn sleep(&self, duration: Duration);

    /// Passes progress on to the user.
    fn report(&self, event: Event<'_>);
}

/// The result of a step that has ended. A failure's first line is its cause, and the others may be a
/// container's output.
pub type StepResult = Result<(), String>;

/// This crate's instructions to a runtime that applies a release, or returns from one.
#[derive(Clone, Debug, Default)]
pub struct Guidance {
    /// Whether an earlier attempt was interrupted.
    pub is_resumed: bool,
    /// Whether a failure is followed by a return.
    pub is_undone_on_failure: bool,
    /// Whether a failed step stops only the steps that depend on it, as in a return.
    pub outlasts_failures: bool,
    /// The limit for all waits together.
    pub timeout: Option<Duration>,
    /// The time that each service gets while another waits for it.
    pub patience: BTreeMap<String, Patience>,
    /// The terms on which each service is judged meanwhile.
    pub policies: BTreeMap<String, Policy>,
    /// The services to leave as they are, such as the jobs that an earlier attempt has finished.
    pub finished: BTreeSet<String>,
    /// The services that were broken before the release. They are awaited only for the sake of a
    /// service that depends on them.
    pub broken: BTreeSet<String>,
}

/// The result of asking a service's routes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Probe {
    /// All of them answer, or it has none.
    Answers,
    /// The instance with this index has this problem.
    Fault(usize, String),
    /// No request reaches the proxy, for a reason that no release repairs.
    Unknown(String),
}

/// A report of progress for the user.
#[derive(Clone, Copy, Debug)]
pub enum Event<'a> {
    /// An instance is not ready yet.
    Waiting(&'a Instance),
    /// An instance works, or has completed.
    Ready(&'a Instance),
    /// The release has failed, and returns.
    Returning {
        /// The number of the failed release.
        from: u64,
        /// The number of the fallback.
        to: u64,
    },
    /// A line about the operation.
    Note(&'a str),
    /// The last line of a release that has succeeded.
    Committed(&'a str),
    /// A problem that does not stop the operation.
    Warning(&'a str),
}
