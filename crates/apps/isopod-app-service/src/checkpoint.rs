//! Checkpoints: the one before a release, and the return of the data to one.
//!
//! ```text
//! begin ─ stop, and set the present data aside ─ restore ─ apply ─ verify ─ commit
//!                        └─▶ return, on the present data
//! ```
//!
//! `isopod_transaction::checkpoints` has the rules for taking and keeping them.

use std::collections::{BTreeMap, BTreeSet};

use isopod_app::{
    Application, Author, Baseline, Checkpoint, CheckpointReason, DataReturn, Inventory, Loss,
    LossClass, Origin, Outcome, Release, Source, StoredVariables, Transaction, Variable,
    VariableChanges,
};
use isopod_transaction::checkpoints::{is_covered, is_needed};
use isopod_transaction::machine::{self, Remains};
use serde::{Deserialize, Serialize};

use crate::begin::Proposal;
use crate::data::{ATTEMPTS_MAX, INTERRUPTED, complete_restore};
use crate::site::{Event, Runtime, StepResult, Store};
use crate::variables::{find_source, settle_variables};

/// The request for a checkpoint.
#[derive(Clone, Debug)]
pub struct Order<'a> {
    /// Its reason. For [`CheckpointReason::SetAside`] the services are stopped in place of a pause,
    /// and stay so, since any later write would be lost.
    pub reason: CheckpointReason,
    /// The command.
    pub author: &'a Author,
    /// The checkpoint that is about to be restored. The new one has all that this would replace.
    pub covering: Option<&'a str>,
}

/// The result of an [`Order`].
#[derive(Clone, Debug)]
pub enum Capture {
    /// It was taken.
    Taken(Checkpoint),
    /// There is no data, or for an hourly one none has changed.
    Needless,
    /// It was not taken, for this cause.
    Missed(String),
    /// The runtime takes none. The text says so.
    Unsupported(&'static str),
}

/// All that a checkpoint has besides the data. It holds secrets.
#[derive(Clone, Serialize, Deserialize)]
pub struct State<Model> {
    /// The release that ran and its definitions, unless the application was down.
    pub release: Option<(Release, Model)>,
    /// Everything that the application used.
    pub inventory: Inventory,
    /// The number of the last release.
    last_number: u64,
    sources: BTreeMap<String, Source>,
    variables: StoredVariables,
}

/// A runtime that can return to a checkpoint.
#[allow(async_fn_in_trait, reason = "an operation runs on one thread")]
pub trait Restorer: Runtime {
    /// Stops all services, and makes the data equal to a checkpoint's. It starts nothing. After a
    /// failure or an interruption, another call begins again.
    async fn restore_checkpoint(&mut self, id: &str) -> Result<StepResult, Self::Error>;
}

impl<Model> State<Model> {
    /// Reads the present one.
    ///
    /// # Errors
    /// The site was lost.
    pub async fn read<S: Store<Model = Model>>(
        store: &S,
        application: &Application,
    ) -> Result<Self, S::Error> {
        let mut sources = BTreeMap::new();
        let mut release = None;
        if let Some(current) = application.current_release().filter(|it| it.is_kept) {
            for id in BTreeSet::from_iter(current.services.values().map(|it| &it.source_id)) {
                sources.extend(find_source(store, id).await?.map(|source| (id.clone(), source)));
            }
            release = Some((current.clone(), store.model(current.number)?));
        }

        let last_number = application.releases.last().map_or(0, |last| last.number);
        let inventory = application.inventory.clone();
        Ok(Self {
            release,
            inventory,
            last_number,
            sources,
            variables: store.variables().await?.own,
        })
    }

    /// Returns the IDs of the images that its release needs.
    #[must_use]
    pub fn images(&self) -> BTreeSet<&str> {
        let services = self.release.iter().flat_map(|(release, _)| release.services.values());
        let ids =
            services.flat_map(|it| it.mounted_image_ids.split(' ').chain([it.image_id.as_str()]));
        ids.filter(|id| !id.is_empty()).collect()
    }

    /// Makes the runtime's proposal for this state's release a return to the checkpoint `id`. The
    /// history may have dropped that release, so all of it comes from here.
    ///
    /// # Errors
    /// The site was lost.
    pub async fn complete<S: Store<Model = Model>>(
        &self,
        store: &mut S,
        application: &Application,
        id: &str,
        accepted: &BTreeSet<String>,
        proposal: &mut Proposal<Model, S::Work>,
    ) -> Result<(), S::Error> {
        for (source_id, source) in &self.sources {
            if find_source(store, source_id).await?.is_none() {
                store.add_source(source_id, source).await?;
            }
        }

        let release = &mut proposal.release;
        release.origin = Origin::Rollback(self.last_number);
        if let Some((earlier, _)) = &self.release {
            release.origin = Origin::Rollback(earlier.number);
            earlier.deployment().clone_into(&mut release.deployment_id);
            release.commit.clone_from(&earlier.commit);
            for (name, service) in &mut release.services {
                if let Some(known) = earlier.services.get(name).filter(|it| it.is_same(service)) {
                    service.policy.clone_from(&known.policy);
                    service.source_id.clone_from(&known.source_id);
                    service.is_job |= known.is_job;
                }
            }
        }

        release.data_from = Some(id.to_owned());
        proposal.variables = Some(self.passwords(&store.variables().await?.own));
        let may_discard = discarding(application).is_accepted(accepted);
        proposal.data_return =
            Some(DataReturn { checkpoint: id.to_owned(), may_discard, has_begun: false });
        Ok(())
    }

    /// Returns the changes that bring back the passwords of its data. As after any rollback, the other
    /// stored values stay for the next deployment, so that a revoked key is not stored again.
    fn passwords(&self, present: &StoredVariables) -> VariableChanges {
        let mut changes = VariableChanges::default();
        for (name, earlier) in &self.variables {
            if earlier.is_password || present.get(name).is_some_and(|it| it.is_password) {
                let marked = Variable { is_password: true, ..earlier.clone() };
                changes.values.insert(name.clone(), Some(marked));
            }
        }
        changes
    }
}

/// Takes the checkpoint before a release that needs one, and returns its ID. The release goes on
/// without it, since it may be the very cure for a full disk.
pub(crate) async fn before_release<R: Runtime>(
    site: &mut R,
    application: &Application,
    release: &Release,
    baseline: &Baseline,
    applied: &BTreeSet<String>,
) -> Result<Option<String>, R::Error> {
    if !is_covered(application) || !is_needed(release, baseline, applied) {
        return Ok(None);
    }

    let order =
        Order { reason: CheckpointReason::Release, author: &release.author, covering: None };
    match site.take_checkpoint(application, &order).await? {
        Capture::Taken(checkpoint) => {
            announce(site, &checkpoint);
            return Ok(Some(checkpoint.id));
        }
        Capture::Needless => {}
        Capture::Missed(_) | Capture::Unsupported(_) if release.backup.is_some() => {}
        Capture::Missed(cause) => site.report(Event::Warning(&format!(
            "no checkpoint was taken, so `rollback --data` cannot undo this release: {cause}"
        ))),
        Capture::Unsupported(text) => site.report(Event::Note(&format!(
            "No checkpoint: {text}. `rollback --data` undoes only an `up --backup`."
        ))),
    }
    Ok(None)
}

/// Reports a new checkpoint, with whatever it lacks.
pub fn announce<R: Runtime>(site: &R, checkpoint: &Checkpoint) {
    let Checkpoint { id, gaps, .. } = checkpoint;
    site.report(Event::Note(&format!("Checkpoint {id}  Taken")));
    for gap in gaps {
        site.report(Event::Note(&format!("Checkpoint {id}  {gap}")));
    }
}

/// Returns the data to the checkpoint of the open transaction, if that names one.
///
/// A success leaves the transaction to its next phase, which is the return if the present data could
/// not be set aside. A failure closes it.
///
/// # Errors
/// The site was lost. The transaction then stays open.
pub async fn restore<R: Restorer>(
    site: &mut R,
    application: &mut Application,
) -> Result<StepResult, R::Error> {
    let data_return = application.transaction.as_ref().and_then(|open| open.data_return.clone());
    let Some(data_return) = data_return else { return Ok(Ok(())) };
    if !data_return.has_begun
        && let Err(cause) = set_aside(site, application, &data_return).await?
    {
        return turn_back(site, application, &cause).await;
    }

    let id = &data_return.checkpoint;
    let mut result = Err(INTERRUPTED.to_owned());
    while result.is_err() && count_attempt(site, application).await? {
        result = site.restore_checkpoint(id).await?;
    }
    let undo = open_parts(application).0.checkpoint.as_deref().map(command_for);
    if let Err(cause) = result {
        return give_up(site, application, id, &cause, undo).await.map(Err);
    }

    // Once a service runs on the data, a second restore would undo its writes.
    complete_restore(site, application).await?;
    open_parts(application).1.data_return = None;
    site.save(application).await?;

    tracing::info!(checkpoint = id, "restored the application's data");
    site.report(Event::Note(&format!("Checkpoint {id}  Restored")));
    if let Some(command) = undo {
        site.report(Event::Note(&format!("For a week, {command} undoes this")));
    }
    Ok(Ok(()))
}

/// Returns the command that goes to a checkpoint.
pub(crate) fn command_for(id: &str) -> String {
    format!("`isopod rollback --data --checkpoint {id}`")
}

/// Keeps the present data as a checkpoint, and records that it may now be replaced.
async fn set_aside<R: Runtime>(
    site: &mut R,
    application: &mut Application,
    data_return: &DataReturn,
) -> Result<StepResult, R::Error> {
    let mut capture = Capture::Missed(INTERRUPTED.to_owned());
    if count_attempt(site, application).await? {
        let author = open_parts(application).0.author.clone();
        let covering = Some(data_return.checkpoint.as_str());
        let order = Order { reason: CheckpointReason::SetAside, author: &author, covering };
        capture = site.take_checkpoint(application, &order).await?;
    }

    let cause = match capture {
        Capture::Taken(checkpoint) => {
            announce(site, &checkpoint);
            open_parts(application).0.checkpoint = Some(checkpoint.id);
            None
        }
        Capture::Needless => None,
        Capture::Missed(cause) => Some(cause),
        Capture::Unsupported(text) => Some(text.to_owned()),
    };
    if let Some(cause) = cause {
        let Loss { id, text } = discarding(application);
        if !data_return.may_discard {
            return Ok(Err(format!(
                "cannot set the present data aside: {cause}. With --accept {id}, {text}"
            )));
        }
        site.report(Event::Warning(&format!("{text}: {cause}")));
    }

    // The later release must not start on the earlier data. The next attempt saves this.
    let open = open_parts(application).1;
    open.data_return = Some(DataReturn { has_begun: true, ..data_return.clone() });
    open.fallback = None;
    open.attempts = 0;
    Ok(Ok(()))
}

/// Fails a return that has replaced no data, so that the services start again as they were.
async fn turn_back<R: Runtime>(
    site: &mut R,
    application: &mut Application,
    cause: &str,
) -> Result<StepResult, R::Error> {
    tracing::warn!("the data is not returned: {cause}");
    let (release, open) = open_parts(application);
    release.data_from = None;
    open.data_return = None;
    if open.fallback.is_some() {
        machine::fail(application, cause, Remains::Services(BTreeSet::new()));
        return Ok(Ok(()));
    }

    application.transaction = None;
    application.releases.pop();
    site.save(application).await?;
    settle_variables(site, application).await?;
    Ok(Err(format!(
        "{cause}\nNothing was rolled back. If services were stopped, `isopod up` starts them."
    )))
}

/// Closes a return whose restore has failed for good, and returns the text for the user.
async fn give_up<R: Runtime>(
    site: &mut R,
    application: &mut Application,
    id: &str,
    cause: &str,
    undo: Option<String>,
) -> Result<String, R::Error> {
    tracing::warn!(checkpoint = id, "the restore has failed");
    let release = open_parts(application).0;
    release.outcome = Outcome::Failed;
    release.cause = format!("cannot restore checkpoint {id}");
    application.current = Some(release.number);
    application.transaction = None;
    site.save(application).await?;
    settle_variables(site, application).await?;

    let other = undo.map(|command| format!(", or go back with {command}")).unwrap_or_default();
    Ok(format!(
        "{cause}\nThe data may be half restored, so the services stay stopped. Fix this and repeat {}{other}.",
        command_for(id)
    ))
}

/// Records that a step begins. Returns `false` if its attempts are used up.
async fn count_attempt<S: Store>(
    store: &mut S,
    application: &mut Application,
) -> Result<bool, S::Error> {
    let open = open_parts(application).1;
    if open.attempts >= ATTEMPTS_MAX {
        return Ok(false);
    }
    open.attempts += 1;
    store.save(application).await.map(|()| true)
}

/// Returns the loss of a return whose present data cannot be set aside.
fn discarding(application: &Application) -> Loss {
    let text = "the writes since the checkpoint are lost for good".to_owned();
    Loss::new(LossClass::Delete, &application.name, text)
}

fn open_parts(application: &mut Application) -> (&mut Release, &mut Transaction) {
    let both = application.releases.last_mut().zip(application.transaction.as_mut());
    both.expect("data returns only while its transaction is open")
}
