//! Recovery at start: the engine compares its records with the host, adopts what runs, and finishes
//! or undoes interrupted operations. See `DESIGN.md`.

use crate::containers::{Container, Record, Replaced, recorded_exit, subscribe, wants_restart};
use crate::data_root::is_foreign_container;
use crate::engine::blocking;
use crate::error::Result;
use crate::failpoint;
use crate::supervision::{Control, Link, end_supervisor};
use crate::{Engine, RestartPolicy, Status};
use isopod_base::times::Timestamp;
use isopod_images::snapshot::SnapshotKind;
use isopod_supervisor::file;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// The reason for an exit that nobody saw.
const HOST_SHUT_DOWN: &str = "the host shut down while the container was running";

/// Takes up and cleans up.
pub(crate) async fn recover(engine: &Arc<Engine>) -> Result<()> {
    let _restarts_wait = engine.recovery.write().await;
    remove_orphans(engine).await?;
    for container in engine.containers.all() {
        if let Err(error) = take_up(engine, &container).await {
            tracing::error!(container = %container.id, error = %error.full_message(), "failed to restore the container");
            // Nothing watches it, so it must neither run nor be listed as running.
            remove_leftovers(engine, &container).await;
            let reason = format!("failed to restore the container: {}", error.full_message());
            not_running(engine, &container, &reason).await;
        }
    }
    for name in names_in(&engine.devices_dir()) {
        engine.unmount_unused(&name).await;
    }
    forget_networks(engine).await;
    if let Err(error) = engine.reconcile_networks().await {
        tracing::error!(error = %error.full_message(), "failed to reconcile networks");
    }
    engine.watch_rules();
    start_by_policy(engine);
    Ok(())
}

/// Containers that do not run have no addresses and ports.
async fn forget_networks(engine: &Arc<Engine>) {
    for container in engine.containers.all() {
        let record = container.record();
        let holds = !record.networks.published.is_empty()
            || record.networks.endpoints.values().any(|endpoint| endpoint.active.is_some());
        if holds && !record.state.status.is_alive() {
            let record = container.change(|record| {
                record.networks.published.clear();
                record.networks.endpoints.values_mut().for_each(|e| e.active = None);
            });
            commit(engine, &record).await;
        }
    }
}

/// Commits what recovery found. A failure, as on a full disk, must not keep containers from being
/// watched, and the next engine finds the same again.
async fn commit(engine: &Arc<Engine>, record: &Record) {
    let committed = async {
        failpoint::fail("recover.record")?;
        engine.commit_record(record).await
    };
    if let Err(error) = committed.await {
        tracing::error!(container = %record.id, error = %error.full_message(), "failed to record the container's state");
    }
}

/// Removes what no record names.
async fn remove_orphans(engine: &Arc<Engine>) -> Result<()> {
    let known: BTreeSet<_> =
        engine.containers.all().iter().map(|container| container.id.clone()).collect();
    let engine = Arc::clone(engine);
    blocking(move || {
        for id in names_in(&engine.config.exec_root.join("containers")) {
            if is_id(&id) && !known.contains(&id) {
                let directory = engine.exec_dir(&id);
                end_supervisor(&directory);
                remove_from_runtime(&engine.runtime, &id);
                let _ = std::fs::remove_dir_all(directory);
            }
        }
        for id in names_in(engine.runtime.root()) {
            if is_id(&id) && !known.contains(&id) {
                remove_from_runtime(&engine.runtime, &id);
            }
        }
        for snapshot in engine.store.snapshots().list().unwrap_or_default() {
            if snapshot.kind != SnapshotKind::Committed && is_id(&snapshot.key) && !known.contains(&snapshot.key)
                && let Err(error) = engine.store.snapshots().remove(&snapshot.key) {
                    tracing::warn!(snapshot = %snapshot.key, error = %isopod_base::chain(&error), "orphan stays");
                }
        }
        for id in names_in(&engine.config.data_root.join("containers")) {
            let directory = engine.data_dir(&id);
            if is_id(&id) && !known.contains(&id) && !is_foreign_container(&directory) {
                let _ = std::fs::remove_dir_all(directory);
            }
        }
        engine.volumes.clean();
        Ok(())
    })
    .await
}

/// Brings a container's record in line with what there is of it.
async fn take_up(engine: &Arc<Engine>, container: &Arc<Container>) -> Result<()> {
    let directory = engine.exec_dir(&container.id);
    if !directory.exists() {
        not_running(engine, container, HOST_SHUT_DOWN).await;
        return Ok(());
    }

    failpoint::fail("recover.link")?;
    let link = Arc::new(Link::open(&directory)?);
    if let Ok((control, state)) = subscribe(&link).await {
        if let Some(running) = state.running.filter(|_| state.exited.is_none()) {
            note_running(engine, container, &running).await;
            watch(engine, container, link, Some(control));
            return Ok(());
        }
        if let Some(exited) = state.exited {
            engine.ended(container, exited).await;
            return Ok(());
        }
        // It waits to be told to start, by an engine that is gone.
    }

    if let Some(exited) = recorded_exit(&link) {
        if container.status().is_alive() || container.status() == Status::Created {
            // The supervisor may have died before it deleted the container.
            remove_leftovers(engine, container).await;
            engine.ended(container, exited).await;
            return Ok(());
        }
    } else if let Ok(bytes) = std::fs::read(directory.join(file::RUNNING))
        && let Ok(running) = serde_json::from_slice(&bytes)
        && !is_over(container, &running)
    {
        note_running(engine, container, &running).await;
        adopt(engine, container, link).await;
        return Ok(());
    }

    // An exit that is on record, or a start that was cut off before anything ran.
    remove_leftovers(engine, container).await;
    not_running(engine, container, HOST_SHUT_DOWN).await;
    Ok(())
}

/// Ends a container's supervisor and processes, and removes its runtime directory.
async fn remove_leftovers(engine: &Arc<Engine>, container: &Container) {
    let engine = Arc::clone(engine);
    let id = container.id.clone();
    let _ = blocking(move || {
        let directory = engine.exec_dir(&id);
        end_supervisor(&directory);
        remove_from_runtime(&engine.runtime, &id);
        let _ = std::fs::remove_dir_all(&directory);
        Ok(())
    })
    .await;
}

/// Whether the record knows of that run's end: then the engine died over clearing away its files.
fn is_over(container: &Container, running: &isopod_supervisor::protocol::Running) -> bool {
    let state = container.record().state;
    state.status == Status::Exited
        && state.started_at == Some(Timestamp::from_nanos(running.started_at_ns.into()))
}

/// The supervisor is dead, the container may run: another supervisor finds out.
async fn adopt(engine: &Arc<Engine>, container: &Arc<Container>, link: Arc<Link>) {
    match engine.replace_supervisor(container, &link).await {
        Ok(Replaced::Running(control)) => watch(engine, container, link, Some(control)),
        Ok(Replaced::Ended(exited)) => engine.ended(container, exited).await,
        Err(error) => {
            tracing::warn!(container = %container.id, error = %error.full_message(), "failed to restart the supervisor");
            // The monitor tries again, and ends the container if it has to give up.
            watch(engine, container, link, None);
        }
    }
}

fn watch(
    engine: &Arc<Engine>,
    container: &Arc<Container>,
    link: Arc<Link>,
    control: Option<Control>,
) {
    container.set_link(Some(Arc::clone(&link)));
    engine.begin_health(container);
    tokio::spawn(Arc::clone(engine).monitor(Arc::clone(container), link, control, None));
}

async fn note_running(
    engine: &Arc<Engine>,
    container: &Arc<Container>,
    running: &isopod_supervisor::protocol::Running,
) {
    let runtime = engine.runtime.clone();
    let id = container.id.clone();
    let was_asked = container.status() == Status::Paused;
    let paused = blocking(move || {
        let Ok(loaded) = runtime.load(&id) else { return Ok(false) };
        let frozen = matches!(loaded.status(), Ok(isopod_oci::runtime::Status::Paused));
        // The engine before may have died while it held the container still, to read its files.
        Ok(frozen && (was_asked || loaded.resume().is_err()))
    })
    .await
    .unwrap_or(was_asked);
    let status = if paused { Status::Paused } else { Status::Running };
    let before = container.record();
    let started = Some(Timestamp::from_nanos(running.started_at_ns.into()));
    let same = before.state.status == status
        && before.state.pid == running.pid
        && before.state.started_at == started;
    if !same {
        let record = container.change(|record| {
            record.state.status = status;
            record.state.pid = running.pid;
            record.state.started_at = started;
            record.state.exit_code = 0;
        });
        commit(engine, &record).await;
    }
    container.set_alive(true);
}

/// There is nothing of it at run time: after a reboot, or because it does not run.
async fn not_running(engine: &Arc<Engine>, container: &Arc<Container>, reason: &str) {
    let record = container.record();
    if record.state.status.is_alive() {
        let record = container.change(|record| {
            record.state.status = Status::Exited;
            record.state.pid = 0;
            record.state.exit_code = 255;
            record.state.finished_at = Some(Timestamp::now());
            record.state.error = reason.to_owned();
        });
        commit(engine, &record).await;
        container.set_alive(false);
    } else if record.state.status == Status::Restarting {
        container.change(|record| record.state.status = Status::Exited);
    }
    if record.host.auto_remove
        && record.state.status != Status::Created
        && let Err(error) = engine.discard(container, true).await
    {
        tracing::error!(container = %container.id, error = %error.full_message(), "failed to remove the container after it exited");
    }
}

/// Starts containers whose policy wants them to run.
fn start_by_policy(engine: &Arc<Engine>) {
    // All are marked before any starts, so that each can tell which of its dependencies will.
    let mut restarting = Vec::new();
    for container in engine.containers.all() {
        let record = container.record();
        let state = &record.state;
        let wanted = state.status == Status::Exited
            && match record.host.restart_policy {
                RestartPolicy::Always => true,
                policy => wants_restart(
                    policy,
                    state.exit_code,
                    state.stopped_by_user,
                    state.restart_count,
                ),
            };
        if wanted {
            container.change(|record| record.state.status = Status::Restarting);
            restarting.push(container);
        }
    }
    for container in &restarting {
        engine.schedule_restart(container, Duration::ZERO);
    }
}

/// Kills a container's processes and deletes its runtime state.
pub(crate) fn remove_from_runtime(runtime: &isopod_runtime::Runtime, id: &str) {
    let outcome = match runtime.load(id) {
        Ok(loaded) => loaded.delete(true),
        Err(_) => runtime.delete_remains(id).map(|_| ()),
    };
    if let Err(error) = outcome {
        tracing::warn!(container = %id, error = %isopod_base::chain(&error), "failed to remove leftover runtime state");
    }
}

fn names_in(directory: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(PathBuf::from(directory)).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().into_string().ok()).collect()
}

fn is_id(name: &str) -> bool {
    name.len() == isopod_base::id::FULL_LENGTH && name.bytes().all(|byte| byte.is_ascii_hexdigit())
}
