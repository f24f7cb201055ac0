//! Pulls one platform of an image into the cache.

use isopod_boot_image::MAX_ARCHIVE_BYTES;
use isopod_registry::{Client, Config, DockerConfig, Reference};
use serde_json::{Value, json};

use crate::cache::MAX_INDEX_DEPTH;
use crate::{Cache, Error};

/// Stores the image's documents and layers. Returns the descriptor that its name points at.
pub(crate) fn pull(cache: &Cache, name: &str) -> Result<Value, Error> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(fetch(cache, Reference::parse(name).map_err(Error::other)?))
}

async fn fetch(cache: &Cache, mut reference: Reference) -> Result<Value, Error> {
    let client =
        Client::new(Config::from_environment().map_err(Error::other)?).map_err(Error::other)?;
    let logins = DockerConfig::load_default().map_err(Error::other)?;
    let credentials = logins.credentials(reference.domain()).await.map_err(Error::other)?;
    let repository = client.repository(&reference, credentials);
    let mut top = None;
    for _ in 0..MAX_INDEX_DEPTH {
        let document = repository.manifest(&reference).await.map_err(Error::other)?;
        let descriptor = json!({"mediaType": document.media_type, "digest": document.digest.to_string(), "size": document.bytes.len()});
        let top = top.get_or_insert_with(|| descriptor.clone());
        cache.store(&descriptor, &document.bytes)?;
        let manifest: Value = serde_json::from_slice(&document.bytes)?;
        if let Some(child) = cache.select(&manifest)? {
            reference = reference.with_digest(serde_json::from_value(child["digest"].clone())?);
            continue;
        }
        let blobs =
            manifest["layers"].as_array().into_iter().flatten().chain([&manifest["config"]]);
        for blob in blobs.filter(|blob| cache.blob(blob).is_err()) {
            let descriptor = serde_json::from_value(blob.clone())?;
            let bytes = repository.fetch_blob(&descriptor, MAX_ARCHIVE_BYTES as usize).await;
            cache.store(blob, &bytes.map_err(Error::other)?)?;
        }
        return Ok(top.clone());
    }
    Err(Error::Input("the image's indexes are nested too deeply".into()))
}
