//! The full program's way to the site's API.
//!
//! Two documented cases have no server: an engine that keeps no records, and a cluster that only this
//! client's kubeconfig names. For those the server's own functions run in this process.

use std::io::Write;

use anyhow::{Context, Result, bail, ensure};
use isopod_app_api::timeline::{Action, Question};
use isopod_app_api::{
    App, AppList, Caller, CheckpointList, Event, Output, Request, Scope, TrashList,
    VariableSummary, Verdict,
};
use isopod_app_client::{Client, Stream};
use isopod_app_commands::Backend;
use isopod_app_commands::flags::scope;
use isopod_app_server::place::OnCluster;
use isopod_app_server::{changes, reads};
use isopod_client::Endpoint;
use isopod_client::api::apps::{self, Lookup, Place};
use isopod_compose::jobs::JobHistory;
use isopod_docker_cli::args::Parsed;
use isopod_docker_cli::output::stdout;
use isopod_docker_cli::session::Session;

use super::console::{Console, warn};
use super::{cluster, pushed};

/// A server that hangs must not keep anybody out of a container.
const NOTE_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(10);

/// One application of a site, which need not exist.
pub(super) type Site<'a> = isopod_app_commands::Site<'a, Router<'a>>;

/// Takes each call to the side that answers it.
pub(super) struct Router<'a> {
    session: &'a Session,
    flags: &'a Parsed,
    scope: Scope,
    /// Whether the server finds the application's place. Otherwise this process does.
    is_placed_by_server: bool,
    pub(super) server: Client<'a>,
}

/// The side that answers a call.
enum Route {
    Server(Scope),
    Cluster(OnCluster),
    /// An engine that keeps no records.
    Engine,
}

/// Returns the application that the flags lead to.
pub(super) fn open<'a>(session: &'a Session, flags: &'a Parsed, name: &str) -> Result<Site<'a>> {
    Ok(Site::new(Router::new(session, flags)?, flags, name))
}

impl<'a> Router<'a> {
    pub(super) fn new(session: &'a Session, flags: &'a Parsed) -> Result<Self> {
        let mut server =
            Client::new(async || Ok(Box::new(session.client.dial().await?) as Box<dyn Stream>));
        server.caller = caller();
        server.on_warning = |text| warn(text);
        let is_placed_by_server = shares_view(session, flags);
        Ok(Self { session, flags, scope: scope(flags)?, is_placed_by_server, server })
    }

    /// Returns the way to an application that is known to belong to the engine.
    pub(super) fn to_engine(session: &'a Session, flags: &'a Parsed) -> Result<Self> {
        Ok(Self { scope: engine_only(), is_placed_by_server: true, ..Self::new(session, flags)? })
    }

    /// Returns the way to the server, which finds an application's place whatever cluster this client has.
    pub(super) fn to_server(session: &'a Session, flags: &'a Parsed) -> Result<Self> {
        Ok(Self { is_placed_by_server: true, ..Self::new(session, flags)? })
    }

    async fn route(&self, name: &str, change: Option<&Request>) -> Result<Route> {
        if self.is_placed_by_server && has_records(self.session).await? {
            return Ok(Route::Server(self.scope.clone()));
        }

        let search = cluster::search(self.session, self.flags, &self.scope)?;
        let found = match change {
            Some(request) => changes::locate(&search, request).await?,
            None => search.find(name, &[], reads::EFFECT).await?,
        };
        Ok(match found {
            Some(found) => Route::Cluster(found),
            None if has_records(self.session).await? => Route::Server(engine_only()),
            None => Route::Engine,
        })
    }
}

impl Backend for Router<'_> {
    fn author(&self) -> String {
        apps::author("").name
    }

    async fn apps(&self) -> Result<AppList> {
        if self.is_placed_by_server && has_records(self.session).await? {
            return Ok(self.server.apps(&self.scope).await?);
        }
        reads::apps(&cluster::search(self.session, self.flags, &self.scope)?).await
    }

    async fn trash(&self) -> Result<TrashList> {
        ensure!(has_records(self.session).await?, "this engine or socket has no trash");
        Ok(self.server.trash().await?)
    }

    async fn app(&self, name: &str) -> Result<Option<App>> {
        match self.route(name, None).await? {
            Route::Server(scope) => Ok(self.server.app(name, &scope).await?),
            route => reads::app(&self.session.client, route.on_cluster(), name).await,
        }
    }

    async fn output(&self, name: &str, number: u64) -> Result<Output> {
        match self.route(name, None).await? {
            Route::Server(scope) => Ok(self.server.output(name, number, &scope).await?),
            Route::Cluster(found) => reads::cluster_output(&found, number).await,
            Route::Engine => bail!("this engine or socket keeps no history"),
        }
    }

    async fn variables(&self, name: &str, of_previews: bool) -> Result<Vec<VariableSummary>> {
        match self.route(name, None).await? {
            Route::Server(scope) => Ok(self.server.variables(name, of_previews, &scope).await?),
            route => {
                reads::variables(&self.session.client, route.on_cluster(), name, of_previews).await
            }
        }
    }

    async fn checkpoints(&self, name: &str) -> Result<CheckpointList> {
        match self.route(name, None).await? {
            Route::Server(scope) => Ok(self.server.checkpoints(name, &scope).await?),
            Route::Cluster(_) => bail!(isopod_app_server::checkpoints::NONE_ON_CLUSTER),
            Route::Engine => bail!("this engine or socket has no checkpoints"),
        }
    }

    async fn jobs(&self, name: &str) -> Result<Vec<JobHistory>> {
        match self.route(name, None).await? {
            Route::Server(scope) => Ok(self.server.jobs(name, &scope).await?),
            route => reads::jobs(&self.session.client, route.on_cluster(), name).await,
        }
    }

    async fn ask<Q: Question>(&self, name: &str, question: &Q) -> Result<Q::Answer> {
        match self.route(name, None).await? {
            Route::Server(scope) => Ok(self.server.ask(name, question, &scope).await?),
            Route::Cluster(_) => bail!(
                "only a server of the cluster answers this: use --host, without a kubeconfig of your own"
            ),
            Route::Engine => bail!("this engine or socket keeps no timeline and no logs to search"),
        }
    }

    async fn change(&self, request: Request, on_event: &mut dyn FnMut(&Event)) -> Result<Verdict> {
        changes::check(&request)?;
        match self.route(&request.application, Some(&request)).await? {
            Route::Server(scope) => {
                Ok(self.server.change(&Request { scope, ..request }, on_event).await?)
            }
            Route::Cluster(found) => {
                Ok(changes::on_cluster(&found, &request, &caller().unwrap_or_default()).await)
            }
            Route::Engine => {
                let console = Console::new(self.flags);
                let plan =
                    changes::without_record(&self.session.client, &request, &console).await?;
                write!(stdout(), "{plan}").context("write to standard output")?;
                Ok(Verdict { place: Some(Place::Engine), ..Verdict::default() })
            }
        }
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

/// Adds `compose exec` or `compose run` to an application's timeline, if it has one. The first operand is
/// the service.
pub(super) async fn note_action(
    session: &Session,
    flags: &Parsed,
    command: &str,
    name: &str,
    place: Place,
) {
    let note = async {
        let (has_timeline, namespace) = match place {
            Place::Cluster { namespace } => {
                (shares_view(session, flags) && has_records(session).await?, Some(namespace))
            }
            _ => (matches!(session.client.apps().find(name).await?, Lookup::Known(_)), None),
        };
        if has_timeline {
            let command = format!("compose {command} {}", flags.operands[0]);
            let action = Action { author: apps::author("").name, command, namespace };
            Router::to_server(session, flags)?.server.note(name, &action).await?;
        }
        anyhow::Ok(())
    };
    match tokio::time::timeout(NOTE_TIMEOUT, note).await.unwrap_or_else(|late| Err(late.into())) {
        Err(error) if !matches!(error.downcast_ref(), Some(isopod_app_client::Error::NoApi)) => {
            warn(format!("this command is missing from the timeline: {error:#}"));
        }
        _ => {}
    }
}

/// Reports whether the engine keeps records, and so has a site. dockerd and a limited socket do not.
pub(super) async fn has_records(session: &Session) -> Result<bool> {
    if isopod_app_service::keeps_records(&session.client).await? {
        return Ok(true);
    }
    // isopod 0.1 answers as dockerd does, and would get a deployment without a record.
    let components = session.client.version().await?.components;
    if components.iter().any(|it| it.name == "isopod" && it.version.starts_with("0.1.")) {
        bail!(isopod_app_client::Error::NoApi);
    }
    Ok(false)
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
    Some(Caller { is_confined: true, ..pushed::limit()?.caller() })
}
