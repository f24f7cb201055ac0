//! The connections to an instance that last: its log, and a terminal.

mod confinement;
mod log;
mod shell;

use std::sync::{Arc, Mutex, Weak};

use anyhow::{Context, Result, bail};
use isopod_app_api::{Code, InstanceQuery, Problem, Role, Scope};
use isopod_app_cluster::Deployed;
use isopod_base::lock;
use isopod_client::Client;
use isopod_compose_executor::{Labeled, containers};
use isopod_docker_types::ContainerSummary;
use isopod_release::Directories;
use tokio::sync::oneshot;

pub(crate) use self::log::Log;
pub(crate) use self::shell::{Shell, TERMINAL_PROTOCOL};
use crate::Machine;
use crate::place::Search;
use crate::reads::EFFECT;
use crate::server::STACK_BYTES;

/// The limit is for each application, so that nobody uses up another's streams.
const STREAMS_MAX: usize = 32;

/// The right to one stream. It holds its application's name.
pub(crate) struct Ticket(Arc<str>);

/// A container or a pod of an application's service.
pub(crate) struct Instance {
    application: String,
    /// A pod's ID is its name.
    container: ContainerSummary,
    on_cluster: Option<Box<Deployed>>,
}

/// Counts a new stream of an application, unless it has too many.
pub(crate) fn admit(application: &str) -> Result<Ticket, Problem> {
    static OPEN: Mutex<Vec<Weak<str>>> = Mutex::new(Vec::new());
    let mut open = lock(&OPEN);
    open.retain(|ticket| ticket.strong_count() > 0);

    let own = open.iter().filter_map(Weak::upgrade).filter(|name| **name == *application);
    if own.count() >= STREAMS_MAX {
        let message = format!("{application} has {STREAMS_MAX} open logs and terminals: close one");
        return Err(Problem::new(Code::Busy, message));
    }
    let ticket = Ticket(application.into());
    open.push(Arc::downgrade(&ticket.0));
    Ok(ticket)
}

/// Returns once `open` has, and lets `relay` go on with its result.
///
/// Both get a thread and a runtime, as a read does. That thread is not one of the reads', which are few.
pub(crate) async fn hold<T>(
    machine: &Machine,
    scope: Scope,
    ticket: Ticket,
    open: impl AsyncFnOnce(&Search<'_>) -> Result<T> + Send + 'static,
    relay: impl AsyncFnOnce(T) + Send + 'static,
) -> Result<()> {
    let machine = machine.clone();
    let (report, outcome) = oneshot::channel();
    let work = move || {
        let engine = Directories::engine();
        let opened = (|| {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            let search = Search::of(&machine, &engine, &scope)?;
            let stream = runtime.block_on(Box::pin(open(&search)))?;
            anyhow::Ok((runtime, stream))
        })();

        // The relay notices by itself that its client has left.
        match opened {
            Ok((runtime, stream)) => {
                report.send(Ok(())).ok();
                runtime.block_on(relay(stream));
            }
            Err(error) => _ = report.send(Err(error)),
        }
        drop(ticket);
    };
    std::thread::Builder::new().stack_size(STACK_BYTES).spawn(work)?;
    outcome.await.context("the stream's thread has ended")?
}

impl Instance {
    /// Finds an instance among the application's own.
    pub(crate) async fn find(
        search: &Search<'_>,
        name: &str,
        query: &InstanceQuery,
    ) -> Result<Self> {
        let is_meant = |it: &ContainerSummary| match (&query.service, &query.instance) {
            (Some(service), _) => it.service() == service,
            (None, instance) => instance.as_deref() == Some(it.name()),
        };
        if query.service.is_some() == query.instance.is_some() {
            bail!(Problem::new(Code::Invalid, "name either a service or an instance"));
        }

        let (all, on_cluster) = match search.find(name, &[], EFFECT).await? {
            Some(found) => (found.listing.containers, Some(found.deployed)),
            None => (containers(search.engine, name).await?, None),
        };
        let container = all.into_iter().filter(is_meant).min_by_key(|it| it.state != "running");
        let container = container.ok_or_else(|| {
            Problem::new(Code::NotFound, format!("{name} has no such container or pod"))
        })?;
        Ok(Self { application: name.to_owned(), container, on_cluster })
    }

    /// Fails unless it runs, and a shell in it gives a role no more than that has.
    pub(crate) async fn check_terminal(&self, engine: &Client, role: &Role) -> Result<()> {
        let Self { application, container, on_cluster } = self;
        let name = container.name();
        if container.state != "running" {
            bail!(Problem::new(Code::Conflict, format!("{name} is not running")));
        }

        let access = match on_cluster {
            _ if *role == Role::Admin => None,
            Some(deployed) => deployed.host_access(&container.id).await?,
            None => confinement::host_access(engine, application, &container.id).await?,
        };
        if let Some(reason) = access {
            let message = format!("only the site's admin may open a terminal in {name}: {reason}");
            bail!(Problem::new(Code::Forbidden, message));
        }
        Ok(())
    }
}
