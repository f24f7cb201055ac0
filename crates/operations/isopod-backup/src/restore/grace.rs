//! Moves the data that a restore replaces to the trash, with the record that belonged to it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use isopod_app_client::{Client, Stream};
use isopod_client::api::apps::{self, DIRECTORY, RECORD_FILE};
use isopod_trash::{OpenEntry, Origin, Trash};

use super::Session;
use super::transfer::{Replaced, Transfer};
use crate::engine::{Engine, PROJECT_LABEL};
use crate::manifest::{Data, Owner};
use crate::output::{say, warn};

/// The entries of one restore, by application.
#[derive(Default)]
pub(super) struct Grace {
    entries: BTreeMap<String, OpenEntry>,
}

impl Grace {
    /// Begins an entry for each application that loses data. Call it while they still have their records.
    pub(super) fn begin(
        session: &Session<'_>,
        transfers: &[&Transfer<'_>],
        occupied: &BTreeSet<PathBuf>,
    ) -> Result<Self> {
        let records = session.engine_root.join(DIRECTORY);
        let losing = transfers.iter().filter(|it| occupied.contains(&it.target));
        let mut names = BTreeSet::from_iter(losing.filter_map(|it| owner_of(session, it.data)));
        names.retain(|name| records.join(name).join(RECORD_FILE).exists());

        let trash = Trash::of(&session.engine_root);
        let mut grace = Self::default();
        if session.options.erases_now || names.is_empty() {
            return Ok(grace);
        }
        if trash.is_disk_short() {
            warn("the disk is short of space, so nothing goes to the trash");
            return Ok(grace);
        }

        let command = if session.options.is_rollback { "rollback --data" } else { "restore" };
        for name in names {
            let entry = trash.create(name, &apps::author(command));
            let entry = entry.context("cannot use the trash; --now does without it")?;
            grace.entries.insert(name.to_owned(), entry);
        }
        Ok(grace)
    }

    /// Moves a previous tree into its application's entry.
    pub(super) fn keep(&mut self, session: &Session<'_>, replaced: Replaced<'_>) -> Result<()> {
        let Replaced { data, target, previous } = replaced;
        let Some(entry) = owner_of(session, data).and_then(|it| self.entries.get_mut(it)) else {
            return Ok(());
        };
        let previous = previous.context("it is a mount point")?;
        Ok(entry.add(origin_of(session, data, target), previous)?)
    }

    /// Names the entries.
    pub(super) fn announce(self, session: &Session<'_>) {
        for entry in self.entries.values() {
            say(format!("For a week, `isopod trash restore {}` undoes this", entry.id));
        }
        if !self.entries.is_empty() {
            start_site_server(session.engine);
        }
    }
}

/// Returns the project that data belongs to.
fn owner_of<'a>(session: &Session<'a>, data: &'a Data) -> Option<&'a str> {
    let manifest = session.manifest;
    let project = match &data.owner {
        Owner::Volume { name } => {
            // An anonymous or an external volume has no label, and belongs to its first user.
            let own = manifest.volumes.iter().filter(|it| it.name == *name).map(|it| &it.labels);
            let users = manifest.containers.iter();
            let users = users.filter(|it| it.mounts.iter().any(|mount| mount.name == *name));
            own.chain(users.map(|it| &it.config.labels)).find_map(|it| it.get(PROJECT_LABEL))
        }
        // Of the projects that share a path, the manifest has only the selected ones' containers.
        Owner::Host { projects } => {
            let mut restored = manifest.containers.iter();
            restored
                .find_map(|it| {
                    it.config.labels.get(PROJECT_LABEL).filter(|it| projects.contains(*it))
                })
                .or(projects.first())
        }
        Owner::Claim(_) => None,
    };
    project.map(String::as_str)
}

fn origin_of(session: &Session<'_>, data: &Data, target: &Path) -> Origin {
    let mut volumes = session.manifest.volumes.iter();
    match volumes.find(|it| Some(&*it.name) == data.volume_name() && it.options.is_empty()) {
        Some(volume) => Origin::Volume {
            name: volume.name.clone(),
            labels: volume.labels.clone(),
            anonymous: None,
        },
        None => Origin::Path(target.to_owned()),
    }
}

/// The site's server erases entries in time. Any request starts it, as does the engine's next start.
pub(super) fn start_site_server(engine: &Engine) {
    let site = Client::new(async || Ok(Box::new(engine.client.dial().await?) as Box<dyn Stream>));
    if let Err(error) = engine.run(site.trash()) {
        warn(format!("the trash is emptied only after the engine's next start: {error}"));
    }
}
