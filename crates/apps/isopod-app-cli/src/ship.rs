//! Copies an image to another engine, without the layers that it has already.

use std::fs::File;
use std::io::{Seek, Write};

use anyhow::{Context, Result, bail};
use http::Method;
use isopod_client::api::optional;
use isopod_client::{Client, JsonLines, Payload, next_piece, query};
use isopod_docker_types::{Filters, ImageInspect, JsonMessage};

/// Sends an image under its `names`, and returns the number of bytes that were sent.
pub(super) async fn ship(
    from: &Client,
    to: &Client,
    image: &ImageInspect,
    names: &[String],
) -> Result<u64> {
    let Some(name) = names.first() else { return Ok(0) };
    let predecessor = optional(to.images().inspect(name).await)?;
    if predecessor.as_ref().is_some_and(|other| other.id == image.id) && names.len() == 1 {
        return Ok(0);
    }

    // Each question costs a round trip, and the last release usually shares the most.
    let mut shared = predecessor.map_or(0, |other| shared_layers(image, &other));
    if shared == 0 {
        for other in to.images().list(&Filters::default()).await? {
            // An image may be removed meanwhile.
            let Ok(other) = to.images().inspect(&other.id).await else { continue };
            shared = shared.max(shared_layers(image, &other));
        }
    }

    let mut sent = 0;
    if shared > 0 {
        let partial = save(from, names, shared).await?;
        sent = partial.metadata()?.len();
        // The engine may have those layers with another compression, which does not count.
        if load(to, partial).await.is_ok() {
            return Ok(sent);
        }
    }

    let archive = save(from, names, 0).await?;
    sent += archive.metadata()?.len();
    load(to, archive).await?;
    Ok(sent)
}

fn shared_layers(image: &ImageInspect, other: &ImageInspect) -> usize {
    let pairs = image.root_fs.layers.iter().zip(&other.root_fs.layers);
    pairs.take_while(|(ours, theirs)| ours == theirs).count()
}

async fn save(client: &Client, names: &[String], omitted_layers: usize) -> Result<File> {
    let omitted_layers = omitted_layers.to_string();
    let mut parameters = Vec::from_iter(names.iter().map(|name| ("names", name.as_str())));
    parameters.push(("omitLayers", &omitted_layers));
    let path = format!("/images/get{}", query(&parameters));
    let mut body = client.stream(Method::GET, &path, &[], Payload::Empty).await?.into_body();

    let mut file = tempfile::tempfile().context("create a temporary file")?;
    while let Some(piece) = next_piece(&mut body).await? {
        file.write_all(&piece).context("write a temporary file")?;
    }
    Ok(file)
}

async fn load(client: &Client, mut archive: File) -> Result<()> {
    archive.rewind()?;
    let body = Payload::read_from(archive);
    let response = client.stream(Method::POST, "/images/load?quiet=1", &[], body).await?;

    let mut documents = JsonLines::new(response.into_body());
    while let Some(document) = documents.next().await? {
        let message: JsonMessage =
            serde_json::from_str(document.get()).context("invalid response from the engine")?;
        if !message.error.is_empty() {
            bail!("{}", message.error);
        }
    }
    Ok(())
}
