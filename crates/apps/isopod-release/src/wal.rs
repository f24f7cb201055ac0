//! The write-ahead logs as the site's server sees them: it copies them by the clock, and lists them.

use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};

use isopod_app::{Application, Checkpoint, CheckpointReason, LogSpan};
use isopod_checkpoint::Checkpoints;
use isopod_client::Client;
use isopod_client::api::optional;
use isopod_compose::{KEEP_WAL_LABEL, labels};
use isopod_compose_executor::Labeled;
use isopod_docker_types::{ContainerInspect, Filters, MountPoint};
use isopod_transaction::checkpoints::{is_covered, time_of};

use crate::action::Directories;
use crate::engine::resolve;
use crate::error::{Error, Result};

/// Copies the new records of each service that keeps its log, and stores the failures for `status`.
pub async fn collect(directories: Directories<'_>) -> Result<()> {
    let (client, store) = (Directories::engine(), Checkpoints::of(directories.data_root));
    let mut with_label = Filters::default();
    with_label.add("label", format!("{KEEP_WAL_LABEL}=true"));
    let mut containers = client.containers().list(true, &with_label).await?;
    containers.retain(|it| !it.is_one_off() && it.state != "created");

    // A stopped server's last records count too, unless its successor runs.
    containers.sort_by_key(|container| container.state == "running");
    let by_service =
        containers.iter().map(|it| ((it.label(labels::PROJECT), it.service()), &it.id));

    let mut problems = Vec::new();
    for ((name, service), id) in BTreeMap::from_iter(by_service) {
        // `status` reports a record that cannot be read, which must not cost the others their logs.
        let Ok(Some(application)) = directories.store(name).and_then(|it| it.find()) else {
            continue;
        };
        let Some(container) = optional(client.containers().inspect(id).await)? else { continue };
        if !is_covered(&application) {
            continue;
        }

        let copied = async {
            let (mount, directory) = data_directory(&container)?;
            check_checkpointed(&client, &application, mount).await?;
            let log = store.log(name, service)?;
            let copy = tokio::task::spawn_blocking(move || log.collect(&directory));
            Ok::<(), Error>(copy.await.expect("a copy does not panic")?)
        };
        // A release may be creating or replacing the data.
        if let Err(error) = copied.await
            && application.transaction.is_none()
        {
            let cause = error.summary().replace('\n', " ");
            problems.push(format!("{name}: the write-ahead log of {service} is not kept: {cause}"));
        }
    }
    Ok(store.set_log_problems(&problems)?)
}

/// Returns the periods in which an application's logs lead to any second, given its checkpoints.
pub fn spans(directories: Directories<'_>, name: &str, all: &[Checkpoint]) -> Result<Vec<LogSpan>> {
    let mut spans = Vec::new();
    for log in Checkpoints::of(directories.data_root).logs(name)? {
        let runs = log.runs()?;
        for (index, run) in runs.iter().enumerate() {
            let ended = run.ended()?;
            let bases = all.iter().filter(|it| it.reason != CheckpointReason::Replayed);
            let next_began = runs.get(index + 1).map(|next| next.began);
            let is_within =
                |time: &_| *time >= run.kept_since() && next_began.is_none_or(|it| *time < it);
            let first = bases.map(time_of).find(is_within);
            spans.extend(first.map(|from| LogSpan {
                service: log.service.clone(),
                from: from.rfc3339(),
                to: ended.max(from).rfc3339(),
            }));
        }
    }
    Ok(spans)
}

/// Fails if checkpoints omit a mount, since a log is of no use without one.
async fn check_checkpointed(
    client: &Client,
    application: &Application,
    mount: &MountPoint,
) -> Result<()> {
    let is_kept = if mount.kind == "volume" {
        let volume = client.volumes().inspect(&mount.name).await?;
        volume.driver == "local" && volume.options.is_empty()
    } else {
        application
            .inventory
            .data_paths()
            .values()
            .any(|path| Path::new(&mount.source).starts_with(path))
    };
    let text = "checkpoints omit its data: use a plain volume, or a path within the project";
    if is_kept { Ok(()) } else { Err(Error::Failed(text.to_owned())) }
}

/// Returns the mount with a container's `PGDATA`, and that directory on the host.
fn data_directory(container: &ContainerInspect) -> Result<(&MountPoint, PathBuf)> {
    let find = || {
        let inner = container.config.env.iter().find_map(|entry| entry.strip_prefix("PGDATA="))?;
        let above =
            container.mounts.iter().filter(|it| Path::new(inner).starts_with(&it.destination));
        let mount = above.max_by_key(|mount| mount.destination.len())?;
        let defined = container.host_config.mounts.iter().find(|it| it.target == mount.destination);
        let subpath =
            defined.and_then(|it| it.volume_options.as_ref()).map_or("", |it| &it.subpath);

        let within =
            Path::new(subpath).join(Path::new(inner).strip_prefix(&mount.destination).ok()?);
        let stays_within = within.components().all(|part| matches!(part, Component::Normal(_)));
        stays_within.then_some((mount, within))
    };
    let missing = || Error::Failed("PGDATA names no directory in a volume".to_owned());
    let (mount, within) = find().ok_or_else(missing)?;
    let top = resolve(mount.source.as_ref())?.ok_or_else(missing)?;
    Ok((mount, top.join(within)))
}
