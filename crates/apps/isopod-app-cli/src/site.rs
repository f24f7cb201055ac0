//! The way to the site's API, and the printing of an operation's events.
//!
//! Two documented cases have no server: an engine that keeps no records, and a cluster that only this
//! client's kubeconfig names. For those the server's own functions run in this process.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::io::Write;

use anyhow::{Context, Result, bail, ensure};
use isopod_app_api::{
    App, AppList, Caller, Change, CheckpointList, Code, Event, EventKind, Output, Request, Role,
    Scope, TrashList, VariableSummary, Verdict,
};
use isopod_app_client::{Client, Stream};
use isopod_app_server::place::OnCluster;
use isopod_app_server::{changes, reads};
use isopod_client::Endpoint;
use isopod_client::api::apps::{self, Lookup, Place};
use isopod_compose::jobs::JobHistory;
use isopod_docker_cli::args::{Flag, Parsed, list};
use isopod_docker_cli::output::{sanitize, stderr, stdout};
use isopod_docker_cli::session::{Exit, Session};
use isopod_docker_cli::terminal::stdin_is_terminal;

use super::console::{Console, ask, warn};
use super::{cluster, pushed};

pub(super) static ACCEPT: &[Flag] = &[list(
    "accept",
    ' ',
    "Consent to a loss that the server has named, as CLASS:NAME (repeatable)",
)];

/// One application of a site, which need not exist.
pub(super) struct Site<'a> {
    session: &'a Session,
    flags: &'a Parsed,
    name: String,
    scope: Scope,
    /// Whether the server finds the application's place. Otherwise this process does.
    is_placed_by_server: bool,
    server: Client<'a>,
    /// The losses to which the user has consented, by a flag or at the terminal.
    accepted: RefCell<BTreeSet<String>>,
}

/// The side that answers a call.
enum Route {
    Server(Scope),
    Cluster(OnCluster),
    /// An engine that keeps no records.
    Engine,
}

impl<'a> Site<'a> {
    /// Returns the application that the flags lead to.
    pub(super) fn new(session: &'a Session, flags: &'a Parsed, name: &str) -> Result<Self> {
        let mut server =
            Client::new(async || Ok(Box::new(session.client.dial().await?) as Box<dyn Stream>));
        server.caller = caller();
        server.on_warning = |text| warn(text);
        Ok(Self {
            session,
            flags,
            name: name.to_owned(),
            scope: cluster::scope(flags)?,
            is_placed_by_server: shares_view(session, flags),
            server,
            accepted: RefCell::new(flags.list("accept").iter().cloned().collect()),
        })
    }

    /// Returns an application that is known to belong to the engine.
    pub(super) fn on_engine(session: &'a Session, flags: &'a Parsed, name: &str) -> Result<Self> {
        let site = Self::new(session, flags, name)?;
        Ok(Self { scope: engine_only(), is_placed_by_server: true, ..site })
    }

    pub(super) async fn list(session: &'a Session, flags: &'a Parsed) -> Result<AppList> {
        let site = Self::new(session, flags, "")?;
        if site.is_placed_by_server && has_records(session).await? {
            return Ok(site.server.apps(&site.scope).await?);
        }
        reads::apps(&cluster::search(session, flags, &site.scope)?).await
    }

    pub(super) async fn trash(session: &'a Session, flags: &'a Parsed) -> Result<TrashList> {
        ensure!(has_records(session).await?, "this engine or socket has no trash");
        Ok(Self::new(session, flags, "")?.server.trash().await?)
    }

    /// Returns the application, unless the site has no record of it.
    pub(super) async fn app(&self) -> Result<Option<App>> {
        let Self { session, name, server, .. } = self;
        match self.route(None).await? {
            Route::Server(scope) => Ok(server.app(name, &scope).await?),
            route => reads::app(&session.client, route.on_cluster(), name).await,
        }
    }

    pub(super) async fn output(&self, number: u64) -> Result<Output> {
        match self.route(None).await? {
            Route::Server(scope) => Ok(self.server.output(&self.name, number, &scope).await?),
            Route::Cluster(found) => reads::cluster_output(&found, number).await,
            Route::Engine => bail!("this engine or socket keeps no history"),
        }
    }

    pub(super) async fn variables(&self, of_previews: bool) -> Result<Vec<VariableSummary>> {
        let Self { session, name, server, .. } = self;
        match self.route(None).await? {
            Route::Server(scope) => Ok(server.variables(name, of_previews, &scope).await?),
            route => reads::variables(&session.client, route.on_cluster(), name, of_previews).await,
        }
    }

    pub(super) async fn checkpoints(&self) -> Result<CheckpointList> {
        match self.route(None).await? {
            Route::Server(scope) => Ok(self.server.checkpoints(&self.name, &scope).await?),
            Route::Cluster(_) => bail!(isopod_app_server::checkpoints::NONE_ON_CLUSTER),
            Route::Engine => bail!("this engine or socket has no checkpoints"),
        }
    }

    pub(super) async fn jobs(&self) -> Result<Vec<JobHistory>> {
        let Self { session, name, server, .. } = self;
        match self.route(None).await? {
            Route::Server(scope) => Ok(server.jobs(name, &scope).await?),
            route => reads::jobs(&session.client, route.on_cluster(), name).await,
        }
    }

    /// Returns the request for a change, which is a dry run if the flags say so.
    pub(super) fn request(&self, change: Change) -> Request {
        Request {
            is_dry_run: self.flags.on("dry-run"),
            is_attached: true,
            author: apps::author(change.command()).name,
            ..Request::new(&self.name, change)
        }
    }

    /// Makes a change, and prints its events. Fails unless it succeeds. A terminal is asked about losses.
    pub(super) async fn change(&self, mut request: Request) -> Result<Verdict> {
        loop {
            request.accepted_losses = self.accepted.borrow().clone();
            let verdict = self.attempt(request.clone()).await?;
            let losses = verdict.problem.as_ref().map_or(&[][..], |problem| &problem.losses);
            let is_dry_run = self.flags.on("dry-run");
            let may_ask = stdin_is_terminal() && stderr().is_terminal();
            if losses.is_empty() || !(is_dry_run || may_ask) {
                return ensure_success(verdict);
            }

            for loss in losses {
                warn(sanitize(&format!("{} ({})", loss.text, loss.id)));
            }
            if !is_dry_run && !ask(&format!("Change {} all the same?", self.name)) {
                bail!("nothing was changed");
            }
            self.accepted.borrow_mut().extend(losses.iter().map(|loss| loss.id.clone()));
        }
    }

    /// Like [`Self::change`], but a failed change is a verdict.
    pub(super) async fn attempt(&self, mut request: Request) -> Result<Verdict> {
        changes::check(&request)?;
        let console = Console::new(self.flags);
        match self.route(Some(&request)).await? {
            Route::Server(scope) => {
                request.scope = scope;
                let mut printed = Ok(());
                let verdict = self.server.change(&request, |event| {
                    if let Err(error) = print(event, &console) {
                        printed = Err(error);
                    }
                });
                let verdict = verdict.await?;
                printed.context("write to standard output").map(|()| verdict)
            }
            Route::Cluster(found) => {
                Ok(changes::on_cluster(&found, &request, &caller().unwrap_or_default()).await)
            }
            Route::Engine => {
                let plan =
                    changes::without_record(&self.session.client, &request, &console).await?;
                write!(stdout(), "{plan}").context("write to standard output")?;
                Ok(Verdict { place: Some(Place::Engine), ..Verdict::default() })
            }
        }
    }

    async fn route(&self, change: Option<&Request>) -> Result<Route> {
        if self.is_placed_by_server && has_records(self.session).await? {
            return Ok(Route::Server(self.scope.clone()));
        }

        let search = cluster::search(self.session, self.flags, &self.scope)?;
        let found = match change {
            Some(request) => changes::locate(&search, request).await?,
            None => search.find(&self.name, &[], reads::EFFECT).await?,
        };
        Ok(match found {
            Some(found) => Route::Cluster(found),
            None if has_records(self.session).await? => Route::Server(engine_only()),
            None => Route::Engine,
        })
    }
}

impl Route {
    fn on_cluster(&self) -> Option<&OnCluster> {
        match self {
            Self::Cluster(found) => Some(found),
            Self::Server(_) | Self::Engine => None,
        }
    }
}

/// Reports whether the engine keeps records, and so has a site. dockerd and a limited socket do not.
pub(super) async fn has_records(session: &Session) -> Result<bool> {
    // No application has an empty name, so no record is read.
    if !matches!(session.client.apps().find("").await?, Lookup::Unsupported) {
        return Ok(true);
    }
    // isopod 0.1 answers as dockerd does, and would get a deployment without a record.
    let components = session.client.version().await?.components;
    if components.iter().any(|it| it.name == "isopod" && it.version.starts_with("0.1.")) {
        bail!(isopod_app_client::Error::NoApi);
    }
    Ok(false)
}

/// Fails with the problem of a verdict, if it has one.
pub(super) fn ensure_success(mut verdict: Verdict) -> Result<Verdict> {
    let Some(problem) = verdict.problem.take() else { return Ok(verdict) };
    Err(match (problem.code, verdict.place) {
        (Code::Reported, _) => Exit::error(1, ""),
        (_, Some(Place::Cluster { .. })) => Exit::error(1, format!("isopod: {problem}")),
        _ => problem.into(),
    })
}

/// Reports whether the server sees the same cluster as this client would.
fn shares_view(session: &Session, flags: &Parsed) -> bool {
    let is_set = |name: &str| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    let has_own_cluster = flags.given("kubeconfig")
        || flags.given("context")
        || is_set("KUBECONFIG")
        || is_set("ISOPOD_HOST");
    match &session.client.endpoint {
        // An engine that only the environment names does not choose the cluster of `--cluster`.
        endpoint if endpoint.is_ssh() => session.is_host_named || !flags.on("cluster"),
        // `--cluster` needs no engine on this machine.
        endpoint => {
            *endpoint == Endpoint::default_socket() && !has_own_cluster && !flags.on("cluster")
        }
    }
}

fn engine_only() -> Scope {
    Scope { cluster: Some(false), ..Scope::default() }
}

/// Returns the limited key for which this process acts. Its projects are confined before they are sent.
fn caller() -> Option<Caller> {
    let role = Role::Deployer(pushed::limit()?.applications.clone());
    Some(Caller { role, is_confined: true })
}

fn print(Event { kind, text, .. }: &Event, console: &Console) -> std::io::Result<()> {
    match kind {
        EventKind::Output => return write!(stdout(), "{text}"),
        EventKind::Waiting | EventKind::Warning | EventKind::Gap => warn(text),
        EventKind::Progress if console.quiet => {}
        // A closed standard error must not hide the outcome.
        EventKind::Progress | EventKind::Notice => drop(write!(stderr(), "{text}")),
        EventKind::Started | EventKind::Verdict => {}
    }
    Ok(())
}
