//! The restore of one application as an operation of the site's server, which finishes it whoever is
//! killed: the command that submits it, and the worker that carries it out.

use std::collections::BTreeSet;
use std::io::Write;

use anyhow::Result;
use isopod_app_api::{Change, Event, EventKind, Request, Restore};
use isopod_client::api::apps::{self, Lookup, Loss, LossClass, Place};

use super::application::Stopped;
use super::plan::ask_for_consent;
use super::selection::Selection;
use super::{Options, Order};
use crate::catalog::Backup;
use crate::engine::Engine;
use crate::output::warn;
use crate::service::RestoreOrder;
use crate::settings::Settings;
use crate::state::State;
use crate::{cluster, places};

/// Returns the request that leaves a restore to the server, unless this process must do it.
pub(super) fn request_for(
    settings: &Settings,
    engine: &Engine,
    order: &Order<'_>,
    backup: &Backup,
) -> Option<Request> {
    let Order { selection, options, .. } = order;
    let [name] = &selection.projects[..] else { return None };
    let is_plain = selection.parts().len() == 1
        && !selection.is_for_cluster
        && !(options.is_dry_run || options.is_copy || order.is_online)
        && order.copy_directory.is_none();
    if !order.may_hand_over || !is_plain || !engine.is_default() {
        return None;
    }

    // A cluster's other nodes may admit only the caller's SSH agent. Any doubt about the place, or about
    // the server's own access to this backup, leaves the restore here, where its cause is reported.
    let found = engine.run(engine.client.apps().find(name));
    let is_on_engine = matches!(found, Ok(Lookup::Known(record)) if record.place == Place::Engine);
    let has_cluster = cluster::is_member(&places::cluster_directory(settings, engine).ok()?);
    if has_cluster && !is_on_engine {
        return None;
    }
    let served = engine.run(engine.site().backups(name)).ok()?;
    served.iter().find(|it| it.id == backup.id)?;

    let terms = Restore {
        backup: backup.id.clone(),
        keep_containers: options.keeps_containers,
        accept_damage: options.accepts_damage,
        ignore_space: options.ignores_space,
        now: options.erases_now,
    };
    let consent = Loss::new(LossClass::Delete, name, String::new()).id;
    Some(Request {
        accepted_losses: order.is_confirmed.then_some(consent).into_iter().collect(),
        is_attached: true,
        author: apps::author("restore").name,
        ..Request::new(name, Change::Restore(terms))
    })
}

/// Submits a restore, and prints its events. A terminal is asked about its losses.
pub(super) fn submit(engine: &Engine, mut request: Request) -> Result<()> {
    let mut site = engine.site();
    site.on_warning = |text| warn(text);
    // The second request prints the plan again. The user has just agreed to those lines.
    let mut seen = BTreeSet::new();
    loop {
        let known = seen.clone();
        let on_event = |Event { kind, text, .. }: &Event| {
            for line in text.split_inclusive('\n').filter(|line| !known.contains(*line)) {
                seen.insert(line.to_owned());
                // A closed terminal must not hide the outcome.
                match kind {
                    EventKind::Output => drop(write!(std::io::stdout(), "{line}")),
                    EventKind::Waiting | EventKind::Warning | EventKind::Gap => {
                        warn(line.trim_end())
                    }
                    _ => drop(write!(std::io::stderr(), "{line}")),
                }
            }
        };
        let Some(problem) = engine.run(site.change(&request, on_event))?.problem else {
            return Ok(());
        };
        if problem.losses.is_empty() {
            return Err(problem.into());
        }
        ask_for_consent()?;
        request.accepted_losses.extend(problem.losses.into_iter().map(|loss| loss.id));
    }
}

/// Carries a restore out in the site's worker.
pub(crate) fn carry_out(settings: &Settings, order: &RestoreOrder<'_>) -> Result<()> {
    let RestoreOrder { application, terms, is_for_cluster, is_dry_run, is_confirmed } = *order;
    let Restore { backup, keep_containers, accept_damage, ignore_space, now } = terms;
    let options = Options {
        is_dry_run,
        keeps_containers: *keep_containers,
        accepts_damage: *accept_damage,
        ignores_space: *ignore_space,
        erases_now: *now,
        ..Options::default()
    };
    let selection = Selection { is_for_cluster, ..Selection::of_project(application) };
    let order =
        Order { selection, backup: Some(backup), is_confirmed, options, ..Order::default() };
    super::restore(settings, order)
}

/// Removes the mark that an application is half restored, and the note of its stopped containers.
pub(crate) fn forget(application: &str) -> Result<()> {
    let parts = Selection::of_project(application).parts();
    State::lock()?.end_restore(&parts);
    Stopped::of_parts(&parts)?.remove()
}
