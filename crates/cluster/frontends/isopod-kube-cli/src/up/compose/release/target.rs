//! The cluster and its record as the target of the open transaction.

use std::convert::Infallible;
use std::io::Write;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use isopod_client::api::apps::{Application, Origin, Phase};
use isopod_command::output::{is_broken_pipe, stderr, stdout};
use isopod_kube_client::{Client, Object, Resource};
use isopod_kube_workload::object_name;
use isopod_transaction::{PhaseOutcome, Target, Verdict, summary};
use serde_json::json;
use tracing::Instrument;

use super::super::history::History;
use super::super::rollout;
use super::super::{Interrupted, of_services, placement, removal, status_of, warn};
use super::planning::Return;
use super::task::{self, Task};
use super::{Change, domains, verify};
use crate::up::manifests::label;

const CANCEL_POLL: Duration = Duration::from_secs(1);

struct ClusterTarget<'a> {
    client: &'a Client,
    history: &'a mut History,
    task: Task,
}

/// Runs the record's transaction to its end. Fails unless it commits.
pub(super) async fn finish(client: &Client, history: &mut History) -> Result<()> {
    let span = tracing::info_span!(
        "release",
        namespace = %history.query.namespace,
        release = history.application.releases.last().map(|release| release.number)
    );
    conclude(client, history).instrument(span).await
}

async fn conclude(client: &Client, history: &mut History) -> Result<()> {
    let Some(task) = history.task.clone() else { return Ok(()) };
    let mut application = history.application.clone();
    let is_up = application.releases.last().is_some_and(|release| release.origin == Origin::Up);

    let mut target = ClusterTarget { client, history, task };
    let driven = isopod_transaction::drive(&mut target, &mut application, true).await;
    let Some(conclusion) = driven.map_err(|error| error.context(Interrupted))? else {
        return Ok(());
    };

    match conclusion.verdict {
        verdict @ Verdict::Committed(_) => tracing::info!(?verdict, "the release is committed"),
        verdict => tracing::warn!(?verdict, "the release has failed"),
    }

    let spared = match conclusion.verdict {
        Verdict::Committed(_) if is_up => Some(&[][..]),
        // A Job that did not run again stays for its log.
        Verdict::Committed(_) | Verdict::Reverted(_) => Some(&[Resource::JOBS][..]),
        Verdict::RevertFailed(_) | Verdict::Failed => None,
    };
    // The next release deletes what stays.
    if let Some(spared) = spared
        && let Err(error) = removal::prune(client, history, &history.query, spared).await
    {
        warn(format!("cannot delete the objects of older releases: {error:#}"));
    }

    let line = conclusion.message().map_err(|text| anyhow!(text))?;
    Ok(writeln!(stdout(), "{line}")?)
}

impl Target for ClusterTarget<'_> {
    type Error = anyhow::Error;

    async fn save(&mut self, application: &Application) -> Result<()> {
        let before = std::mem::replace(&mut self.history.application, application.clone());
        let saved = self.history.save(self.client).await;
        saved.inspect_err(|_| self.history.application = before)
    }

    async fn perform(&mut self, application: &Application, phase: Phase) -> Result<PhaseOutcome> {
        let release = application.releases.last().context("the transaction has no release")?;
        let attempt = application.transaction.as_ref().map(|open| open.attempts);
        tracing::info!(?phase, attempt, "beginning a phase");
        let result = match phase {
            Phase::Apply => self.cancelable(&release.request_id, self.apply(release.number)).await,
            Phase::Verify => {
                self.cancelable(&release.request_id, self.verify(release.number)).await
            }
            Phase::Revert => self.revert(application).await,
        };

        match result {
            Ok(()) => {
                tracing::debug!(?phase, "the phase has succeeded");
                Ok(PhaseOutcome::Succeeded)
            }
            Err(error) if is_loss(&error) => Err(error),
            Err(error) => {
                let cause = format!("{error:#}");
                tracing::warn!(?phase, "the phase has failed: {}", summary(&cause));
                Ok(PhaseOutcome::Failed(cause))
            }
        }
    }

    async fn commit(&mut self, _: &mut Application, begun: u64, committed: u64) -> Result<()> {
        // A release that changed nothing may still have other numbers of replicas.
        if committed != begun {
            self.history.set_model(committed, self.history.model(begun)?.clone());
        }
        Ok(())
    }
}

impl ClusterTarget<'_> {
    async fn apply(&self, number: u64) -> Result<()> {
        let query = &self.history.query;
        let services = self.history.model(number)?;
        let application =
            task::assemble(self.client, &query.namespace, services, &self.task.steps).await?;

        self.remove_controllers(&self.task.removed_first).await?;
        rollout::deploy(self.client, &application, query, &self.task.options).await
    }

    async fn verify(&self, number: u64) -> Result<()> {
        let Self { client, history, task } = self;
        let query = &history.query;
        let services = history.model(number)?;
        let application = task::assemble(client, &query.namespace, services, &task.steps).await?;
        verify::services(client, &application, query, &task.options).await?;
        domains::check_race(client, query, &task.new_hosts).await?;
        verify::domains(client, services, &task.steps, query).await?;

        let mut change = Change::new(application);
        change.built_images.clone_from(&task.built_images);
        change.image_node.clone_from(&task.image_node);
        placement::copy_images(client, query, &change).await;

        self.remove_controllers(&task.removed_last).await?;
        // No release has an orphan that an earlier isopod deployed, so pruning would spare it.
        let is_recorded =
            |name: &&String| history.services().any(|service| object_name(service) == **name);
        for name in task.removed_last.iter().filter(|name| !is_recorded(name)) {
            removal::remove_objects(client, &of_services(query, [name])).await?;
        }
        Ok(())
    }

    async fn revert(&self, application: &Application) -> Result<()> {
        let Some(fallback) = application.transaction.as_ref().and_then(|open| open.fallback) else {
            return Ok(());
        };
        tracing::info!(to = fallback, "returning to the last good release");
        writeln!(stderr(), "The release has failed; returning to release {fallback}")?;

        let query = &self.history.query;
        let Return { removed, steps, services } =
            Return::plan(application, self.history.model(fallback)?, &self.task.replicas);
        let earlier = task::assemble(self.client, &query.namespace, &services, &steps).await?;

        // One of them may be a renamed database, which must be gone before the old one starts.
        self.remove_controllers(&removed).await?;
        rollout::deploy(self.client, &earlier, query, &self.task.options.for_return()).await
    }

    /// Runs `work` until `rollback --cancel` names its request.
    async fn cancelable(
        &self,
        request_id: &str,
        work: impl Future<Output = Result<()>>,
    ) -> Result<()> {
        let watch = async || -> Result<Infallible> {
            loop {
                tokio::time::sleep(CANCEL_POLL).await;
                // The work itself meets an API that does not answer.
                if self.history.is_canceled(self.client, request_id).await.unwrap_or(false) {
                    bail!("the release was canceled");
                }
            }
        };
        tokio::select! {
            result = Box::pin(work) => result,
            Err(error) = watch() => Err(error),
        }
    }

    /// Deletes the controllers of services, and waits until their pods have ended. Their Secrets
    /// stay, since an earlier release may need them.
    async fn remove_controllers(&self, names: &[String]) -> Result<()> {
        if names.is_empty() {
            return Ok(());
        }

        let own = of_services(&self.history.query, names);
        for resource in removal::CONTROLLERS {
            for controller in removal::list(self.client, &resource, &own).await? {
                let options = json!({"propagationPolicy": "Background"});
                self.client.delete(&resource, &controller.key(), &options).await?;
                tracing::debug!(object = %label(&controller), "deleted a controller");
                writeln!(stdout(), "{} deleted", label(&controller))?;
            }
        }
        removal::await_absence(self.client, &Resource::PODS, &own).await
    }
}

/// Reports whether a failure comes from the loss of the API or of the reader of the output, and so
/// says nothing of the release. The status of a request without an answer is 0.
pub(super) fn is_loss(error: &anyhow::Error) -> bool {
    matches!(status_of(error), Some(0 | 429 | 503 | 504)) || is_broken_pipe(error.as_ref())
}
