//! `isopod site-worker ID`: makes one stored change, in the applications' run-time directory.
//!
//! A worker that ends without a verdict was interrupted, and the server starts another.

mod backups;
mod capture;
mod fetch;
pub(crate) mod up;

use std::ffi::OsString;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use isopod_app::{Author, Message, OPERATIONS_DIRECTORY, Place};
use isopod_app_api::timeline::{TimelineEvent, TimelineEventKind};
use isopod_app_api::{Change, Code, EventKind, Occasion, Problem, Request, Verdict};
use isopod_app_cluster::console::{self, Channel, Console};
use isopod_app_cluster::timeline;
use isopod_app_service::Requester;
use isopod_base::lock;
use isopod_base::times::Timestamp;
use isopod_command::output::{ago, sanitize};
use isopod_compose::jobs::Run;
use isopod_compose_executor::Reporter;
use isopod_daemon::log;
use isopod_release::{Audience, Directories};
use tracing::Instrument;

use self::capture::Capture;
use self::up::Deployer;
use crate::operations::events::Writer;
use crate::operations::{Header, Stored};
use crate::place::{Effect, Search};
use crate::{changes, problem_of};

const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// A shorter wait is not worth a message.
const QUIET_WAIT: Duration = Duration::from_millis(500);
/// The verdict waits this long for a cluster that is asked only for the timeline's sake.
const PLACE_TIMEOUT: Duration = Duration::from_secs(5);

/// An operation that this process has taken.
struct Worker {
    stored: Stored,
    header: Header,
    request: Request,
    events: Mutex<Writer>,
    /// Whether an earlier worker may have begun the change.
    is_resumed: bool,
    /// Whether a restore has begun, whose further steps must be made even if its sender has left.
    is_committed: AtomicBool,
    deployer: Deployer,
    /// The output of the builds, during `up`.
    capture: Mutex<Option<Capture>>,
}

/// Runs the worker. `arguments` begin with the part's name. Returns the exit code.
pub fn main(arguments: Vec<OsString>, deployer: Deployer) -> i32 {
    // Standard error is the engine's log. It gets a descriptor of its own, since `up` redirects the other.
    let Ok(engine_log) = rustix::io::fcntl_dupfd_cloexec(std::io::stderr(), 0) else { return 1 };
    log::to_file(log::inherited_level(), engine_log.into()).follow_requests();
    let Err(error) = run(&arguments, deployer) else { return 0 };
    tracing::warn!("a worker ends without a verdict: {error:#}");
    1
}

/// Returns the message for a command that waits for another.
#[must_use]
pub fn waiting_text(name: &str, holder: &Author) -> String {
    let since = Timestamp::parse(&holder.time).map(|time| format!(", who began {}", ago(time)));
    let since = since.unwrap_or_default().to_lowercase();
    let text = format!("{name} is locked by {} ({}){since}", holder.name, holder.command);
    format!("{}: waiting. `isopod rollback --cancel` ends a release.", sanitize(&text))
}

fn run(arguments: &[OsString], deployer: Deployer) -> Result<()> {
    let [_, id] = arguments else { bail!("expected an operation's ID") };
    let stored = Stored::at(OPERATIONS_DIRECTORY.as_ref(), &id.to_string_lossy())?;
    let events = Writer::lock(&stored)?;
    if events.verdict.is_some() || stored.has_ended() {
        return Ok(stored.end()?);
    }

    let header = stored.header()?.context("the operation is gone")?;
    let request = stored.request()?;
    let is_resumed = events.starts > 0;
    let span = tracing::info_span!("operation", application = %header.application);
    let Author { name: author, command, .. } = &header.author;
    tracing::debug!(parent: &span, author, command, is_resumed, "beginning");

    let worker = Arc::new(Worker {
        stored,
        header,
        request,
        events: events.into(),
        is_resumed,
        is_committed: AtomicBool::new(false),
        deployer,
        capture: Mutex::default(),
    });
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let work = Box::pin(worker.work()).instrument(span.clone());
    let tasks = tokio::task::LocalSet::new();
    let verdict = tasks.block_on(&runtime, work)?;

    match &verdict.problem {
        None => tracing::debug!(parent: &span, "the operation is done"),
        // The message may quote a container's output.
        Some(problem) => {
            tracing::debug!(parent: &span, code = ?problem.code, "the operation has failed")
        }
    }
    tasks.block_on(&runtime, Box::pin(worker.note_action(&verdict)));
    Ok(lock(&worker.events).finish(&worker.stored, &verdict)?)
}

impl Worker {
    /// Returns the verdict, or fails if the change was interrupted.
    async fn work(self: &Arc<Self>) -> Result<Verdict> {
        if !self.await_turn().await {
            return Ok(canceled());
        }
        if self.is_resumed && matches!(self.request.change, Change::RunJob(_)) {
            let message =
                "the server was interrupted, and the job may have started: see `isopod jobs runs`";
            return Ok(Problem::new(Code::Failed, message).into());
        }
        // Without this mark, the next worker could run a job twice or drop a release that is half done.
        lock(&self.events).push(EventKind::Started, "")?;
        if self.is_resumed {
            self.push(EventKind::Warning, "the server was interrupted, and goes on");
        }

        let requester =
            Requester { id: self.stored.id.clone(), author: self.header.author.clone() };
        let receiver = Arc::clone(self);
        let receiver = Arc::new(move |channel, text: String| match channel {
            Channel::Output => receiver.push(EventKind::Output, &text),
            Channel::Notice => receiver.push(EventKind::Notice, &text),
            Channel::Warning => receiver.push(EventKind::Warning, &text),
        });
        let console = Console { requester: Some(requester.clone()), receiver };
        let error = match console::within(console, self.change(requester)).await {
            Ok(verdict) => return Ok(verdict),
            Err(error) => error,
        };

        match error.downcast_ref::<isopod_release::Error>() {
            Some(isopod_release::Error::Interrupted) => return Err(error),
            Some(isopod_release::Error::Abandoned) => return Ok(canceled()),
            Some(failure) => tracing::warn!("the operation has failed: {}", failure.summary()),
            None => {}
        }
        // The next engine finishes an open release, so its loss must not be reported as a failure.
        let has_engine = Directories::engine().version().await.is_ok();
        ensure!(has_engine || self.header.machine.is_private, "the engine has stopped");
        Ok(problem_of(&error).into())
    }

    /// Waits until the earlier operations have ended. Returns `false` if this one is no longer wanted.
    async fn await_turn(&self) -> bool {
        let began = Instant::now();
        for id in &self.header.after {
            let Ok(earlier) = Stored::at(Path::new(OPERATIONS_DIRECTORY), id) else { continue };
            let mut is_announced = false;
            while !earlier.has_ended() && !self.has_left() {
                // The name is a courtesy, and the queue works without it.
                if !is_announced
                    && began.elapsed() > QUIET_WAIT
                    && let Ok(Some(Header { author, .. })) = earlier.header()
                {
                    self.send(&Message::Waiting(author));
                    is_announced = true;
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            if self.has_left() {
                return false;
            }
        }
        !self.has_left()
    }

    async fn change(self: &Arc<Self>, requester: Requester) -> Result<Verdict> {
        let Self { header: Header { machine, .. }, request, .. } = &**self;
        let engine = Directories::engine();
        let search = Search::of(machine, &engine, &request.scope)?;
        let has_files = matches!(request.change, Change::Up(_) | Change::Fetch(_));
        ensure!(!has_files || !machine.is_private, "only isopod's engine loads a project's files");
        match &request.change {
            Change::Up(terms) => {
                let layout = self.uploads()?.lay_out(terms)?;
                Box::pin(self.up(terms, layout, &search, requester)).await
            }
            Change::Fetch(terms) => Box::pin(self.fetch(terms, &search, requester)).await,
            // A backup may have the application in another place than the one where it runs now.
            Change::Restore(terms) => {
                self.restore(terms, requester).await.map(|()| Verdict::default())
            }
            Change::Backup => {
                let found = changes::locate(&search, request).await?;
                let place = found.map_or(Place::Engine, |found| found.deployed.place());
                self.back_up(&place).await?;
                Ok(Verdict { place: Some(place), ..Verdict::default() })
            }
            _ => self.apply(request, &search, requester).await,
        }
    }

    /// Makes a change in the application's place.
    async fn apply(
        &self,
        request: &Request,
        search: &Search<'_>,
        requester: Requester,
    ) -> Result<Verdict> {
        let found = match changes::locate(search, request).await {
            Err(error) if self.is_resumed => {
                bail!(error.context("the outcome is unknown, since the server was interrupted"))
            }
            found => found?,
        };
        if let Some(found) = found {
            return Ok(changes::on_cluster(&found, request, &self.header.caller).await);
        }

        let run = self.on_engine(request, requester).await?;
        Ok(Verdict { problem: None, place: Some(Place::Engine), run })
    }

    async fn on_engine(&self, request: &Request, requester: Requester) -> Result<Option<Run>> {
        let Header { machine, caller, .. } = &self.header;
        if machine.is_private {
            return self.without_record(request).await.map(|()| None);
        }
        let run_directory = std::env::current_dir().context("find the run-time directory")?;
        let directories =
            Directories { data_root: &machine.data_root, run_directory: &run_directory };
        changes::on_engine(directories, request, caller, requester, self).await
    }

    /// Makes a change on an engine that has no site of its own, such as dockerd.
    async fn without_record(&self, request: &Request) -> Result<()> {
        let engine = Directories::engine();
        ensure!(
            !isopod_app_service::keeps_records(&engine).await?,
            "this engine's isopod is too old, since it lacks the API: restart it after the upgrade"
        );
        let plan = changes::without_record(&engine, request, self).await?;
        self.push(EventKind::Output, &plan);
        Ok(())
    }

    /// Adds a person's command to the application's timeline. Its terms may hold secrets, and are left out.
    async fn note_action(&self, verdict: &Verdict) {
        let Self { header: Header { author, application, machine, .. }, request, .. } = self;
        let is_routine = match &request.change {
            Change::TakeCheckpoint(terms) => terms.hourly,
            Change::Fetch(terms) => terms.occasion == Occasion::Poll,
            _ => false,
        };
        if request.is_dry_run || is_routine || machine.is_private {
            return;
        }

        let mut text = format!("{} ran {}", author.name, author.command);
        text.extend(request.change.services().iter().map(|service| format!(" {service}")));
        let event = TimelineEvent {
            time_s: Timestamp::parse(&author.time).unwrap_or_else(|_| Timestamp::now()).seconds(),
            kind: TimelineEventKind::Action,
            text: if verdict.problem.is_some() { text + ", which failed" } else { text },
            is_problem: verdict.problem.is_some(),
            operation: Some(self.stored.id.clone()),
            ..TimelineEvent::default()
        };
        let place = match &verdict.place {
            None => self.find_place().await,
            known => known.clone(),
        };
        let namespace = match place {
            Some(Place::Cluster { namespace }) => Some(namespace),
            Some(_) => None,
            None => crate::place::named_namespace(&request.scope, application),
        };
        if let Err(error) =
            timeline::note(&machine.data_root, application, namespace.as_deref(), event)
        {
            tracing::warn!(%error, "cannot add the command to the timeline");
        }
    }

    /// Returns the application's place, if that is a cluster which answers. The verdict of a restore or of
    /// a failure may have none.
    async fn find_place(&self) -> Option<Place> {
        let engine = Directories::engine();
        let search = Search::of(&self.header.machine, &engine, &self.request.scope).ok()?;
        let find = search.find(&self.header.application, &[], Effect::None);
        let found = tokio::time::timeout(PLACE_TIMEOUT, find).await.ok()?.ok()??;
        Some(found.deployed.place())
    }

    /// Stores an event, after the output that precedes it.
    fn push(&self, kind: EventKind, text: &str) {
        let mut capture = lock(&self.capture);
        let Some(capture) = capture.as_mut() else { return self.store(kind, text) };
        capture.drain(&mut |kind, text| self.store(kind, text));
        self.store(kind, &capture.shorten(text));
    }

    /// Stores what has been printed so far. Returns `false` once nothing is captured any more.
    fn pass_output_on(&self) -> bool {
        let mut capture = lock(&self.capture);
        capture.as_mut().map(|it| it.drain(&mut |kind, text| self.store(kind, text))).is_some()
    }

    fn store(&self, kind: EventKind, text: &str) {
        // The change matters more than its output.
        if let Err(error) = lock(&self.events).push(kind, text) {
            tracing::warn!(%error, "cannot store an event");
        }
    }
}

impl Audience for Worker {
    fn send(&self, message: &Message) {
        match message {
            Message::Waiting(holder) => {
                self.push(EventKind::Waiting, &waiting_text(&self.header.application, holder));
            }
            Message::Progress(text) => self.push(EventKind::Progress, text),
            Message::Warning(text) => self.push(EventKind::Warning, text),
            Message::Output(text) => self.push(EventKind::Output, text),
            // Only the engine's own protocol has these.
            Message::Locked | Message::Done | Message::Failed(_) => {}
        }
    }

    fn has_left(&self) -> bool {
        let has_no_sender = self.request.is_attached && self.stored.has_lost_readers();
        let has_begun = self.is_resumed || self.is_committed.load(Ordering::Relaxed);
        !has_begun && (has_no_sender || self.stored.is_canceled())
    }
}

impl Reporter for Worker {
    fn report(&self, event: isopod_compose_executor::Event<'_>) {
        self.push(EventKind::Progress, &String::from_utf8_lossy(&event.text()));
    }
}

fn canceled() -> Verdict {
    let message = "the command was dropped while it waited, and has changed nothing: run it again";
    Problem::new(Code::Canceled, message).into()
}
