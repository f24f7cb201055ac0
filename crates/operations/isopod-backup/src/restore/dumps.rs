//! Loads the dumps whose containers name a command for that, while the rest of their project is stopped.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use isopod_docker_types::{ContainerInspect, MountPoint};

use super::transfer::Transfer;
use super::{Outline, Session};
use crate::engine::{PROJECT_LABEL, name_of, reaches};
use crate::hooks::{LOAD_KEY, parse_command};
use crate::manifest::{Dump, Manifest};
use crate::output::{note, with_progress};
use crate::restorable::{Provision, provision};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub(super) struct Load<'a> {
    pub(super) dump: &'a Dump,
    container: &'a ContainerInspect,
    command: &'a str,
}

/// Returns the dumps to load. A container whose data is all in the backup needs none.
pub(super) fn loads(manifest: &Manifest) -> Vec<Load<'_>> {
    let mut loads = Vec::new();
    for dump in &manifest.dumps {
        let mut containers = manifest.containers.iter();
        let Some(container) = containers.find(|it| name_of(it) == dump.container()) else {
            continue;
        };
        let Some(command) = container.config.labels.get(LOAD_KEY) else { continue };
        if !has_all_data(manifest, container) {
            loads.push(Load { dump, container, command });
        }
    }
    loads
}

/// Returns the dumps that are left to the user.
pub(super) fn not_loaded(manifest: &Manifest) -> impl Iterator<Item = &Dump> {
    let loads = loads(manifest);
    manifest.dumps.iter().filter(move |dump| loads.iter().all(|load| load.dump.name != dump.name))
}

/// Returns whether the backup also has the files of a dump's container, so that nobody need load it.
pub(super) fn is_redundant(manifest: &Manifest, dump: &Dump) -> bool {
    let container = manifest.containers.iter().find(|it| name_of(it) == dump.container());
    container.is_some_and(|it| has_all_data(manifest, it))
}

fn has_all_data(manifest: &Manifest, container: &ContainerInspect) -> bool {
    let is_saved = |mount: &MountPoint| match mount.kind.as_str() {
        "volume" => {
            let data = manifest.data.iter().find(|it| reaches(mount, &it.path, it.volume_name()));
            Some(data.is_some_and(|data| data.replaces_dump()))
        }
        "bind" => match provision(manifest, mount.source.as_ref()) {
            Provision::Known(data) => Some(data.replaces_dump()),
            Provision::Runtime | Provision::Unsaved => None,
        },
        _ => None,
    };

    let saved = Vec::from_iter(container.mounts.iter().filter(|it| it.rw).filter_map(is_saved));
    !saved.is_empty() && !saved.contains(&false)
}

impl Load<'_> {
    pub(super) fn name(&self) -> &str {
        name_of(self.container)
    }

    /// Returns whether a container must be stopped during the load: its own, or one of its project.
    pub(super) fn concerns(&self, name: &str, labels: &BTreeMap<String, String>) -> bool {
        let project = self.container.config.labels.get(PROJECT_LABEL);
        name == self.name() || project.is_some() && labels.get(PROJECT_LABEL) == project
    }

    pub(super) fn plan(&self, session: &Session<'_>, outline: &mut Outline) -> Result<()> {
        let (label, name) = (self.dump.label(), self.name());
        if let Err(error) = parse_command(LOAD_KEY, self.command) {
            outline.step("note", format!("{label} cannot be loaded: {error:#}"));
        }

        // An excluded volume or directory that exists keeps what it holds.
        let engine = session.engine;
        let mut may_have_data = engine.find_container(name)?.is_some();
        for mount in self.container.mounts.iter().filter(|mount| mount.rw) {
            may_have_data |= if mount.kind == "volume" {
                let volume = engine.run(engine.client.volumes().inspect(&mount.name));
                isopod_client::api::optional(volume)?.is_some()
            } else {
                crate::directories::may_have_entries(mount.source.as_ref())
            };
        }

        if may_have_data {
            outline.replace(format!("the data of container/{name}: {label} is loaded into it"));
        } else {
            outline.step("load", format!("{label} into container/{name}"));
        }
        Ok(())
    }

    /// Starts the container, and gives its command the dump.
    pub(super) fn run(&self, session: &Session<'_>, flawed: &[Transfer<'_>]) -> Result<()> {
        let is_flawed = flawed.iter().any(|transfer| transfer.is_used_by(&self.container.mounts));
        ensure!(!is_flawed || session.options.accepts_damage, "its container's data lacks files");

        let engine = session.engine;
        let command = parse_command(LOAD_KEY, self.command)?;
        check(session, self.dump)?;

        note(format!("Starting container/{}", self.name()));
        engine.run(engine.client.containers().start(self.name()))?;
        self.await_health(session)?;

        feed(session, self.dump, self.name(), command)
    }

    fn await_health(&self, session: &Session<'_>) -> Result<()> {
        let began = Instant::now();
        loop {
            let container = session.engine.find_container(self.name())?;
            let state = container.context("somebody has removed its container")?.state;
            ensure!(
                state.running || state.restarting,
                "its container has exited with {}",
                state.exit_code
            );
            if !state.restarting && state.health.is_none_or(|health| health.status == "healthy") {
                return Ok(());
            }

            let limit = session.settings.verify_timeout;
            ensure!(
                began.elapsed() < limit,
                "its container is not healthy, and verify-timeout is over"
            );
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}

/// Checks that a dump can be read to its end. A load command cannot tell a truncated dump from a
/// complete dump.
pub(super) fn check(session: &Session<'_>, dump: &Dump) -> Result<()> {
    Ok(session.reader.copy(&dump.saved_path(), &mut io::sink())?)
}

/// Runs a command in a container, with a dump on its standard input.
pub(super) fn feed(
    session: &Session<'_>,
    dump: &Dump,
    container: &str,
    command: Vec<String>,
) -> Result<()> {
    let engine = session.engine;
    let (input, mut sink) = io::pipe()?;
    let load = || {
        std::thread::scope(|scope| {
            let input: Box<dyn Read + Send> = Box::new(input);
            let loading = scope.spawn(move || engine.exec_with_input(container, command, input));
            let copied = session.reader.copy(&dump.saved_path(), &mut sink);
            drop(sink);

            // The command's own failure explains a broken pipe.
            loading.join().expect("loading does not panic")?;
            Ok(copied?)
        })
    };
    with_progress(session.repository, &format!("Loading {}", dump.label()), load)
}
