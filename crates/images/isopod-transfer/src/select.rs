//! Walks from a pull's target, through any nested indexes, to the manifest for a platform.

use std::fmt::Display;

use bytes::Bytes;
use isopod_base::Digest;
use isopod_images::platform;
use isopod_oci::image::{Descriptor, ImageConfig, Index, Manifest, Platform, media_type};
use isopod_registry::{Document, Repository};

use crate::error::{Error, Result};
use crate::{MAX_CONFIG_BYTES, plan};

/// The most manifests and indexes that one pull fetches.
const MAX_DOCUMENTS: usize = 64;

/// The documents of one image.
pub(crate) struct Documents {
    pub(crate) manifest: Manifest,
    /// The configuration, where the manifest is of a container image.
    pub(crate) config: Option<ImageConfig>,
    /// The bytes to store: the indexes on the way, the manifest and the configuration.
    pub(crate) blobs: Vec<(Descriptor, Bytes)>,
}

/// An entry that is still to be looked at.
struct Candidate {
    digest: Digest,
    /// The indexes that lead to it.
    parents: Vec<(Descriptor, Bytes)>,
    /// Whether its index states no platform for it, so that its configuration decides.
    unlabelled: bool,
}

/// Fetches the documents that `target` means for `wanted`. `image` names it in messages.
pub(crate) async fn documents(
    remote: &Repository,
    image: &str,
    target: &Descriptor,
    wanted: &Platform,
    max_depth: usize,
) -> Result<Documents> {
    let first = Candidate { digest: target.digest.clone(), parents: Vec::new(), unlabelled: false };
    let mut stack = vec![first];
    for _ in 0..MAX_DOCUMENTS {
        let Some(Candidate { digest, mut parents, unlabelled }) = stack.pop() else { break };
        let document = remote.manifest_by_digest(&digest).await?;
        parents.push((document.descriptor(), document.bytes.clone()));
        if !media_type::is_index(&document.media_type) {
            let found = with_config(remote, image, &document, parents).await?;
            let suits = |config: &ImageConfig| platform::rank(wanted, &config.platform).is_some();
            if !unlabelled || found.config.as_ref().is_some_and(suits) {
                return Ok(found);
            }
            continue;
        }
        if parents.len() > max_depth {
            let reason = format!("indexes are nested more than {max_depth} deep");
            return Err(refuse(image, "index", &digest, &reason));
        }
        let index =
            Index::parse(&document.bytes).map_err(|e| refuse(image, "index", &digest, &e))?;
        stack.extend(entries(&index, wanted).into_iter().rev().map(|(entry, unlabelled)| {
            Candidate { digest: entry.digest.clone(), parents: parents.clone(), unlabelled }
        }));
    }
    let wanted = platform::format(wanted);
    Err(Error::not_found(format_args!(
        "no matching manifest for {wanted} in the manifest list entries"
    )))
}

/// Returns the best entry by its stated platform or, failing that, the entries that state none.
fn entries<'a>(index: &'a Index, wanted: &Platform) -> Vec<(&'a Descriptor, bool)> {
    if let Some(chosen) = platform::select(index, wanted) {
        return vec![(chosen, false)];
    }
    let unlabelled = index.manifests.iter().filter(|entry| {
        entry.platform.as_ref().is_none_or(|platform| platform.architecture.is_empty())
            && !platform::is_attestation(entry)
            && (media_type::is_index(&entry.media_type)
                || media_type::is_manifest(&entry.media_type))
    });
    unlabelled.take(MAX_DOCUMENTS).map(|entry| (entry, true)).collect()
}

async fn with_config(
    remote: &Repository,
    image: &str,
    document: &Document,
    mut blobs: Vec<(Descriptor, Bytes)>,
) -> Result<Documents> {
    let Document { media_type: kind, digest, bytes } = document;
    if !media_type::is_manifest(kind) {
        let reason = format!("its media type is {kind:?}, expected an image manifest");
        return Err(refuse(image, "manifest", digest, &reason));
    }
    let manifest = Manifest::parse(bytes).map_err(|e| refuse(image, "manifest", digest, &e))?;
    let bytes = remote.fetch_blob(&manifest.config, MAX_CONFIG_BYTES).await?;
    let config = plan::is_image(&manifest).then(|| ImageConfig::parse(&bytes)).transpose();
    let config = config.map_err(|e| refuse(image, "configuration", &manifest.config.digest, &e))?;
    blobs.push((manifest.config.clone(), bytes));
    Ok(Documents { manifest, config, blobs })
}

fn refuse(image: &str, what: &str, digest: &Digest, reason: &dyn Display) -> Error {
    Error::invalid(format_args!("image {image}: {what} {digest}: {reason}"))
}
