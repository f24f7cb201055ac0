//! Secrets and configurations: files of the host are mounted, and texts are copied in unless a tmpfs
//! would hide them.

use std::path::Path;

use isopod_client::{Client, Payload};
use isopod_compose::{Node, Project, Service};
use isopod_docker_types::{HostConfig, Mount};
use isopod_tar::{Entry, Kind, Writer};

use crate::copies;
use crate::error::{Error, Result};
use crate::execute::Executor;
use crate::observe::text;

/// A secret or config that a service is given.
struct Grant<'a> {
    target: String,
    resource: &'a Node,
    grant: &'a Node,
}

fn grants<'a>(project: &'a Project, service: &'a Service) -> Vec<Grant<'a>> {
    let mut found = Vec::new();
    for (field, all) in [("secrets", &project.secrets), ("configs", &project.configs)] {
        for grant in service.at(field).map(Node::items).unwrap_or_default() {
            let source = grant.get("source").and_then(Node::as_str).unwrap_or_default();
            let Some(resource) = all.get(source) else { continue };
            let target = grant.get("target").and_then(Node::as_str).unwrap_or(source);
            let base = if field == "secrets" { "/run/secrets/" } else { "/" };
            let target =
                if target.starts_with('/') { target.to_owned() } else { format!("{base}{target}") };
            found.push(Grant { target, resource, grant });
        }
    }
    found
}

/// Mounts those that are files of the host.
pub(crate) fn file_mounts(
    project: &Project,
    service: &Service,
    host: &mut HostConfig,
) -> Result<()> {
    for Grant { target, resource, .. } in grants(project, service) {
        if let Some(copy) = copies::mount(resource, &target) {
            host.mounts.push(copy);
            continue;
        }

        let Some(file) = resource.get("file").and_then(Node::as_str) else { continue };
        std::fs::metadata(file)
            .map_err(Error::io(format!("{}: cannot read {file}", resource.place)))?;
        host.mounts.push(Mount {
            kind: "bind".to_owned(),
            source: file.to_owned(),
            target,
            read_only: true,
            ..Mount::default()
        });
    }
    Ok(())
}

/// A secret or config whose content is in the compose file or in a variable.
struct Text {
    target: String,
    content: String,
    /// Its path in the container, its owner and its mode.
    entry: Entry,
}

fn texts(project: &Project, service: &Service) -> Result<Vec<Text>> {
    let mut texts = Vec::new();
    for Grant { target, resource, grant } in grants(project, service) {
        let content = match (resource.get("content"), resource.get("environment")) {
            (Some(content), _) => content.as_str().unwrap_or_default().to_owned(),
            (_, Some(variable)) => {
                let name = variable.as_str().unwrap_or_default();
                project.environment.get(name).cloned().ok_or_else(|| {
                    Error::Failed(format!("{}: the variable {name:?} is not set", resource.place))
                })?
            }
            _ => continue,
        };
        let text = |name: &str| grant.get(name).and_then(Node::as_str);
        let mode = match text("mode") {
            Some(mode) => u32::from_str_radix(mode.trim_start_matches("0o"), 8).map_err(|_| {
                Error::Failed(format!(
                    "{}: invalid mode {mode:?}: expected octal digits",
                    grant.place
                ))
            })?,
            None => 0o444,
        };
        let id = |name: &str| -> Result<u32> {
            let Some(id) = text(name) else { return Ok(0) };
            id.parse().map_err(|_| {
                Error::Failed(format!("{}: invalid {name} {id:?}: expected a number", grant.place))
            })
        };
        let path = isopod_base::path::clean(&target);
        let entry = Entry {
            size: content.len() as u64,
            uid: id("uid")?,
            gid: id("gid")?,
            ..Entry::plain(path.trim_start_matches('/').as_bytes(), Kind::File, mode)
        };
        texts.push(Text { target: path, content, entry });
    }
    Ok(texts)
}

/// Reports whether a tmpfs of the service covers a path. It is mounted anew at each start, over
/// whatever was copied there.
fn is_under_tmpfs(service: &Service, target: &str) -> bool {
    let short = service.words("tmpfs");
    let short = short.iter().map(|entry| entry.split(':').next().unwrap_or_default().to_owned());
    let long = service.items("volumes").iter().filter(|mount| text(mount, "type") == "tmpfs");
    let mut directories = short.chain(long.map(|mount| text(mount, "target")));
    directories.any(|directory| Path::new(target).starts_with(isopod_base::path::clean(&directory)))
}

/// Stores the texts that a tmpfs would hide in volumes, and returns the mounts that put them on top
/// of it. `image` is any image on the engine.
pub(crate) async fn text_mounts(
    executor: &Executor<'_>,
    service: &Service,
    image: &str,
) -> Result<Vec<Mount>> {
    let mut mounts = Vec::new();
    for Text { target, content, entry } in texts(executor.project, service)? {
        if is_under_tmpfs(service, &target) {
            let volume = copies::store_text(executor, service, image, entry, &content).await?;
            mounts.push(copies::mount_volume(&volume, &target));
        }
    }
    Ok(mounts)
}

/// Copies the other texts into a container that has not been started.
pub(crate) async fn copy_texts(
    client: &Client,
    project: &Project,
    service: &Service,
    container: &str,
) -> Result<()> {
    let mut archive = Writer::new(Vec::new());
    for Text { target, content, entry } in texts(project, service)? {
        if !is_under_tmpfs(service, &target) {
            archive
                .copy(&entry, &mut content.as_bytes())
                .map_err(Error::io(format!("archive {target}")))?;
        }
    }
    if archive.written() == 0 {
        return Ok(());
    }

    let bytes = archive.finish().map_err(Error::io("archive secrets and configs"))?;
    Ok(client
        .containers()
        .upload(container, "/", Payload::read_from(std::io::Cursor::new(bytes)))
        .await?)
}
