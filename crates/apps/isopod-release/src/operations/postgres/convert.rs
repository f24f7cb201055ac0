//! Converts PostgreSQL's data within a transaction, before that starts any service.
//!
//! ```text
//! stop, and take a checkpoint ─ dump ─ load ─ compare ─┬─ install ─ apply
//!                                                      └─▶ return, on the old data
//! ```
//!
//! Each step is a container without a network, of the old image or the new one, with a script of
//! `steps.sh`. Up to `install` they write only to a volume of their own.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Instant;

use isopod_app::{Application, Checkpoint, CheckpointReason, Phase};
use isopod_app_service::checkpoint::{Capture, Order};
use isopod_app_service::{CANCELED, StepResult, Store};
use isopod_base::files::FileError;
use isopod_client::api::{RemoveOptions, optional};
use isopod_compose::labels;
use isopod_compose_executor::output_of;
use isopod_docker_types::{ContainerCreateRequest, HostConfig, Mount, VolumeCreateRequest};
use isopod_transaction::machine::{self, Remains};

use super::{Server, Upgrade, Worker, mounts};
use crate::engine::resolve;
use crate::error::{Error, Result};
use crate::lock::POLL_INTERVAL;
use crate::site::EngineSite;
use crate::store::Task;

const STEPS: &str = include_str!("steps.sh");
/// The mount points that `steps.sh` knows.
const DATA_TARGET: &str = "/isopod/data";
const WORK_TARGET: &str = "/isopod/work";
const DISCARD: RemoveOptions = RemoveOptions { force: true, volumes: true };
/// The times that the conversion may begin, and again the installation.
const ATTEMPTS_MAX: u32 = 3;
/// The disk needs room for this many times the data: the dump and the new data, or that and its copy.
const ROOM_FACTOR: u64 = 2;

/// Does the upgrades that the open transaction still lacks. After a failure it goes on with its
/// return, or is closed if it has none.
pub(crate) async fn run(
    site: &mut EngineSite<'_>,
    application: &mut Application,
) -> Result<StepResult> {
    let (worker, mut task) = (site.worker, site.task()?.clone());
    if application.transaction.as_ref().is_none_or(|open| open.phase != Phase::Apply) {
        return Ok(Ok(()));
    }

    if task.upgrades.iter().any(|upgrade| !upgrade.is_converted) {
        let converted = match count_attempt(site, application).await {
            Ok(()) => worker.convert_all(application, &task).await,
            Err(error) => Err(error),
        };
        if let Err(cause) = site.judge_step(converted).await? {
            worker.discard_work(&task).await?;
            return fail(site, application, &cause).await;
        }

        // The earlier release must not start on the later data.
        if let Some(open) = &mut application.transaction {
            open.fallback = None;
            open.attempts = 0;
        }
        site.save(application).await?;
        task.upgrades.iter_mut().for_each(|upgrade| upgrade.is_converted = true);
        site.set_work(task.clone())?;
    }

    let checkpoint_id = application.releases.last().and_then(|it| it.checkpoint.clone());
    if task.upgrades.iter().any(|upgrade| !upgrade.is_installed) {
        let installed = match count_attempt(site, application).await {
            Ok(()) => worker.install_all(&task, checkpoint_id.as_deref()).await,
            Err(error) => Err(error),
        };
        if let Err(mut cause) = site.judge_step(installed).await? {
            worker.discard_work(&task).await?;
            if let Some(id) = &checkpoint_id {
                let command = format!("isopod rollback --data --checkpoint {id}");
                cause = format!("{cause}\nThe services stay stopped: `{command}` undoes this.");
            }
            return fail(site, application, &cause).await;
        }
        task.upgrades.iter_mut().for_each(|upgrade| upgrade.is_installed = true);
        site.set_work(task.clone())?;
    }

    // The task forgets the work volumes only once they are gone.
    worker.discard_work(&task).await?;
    site.set_work(Task { upgrades: Vec::new(), ..task })?;
    application.transaction.iter_mut().for_each(|open| open.attempts = 0);
    if let Some(id) = checkpoint_id {
        let command = format!("isopod rollback --data --checkpoint {id}");
        worker.peer.note(format_args!("For a week, `{command}` undoes this"));
    }
    Ok(Ok(()))
}

async fn count_attempt(site: &mut EngineSite<'_>, application: &mut Application) -> Result<()> {
    let open = application.transaction.as_mut().filter(|open| open.attempts < ATTEMPTS_MAX);
    let exhausted = || Error::Failed("the upgrade was interrupted three times".to_owned());
    open.ok_or_else(exhausted)?.attempts += 1;
    site.save(application).await
}

async fn fail(
    site: &mut EngineSite<'_>,
    application: &mut Application,
    cause: &str,
) -> Result<StepResult> {
    let is_closed = machine::fail(application, cause, Remains::Services(BTreeSet::new())).is_some();
    site.save(application).await?;
    if is_closed {
        return Ok(Err(cause.to_owned()));
    }
    // The record has only the first line.
    site.worker.peer.warn(cause);
    Ok(Ok(()))
}

impl Worker<'_> {
    async fn convert_all(&self, application: &mut Application, task: &Task) -> Result<()> {
        let release = application.releases.last().expect("its transaction is open").clone();
        self.stop_writers().await?;
        if application.fork.is_none() {
            let reason = CheckpointReason::SetAside;
            let order = Order { reason, author: &release.author, covering: None };
            let id = match self.take_checkpoint(application, &order).await? {
                Capture::Taken(checkpoint) => {
                    for upgrade in &task.upgrades {
                        self.check_kept(&checkpoint, &self.data_mount(upgrade, task)?).await?;
                    }
                    checkpoint.id
                }
                Capture::Missed(cause) => {
                    return Err(Error::Failed(format!("cannot keep the old data: {cause}")));
                }
                Capture::Needless | Capture::Unsupported(_) => {
                    return Err(Error::Failed("no checkpoint can keep the old data".to_owned()));
                }
            };
            self.peer.note(format_args!("Checkpoint {id}  Taken"));
            application.releases.last_mut().expect("it has not changed").checkpoint = Some(id);
        }

        self.discard_work(task).await?;
        let is_canceled = || self.locks.is_canceled(&release.request_id);
        for upgrade in &task.upgrades {
            self.convert(upgrade, task, &is_canceled).await?;
        }
        Ok(())
    }

    /// Fails unless a checkpoint holds the data of a mount.
    async fn check_kept(&self, checkpoint: &Checkpoint, mount: &Mount) -> Result<()> {
        let top = self.host_path(mount).await?.map(|path| resolve(&path)).transpose()?.flatten();
        if holds(&checkpoint.data, &mount.source, top.as_deref()) {
            return Ok(());
        }
        Err(Error::Failed(format!(
            "no checkpoint can keep the old data in {}: move it to a plain named volume first",
            mount.source
        )))
    }

    /// Replaces the old data. A fork has no checkpoint of it.
    async fn install_all(&self, task: &Task, checkpoint_id: Option<&str>) -> Result<()> {
        if let Some(id) = checkpoint_id {
            self.store.mark_incomplete(id)?;
        }
        for upgrade in &task.upgrades {
            self.run_step("install", &upgrade.new, upgrade, task, &|| false).await?;
        }
        self.store.mark_complete()
    }

    async fn convert(
        &self,
        upgrade: &Upgrade,
        task: &Task,
        is_canceled: &dyn Fn() -> bool,
    ) -> Result<()> {
        let Upgrade { service, old, new, .. } = upgrade;
        let (began, from, to) = (Instant::now(), old.major, new.major);
        self.peer.note(format_args!("PostgreSQL {service}  Converting from {from} to {to}"));

        let request = VolumeCreateRequest {
            name: self.work_name(upgrade),
            labels: [(labels::PROJECT.to_owned(), self.engine.name.to_owned())].into(),
            ..VolumeCreateRequest::default()
        };
        let work = PathBuf::from(self.engine.client.volumes().create(&request).await?.mountpoint);
        // The two images may have different users.
        let opened = std::fs::set_permissions(&work, Permissions::from_mode(0o777));
        opened.map_err(FileError::at("open up", &work))?;
        if let Some(top) = self.host_path(&self.data_mount(upgrade, task)?).await? {
            let needed_bytes = ROOM_FACTOR * isopod_mirror::used_bytes(&top)?;
            isopod_mirror::ensure_room(&work, needed_bytes)
                .map_err(FileError::at("convert", &top))?;
        }

        self.run_step("dump", old, upgrade, task, is_canceled).await?;
        let before = read_counts(&work.join("rows.old"))?;
        self.run_step("load", new, upgrade, task, is_canceled).await?;
        let after = read_counts(&work.join("rows.new"))?;
        compare(&before, &after).map_err(|it| Error::Failed(format!("{service}: {it}")))?;

        let (tables, rows) = (before.len(), before.values().sum::<u64>());
        self.peer.note(format_args!(
            "PostgreSQL {service}  Converted in {:.1?}, with the same {rows} rows in {tables} tables",
            began.elapsed()
        ));
        Ok(())
    }

    /// Runs a function of `steps.sh` in a server's image.
    async fn run_step(
        &self,
        step: &str,
        server: &Server,
        upgrade: &Upgrade,
        task: &Task,
        is_canceled: &dyn Fn() -> bool,
    ) -> Result<()> {
        let name = self.work_name(upgrade);
        let within = |server: &Server| Path::new(DATA_TARGET).join(&server.directory);
        let mut request = ContainerCreateRequest::default();
        request.config.image.clone_from(&server.image_id);
        request.config.user = if step == "install" { "0" } else { &server.user }.to_owned();
        request.config.entrypoint =
            Some(["sh", "-c", STEPS, "sh", step].map(str::to_owned).to_vec().into());
        request.config.env = vec![
            format!("OLD={}", within(&upgrade.old).display()),
            format!("NEW={}", within(&upgrade.new).display()),
        ];
        // As a one-off container it is no replica, and `down` removes it if it is left behind.
        let marks = [
            (labels::PROJECT, self.engine.name),
            (labels::SERVICE, &upgrade.service),
            (labels::ONE_OFF, "True"),
        ];
        request.config.labels = marks.map(|(key, value)| (key.to_owned(), value.to_owned())).into();

        let (kind, target) = ("volume".to_owned(), WORK_TARGET.to_owned());
        let work = Mount { kind, source: name.clone(), target, ..Mount::default() };
        request.host_config = Some(HostConfig {
            network_mode: "none".to_owned(),
            mounts: vec![work, self.data_mount(upgrade, task)?],
            oom_score_adj: 1000,
            ..HostConfig::default()
        });

        let containers = self.engine.client.containers();
        optional(containers.remove(&name, DISCARD).await)?;
        containers.create(&name, "", &request).await?;
        containers.start(&name).await?;
        let watch = async {
            while !is_canceled() {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        let code = tokio::select! {
            ended = containers.wait(&name) => ended?.status_code,
            () = watch => return Err(Error::Failed(CANCELED.to_owned())),
        };

        if code != 0 {
            let output = output_of(self.engine.client, &name, None).await;
            let (service, major) = (&upgrade.service, server.major);
            return Err(Error::Failed(format!(
                "{service}: PostgreSQL {major} cannot {step} the data{output}"
            )));
        }
        Ok(containers.remove(&name, DISCARD).await?)
    }

    /// Returns the mount of a service's data. In a fork it is another than the one that was reviewed.
    fn data_mount(&self, upgrade: &Upgrade, task: &Task) -> Result<Mount> {
        let project = task.goal.model.project(self.engine.name, &[]);
        let service = project.service(&upgrade.service);
        let mount = service.and_then(|it| mounts(&project, it).remove(&upgrade.target));
        let missing = || Error::Failed(format!("{} lacks its data", upgrade.service));
        Ok(Mount { target: DATA_TARGET.to_owned(), ..mount.ok_or_else(missing)? })
    }

    async fn discard_work(&self, task: &Task) -> Result<()> {
        for name in task.upgrades.iter().map(|upgrade| self.work_name(upgrade)) {
            optional(self.engine.client.containers().remove(&name, DISCARD).await)?;
            optional(self.engine.client.volumes().remove(&name).await)?;
        }
        Ok(())
    }

    /// Returns the name of an upgrade's container, and of its volume.
    fn work_name(&self, upgrade: &Upgrade) -> String {
        format!("{}_isopod-upgrade-{}", self.engine.name, upgrade.service)
    }
}

/// Reports whether a checkpoint's volumes and paths include a mount's source, whose files are at `top`.
fn holds(data: &[String], source: &str, top: Option<&Path>) -> bool {
    data.iter().any(|name| name == source || top.is_some_and(|top| top.starts_with(name)))
}

/// Reads lines of `COUNT TABLE`. A container has written them, so they must be a regular file.
fn read_counts(path: &Path) -> Result<BTreeMap<String, u64>> {
    let malformed = || Error::Failed("the counts of the rows are malformed".to_owned());
    if !path.symlink_metadata().map_err(FileError::at("read", path))?.is_file() {
        return Err(malformed());
    }
    let bytes = std::fs::read(path).map_err(FileError::at("read", path))?;
    let parse = |line: &str| {
        let (count, table) = line.split_once(' ')?;
        Some((table.to_owned(), count.parse().ok()?))
    };
    String::from_utf8_lossy(&bytes).lines().map(parse).collect::<Option<_>>().ok_or_else(malformed)
}

/// Fails unless both sides have the same tables, with the same numbers of rows.
fn compare(before: &BTreeMap<String, u64>, after: &BTreeMap<String, u64>) -> StepResult {
    let mut tables = before.keys().chain(after.keys());
    let Some(table) = tables.find(|table| before.get(*table) != after.get(*table)) else {
        return Ok(());
    };
    let describe =
        |count: Option<&u64>| count.map_or("missing".to_owned(), |it| format!("{it} rows"));
    let (old, new) = (describe(before.get(table)), describe(after.get(table)));
    Err(format!("the table {} differs: {old} before, and {new} after", table.escape_debug()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_checkpoint_holds_its_volumes_and_whatever_is_within_its_paths() {
        let data = ["shop_data", "/shop/files"].map(str::to_owned);
        for (source, top, expected) in [
            ("shop_data", "/volumes/shop_data", true),
            ("shop_bound", "/shop/files/db", true),
            ("shop_sized", "/volumes/shop_sized", false),
            ("/shop/files-2", "/shop/files-2", false),
        ] {
            assert_eq!(holds(&data, source, Some(Path::new(top))), expected, "{source}");
        }
    }

    #[test]
    fn a_lost_row_and_a_lost_or_new_table_are_found() {
        let counts = |all: &[(&str, u64)]| {
            BTreeMap::from_iter(all.iter().map(|(table, count)| (table.to_string(), *count)))
        };
        let before = counts(&[("a", 2), ("b", 0)]);
        assert_eq!(compare(&before, &before), Ok(()));
        for (after, expected) in [
            (&[("a", 1), ("b", 0)][..], "a differs: 2 rows before, and 1 rows after"),
            (&[("a", 2)], "b differs: 0 rows before, and missing after"),
            (&[("a", 2), ("b", 0), ("c", 0)], "c differs: missing before, and 0 rows after"),
        ] {
            assert_eq!(compare(&before, &counts(after)), Err(format!("the table {expected}")));
        }
    }
}
