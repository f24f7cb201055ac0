//! The secrets and configs that compose copies into a container's writable layer instead of mounting.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Cursor;

use anyhow::{Context, Result};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use http::Method;
use isopod_client::{Payload, query, segment};
use isopod_docker_types::{ContainerInspect, FilesystemChange};
use isopod_tar::{Entry, Kind, Limits, Reader, Writer};
use serde::{Deserialize, Serialize};

use crate::engine::{Engine, PROJECT_LABEL, name_of};

/// The record of a service's definition that `isopod up` leaves on its containers.
pub(crate) const RELEASE_ANNOTATION: &str = "io.isopod.compose.release";
const SECRETS_DIRECTORY: &str = "/run/secrets/";

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct CopiedFile {
    pub(crate) container: String,
    path: String,
    mode: u32,
    uid: u32,
    gid: u32,
    /// The content, in base64.
    content: String,
}

#[derive(Deserialize)]
struct Release {
    service: Service,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Service {
    secrets: Vec<Grant>,
    configs: Vec<Grant>,
}

#[derive(Deserialize)]
struct Grant {
    source: String,
    target: Option<String>,
}

/// Reads the copied files of a container, which need not run.
pub(crate) fn download(engine: &Engine, container: &ContainerInspect) -> Result<Vec<CopiedFile>> {
    if !container.config.labels.contains_key(PROJECT_LABEL) {
        return Ok(Vec::new());
    }
    let route = format!("/containers/{}", segment(&container.id));

    let mut paths = match granted(&container.host_config.annotations) {
        Some(paths) => paths,
        // Another compose created it, so only the usual place of secrets is known.
        None => {
            let changes: Option<Vec<FilesystemChange>> =
                engine.run(engine.client.get(&format!("{route}/changes")))?;
            let paths = changes.into_iter().flatten().map(|change| change.path);
            paths.filter(|path| path.starts_with(SECRETS_DIRECTORY)).collect()
        }
    };
    paths.retain(|path| !container.mounts.iter().any(|mount| mount.destination == *path));

    let mut files = Vec::new();
    for path in paths {
        let route = format!("{route}/archive{}", query(&[("path", &path)]));
        let archive = engine.run(engine.client.bytes(Method::GET, &route, Payload::Empty));
        let Some(archive) = isopod_client::api::optional(archive)? else { continue };

        let mut reader = Reader::new(&archive[..], &Limits::default());
        let entry =
            reader.next_entry()?.with_context(|| format!("the archive of {path} is empty"))?;
        if entry.kind == Kind::File {
            let mut content = Vec::new();
            while let piece @ [_, ..] = reader.data()? {
                content.extend_from_slice(piece);
            }
            let Entry { mode, uid, gid, .. } = entry;
            let container = name_of(container).to_owned();
            files.push(CopiedFile {
                container,
                path,
                mode,
                uid,
                gid,
                content: BASE64_STANDARD.encode(content),
            });
        }
    }
    Ok(files)
}

/// Returns the targets of a service's secrets and configs, if the container has its record.
fn granted(annotations: &BTreeMap<String, String>) -> Option<BTreeSet<String>> {
    let Release { service } = serde_json::from_str(annotations.get(RELEASE_ANNOTATION)?).ok()?;
    let target = |base: &str, grant: &Grant| match grant.target.as_ref().unwrap_or(&grant.source) {
        absolute if absolute.starts_with('/') => absolute.clone(),
        relative => format!("{base}{relative}"),
    };

    let secrets = service.secrets.iter().map(|grant| target(SECRETS_DIRECTORY, grant));
    Some(secrets.chain(service.configs.iter().map(|grant| target("/", grant))).collect())
}

impl CopiedFile {
    pub(crate) fn upload(&self, engine: &Engine) -> Result<()> {
        let content = BASE64_STANDARD.decode(&self.content)?;
        let size = content.len() as u64;
        let plain =
            Entry::plain(self.path.trim_start_matches('/').as_bytes(), Kind::File, self.mode);
        let entry = Entry { uid: self.uid, gid: self.gid, size, stored: size, ..plain };

        let mut writer = Writer::new(Vec::new());
        writer.copy(&entry, &mut &content[..])?;
        let archive = Payload::read_from(Cursor::new(writer.finish()?));
        Ok(engine.run(engine.client.containers().upload(&self.container, "/", archive))?)
    }
}
