//! A release of a project on a cluster: all of its services change, or all return to the last good one.
//!
//! The client plans it ([`planning`]) and opens its transaction in the record. A server then takes
//! its [`ticket`] and drives it ([`server`], [`site`]). Where none does, the client drives it.

pub(super) mod data;
mod data_job;
mod domains;
pub(super) mod observe;
pub(crate) mod output;
mod overview;
mod planning;
mod review;
mod revise;
mod server;
mod site;
mod task;
mod ticket;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use anyhow::Result;
use isopod_app_service::{self as service, Deployment, Proposal, RollbackRequest, StandIn};
use isopod_client::api::apps::{self, Source, VariableUpdate};
use isopod_compose::Project;
use isopod_kube_client::{Client, Query};
use isopod_kube_compose::Application;

use super::history::{History, Services};
use super::images::confinement::Confinement;
use super::review::{Review, settle};
use super::rollout::Options;
use super::{Interrupted, lock, unmounted, variables};
use crate::console::{self, stdout};
use crate::engine::Engine;
use crate::server::Connection;
pub(crate) use domains::urls;
pub(super) use domains::{by_project as domains_by_project, check as check_domains};
pub use overview::{Overview, WorkloadVerdict};
use planning::Planner;
pub(crate) use server::resume;
pub use server::{Server, run_releases};
use site::ClusterSite;
pub(super) use task::Task;
use ticket::Ticket;

/// The request of an `up`.
pub(crate) struct Change {
    pub(crate) application: Application,
    /// The services that are recorded in the release, and not started.
    pub(crate) idle: Services,
    /// The names of the objects of the file's other services, which stay as they are.
    pub(crate) disabled: BTreeSet<String>,
    pub(crate) removes_orphans: bool,
    /// `--backup`
    pub(crate) backs_up: bool,
    /// The images that no registry has, and the node whose engine has them.
    pub(crate) built_images: BTreeSet<String>,
    pub(crate) image_node: Option<String>,
    /// The project that was converted, and its inputs.
    pub(crate) origin: Option<(Project, Source)>,
    pub(crate) commit: Option<apps::Commit>,
    pub(super) named_files: Option<apps::NamedFiles>,
    /// The review of a user's `up`. A move or a restore has none.
    pub(super) review: Option<Review>,
}

/// The request of a `rollback`.
pub struct Rollback<'a> {
    /// The release to return to. The default is the last good one.
    pub number: Option<u64>,
    /// See [`service::check_base`].
    pub base: Option<u64>,
    /// The services that return, or none for all.
    pub services: &'a [String],
    /// Whether the plan is only printed.
    pub is_dry_run: bool,
    /// Whether the data of that release has been restored, so that its passwords return too.
    pub has_restored_data: bool,
    /// The losses to which the user consents.
    pub accepted: &'a BTreeSet<String>,
}

/// The request of `env set` or `env unset`.
pub(crate) struct VariableChange<'a> {
    pub(crate) update: &'a VariableUpdate,
    /// The cluster and its machine's engine, which a stand-in for a missing source is converted with.
    pub(crate) connection: &'a Connection,
    pub(crate) engine: &'a Engine,
    pub(crate) address: &'a crate::Address,
}

/// A command that makes a release.
pub(crate) enum Request<'a> {
    Up(&'a Change),
    Rollback(Rollback<'a>),
    Data(data::DataRollback<'a>),
    Variables(VariableChange<'a>),
    /// Starts the services of a release that has come back from the trash, with their replicas.
    Undelete(u64, &'a BTreeMap<String, Option<u32>>),
}

impl Change {
    pub(crate) fn new(application: Application) -> Self {
        Self {
            application,
            idle: Services::new(),
            disabled: BTreeSet::new(),
            removes_orphans: false,
            backs_up: false,
            built_images: BTreeSet::new(),
            image_node: None,
            origin: None,
            commit: None,
            named_files: None,
            review: None,
        }
    }
}

impl Request<'_> {
    fn base(&self) -> Option<u64> {
        match self {
            Self::Rollback(rollback) => rollback.base,
            Self::Data(rollback) => rollback.base,
            Self::Up(_) | Self::Variables(_) | Self::Undelete(..) => None,
        }
    }

    fn command(&self) -> &'static str {
        match self {
            Self::Up(_) => "up",
            Self::Rollback(_) => "rollback",
            Self::Data(_) => "rollback --data",
            Self::Variables(_) => "env",
            Self::Undelete(..) => "trash restore",
        }
    }
}

/// Makes a release under the project's lock, and returns when it has ended.
pub(crate) async fn submit(
    client: &Client,
    project: &str,
    query: &Query,
    request: &Request<'_>,
    options: &Options,
) -> Result<()> {
    // This yields the request's ID if a server has taken the release over, and `None` if there is
    // nothing to follow.
    let work = async {
        let Some((mut history, id)) = begin(client, query, request, options).await? else {
            return Ok(None);
        };

        // The ticket comes first, so that a server finishes every transaction that is stored.
        let mut ticket = Ticket::new(project, query);
        ticket.concerns_data = matches!(request, Request::Data(_));
        let has_ticket = ticket.file(client, &id).await?;
        history.save(client).await?;
        if has_ticket && history.is_stored() && ticket::await_pickup(client, &id).await {
            return Ok(Some(id));
        }

        // This process drives the release. If it is interrupted, the ticket stays for a server.
        let outcome = site::finish(client, &mut history).await;
        if has_ticket && !outcome.as_ref().is_err_and(Interrupted::is_cause_of) {
            ticket::discard(client, &id).await;
        }
        outcome.map(|()| None)
    };

    let Some(id) = lock::hold(client, project, query, request.command(), work).await? else {
        return Ok(());
    };
    ticket::follow(client, &id).await?;
    // Another command may have got the lock before the server, and finished the release.
    let releases = History::read(client, query).await?.application.releases;
    service::recorded_result(&releases, &id).map_err(anyhow::Error::msg)
}

/// Makes a release in this process, for a server that keeps other commands away by itself.
pub(crate) async fn deploy(
    client: &Client,
    query: &Query,
    change: &Change,
    options: &Options,
) -> Result<()> {
    if let Some((mut history, _)) = begin(client, query, &Request::Up(change), options).await? {
        site::finish(client, &mut history).await?;
    }
    Ok(())
}

/// Makes the release that is under way fail, and waits until the project has been rolled back.
pub(crate) async fn cancel(client: &Client, project: &str, query: &Query) -> Result<()> {
    let history = History::read(client, query).await?;
    let release = service::open_release(&history.application).map_err(anyhow::Error::msg)?;
    history.cancel(client, &release.request_id).await?;

    let after = lock::hold(client, project, query, "rollback", recover(client, query)).await?;
    let ending = service::recorded_cancellation(&after.application, release.number);
    Ok(writeln!(stdout(), "{}", ending.map_err(anyhow::Error::msg)?)?)
}

/// Returns the history with a new transaction that is not saved yet, and the ID of its request.
/// Returns `None` for a dry run, for a change of variables that needs no release, and for a request
/// whose release has succeeded already.
async fn begin(
    client: &Client,
    query: &Query,
    request: &Request<'_>,
    options: &Options,
) -> Result<Option<(History, String)>> {
    let mut history = recover(client, query).await?;
    let mut application = history.application.clone();
    let requester = console::requester(request.command());
    // An earlier worker may have begun this request.
    if application.releases.iter().any(|release| release.request_id == requester.id) {
        let result = service::recorded_result(&application.releases, &requester.id);
        return result.map(|()| None).map_err(anyhow::Error::msg);
    }
    service::check_base(&application, request.base())?;
    if let Request::Up(Change { review: Some(review), .. }) = request {
        review.confirm(&application)?;
        application.was_sent = true;
    }

    let mut site = ClusterSite::new(client, &mut history, options);
    let findings = service::assess(&mut site, &mut application).await?;
    site.history.application.clone_from(&application);
    site.history.copy_job_marks();

    let proposal = match request {
        Request::Up(change) => Some(propose_up(client, site.history, options, change).await?),
        Request::Rollback(rollback) => {
            let Rollback { number: to, services, has_restored_data, .. } = *rollback;
            let request = RollbackRequest { to, services, restores_data: has_restored_data };
            let plan = service::plan_rollback(&site, &application, request).await?;
            Planner::new(client, site.history, options).await?.rollback(rollback, plan).await?
        }
        Request::Data(rollback) => Some(data::propose(client, &site, options, *rollback).await?),
        Request::Undelete(number, running) => {
            Some(Planner::new(client, site.history, options).await?.undelete(*number, running)?)
        }
        Request::Variables(change) => {
            let stand_in = stand_in(change, site.history).await?;
            let VariableChange { update, connection, engine, address } = *change;
            let planned =
                service::plan_variables(&mut site, &application, &findings, update, stand_in)
                    .await?;
            let images = planned.as_ref().map(|it| service::new_images(&application, &it.release));
            if let Some(images) = images.filter(|it| update.is_limited && !it.is_empty()) {
                let confinement =
                    Confinement::read(engine, connection, address, &application.name, None);
                Box::pin(confinement).await?.check(images).await?;
            }
            planned
        }
    };
    let Some(proposal) = proposal else { return Ok(None) };
    Box::pin(review_pods(client, site.history, request, &proposal)).await?;

    let id = requester.id.clone();
    service::begin(&mut site, &mut application, &findings, proposal, requester).await?;
    history.application = application;
    Ok(Some((history, id)))
}

/// Fails unless the user consents to the loss of the data in the pods that a release ends.
async fn review_pods(
    client: &Client,
    history: &History,
    request: &Request<'_>,
    proposal: &Proposal<Services, Task>,
) -> Result<()> {
    let accepted = match request {
        Request::Up(Change { review: Some(review), .. }) => Some(review.accepted()),
        Request::Rollback(rollback) => Some(rollback.accepted),
        Request::Data(rollback) => Some(rollback.accepted),
        Request::Variables(_) => None,
        // These follow a move, a restore or a return from the trash, which has ended the pods.
        Request::Up(_) | Request::Undelete(..) => return Ok(()),
    };

    let project = &history.application.name;
    let ending = planning::ending_services(&history.present(), proposal);
    let losses = unmounted::losses_of(client, project, &history.query, &ending).await?;
    match accepted {
        Some(accepted) => settle(project, losses, &mut accepted.clone()),
        None => unmounted::refuse(&losses, "`env set --no-release`, and then `up`"),
    }
}

/// Plans the release of an `up`, and takes its backup if one is asked for.
async fn propose_up(
    client: &Client,
    history: &History,
    options: &Options,
    change: &Change,
) -> Result<Proposal<Services, Task>> {
    let mut proposal = Planner::new(client, history, options).await?.up(change).await?;
    proposal.release.commit.clone_from(&change.commit);
    if change.backs_up {
        proposal.release.backup = Some(data::back_up(client, history).await?);
    }
    if let Some((project, source)) = change.origin.clone() {
        let services = project.services.keys().cloned().collect();
        proposal.deployments.push(Deployment { project, source: Some(source), services });
    }
    Ok(proposal)
}

/// Converts the project that the client has sent for a release without a source.
async fn stand_in(change: &VariableChange<'_>, history: &History) -> Result<Option<StandIn>> {
    let VariableChange { update, connection, engine, address: _ } = change;
    let source = update.stand_in.as_ref().and_then(|stand_in| stand_in.source.clone());
    let Some(source) = source else { return Ok(None) };
    if history.application.current.is_none() {
        return Ok(None);
    }

    let store = variables::Store::new(&connection.client, &source.name, &history.query.namespace);
    let variables = store.read().await?.effective();
    revise::reproduce(connection, engine, history, source, variables).await.map(Some)
}

/// Reads the history, and finishes the transaction of a driver that has died. If that release
/// fails, the record says so, and this function still succeeds.
async fn recover(client: &Client, query: &Query) -> Result<History> {
    let mut history = History::read(client, query).await?;
    let mut application = history.application.clone();
    service::recover(&mut ClusterSite::resuming(client, &mut history), &mut application).await?;
    Ok(history)
}
