//! One application of a site, the consent to a change's losses, and the printing of its events.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::io::Write;

use anyhow::{Context, Result, anyhow, bail};
use isopod_app::Place;
use isopod_app_api::timeline::Question;
use isopod_app_api::{
    App, AppList, Change, CheckpointList, Code, Event, EventKind, Output, Request, TrashList,
    VariableSummary, Verdict,
};
use isopod_command::Parsed;
use isopod_command::output::{sanitize, stderr, stdout};
use isopod_compose::jobs::JobHistory;

use crate::console::{ask, may_ask, progress, warn};

/// A program's way to the routes of `/v1`, in the scope that the command line has chosen.
#[expect(async_fn_in_trait, reason = "commands run on one thread")]
pub trait Backend {
    /// Returns the user's name in the history.
    fn author(&self) -> String;
    /// Lists the applications.
    async fn apps(&self) -> Result<AppList>;
    /// Lists the trash.
    async fn trash(&self) -> Result<TrashList>;
    /// Returns an application, unless the site has no record of it.
    async fn app(&self, name: &str) -> Result<Option<App>>;
    /// Returns what a release has printed.
    async fn output(&self, name: &str, number: u64) -> Result<Output>;
    /// Lists the stored variables of an application, or those of its previews.
    async fn variables(&self, name: &str, of_previews: bool) -> Result<Vec<VariableSummary>>;
    /// Lists the checkpoints.
    async fn checkpoints(&self, name: &str) -> Result<CheckpointList>;
    /// Lists the scheduled services.
    async fn jobs(&self, name: &str) -> Result<Vec<JobHistory>>;
    /// Asks about an application's past.
    async fn ask<Q: Question>(&self, name: &str, question: &Q) -> Result<Q::Answer>;
    /// Submits a change, and passes its events on. A failed change is a verdict.
    async fn change(&self, request: Request, on_event: &mut dyn FnMut(&Event)) -> Result<Verdict>;
}

/// One application of a site, which need not exist.
pub struct Site<'a, B> {
    /// The way to the site.
    pub backend: B,
    /// The command line.
    pub flags: &'a Parsed,
    /// The application's name.
    pub name: String,
    /// The losses to which the user has consented, by a flag or at the terminal.
    accepted: RefCell<BTreeSet<String>>,
}

impl<'a, B: Backend> Site<'a, B> {
    /// Returns an application for a command.
    pub fn new(backend: B, flags: &'a Parsed, name: &str) -> Self {
        let accepted = RefCell::new(flags.list("accept").iter().cloned().collect());
        Self { backend, flags, name: name.to_owned(), accepted }
    }

    /// Returns the application, unless the site has no record of it.
    pub async fn app(&self) -> Result<Option<App>> {
        self.backend.app(&self.name).await
    }

    /// Returns the names of the variables that it gets. A preview gets those for its application's previews.
    pub async fn variable_names(&self) -> Result<Vec<String>> {
        let parent = isopod_app::inherits_from(&self.name);
        let all = self.backend.variables(parent.unwrap_or(&self.name), parent.is_some()).await?;
        Ok(all.into_iter().map(|variable| variable.name).collect())
    }

    /// Returns the request for a change, which is a dry run if the flags say so.
    pub fn request(&self, change: Change) -> Request {
        Request {
            is_dry_run: self.flags.on("dry-run"),
            is_attached: true,
            author: self.backend.author(),
            ..Request::new(&self.name, change)
        }
    }

    /// Makes a change, and prints its events. Fails unless it succeeds. A terminal is asked about losses.
    pub async fn change(&self, mut request: Request) -> Result<Verdict> {
        loop {
            request.accepted_losses = self.accepted.borrow().clone();
            let verdict = self.attempt(request.clone()).await?;
            let losses = verdict.problem.as_ref().map_or(&[][..], |problem| &problem.losses);
            let is_dry_run = self.flags.on("dry-run");
            if losses.is_empty() || !(is_dry_run || may_ask()) {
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
    pub async fn attempt(&self, request: Request) -> Result<Verdict> {
        let is_quiet = progress(self.flags) == Some("quiet");
        let mut printed = Ok(());
        let mut on_event = |event: &Event| {
            if let Err(error) = print_event(event, is_quiet) {
                printed = Err(error);
            }
        };
        let verdict = self.backend.change(request, &mut on_event).await?;
        printed.context("write to standard output").map(|()| verdict)
    }
}

/// Fails with the problem of a verdict, if it has one.
pub fn ensure_success(mut verdict: Verdict) -> Result<Verdict> {
    let Some(problem) = verdict.problem.take() else { return Ok(verdict) };
    Err(match (problem.code, verdict.place) {
        // The events have said everything, and an empty message is not printed.
        (Code::Reported, _) => anyhow!(""),
        (_, Some(Place::Cluster { .. })) => anyhow!("isopod: {problem}"),
        _ => problem.into(),
    })
}

/// Prints an event of an operation.
pub fn print_event(Event { kind, text, .. }: &Event, is_quiet: bool) -> std::io::Result<()> {
    match kind {
        EventKind::Output => return write!(stdout(), "{text}"),
        EventKind::Waiting | EventKind::Warning | EventKind::Gap => warn(text),
        EventKind::Progress if is_quiet => {}
        // A closed standard error must not hide the outcome.
        EventKind::Progress | EventKind::Notice => drop(write!(stderr(), "{text}")),
        EventKind::Started | EventKind::Verdict => {}
    }
    Ok(())
}
