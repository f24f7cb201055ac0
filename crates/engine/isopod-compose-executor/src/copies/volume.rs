//! Fills the volumes of copies, and removes those that no release needs.
//!
//! The Engine API writes to a volume only through a container, which need not run. An archive ends
//! with the file [`COMPLETE`], so an interrupted upload is repeated.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Seek};
use std::path::Path;

use http::Method;
use isopod_base::times::Timestamp;
use isopod_base::units::human_size;
use isopod_client::api::apps::Lookup;
use isopod_client::api::{RemoveOptions, optional};
use isopod_client::{Client, Payload, query, segment};
use isopod_compose::{Service, labels};
use isopod_docker_types::{
    ContainerCreateRequest, Filters, HostConfig, Mount, VolumeCreateRequest, VolumeOptions,
};
use isopod_tar::{Entry, Kind, Writer};
use tokio::sync::Mutex;

use super::tree::Tree;
use super::{CONTENT, FIELD, TEXT_INFIX};
use crate::error::{Error, Result};
use crate::event::Event;
use crate::execute::Executor;
use crate::observe::{Labeled, all_containers, text};

/// The label of a copy's volume. Its value is the project's name.
const LABEL: &str = "io.isopod.compose.files";
/// The hook label of an uploader, the container through which a volume is filled.
const HOOK: &str = "files";
/// The age at which an uploader counts as abandoned by its client.
const UPLOAD_LIFETIME_S: i64 = 6 * 3600;
pub(super) const COMPLETE: &str = "complete";
pub(super) const MOUNT_POINT: &str = "/.isopod-files";
/// The options for removing an uploader, with the anonymous volumes that its image declares.
pub(super) const DISCARD: RemoveOptions = RemoveOptions { force: true, volumes: true };

/// The copies that an executor has seen complete.
#[derive(Default)]
pub(crate) struct Uploads(Mutex<BTreeSet<String>>);

impl Uploads {
    /// Gives the engine the copies that a service names. `image` is any image on the engine.
    pub(crate) async fn provide(
        &self,
        executor: &Executor<'_>,
        service: &Service,
        image: &str,
    ) -> Result<()> {
        let project = executor.project;
        let mut users = Vec::from_iter(service.items("volumes").iter().map(|it| (it, "source")));
        for (section, all) in [("secrets", &project.secrets), ("configs", &project.configs)] {
            let grants = service.items(section).iter();
            let resources = grants.filter_map(|grant| all.get(&text(grant, "source")));
            users.extend(resources.map(|resource| (resource, "file")));
        }

        for (node, path_field) in users.into_iter().filter(|(node, _)| node.get(FIELD).is_some()) {
            let volume = text(node, FIELD);
            let mut complete = self.0.lock().await;
            if !complete.contains(&volume) {
                let path = project.directory.join(text(node, path_field));
                let container = create_uploader(executor, service, image, &volume).await?;
                let filled = fill(executor, &container, &volume, &path).await;
                let removed = executor.client.containers().remove(&container, DISCARD).await;
                filled?;
                removed?;
                complete.insert(volume);
            }
        }
        Ok(())
    }
}

/// Stores a text as a copy, with the owner and mode of `entry`, and returns the volume's name.
///
/// That name is random, since a digest would let anyone who lists volumes test guesses of a secret.
pub(crate) async fn store_text(
    executor: &Executor<'_>,
    service: &Service,
    image: &str,
    entry: Entry,
    content: &str,
) -> Result<String> {
    let mut archive = Writer::new(Vec::new());
    let entry = Entry { path: CONTENT.as_bytes().into(), ..entry };
    archive.copy(&entry, &mut content.as_bytes()).map_err(Error::io("archive a secret"))?;
    let bytes = archive.finish().map_err(Error::io("archive a secret"))?;

    let volume = format!("{}{TEXT_INFIX}{}", executor.project.name, &isopod_base::id::full()[..32]);
    let container = create_uploader(executor, service, image, &volume).await?;
    let containers = executor.client.containers();
    let payload = Payload::read_from(io::Cursor::new(bytes));
    let filled = containers.upload(&container, MOUNT_POINT, payload).await;
    let removed = containers.remove(&container, DISCARD).await;
    filled?;
    removed?;
    Ok(volume)
}

/// Creates the volume, and a container that has it. Returns the container's name.
pub(super) async fn create_uploader(
    executor: &Executor<'_>,
    service: &Service,
    image: &str,
    volume: &str,
) -> Result<String> {
    let project = executor.project;
    let definition = VolumeCreateRequest {
        name: volume.to_owned(),
        labels: [(LABEL.to_owned(), project.name.clone())].into(),
        ..VolumeCreateRequest::default()
    };
    executor.client.volumes().create(&definition).await?;

    let mut request = ContainerCreateRequest::default();
    request.config.image = image.to_owned();
    request.config.cmd = Some(vec!["never-started".to_owned()].into());
    // With a hook's labels, the uploader is not taken for a replica, and `down` removes it if it is
    // left behind.
    let marks =
        [(labels::PROJECT, &*project.name), (labels::SERVICE, &service.name), (labels::HOOK, HOOK)];
    request.config.labels = marks.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    request.host_config = Some(HostConfig {
        network_mode: "none".to_owned(),
        mounts: vec![Mount {
            kind: "volume".to_owned(),
            source: volume.to_owned(),
            target: MOUNT_POINT.to_owned(),
            volume_options: Some(VolumeOptions { no_copy: true, ..VolumeOptions::default() }),
            ..Mount::default()
        }],
        ..HostConfig::default()
    });

    // The name is unique, because another client or a running release may upload the same copy.
    let name = format!("{volume}-upload-{}", &isopod_base::id::full()[..8]);
    remove_abandoned_uploaders(executor.client, &project.name).await?;
    let containers = executor.client.containers();
    containers.create(&name, project.platform_of(service).unwrap_or_default(), &request).await?;
    Ok(name)
}

async fn remove_abandoned_uploaders(client: &Client, project: &str) -> Result<()> {
    let oldest_s = Timestamp::now().seconds() - UPLOAD_LIFETIME_S;
    for container in all_containers(client, project).await? {
        if container.label(labels::HOOK) == HOOK && container.created < oldest_s {
            optional(client.containers().remove(&container.id, DISCARD).await)?;
        }
    }
    Ok(())
}

/// Uploads a path, unless the volume is complete.
async fn fill(executor: &Executor<'_>, container: &str, volume: &str, path: &Path) -> Result<()> {
    let client = executor.client;
    let marker = query(&[("path", &format!("{MOUNT_POINT}/{COMPLETE}"))]);
    let route = format!("/containers/{}/archive{marker}", segment(container));
    if optional(client.call(Method::HEAD, &route, Payload::Empty).await)?.is_some() {
        return Ok(());
    }

    let action = format!("the engine lacks this release's copy of {}", path.display());
    let (archive, size_bytes) = pack(path, volume).map_err(Error::io(action))?;
    client.containers().upload(container, MOUNT_POINT, Payload::read_from(archive)).await?;

    let name = path.strip_prefix(&executor.project.directory).map(|it| Path::new(".").join(it));
    let name = name.unwrap_or_else(|_| path.to_owned());
    let note = format!("Files {}  Sent {}", name.display(), human_size(size_bytes));
    executor.reporter.report(Event::Watch(&note));
    Ok(())
}

/// Returns the archive of a path and its size, if the path has the content that `volume` names.
fn pack(path: &Path, volume: &str) -> io::Result<(File, u64)> {
    let tree = Tree::read(path)?;
    let mut archive = Writer::new(tempfile::tempfile()?);
    tree.pack(&mut archive)?;
    // The digest comes after packing, so it also catches a file that has changed meanwhile.
    if !volume.ends_with(&tree.digest()?) {
        return Err(io::Error::other("the files here have changed since"));
    }

    archive.header(&Entry::plain(COMPLETE.as_bytes(), Kind::File, 0o444))?;

    let mut file = archive.finish()?;
    let size_bytes = file.stream_position()?;
    file.rewind()?;
    Ok((file, size_bytes))
}

/// Removes a project's unused copies. A copy is in use if a container mounts it, if a container's
/// record of its previous release names it, or if a release that the engine keeps does.
pub(crate) async fn remove_unused(client: &Client, project: &str) -> Result<()> {
    let mut filters = Filters::default();
    filters.add("label", format!("{LABEL}={project}"));
    let mut unused = client.volumes().list(&filters).await?;
    unused.retain(|volume| volume.labels.get(LABEL).is_some_and(|owner| owner == project));
    if unused.is_empty() {
        return Ok(());
    }

    // Records of releases are annotations. A copy's name contains a digest, so a search for that
    // name in their text is exact enough.
    for summary in all_containers(client, project).await? {
        let container = client.containers().inspect(&summary.id).await?;
        let records = &container.host_config.annotations;
        unused.retain(|volume| !records.values().any(|record| record.contains(&volume.name)));
    }
    if let Lookup::Known(application) = client.apps().find(project).await? {
        let kept = Vec::from_iter(application.releases.iter().filter(|release| release.is_kept));
        unused.retain(|volume| !kept.iter().any(|release| release.copies.contains(&volume.name)));
    }
    remove_copies(client, unused.into_iter().map(|volume| volume.name)).await
}

/// Removes a project's stored texts that no container mounts. No release needs them, since each
/// container gets its own.
pub(crate) async fn remove_unused_texts(client: &Client, project: &str) -> Result<()> {
    let mut filters = Filters::default();
    filters.add("label", format!("{LABEL}={project}"));
    let names = client.volumes().list(&filters).await?.into_iter().map(|volume| volume.name);
    let prefix = format!("{project}{TEXT_INFIX}");
    remove_copies(client, Vec::from_iter(names.filter(|name| name.starts_with(&prefix)))).await
}

/// Removes the volumes of copies, except those that a container mounts (status 409).
pub async fn remove_copies(client: &Client, names: impl IntoIterator<Item = String>) -> Result<()> {
    for name in names {
        match optional(client.volumes().remove(&name).await) {
            Err(error) if error.status() == Some(409) => {}
            removed => drop(removed?),
        }
    }
    Ok(())
}
