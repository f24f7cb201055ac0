//! Decides what becomes of each container. Data comes back with the release that wrote it, since a
//! later release may migrate or damage the data again. No container starts without its data.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::Result;
use isopod_base::times::Timestamp;
use isopod_docker_types::{ContainerInspect, ContainerSummary, Filters, MountPoint};

use super::transfer::Transfer;
use super::{Outline, Session};
use crate::engine::{
    CONFIG_HASH_LABEL, PROJECT_LABEL, TASK_LABEL, is_one_off, name_of, reaches, summary_name,
    surrounds,
};
use crate::manifest::{Data, Outcome, Owner};
use crate::restorable::{Provision, provision};

#[derive(Default)]
pub(super) struct ContainerPlan<'a> {
    pub(super) to_create: Vec<&'a ContainerInspect>,
    /// The IDs of the containers of another release, by name.
    pub(super) to_remove: BTreeMap<String, String>,
    /// The containers that have never run, and so may lack their copied files.
    pub(super) to_fill: Vec<&'a str>,
    /// The saved containers that must run afterwards, in the order in which they once started,
    /// which satisfied their dependencies.
    pub(super) to_start: Vec<&'a str>,
    /// The containers that are stopped, and not started again.
    pub(super) to_leave_stopped: BTreeSet<String>,
    /// The reasons for which containers stay out.
    pub(super) withheld: Vec<String>,
    withheld_names: BTreeSet<&'a str>,
}

impl<'a> ContainerPlan<'a> {
    /// `transfers` are the places that exist and will be written.
    pub(super) fn new(
        session: &Session<'a>,
        transfers: &[Transfer<'_>],
        outline: &mut Outline,
    ) -> Result<Self> {
        let engine = session.engine;
        let existing = engine.run(engine.client.containers().list(true, &Filters::default()))?;
        let mut plan = Self::default();

        let mut saved = Vec::from_iter(&session.manifest.containers);
        saved.sort_by_key(|container| Timestamp::parse(&container.state.started_at).ok());
        for container in saved {
            let current = existing.iter().find(|it| it.names.contains(&container.name));
            let current = current.map(|it| engine.find_container(&it.id)).transpose()?.flatten();
            plan.plan_saved(session, container, current.as_ref(), outline);
        }
        plan.to_create.sort_by_key(|container| Timestamp::parse(&container.created).ok());

        for container in &existing {
            plan.plan_existing(session, container, transfers, outline)?;
        }
        Ok(plan)
    }

    pub(super) fn is_withheld(&self, name: &str) -> bool {
        self.withheld_names.contains(name)
    }

    fn plan_saved(
        &mut self,
        session: &Session<'a>,
        saved: &'a ContainerInspect,
        current: Option<&ContainerInspect>,
        outline: &mut Outline,
    ) {
        let name = name_of(saved);
        let outdated =
            current.filter(|it| !session.options.keeps_containers && !is_same_release(saved, it));
        let kept = if outdated.is_some() { None } else { current };

        let would_create_or_start = kept.is_none_or(|it| saved.state.running && !it.state.running);
        if would_create_or_start
            && let Some(missing) = missing_data(session, saved, current.is_some())
        {
            let verb = if kept.is_some() { "started" } else { "created" };
            let reason = format!("container/{name} is not {verb}: the backup lacks {missing}");
            outline.step("skip", &reason);
            if session.options.is_rollback {
                outline.obstacles.push(reason.clone());
            }
            self.withheld.push(reason);
            self.withheld_names.insert(name);
            self.to_leave_stopped.insert(name.to_owned());
            return;
        }

        if let Some(outdated) = outdated {
            outline
                .replace(format!("container/{name}: it is of another release than the backup's"));
            self.to_remove.insert(name.to_owned(), outdated.id.clone());
        } else if current.is_none() {
            outline.step("create", format!("container/{name}"));
        }
        if kept.is_none() {
            self.to_create.push(saved);
        }
        if kept.is_none_or(|it| it.state.status == "created") {
            self.to_fill.push(name);
        }

        let is_running = kept.is_some_and(|it| it.state.running || it.state.restarting);
        if session.options.is_rollback {
            self.to_leave_stopped.insert(name.to_owned());
        } else if saved.state.running && !is_running {
            outline.step("start", format!("container/{name}"));
            self.to_start.push(name);
        }
    }

    fn plan_existing(
        &mut self,
        session: &Session<'a>,
        container: &ContainerSummary,
        transfers: &[Transfer<'_>],
        outline: &mut Outline,
    ) -> Result<()> {
        let manifest = session.manifest;
        let name = summary_name(container);
        let project = container.labels.get(PROJECT_LABEL);
        let is_saved = manifest.containers.iter().any(|saved| name_of(saved) == name);
        let is_exempt = session.options.keeps_containers || is_one_off(&container.labels);
        let may_be_of_other_release = !is_saved && !is_exempt;

        // A later release may have added or renamed a service, or a replica.
        let mut projects = manifest.containers.iter().map(|it| it.config.labels.get(PROJECT_LABEL));
        let is_project_restored = project.is_some() && projects.any(|saved| saved == project);
        if may_be_of_other_release && is_project_restored {
            outline.remove(format!("container/{name}: the backup's release has none"));
            self.to_remove.insert(name.to_owned(), container.id.clone());
        }

        let used = Vec::from_iter(transfers.iter().filter(|it| it.is_used_by(&container.mounts)));
        if used.is_empty() || self.to_remove.contains_key(name) {
            return Ok(());
        }
        if may_be_of_other_release {
            self.check_release(session, container, &used, transfers, outline);
        }
        if !is_up(container) {
            return Ok(());
        }

        let details = session.engine.find_container(&container.id)?;
        if details.is_some_and(|it| it.host_config.auto_remove) {
            let reason = "uses the data, and would be removed if it were stopped; stop it yourself";
            outline.obstacles.push(format!("container/{name} {reason}"));
        } else if container.labels.contains_key(TASK_LABEL) {
            outline.step("stop", format!("container/{name}: the swarm replaces it"));
        } else if self.to_leave_stopped.contains(name) && !session.options.is_rollback {
            outline.step("stop", format!("container/{name}"));
        } else {
            outline.step("restart", format!("container/{name}"));
        }
        Ok(())
    }

    /// Keeps another release from running on restored data, for a container that uses the data but
    /// is not restored itself. The container is left stopped, or the restore is refused.
    fn check_release(
        &mut self,
        session: &Session<'_>,
        container: &ContainerSummary,
        used: &[&Transfer<'_>],
        transfers: &[Transfer<'_>],
        outline: &mut Outline,
    ) {
        let name = summary_name(container);
        let project = container.labels.get(PROJECT_LABEL);

        // The project was down at the time of the backup, so only its compose files tell its
        // release. Any single file of the project that is replaced counts as such a file.
        let changes_definition = transfers.iter().any(|Transfer { data, target }| {
            let Owner::Host { projects } = &data.owner else { return false };
            project.is_some_and(|it| projects.contains(it)) && target.is_file()
        });
        if changes_definition && is_up(container) {
            self.to_leave_stopped.insert(name.to_owned());
            outline.step("note", format!("container/{name}: `isopod up` starts the saved release"));
            return;
        }

        for volume in used.iter().filter_map(|transfer| transfer.data.volume_name()) {
            let images = session.manifest.volume_images.get(volume);
            if is_up(container) && images.is_some_and(|it| !it.contains(&container.image_id)) {
                outline.obstacles.push(format!(
                    "container/{name} runs another image than the one that wrote volume/{volume}; \
                     restore its project with --project, or pass --keep-containers"
                ));
            }
        }
    }
}

impl Transfer<'_> {
    /// Returns whether any of the mounts gives access to the target. For a host path, that includes a
    /// writable bind of a directory above it.
    pub(super) fn is_used_by(&self, mounts: &[MountPoint]) -> bool {
        let volume = self.data.volume_name();
        mounts.iter().any(|mount| {
            reaches(mount, &self.target, volume)
                || volume.is_none() && mount.rw && surrounds(mount, &self.target)
        })
    }
}

pub(super) fn is_up(container: &ContainerSummary) -> bool {
    ["running", "paused", "restarting"].contains(&container.state.as_str())
}

/// Compares what decides how a container treats its data. A restored container has another ID.
fn is_same_release(saved: &ContainerInspect, current: &ContainerInspect) -> bool {
    fn facts(container: &ContainerInspect) -> impl PartialEq + '_ {
        let config = &container.config;
        let mounts = container.mounts.iter().filter(|mount| mount.kind != "tmpfs").map(|mount| {
            (&mount.destination, if mount.kind == "volume" { &mount.name } else { &mount.source })
        });
        (
            (&container.image, &container.path, &container.args, &config.user),
            config.labels.get(CONFIG_HASH_LABEL),
            BTreeSet::from_iter(&config.env),
            BTreeSet::from_iter(mounts),
        )
    }
    saved.id == current.id || facts(saved) == facts(current)
}

/// Returns the name of data that a container needs, and that neither the backup nor this machine has.
fn missing_data(
    session: &Session<'_>,
    container: &ContainerInspect,
    exists: bool,
) -> Option<String> {
    let manifest = session.manifest;
    let mut failed = manifest.data.iter().filter(|data| data.outcome == Outcome::Failed);
    let is_used = |data: &&Data| {
        container.mounts.iter().any(|mount| reaches(mount, &data.path, data.volume_name()))
    };
    // A container that exists has its volumes.
    if !exists && let Some(data) = failed.find(is_used) {
        return Some(data.name());
    }

    let mut binds = container.mounts.iter().filter(|mount| mount.kind == "bind");
    let missing = binds.find(|mount| {
        let source = Path::new(&mount.source);
        // A source that cannot be inspected counts as absent, so the container is withheld.
        let is_absent = !source.exists();
        // An unreadable directory may well have the data, so it does not count as empty.
        let is_empty = source.read_dir().is_ok_and(|mut entries| entries.next().is_none());

        match provision(manifest, source) {
            Provision::Known(data) if data.outcome == Outcome::Failed => {
                let was_empty = data.size_bytes == Some(0);
                is_absent || (is_empty && !was_empty)
            }
            Provision::Known(_) | Provision::Runtime => false,
            // The engine would create an empty directory in its place.
            Provision::Unsaved => container.state.running && is_absent,
        }
    });
    missing.map(|mount| format!("{}, which this machine lacks too", mount.source))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_release_is_its_image_command_environment_and_mounts() -> Result<()> {
        let container = |change: serde_json::Value| {
            let mut document = json!({"Id": "new", "Image": "1", "Path": "db", "Config": {"Env": ["A=1", "B=2"]},
                "Mounts": [{"Type": "volume", "Name": "db", "Source": "/a", "Destination": "/data"}]});
            for (key, value) in change.as_object().into_iter().flatten() {
                document[key] = value.clone();
            }
            serde_json::from_value::<ContainerInspect>(document)
        };
        let mount = |name, source| json!({"Mounts": [{"Type": "volume", "Name": name, "Source": source, "Destination": "/data"}]});
        let saved = container(json!({"Id": "old"}))?;

        for (change, is_same) in [
            (json!({}), true),
            (json!({"Config": {"Env": ["B=2", "A=1"], "Hostname": "other"}}), true),
            (mount("db", "/another/root"), true),
            (mount("other", "/a"), false),
            (json!({"Image": "2"}), false),
            (json!({"Args": ["--migrate"]}), false),
            (json!({"Config": {"Env": ["A=1", "B=3"]}}), false),
        ] {
            assert_eq!(is_same_release(&saved, &container(change.clone())?), is_same, "{change}");
        }
        Ok(())
    }
}
