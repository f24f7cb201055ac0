//! `--output`: where the result goes besides the store.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context, Result, bail};
use http::Method;
use isopod_docker_types::ContainerCreateResponse;
use serde_json::json;

use crate::container::{Unpack, receive};
use crate::image::save_to;
use crate::session::Session;
use isopod_client::api::RemoveOptions;
use isopod_client::{Payload, query, segment};

/// An output's format and destination.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Output {
    pub(super) kind: Kind,
    /// A path, or `-` for standard output.
    pub(super) destination: String,
}

/// An output's format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// Nothing: the image is in the store.
    Image,
    /// The image as an archive.
    Archive,
    /// Its files as an archive.
    Tar,
    /// Its files in a directory.
    Local,
}

/// Reads one value.
pub(super) fn parse(text: &str) -> Result<Output> {
    if text == "-" {
        return Ok(Output { kind: Kind::Tar, destination: "-".to_owned() });
    }
    if !text.contains('=') {
        return Ok(Output { kind: Kind::Local, destination: text.to_owned() });
    }
    let (mut kind, mut destination) = ("", String::new());
    let mut image_option = None;
    for field in text.split(',') {
        match field.split_once('=') {
            Some(("type", value)) => kind = value,
            Some(("dest" | "output", value)) => destination = value.to_owned(),
            Some((key, _)) if is_image_option(key) => image_option = Some(key),
            _ => bail!(
                "--output {text}: unknown field {field:?}: expected type=, dest=, compression= or annotation.NAME="
            ),
        }
    }
    if let (Some(key), "tar" | "local") = (image_option, kind) {
        bail!("--output {text}: {key} applies only to images");
    }
    let kind = match kind {
        "image" => Kind::Image,
        "docker" if destination.is_empty() => Kind::Image,
        "docker" | "oci" => Kind::Archive,
        "tar" => Kind::Tar,
        "local" => Kind::Local,
        "registry" => bail!("--output type=registry: use --push"),
        other => bail!(
            "--output {text}: type {other:?} is not supported: expected image, docker, oci, tar or local"
        ),
    };
    if kind == Kind::Local && destination.is_empty() {
        bail!("--output {text}: dest is required for local exporter");
    }
    if destination.is_empty() && kind != Kind::Image {
        "-".clone_into(&mut destination);
    }
    Ok(Output { kind, destination })
}

/// Reports whether a field of `--output` says how the engine packages the image.
fn is_image_option(key: &str) -> bool {
    matches!(key, "compression" | "compression-level" | "force-compression" | "oci-mediatypes")
        || key.starts_with("annotation")
}

/// Returns the attributes for the engine's exporter, from `--output` and `--annotation`.
pub(super) fn image_options(
    outputs: &[String],
    annotations: &[String],
) -> Result<BTreeMap<String, String>> {
    let mut options = BTreeMap::new();
    let fields = outputs.iter().flat_map(|text| text.split(','));
    for (key, value) in fields.filter_map(|field| field.split_once('=')) {
        if is_image_option(key)
            && options.insert(key.to_owned(), value.to_owned()).is_some_and(|other| other != value)
        {
            bail!("--output: all outputs get the same image, so {key} can have only one value");
        }
    }

    for text in annotations {
        let Some((head, value)) = text.split_once('=') else {
            bail!("--annotation {text}: expected [LEVEL:]NAME=VALUE");
        };
        let (levels, name) = head.split_once(':').unwrap_or(("manifest", head));
        for level in levels.split(',') {
            options.insert(format!("annotation-{level}.{name}"), value.to_owned());
        }
    }
    Ok(options)
}

/// Returns the distinct platforms of `--platform` values.
pub(super) fn platforms(values: &[String]) -> Vec<&str> {
    let all = values.iter().flat_map(|list| list.split(',')).map(str::trim);
    let distinct: BTreeSet<&str> = all.filter(|platform| !platform.is_empty()).collect();
    distinct.into_iter().collect()
}

/// Writes the result. Several platforms get a directory each, such as `linux_arm64`.
pub(super) async fn write(
    session: &Session,
    image: &str,
    names: &[String],
    platforms: &[&str],
    output: &Output,
) -> Result<()> {
    let destination = Some(output.destination.as_str()).filter(|path| *path != "-");
    match output.kind {
        Kind::Image => Ok(()),
        Kind::Archive => {
            let wanted: Vec<(&str, &str)> = if names.is_empty() {
                vec![("names", image)]
            } else {
                names.iter().map(|name| ("names", name.as_str())).collect()
            };
            let path = format!("/images/get{}", query(&wanted));
            save_to(session, "write the image", &path, destination).await.map(|_| ())
        }
        Kind::Local if platforms.len() > 1 => {
            for platform in platforms {
                let destination = format!("{}/{}", output.destination, platform.replace('/', "_"));
                export(session, image, platform, &Output { kind: Kind::Local, destination })
                    .await?;
            }
            Ok(())
        }
        Kind::Tar | Kind::Local => export(session, image, "", output).await,
    }
}

/// Exports an image's files through a container that never runs.
async fn export(session: &Session, image: &str, platform: &str, output: &Output) -> Result<()> {
    let request =
        json!({ "Image": image, "Cmd": ["none"], "HostConfig": { "NetworkMode": "none" } });
    let path = format!("/containers/create{}", query(&[("platform", platform)]));
    let created: ContainerCreateResponse = session.client.post(&path, &request).await?;
    let container = segment(&created.id);
    let destination = Some(output.destination.as_str()).filter(|path| *path != "-");
    let outcome = files(session, &container, output, destination).await;
    let removed = session
        .client
        .containers()
        .remove(&created.id, RemoveOptions { force: true, volumes: true })
        .await;
    outcome?;
    Ok(removed?)
}

async fn files(
    session: &Session,
    container: &str,
    output: &Output,
    destination: Option<&str>,
) -> Result<()> {
    let path = format!("/containers/{container}/export");
    if output.kind == Kind::Tar {
        return save_to(session, "write the files", &path, destination).await.map(|_| ());
    }
    let directory = Path::new(&output.destination);
    std::fs::create_dir_all(directory)
        .with_context(|| format!("create directory {}", directory.display()))?;
    let response = session.client.stream(Method::GET, &path, &[], Payload::Empty).await?;
    let unpack = Unpack {
        directory: directory.to_path_buf(),
        packed_as: String::new(),
        name: String::new(),
    };
    receive(response.into_body(), unpack).await.map(|_| ())
}

/// Removes an image that nobody asked to be kept, if nothing else knows it.
pub(super) async fn forget(session: &Session, image: &str) -> Result<()> {
    let images = session.client.images();
    if images.inspect(image).await?.repo_tags.is_empty() {
        images.remove(image, false).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outputs() {
        for (text, kind, destination) in [
            ("out", Kind::Local, "out"),
            ("-", Kind::Tar, "-"),
            ("type=tar,dest=x.tar", Kind::Tar, "x.tar"),
            ("type=tar", Kind::Tar, "-"),
            ("type=docker", Kind::Image, ""),
            ("type=docker,dest=x.tar", Kind::Archive, "x.tar"),
            ("type=oci,dest=x.tar", Kind::Archive, "x.tar"),
            ("type=image", Kind::Image, ""),
        ] {
            let output = Output { kind, destination: destination.to_owned() };
            assert_eq!(parse(text).expect(text), output, "{text}");
        }
        for text in ["type=local", "type=zip,dest=x", "dest=x,color=red"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
